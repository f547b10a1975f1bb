//! Finds static libraries with pkg-config, for the build scripts of `dpdk-sys` and `spdk-sys`.

use std::collections::BTreeSet;
use std::process::Command;

/// Returns the words that pkg-config prints, or `None` if it does not find the packages.
pub(crate) fn pkg_config(options: &[&str], packages: &[&str]) -> Option<Vec<String>> {
    println!("cargo::rerun-if-env-changed=PKG_CONFIG_PATH");
    let output = Command::new("pkg-config").args(options).args(packages).output().ok()?;
    let words = String::from_utf8_lossy(&output.stdout).split_whitespace().map(str::to_owned).collect();
    output.status.success().then_some(words)
}

/// Links the packages. Libraries whose names begin with `own` are linked whole, because only constructors refer to
/// their drivers. No shared library of DPDK is linked: it would register each driver a second time.
pub(crate) fn link(packages: &[&str], own: &str) -> Option<()> {
    let mut seen = BTreeSet::new();
    for flag in pkg_config(&["--static", "--libs"], packages)? {
        // SPDK names the archives of ISA-L by their paths.
        let archive = flag.rsplit_once("/lib").filter(|_| flag.ends_with(".a"));
        if let Some(folder) = flag.strip_prefix("-L").or(archive.map(|(folder, _)| folder)) {
            println!("cargo::rustc-link-search=native={folder}");
        }
        let Some(name) = flag.strip_prefix("-l").or(archive.map(|(_, name)| name)) else { continue };
        let name = name.trim_start_matches(":lib").trim_end_matches(".a");
        let kind = match archive {
            _ if !seen.insert(name.to_owned()) => continue,
            _ if name.starts_with(own) => "static:+whole-archive,-bundle",
            _ if name.starts_with("rte_") => continue,
            Some(_) => "static:-bundle",
            None => "dylib",
        };
        println!("cargo::rustc-link-lib={kind}={name}");
    }
    Some(())
}

//! Builds the shim and links DPDK if the feature `dpdk` is on.

mod linking;

const PACKAGES: [&str; 1] = ["libdpdk"];

fn main() {
    println!("cargo::rerun-if-changed=linking.rs");
    println!("cargo::rerun-if-changed=c");
    if cfg!(feature = "dpdk") && build().is_none() {
        let advice = if cfg!(feature = "static") {
            "install DPDK v26.03 and SPDK v26.05 and set PKG_CONFIG_PATH (nvme/SPDK.md), or build without the \
             feature `spdk`"
        } else {
            "install libdpdk-dev (22.11 or later) or set PKG_CONFIG_PATH, or build without the feature `dpdk`"
        };
        println!("cargo::error=pkg-config finds no DPDK: {advice}");
    }
}

fn build() -> Option<()> {
    let flags = linking::pkg_config(&["--cflags"], &PACKAGES)?;
    let mut shim = cc::Build::new();
    shim.files(["c/shim.c", "c/filters.c", "c/queue.c"]);
    // DPDK 22.11 calls `rte_dev_dma_map` experimental.
    shim.flags(flags).define("ALLOW_EXPERIMENTAL_API", None).flag("-Wno-unused-parameter");
    shim.std("gnu23").opt_level(2).compile("pollux_dpdk");
    if cfg!(feature = "static") {
        let flags = linking::pkg_config(&["--static", "--libs"], &PACKAGES)?;
        let archives: Vec<&str> = flags.iter().filter_map(|flag| flag.strip_prefix("-l:")).collect();
        println!("cargo::rustc-env=POLLUX_DPDK_ARCHIVES={}", archives.join(" "));
        return linking::link(&PACKAGES, "rte_");
    }
    // The shared libraries load the drivers that are installed when the EAL starts.
    for flag in linking::pkg_config(&["--libs"], &PACKAGES)? {
        if let Some(folder) = flag.strip_prefix("-L") {
            println!("cargo::rustc-link-search=native={folder}");
        } else if let Some(name) = flag.strip_prefix("-l") {
            println!("cargo::rustc-link-lib=dylib={name}");
        }
    }
    Some(())
}

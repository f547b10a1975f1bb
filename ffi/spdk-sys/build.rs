//! Builds the shim and links SPDK if the feature `spdk` is on.

// The file is a link to that of `dpdk-sys`. A packaged crate gets a copy.
mod linking;

const PACKAGES: [&str; 4] = ["spdk_nvme", "spdk_env_dpdk", "spdk_sock_posix", "spdk_syslibs"];

fn main() {
    println!("cargo::rerun-if-changed=c");
    if cfg!(feature = "spdk") && build().is_none() {
        println!(
            "cargo::error=pkg-config finds no SPDK: install SPDK v26.05 and set PKG_CONFIG_PATH (nvme/SPDK.md), or \
             build without the feature `spdk`"
        );
    }
}

fn build() -> Option<()> {
    let flags = linking::pkg_config(&["--cflags"], &PACKAGES)?;
    cc::Build::new()
        .file("c/shim.c")
        .flags(flags)
        .std("gnu23")
        .flag("-Wno-unused-parameter")
        .opt_level(2)
        .compile("pollux_spdk");
    linking::link(&PACKAGES, "spdk_")
}

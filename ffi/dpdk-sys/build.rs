//! Links DPDK if the feature `dpdk` is on.

mod linking;

fn main() {
    println!("cargo::rerun-if-changed=linking.rs");
    if cfg!(feature = "dpdk") && linking::link(&["libdpdk"], "rte_").is_none() {
        println!(
            "cargo::error=pkg-config finds no DPDK: install DPDK v26.03 and SPDK v26.05 and set PKG_CONFIG_PATH \
             (nvme/SPDK.md), or build without the feature `spdk`"
        );
    }
}

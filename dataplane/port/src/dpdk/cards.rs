//! What each of DPDK's drivers needs, and does not say through DPDK's interface.
//!
//! The facts come from the sources of DPDK 22.11 and 26.03. The comments name functions in its folder `drivers`.

use std::ffi::CStr;

/// The cards that one driver serves.
#[derive(Clone, Copy, Debug)]
pub struct CardFamily {
    /// For messages.
    pub title: &'static str,
    /// DPDK's library is librte_net_DRIVER.
    pub driver: &'static str,
    /// The PCI ids.
    pub vendor: u16,
    pub devices: &'static [u16],
    /// Why Pollux cannot use these cards.
    pub unsupported: Option<&'static str>,
    /// The card stays on this driver of the kernel, instead of vfio-pci. DPDK reaches it through /dev/infiniband, and
    /// has to register all memory with the card itself.
    pub kernel_driver: Option<&'static str>,
    /// A file in /lib/firmware without which the driver does not start.
    pub firmware: Option<&'static str>,
    /// The card is slow unless the kernel maps its memory with write combining.
    pub needs_write_combining: bool,
    /// The most buffers of one frame, also if the card cuts it.
    pub buffers_max: u16,
    /// Bytes of the smallest buffer. The card cuts segments only if `buffers_max` buffers hold a copy of the longest.
    pub buffer_min: usize,
    /// Descriptors of a transmit ring.
    pub transmit_ring: u16,
    /// Descriptors of a receive ring with large receive offload.
    pub joining_ring: u16,
    /// It is safe to ask the driver for the frames that the card has sent.
    pub may_clean: bool,
    /// The offloads that the driver announces also work for IPv6.
    pub offloads_ipv6: bool,
    /// The driver tells the card its MTU only in `rte_eth_dev_set_mtu`.
    pub needs_mtu_call: bool,
    /// The driver finds a dead card only if the application runs DPDK's timers.
    pub has_watchdog: bool,
    /// The driver reports no reset of its card.
    pub hides_reset: bool,
    /// Counters of the driver that rise when the card needs a reset.
    pub fatal_counters: &'static [&'static CStr],
}

/// Descriptors of a ring, unless a driver needs another number.
pub(crate) const RING: u16 = 1024;

/// A driver that says all that it needs.
pub(super) const PLAIN: CardFamily = CardFamily {
    title: "",
    driver: "",
    vendor: 0,
    devices: &[],
    unsupported: None,
    kernel_driver: None,
    firmware: None,
    needs_write_combining: false,
    buffers_max: u16::MAX,
    // Many drivers need this much.
    buffer_min: 2 << 10,
    transmit_ring: RING,
    joining_ring: RING,
    may_clean: true,
    offloads_ipv6: true,
    needs_mtu_call: false,
    has_watchdog: false,
    hides_reset: false,
    fatal_counters: &[],
};

const INTEL: u16 = 0x8086;
const MELLANOX: u16 = 0x15b3;

/// Intel's drivers for 10 Gbit/s and more share their way of sending.
const INTEL_SERVER: CardFamily = CardFamily {
    vendor: INTEL,
    // `ci_xmit_pkts` of 26.03 loses track of completions if a frame has more than 32 descriptors. Segmentation needs
    // one, and long buffers need up to three more.
    buffers_max: 28,
    buffer_min: 3 << 10,
    // With exactly 31 descriptors in use, `ice_tx_done_cleanup_full` and its siblings read a stale completion. They
    // then free frames that the card has not read, or stop the queue.
    may_clean: false,
    // So a frame is freed only when its descriptor is used again. This ring wraps after about 1.3 MiB.
    transmit_ring: 128,
    // `ice_interrupt_handler` ignores a reset, and `i40e_dev_interrupt_handler` only logs it.
    hides_reset: true,
    ..PLAIN
};

const FAMILIES: &[CardFamily] = &[
    CardFamily {
        title: "Broadcom NetXtreme-E",
        driver: "bnxt",
        vendor: 0x14e4,
        devices: &[
            0x1606, 0x1609, 0x1614, 0x16c1, 0x16cb, 0x16cc, 0x16cd, 0x16d3, 0x16d6, 0x16d7, 0x16d8, 0x16d9, 0x16dc,
            0x16de, 0x16e0, 0x16e1, 0x16e2, 0x16e3, 0x16e4, 0x16ea, 0x16ec, 0x16ee, 0x16f0, 0x1750, 0x1751, 0x1752,
            0x1760, 0x1761, 0x1762, 0x1763, 0x1800, 0x1801, 0x1802, 0x1803, 0x1804, 0x1805, 0x1806, 0x1807, 0x1819,
            0xd800, 0xd802, 0xd804, 0xd812, 0xd814, 0xd818, 0xd82e,
        ],
        // `bnxt_start_xmit` takes 32 descriptors, and the offloads need one of them.
        buffers_max: 31,
        buffer_min: 3 << 10,
        ..PLAIN
    },
    CardFamily {
        title: "Mellanox ConnectX-4 or later",
        driver: "mlx5",
        vendor: MELLANOX,
        devices: &[
            0x1013, 0x1014, 0x1015, 0x1016, 0x1017, 0x1018, 0x1019, 0x101a, 0x101b, 0x101c, 0x101d, 0x101e, 0x101f,
            0x1021, 0x1023, 0x1025, 0xa2d2, 0xa2d3, 0xa2d6, 0xa2dc, 0xa2df,
        ],
        // `mlx5_common_dev_dma_map` registers the memory.
        kernel_driver: Some("mlx5_core"),
        // `mlx5_rxq_new` gives each frame as many descriptors as the longest joined one needs.
        joining_ring: 4 * RING,
        ..PLAIN
    },
    CardFamily {
        title: "Intel 800 series",
        driver: "ice",
        devices: &[
            0x0dbd, 0x0dcd, 0x1248, 0x1249, 0x124a, 0x124c, 0x124d, 0x124e, 0x124f, 0x1261, 0x1262, 0x1263, 0x1265,
            0x1266, 0x1267, 0x12d1, 0x12d2, 0x12d3, 0x12d5, 0x12d8, 0x12da, 0x12dc, 0x12dd, 0x12de, 0x151d, 0x1591,
            0x1592, 0x1593, 0x1599, 0x159a, 0x159b, 0x1888, 0x188a, 0x188b, 0x188c, 0x188d, 0x188e, 0x1890, 0x1891,
            0x1892, 0x1893, 0x1894, 0x1897, 0x1898, 0x1899, 0x189a, 0x579c, 0x579d, 0x579e, 0x579f,
        ],
        // `ice_load_pkg` reads the file.
        firmware: Some("intel/ice/ddp/ice.pkg"),
        ..INTEL_SERVER
    },
    CardFamily {
        title: "Intel 700 series",
        driver: "i40e",
        devices: &[
            0x0cf8, 0x0d58, 0x101f, 0x104e, 0x104f, 0x1572, 0x1574, 0x1580, 0x1581, 0x1583, 0x1584, 0x1585, 0x1586,
            0x1587, 0x1588, 0x1589, 0x158a, 0x158b, 0x15ff, 0x374c, 0x37ce, 0x37cf, 0x37d0, 0x37d1, 0x37d2, 0x37d3,
        ],
        ..INTEL_SERVER
    },
    CardFamily {
        title: "Intel virtual function",
        driver: "iavf",
        devices: &[0x154c, 0x1571, 0x1889, 0x374d, 0x37cd],
        hides_reset: false,
        ..INTEL_SERVER
    },
    CardFamily {
        title: "Intel 500 or 600 series",
        driver: "ixgbe",
        devices: &[
            0x10b6, 0x10c6, 0x10c7, 0x10c8, 0x10db, 0x10dd, 0x10e1, 0x10ec, 0x10ed, 0x10f1, 0x10f4, 0x10f7, 0x10f8,
            0x10f9, 0x10fb, 0x10fc, 0x1507, 0x1508, 0x150b, 0x1514, 0x1515, 0x1517, 0x151c, 0x1528, 0x1529, 0x152a,
            0x152e, 0x1530, 0x154a, 0x154d, 0x1557, 0x1558, 0x155d, 0x1560, 0x1563, 0x1564, 0x1565, 0x15a8, 0x15a9,
            0x15aa, 0x15ab, 0x15ac, 0x15ad, 0x15ae, 0x15b0, 0x15b4, 0x15c2, 0x15c3, 0x15c4, 0x15c5, 0x15c6, 0x15c7,
            0x15c8, 0x15ca, 0x15cc, 0x15ce, 0x15d1, 0x15e4, 0x15e5, 0x57ad, 0x57ae, 0x57af, 0x57b0, 0x57b1, 0x57b2,
        ],
        ..INTEL_SERVER
    },
    CardFamily {
        title: "Intel Gigabit",
        driver: "e1000",
        vendor: INTEL,
        devices: &[
            0x0438, 0x043a, 0x043c, 0x0440, 0x100e, 0x100f, 0x1010, 0x1011, 0x1012, 0x101d, 0x105e, 0x105f, 0x1060,
            0x107d, 0x107e, 0x107f, 0x109a, 0x10a4, 0x10a5, 0x10a7, 0x10a9, 0x10b9, 0x10bc, 0x10c9, 0x10ca, 0x10d3,
            0x10d5, 0x10d6, 0x10d9, 0x10da, 0x10e6, 0x10e7, 0x10e8, 0x10f6, 0x1502, 0x150a, 0x150c, 0x150d, 0x150e,
            0x150f, 0x1510, 0x1511, 0x1516, 0x1518, 0x1520, 0x1521, 0x1522, 0x1523, 0x1524, 0x1526, 0x1527, 0x152d,
            0x152f, 0x1533, 0x1534, 0x1535, 0x1536, 0x1537, 0x1538, 0x1539, 0x153a, 0x153b, 0x1546, 0x1559, 0x155a,
            0x156f, 0x1570, 0x157b, 0x157c, 0x15a0, 0x15a1, 0x15a2, 0x15a3, 0x15b7, 0x15b8, 0x15b9, 0x15bb, 0x15bc,
            0x15bd, 0x15be, 0x15d6, 0x15d7, 0x15d8, 0x15e3, 0x1f40, 0x1f41, 0x1f45,
        ],
        hides_reset: true,
        ..PLAIN
    },
    CardFamily {
        title: "Amazon ENA",
        driver: "ena",
        vendor: 0x1d0f,
        devices: &[0xec20, 0xec21],
        // The driver writes descriptors and headers into the memory of the card.
        needs_write_combining: true,
        // `eth_ena_prep_pkts` refuses the 17 buffers that the driver announces. It also refuses segmentation for IPv6,
        // and on some cards checksums.
        buffers_max: 16,
        offloads_ipv6: false,
        needs_mtu_call: true,
        // `ena_start` arms the timer.
        has_watchdog: true,
        // After one of these faults, `ena_timer_wd_callback` stops without a report.
        fatal_counters: &[c"bad_req_id", c"bad_desc", c"unknown_error", c"prepare_ctx_err"],
        ..PLAIN
    },
    CardFamily {
        title: "Google gVNIC",
        driver: "gve",
        vendor: 0x1ae0,
        devices: &[0x0042],
        // A chain may have its whole payload in its second buffer. `gve_tx_burst_qpl` then skips the copy, and the
        // card sends stale bytes. So this driver gets no chains.
        buffers_max: 1,
        needs_mtu_call: true,
        hides_reset: true,
        ..PLAIN
    },
    CardFamily {
        title: "virtio-net",
        driver: "virtio",
        vendor: 0x1af4,
        devices: &[0x1000, 0x1041],
        // QEMU gives the ring no more.
        transmit_ring: 256,
        hides_reset: true,
        ..PLAIN
    },
    CardFamily {
        title: "Microsoft MANA",
        driver: "mana",
        vendor: 0x1414,
        devices: &[0x00b9, 0x00ba],
        unsupported: Some("it works only together with the netvsc device of its virtual machine"),
        ..PLAIN
    },
    CardFamily {
        title: "Mellanox ConnectX-3",
        driver: "mlx4",
        vendor: MELLANOX,
        devices: &[0x1003, 0x1004, 0x1007],
        unsupported: Some("its ports share one PCI address"),
        ..PLAIN
    },
];

impl CardFamily {
    /// None if the table lacks this card. DPDK may still have a driver for it.
    pub fn of_pci_ids(vendor: u16, device: u16) -> Option<&'static CardFamily> {
        FAMILIES.iter().find(|family| family.vendor == vendor && family.devices.contains(&device))
    }

    /// `name` is what a running driver calls itself, such as `net_ice`, `net_e1000_em` or `mlx5_pci`.
    pub(crate) fn of_driver(name: &str) -> &'static CardFamily {
        FAMILIES.iter().find(|family| name.split('_').any(|word| word == family.driver)).unwrap_or(&PLAIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_driver_is_found_by_each_of_its_names() {
        for (name, driver) in [
            ("net_ice", "ice"),
            ("mlx5_pci", "mlx5"),
            ("net_e1000_em", "e1000"),
            ("net_af_packet", ""),
            ("net_enic", ""),
        ] {
            assert_eq!(CardFamily::of_driver(name).driver, driver);
        }
    }

    #[test]
    fn no_card_is_in_two_families() {
        for family in FAMILIES {
            for device in family.devices {
                assert_eq!(CardFamily::of_pci_ids(family.vendor, *device).unwrap().driver, family.driver);
            }
        }
    }
}

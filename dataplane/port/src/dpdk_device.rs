//! Sets a DPDK device up: a card on PCIe, or a virtual device over an interface of the kernel.

use crate::interface::PortFacts;
use dpdk_sys::{
    DpdkError, Eal, EthernetAbilities, EthernetDevice, EthernetSetup, IdleQueue, StoppedDevice, interface_mtu,
};
use packet::{Mac, Offloads};
use std::io::ErrorKind;
use std::ops::Range;

/// Bytes that a buffer needs beside an IP packet: Ethernet's header and CRC, VLAN tags, and a header of the driver.
const FRAME_OVERHEAD: usize = 128;
/// Bytes of the smallest buffer. Many drivers need this much.
const BUFFER_MIN: usize = 2048;
/// Many cards count the length of their buffers in this unit.
const CARD_BUFFER_UNIT: usize = 1024;
/// Bytes that the kernel leaves free before each frame in a buffer of af_xdp.
const XDP_HEADROOM: usize = 256;
/// Bytes of the longest TCP segment that a card cuts, with its headers.
const SEGMENT_MAX: usize = u16::MAX as usize + FRAME_OVERHEAD;
/// The greatest MTU. Its frames fit buffers of 16 KiB.
const MTU_MAX: usize = (16 << 10) - FRAME_OVERHEAD;
/// Bytes of each of af_packet's rings. A client can send a whole TCP window before the core looks again.
const AF_PACKET_RING: usize = 16 << 20;
/// af_packet's rings consist of blocks of whole pages. This is a multiple of the usual page sizes.
const AF_PACKET_BLOCK: usize = 16 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Driver<'a> {
    /// With the PCI address.
    Pci(&'a str),
    /// With the name of the kernel's interface.
    AfPacket(&'a str),
    AfXdp(&'a str),
}

impl<'a> Driver<'a> {
    pub(crate) fn interface(self) -> Option<&'a str> {
        match self {
            Driver::Pci(_) => None,
            Driver::AfPacket(interface) | Driver::AfXdp(interface) => Some(interface),
        }
    }

    /// A buffer holds a whole frame. For af_packet, it must hold a whole slot of the ring.
    fn buffer_bytes(self, mtu: u16) -> usize {
        let bytes = (usize::from(mtu) + FRAME_OVERHEAD).max(BUFFER_MIN);
        match self {
            Driver::Pci(_) => bytes.next_multiple_of(CARD_BUFFER_UNIT),
            Driver::AfPacket(_) => bytes.next_power_of_two(),
            Driver::AfXdp(_) => bytes + XDP_HEADROOM,
        }
    }

    /// Buffers of one queue pair: enough for both rings, a burst in each direction, and the cache of the thread.
    fn buffers(self) -> u16 {
        match self {
            Driver::Pci(_) => 4095,
            // Its rings hold no buffers.
            Driver::AfPacket(_) => 1023,
            // Its rings have 2,048 entries each.
            Driver::AfXdp(_) => 8191,
        }
    }

    /// DPDK's arguments for a device with these queues of the port.
    fn arguments(self, mtu: u16, queues: Range<usize>) -> String {
        let (first, queues) = (queues.start, queues.len());
        match self {
            Driver::Pci(address) => address.to_owned(),
            // Without the qdisc, the queues do not receive each other's frames.
            Driver::AfPacket(interface) => format!(
                "net_af_packet_{interface},iface={interface},qpairs={queues},qdisc_bypass=1,blocksz={AF_PACKET_BLOCK},\
                 framesz={},framecnt={}",
                self.buffer_bytes(mtu),
                AF_PACKET_RING / self.buffer_bytes(mtu)
            ),
            // Busy polling would cost a system call in each turn.
            Driver::AfXdp(interface) => {
                format!("net_af_xdp{first}_{interface},iface={interface},start_queue={first},busy_budget=0")
            }
        }
    }

    /// Adds to an error what the operator can do.
    fn explain(self, error: &DpdkError, queues: usize) -> String {
        let advice = match (self, error.kind()) {
            (_, ErrorKind::ResourceBusy) => "give each port a device of its own".to_owned(),
            (Driver::Pci(_), ErrorKind::OutOfMemory) => "raise vm.nr_hugepages".to_owned(),
            (Driver::Pci(_), _) => "bind the card to vfio-pci, install its DPDK driver, and check `mtu`".to_owned(),
            (Driver::AfPacket(_), _) => {
                "the interface must exist, and the process needs CAP_NET_RAW and CAP_IPC_LOCK".to_owned()
            }
            (Driver::AfXdp(_), _) => format!(
                "the interface must be up, with {queues} queues (`ethtool -L`) and an MTU of at most 3,000, and the \
                 process needs root"
            ),
        };
        format!("{error}; {advice}")
    }
}

/// How a frame may be spread over buffers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChainLimits {
    /// Copied bytes in one buffer.
    pub(crate) buffer_bytes: usize,
    /// Buffers of one frame on the wire.
    pub(crate) frame_buffers: usize,
    /// Buffers of one TCP segment that the card cuts.
    pub(crate) segment_buffers: usize,
}

/// A device that has started.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DpdkDevice {
    pub(crate) device: EthernetDevice,
    pub(crate) facts: PortFacts,
    pub(crate) limits: ChainLimits,
}

/// Returns the DPDK devices of a port, each with its queues. An error says what to do.
pub(crate) fn start_devices(
    eal: Eal,
    driver: Driver<'_>,
    mtu: u16,
    queues: usize,
) -> Result<Vec<(DpdkDevice, Vec<IdleQueue>)>, String> {
    let explain = |error| driver.explain(&error, queues);
    if usize::from(mtu) > MTU_MAX {
        return Err(format!("set `mtu` to at most {MTU_MAX}"));
    }
    if let Some(interface) = driver.interface() {
        let actual = interface_mtu(eal, interface).map_err(explain)?;
        if actual < mtu.into() {
            return Err(format!("the interface has the MTU {actual}; run `ip link set {interface} mtu {mtu}`"));
        }
    }
    // A device of af_xdp has at most as many queues as the interface has combined channels, and veth has none.
    let each = if matches!(driver, Driver::AfXdp(_)) { 1 } else { queues };
    let start = |first| {
        let arguments = driver.arguments(mtu, first..first + each);
        let stopped = StoppedDevice::open(eal, &arguments, driver.interface()).map_err(explain)?;
        match stopped.abilities().queues_max {
            most if each > most.into() => Err(format!("each core needs a queue pair; set `cores` to at most {most}")),
            _ => start_device(stopped, driver, mtu, each).map_err(explain),
        }
    };
    (0..queues).step_by(each).map(start).collect()
}

fn start_device(
    stopped: StoppedDevice,
    driver: Driver<'_>,
    mtu: u16,
    queues: usize,
) -> Result<(DpdkDevice, Vec<IdleQueue>), DpdkError> {
    let abilities = stopped.abilities();
    let limits = ChainLimits {
        buffer_bytes: driver.buffer_bytes(mtu),
        frame_buffers: abilities.frame_buffers_max.into(),
        segment_buffers: abilities.segment_buffers_max.into(),
    };
    let offloads = usable_offloads(&abilities, limits);
    let setup = EthernetSetup {
        queues: queues as u16,
        // af_packet of DPDK 22.11 refuses an MTU above 1,500, and passes longer frames anyway.
        mtu: if driver.interface().is_some() { 0 } else { mtu },
        buffers: driver.buffers(),
        buffer_bytes: limits.buffer_bytes as u16,
        checksum: offloads.checksum,
        segmentation: offloads.segmentation,
    };
    let (device, queues) = stopped.start(setup)?;
    Ok((DpdkDevice { device, facts: PortFacts { mac: Mac(abilities.mac), mtu, offloads }, limits }, queues))
}

/// The card may cut segments only if it takes a copy of the longest one. A frame of that spans the buffer with the
/// headers and two others.
fn usable_offloads(abilities: &EthernetAbilities, limits: ChainLimits) -> Offloads {
    let takes_copy = limits.segment_buffers >= SEGMENT_MAX.div_ceil(limits.buffer_bytes) && limits.frame_buffers >= 3;
    Offloads { checksum: abilities.checksum, segmentation: abilities.checksum && abilities.segmentation && takes_copy }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_card_that_takes_only_short_chains_does_not_cut_segments() {
        let abilities = EthernetAbilities { checksum: true, segmentation: true, ..EthernetAbilities::default() };
        let cuts = |buffer_bytes, segment_buffers| {
            usable_offloads(&abilities, ChainLimits { buffer_bytes, frame_buffers: 8, segment_buffers }).segmentation
        };
        assert!(cuts(2048, 33) && !cuts(2048, 32) && cuts(9216, 8) && !cuts(9216, 1));
    }
}

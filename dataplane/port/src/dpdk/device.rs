//! Sets a DPDK device up: a card on PCIe, or a virtual device over an interface of the kernel.

use crate::dpdk::cards::{CardFamily, PLAIN, RING};
use crate::dpdk::filters::receive_multicast;
use crate::interface::{PortFacts, PortOptions};
use dpdk_sys::{
    DeviceControl, DpdkError, Eal, EthernetAbilities, EthernetDevice, EthernetSetup, IdleQueue, JOINED_FRAME_MAX,
    StoppedDevice, interface_mtu,
};
use packet::{Mac, Offloads};
use std::io::ErrorKind;
use std::net::IpAddr;
use std::ops::Range;

/// Bytes that a buffer needs beside an IP packet: Ethernet's header and CRC, VLAN tags, and a header of the driver.
const FRAME_OVERHEAD: usize = 128;
/// Many cards count the length of their buffers in this unit.
const CARD_BUFFER_UNIT: usize = 1024;
/// Bytes that DPDK adds to each buffer of a pool, with a margin.
const BUFFER_HEADER: usize = 512;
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
    pub(crate) fn of(device: &'a str) -> Driver<'a> {
        match device.split_once(':') {
            Some(("af_packet", interface)) => Driver::AfPacket(interface),
            Some(("af_xdp", interface)) => Driver::AfXdp(interface),
            _ => Driver::Pci(device),
        }
    }

    pub(crate) fn interface(self) -> Option<&'a str> {
        match self {
            Driver::Pci(_) => None,
            Driver::AfPacket(interface) | Driver::AfXdp(interface) => Some(interface),
        }
    }

    /// A buffer holds a whole frame. For af_packet, it must hold a whole slot of the ring.
    fn buffer_bytes(self, mtu: u16, family: &CardFamily) -> usize {
        let bytes = (usize::from(mtu) + FRAME_OVERHEAD).max(family.buffer_min);
        match self {
            Driver::Pci(_) => bytes.next_multiple_of(CARD_BUFFER_UNIT),
            Driver::AfPacket(_) => bytes.next_power_of_two(),
            Driver::AfXdp(_) => bytes + XDP_HEADROOM,
        }
    }

    /// Buffers of one queue pair: enough for both rings, a burst in each direction, and the cache of the thread.
    fn buffers(self, is_joining: bool) -> u16 {
        match self {
            // With large receive offload, bnxt fills a second receive ring that is four times as long.
            Driver::Pci(_) if is_joining => 10_239,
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
                self.buffer_bytes(mtu, &PLAIN),
                AF_PACKET_RING / self.buffer_bytes(mtu, &PLAIN)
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
            (Driver::Pci(_), ErrorKind::AddrNotAvailable) => {
                "the card must be able to change its MAC address; on a virtual function, give both devices the same one"
                    .to_owned()
            }
            (Driver::Pci(_), ErrorKind::OutOfMemory) => "raise vm.nr_hugepages".to_owned(),
            (Driver::Pci(_), _) => {
                "run `pollux doctor` with this configuration; if that finds no problem, check `mtu`".to_owned()
            }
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

/// Bytes of hugepages that the buffers of one queue pair of a card take.
pub fn card_pool_bytes(family: Option<&CardFamily>, mtu: u16, large_receive_offload: bool) -> usize {
    let card = Driver::Pci("");
    let buffer = card.buffer_bytes(mtu, family.unwrap_or(&PLAIN)) + BUFFER_HEADER;
    (usize::from(card.buffers(large_receive_offload)) + 1) * buffer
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
    pub(crate) family: &'static CardFamily,
    /// The device is on PCIe, and not virtual.
    pub(crate) is_card: bool,
    /// Bytes of the longest frame that the device receives.
    pub(crate) frame_max: usize,
}

/// The DPDK devices of a port. They are all alike.
pub(super) struct StartedDevices {
    pub(super) first: DpdkDevice,
    pub(super) controls: Vec<DeviceControl>,
    pub(super) queues: Vec<IdleQueue>,
}

/// `mac` replaces the device's own address. An error says what to do.
pub(super) fn start_devices(
    eal: Eal,
    options: &PortOptions,
    queues: usize,
    mac: Option<Mac>,
) -> Result<StartedDevices, String> {
    let driver = Driver::of(&options.device);
    let mtu = options.mtu;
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
            _ => start_device(stopped, options, each, mac).map_err(explain),
        }
    };
    let mut started = start(0)?;
    for first in (each..queues).step_by(each) {
        let further = start(first)?;
        started.controls.extend(further.controls);
        started.queues.extend(further.queues);
    }
    Ok(started)
}

fn start_device(
    stopped: StoppedDevice,
    options: &PortOptions,
    queues: usize,
    mac: Option<Mac>,
) -> Result<StartedDevices, DpdkError> {
    let driver = Driver::of(&options.device);
    let is_card = driver.interface().is_none();
    let abilities = stopped.abilities();
    let family = CardFamily::of_driver(&stopped.driver_name());
    let limits = ChainLimits {
        buffer_bytes: driver.buffer_bytes(options.mtu, family),
        frame_buffers: abilities.frame_buffers_max.min(family.buffers_max).into(),
        segment_buffers: abilities.segment_buffers_max.min(family.buffers_max).into(),
    };
    let may_offload = family.offloads_ipv6 || options.addresses.iter().all(IpAddr::is_ipv4);
    let offloads = if may_offload { usable_offloads(&abilities, limits) } else { Offloads::default() };
    let joining = options.large_receive_offload && abilities.joining;
    if options.large_receive_offload && !joining {
        tracing::warn!(device = options.device, "this device cannot join segments; remove large_receive_offload");
    }
    let mac = mac.unwrap_or(Mac(abilities.mac));
    let setup = EthernetSetup {
        mac: mac.0,
        queues: queues as u16,
        // af_packet of DPDK 22.11 refuses an MTU above 1,500, and passes longer frames anyway.
        mtu: if is_card { options.mtu } else { 0 },
        buffers: driver.buffers(joining),
        buffer_bytes: limits.buffer_bytes as u16,
        receive_ring: if joining { family.joining_ring } else { RING },
        transmit_ring: family.transmit_ring,
        may_clean: family.may_clean,
        needs_mtu_call: family.needs_mtu_call,
        checksum: offloads.checksum,
        segmentation: offloads.segmentation,
        joining,
    };
    let (control, queues) = stopped.start(setup, family.has_watchdog)?;
    // The kernel gives a virtual device all multicast frames.
    if is_card {
        receive_multicast(&control, options)?;
    }
    let facts = PortFacts { mac, mtu: options.mtu, offloads };
    let frame_max = if joining { JOINED_FRAME_MAX } else { limits.buffer_bytes };
    let first = DpdkDevice { device: control.device(), facts, limits, family, is_card, frame_max };
    Ok(StartedDevices { first, controls: vec![control], queues })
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

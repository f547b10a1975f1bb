//! Opens the ports of a node, and gives each core its queues.

use crate::bond::control::BondControl;
use crate::bond::negotiator::{BondQueues, Negotiator};
use crate::bond::queue::{BondSeed, Bonded};
use crate::device_queue::QueueSeed;
use crate::dpdk::device::{DpdkDevice, Driver};
use crate::dpdk::filters::CardRss;
use crate::dpdk::queue::{DpdkSeed, EXTERNAL_MIN, SharedDevice};
use crate::dpdk::watcher::{FirstMember, WatchedPort, start_watched};
use crate::interface::{Port, PortFacts, PortOptions};
use crate::owners::{Owners, address_bits, mix};
use crate::steering::Steering;
use crate::tap::{TAP_FRAME_MAX, TAP_OFFLOADS, attach_queues};
use arena::{Arena, Dma};
use base::DmaAddresses;
use dpdk_sys::{CardMemory, Eal, EalError, MemoryPlan};
use packet::{Mac, Offloads};
use std::fs::File;
use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;
use tracing::field::display;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the network device {device} cannot be used: {reason}")]
pub struct PortError {
    device: String,
    reason: String,
}

impl PortError {
    fn new(device: &str, reason: impl ToString) -> PortError {
        PortError { device: device.to_owned(), reason: reason.to_string() }
    }
}

/// The ports of a node, before the cores have taken their queues.
#[derive(Debug)]
pub struct OpenPorts {
    /// For each core, a seed of each port.
    seeds: Vec<Vec<PortSeed>>,
    /// None if no port can send from registered memory.
    memory: Option<Arc<CardMemory>>,
}

impl OpenPorts {
    /// Opens each port with one queue pair for each core. Call this before threads are pinned or SPDK starts.
    /// `drives` are the PCI addresses of the NVMe controllers that SPDK will use: DPDK learns of all devices at once.
    /// Each device on DPDK and each bond with LACP gets a thread, which the caller moves off the data cores.
    pub fn open(
        ports: &[PortOptions],
        cores: usize,
        drives: &[&str],
        addresses: DmaAddresses,
    ) -> Result<OpenPorts, PortError> {
        let is_card = |device: &&str| matches!(Kind::of(device), Kind::Dpdk(Driver::Pci(_)));
        let pci: Vec<&str> =
            ports.iter().flat_map(PortOptions::devices).filter(is_card).chain(drives.iter().copied()).collect();
        let open = |options| open_devices(options, cores, || Eal::start(&pci, addresses));
        let opened = ports.iter().map(open).collect::<Result<Vec<_>, _>>()?;
        let on_dpdk = || opened.iter().flatten().filter_map(Opened::dpdk);
        let cards: Vec<&DpdkDevice> = on_dpdk().filter(|dpdk| dpdk.is_card).collect();
        let memory = CardMemory::new(memory_plan(&cards, !drives.is_empty(), addresses));
        let is_used = on_dpdk().any(can_send_in_place);
        let mut seeds: Vec<Vec<PortSeed>> = (0..cores).map(|_| Vec::new()).collect();
        for (options, devices) in ports.iter().zip(opened) {
            let steering = steering_of(options, &devices, cores);
            let queues =
                share_out(options, devices, &memory).map_err(|reason| PortError::new(&options.device, reason))?;
            for (index, queues) in queues.into_iter().enumerate() {
                let (device, steering) = (options.device.clone(), Arc::clone(&steering));
                seeds[index].push(PortSeed { device, queues, index, steering, memory: Arc::clone(&memory) });
            }
        }
        Ok(OpenPorts { seeds, memory: is_used.then_some(memory) })
    }

    /// Returns the `Dma` that registers the log's memory with the drives and the cards. `drive` is the `Dma` of any
    /// drive with SPDK.
    pub fn dma(&self, drive: Option<Arc<dyn Dma>>) -> Option<Arc<dyn Dma>> {
        match &self.memory {
            Some(memory) => Some(memory.dma(drive)),
            None => drive,
        }
    }

    /// For each core, a seed of each port, in the order of the options.
    pub fn into_seeds(self) -> Vec<Vec<PortSeed>> {
        self.seeds
    }
}

/// One core's queue pair of a port, on its way to the thread of that core.
#[derive(Debug)]
pub struct PortSeed {
    device: String,
    queues: CoreQueues,
    index: usize,
    steering: Arc<Steering>,
    memory: Arc<CardMemory>,
}

#[derive(Debug)]
enum CoreQueues {
    Single(QueueSeed),
    Bond(BondQueues),
    Negotiating(Arc<Negotiator>),
}

impl PortSeed {
    /// Lets all ports copy what they send from the reserve of a new arena. The reserve is the arena's only oversized
    /// buffer, and a card that is dead or has no link would keep it.
    pub fn withhold_reserve(&self, arena: &Arena) {
        if let Some(reserve) = arena.allocate_oversized(1) {
            self.memory.withhold(&reserve);
        }
    }

    /// Waits for a negotiation of LACP that is under way. Call this for all ports before any of them starts: from the
    /// first `start` of a bond until the first turn of core 0, nobody speaks LACP for it.
    pub fn await_agreement(&self) {
        if let CoreQueues::Negotiating(negotiator) = &self.queues {
            negotiator.await_agreement();
        }
    }

    /// Call this on the thread of the core, after the thread is pinned.
    pub fn start(self) -> Result<Box<dyn Port>, PortError> {
        let failed = |error| PortError::new(&self.device, error);
        let BondQueues { members, bond } = match self.queues {
            CoreQueues::Single(queue) => return queue.start_port(&self.steering, self.index).map_err(failed),
            CoreQueues::Bond(queues) => queues,
            CoreQueues::Negotiating(negotiator) => negotiator.take(self.index),
        };
        let members = members.into_iter().map(QueueSeed::start_member).collect::<Result<_, _>>().map_err(failed)?;
        Ok(self.steering.port(self.index, Bonded::new(members, bond)))
    }
}

/// The device of a port, or the members of its bond.
fn open_devices(
    options: &PortOptions,
    queues: usize,
    eal: impl Fn() -> Result<Eal, EalError>,
) -> Result<Vec<Opened>, PortError> {
    refuse_addresses_of_kernel(options).map_err(|reason| PortError::new(&options.device, reason))?;
    let mut devices: Vec<Opened> = Vec::new();
    for device in options.devices() {
        let first = devices.first().map(|first| FirstMember { mac: first.facts().mac, rss: first.rss().cloned() });
        let options = PortOptions { device: device.to_owned(), ..options.clone() };
        devices.push(Opened::new(options, queues, first, &eal).map_err(|reason| PortError::new(device, reason))?);
    }
    Ok(devices)
}

/// The first device decides which core owns a connection, on whichever member its frames arrive.
fn steering_of(options: &PortOptions, devices: &[Opened], queues: usize) -> Arc<Steering> {
    let rss = devices[0].rss().and_then(|rss| rss.owners(queues));
    for (device, opened) in options.devices().zip(devices) {
        let PortFacts { mac, offloads: Offloads { checksum, segmentation }, .. } = opened.facts();
        let mac = display(mac);
        tracing::debug!(device, mac, queues, rss = rss.is_some(), checksum, segmentation, "the network device is open");
    }
    let frame_max = devices.iter().map(|opened| opened.dpdk().map_or(TAP_FRAME_MAX, |dpdk| dpdk.frame_max)).max();
    Steering::new(rss.unwrap_or(Owners::Hashed { queues }), queues, frame_max.expect("a port has a device"))
}

/// The queues of each core. An error says what to do.
fn share_out(options: &PortOptions, devices: Vec<Opened>, memory: &Arc<CardMemory>) -> Result<Vec<CoreQueues>, String> {
    let mac = devices[0].facts().mac;
    let mut devices: Vec<_> = devices.into_iter().map(|opened| opened.into_queues(memory).into_iter()).collect();
    let Some(bond) = &options.bond else { return Ok(devices.remove(0).map(CoreQueues::Single).collect()) };
    let cores = devices[0].len();
    let seeds =
        BondSeed::share_out(BondControl::new(bond.mode, devices.len(), mac, bond.vlan, &options.addresses), cores);
    let queues =
        seeds.map(|bond| BondQueues { members: devices.iter_mut().filter_map(Iterator::next).collect(), bond });
    if !options.speaks_lacp() {
        return Ok(queues.map(CoreQueues::Bond).collect());
    }
    let negotiator = Negotiator::start(queues.collect())?;
    Ok((0..cores).map(|_| CoreQueues::Negotiating(Arc::clone(&negotiator))).collect())
}

enum Kind<'a> {
    Tap(&'a str),
    Dpdk(Driver<'a>),
}

impl Kind<'_> {
    fn of(device: &str) -> Kind<'_> {
        device.strip_prefix("tap:").map_or_else(|| Kind::Dpdk(Driver::of(device)), Kind::Tap)
    }
}

enum Opened {
    Tap(Vec<File>, PortFacts),
    Dpdk(WatchedPort),
}

impl Opened {
    /// An error says what to do.
    fn new(
        options: PortOptions,
        queues: usize,
        first: Option<FirstMember>,
        eal: impl FnOnce() -> Result<Eal, EalError>,
    ) -> Result<Opened, String> {
        match Kind::of(&options.device) {
            Kind::Tap(interface) => {
                let [a, b, c, d, e, ..] = mix(options.addresses.first().copied().map_or(0, address_bits)).to_be_bytes();
                // The first byte means: a single interface, and no manufacturer has assigned the address.
                let facts = PortFacts { mac: Mac([2, a, b, c, d, e]), mtu: options.mtu, offloads: TAP_OFFLOADS };
                Ok(Opened::Tap(attach_queues(interface, queues)?, facts))
            }
            Kind::Dpdk(_) => {
                let eal = eal().map_err(|error| error.to_string())?;
                start_watched(eal, options, queues, first).map(Opened::Dpdk)
            }
        }
    }

    fn dpdk(&self) -> Option<&DpdkDevice> {
        match self {
            Opened::Tap(..) => None,
            Opened::Dpdk(port) => Some(&port.device),
        }
    }

    fn facts(&self) -> PortFacts {
        match self {
            Opened::Tap(_, facts) => *facts,
            Opened::Dpdk(port) => port.device.facts,
        }
    }

    fn rss(&self) -> Option<&CardRss> {
        match self {
            Opened::Tap(..) => None,
            Opened::Dpdk(port) => port.rss.as_ref(),
        }
    }

    fn into_queues(self, memory: &Arc<CardMemory>) -> Vec<QueueSeed> {
        match self {
            Opened::Tap(files, facts) => files.into_iter().map(|file| QueueSeed::Tap(file, facts)).collect(),
            Opened::Dpdk(WatchedPort { device, queues, health, .. }) => {
                let shared = SharedDevice { device, memory: Arc::clone(memory), health };
                let seed = |(index, queue)| DpdkSeed { queue, shared: shared.clone(), is_first: index == 0 };
                queues.into_iter().enumerate().map(seed).map(QueueSeed::Dpdk).collect()
            }
        }
    }
}

/// The devices on vfio-pci share one address space in the IOMMU, and SPDK fills it if it has a drive. Physical
/// addresses need no mapping. A card that stays on its kernel driver has an address space of its own in any case.
fn memory_plan(cards: &[&DpdkDevice], has_drive: bool, addresses: DmaAddresses) -> MemoryPlan {
    let fills_iommu = addresses == DmaAddresses::Virtual && !has_drive;
    let mapped_for = cards.iter().filter(|card| fills_iommu || card.family.kernel_driver.is_some());
    MemoryPlan {
        addresses: (!cards.is_empty()).then_some(addresses),
        mapped_for: mapped_for.map(|card| card.device).collect(),
    }
}

/// Without segmentation offload, a piece is at most as long as the MTU allows.
fn can_send_in_place(dpdk: &DpdkDevice) -> bool {
    dpdk.limits.frame_buffers > 1 && (dpdk.facts.offloads.segmentation || usize::from(dpdk.facts.mtu) > EXTERNAL_MIN)
}

/// The kernel sees the frames of its interfaces too. It would answer those for an address of its own with a reset.
fn refuse_addresses_of_kernel(options: &PortOptions) -> Result<(), String> {
    let is_local = |address: &&IpAddr| {
        let setting = format!("/proc/sys/net/ipv{}/ip_nonlocal_bind", if address.is_ipv4() { 4 } else { 6 });
        let binds_only_local = std::fs::read(setting).is_ok_and(|value| value.starts_with(b"0"));
        // Without any IPv4 address, not even that of the loopback interface, Linux lets a socket bind to every address.
        let has_route = |socket: UdpSocket| socket.connect((**address, 1)).is_ok();
        binds_only_local && UdpSocket::bind((**address, 0)).is_ok_and(has_route)
    };
    options.addresses.iter().find(is_local).map_or(Ok(()), |address| {
        Err(format!("the kernel has the address {address} too; remove it with `ip address del`, or choose another one"))
    })
}

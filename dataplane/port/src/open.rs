//! Opens the ports of a node, and gives each core its queues.

use crate::interface::{Port, PortFacts};
use crate::owners::{Owners, address_bits, mix};
use crate::steering::Steering;
use crate::tap::{TAP_FRAME_MAX, TAP_OFFLOADS, TapQueue, attach_queues};
use arena::Dma;
use packet::Mac;
use std::fs::File;
use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct PortOptions {
    /// A PCI address, `af_packet:INTERFACE`, `af_xdp:INTERFACE`, or `tap:INTERFACE`.
    pub device: String,
    /// Bytes of the longest IP packet.
    pub mtu: u16,
    /// The first one gives a TAP port its MAC address, which therefore is the same after a restart.
    pub addresses: Vec<IpAddr>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the network device {device} cannot be used: {reason}")]
pub struct PortError {
    device: String,
    reason: String,
}

/// The ports of a node, before the cores have taken their queues.
#[derive(Debug)]
pub struct OpenPorts {
    /// For each core, a seed of each port.
    seeds: Vec<Vec<PortSeed>>,
}

impl OpenPorts {
    /// Opens each port with one queue pair for each core. Call this before any thread is pinned, and before SPDK starts.
    /// `drive` is the PCI address of the NVMe controller that SPDK will use: DPDK learns of all devices at once.
    pub fn open(ports: &[PortOptions], cores: usize, _drive: Option<&str>) -> Result<OpenPorts, PortError> {
        let mut seeds: Vec<Vec<PortSeed>> = (0..cores).map(|_| Vec::new()).collect();
        for options in ports {
            let opened = match options.device.split_once(':') {
                Some(("tap", name)) => open_tap(name, options, cores),
                _ => Err("this executable was built without DPDK".to_owned()),
            };
            let (queues, steering) = opened.map_err(|reason| PortError { device: options.device.clone(), reason })?;
            for (index, queue) in queues.into_iter().enumerate() {
                seeds[index].push(PortSeed { queue, index, steering: Arc::clone(&steering) });
            }
        }
        Ok(OpenPorts { seeds })
    }

    /// With what the arenas of the log register their memory, so that the cards can send from it. `drive` is what the
    /// log's device asks for.
    pub fn dma(&self, drive: Option<Arc<dyn Dma>>) -> Option<Arc<dyn Dma>> {
        drive
    }

    /// For each core, a seed of each port, in the order of the options.
    pub fn into_seeds(self) -> Vec<Vec<PortSeed>> {
        self.seeds
    }
}

/// One core's queue pair of a port, on its way to the thread of that core.
#[derive(Debug)]
pub struct PortSeed {
    queue: QueueSeed,
    index: usize,
    steering: Arc<Steering>,
}

#[derive(Debug)]
enum QueueSeed {
    Tap(File, PortFacts),
}

impl PortSeed {
    /// Call this on the thread of the core, after the thread is pinned.
    pub fn start(self) -> Result<Box<dyn Port>, PortError> {
        Ok(match self.queue {
            QueueSeed::Tap(file, facts) => self.steering.port(self.index, TapQueue::new(file, facts)),
        })
    }
}

fn open_tap(name: &str, options: &PortOptions, queues: usize) -> Result<(Vec<QueueSeed>, Arc<Steering>), String> {
    refuse_addresses_of_kernel(options)?;
    let [a, b, c, d, e, ..] = mix(options.addresses.first().copied().map_or(0, address_bits)).to_be_bytes();
    // The first byte means: a single interface, and no manufacturer has assigned the address.
    let facts = PortFacts { mac: Mac([2, a, b, c, d, e]), mtu: options.mtu, offloads: TAP_OFFLOADS };
    let seeds = attach_queues(name, queues)?.into_iter().map(|file| QueueSeed::Tap(file, facts)).collect();
    tracing::info!(device = options.device, mac = %facts.mac, queues, "the network device is open");
    Ok((seeds, Steering::new(Owners::Hashed { queues }, queues, TAP_FRAME_MAX)))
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

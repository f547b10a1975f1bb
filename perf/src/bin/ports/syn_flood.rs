//! Sends SYN segments from forged addresses to a node's port, at a fixed rate.

use base::Random;
use harness::Result;
use packet::{ETHERNET_HEADER, Envelope, Mac, Seq, TcpFlags, TcpHeader, TcpOptions};
use rustix::net::{AddressFamily, SendFlags, SocketType, ipproto};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The sources lie in 198.18.0.0/15 (RFC 2544). The node answers them through its gateway, which drops the answers.
const SOURCES: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 0);
const SOURCE_COUNT: u64 = 1 << 17;
/// Different segments. They are encoded before the flood, and far more than a SYN queue holds.
const SEGMENTS: usize = 1 << 16;
const BETWEEN_BURSTS: Duration = Duration::from_micros(100);
/// The flood shares a CPU with the measured client, and must not keep that client waiting.
const NICENESS: i32 = 19;

pub struct SynFlood {
    packets: Vec<Vec<u8>>,
    rate: u32,
}

impl SynFlood {
    /// `rate` is in segments per second.
    pub fn new(destination: SocketAddr, rate: u32) -> SynFlood {
        let mut random = Random::from_seed(1);
        let packet = |_| {
            let source = Ipv4Addr::from_bits(SOURCES.to_bits() + random.below(SOURCE_COUNT) as u32).into();
            // The kernel writes the real Ethernet header.
            let (source_mac, destination_mac) = (Mac::BROADCAST, Mac::BROADCAST);
            let envelope = Envelope { source_mac, destination_mac, vlan: None, source, destination: destination.ip() };
            let header = TcpHeader {
                source_port: 1024 + random.below(60_000) as u16,
                destination_port: destination.port(),
                seq: Seq(random.below(1 << 32) as u32),
                flags: TcpFlags::SYN,
                window: u16::MAX,
                options: TcpOptions { mss: Some(1460), ..TcpOptions::default() },
                ..TcpHeader::default()
            };
            envelope.tcp(&header, &[]).frame(&[]).headers[ETHERNET_HEADER..].to_vec()
        };
        SynFlood { packets: (0..SEGMENTS).map(packet).collect(), rate }
    }

    /// Floods while `client` runs. The frames go to the MAC address of `node`, whatever their IP address is. Returns
    /// the client's result, and how many segments were sent.
    pub fn beside<T>(&self, node: SocketAddr, client: impl FnOnce() -> Result<T>) -> Result<(T, u64)> {
        let stop = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let flood = scope.spawn(|| self.send_until(&stop, node));
            let found = client();
            stop.store(true, Ordering::Relaxed);
            Ok((found?, flood.join().map_err(|_| "the flood panicked")??))
        })
    }

    fn send_until(&self, stop: &AtomicBool, node: SocketAddr) -> Result<u64> {
        rustix::process::setpriority_process(Some(rustix::thread::gettid()), NICENESS)?;
        // Linux takes the next hop of such a socket from the argument of sendto, and not from the header.
        let socket = rustix::net::socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::RAW))?;
        let (began, mut sent) = (Instant::now(), 0);
        while !stop.load(Ordering::Relaxed) {
            if sent as f64 > began.elapsed().as_secs_f64() * f64::from(self.rate) {
                std::thread::sleep(BETWEEN_BURSTS);
                continue;
            }
            rustix::net::sendto(&socket, &self.packets[sent % SEGMENTS], SendFlags::empty(), &node)?;
            sent += 1;
        }
        Ok(sent as u64)
    }
}

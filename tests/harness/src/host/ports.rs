//! Finds free TCP ports, also while other test programs run.

use crate::Result;
use base::SortedMap;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::sync::Mutex;

/// A process reserves so many ports at a time.
const PORT_BLOCK: u16 = 50;

/// The port of a killed node looks free to other test programs. So each holds its blocks by a UDP socket until it ends.
fn reserve_block_of(port: u16) -> bool {
    static RESERVED: Mutex<SortedMap<u16, UdpSocket>> = Mutex::new(SortedMap::new());
    let first = port - port % PORT_BLOCK;
    let mut reserved = RESERVED.lock().expect("no holder panics");
    reserved.extend(UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).map(|socket| (first, socket)));
    reserved.contains_key(&first)
}

/// Returns free ports. They are below the range for outgoing connections, so no client can take them in the meantime.
pub fn free_ports(count: usize) -> Result<Vec<u16>> {
    use std::sync::atomic::{AtomicU16, Ordering};
    static NEXT: AtomicU16 = AtomicU16::new(0);
    const FIRST: u16 = 20_000;
    const RANGE: u16 = 10_000;
    let own = (std::process::id() % u32::from(RANGE / PORT_BLOCK)) as u16 * PORT_BLOCK;
    let mut ports = Vec::new();
    for _ in 0..RANGE {
        let port = FIRST + (own + NEXT.fetch_add(1, Ordering::Relaxed)) % RANGE;
        if reserve_block_of(port) && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            ports.push(port);
        }
        if ports.len() == count {
            return Ok(ports);
        }
    }
    Err("no free ports".into())
}

//! Lets the successor of a process that died end that process's connections.
//!
//! The kernel resets the connections of a dead process. On a port nobody does, and a client that waits for a response
//! sends nothing that the next process could reset. It would wait for its request timeout, 30 s by default. So each
//! core notes its connections in a mapped file. The successor sends each noted client an acknowledgment with a wrong
//! sequence number (a "tickle ACK", as in Samba's CTDB). The client has to answer it, and the answer gets a reset.

use arena::SharedPages;
use base::Monotonic;
use packet::{Flow, Mac};
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Connections of one core and one port that are noted. The clients of further ones wait for their timeout.
const CONNECTIONS_MAX: usize = 32_768;
/// One entry has six words: a marker with the next hop's MAC address, both TCP ports, and two words for each IP
/// address. The first word of a free entry is zero.
const WORDS: usize = 6;
/// The successor tickles each client this many times, because frames get lost. Linux answers such a segment at most
/// twice a second.
const ROUNDS: u8 = 3;
const ROUND_PAUSE: Duration = Duration::from_millis(600);
/// Clients that are tickled at once, and the pause after them. Their answers must fit the port's ring.
const BATCH: usize = 32;
const BATCH_PAUSE: Duration = Duration::from_micros(200);

/// The open connections of one core on one port.
pub(crate) struct Ledger {
    pages: SharedPages,
}

/// The connections that the predecessor had open.
#[derive(Default)]
pub(crate) struct Leftovers {
    connections: Vec<(Flow, Mac)>,
    /// The next one to tickle.
    next: usize,
    next_at: Monotonic,
    rounds: u8,
}

impl Ledger {
    /// Replaces the predecessor's file, if there is one.
    pub(crate) fn open(path: &Path) -> io::Result<(Ledger, Leftovers)> {
        let earlier = SharedPages::open(path);
        let connections = earlier.iter().flat_map(|pages| pages.words().as_chunks().0).filter_map(decode).collect();
        let pages = SharedPages::create_in_memory(path, CONNECTIONS_MAX * WORDS * size_of::<u64>())?;
        Ok((Ledger { pages }, Leftovers { connections, ..Leftovers::default() }))
    }

    pub(crate) fn note(&self, index: usize, flow: Flow, next_hop: Mac) {
        let Some([first, rest @ ..]) = self.pages.words().as_chunks::<WORDS>().0.get(index) else { return };
        let [local, remote] = [flow.local, flow.remote].map(|address| match address.ip() {
            IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
            IpAddr::V6(address) => address.to_bits(),
        });
        let ports = u64::from(flow.local.port()) << 16 | u64::from(flow.remote.port());
        let words = [ports, (local >> 64) as u64, local as u64, (remote >> 64) as u64, remote as u64];
        rest.iter().zip(words).for_each(|(place, word)| place.store(word, Ordering::Relaxed));
        // This word comes last, so a process that dies here leaves no half entry.
        let [a, b, c, d, e, f] = next_hop.0;
        first.store(u64::from_be_bytes([0, 1, a, b, c, d, e, f]), Ordering::Release);
    }

    pub(crate) fn forget(&self, index: usize) {
        if let Some([first, ..]) = self.pages.words().as_chunks::<WORDS>().0.get(index) {
            first.store(0, Ordering::Relaxed);
        }
    }
}

fn decode(words: &[AtomicU64; WORDS]) -> Option<(Flow, Mac)> {
    let [first, ports, addresses @ ..] = words.each_ref().map(|word| word.load(Ordering::Acquire));
    let [0, 1, mac @ ..] = first.to_be_bytes() else { return None };
    let address = |at: usize, port: u64| {
        let bits = u128::from(addresses[at]) << 64 | u128::from(addresses[at + 1]);
        SocketAddr::new(Ipv6Addr::from_bits(bits).to_canonical(), port as u16)
    };
    Some((Flow { local: address(0, ports >> 16), remote: address(2, ports) }, Mac(mac)))
}

impl Leftovers {
    /// The connections to tickle now.
    #[inline]
    pub(crate) fn due(&mut self, now: Monotonic) -> &[(Flow, Mac)] {
        if self.deadline().is_none_or(|at| now < at) {
            return &[];
        }
        let batch = self.next..self.connections.len().min(self.next + BATCH);
        if batch.end == self.connections.len() {
            (self.next, self.next_at, self.rounds) = (0, now + ROUND_PAUSE, self.rounds + 1);
        } else {
            (self.next, self.next_at) = (batch.end, now + BATCH_PAUSE);
        }
        &self.connections[batch]
    }

    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        (!self.connections.is_empty() && self.rounds < ROUNDS).then_some(self.next_at)
    }
}

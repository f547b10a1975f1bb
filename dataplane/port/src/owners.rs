//! Which queue, and so which core, owns a connection.

use packet::Flow;
use std::net::IpAddr;

/// Bytes that receive side scaling (RSS) hashes: two IPv6 addresses and two ports.
const INPUT_MAX: usize = 36;
/// Bytes of the shortest key that covers that input.
pub(crate) const RSS_KEY_MIN: usize = INPUT_MAX + 4;
/// 2^64 divided by the golden ratio.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// A function from the addresses and ports of a connection to a queue.
#[derive(Debug)]
pub(crate) enum Owners {
    /// For a device whose choice of the queue is unknown.
    Hashed { queues: usize },
    /// The card's own choice. The hash selects an entry of the table.
    Rss { toeplitz: Toeplitz, table: Vec<u16> },
}

impl Owners {
    /// None if the key is too short, or if the table is not one that a card with these queues can have.
    pub(crate) fn of_card(key: &[u8], table: Vec<u16>, queues: usize) -> Option<Owners> {
        let is_valid = table.len().is_power_of_two() && table.iter().all(|queue| usize::from(*queue) < queues);
        let key = key.first_chunk().filter(|_| is_valid)?;
        Some(Owners::Rss { toeplitz: Toeplitz::new(key), table })
    }

    #[inline]
    pub(crate) fn queue_of(&self, flow: &Flow) -> usize {
        match self {
            Owners::Hashed { queues } => (((hash(flow) >> 32) * *queues as u64) >> 32) as usize,
            Owners::Rss { toeplitz, table } => table[toeplitz.hash(flow) as usize & (table.len() - 1)].into(),
        }
    }
}

pub(crate) fn hash(flow: &Flow) -> u64 {
    let ports = u64::from(flow.remote.port()) << 16 | u64::from(flow.local.port());
    mix(mix(address_bits(flow.remote.ip()) ^ address_bits(flow.local.ip()).rotate_left(32)) ^ ports)
}

/// Each high bit of the result depends on all bits of `word`.
pub(crate) fn mix(word: u64) -> u64 {
    let word = word.wrapping_mul(MULTIPLIER);
    (word ^ word >> 32).wrapping_mul(MULTIPLIER)
}

pub(crate) fn address_bits(address: IpAddr) -> u64 {
    match address {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => (address.to_bits() >> 64) as u64 ^ address.to_bits() as u64,
    }
}

/// The hash function of RSS, as Microsoft's "RSS Hashing Functions" defines it.
#[derive(Debug)]
pub(crate) struct Toeplitz {
    /// What each value of each input byte adds to the hash.
    terms: Vec<[u32; 256]>,
}

impl Toeplitz {
    fn new(key: &[u8; RSS_KEY_MIN]) -> Toeplitz {
        let terms = key.windows(5).map(|bytes| {
            let window = bytes.iter().fold(0, |window, byte| window << 8 | u64::from(*byte));
            let term = |value: usize, bit: usize| if value >> bit & 1 == 1 { (window >> (bit + 1)) as u32 } else { 0 };
            std::array::from_fn(|value| (0..8).fold(0, |sum, bit| sum ^ term(value, bit)))
        });
        Toeplitz { terms: terms.collect() }
    }

    /// The hash of a segment that the remote end has sent.
    fn hash(&self, flow: &Flow) -> u32 {
        let of = |at: usize, bytes: &[u8]| {
            self.terms[at..].iter().zip(bytes).fold(0, |sum, (terms, byte)| sum ^ terms[usize::from(*byte)])
        };
        let of_address = |index: usize, address| match address {
            IpAddr::V4(address) => of(4 * index, &address.octets()),
            IpAddr::V6(address) => of(16 * index, &address.octets()),
        };
        let ports = u32::from(flow.remote.port()) << 16 | u32::from(flow.local.port());
        let ports_at = if flow.remote.is_ipv4() { 8 } else { 32 };
        of_address(0, flow.remote.ip()) ^ of_address(1, flow.local.ip()) ^ of(ports_at, &ports.to_be_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The key of Microsoft's "Verifying the RSS Hash Calculation".
    const KEY: [u8; 40] = [
        0x6d, 0x5a, 0x56, 0xda, 0x25, 0x5b, 0x0e, 0xc2, 0x41, 0x67, 0x25, 0x3d, 0x43, 0xa3, 0x8f, 0xb0, 0xd0, 0xca,
        0x2b, 0xcb, 0xae, 0x7b, 0x30, 0xb4, 0x77, 0xcb, 0x2d, 0xa3, 0x80, 0x30, 0xf2, 0x0c, 0x6a, 0x42, 0xb7, 0x3b,
        0xbe, 0xac, 0x01, 0xfa,
    ];

    fn flow(local: &str, remote: &str) -> Flow {
        Flow { local: local.parse().unwrap(), remote: remote.parse().unwrap() }
    }

    #[test]
    fn the_hash_agrees_with_microsofts_examples() {
        for (destination, source, hash) in [
            ("161.142.100.80:1766", "66.9.149.187:2794", 0x51cc_c178),
            ("65.69.140.83:4739", "199.92.111.2:14230", 0xc626_b0ea),
            ("12.22.207.184:38024", "24.19.198.95:12898", 0x5c2b_394a),
            ("209.142.163.6:2217", "38.27.205.30:48228", 0xafc7_327f),
            ("202.188.127.2:1303", "153.39.163.191:44251", 0x10e8_28a2),
            ("[3ffe:2501:200:3::1]:1766", "[3ffe:2501:200:1fff::7]:2794", 0x4020_7d3d),
            ("[ff02::1]:4739", "[3ffe:501:8::260:97ff:fe40:efab]:14230", 0xdde5_1bbf),
            ("[fe80::200:f8ff:fe21:67cf]:38024", "[3ffe:1900:4545:3:200:f8ff:fe21:67cf]:44251", 0x02d1_feef),
        ] {
            assert_eq!(Toeplitz::new(&KEY).hash(&flow(destination, source)), hash, "{source}");
        }
    }

    #[test]
    fn the_low_bits_of_the_hash_select_the_entry_of_the_table() {
        let owners = Owners::of_card(&KEY, (0..128).rev().collect(), 128).unwrap();
        assert_eq!(owners.queue_of(&flow("161.142.100.80:1766", "66.9.149.187:2794")), 127 - 0x78);
        assert!(Owners::of_card(&KEY[1..], vec![0, 1], 2).is_none());
        assert!(Owners::of_card(&KEY, vec![0, 2], 2).is_none() && Owners::of_card(&KEY, vec![], 2).is_none());
    }

    /// Linux gives even ports to outgoing connections.
    #[test]
    fn our_own_hash_spreads_the_connections_of_one_client() {
        for queues in [2, 3, 8] {
            let mut owned = vec![0; queues];
            for port in (40_000..48_000).step_by(2) {
                owned[Owners::Hashed { queues }.queue_of(&flow("10.0.0.2:9092", &format!("10.0.0.1:{port}")))] += 1;
            }
            assert!(owned.iter().all(|count| count * queues > 3400), "{owned:?}");
        }
    }
}

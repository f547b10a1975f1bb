//! Connections that have not authenticated yet. If they weigh too much together, the heaviest address loses its oldest
//! one. So a flood displaces itself, and not the clients at other addresses.

use base::SortedMap;
use std::cmp::Reverse;
use std::net::IpAddr;

/// `K` names a connection. Each call takes logarithmic time.
#[derive(Debug)]
pub struct Strangers<K> {
    entries: SortedMap<K, Entry>,
    addresses: SortedMap<IpAddr, Address<K>>,
    /// The oldest connection of each address. The last one has to go first.
    ranking: SortedMap<Rank, K>,
    weight: usize,
    arrivals: u64,
}

#[derive(Debug)]
struct Entry {
    address: IpAddr,
    arrival: u64,
    weight: usize,
}

#[derive(Debug)]
struct Address<K> {
    weight: usize,
    by_arrival: SortedMap<u64, K>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    weight: usize,
    arrival: Reverse<u64>,
}

impl<K: Copy> Address<K> {
    fn oldest(&self) -> Option<(Rank, K)> {
        let (arrival, connection) = self.by_arrival.first_key_value()?;
        Some((Rank { weight: self.weight, arrival: Reverse(*arrival) }, *connection))
    }
}

impl<K> Default for Strangers<K> {
    fn default() -> Strangers<K> {
        Strangers {
            entries: SortedMap::new(),
            addresses: SortedMap::new(),
            ranking: SortedMap::new(),
            weight: 0,
            arrivals: 0,
        }
    }
}

impl<K: Copy + Ord> Strangers<K> {
    pub fn add(&mut self, connection: K, address: IpAddr, weight: usize) {
        debug_assert!(!self.entries.contains_key(&connection));
        self.arrivals += 1;
        let arrival = self.arrivals;
        self.entries.insert(connection, Entry { address, arrival, weight });
        self.change(address, |own| {
            own.by_arrival.insert(arrival, connection);
            own.weight += weight;
        });
    }

    /// `weigh` gets the weight so far.
    pub fn reweigh(&mut self, connection: K, weigh: impl FnOnce(usize) -> usize) {
        let Some(entry) = self.entries.get_mut(&connection) else { return };
        let after = weigh(entry.weight);
        let before = std::mem::replace(&mut entry.weight, after);
        let address = entry.address;
        self.change(address, |own| own.weight = own.weight - before + after);
    }

    pub fn remove(&mut self, connection: K) {
        let Some(entry) = self.entries.remove(&connection) else { return };
        self.change(entry.address, |own| {
            own.by_arrival.remove(&entry.arrival);
            own.weight -= entry.weight;
        });
    }

    /// The connection that has to end. It stays until `remove`.
    pub fn displaced(&self, weight_max: usize) -> Option<K> {
        self.ranking.values().next_back().copied().filter(|_| self.weight > weight_max)
    }

    fn change(&mut self, address: IpAddr, change: impl FnOnce(&mut Address<K>)) {
        let mut own = self.addresses.remove(&address).unwrap_or(Address { weight: 0, by_arrival: SortedMap::new() });
        if let Some((rank, _)) = own.oldest() {
            self.ranking.remove(&rank);
        }
        self.weight -= own.weight;
        change(&mut own);
        self.weight += own.weight;
        if let Some((rank, connection)) = own.oldest() {
            self.ranking.insert(rank, connection);
            self.addresses.insert(address, own);
        }
        debug_assert_eq!(self.ranking.len(), self.addresses.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_does_not_displace_an_older_connection_of_a_lighter_address() {
        let mut strangers = Strangers::default();
        strangers.add(0, [192, 0, 2, 1].into(), 1);
        for connection in 1..100 {
            strangers.add(connection, [192, 0, 2, 2].into(), 1);
            assert_eq!(strangers.displaced(3), (connection > 2).then_some(connection - 2));
            strangers.displaced(3).into_iter().for_each(|displaced| strangers.remove(displaced));
        }
        strangers.reweigh(0, |weight| weight + 2);
        assert_eq!(strangers.displaced(3), Some(0));
        [0, 98, 99].into_iter().for_each(|connection| strangers.remove(connection));
        assert!(strangers.addresses.is_empty() && strangers.weight == 0);
    }
}

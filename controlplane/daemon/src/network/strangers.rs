//! Accepted connections that have not finished TLS and SASL. If there are too many, the address that has the most loses
//! its oldest one. So a flood displaces itself, and not the nodes of the cluster.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;

/// Connections are known by their numbers, which grow with time.
#[derive(Default)]
pub(super) struct Strangers {
    addresses: HashMap<u64, IpAddr>,
    by_address: HashMap<IpAddr, BTreeSet<u64>>,
}

impl Strangers {
    /// Returns the connection that has to make room.
    pub fn add(&mut self, connection: u64, address: IpAddr, count_max: usize) -> Option<u64> {
        self.addresses.insert(connection, address);
        self.by_address.entry(address).or_default().insert(connection);
        if self.addresses.len() <= count_max {
            return None;
        }
        self.by_address.values().max_by_key(|own| (own.len(), Reverse(own.first())))?.first().copied()
    }

    pub fn remove(&mut self, connection: u64) {
        let Some(address) = self.addresses.remove(&connection) else { return };
        let own = self.by_address.get_mut(&address).expect("both maps have each connection");
        own.remove(&connection);
        if own.is_empty() {
            self.by_address.remove(&address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_does_not_displace_an_older_connection_of_another_address() {
        let mut strangers = Strangers::default();
        assert_eq!(strangers.add(0, [192, 0, 2, 1].into(), 3), None);
        for connection in 1..100 {
            let displaced = strangers.add(connection, [192, 0, 2, 2].into(), 3);
            assert_eq!(displaced, (connection > 2).then(|| connection - 2));
            displaced.into_iter().for_each(|displaced| strangers.remove(displaced));
        }
        [0, 98, 99].into_iter().for_each(|connection| strangers.remove(connection));
        assert!(strangers.by_address.is_empty());
    }
}

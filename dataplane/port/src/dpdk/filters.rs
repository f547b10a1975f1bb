//! Chooses which multicast frames a card receives, and finds out on which queue it receives a connection.

use crate::interface::PortOptions;
use crate::owners::{Owners, RSS_KEY_MIN, mix};
use base::SortedSet;
use dpdk_sys::{DeviceControl, DpdkError};
use packet::{Mac, SLOW_PROTOCOLS, solicited_node};
use std::io::ErrorKind;
use std::net::IpAddr;

/// The MAC address of the IPv6 group of all nodes, ff02::1.
const ALL_NODES: Mac = Mac([0x33, 0x33, 0, 0, 0, 1]);

/// Lets LACP and Neighbor Discovery through the card's filter.
pub(super) fn receive_multicast(control: &DeviceControl, options: &PortOptions) -> Result<(), DpdkError> {
    let lacp = options.speaks_lacp().then_some(SLOW_PROTOCOLS);
    let groups: Vec<Mac> = lacp.into_iter().chain(groups_of(&options.addresses)).collect();
    if groups.is_empty() {
        return Ok(());
    }
    let joined = join_first_groups(control, &groups);
    // An untrusted virtual function confirms this request without effect. So it cannot replace the groups.
    let all = control.receive_all_multicast();
    let is_missing = |error: &DpdkError| error.kind() == ErrorKind::Unsupported;
    let count = match joined {
        Ok(count) => count,
        // A driver that has neither call does not filter.
        Err(error) if is_missing(&error) => {
            return all.or_else(|error| if is_missing(&error) { Ok(()) } else { Err(error) });
        }
        Err(error) => all.map(|()| 0).map_err(|_| error)?,
    };
    if count < groups.len() {
        tracing::warn!(
            device = options.device,
            joined = count,
            needed = groups.len(),
            "the card takes too few multicast groups; if clients do not find its last IPv6 addresses, remove some, or \
             trust its virtual function"
        );
    }
    Ok(())
}

/// Joins as many groups as the card takes, and returns their number.
fn join_first_groups(control: &DeviceControl, groups: &[Mac]) -> Result<usize, DpdkError> {
    let mut count = groups.len();
    loop {
        match control.join_groups(&groups[..count]) {
            Err(error) if count > 1 && error.kind() != ErrorKind::Unsupported => count -= 1,
            result => return result.map(|()| count),
        }
    }
}

/// In the order of the addresses. Each group appears once, because a card may refuse to join one twice.
fn groups_of(addresses: &[IpAddr]) -> Vec<Mac> {
    let of_address = |address: &IpAddr| match address {
        IpAddr::V6(address) => Some([ALL_NODES, Mac::of_group(solicited_node(*address))]),
        IpAddr::V4(_) => None,
    };
    let mut seen = SortedSet::new();
    addresses.iter().filter_map(of_address).flatten().filter(|group| seen.insert(group.0)).collect()
}

/// How a card chooses the queue of a connection.
#[derive(Clone, Debug)]
pub(crate) struct CardRss {
    key: Vec<u8>,
    table: Vec<u16>,
}

impl CardRss {
    /// The card's own choice. A card that does not tell its key or its table gets ours. None if it does not take them
    /// either.
    pub(super) fn of_card(control: &DeviceControl, queues: usize) -> Option<CardRss> {
        // A driver may report success and leave the key out.
        let told = control.rss_key().filter(|key| key.iter().any(|byte| *byte != 0));
        let key = told.or_else(|| control.set_rss_key(|index| mix(index as u64 + 1).to_be_bytes()[0]))?;
        let table = control.rss_table().or_else(|| control.set_rss_table(|entry| (entry % queues) as u16))?;
        Some(CardRss { key, table })
    }

    pub(crate) fn owners(&self, queues: usize) -> Option<Owners> {
        Owners::of_card(&self.key, self.table.clone(), queues)
    }

    /// Gives another card this key and table. Returns whether that card now chooses the same queues. Its table may be
    /// too short for that.
    pub(super) fn copy_to(&self, control: &DeviceControl) -> bool {
        let queue_of = |table: &[u16], entry: usize| table[entry % table.len()];
        let key = control.set_rss_key(|index| self.key.get(index).copied().unwrap_or(0));
        let table = control.set_rss_table(|entry| queue_of(&self.table, entry));
        let agrees = |table: Vec<u16>| (0..self.table.len()).all(|entry| queue_of(&table, entry) == self.table[entry]);
        key.is_some_and(|key| key.len() >= RSS_KEY_MIN) && table.is_some_and(agrees)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ipv6_needs_groups_and_addresses_may_share_one() {
        let groups =
            |addresses: &[&str]| groups_of(&addresses.iter().map(|text| text.parse().unwrap()).collect::<Vec<_>>());
        assert_eq!(groups(&["10.0.0.2"]), []);
        assert_eq!(groups(&["fd00::2", "10.0.0.2", "fd01::2"]), [ALL_NODES, Mac([0x33, 0x33, 0xff, 0, 0, 2])]);
    }
}

//! Chooses which multicast frames a card receives, and finds out on which queue it receives a connection.

use crate::owners::{Owners, mix};
use dpdk_sys::{DeviceControl, DpdkError};
use packet::{Mac, solicited_node};
use std::io::ErrorKind;
use std::net::IpAddr;

/// The MAC address of the IPv6 group of all nodes, ff02::1.
const ALL_NODES: Mac = Mac([0x33, 0x33, 0, 0, 0, 1]);

/// Lets Neighbor Discovery through the card's filter.
pub(super) fn receive_multicast(control: &DeviceControl, addresses: &[IpAddr]) -> Result<(), DpdkError> {
    let groups = groups_of(addresses);
    if groups.is_empty() {
        return Ok(());
    }
    let joined = control.join_groups(&groups);
    // An untrusted virtual function confirms this request without effect. So it cannot replace the groups.
    let all = control.receive_all_multicast();
    // A driver that has neither call does not filter.
    let failure = |result: Result<(), DpdkError>| result.err().filter(|error| error.kind() != ErrorKind::Unsupported);
    if joined.is_ok() {
        return Ok(());
    }
    match failure(joined) {
        Some(error) if all.is_ok() => {
            tracing::warn!(%error, "IPv6 clients may not find this port; give it fewer addresses, or trust its virtual function");
            Ok(())
        }
        Some(error) => Err(error),
        None => failure(all).map_or(Ok(()), Err),
    }
}

/// Each group appears once, because a card may refuse to join one twice.
fn groups_of(addresses: &[IpAddr]) -> Vec<Mac> {
    let of_address = |address: &IpAddr| match address {
        IpAddr::V6(address) => Some([ALL_NODES, Mac::of_group(solicited_node(*address))]),
        IpAddr::V4(_) => None,
    };
    let mut groups: Vec<Mac> = addresses.iter().filter_map(of_address).flatten().collect();
    groups.sort_by_key(|group| group.0);
    groups.dedup();
    groups
}

/// The card's own choice of a queue. A card that does not tell its key or its table gets ours. None if it does not
/// take them either.
pub(super) fn card_owners(control: &DeviceControl, queues: usize) -> Option<Owners> {
    // A driver may report success and leave the key out.
    let told = control.rss_key().filter(|key| key.iter().any(|byte| *byte != 0));
    let key = told.or_else(|| control.set_rss_key(|index| mix(index as u64 + 1).to_be_bytes()[0]))?;
    let table = control.rss_table().or_else(|| control.set_rss_table(|entry| (entry % queues) as u16))?;
    Owners::of_card(&key, table, queues)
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

//! The MAC addresses of the next hops that connections use.
//!
//! An entry begins with the address from which the peer's handshake came, so only a SYN waits for ARP. It lives as long
//! as a connection uses it, so strangers cannot fill the table. The stack asks for the address again when a connection
//! gets no answer, or when its frames come from another address.

use base::{Monotonic, SlotToken, Slots};
use packet::Mac;
use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

/// One neighbor is asked at most this often (RFC 1122, section 2.3.2.1; RFC 4861, section 10).
const ASK_PAUSE: Duration = Duration::from_secs(1);
/// While nobody has answered, the pause begins with this one and doubles. A lost question would otherwise delay a
/// connection to another broker by a second.
const FIRST_ASK_PAUSE: Duration = Duration::from_millis(4);

#[derive(Clone, Copy, Debug)]
pub(crate) struct NeighborId(SlotToken);

#[derive(Debug)]
struct Neighbor {
    address: IpAddr,
    mac: Option<Mac>,
    /// The neighbor itself has told its MAC address.
    is_confirmed: bool,
    users: usize,
    next_ask: Monotonic,
    pause: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Neighbors {
    entries: Slots<Neighbor>,
    by_address: HashMap<IpAddr, SlotToken>,
}

impl Neighbors {
    /// `seen` is the source of a frame that has come by way of this neighbor. `release` must follow.
    pub(crate) fn acquire(&mut self, address: IpAddr, seen: Option<Mac>) -> NeighborId {
        let next_ask = Monotonic::ZERO;
        let new = Neighbor { address, mac: None, is_confirmed: false, users: 0, next_ask, pause: FIRST_ASK_PAUSE };
        let id = NeighborId(*self.by_address.entry(address).or_insert_with(|| self.entries.insert(new)));
        let neighbor = self.entry(id);
        (neighbor.users, neighbor.mac) = (neighbor.users + 1, neighbor.mac.or(seen));
        id
    }

    pub(crate) fn release(&mut self, id: NeighborId) {
        let neighbor = self.entry(id);
        neighbor.users -= 1;
        if let Neighbor { users: 0, address, .. } = *neighbor {
            self.by_address.remove(&address);
            self.entries.remove(id.0);
        }
    }

    fn entry(&mut self, id: NeighborId) -> &mut Neighbor {
        self.entries.get_mut(id.0).expect("a neighbor stays until it is released")
    }

    pub(crate) fn mac(&self, id: NeighborId) -> Option<Mac> {
        self.entries.get(id.0)?.mac
    }

    pub(crate) fn is_confirmed(&self, id: NeighborId) -> bool {
        self.entries.get(id.0).is_some_and(|neighbor| neighbor.is_confirmed)
    }

    /// The address to ask for, unless that was done a moment ago.
    pub(crate) fn begin_asking(&mut self, now: Monotonic, id: NeighborId) -> Option<IpAddr> {
        let neighbor = Some(self.entry(id)).filter(|neighbor| now >= neighbor.next_ask)?;
        neighbor.next_ask = now + if neighbor.mac.is_some() { ASK_PAUSE } else { neighbor.pause };
        neighbor.pause = ASK_PAUSE.min(2 * neighbor.pause);
        Some(neighbor.address)
    }

    /// A neighbor has told its MAC address. Without `overrides`, an address that it has told before stays (RFC 4861,
    /// section 7.2.5).
    pub(crate) fn learn(&mut self, address: IpAddr, mac: Mac, overrides: bool) {
        let known = self.by_address.get(&address).and_then(|token| self.entries.get_mut(*token));
        if let Some(neighbor) = known.filter(|neighbor| !mac.is_multicast() && (overrides || !neighbor.is_confirmed)) {
            (neighbor.mac, neighbor.is_confirmed) = (Some(mac), true);
        }
    }
}

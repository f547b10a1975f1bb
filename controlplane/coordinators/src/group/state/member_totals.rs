//! Totals over the members of a group, so that joining need not look at every member.

use super::member::Member;
use super::members_memory::{MembersMemory, MemoryReservation};
use base::SortedMap;
use wire::KafkaString;

#[derive(Debug)]
pub(crate) struct MemberTotals {
    /// The number of members that support each protocol.
    supported: SortedMap<KafkaString, usize>,
    awaiting_join: usize,
    /// The least metadata that the members who wait to join will have in the group's record.
    awaiting_metadata: usize,
    reservation: MemoryReservation,
}

impl MemberTotals {
    pub fn new(memory: &MembersMemory) -> MemberTotals {
        let reservation = memory.reserve(0);
        MemberTotals { supported: SortedMap::new(), awaiting_join: 0, awaiting_metadata: 0, reservation }
    }

    /// Adds a new member, or a member that has just changed.
    pub fn add(&mut self, member: &Member) {
        for protocol in &member.protocols {
            *self.supported.entry(protocol.name.clone()).or_default() += 1;
        }
        if member.awaiting_join.is_some() {
            self.awaiting_join += 1;
            self.awaiting_metadata += member.least_metadata();
        }
        self.reservation.grow(member.bytes());
    }

    /// Subtracts a member that is removed, or is about to change.
    pub fn subtract(&mut self, member: &Member) {
        for protocol in &member.protocols {
            let count = self.supported.get_mut(&protocol.name).expect("add counted the protocol");
            *count -= 1;
            if *count == 0 {
                self.supported.remove(&protocol.name);
            }
        }
        if member.awaiting_join.is_some() {
            self.awaiting_join -= 1;
            self.awaiting_metadata -= member.least_metadata();
        }
        self.reservation.shrink(member.bytes());
    }

    /// The memory of the group's members, including what is not in the other totals.
    pub fn reservation(&mut self) -> &mut MemoryReservation {
        &mut self.reservation
    }

    pub fn memory(&self) -> &MembersMemory {
        self.reservation.memory()
    }

    pub fn supporting(&self, protocol: &str) -> usize {
        self.supported.get(protocol).copied().unwrap_or(0)
    }

    pub fn awaiting_join(&self) -> usize {
        self.awaiting_join
    }

    pub fn awaiting_metadata(&self) -> usize {
        self.awaiting_metadata
    }
}

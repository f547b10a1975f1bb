//! What happens when the commit that holds a record is durable. Components attach these effects to the records that
//! they stage, and the store carries them out.

use crate::api::{LogEvent, LogSlot};
use base::{Monotonic, Offset, Tenancy};
use nvme_format::BlockMap;
use nvme_format::record::Version;

#[derive(Debug)]
pub enum CommitEffect {
    /// The records of this append are durable, except those that a truncation with a later version removed.
    Appended { slot: LogSlot, version: Version, up_to: Offset },
    /// The truncation with this version is durable, and so are all records that were staged before it.
    Truncated { slot: LogSlot, version: Version },
    /// The new log start is durable.
    LogStartMoved { slot: LogSlot, to: Offset },
    /// The record with which a step of the cleaner ends is durable.
    Cleaned { slot: LogSlot },
    /// The extents can be used again when nothing refers to them any more.
    ExtentsFreed { extents: Vec<FreedExtent> },
    /// The owner of the store gets this event.
    Event(LogEvent),
}

/// An extent that its partition gave back. It waits in quarantine until nothing refers to it (nvme/README.md rule 7).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FreedExtent {
    pub blocks: BlockMap,
    /// `None` for unused blocks at the end of an extent that stays.
    pub tenancy: Option<Tenancy>,
    pub leases: ReaderLeases,
    /// The quarantine has counted these blocks. It must not count them again when a deletion takes them over from a
    /// cancelled record.
    pub is_announced: bool,
}

impl FreedExtent {
    pub fn new(blocks: BlockMap, tenancy: Option<Tenancy>, leases: ReaderLeases) -> FreedExtent {
        FreedExtent { blocks, tenancy, leases, is_announced: false }
    }
}

/// Readers that were given the place of bytes in an extent and may still read them. A lease ends when the reader
/// returns it, or when its time is over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReaderLeases {
    count: u32,
    /// End of the newest lease.
    expire: Monotonic,
    /// Readers that return no lease may read the extent until then.
    held_until: Option<Monotonic>,
}

impl ReaderLeases {
    pub fn add(&mut self, expires: Monotonic) {
        self.count += 1;
        self.expire = expires;
    }

    /// Keeps the extent for readers that know only positions in it.
    pub fn hold(&mut self, until: Monotonic) {
        self.held_until = Some(until);
    }

    pub fn give_back(&mut self) {
        self.count = self.count.saturating_sub(1);
    }

    /// When the last lease expires, or `None` if there is none.
    pub fn expire(&self) -> Option<Monotonic> {
        (self.count > 0).then_some(self.expire).max(self.held_until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leases_end_when_all_are_returned_or_the_last_expires() {
        let mut leases = ReaderLeases::default();
        assert_eq!(leases.expire(), None);
        leases.add(Monotonic(5));
        leases.add(Monotonic(9));
        leases.give_back();
        assert_eq!(leases.expire(), Some(Monotonic(9)));
        leases.give_back();
        leases.give_back();
        assert_eq!(leases.expire(), None);
    }
}

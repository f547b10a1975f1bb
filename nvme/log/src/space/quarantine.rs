//! Freed blocks that cannot be used again yet (nvme/README.md rule 7).

use crate::device::device_requests::DeviceRequests;
use crate::journal::commit_effects::FreedExtent;
use base::{IdMap, Monotonic, Tenancy};
use nvme_format::BlockMap;
use std::collections::VecDeque;
use std::time::Duration;

/// Time between two checks of the extents.
const INTERVAL: Duration = Duration::from_millis(1);
/// Number of extents that one check looks at.
const BATCH: usize = 256;

#[derive(Default)]
pub struct Quarantine {
    extents: IdMap<Tenancy, FreedExtent>,
    /// Each extent with the sequence of the commit that freed it.
    queue: VecDeque<(u64, Tenancy)>,
    /// The same for blocks that never got data. They only wait for that commit, which follows any padding in them.
    unwritten: VecDeque<(u64, BlockMap)>,
    /// The freed blocks whose commit has not completed yet, and the unwritten ones among them.
    announced: u64,
    announced_unwritten: u64,
    blocks: u64,
    next_check: Monotonic,
}

/// Blocks that leave the quarantine.
pub enum Released {
    Written(BlockMap),
    Unwritten(BlockMap),
}

impl Quarantine {
    /// A record that frees these extents was staged. `add` follows when its commit has completed.
    pub fn announce(&mut self, extents: &mut [FreedExtent]) {
        for freed in extents.iter_mut().filter(|freed| !freed.is_announced) {
            let count = u64::from(freed.blocks.count());
            freed.is_announced = true;
            self.announced += count;
            self.announced_unwritten += if freed.tenancy.is_none() { count } else { 0 };
        }
    }

    /// The extents wait until no request and no reader uses them, and the commit with this sequence is flushed. Until
    /// then, a power cut would give them back to their partition.
    pub fn add(&mut self, sequence: u64, extents: Vec<FreedExtent>) {
        for freed in extents {
            let count = u64::from(freed.blocks.count());
            self.blocks += count;
            self.announced -= if freed.is_announced { count } else { 0 };
            match freed.tenancy {
                None => {
                    assert!(freed.is_announced, "only a journal record frees unwritten blocks");
                    self.announced_unwritten -= count;
                    self.unwritten.push_back((sequence, freed.blocks));
                }
                Some(tenancy) => {
                    self.queue.push_back((sequence, tenancy));
                    let earlier = self.extents.insert(tenancy, freed);
                    assert!(earlier.is_none(), "an extent is freed once");
                }
            }
        }
    }

    pub fn blocks(&self) -> u64 {
        self.blocks
    }

    /// The blocks that are here, and those whose commit is under way.
    pub fn returning(&self) -> u64 {
        self.blocks + self.announced
    }

    /// Returns whether blocks will be free as soon as a commit is flushed.
    pub fn has_unwritten(&self) -> bool {
        self.announced_unwritten > 0 || !self.unwritten.is_empty()
    }

    pub fn extent(&self, tenancy: Tenancy) -> Option<&BlockMap> {
        self.extents.get(&tenancy).map(|freed| &freed.blocks)
    }

    /// Whether a reader may still ask for one of the extents.
    pub fn has_leases(&self) -> bool {
        self.extents.values().any(|freed| freed.leases.expire().is_some())
    }

    /// A reader no longer uses a freed extent.
    pub fn give_back_lease(&mut self, tenancy: Tenancy) {
        if let Some(freed) = self.extents.get_mut(&tenancy) {
            freed.leases.give_back();
        }
    }

    /// Returns blocks that nothing uses any more. Leases end `sooner` than they were given.
    pub fn poll(&mut self, now: Monotonic, sooner: Duration, flushed: u64, requests: &DeviceRequests) -> Vec<Released> {
        let mut released = Vec::new();
        if self.blocks == 0 || now < self.next_check {
            return released;
        }
        self.next_check = now + INTERVAL;
        while released.len() < BATCH
            && let Some((_, blocks)) = self.unwritten.pop_front_if(|(sequence, _)| *sequence <= flushed)
        {
            self.blocks -= u64::from(blocks.count());
            released.push(Released::Unwritten(blocks));
        }
        for _ in 0..self.queue.len().min(BATCH) {
            let Some((sequence, tenancy)) = self.queue.pop_front() else { break };
            let is_leased = self.extents[&tenancy].leases.expire().is_some_and(|at| at > now + sooner);
            if is_leased || sequence > flushed || requests.is_busy(tenancy) {
                self.queue.push_back((sequence, tenancy));
            } else if let Some(freed) = self.extents.remove(&tenancy) {
                self.blocks -= u64::from(freed.blocks.count());
                released.push(Released::Written(freed.blocks));
            }
        }
        released
    }

    /// When `poll` has something to do.
    pub fn next_deadline(&self, sooner: Duration) -> Option<Monotonic> {
        if !self.unwritten.is_empty() || self.queue.len() > BATCH {
            return Some(self.next_check);
        }
        let due = |(_, tenancy): &(u64, Tenancy)| {
            let expire = self.extents[tenancy].leases.expire().unwrap_or_default();
            Monotonic(expire.0.saturating_sub(sooner.as_nanos() as u64)).max(self.next_check)
        };
        self.queue.iter().map(due).min()
    }
}

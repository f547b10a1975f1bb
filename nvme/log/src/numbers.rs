//! The versions and tenancies that a core gives out. None is ever used twice, also not after a restart.

use base::{ShardId, Tenancy};
use nvme_format::record::Version;

/// The bits of a tenancy below the number of its shard.
const TENANCY_BITS: u32 = 48;

#[derive(Clone, Copy, Debug, Default)]
pub struct Numbers {
    next_version: u64,
    next_tenancy: u64,
}

impl Numbers {
    pub fn new(next_version: u64, next_tenancy: u64) -> Numbers {
        Numbers { next_version, next_tenancy }
    }

    pub fn next_version(&self) -> u64 {
        self.next_version
    }

    pub fn next_tenancy(&self) -> u64 {
        self.next_tenancy
    }

    pub fn take_version(&mut self) -> Version {
        self.next_version += 1;
        Version(self.next_version - 1)
    }

    pub fn take_tenancy(&mut self, shard: ShardId) -> Tenancy {
        assert!(self.next_tenancy < 1 << TENANCY_BITS, "a tenancy leaves room for its shard");
        self.next_tenancy += 1;
        Tenancy(u64::from(shard.0) << TENANCY_BITS | (self.next_tenancy - 1))
    }

    pub fn note_version(&mut self, used: Version) {
        self.next_version = self.next_version.max(used.0 + 1);
    }

    pub fn note_tenancy(&mut self, used: Tenancy) {
        self.next_tenancy = self.next_tenancy.max((used.0 & ((1 << TENANCY_BITS) - 1)) + 1);
    }

    /// Returns numbers that lie `skipped` above both these and the others.
    pub fn beyond(self, other: Numbers, skipped: u64) -> Numbers {
        Numbers {
            next_version: self.next_version.max(other.next_version) + skipped,
            next_tenancy: self.next_tenancy.max(other.next_tenancy) + skipped,
        }
    }
}

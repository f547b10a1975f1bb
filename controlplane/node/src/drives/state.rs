//! What the control plane knows of one drive.

use base::Monotonic;
use base::health::Illness;
use link::{Drive, DriveState};

/// A drive with less than this part of its space free gets a new replica only if no other one can.
const SHORT_PART: u64 = 10;
/// A refill begins only on a drive with this part free, because nobody knows how large the replica is.
const REFILL_PART: u64 = 4;

#[derive(Debug)]
pub(super) struct KnownDrive {
    pub drive: Drive,
    /// When this control plane learnt of the failure.
    pub failed_at: Option<Monotonic>,
    pub illness: Option<Illness>,
    pub is_cordoned: bool,
    pub replicas: usize,
}

impl KnownDrive {
    pub fn new(drive: Drive, now: Monotonic) -> KnownDrive {
        let failed_at = (drive.state != DriveState::Working).then_some(now);
        KnownDrive { drive, failed_at, illness: None, is_cordoned: false, replicas: 0 }
    }

    pub fn works(&self) -> bool {
        self.drive.state == DriveState::Working
    }

    pub fn is_short(&self) -> bool {
        self.drive.space.usable < self.drive.space.capacity / SHORT_PART
    }

    pub fn takes_replicas(&self) -> bool {
        self.works() && !self.is_cordoned
    }

    pub fn takes_refills(&self) -> bool {
        self.takes_replicas()
            && self.illness.is_none()
            && self.drive.space.usable >= self.drive.space.capacity / REFILL_PART
    }

    /// Rises with the replicas that would share the free space of the drive.
    pub fn crowding(&self) -> u128 {
        ((self.replicas as u128 + 1) << 64) / u128::from(self.drive.space.usable.max(1))
    }
}

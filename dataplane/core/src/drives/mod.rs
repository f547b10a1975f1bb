//! The drives of a node: which cores each has, and what its first core does for it (dataplane/DRIVES.md).

pub(crate) mod calibration;
pub(crate) mod layout;
pub(crate) mod recovered;
pub(crate) mod services;

use crate::drives::services::ServicesSeed;
use base::{CoreId, DriveIndex, Uuid};
use std::sync::Arc;

/// The drive of one core.
pub struct CoreDrive {
    pub(crate) index: DriveIndex,
    pub(crate) id: Uuid,
    /// The store numbers the cores of its drive from 0, in this order.
    pub(crate) cores: Arc<[CoreId]>,
    /// The node has further drives, which this one must not hold up.
    pub(crate) has_others: bool,
    /// The drive did not open. An empty namespace stands in for it, and is stopped at once.
    pub(crate) is_absent: bool,
    /// Only the first core of the drive has these.
    pub(crate) services: Option<Box<ServicesSeed>>,
}

impl CoreDrive {
    pub fn index(&self) -> DriveIndex {
        self.index
    }

    /// The core that the store knows under this number.
    pub(crate) fn core(&self, number: CoreId) -> CoreId {
        self.cores[usize::from(number.0)]
    }
}

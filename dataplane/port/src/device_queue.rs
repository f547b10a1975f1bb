//! One queue pair of a real device, on its way from one thread to another.

use crate::bond::queue::Member;
use crate::dpdk::queue::{DpdkQueue, DpdkSeed};
use crate::interface::{Port, PortFacts};
use crate::steering::Steering;
use crate::tap::TapQueue;
use dpdk_sys::DpdkError;
use std::fs::File;
use std::sync::Arc;

/// A queue pair that no thread uses.
#[derive(Debug)]
pub(crate) enum QueueSeed {
    Tap(File, PortFacts),
    Dpdk(DpdkSeed),
}

/// A queue pair that a thread uses.
pub(crate) trait DeviceQueue: Member {
    /// The queue must have sent only copies.
    fn into_seed(self: Box<Self>) -> QueueSeed;
}

impl DeviceQueue for TapQueue {
    fn into_seed(self: Box<Self>) -> QueueSeed {
        let facts = self.facts();
        QueueSeed::Tap(self.into_file(), facts)
    }
}

impl DeviceQueue for DpdkQueue {
    fn into_seed(self: Box<Self>) -> QueueSeed {
        QueueSeed::Dpdk(self.give_back())
    }
}

impl QueueSeed {
    /// Makes the queue the whole port of the calling core, which has this index.
    pub(crate) fn start_port(self, steering: &Arc<Steering>, index: usize) -> Result<Box<dyn Port>, DpdkError> {
        Ok(match self {
            QueueSeed::Tap(file, facts) => steering.port(index, TapQueue::new(file, facts)),
            QueueSeed::Dpdk(seed) => steering.port(index, seed.attach()?),
        })
    }

    /// Gives the queue to the calling core, for a bond.
    pub(crate) fn start_member(self) -> Result<Box<dyn DeviceQueue>, DpdkError> {
        Ok(match self {
            QueueSeed::Tap(file, facts) => Box::new(TapQueue::new(file, facts)),
            QueueSeed::Dpdk(seed) => Box::new(seed.attach()?),
        })
    }

    /// Gives the queue to a thread that will give it back.
    pub(crate) fn lend(self) -> Box<dyn DeviceQueue> {
        match self {
            QueueSeed::Tap(file, facts) => Box::new(TapQueue::new(file, facts)),
            QueueSeed::Dpdk(seed) => Box::new(seed.lend()),
        }
    }
}

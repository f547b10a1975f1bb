//! What a follower needs of moves between brokers, and of moves between drives.

use admin_client::{DriveExecution, Execution};
use balancer::{Move, MoveTally};
use client::{ClientResult, Cluster};

pub(super) struct Copied {
    pub done: u64,
    /// It falls while the moves advance.
    pub missing_bytes: u64,
}

pub(super) trait Followed {
    fn moves_left(&self) -> usize;
    fn cancel(&mut self);
    fn step(&mut self, cluster: &mut Cluster) -> ClientResult<()>;
    /// `planned` is what all moves copy.
    fn measure(&mut self, cluster: &mut Cluster, planned: u64) -> Copied;
    fn causes_of_delay(&self) -> &'static str;
    fn tally(&self) -> MoveTally;
}

impl Followed for Execution {
    fn moves_left(&self) -> usize {
        self.mover().moves_left()
    }

    fn cancel(&mut self) {
        Execution::cancel(self);
    }

    fn step(&mut self, cluster: &mut Cluster) -> ClientResult<()> {
        Execution::step(self, cluster)
    }

    fn measure(&mut self, cluster: &mut Cluster, _: u64) -> Copied {
        let missing_bytes = self.measure_progress(cluster);
        let running: u64 = self.mover().running().map(Move::copied_bytes).sum();
        Copied { done: self.mover().tally().copied_bytes + running.saturating_sub(missing_bytes), missing_bytes }
    }

    fn causes_of_delay(&self) -> &'static str {
        "a broker may be down or full, or a leader may have damaged records"
    }

    fn tally(&self) -> MoveTally {
        self.mover().tally().clone()
    }
}

impl Followed for DriveExecution {
    fn moves_left(&self) -> usize {
        DriveExecution::moves_left(self)
    }

    fn cancel(&mut self) {
        DriveExecution::cancel(self);
    }

    fn step(&mut self, cluster: &mut Cluster) -> ClientResult<()> {
        DriveExecution::step(self, cluster)
    }

    fn measure(&mut self, _: &mut Cluster, planned: u64) -> Copied {
        let done = self.copied_bytes();
        Copied { done, missing_bytes: planned.saturating_sub(done) }
    }

    fn causes_of_delay(&self) -> &'static str {
        "a drive may be slow or full"
    }

    fn tally(&self) -> MoveTally {
        DriveExecution::tally(self)
    }
}

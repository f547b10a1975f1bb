//! The state of a log at the end of a remote segment. It comes from objects that Kafka may have written without a
//! checksum, so it is checked before it reaches the log.

use crate::tiering::snapshot::from_snapshot;
use base::{LeaderEpoch, Offset, ProducerId};
use link::EpochOffset;
use nvme_log::{EpochStart, RestartState};
use tier_link::SnapshotProducer;

pub struct RemoteState {
    end: Offset,
    /// Only those that have records.
    epochs: Vec<EpochStart>,
    last_producer: Option<ProducerId>,
    restart: Box<RestartState>,
}

/// The state of a new log.
impl Default for RemoteState {
    fn default() -> RemoteState {
        RemoteState::new(Offset::ZERO, Offset::ZERO, &[]).expect("it has no invalid epoch")
    }
}

impl RemoteState {
    /// `log_start` is the leader's. `None` if the epochs or their offsets are out of order.
    pub fn new(log_start: Offset, end: Offset, checkpoint: &[EpochOffset]) -> Option<RemoteState> {
        let is_sorted = checkpoint.is_sorted_by(|one, next| one.epoch < next.epoch && one.offset <= next.offset);
        if !is_sorted || checkpoint.first().is_some_and(|first| first.epoch.0 < 0) || end < log_start {
            return None;
        }
        let with_records = checkpoint.chunk_by(|one, next| one.offset == next.offset).filter_map(<[_]>::last);
        let before_end = with_records.take_while(|start| start.offset < end);
        let epochs: Vec<_> = before_end.map(|&EpochOffset { epoch, offset }| EpochStart { epoch, offset }).collect();
        let restart = Box::new(RestartState::new(log_start, end, epochs.iter().copied()));
        Some(RemoteState { end, epochs, last_producer: None, restart })
    }

    pub fn end(&self) -> Offset {
        self.end
    }

    /// The epoch of the record before this offset.
    pub fn epoch_before(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.iter().rfind(|start| start.offset < offset).map(|start| start.epoch)
    }

    pub fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epoch_before(self.end)
    }

    /// `None` if the ids do not rise, or if the producer has offsets that the log lacks.
    pub fn add_producer(&mut self, producer: &SnapshotProducer) -> Option<()> {
        let rises = self.last_producer.replace(producer.id) < Some(producer.id);
        self.restart.add_producer(from_snapshot(producer, self.end).filter(|_| rises)?);
        Some(())
    }

    pub(super) fn into_restart(self) -> Box<RestartState> {
        self.restart
    }
}

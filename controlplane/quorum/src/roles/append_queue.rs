//! Records that the leader has accepted and that wait for the disk. One write takes all of them, so that a burst of
//! small appends needs few syncs.

use crate::config::{BATCH_BYTES_MAX, BATCHES_WAITING_MAX};
use crate::records::{self, ControlRecord, RECORD_OVERHEAD_MAX};
use base::{LeaderEpoch, Offset, WallMillis};
use batch::BATCH_HEADER_SIZE;
use bytes::Bytes;
use std::collections::VecDeque;

/// Appends share a batch only up to this size, because each node applies a batch in one event.
const MERGED_RECORDS_MAX: usize = 128;

/// Why an append was refused. None of its records is in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuorumAppendError {
    #[error("this replica is not the leader of epoch {0}")]
    NotLeader(LeaderEpoch),
    #[error("the records have {size} bytes, and do not fit into one batch of {BATCH_BYTES_MAX} bytes")]
    TooLarge { size: usize },
    #[error("{BATCHES_WAITING_MAX} batches already wait for the disk")]
    Busy,
}

/// The records of one batch, and when the first of them came.
#[derive(Debug)]
enum Waiting {
    Records { records: Vec<Bytes>, size: usize, at: WallMillis },
    Controls { records: Vec<ControlRecord>, at: WallMillis },
}

#[derive(Debug, Default)]
pub(crate) struct AppendQueue {
    batches: VecDeque<Waiting>,
    /// Number of records in all batches.
    records: u64,
}

impl AppendQueue {
    /// Adds records, all in one batch.
    pub(crate) fn push(&mut self, records: Vec<Bytes>, at: WallMillis) -> Result<(), QuorumAppendError> {
        let added: usize = records.iter().map(|r| r.len() + RECORD_OVERHEAD_MAX).sum();
        if added > BATCH_BYTES_MAX - BATCH_HEADER_SIZE {
            return Err(QuorumAppendError::TooLarge { size: added });
        }
        let count = records.len() as u64;
        let is_full = self.batches.len() >= BATCHES_WAITING_MAX;
        match self.batches.back_mut() {
            Some(Waiting::Records { records: last, size, .. })
                if *size + added <= BATCH_BYTES_MAX - BATCH_HEADER_SIZE
                    && last.len() + records.len() <= MERGED_RECORDS_MAX =>
            {
                last.extend(records);
                *size += added;
            }
            _ if is_full => return Err(QuorumAppendError::Busy),
            _ => self.batches.push_back(Waiting::Records { records, size: added, at }),
        }
        self.records += count;
        Ok(())
    }

    pub(crate) fn push_controls(&mut self, records: Vec<ControlRecord>, at: WallMillis) {
        self.records += records.len() as u64;
        self.batches.push_back(Waiting::Controls { records, at });
    }

    /// Takes the first batch, and builds it for its place in the log.
    pub(crate) fn pop(&mut self, base: Offset, epoch: LeaderEpoch) -> Option<Bytes> {
        let (count, batch) = match self.batches.pop_front()? {
            Waiting::Records { records, at, .. } => (records.len(), records::build(base, epoch, at, &records)),
            Waiting::Controls { records, at } => (records.len(), records::build_control(base, epoch, at, &records)),
        };
        self.records -= count as u64;
        Some(batch)
    }

    /// Number of records that wait.
    pub(crate) fn len(&self) -> u64 {
        self.records
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(crate) fn clear(&mut self) {
        *self = AppendQueue::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_appends_share_a_batch_and_keep_their_order() {
        let mut queue = AppendQueue::default();
        queue.push_controls(vec![ControlRecord::KRaftVersion(1)], WallMillis(1));
        for n in 0..3 {
            queue.push(vec![Bytes::from(vec![n; 4])], WallMillis(2)).unwrap();
        }
        assert_eq!(queue.len(), 4);
        let controls = queue.pop(Offset(10), LeaderEpoch(1)).unwrap();
        assert_eq!(records::controls(&controls).unwrap(), [(Offset(10), ControlRecord::KRaftVersion(1))]);
        let batch = records::decode(&queue.pop(Offset(11), LeaderEpoch(1)).unwrap()).unwrap();
        assert_eq!((batch.last_offset, batch.records[2][0]), (Offset(13), 2));
        assert!(queue.is_empty());
        assert_eq!(queue.records, 0);
    }

    #[test]
    fn appends_are_refused_if_too_large_or_too_many() {
        let mut queue = AppendQueue::default();
        let large = Bytes::from(vec![0; BATCH_BYTES_MAX / 2]);
        let two = vec![large.clone(), large.clone()];
        assert!(matches!(queue.push(two, WallMillis(0)), Err(QuorumAppendError::TooLarge { .. })));
        for _ in 0..BATCHES_WAITING_MAX {
            queue.push(vec![large.clone()], WallMillis(0)).unwrap();
        }
        assert_eq!(queue.push(vec![large.clone()], WallMillis(0)), Err(QuorumAppendError::Busy));
        queue.pop(Offset(0), LeaderEpoch(1));
        assert_eq!(queue.push(vec![large], WallMillis(0)), Ok(()));
    }
}

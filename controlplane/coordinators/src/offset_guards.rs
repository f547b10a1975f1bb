//! Verification guards for TxnOffsetCommit (KIP-890).
//!
//! A transaction may end while its offsets wait for the transaction coordinator. Before transaction version 2, the next
//! transaction has the same epoch, so no answer of the coordinator can tell the two apart. Only the partition of
//! `__consumer_offsets` can, because it has seen the marker. Such offsets are refused, and nobody asks about them again.

use crate::messages::{CoordinatorKind, TopicEvent};
use crate::transaction_terms::{CallId, PartitionName, PartitionNames, ProducerIdentity};
use base::{PartitionIndex, ProducerEpoch, ProducerId, SortedMap};
use mistakes::Mistake;
use std::cmp::Ordering;
use wire::ErrorCode;

#[derive(Debug)]
struct Guard {
    epoch: ProducerEpoch,
    /// The group's partition of `__consumer_offsets`.
    partition: PartitionIndex,
    is_version_2: bool,
    /// The error for the offsets if the coordinator confirms them.
    refusal: Option<ErrorCode>,
}

impl Guard {
    /// `None` if a marker with this epoch belongs to an earlier transaction.
    fn refusal_after_marker(&self, epoch: ProducerEpoch, raises_epoch: bool) -> Option<ErrorCode> {
        match epoch.cmp(&self.epoch) {
            Ordering::Less => None,
            Ordering::Equal if raises_epoch => None,
            // WriteTxnMarkers v1 does not say whether it has raised the epoch. A producer that still waits tries again.
            Ordering::Equal if self.is_version_2 => Some(ErrorCode::CoordinatorLoadInProgress),
            Ordering::Equal => Some(ErrorCode::InvalidTxnState),
            Ordering::Greater => Some(ErrorCode::InvalidProducerEpoch),
        }
    }
}

/// Has one guard for each TxnOffsetCommit that waits for a coordinator.
#[derive(Debug, Default)]
pub(crate) struct OffsetGuards(SortedMap<(ProducerId, CallId), Guard>);

impl OffsetGuards {
    pub fn begin(&mut self, call: CallId, producer: ProducerIdentity, partition: PartitionIndex, is_version_2: bool) {
        self.0.insert((producer.id, call), Guard { epoch: producer.epoch, partition, is_version_2, refusal: None });
    }

    /// A marker of this producer is about to be written to these partitions.
    pub fn on_marker(&mut self, producer: ProducerIdentity, raises_epoch: bool, partitions: &PartitionNames) {
        if Mistake::OffsetsOutliveTransaction.is_made() && !raises_epoch {
            return;
        }
        for (_, guard) in self.0.range_mut((producer.id, CallId(0))..=(producer.id, CallId(u64::MAX))) {
            let name = PartitionName { topic: CoordinatorKind::Group.topic().into(), index: guard.partition };
            if partitions.contains(&name) {
                guard.refusal = guard.refusal.or(guard.refusal_after_marker(producer.epoch, raises_epoch));
            }
        }
    }

    /// If a partition of `__consumer_offsets` moves, another broker may write markers to it.
    pub fn on_topic_event(&mut self, event: &TopicEvent) {
        let has_moved = |guard: &&mut Guard| match event {
            TopicEvent::Leading { partition, .. } | TopicEvent::Resigned { partition, .. } => {
                *partition == guard.partition
            }
            TopicEvent::Exists { .. } => true,
            TopicEvent::BatchBytesMax(_) => false,
        };
        for guard in self.0.values_mut().filter(has_moved) {
            guard.refusal.get_or_insert(ErrorCode::NotCoordinator);
        }
    }

    /// Ends the guard of an answered call. Fails if the offsets may have outlived their transaction.
    pub fn finish(&mut self, call: CallId, producer: ProducerId) -> Result<(), ErrorCode> {
        let guard = self.0.remove(&(producer, call)).expect("offsets have a guard until their answer");
        guard.refusal.map_or(Ok(()), Err)
    }
}

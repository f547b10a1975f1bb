//! Brings transaction markers to their partitions, and collects the results. The data plane appends most markers. Those
//! of `__consumer_offsets` go through the group coordinator, which then commits or drops the transaction's offsets.
//! A coordinator of this node sends the markers of other leaders' partitions to those brokers.

use crate::group::end_transaction;
use crate::messages::{BrokerQuestion, CoordinatorKind, Output};
use crate::response::{CombinedId, Reply, ResponsePart};
use crate::transaction_terms::{MarkerResults, MarkersId, MarkersOrder, PartitionName, PartitionNames};
use crate::turn::CoordinatorTurn;
use base::{NodeId, PartitionId, PartitionIndex, SortedMap};
use link::{MarkersMessage, TRANSACTION_PARTITIONS_MAX, TransactionMarker};
use wire::{ErrorCode, KafkaString};

/// WriteTxnMarkers is refused for further partitions while this many markers are under way. A request could otherwise
/// fill the link to the data plane.
const MARKERS_UNDER_WAY_MAX: usize = 16_384;

#[derive(Debug, Default)]
pub(crate) struct MarkerWrites {
    writes: SortedMap<MarkersId, MarkerWrite>,
    /// The partitions that all writes wait for.
    under_way: usize,
}

/// One marker on its way to some partitions.
#[derive(Debug)]
struct MarkerWrite {
    writer: MarkerWriter,
    waiting: SortedMap<PartitionId, PartitionName>,
    results: MarkerResults,
}

#[derive(Debug)]
enum MarkerWriter {
    Coordinator {
        transactional_id: KafkaString,
        is_repeated: bool,
    },
    /// A WriteTxnMarkers request, whose marker has this producer id.
    Request(CombinedId, i64),
}

impl MarkerWrites {
    pub fn under_way(&self) -> usize {
        self.under_way
    }

    /// Writes the markers of a transaction that a coordinator of this node has decided.
    pub fn write_for_coordinator(&mut self, turn: &mut CoordinatorTurn<'_>, order: MarkersOrder) {
        let MarkersOrder { id, transactional_id, producer, commits, raises_epoch, is_repeated, partitions } = order;
        let shard = turn.transactions.partition_of(&transactional_id).and_then(|at| turn.transactions.active(at));
        let Some(coordinator_epoch) = shard.map(|shard| shard.epoch().0) else { return };
        let (producer_id, producer_epoch) = (producer.id, producer.epoch);
        let marker = TransactionMarker { producer_id, producer_epoch, commits, coordinator_epoch, raises_epoch };
        let writer = MarkerWriter::Coordinator { transactional_id, is_repeated };
        // A deleted partition needs no marker.
        let write = MarkerWrite::new(turn, writer, partitions, ErrorCode::None);
        self.send(turn, id, marker, write);
    }

    /// Writes one marker of a WriteTxnMarkers request. Its results become a part of `response`.
    pub fn write_for_request(
        &mut self,
        turn: &mut CoordinatorTurn<'_>,
        response: CombinedId,
        marker: TransactionMarker,
        partitions: PartitionNames,
    ) {
        let writer = MarkerWriter::Request(response, marker.producer_id.0);
        let mut write = MarkerWrite::new(turn, writer, partitions, ErrorCode::UnknownTopicOrPartition);
        if marker.producer_id.0 < 0 || marker.producer_epoch.0 < 0 {
            write.refuse_beyond(0, ErrorCode::InvalidRequest);
        }
        write.refuse_beyond(MARKERS_UNDER_WAY_MAX.saturating_sub(self.under_way), ErrorCode::RequestTimedOut);
        let id = MarkersId(turn.context.next_id());
        self.send(turn, id, marker, write);
    }

    fn send(&mut self, turn: &mut CoordinatorTurn<'_>, id: MarkersId, marker: TransactionMarker, write: MarkerWrite) {
        if write.waiting.is_empty() {
            return write.finish(turn, id);
        }
        let has_current_epoch = matches!(write.writer, MarkerWriter::Coordinator { is_repeated: false, .. });
        // The sender of a request has chosen this node. If that was wrong, the sender has to learn it.
        let may_pass_on = matches!(write.writer, MarkerWriter::Coordinator { .. });
        let mut by_leader: SortedMap<Option<NodeId>, Vec<PartitionId>> = SortedMap::new();
        for (partition, name) in &write.waiting {
            let other_leader = turn.context.topics.other_leader(*partition).filter(|_| may_pass_on);
            if other_leader.is_some() || name.topic != CoordinatorKind::Group.topic() {
                by_leader.entry(other_leader).or_default().push(*partition);
            } else if let Some(shard) = turn.groups.active(name.index) {
                let reply = Reply::Marker(id, name.index, ErrorCode::None);
                shard.run(&mut turn.context, |groups, _| end_transaction(groups, marker, has_current_epoch, reply));
            } else {
                turn.context.replies.push(Reply::Marker(id, name.index, ErrorCode::NotCoordinator));
            }
        }
        for (other_leader, partitions) in by_leader {
            for partitions in partitions.chunks(TRANSACTION_PARTITIONS_MAX) {
                let message = Box::new(MarkersMessage { id: id.0, marker, partitions: partitions.to_vec() });
                turn.context.outputs.push(match other_leader {
                    Some(to) => Output::AskBroker { to, question: BrokerQuestion::Markers(message) },
                    None => Output::WriteMarkers(message),
                });
            }
        }
        self.under_way += write.waiting.len();
        self.writes.insert(id, write);
    }

    /// Takes results from the data plane or from another broker.
    pub fn on_written(&mut self, turn: &mut CoordinatorTurn<'_>, id: u64, error_codes: Vec<(PartitionId, i16)>) {
        for (partition, code) in error_codes {
            let error = ErrorCode::from_code(code).unwrap_or(ErrorCode::RequestTimedOut);
            self.on_result(turn, MarkersId(id), partition, error);
        }
    }

    /// Takes the result from a partition of `__consumer_offsets`.
    pub fn on_group_marker(
        &mut self,
        turn: &mut CoordinatorTurn<'_>,
        id: MarkersId,
        at: PartitionIndex,
        error: ErrorCode,
    ) {
        let mut waiting = self.writes.get(&id).into_iter().flat_map(|write| &write.waiting);
        let found = waiting.find(|(_, name)| name.index == at && name.topic == CoordinatorKind::Group.topic());
        let Some((&partition, _)) = found else { return };
        // The writer of a marker knows only the errors of a partition.
        let error = match error {
            ErrorCode::None | ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced => error,
            _ => ErrorCode::NotLeaderOrFollower,
        };
        self.on_result(turn, id, partition, error);
    }

    /// No result will come for the markers that are under way.
    pub fn on_link_lost(&mut self, turn: &mut CoordinatorTurn<'_>) {
        for (id, mut write) in std::mem::take(self).writes {
            write.refuse_beyond(0, ErrorCode::NotLeaderOrFollower);
            write.finish(turn, id);
        }
    }

    fn on_result(&mut self, turn: &mut CoordinatorTurn<'_>, id: MarkersId, partition: PartitionId, error: ErrorCode) {
        let Some(write) = self.writes.get_mut(&id) else { return };
        let Some(name) = write.waiting.remove(&partition) else { return };
        self.under_way -= 1;
        write.results.push((name, error));
        if write.waiting.is_empty() {
            self.writes.remove(&id).expect("it was just found").finish(turn, id);
        }
    }
}

impl MarkerWrite {
    /// Partitions that do not exist get the result `if_unknown`.
    fn new(turn: &CoordinatorTurn<'_>, writer: MarkerWriter, names: PartitionNames, if_unknown: ErrorCode) -> Self {
        let mut write = MarkerWrite { writer, waiting: SortedMap::new(), results: Vec::new() };
        for name in names {
            match turn
                .context
                .topics
                .id(&name.topic)
                .filter(|_| turn.context.topics.has_partition(&name.topic, name.index.0))
            {
                // No transaction is ever open there, and a record that its shard has not written would make it load.
                Some(_) if name.topic == CoordinatorKind::Transaction.topic() => {
                    write.results.push((name, ErrorCode::None))
                }
                Some(topic) => drop(write.waiting.insert(PartitionId { topic, index: name.index }, name)),
                None => write.results.push((name, if_unknown)),
            }
        }
        write
    }

    /// Gives `error` to all but `count` of the partitions that have no result.
    fn refuse_beyond(&mut self, count: usize, error: ErrorCode) {
        while self.waiting.len() > count {
            self.results.extend(self.waiting.pop_last().map(|(_, name)| (name, error)));
        }
    }

    fn finish(self, turn: &mut CoordinatorTurn<'_>, id: MarkersId) {
        match self.writer {
            MarkerWriter::Coordinator { transactional_id, .. } => {
                if let Ok(at) = turn.transactions.of_key(&transactional_id) {
                    let results = (id, self.results);
                    turn.run_transactions(at, |ids, context| ids.on_markers(context, &transactional_id, results));
                }
            }
            MarkerWriter::Request(response, producer_id) => {
                turn.context.replies.push(Reply::Part(response, ResponsePart::Marked(producer_id, self.results)));
            }
        }
    }
}

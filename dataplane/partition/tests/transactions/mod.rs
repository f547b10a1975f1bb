//! Transactions in the partitions of one core. The tests play the transaction coordinator.

mod markers;
mod reading;
mod remote;
mod verification;

use crate::common::*;
use base::*;
use batch::BatchProducer;
use handoff::*;
use std::time::Duration;

const P: fn(u128) -> PartitionId = partition;
/// Versions of Produce: the coordinator only verifies, or it adds the partition.
const VERIFIES: i16 = 11;
const ADDS: i16 = 12;

/// A producer id and its epoch.
type Producer = (i64, i16);

/// A batch of one record with a value of this size.
fn sized_batch((id, epoch): Producer, sequence: i32, size: usize) -> batch::BatchBuilder {
    let mut builder = builder(1, size, START.wall.0);
    let base_sequence = Some(Sequence(sequence));
    builder.transactional(true);
    builder.producer(BatchProducer { id: ProducerId(id), epoch: ProducerEpoch(epoch), base_sequence });
    builder
}

pub fn transactional(producer: Producer, sequence: i32) -> Vec<u8> {
    sized_batch(producer, sequence, 20).build()
}

/// A node that leads `P(1)` and `P(2)`.
fn node() -> Node {
    let mut node = Node::new(96, 1);
    [1, 2].into_iter().for_each(|number| node.lead(P(number), 0, &[]));
    node
}

impl Node {
    pub fn send_in_transaction(&mut self, version: i16, entries: Vec<(PartitionId, Vec<u8>)>) -> PendingRequestId {
        let entries = entries.into_iter().map(|(partition, batch)| (partition, Some(batch))).collect();
        let command =
            Produce { version, transactional_id: Some("id".into()), ..self.produce_command(Acks::All, entries) };
        let request_id = command.request_id;
        self.send(Command::Produce(command));
        request_id
    }

    /// Sends a batch for `P(1)`.
    fn offer(&mut self, version: i16, producer: Producer, sequence: i32) -> PendingRequestId {
        self.send_in_transaction(version, vec![(P(1), transactional(producer, sequence))])
    }

    /// The only question that the coordinator has got since the last call.
    fn question(&mut self) -> Verification {
        match std::mem::take(&mut self.notices).as_slice() {
            [PartitionNotice::VerifyTransaction(question)] => question.clone(),
            other => panic!("{other:?}"),
        }
    }

    fn answer(&mut self, question: &Verification, error_code: i16) {
        let error_codes = vec![error_code; question.partitions.len()];
        self.partitions.on_verified(self.now, &mut self.store, question.number, &error_codes);
        self.collect();
    }

    fn confirm(&mut self) {
        let question = self.question();
        self.answer(&question, 0);
    }

    pub fn offset(&mut self, request_id: PendingRequestId) -> Result<i64, ProduceError> {
        self.produced(request_id).remove(0).result.map(|appended| appended.base_offset.0)
    }

    /// Writes a batch to `P(1)`, and confirms its transaction if the partition asks.
    fn write(&mut self, version: i16, producer: Producer, sequence: i32) -> Result<i64, ProduceError> {
        let request_id = self.offer(version, producer, sequence);
        if !self.notices.is_empty() {
            self.confirm();
        }
        self.offset(request_id)
    }

    /// A command for `P(1)`, under transaction version 0 or 1.
    pub fn marker(&self, (id, epoch): Producer, commits: bool) -> WriteMarkers {
        WriteMarkers {
            id: 0,
            producer_id: ProducerId(id),
            producer_epoch: ProducerEpoch(epoch),
            commits,
            coordinator_epoch: 5,
            raises_epoch: false,
            partitions: vec![P(1)],
            deadline: self.now.monotonic + Duration::from_secs(30),
        }
    }

    fn markers_written(&mut self) -> Vec<Result<(), ProduceError>> {
        let take = |outcome| match outcome {
            Outcome::MarkersWritten { mut results, .. } => {
                results.sort_by_key(|(partition, _)| *partition);
                results.into_iter().map(|(_, result)| result).collect()
            }
            other => panic!("{other:?}"),
        };
        self.wait("markers", |outcome| matches!(outcome, Outcome::MarkersWritten { .. }), take)
    }

    fn write_marker(&mut self, marker: WriteMarkers) -> Result<(), ProduceError> {
        self.send(Command::Internal(Internal::WriteMarkers(marker)));
        self.markers_written().remove(0)
    }

    fn end(&mut self, producer: Producer, commits: bool) {
        self.write_marker(self.marker(producer, commits)).expect("the marker is written");
    }

    fn fetch_committed(&mut self, offset: i64, bytes_max: u32) -> FetchedRecords {
        let reader = ReaderKind::Consumer(Isolation::ReadCommitted);
        let command = Fetch { reader, ..self.fetch_command(vec![entry(P(1), offset, bytes_max)], false) };
        let request_id = command.request_id;
        self.send(Command::Fetch(command));
        self.fetched(request_id).remove(0).result.expect("it can be fetched")
    }

    fn delete_before(&mut self, offset: Option<i64>) {
        let (request_id, deadline) = (self.request_id(), self.now.monotonic + Duration::from_secs(30));
        let entries = vec![DeleteRecordsEntry { index: EntryIndex(0), partition: P(1), before: offset.map(Offset) }];
        self.send(Command::DeleteRecords(DeleteRecords { request_id, deadline, entries }));
        self.wait("the deletion", |outcome| matches!(outcome, Outcome::RecordsDeleted { .. }), drop);
    }

    fn stop_verifying(&mut self) {
        self.partitions.set_broker_settings(broker(&[("transaction.partition.verification.enable", "false")]));
    }
}

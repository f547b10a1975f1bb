//! Reads of records before the local start. The tests play the tier process.

mod fetch;
mod offsets;
mod sharing;

use crate::common::*;
use base::*;
use batch::{BatchView, Batches};
use handoff::*;
use std::time::Duration;
use tier_link::*;

pub const TIERED: &[(&str, &str)] = &[
    ("remote.storage.enable", "true"),
    ("retention.ms", "-1"),
    ("local.retention.ms", "1000"),
    ("max.message.bytes", "9000000"),
];
const SEGMENT: SegmentId = SegmentId(Uuid(7 << 100 | 9));

/// Has one segment of `partition(1)`.
#[derive(Default)]
pub struct Tier {
    pub bytes: Vec<u8>,
    pub aborted: Vec<IndexedAbort>,
}

impl Tier {
    /// Copies the whole log, and waits until local retention has deleted it.
    pub fn take_over(&mut self, node: &mut Node) {
        let log = node.store.find(partition(1)).unwrap();
        let end = node.store.partition(log).end();
        self.bytes.extend(node.consume(partition(1), node.store.partition(log).local_start().0, 1 << 20));
        node.store.set_tiered_end(log, end);
        node.wait_for(|node| {
            node.pass(Duration::from_secs(1));
            (node.store.partition(log).local_start() == end).then_some(())
        });
    }

    /// Answers requests until there are none.
    pub fn serve(&self, node: &mut Node) {
        while let Some((id, request)) = node.tier_request() {
            self.answer(node, id, request);
        }
    }

    pub fn answer(&self, node: &mut Node, id: u64, request: RemoteRequest) {
        let (answer, position, length) = match request {
            RemoteRequest::Bytes { segment: SEGMENT, position, length } => (RemoteAnswer::Bytes, position, length),
            RemoteRequest::Records(request) => {
                let records = self.records(&request);
                (RemoteAnswer::Records(records.clone()), records.position, records.length.min(request.ready_max))
            }
            other => panic!("{other:?}"),
        };
        assert!(length as usize <= frame::PAYLOAD_BYTES_MAX);
        node.reply(id, Ok(answer), &self.bytes[position as usize..][..length as usize]);
    }

    fn records(&self, request: &RecordsRequest) -> RemoteRecords {
        let Lineage { from, end, .. } = request.lineage;
        let mut records = RemoteRecords {
            segment: SEGMENT,
            position: 0,
            length: 0,
            first_batch: 0,
            next: from,
            aborted: self.aborted.iter().filter(|aborted| aborted.marker < end).copied().collect(),
            may_end_locally: true,
        };
        let is_visible = |batch: &BatchView<'_>| batch.next_offset() <= request.visible_end.min(end);
        for batch in Batches::new(&self.bytes).map(Result::unwrap).take_while(is_visible) {
            let size = batch.size() as u32;
            if batch.next_offset() <= from {
                records.position += size;
                continue;
            }
            if records.length + size > request.bytes_max && (records.length > 0 || !request.at_least_one) {
                break;
            }
            if records.length == 0 {
                records.first_batch = size;
            }
            records.length += size;
            records.next = batch.next_offset();
        }
        records
    }
}

pub fn tiered_node() -> Node {
    let mut node = Node::new(96, 1);
    node.partitions.on_tier_connection(node.now, true);
    node.lead(partition(1), 0, TIERED);
    node
}

/// Remote batches of two records each, with values of these sizes. One local batch follows, under leader epoch 1.
fn with_remote(sizes: &[usize]) -> (Node, Tier) {
    let mut node = tiered_node();
    for size in sizes {
        node.produce(Acks::All, partition(1), batch(2, *size)).unwrap();
    }
    let mut tier = Tier::default();
    tier.take_over(&mut node);
    node.lead(partition(1), 1, TIERED);
    node.produce(Acks::All, partition(1), batch(1, 10)).unwrap();
    (node, tier)
}

impl Node {
    pub fn tier_request(&mut self) -> Option<(u64, RemoteRequest)> {
        std::iter::from_fn(|| self.partitions.take_tier_frame()).find_map(|frame| match frame.message {
            CoreToTier::Request { id, request, .. } => Some((id, request)),
            _ => None,
        })
    }

    fn reply(&mut self, id: u64, result: Result<RemoteAnswer, RemoteError>, payload: &[u8]) {
        let message = TierToCore::Answer { id, result };
        self.partitions.on_tier_message(self.now, &mut self.store, message, payload.to_vec().into());
        self.collect();
    }

    /// Waits for the next request, and answers it without a payload.
    fn reply_next(&mut self, result: Result<RemoteAnswer, RemoteError>) -> RemoteRequest {
        let (id, request) = self.wait_for(Node::tier_request);
        self.reply(id, result, &[]);
        request
    }

    pub fn begin_fetch(&mut self, reader: ReaderKind, offsets: &[i64]) -> PendingRequestId {
        let entry = |(offset, index): (&i64, u32)| FetchEntry {
            index: EntryIndex(index),
            ..entry(partition(1), *offset, 1 << 20)
        };
        let command = self.fetch_command(offsets.iter().zip(0..).map(entry).collect(), true);
        let request_id = command.request_id;
        self.send(Command::Fetch(Fetch { reader, read_from: ReadFrom::AnyReplica, ..command }));
        request_id
    }

    /// Reads stored ranges, and counts the windows that had to wait for the tier process.
    fn read_ranges(&mut self, tier: &Tier, mut ranges: Vec<StoredRange>, bytes_max: u32) -> (Vec<u8>, usize) {
        let mut bytes = Vec::new();
        let mut waits = 0;
        while !ranges.is_empty() {
            let request_id = self.request_id();
            self.outcomes.clear();
            self.send(Command::ReadWindow(ReadWindow { request_id, ranges, bytes_max, pieces: Vec::new() }));
            waits += usize::from(self.outcomes.is_empty());
            tier.serve(self);
            let Outcome::Window { result, .. } = self.wait_for(|node| node.outcomes.pop()) else { panic!("no window") };
            let window = result.unwrap();
            assert!(window.pieces.iter().map(|(_, range)| range.length).sum::<u32>() <= bytes_max);
            window.pieces.iter().for_each(|(piece, _)| bytes.extend_from_slice(piece));
            ranges = window.rest;
        }
        (bytes, waits)
    }
}

const CONSUMER: ReaderKind = ReaderKind::Consumer(Isolation::ReadUncommitted);

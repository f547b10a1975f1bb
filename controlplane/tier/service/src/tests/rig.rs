//! Plays the control plane, a core and the clock.

use super::memory_bucket::MemoryBucket;
use super::segments::{Draft, epochs};
use crate::{Buckets, ServiceOptions, ServiceOutput, TierService};
use base::{ConnectionId, CoreId, LeaderEpoch, Now, Offset, PartitionId, Uuid};
use bytes::Bytes;
use std::rc::Rc;
use std::task::{Context, Waker};
use std::time::Duration;
use tier_format::{Indexer, Layout, ObjectKind, SegmentProvenance, side_objects};
use tier_link::*;

pub const CORE: ConnectionId = ConnectionId(1);
pub const CHUNK: u32 = 256 << 10;
pub const TIMEOUT: Duration = Duration::from_secs(30);
pub const LIMITS: TierLimits = TierLimits {
    downloads: 10,
    waiting_reads: 1000,
    index_cache_bytes: 1 << 20,
    fetch_bytes_per_second: None,
    fetch_windows: 11,
    fetch_window_seconds: 1,
};
const WINDOW: u32 = 100_000;

pub type Answer = Result<(RemoteAnswer, Vec<u8>), RemoteError>;

pub struct Rig {
    pub service: TierService,
    pub bucket: Rc<MemoryBucket>,
    pub layout: Layout,
    pub origin: SegmentOrigin,
    /// The replica's local start and epochs.
    pub end: Offset,
    pub epochs: Vec<EpochOffset>,
    pub outputs: Vec<ServiceOutput>,
    now: Now,
    last_id: u64,
}

/// Each layout, as Pollux and as Kafka write it.
pub fn all_rigs(cache_bytes: u64) -> impl Iterator<Item = Rig> {
    [Layout::Aiven, Layout::Local].into_iter().flat_map(move |layout| {
        [SegmentOrigin::Pollux, SegmentOrigin::Kafka].map(|origin| Rig::new(layout, origin, cache_bytes))
    })
}

pub fn plain_rig() -> Rig {
    Rig::new(Layout::Local, SegmentOrigin::Pollux, 64 << 20)
}

impl Rig {
    pub fn new(layout: Layout, origin: SegmentOrigin, cache_bytes: u64) -> Rig {
        Rig::with_options(ServiceOptions::for_network(layout, cache_bytes, TIMEOUT), origin)
    }

    pub fn with_memory(node_memory_bytes: u64) -> Rig {
        let options = ServiceOptions::for_network(Layout::Local, 64 << 20, TIMEOUT);
        Rig::with_options(ServiceOptions { node_memory_bytes, ..options }, SegmentOrigin::Pollux)
    }

    fn with_options(options: ServiceOptions, origin: SegmentOrigin) -> Rig {
        let bucket = Rc::new(MemoryBucket::default());
        let options = ServiceOptions { chunk_bytes: CHUNK, ..options };
        let buckets = Buckets { copy: bucket.clone(), delete: bucket.clone(), read: bucket.clone() };
        let mut rig = Rig {
            service: TierService::new(options, buckets),
            bucket,
            layout: options.layout,
            origin,
            end: Offset::ZERO,
            epochs: epochs(&[(0, 0)]),
            outputs: Vec::new(),
            now: Now::default(),
            last_id: 0,
        };
        rig.connect_control();
        rig.connect_core(CORE);
        rig.control(ControlToTier::Limits(LIMITS));
        rig.control(ControlToTier::Segments(SegmentsPart { is_whole: true, ..change(&[], &[]) }));
        rig
    }

    pub fn connect_control(&mut self) {
        self.control(ControlToTier::Hello { protocol_version: TIER_PROTOCOL_VERSION, cluster_id: "cluster".into() });
    }

    pub fn connect_core(&mut self, connection: ConnectionId) {
        let hello = CoreToTier::Hello { protocol_version: TIER_PROTOCOL_VERSION, core: CoreId(connection.0 as u16) };
        self.service.core_message(connection, hello, Bytes::new()).unwrap();
    }

    pub fn control(&mut self, message: ControlToTier) {
        self.service.control_message(message).unwrap();
        self.run();
    }

    pub fn core(&mut self, message: CoreToTier) {
        self.service.core_message(CORE, message, Bytes::new()).unwrap();
        self.run();
    }

    pub fn run(&mut self) {
        self.pass(Duration::ZERO);
    }

    pub fn pass(&mut self, time: Duration) {
        self.now.monotonic = self.now.monotonic + time;
        while self.service.next_deadline().is_some_and(|at| at <= self.now.monotonic) {
            self.service.poll(self.now, &mut Context::from_waker(Waker::noop()));
        }
        self.outputs.extend(std::iter::from_fn(|| self.service.next_output()));
    }

    /// Ends downloads until none is left.
    pub fn settle(&mut self) {
        while self.bucket.release() > 0 {
            self.run();
        }
    }

    /// Stores and lists a copy.
    pub fn add(&mut self, draft: &Draft) -> RemoteSegment {
        self.last_id += 1;
        let id = SegmentId(Uuid(self.last_id.into()));
        let segment = RemoteSegment { id, origin: self.origin, ..draft.segment.clone() };
        let mut indexer = Indexer::new(&segment, 100);
        indexer.push(&draft.log).unwrap();
        let provenance = SegmentProvenance {
            layout: self.layout,
            cluster_id: "cluster".into(),
            segment: segment.clone(),
            partition_count: 1,
            leader_epoch: LeaderEpoch(0),
        };
        let mut objects = side_objects(&provenance, indexer.finish().unwrap(), &draft.state);
        objects.push((ObjectKind::Log, draft.log.clone().into()));
        objects.retain(|(kind, _)| *kind != ObjectKind::Checksums || self.origin != SegmentOrigin::Kafka);
        for (kind, bytes) in objects {
            self.replace(&segment, kind, Some(bytes));
        }
        self.end = self.end.max(segment.end);
        self.control(ControlToTier::Segments(change(&[&segment], &[])));
        segment
    }

    /// Returns the former content.
    pub fn replace(&self, segment: &RemoteSegment, kind: ObjectKind, bytes: Option<Bytes>) -> Option<Bytes> {
        let key = self.layout.key(segment, kind);
        match bytes {
            Some(bytes) => self.bucket.objects.borrow_mut().insert(key, bytes),
            None => self.bucket.objects.borrow_mut().remove(&key),
        }
    }

    pub fn lineage(&self, from: i64) -> Lineage {
        Lineage { from: Offset(from), end: self.end, epochs: self.epochs.clone() }
    }

    pub fn request(&self, from: i64, bytes_max: u32) -> RecordsRequest {
        RecordsRequest {
            lineage: self.lineage(from),
            visible_end: self.end,
            bytes_max,
            at_least_one: true,
            ready_max: WINDOW,
            lists_aborted: false,
        }
    }

    pub fn send(&mut self, request: RemoteRequest) -> u64 {
        self.last_id += 1;
        self.core(CoreToTier::Request { id: self.last_id, partition: PartitionId::default(), request });
        self.last_id
    }

    pub fn send_read(&mut self, from: i64, bytes_max: u32) -> u64 {
        self.send(RemoteRequest::Records(self.request(from, bytes_max)))
    }

    pub fn answer(&mut self, asked: u64) -> Option<Answer> {
        let (index, answer) = self.outputs.iter().enumerate().find_map(|(index, output)| match output {
            ServiceOutput::Core { message: TierToCore::Answer { id, result }, payload, .. } if *id == asked => {
                Some((index, result.clone().map(|answer| (answer, payload.concat()))))
            }
            _ => None,
        })?;
        self.outputs.remove(index);
        Some(answer)
    }

    pub fn ask(&mut self, request: RemoteRequest) -> Answer {
        let id = self.send(request);
        self.answer(id).expect("the request waits for nothing")
    }

    /// Fetches the rest of an answer's bytes.
    pub fn complete(&mut self, answer: Answer) -> Result<(RemoteRecords, Vec<u8>), RemoteError> {
        let (RemoteAnswer::Records(records), mut bytes) = answer? else { panic!("the answer has no records") };
        while (bytes.len() as u32) < records.length {
            let position = records.position + bytes.len() as u32;
            let length = WINDOW.min(records.length - bytes.len() as u32);
            bytes.extend(self.ask(RemoteRequest::Bytes { segment: records.segment, position, length })?.1);
        }
        Ok((records, bytes))
    }

    pub fn fetch(&mut self, request: RecordsRequest) -> Result<(RemoteRecords, Vec<u8>), RemoteError> {
        let answer = self.ask(RemoteRequest::Records(request));
        self.complete(answer)
    }

    /// All bytes up to the end or the first error.
    pub fn consume(&mut self, mut from: i64, bytes_max: u32) -> (Vec<u8>, Option<RemoteError>) {
        let mut all = Vec::new();
        while from < self.end.0 {
            match self.fetch(self.request(from, bytes_max)) {
                Ok((records, bytes)) => {
                    assert!(records.next.0 > from && records.length <= bytes_max.max(records.first_batch));
                    from = records.next.0;
                    all.extend(bytes);
                }
                Err(error) => return (all, Some(error)),
            }
        }
        (all, None)
    }

    pub fn statistics(&mut self) -> ReadStatistics {
        self.control(ControlToTier::ReadStatistics);
        let Some(ServiceOutput::Control(TierToControl::Statistics(statistics))) = self.outputs.pop() else { panic!() };
        statistics
    }
}

pub fn change(added: &[&RemoteSegment], removed: &[SegmentId]) -> SegmentsPart {
    let added = added.iter().copied().cloned().collect();
    SegmentsPart { partition: PartitionId::default(), is_whole: false, last: true, added, removed: removed.to_vec() }
}

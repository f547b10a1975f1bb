//! Tiered storage: the frames of the tier process, the objects in a bucket, and the records of `__remote_log_metadata`.

use crate::depth::reached;
use crate::memory::bounded;
use base::{CoreId, LeaderEpoch, NodeId, Offset, PartitionId, ProducerEpoch, ProducerId, Sequence, Uuid, WallMillis};
use bytes::Bytes;
use link::{LocalSegment, LogSurvey, TierCall, TierStep, TierToControlPlane, ToControlPlane, ToDataplane};
use nvme_format::crc::crc32c;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use tier_format::{
    Checksums, IndexKind, Indexer, Layout, Manifest, ObjectKind, OffsetIndex, SegmentProvenance, TimeIndex,
};
use tier_link::frame::{PREFIX_BYTES, decode_message, decode_prefix, encode_head};
use tier_link::*;
use tier_manager::{SegmentState, TierCatalog, TierRecord};

const FACTOR: u64 = 256;
const BASE: u64 = 64 << 10;
/// The decoder of messages may allocate 1 MiB for each nested list before it reads the elements.
const MESSAGE_BASE: u64 = 6 << 20;
const ID: SegmentId = SegmentId(Uuid(77));
const FIRST: Offset = Offset(100);
const END: Offset = Offset(106);
const EPOCH: LeaderEpoch = LeaderEpoch(3);
const LAYOUTS: [Layout; 2] = [Layout::Aiven, Layout::Local];

/// The first byte chooses the direction. A frame follows.
pub fn tier_frame(data: &[u8]) {
    let Some((direction, frame)) = data.split_first() else { return };
    let Some((prefix, rest)) = frame.split_first_chunk() else { return };
    let Ok(lengths) = decode_prefix(*prefix) else { return };
    let Some(message) = rest.get(..lengths.message) else { return };
    bounded(data, FACTOR, MESSAGE_BASE, || match direction % 4 {
        0 => reencode::<CoreToTier>(message, lengths.payload),
        1 => reencode::<TierToCore>(message, lengths.payload),
        2 => reencode::<ControlToTier>(message, lengths.payload),
        _ => reencode::<TierToControl>(message, lengths.payload),
    });
}

fn reencode<M: Serialize + DeserializeOwned + PartialEq + Debug>(bytes: &[u8], payload: usize) {
    let Ok(message) = decode_message::<M>(bytes) else { return };
    reached();
    let mut again = Vec::new();
    encode_head(&message, payload, &mut again);
    assert_eq!(decode_message(&again[PREFIX_BYTES..]), Ok(message));
}

fn frame(direction: u8, message: &impl Serialize) -> Vec<u8> {
    let mut bytes = vec![direction];
    encode_head(message, 9, &mut bytes);
    bytes
}

pub fn tier_frame_seeds() -> Vec<Vec<u8>> {
    let partition = PartitionId::default();
    let lineage = Lineage { from: FIRST, end: END, epochs: epochs() };
    let page = ProducersPage { producers: producers(), next: Some(ProducerId(9)) };
    let records = RemoteRecords {
        segment: ID,
        position: 0,
        length: 9,
        first_batch: 9,
        next: END,
        aborted: aborted(),
        may_end_locally: true,
    };
    let source = CopySource { partition, leader_epoch: EPOCH, base: FIRST, end: END };
    let order =
        CopyOrder { segment: segment(), leader_epoch: EPOCH, epochs: epochs(), index_interval: 1, partition_count: 2 };
    let list = SegmentsPart { partition, is_whole: true, last: true, added: vec![segment()], removed: vec![ID] };
    vec![
        frame(0, &CoreToTier::Hello { protocol_version: TIER_PROTOCOL_VERSION, core: CoreId(1) }),
        frame(0, &CoreToTier::Request { id: 1, partition, request: RemoteRequest::OffsetAt { lineage, timestamp: 5 } }),
        frame(0, &CoreToTier::Answer { id: 2, result: Ok(LocalAnswer::Producers(page)) }),
        frame(1, &TierToCore::Request { id: 3, segment: source, request: LocalRequest::Aborted { from: FIRST } }),
        frame(1, &TierToCore::Answer { id: 4, result: Ok(RemoteAnswer::Records(records)) }),
        frame(1, &TierToCore::Answer { id: 5, result: Err(RemoteError::Damaged) }),
        frame(2, &ControlToTier::Copy { task: 6, order: Box::new(order) }),
        frame(2, &ControlToTier::Segments(list)),
        frame(3, &TierToControl::Done { task: 6, result: Err("no room".into()) }),
        frame(3, &TierToControl::Statistics(ReadStatistics::default())),
    ]
}

pub(crate) fn tier_calls() -> Vec<ToDataplane> {
    let steps = [
        TierStep::Survey,
        TierStep::Tiered { end: END, last_epoch: EPOCH },
        TierStep::MoveLogStart { to: FIRST },
        TierStep::Adopt { log_start: FIRST, end: END },
    ];
    steps
        .map(|step| ToDataplane::Tier(TierCall { id: 1, partition: PartitionId::default(), leader_epoch: EPOCH, step }))
        .into()
}

pub(crate) fn tier_answers() -> Vec<ToControlPlane> {
    let rolled =
        LocalSegment { base: FIRST, end: END, bytes: 9, largest_timestamp: 5, modified: 6, may_have_aborts: true };
    let survey = LogSurvey {
        log_start: Offset::ZERO,
        local_start: FIRST,
        tiered_end: Some(FIRST),
        last_stable_offset: END,
        end: END,
        epochs: epochs(),
        local_bytes: 9,
        untiered_bytes: 9,
        untiered_base: FIRST,
        rolled: vec![rolled],
        rolled_count: 1,
        rolled_bytes: 9,
        is_space_short: false,
    };
    [Some(Box::new(survey)), None]
        .map(|survey| ToControlPlane::Tier(TierToControlPlane::Surveyed { id: 1, survey }))
        .into()
}

/// The first byte chooses the parser, as in `parser_of`. An object or a key follows.
pub fn tier_object(data: &[u8]) {
    let Some((parser, bytes)) = data.split_first() else { return };
    let parsed = bounded(data, FACTOR, BASE, || match parser % 9 {
        0 => check_log(bytes),
        1 => OffsetIndex::parse(Bytes::copy_from_slice(bytes), FIRST).ok().map(|index| {
            assert!(index.position_before(FIRST) <= index.position_before(END));
        }),
        2 => TimeIndex::parse(Bytes::copy_from_slice(bytes), FIRST).ok().map(|index| {
            assert!(index.offset_before(0) <= index.offset_before(i64::MAX));
        }),
        3 => check_snapshot(bytes),
        4 => tier_format::parse_epochs(bytes).ok().map(|epochs| assert!(epochs.is_sorted_by_key(|start| start.offset))),
        5 => tier_format::parse_aborted(bytes).ok().map(drop),
        6 => Manifest::parse(bytes).ok().map(|manifest| _ = manifest.index_place(IndexKind::Transactions)),
        7 => check_checksums(bytes),
        _ => LAYOUTS.iter().find_map(|layout| layout.parse_key(&String::from_utf8_lossy(bytes))).map(drop),
    });
    parsed.inspect(|()| reached());
}

const KEY_PARSER: u8 = 8;

fn parser_of(kind: ObjectKind) -> Option<u8> {
    match kind {
        ObjectKind::Log => Some(0),
        ObjectKind::Index(index) => Some(1 + index as u8),
        ObjectKind::Manifest => Some(6),
        ObjectKind::Checksums => Some(7),
        ObjectKind::Indexes => None,
    }
}

/// The objects do not depend on the pieces in which the log arrives.
fn check_log(log: &[u8]) -> Option<()> {
    let objects = objects_of(Layout::Local, log, usize::MAX);
    assert_eq!(objects, objects_of(Layout::Local, log, 7));
    objects.map(drop)
}

/// Mends the checksum first, so that a mutation gets past it.
fn check_snapshot(bytes: &[u8]) -> Option<()> {
    let entries = bytes.get(6..)?;
    let mended = [&bytes[..2], &crc32c(entries).to_be_bytes(), entries].concat();
    let producers = tier_format::parse_producers(&mended).ok()?;
    assert!(producers.is_sorted_by_key(|producer| producer.id));
    assert_eq!(tier_format::parse_producers(bytes).is_ok(), mended == bytes);
    Some(())
}

/// Mends the checksum first, so that a mutation gets past it.
fn check_checksums(bytes: &[u8]) -> Option<()> {
    let (covered, _) = bytes.split_last_chunk::<4>()?;
    let mended = [covered, &crc32c(covered).to_be_bytes()].concat();
    let checksums = Checksums::parse(&mended, ID).ok()?;
    assert_eq!(Checksums::parse(bytes, ID).is_ok(), mended == bytes);
    _ = checksums.verify_log(0, bytes);
    _ = checksums.index_place(IndexKind::Transactions);
    _ = checksums.object_bytes(ObjectKind::Indexes);
    Some(())
}

fn objects_of(layout: Layout, log: &[u8], piece: usize) -> Option<Vec<(ObjectKind, Bytes)>> {
    let segment = RemoteSegment { bytes: log.len() as u32, ..segment() };
    let mut indexer = Indexer::new(&segment, 1);
    log.chunks(piece).try_for_each(|piece| indexer.push(piece)).ok()?;
    let provenance =
        SegmentProvenance { layout, cluster_id: "c".into(), segment, partition_count: 2, leader_epoch: EPOCH };
    let state = tier_format::PartitionHistory { producers: producers(), epochs: epochs(), aborted: aborted() };
    Some(tier_format::side_objects(&provenance, indexer.finish().ok()?, &state))
}

pub fn tier_object_seeds() -> Vec<Vec<u8>> {
    let mut log = Vec::new();
    for offset in FIRST.0..END.0 {
        let mut batch = batch::BatchBuilder::new().append(WallMillis(offset), None, Some(b"value"), &[]).build();
        batch::stamp_offset(&mut batch, Offset(offset), EPOCH);
        log.append(&mut batch);
    }
    let mut seeds = Vec::new();
    for layout in LAYOUTS {
        let objects = objects_of(layout, &log, usize::MAX).expect("the log is valid");
        for (kind, bytes) in objects.into_iter().chain([(ObjectKind::Log, log.clone().into())]) {
            seeds.extend(parser_of(kind).map(|parser| [&[parser], &bytes[..]].concat()));
        }
        for kind in [ObjectKind::Log, ObjectKind::Checksums] {
            seeds.push([&[KEY_PARSER], layout.key(&segment(), kind).as_bytes()].concat());
        }
    }
    seeds
}

/// Values of `__remote_log_metadata`, each after a byte with its length. Any client may have written them.
pub fn tier_metadata(data: &[u8]) {
    bounded(data, FACTOR, BASE, || {
        let mut catalog = TierCatalog::default();
        let mut rest = data;
        while let Some(value) = rest.split_off_first().and_then(|length| rest.split_off(..usize::from(*length))) {
            catalog.apply_value(value);
            if let Ok(record @ (TierRecord::Segment(_) | TierRecord::Update(_))) = TierRecord::decode(value) {
                reached();
                assert_eq!(TierRecord::decode(&record.encode()), Ok(record));
            }
        }
        for (_, partition) in catalog.partitions() {
            assert!(partition.segments().all(|(segment, state)| partition.state(segment.id) == Some(state)));
            let finished = partition.segments().filter(|(_, state)| *state == SegmentState::CopyFinished);
            assert_eq!(finished.map(|(segment, _)| u64::from(segment.bytes)).sum::<u64>(), partition.finished_bytes());
        }
    });
}

/// Each beginning of the lives of two segments.
pub fn tier_metadata_seeds() -> Vec<Vec<u8>> {
    let segments = [segment(), RemoteSegment { id: SegmentId(Uuid(78)), origin: SegmentOrigin::Kafka, ..segment() }];
    let mut records = Vec::from(segments.clone().map(TierRecord::Segment));
    for state in [SegmentState::CopyFinished, SegmentState::DeleteStarted, SegmentState::DeleteFinished] {
        records.extend(segments.iter().map(|segment| TierRecord::update(segment, state, NodeId(1), 9)));
    }
    let mut stream = Vec::new();
    let grow = |value: Vec<u8>| {
        stream.push(u8::try_from(value.len()).expect("the seeds are short"));
        stream.extend(value);
        stream.clone()
    };
    records.iter().map(TierRecord::encode).map(grow).collect()
}

fn segment() -> RemoteSegment {
    RemoteSegment {
        id: ID,
        topic_name: "a-topic".into(),
        partition: PartitionId::default(),
        base: FIRST,
        end: END,
        bytes: 500,
        largest_timestamp: 105,
        epochs: epochs(),
        may_have_aborts: true,
        broker: NodeId(1),
        copied_at: 8,
        origin: SegmentOrigin::Pollux,
    }
}

fn epochs() -> Vec<EpochOffset> {
    vec![EpochOffset { epoch: LeaderEpoch(1), offset: FIRST }, EpochOffset { epoch: EPOCH, offset: FIRST.plus(2) }]
}

fn producers() -> Vec<SnapshotProducer> {
    let producer = |id| SnapshotProducer {
        id: ProducerId(id),
        epoch: ProducerEpoch(1),
        last_batch: Some(SnapshotBatch { last_sequence: Sequence(4), last_offset: FIRST, offset_delta: 2 }),
        last_timestamp: 100,
        coordinator_epoch: 2,
        transaction: Some(Offset(90)),
    };
    vec![producer(7), producer(8)]
}

fn aborted() -> Vec<IndexedAbort> {
    vec![IndexedAbort { producer: ProducerId(6), first: FIRST, marker: FIRST.plus(3), last_stable: Offset(90) }]
}

//! A coordinator that loads a compacted log must give the same responses as one that loads the whole log, also if the
//! log is cleaned between its reads (controlplane/README.md rule 18). The cleaner here is a model that takes every
//! liberty that Kafka's rules allow.

use crate::common::groups::{commit, fetch};
use crate::common::{EPOCH, Log, ORDERS, World};
use crate::replay::{GROUPS, played};
use base::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Random, Sequence, SortedMap, SortedSet, WallMillis};
use batch::{BatchBuilder, BatchProducer, BatchView, Batches, Codec, EndTransaction, RecordView};
use bytes::BytesMut;
use pollux_coordinators::{CoordinatorEvent, LogSlice, ReadResult};
use std::time::Duration;
use wire::messages::*;
use wire::{GroupRecordKey, GroupRecordValue};

const ONLY: PartitionIndex = PartitionIndex(0);
const DAY: Duration = Duration::from_secs(24 * 3600);

fn batches(log: &Log) -> impl Iterator<Item = BatchView<'_>> {
    Batches::new(&log.bytes).map(|view| view.expect("a good batch"))
}

fn records<'a>(view: &BatchView<'a>) -> impl Iterator<Item = (Offset, RecordView<'a>)> + use<'a> {
    let header = view.header();
    let records = view.records().expect("no compression").map(|record| record.expect("a good record"));
    records.map(move |record| (header.offset_at(record.offset_delta), record))
}

/// What the transactions of a log mean for a cleaner.
#[derive(Default)]
struct Transactions {
    /// The base offsets of aborted batches.
    aborted: SortedSet<Offset>,
    /// Cleaning ends before the first batch of an open transaction.
    first_open: Option<Offset>,
}

impl Transactions {
    fn of(log: &Log) -> Transactions {
        let (mut open, mut aborted) = (SortedMap::<ProducerId, Vec<Offset>>::new(), SortedSet::new());
        for view in batches(log).filter(|view| view.is_transactional()) {
            if !view.is_control() {
                open.entry(view.producer_id()).or_default().push(view.base_offset());
            } else if let Some(marker) = EndTransaction::from_batch(&view).expect("a good marker") {
                let ended = open.remove(&view.producer_id()).unwrap_or_default();
                aborted.extend(ended.into_iter().filter(|_| !marker.committed));
            }
        }
        Transactions { aborted, first_open: open.into_values().flatten().min() }
    }
}

/// Cleans the batches that begin below `end`. `expires` says whether tombstones and markers may go.
fn cleaned(log: &Log, end: Offset, expires: bool, random: &mut Random) -> Log {
    let Transactions { aborted, first_open } = Transactions::of(log);
    let is_cleaned = |view: &BatchView<'_>| view.base_offset() < first_open.map_or(end, |open| open.min(end));
    let has_data = |view: &BatchView<'_>| !view.is_control() && !aborted.contains(&view.base_offset());
    let data = batches(log).filter(|view| is_cleaned(view) && has_data(view)).flat_map(|view| records(&view));
    let newest: SortedMap<_, _> = data.map(|(offset, record)| (record.key.expect("a key"), offset)).collect();
    // The producers whose current transaction has left records. Their markers must stay.
    let mut with_records = SortedSet::new();
    let mut bytes = Vec::new();
    for view in batches(log) {
        if !is_cleaned(&view) {
            bytes.extend_from_slice(view.bytes());
            continue;
        }
        let needs_marker = view.is_control() && with_records.remove(&view.producer_id());
        let stays = |(offset, record): &(Offset, RecordView<'_>)| {
            let is_newest = has_data(&view) && newest.get(record.key.expect("a key")) == Some(offset);
            let is_valid = if view.is_control() { needs_marker } else { is_newest && record.value.is_some() };
            is_valid || ((is_newest || view.is_control()) && !(expires && random.chance(2, 3)))
        };
        let kept: Vec<RecordView<'_>> = records(&view).filter(stays).map(|(_, record)| record).collect();
        if !kept.is_empty() {
            with_records.extend((!view.is_control()).then_some(view.producer_id()));
            bytes.extend(rebuilt(&view, &kept));
        } else if (view.is_control() || !view.is_transactional()) && random.chance(1, 4) {
            bytes.extend(batch::empty_batch(&view.header()));
        }
    }
    Log { bytes, ..*log }
}

/// The batch with only these records. It gets a delete horizon if it has a tombstone or a marker.
fn rebuilt(view: &BatchView<'_>, kept: &[RecordView<'_>]) -> Vec<u8> {
    let (header, mut builder) = (view.header(), BatchBuilder::new());
    builder.base_offset(view.base_offset()).leader_epoch(EPOCH).last_offset_delta(view.last_offset_delta());
    builder.transactional(view.is_transactional()).control(view.is_control());
    if let Some(producer) = view.producer() {
        let base_sequence = (!view.is_control()).then_some(producer.base_sequence);
        builder.producer(BatchProducer { id: producer.id, epoch: producer.epoch, base_sequence });
    }
    if view.is_control() || kept.iter().any(|record| record.value.is_none()) {
        builder.delete_horizon(WallMillis(view.max_timestamp().0 + DAY.as_millis() as i64));
    }
    for record in kept {
        builder.append_view_at(header.timestamp_at(record.timestamp_delta), record.offset_delta, record);
    }
    builder.build()
}

/// A batch of a transaction that commits one offset.
fn transactional_commit(producer: ProducerId, random: &mut Random) -> Vec<u8> {
    let (group, partition) = (GROUPS[random.below(4) as usize].into(), random.below(3) as i32);
    let (mut key, mut value) = (BytesMut::new(), BytesMut::new());
    GroupRecordKey::OffsetCommit(OffsetCommitKey { group, topic: "orders".into(), partition })
        .encode(&mut key)
        .unwrap();
    let commit = OffsetCommitValue { offset: random.below(1 << 40) as i64, ..Default::default() };
    GroupRecordValue::OffsetCommit(commit).encode(&mut value, 4).unwrap();
    let mut builder = BatchBuilder::new();
    builder.producer(BatchProducer { id: producer, epoch: ProducerEpoch(0), base_sequence: Some(Sequence(0)) });
    builder.transactional(true).append(WallMillis(1), Some(&key), Some(&value), &[]).build()
}

/// The log with transactions of three producers between its batches, as a log from Kafka may have them.
fn with_transactions(log: &Log, random: &mut Random) -> Log {
    let mut mixed = Log::default();
    for view in batches(log) {
        mixed.append(view.bytes());
        let producer = ProducerId(random.below(3) as i64);
        let marker = EndTransaction { committed: random.chance(2, 3), coordinator_epoch: 0 };
        match random.below(6) {
            0 => mixed.append(&transactional_commit(producer, random)),
            1 | 2 => mixed.append(&marker.build(producer, ProducerEpoch(0), WallMillis(1)).build()),
            _ => continue,
        };
    }
    mixed
}

/// A node like `original` that waits for its first read of this log.
fn unloaded(original: &World, log: Log) -> World {
    let mut world = World::unloaded(&[], 1);
    (world.now, world.topics, world.holding) = (original.now, original.topics.clone(), true);
    world.logs.insert(ONLY, log);
    world.lead(0);
    world
}

/// Loads the log batch by batch. `between_reads` may replace the log.
fn loaded(original: &World, log: Log, mut between_reads: impl FnMut(&Log) -> Option<Log>) -> World {
    let mut world = unloaded(original, log);
    while let Some((id, partition, offset)) = world.reads.pop_front() {
        world.read(id, partition, offset);
        let replaced = between_reads(&world.logs[&ONLY]);
        world.logs.extend(replaced.map(|log| (ONLY, log)));
    }
    world.holding = false;
    world
}

/// Loads the log with one read, in which the coordinator sees the records that replace others.
fn loaded_at_once(original: &World, log: &Log) -> World {
    let mut world = unloaded(original, log.clone());
    let (id, ..) = world.reads.pop_front().expect("the first read");
    let slice = LogSlice { batches: log.bytes.clone().into(), high_watermark: Offset(log.end), next: Offset(log.end) };
    world.holding = false;
    world.raw_event(CoordinatorEvent::Read { id, result: ReadResult::Slice(slice) });
    world
}

/// All that clients can learn about the groups, and where the next record goes.
fn responses(mut world: World) -> impl PartialEq + std::fmt::Debug + use<> {
    let listed = world.call(5, ListGroupsRequest::default());
    assert_eq!(listed.error_code, 0, "the log is loaded");
    let mut groups: SortedSet<&str> = listed.groups.iter().map(|group| group.group_id.as_str()).collect();
    groups.extend(GROUPS.into_iter().chain(["modern"]));
    let request =
        DescribeGroupsRequest { groups: groups.iter().map(|id| (*id).into()).collect(), ..Default::default() };
    let described = world.call(6, request);
    let all: Vec<_> = groups.iter().map(|id| (*id, None)).collect();
    let offsets = [false, true].map(|require_stable| world.call(9, fetch(&all, require_stable)));
    assert_eq!(world.commit_errors(8, commit("afterwards", "orders", &[(0, 1)])), [wire::ErrorCode::None]);
    (listed, described, crate::modern::descriptions(&mut world), offsets, world.logs[&ONLY].end)
}

/// Compares the whole log with the results of several passes. Returns the number of records that they removed.
pub fn compare(original: &World, whole: &Log, seed: u64) -> usize {
    let mut random = Random::from_seed(seed);
    let expected = responses(loaded(original, whole.clone(), |_| None));
    let any_end = |random: &mut Random| Offset(random.below(whole.end as u64 + 1) as i64);
    let mut log = whole.clone();
    for (pass, end) in [any_end(&mut random), any_end(&mut random), Offset(whole.end)].into_iter().enumerate() {
        assert_eq!(responses(loaded_at_once(original, &log)), expected, "seed {seed}, before pass {pass}");
        // Tombstones outlive a load, so the passes during one do not remove any.
        let during = |log: &Log| random.chance(1, 12).then(|| cleaned(log, any_end(&mut random), false, &mut random));
        assert_eq!(responses(loaded(original, log.clone(), during)), expected, "seed {seed}, during pass {pass}");
        log = cleaned(&log, end, random.chance(2, 3), &mut random);
        assert_eq!(responses(loaded(original, log.clone(), |_| None)), expected, "seed {seed}, after pass {pass}");
    }
    whole.records().len() - log.records().len()
}

#[test]
fn every_compaction_of_a_random_log_loads_the_same_state() {
    let mut removed = 0;
    for seed in 0..100 {
        let world = played(seed, 40 + 4 * seed as usize);
        let mut log = world.logs[&ONLY].clone();
        if seed % 2 == 1 {
            log = with_transactions(&log, &mut Random::from_seed(seed));
        }
        removed += compare(&world, &log, seed);
    }
    assert!(removed > 1_000, "only {removed} records were removed");
}

/// This log has transactions, and a group of the new consumer protocol.
#[test]
fn every_compaction_of_a_log_of_kafka_loads_the_same_state() {
    let world = crate::golden::replayed();
    let log = &world.logs[&ONLY];
    assert!(batches(log).all(|view| view.codec() == Ok(Codec::None)));
    let removed: usize = (0..20).map(|seed| compare(&world, log, seed)).sum();
    assert!(removed > 200, "only {removed} records were removed");
}

/// The keys whose last record is no tombstone. Compaction never removes these records.
pub fn lasting_keys(world: &World) -> Vec<bytes::Bytes> {
    let last: SortedMap<_, _> = world.logs[&ONLY].records().into_iter().collect();
    last.into_iter().filter(|(_, value)| value.is_some()).map(|(key, _)| key).collect()
}

#[test]
fn nothing_lasts_in_the_log_when_all_groups_have_expired_or_are_deleted() {
    let mut before = 0;
    for seed in 0..40 {
        let mut world = played(seed, 200);
        before += lasting_keys(&world).len();
        // The sessions of all members end. Half of the logs are cleaned up by another node.
        world = if seed % 2 == 0 { world } else { world.replayed() };
        world.pass(Duration::from_secs(1200));
        match seed % 5 {
            0 => world.pass(8 * DAY),
            1 | 2 => {
                world.event(CoordinatorEvent::TopicDeleted { topic: ORDERS, name: "orders".into() });
                world.pass(Duration::from_secs(1200));
            }
            _ => {
                let groups_names = GROUPS.map(Into::into).into();
                world.call(2, DeleteGroupsRequest { groups_names, ..Default::default() });
            }
        }
        assert_eq!(lasting_keys(&world), Vec::<bytes::Bytes>::new(), "seed {seed}");
    }
    assert!(before > 200, "only {before} keys had a value");
}

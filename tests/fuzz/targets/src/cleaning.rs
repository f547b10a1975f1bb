//! A pass of the cleaner over hostile batches. A follower or an import stores any batch whose checksum and counts are
//! right, so the records inside may be anything.

use crate::batches::{mended, record_batch_seeds};
use crate::memory::bounded;
use base::{Offset, ProducerEpoch, ProducerId, Sequence, SortedMap, WallMillis};
use batch::{BatchBuilder, BatchProducer, BatchView, Batches, Codec, EndTransaction, Records, inflate, stamp_offset};
use compaction::{AbortedTransaction, CompactionPlan, Compactor, KeyBudget, LastOfProducer, Scan};
use std::time::Duration;

/// How far a batch may inflate, and how much memory a pass may use: the codecs, and some copies of one batch.
const INFLATE_MAX: usize = 1 << 16;
const BASE: u64 = 4 << 20;
const FACTOR: u64 = 64;
const BATCHES_MAX: usize = 32;
const NOW: WallMillis = WallMillis(1_000);
/// The transactions of this producer are aborted.
const ABORTING: ProducerId = ProducerId(2);

/// A record with all that compaction must not change.
#[derive(Debug, PartialEq)]
struct Record {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    timestamp: WallMillis,
}

/// The input starts with the budget of the map and the number of clean batches, followed by batches.
pub fn compacted_log(data: &[u8]) {
    let Some(([budget, clean], bytes)) = data.split_first_chunk::<2>() else { return };
    let stored = stored(bytes);
    let log: Vec<BatchView<'_>> = Batches::new(&stored).map(|view| view.expect("it was checked")).collect();
    let Some(first_dirty) = log.get(usize::from(*clean) % log.len().max(1)) else { return };
    let plan = plan(&log, first_dirty.base_offset(), usize::from(*budget) * 8);
    let Some((out, until)) = bounded(data, FACTOR, BASE, || pass(&log, plan)) else { return };
    let mut cleaned = Batches::new(&out);
    let remaining: Vec<BatchView<'_>> = cleaned.by_ref().map(|view| view.expect("a pass writes batches")).collect();
    assert!(cleaned.rest().is_empty(), "the last batch is complete");
    let offsets = |view: &BatchView<'_>| (view.base_offset(), view.last_offset());
    let mut originals = log.iter();
    for view in &remaining {
        view.check().expect("a pass writes batches that can be stored");
        assert!(originals.any(|original| offsets(original) == offsets(view)), "a batch keeps its offsets");
    }
    assert_eq!(remaining.last().map(offsets), log.last().map(offsets), "the batch at the high watermark remains");
    if let Some(before) = records(&log) {
        crate::depth::reached();
        compare(&before, &records(&remaining).expect("good records stay good"), first_dirty.base_offset()..until);
    }
}

/// The batches that a log would take, with rising offsets.
fn stored(bytes: &[u8]) -> Vec<u8> {
    let (mended, mut stored, mut next) = (mended(bytes), Vec::new(), Offset::ZERO);
    for view in Batches::new(&mended).map_while(Result::ok).take(BATCHES_MAX) {
        let mut batch = view.bytes().to_vec();
        stamp_offset(&mut batch, Offset(next.0 + (view.base_offset().0 & 0xff)), view.partition_leader_epoch());
        if let Ok(view) = BatchView::parse_whole(&batch) {
            next = view.next_offset();
            stored.extend(batch);
        }
    }
    stored
}

fn plan(log: &[BatchView<'_>], first_dirty: Offset, bytes: usize) -> CompactionPlan {
    let end = log.last().map_or(first_dirty, BatchView::next_offset);
    let count = |is_dirty: bool| {
        let batches = log.iter().filter(|view| (view.base_offset() >= first_dirty) == is_dirty);
        batches.map(|view| view.records_count() as u64).sum()
    };
    let producers =
        log.iter().filter_map(|view| Some((view.producer()?.id, LastOfProducer::Batch(view.last_offset()))));
    CompactionPlan {
        dirty: first_dirty..end,
        high_watermark: end,
        now: NOW,
        deletion_time: NOW,
        delete_retention: Duration::from_secs(1),
        producers: producers.collect(),
        aborted: vec![AbortedTransaction { producer: ABORTING, first: Offset::ZERO, marker: end }],
        inflate_max: INFLATE_MAX,
        keys: KeyBudget {
            bytes,
            load_factor: 0.9,
            clean_records: count(false),
            dirty_records: count(true),
            secret: (1, 2),
        },
    }
}

/// Returns what remains of the log, and the offset up to which it was cleaned. `None` if a batch is refused.
fn pass(log: &[BatchView<'_>], plan: CompactionPlan) -> Option<(Vec<u8>, Offset)> {
    let (mut compactor, mut out) = (Compactor::new(plan), Vec::new());
    loop {
        log.iter().try_for_each(|view| compactor.add(view, &mut out)).ok()?;
        if compactor.scan() == Scan::Rewrite {
            return Some((out, compactor.cleaned_until()));
        }
        assert!(out.is_empty(), "only the rewrite has output");
        compactor.end_scan();
    }
}

/// The records that are neither control records nor aborted, each with whether its batch's delete horizon has passed.
/// `None` if a batch cannot be read, or the offsets of its records do not rise within it.
fn records(log: &[BatchView<'_>]) -> Option<SortedMap<Offset, (Record, bool)>> {
    let mut all = SortedMap::new();
    let is_aborted = |view: &BatchView<'_>| view.is_transactional() && view.producer_id() == ABORTING;
    for view in log.iter().filter(|view| !view.is_control() && !is_aborted(view)) {
        // A batch that is compressed again may grow, because its timestamps count from the delete horizon.
        let (header, body) = (view.header(), inflate(view.codec().ok()?, view.body(), 4 * INFLATE_MAX).ok()?);
        let mut lowest = 0;
        for record in Records::new(&body, view.records_count()) {
            let record = record.ok().filter(|it| (lowest..=header.last_offset_delta).contains(&it.offset_delta))?;
            lowest = record.offset_delta.checked_add(1)?;
            let own = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
            let headers = record.headers().map(|header| (header.key.to_vec(), own(header.value))).collect();
            let timestamp = header.timestamp_at(record.timestamp_delta);
            let found = Record { key: own(record.key), value: own(record.value), headers, timestamp };
            let has_expired = header.delete_horizon().is_some_and(|horizon| horizon <= NOW);
            all.insert(header.offset_at(record.offset_delta), (found, has_expired));
        }
    }
    Some(all)
}

/// Exactly those records are gone that have no key, are expired tombstones, or have a newer record among the dirty
/// ones.
fn compare(
    before: &SortedMap<Offset, (Record, bool)>,
    after: &SortedMap<Offset, (Record, bool)>,
    dirty: std::ops::Range<Offset>,
) {
    let newest: SortedMap<_, _> = before.range(dirty.clone()).map(|(at, (record, _))| (&record.key, at)).collect();
    let expected = before.iter().filter(|(offset, (record, has_expired))| {
        let is_superseded = newest.get(&record.key).is_some_and(|newest| newest > offset);
        **offset >= dirty.end || !(record.key.is_none() || is_superseded || (record.value.is_none() && *has_expired))
    });
    let expected: Vec<_> = expected.map(|(offset, (record, _))| (offset, record)).collect();
    assert_eq!(after.iter().map(|(offset, (record, _))| (offset, record)).collect::<Vec<_>>(), expected);
}

/// A log with repeated keys, tombstones before and behind their horizon, and two transactions.
fn seed_log(codec: Codec) -> Vec<u8> {
    let mut log = Vec::new();
    for number in 0..6u8 {
        let (mut builder, id) = (BatchBuilder::new(), ProducerId(number.into()));
        builder.compression(codec.into()).transactional(number == 1 || id == ABORTING);
        builder.producer(BatchProducer { id, epoch: ProducerEpoch(0), base_sequence: Some(Sequence(0)) });
        if number % 3 == 0 {
            builder.delete_horizon(WallMillis(NOW.0 + i64::from(number)));
        }
        for record in 0..5 {
            let key = [(number * 3 + record) % 14];
            builder.append(WallMillis(record.into()), Some(&key), (record != 1).then_some(b"value"), &[]);
        }
        builder.build_into(&mut log);
    }
    for (producer, committed) in [(ProducerId(1), true), (ABORTING, false)] {
        EndTransaction { committed, coordinator_epoch: 0 }.build(producer, ProducerEpoch(0), NOW).build_into(&mut log);
    }
    log
}

/// Own logs with maps that are too small and large enough, and each batch of Apache Kafka twice in a row.
pub fn compacted_log_seeds() -> Vec<Vec<u8>> {
    let heads = [[0, 0], [20, 2], [30, 1], [255, 0], [255, 4]];
    let own = [Codec::None; 4].into_iter().chain(Codec::ALL).map(seed_log);
    let own = own.flat_map(|log| heads.map(|head| [&head, &log[..]].concat()));
    own.chain(record_batch_seeds().iter().map(|batch| [&[255, 1], &batch[..], batch].concat())).collect()
}

//! Gives the same random batches, with the same segment boundaries, to a store, to a log of Apache Kafka 4.4, and to
//! the model. All three clean at the same times, and must keep the same. The test needs Java, and the folder of Kafka's
//! jars in `KAFKA_LIBS`.
//!
//! `POLLUX_CLEANER_CASES` sets the number of cases, and `POLLUX_CLEANER_FIRST_CASE` the seed of the first.

use super::harness::*;
use super::kafka_log::KafkaLog;
use super::marker_kinds::MarkerKinds;
use super::model::{ModelLog, PassInputs, decode, difference};
use super::workload::Workload;
use crate::common::*;
use base::*;
use batch::{BatchView, Batches, Codec};
use pollux_nvme_log::*;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

const CASES: u64 = 120;
/// Each round of a case appends, and then cleans if it can.
const ROUNDS: usize = 8;

/// What must happen in a run. The names of the codecs stand for batches that were rebuilt.
const SITUATIONS: [&str; 35] = [
    "aborted batches removed",
    "batches above 64 KiB rebuilt",
    "batches with LogAppendTime rebuilt",
    "empty batches at the high watermark",
    "empty batches for a producer's sequence",
    "empty batches removed",
    "empty markers for a producer's epoch",
    "empty values kept",
    "epochs of producers bumped",
    "gaps in the offsets",
    "gzip",
    "horizons without retention",
    "log starts inside a segment",
    "logs with nothing to clean",
    "lz4",
    "markers kept for their data",
    "markers kept until their horizon",
    "markers removed",
    "none",
    "overdue logs",
    "passes that joined segments",
    "passes with hash prefixes",
    "producers expired",
    "ranges ended by the minimum lag",
    "records superseded",
    "records with an empty key superseded",
    "records without a key removed",
    "restarts",
    "segment lists compared",
    "snappy",
    "tombstones kept 1 ms before their horizon",
    "tombstones kept by their first pass",
    "tombstones removed after their horizon",
    "tombstones removed at their horizon",
    "zstd",
];

/// The kinds of transactions that the compared passes must meet.
const TRANSACTIONS: [&str; 9] = [
    "aborted transactions cleaned",
    "aborted transactions with a raised epoch cleaned",
    "committed transactions cleaned",
    "committed transactions with a raised epoch cleaned",
    "empty transactions cleaned",
    "empty transactions with a raised epoch cleaned",
    "passes ended by an open transaction",
    "ranges ended by an open transaction",
    "repeated markers cleaned",
];

#[test]
fn a_pass_keeps_what_kafkas_cleaner_keeps() {
    let libs = std::env::var("KAFKA_LIBS").ok().filter(|libs| !libs.is_empty());
    let Some(mut kafka) = libs.and_then(|libs| KafkaLog::start(&libs).ok()) else {
        println!("skipped: the comparison with Kafka's cleaner needs java, and Kafka's jars in KAFKA_LIBS");
        return;
    };
    let first = number_from_environment("POLLUX_CLEANER_FIRST_CASE").unwrap_or(1);
    let cases = number_from_environment("POLLUX_CLEANER_CASES").unwrap_or(CASES);
    let (mut tally, mut failed) = (Tally::default(), Vec::new());
    for seed in first..first + cases {
        let mut case = Case::new(seed, &mut kafka, &mut tally);
        if catch_unwind(AssertUnwindSafe(|| (0..ROUNDS).for_each(|_| case.round()))).is_err() {
            failed.push(seed);
            assert!(failed.len() < FAILURES_MAX, "these cases have failed: {failed:?}");
        }
    }
    assert!(failed.is_empty(), "these cases have failed: {failed:?}");
    println!("{cases} cases equal to Kafka's: {tally:?}");
    if cases >= CASES {
        tally.assert_has(&SITUATIONS);
        tally.assert_has(&TRANSACTIONS);
    }
}

struct Case<'a> {
    seed: u64,
    random: Random,
    workload: Workload,
    config: LogConfig,
    node: Node,
    slot: LogSlot,
    kafka: &'a mut KafkaLog,
    model: ModelLog,
    markers: MarkerKinds,
    /// Both compressors have produced batches of the same sizes so far. So the segments must be the same, too.
    has_equal_sizes: bool,
    tally: &'a mut Tally,
}

impl<'a> Case<'a> {
    fn new(seed: u64, kafka: &'a mut KafkaLog, tally: &'a mut Tally) -> Case<'a> {
        let mut random = Random::from_seed(seed);
        let mut millis = |choices: &[u64]| Duration::from_millis(pick(&mut random, choices));
        let (min_lag, delete_retention) = (millis(&[0, 0, 0, 700]), millis(&[0, 0, 1500, 4000, 86_400_000]));
        let max_lag = Some(millis(&[0, 1000, 3000])).filter(|lag| !lag.is_zero());
        let config = LogConfig {
            segment_bytes: pick(&mut random, &[1000, 5000, 30_000, 400_000]),
            compaction: Some(CompactionConfig { min_lag, max_lag, delete_retention, ..EAGER }),
            ..LogConfig::default()
        };
        let limits = [Some(min_lag), max_lag, Some(delete_retention)];
        let [min_lag, max_lag, retention] = limits.map(|limit| limit.map_or(i64::MAX, |time| time.as_millis() as i64));
        kafka.tell("create", &[config.segment_bytes as i64, min_lag, max_lag, retention]);
        let codecs: &[Codec] = if seed.is_multiple_of(3) { &Codec::ALL } else { &[Codec::None] };
        let workload = Workload::new(&mut random, codecs, 40);
        let mut node = new_node(64, &options(1), &mut random);
        let now = node.now;
        let slot = node.store().create(now, partition(1), 0, config.clone()).expect("created");
        let (model, markers) = (ModelLog::default(), MarkerKinds::default());
        Case { seed, random, workload, config, node, slot, kafka, model, markers, has_equal_sizes: true, tally }
    }

    fn log(&self) -> &Partition {
        self.node.cores[0].store.partition(self.slot)
    }

    fn segment_bases(&self) -> Vec<Offset> {
        self.log().segments().map(|(segment, _)| segment.base).collect()
    }

    fn active_base(&self) -> Offset {
        self.log().segments().last().expect("a log has a segment").0.base
    }

    fn round(&mut self) {
        for _ in 0..self.random.below(40) {
            let batch = self.workload.batch(&mut self.random, self.node.now.wall);
            let rolls = self.random.chance(1, 15);
            self.append(&batch, rolls);
        }
        let open: Vec<_> = self.log().producers().iter().filter(|state| state.transaction.is_some()).cloned().collect();
        for state in open {
            if self.random.chance(3, 4) {
                let marker = self.workload.marker(&mut self.random, state.id, self.node.now.wall);
                self.append(&marker, false);
            }
        }
        // Only a batch without keys can lose all records at the end of the range.
        for rolls in [false, true].into_iter().take(pick(&mut self.random, &[0, 2, 2])) {
            let keyless = batch(&mut self.random, 1, 10, self.node.now.wall);
            self.append(&keyless, rolls);
        }
        self.node.settle();
        self.raise_high_watermark();
        match self.random.below(10) {
            // With other segments, other batches would stay below the log start, and these count for markers.
            0 | 1 if self.has_equal_sizes => self.move_log_start(),
            2 => self.expire_producers(),
            3 => self.restart(),
            _ => {}
        }
        self.wait();
        self.clean();
    }

    fn append(&mut self, batch: &[u8], rolls: bool) {
        let gaps = if self.seed.is_multiple_of(4) { [100_000, 1 << 31] } else { [1, 7] };
        let gap = if self.random.chance(1, 20) { pick(&mut self.random, &gaps) } else { 0 };
        // Kafka cannot index such an offset in a segment that is still empty.
        let gap = if self.log().size() == 0 { gap % 1000 } else { gap };
        self.tally.count_if(gap > 0, "gaps in the offsets");
        let (base, active) = (Offset(self.log().end().0 + gap), self.active_base());
        let bytes = stamped(batch, base, (base.0 / 50).min(1 << 30) as i32);
        let header = *checked(&bytes).header();
        let known = self.log().producers().get(header.producer_id);
        let is_bumped = known.is_some_and(|state| state.epoch < header.producer_epoch);
        self.tally.count_if(is_bumped, "epochs of producers bumped");
        let segment_bytes = if rolls { 1 } else { self.config.segment_bytes };
        self.node.store().configure(self.slot, LogConfig { segment_bytes, ..self.config.clone() }).expect("it exists");
        loop {
            let now = self.node.now;
            match self.node.store().append_batch(now, self.slot, &checked(&bytes), AppendMode::Follower) {
                Ok(_) => break,
                Err(AppendError::Pressure) => self.node.turn(),
                Err(error) => panic!("case {}: {error}", self.seed),
            }
        }
        self.node.store().configure(self.slot, self.config.clone()).expect("it exists");
        if self.active_base() != active {
            self.kafka.tell("roll", &[base.0]);
        }
        self.kafka.append(&bytes);
        self.model.append(&bytes);
        self.markers.on_append(&bytes);
        self.node.now = advance(self.node.now, Duration::from_millis(self.random.below(50)));
    }

    fn raise_high_watermark(&mut self) {
        let above = self.model.batches_from(self.log().high_watermark());
        let some_end = above.get(self.random.below(above.len() as u64 + 1) as usize);
        let some_end = some_end.map_or(self.log().end(), |batch| batch.header().next_offset());
        let choices = [self.log().end(), self.log().end(), self.active_base(), some_end];
        let (offset, now) = (pick(&mut self.random, &choices).max(self.log().high_watermark()), self.node.now);
        self.node.store().record_high_watermark(now, self.slot, offset);
        self.kafka.tell("high-watermark", &[offset.0]);
    }

    fn move_log_start(&mut self) {
        let visible = self.model.visible();
        let Some(batch) = visible.get(self.random.below(visible.len() as u64 + 1) as usize) else { return };
        let to = pick(&mut self.random, &[batch.header().base_offset, batch.header().last_offset()]);
        if to <= self.log().log_start() || to > self.log().high_watermark() {
            return;
        }
        self.node.store().set_log_start(self.slot, to).expect("the journal has room");
        self.kafka.tell("log-start", &[to.0]);
        self.model.move_start(to);
        self.tally.count_if(self.segment_bases()[0] < to, "log starts inside a segment");
    }

    fn expire_producers(&mut self) {
        let before = WallMillis(self.node.now.wall.0 - self.random.below(2000) as i64);
        let (now, count) = (self.node.now, self.log().producers().iter().count());
        self.node.store().expire_producers(now, self.slot, before);
        self.tally.count_if(self.log().producers().iter().count() < count, "producers expired");
        self.kafka.tell("expire-producers", &[before.0]);
    }

    /// Stops the store and opens it again. Kafka's log goes on.
    fn restart(&mut self) {
        let high_watermark = self.log().high_watermark();
        self.node.store().stop();
        while !self.node.cores[0].events.drain(..).any(|event| matches!(event, LogEvent::Stopped)) {
            self.node.turn();
        }
        let (disk, mut now) = (self.node.disk.clone(), self.node.now);
        self.node.cores.clear();
        self.node = open(&disk, &options(1), &mut self.random, &mut now);
        self.slot = self.node.store().find(partition(1)).expect("recovered");
        self.node.store().configure(self.slot, self.config.clone()).expect("it exists");
        self.node.store().record_high_watermark(now, self.slot, high_watermark);
        self.tally.count("restarts");
    }

    /// Lets time pass, often until 1 ms before, at, or 1 ms after the next time at which a rule changes its answer.
    fn wait(&mut self) {
        let (now, compaction) = (self.node.now.wall.0, self.config.compaction.expect("it is compacted"));
        let after = |time: WallMillis, lag: Duration| time.0 + lag.as_millis() as i64;
        let segments = || self.log().segments().map(|(segment, _)| segment);
        let horizons = self.model.visible().iter().filter_map(|batch| Some(batch.delete_horizon()?.0));
        let horizon = horizons.filter(|time| *time > now).min();
        let old_enough = segments().map(|segment| after(segment.largest_timestamp, compaction.min_lag));
        let overdue = segments().filter_map(|segment| Some(after(segment.rolls_from?, compaction.max_lag?)));
        let [old_enough, overdue] =
            [old_enough.filter(|time| *time > now).min(), overdue.filter(|time| *time > now).min()];
        let wait = match pick(&mut self.random, &[horizon, horizon, old_enough, overdue]) {
            Some(time) => (time - now - 1) as u64 + self.random.below(3),
            None => self.random.below(1000),
        };
        self.node.now = advance(self.node.now, Duration::from_millis(wait));
    }

    /// Compares what both would clean now.
    fn cleanable(&mut self) -> CleanableRange {
        let (now, seed) = (self.node.now.wall, self.seed);
        let range = self.log().cleanable(now).expect("it is compacted");
        let CleanableRange { first_dirty, first_uncleanable, clean_bytes, dirty_bytes, is_overdue, .. } = range;
        let mut ours = [first_dirty.0, first_uncleanable.0, clean_bytes as i64, dirty_bytes as i64, is_overdue.into()];
        let kafkas = self.kafka.ask("cleanable", &[now.0]);
        if !self.has_equal_sizes {
            ours[2] = kafkas[2];
        }
        assert_eq!(ours[..], kafkas, "case {seed}: the cleanable range of {:?}", self.segment_bases());
        let (log, active) = (self.log(), self.active_base());
        let is_open = log.producers().first_open().is_some_and(|first| first < active.min(log.high_watermark()));
        let is_stable = log.first_unstable(log.high_watermark()).is_none() && log.high_watermark() >= active;
        self.tally.count_if(is_open, "ranges ended by an open transaction");
        self.tally.count_if(is_stable && first_uncleanable < active, "ranges ended by the minimum lag");
        self.tally.count_if(is_overdue, "overdue logs");
        range
    }

    fn clean(&mut self) {
        let (range, now, seed) = (self.cleanable(), self.node.now, self.seed);
        let retention = self.config.compaction.expect("it is compacted").delete_retention;
        let (inputs, segments) = (PassInputs::new(self.log(), &range, now.wall, retention), self.segment_bases().len());
        // With half a byte for each offset, the keys rarely fit, but the pass still reaches the end of the range.
        let tiny = (self.log().end().0 as usize / 2).clamp(128, UNLIMITED.map_bytes);
        let map_bytes = pick(&mut self.random, &[UNLIMITED.map_bytes, tiny]);
        let begins = self.node.store().clean(now, self.slot, PassOptions { map_bytes, ..UNLIMITED });
        let is_dirty = range.dirty_bytes > 0 && range.first_dirty < range.first_uncleanable;
        assert_eq!(begins, is_dirty, "case {seed}: whether a pass begins over {range:?}");
        if !begins {
            return self.tally.count("logs with nothing to clean");
        }
        let kafkas_end = Offset(self.kafka.ask("clean", &[now.wall.0])[0]);
        let report = finish_pass(&mut self.node).unwrap_or_else(|error| panic!("case {seed}: {error}"));
        assert_eq!(report.dirty, range.first_dirty..kafkas_end, "case {seed}");
        assert_eq!(self.log().dirty_offset(), kafkas_end, "case {seed}");
        self.model = self.model.cleaned(&inputs, kafkas_end, self.tally);
        self.tally.count("passes");
        self.markers.within(report.dirty.clone()).for_each(|kind| self.tally.count(kind));
        let first_open = self.log().producers().first_open();
        let next_segment = self.segment_bases().into_iter().find(|base| *base > kafkas_end);
        let is_held = first_open.zip(next_segment).is_some_and(|(first, next)| first < next);
        self.tally.count_if(is_held, "passes ended by an open transaction");
        self.tally.count_if(report.prefixes > 1, "passes with hash prefixes");
        self.tally.count_if(self.segment_bases().len() < segments, "passes that joined segments");
        self.compare_segments();
        self.compare_batches();
        self.compare_aborted();
    }

    /// Kafka joins segments by their sizes before the pass.
    fn compare_segments(&mut self) {
        if self.has_equal_sizes {
            assert_eq!(self.segment_bases(), self.kafka.segment_bases(), "case {}: the segments", self.seed);
            self.tally.count("segment lists compared");
        }
    }

    /// Also compares the batches below the log start, because they count for the sizes of segments.
    fn compare_batches(&mut self) {
        let (seed, first, max) = (self.seed, self.segment_bases()[0], 1 + self.random.below(200_000) as usize);
        let ours = read_log(&mut self.node, (0, self.slot), first, max).expect("it can be read");
        let kafkas = self.kafka.read();
        let expected = decode(&kafkas);
        if let Some(difference) = difference(&decode(&ours), &expected) {
            panic!("case {seed}: the store differs from Kafka: {difference}");
        }
        if let Some(difference) = difference(self.model.batches_from(first), &expected) {
            panic!("case {seed}: the model differs from Kafka: {difference}");
        }
        for (ours, kafkas) in views(&ours).zip(views(&kafkas)) {
            if ours.codec() == Ok(Codec::None) {
                assert!(ours.bytes() == kafkas.bytes(), "case {seed}: the bytes of {:?}", ours.header());
                self.tally.count("batches equal byte for byte");
            }
            self.has_equal_sizes &= ours.size() == kafkas.size();
        }
        assert_eq!(self.log().size(), ours.len() as u64, "case {seed}: the size of the log");
    }

    /// Kafka lists an aborted transaction for one more pass after it has removed its last batch. We do not.
    fn compare_aborted(&mut self) {
        let has_batch = |range: &[i64; 3]| {
            let headers = self.model.batches_from(Offset(range[1])).iter().map(|batch| batch.header());
            headers.take_while(|header| header.base_offset.0 < range[2]).any(|header| header.producer_id.0 == range[0])
        };
        let kafkas = self.kafka.ask("aborted", &[]);
        let kafkas: Vec<[i64; 3]> = kafkas.as_chunks().0.iter().copied().filter(has_batch).collect();
        let ranges = self.node.cores[0].store.aborted(self.slot, self.log().log_start()..self.log().end()).into_iter();
        let ours: Vec<_> =
            ranges.map(|range| [range.producer.0, range.first.0, range.last.0]).filter(has_batch).collect();
        assert_eq!(ours, kafkas, "case {}: the aborted transactions", self.seed);
    }
}

fn views(bytes: &[u8]) -> impl Iterator<Item = BatchView<'_>> {
    Batches::new(bytes).map(|view| view.expect("a batch"))
}

//! Tests that offset commits and compaction go on in a full namespace.

use super::harness::*;
use crate::common::*;
use base::*;
use batch::BatchBuilder;
use pollux_nvme_log::*;
use std::time::Duration;

/// Kafka's defaults.
const COMPACTION: CompactionConfig =
    CompactionConfig { min_dirty_ratio: 0.5, delete_retention: Duration::from_secs(24 * 3600), ..EAGER };

struct Bench {
    node: Node,
    random: Random,
}

impl Bench {
    fn new(mib: u64) -> Bench {
        let mut random = Random::from_seed(1);
        let mut node = new_node(mib, &options(1), &mut random);
        node.turns(200);
        Bench { node, random }
    }

    fn create(&mut self, number: u128, compaction: Option<CompactionConfig>) -> LogSlot {
        let (now, config) = (self.node.now, LogConfig { compaction, ..LogConfig::default() });
        self.node.store().create(now, partition(number), 0, config).expect("created")
    }

    fn create_internal(&mut self, number: u128) -> LogSlot {
        let slot = self.create(number, Some(COMPACTION));
        self.node.store().allow_reserve(slot, ReserveUse::Whole);
        slot
    }

    /// Appends one record. It is a tombstone if `value` is `None`.
    fn append(&mut self, slot: LogSlot, key: &[u8], value: Option<&[u8]>) -> Result<Appended, AppendError> {
        let mut builder = BatchBuilder::new();
        builder.append(self.node.now.wall, Some(key), value, &[]);
        self.node.append(slot, &builder.build(), 0)
    }

    /// Fills the namespace with a log that is not compacted.
    fn fill(&mut self, slot: LogSlot) {
        for size in [200_000, 5000] {
            let bytes = batch(&mut self.random, 1, size, self.node.now.wall);
            while self.node.append(slot, &bytes, 0).is_ok() {}
        }
    }

    /// Commits all records. Returns the log that is due.
    fn survey(&mut self) -> Option<LogSlot> {
        self.node.settle();
        let (now, store) = (self.node.now, self.node.store());
        for slot in store.slots().map(|(slot, _)| slot).collect::<Vec<_>>() {
            store.record_high_watermark(now, slot, store.partition(slot).end());
        }
        let (survey, _) = survey_in_turns(&mut self.node);
        self.node.store().find(survey.dirtiest?.0)
    }

    fn clean(&mut self, slot: LogSlot) -> PassReport {
        let now = self.node.now;
        assert!(self.node.store().clean(now, slot, UNLIMITED), "the log is due");
        finish_pass(&mut self.node).expect("cleaned")
    }
}

#[test]
fn tombstones_leave_room_for_offset_commits() {
    let mut bench = Bench::new(128);
    let (offsets, table, filler) = (bench.create_internal(1), bench.create(2, Some(COMPACTION)), bench.create(3, None));
    bench.append(table, b"first", Some(b"value")).expect("appended");
    bench.fill(filler);
    let keys = (0u32..).map(|number| number.to_be_bytes().repeat(100));
    let tombstones = keys.take_while(|key| bench.append(table, key, None).is_ok()).count();
    assert!(tombstones > 1000, "only {tombstones} tombstones fit");
    for _ in 0..2000 {
        bench.append(offsets, b"group", Some(&[7; 100])).expect("an offset is committed");
    }
}

#[test]
fn all_partitions_of_the_offsets_topic_take_commits_in_a_small_namespace() {
    let mut bench = Bench::new(128);
    let slots: Vec<_> = (1..=50).map(|number| bench.create_internal(number)).collect();
    let filler = bench.create(100, None);
    bench.fill(filler);
    for round in 0..200 {
        for slot in &slots {
            let committed = bench.append(*slot, b"group", Some(&[7; 500]));
            assert!(committed.is_ok(), "{committed:?} in round {round}");
        }
        while let Some(slot) = bench.survey() {
            bench.clean(slot);
        }
        bench.fill(filler);
    }
}

#[test]
fn a_log_rests_after_a_pass_that_has_freed_nothing() {
    let mut bench = Bench::new(64);
    let (table, filler) = (bench.create_internal(1), bench.create(2, None));
    for key in 0u32..1000 {
        bench.append(table, &key.to_be_bytes(), Some(&[7; 10_000])).expect("appended");
    }
    bench.fill(filler);
    assert_eq!(bench.survey(), Some(table));
    let report = bench.clean(table);
    bench.append(table, b"new", Some(b"value")).expect("appended");
    bench.fill(filler);
    assert_eq!(bench.survey(), None, "the pass has taken {:?}", report.took);
    bench.node.now = advance(bench.node.now, 4 * report.took);
    bench.fill(filler);
    assert_eq!(bench.survey(), Some(table));
}

/// After a step, its old blocks wait for a commit. Meanwhile the core has no room for another step.
#[test]
fn offsets_are_committed_in_every_turn_of_a_pass() {
    let mut bench = Bench::new(256);
    let (offsets, table) = (bench.create_internal(1), bench.create(2, Some(COMPACTION)));
    let filler = bench.create(3, None);
    let mut keys = (0u32..).map(|number| (number % 1800).to_be_bytes());
    while bench.append(table, &keys.next().expect("endless"), Some(&[7; 100_000])).is_ok() {}
    bench.node.turns(100);
    assert_eq!(bench.survey(), Some(table));
    let now = bench.node.now;
    assert!(bench.node.store().clean(now, table, UNLIMITED));
    let mut builder = BatchBuilder::new();
    builder.append(now.wall, Some(b"group"), Some(b"offset"), &[]);
    let (commit, mode) = (builder.build(), AppendMode::Leader { epoch: LeaderEpoch(0) });
    let other = batch(&mut bench.random, 1, 500_000, now.wall);
    let report = (0..TURNS_MAX).find_map(|turn| {
        let now = bench.node.now;
        // A producer takes whatever the steps free.
        let _ = bench.node.store().append_batch(now, filler, &checked(&other), mode);
        let committed = bench.node.store().append_batch(now, offsets, &checked(&commit), mode);
        assert!(matches!(committed, Ok(_) | Err(AppendError::Pressure)), "{committed:?} in turn {turn}");
        turn_with_job(&mut bench.node);
        take_pass_result(&mut bench.node)
    });
    assert!(report.expect("the pass ends").expect("cleaned").steps > 20);
}

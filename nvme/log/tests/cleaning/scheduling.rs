//! Which log is cleaned next, and what a pass may take: time, memory, and a share of each turn.

use super::harness::*;
use crate::common::*;
use allocation_counter::measure;
use base::*;
use batch::BatchBuilder;
use nvme_device::sim::{FaultPlan, PerMillion};
use pollux_nvme_log::*;
use std::ops::Range;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// A node in which each batch gets a segment of its own.
struct Bench {
    node: Node,
}

impl Bench {
    fn new(tail_cache: usize) -> Bench {
        let mut options = options(1);
        options.store.tail_cache = tail_cache;
        Bench { node: new_node(256, &options, &mut Random::from_seed(1)) }
    }

    fn create(&mut self, number: u128, compaction: Option<CompactionConfig>) -> LogSlot {
        let (now, config) = (self.node.now, LogConfig { segment_bytes: 1, compaction, ..LogConfig::default() });
        self.node.store().create(now, partition(number), 0, config).expect("created")
    }

    /// Appends a batch with these keys. Its records are tombstones if `value` is `None`.
    fn append(&mut self, slot: LogSlot, keys: Range<u32>, value: Option<&[u8]>) {
        let mut builder = BatchBuilder::new();
        for key in keys {
            builder.append(self.node.now.wall, Some(&key.to_be_bytes()), value, &[]);
        }
        self.node.append(slot, &builder.build(), 0).expect("appended");
    }

    /// Appends so many batches of the same size, with new keys, and commits them.
    fn fill(&mut self, slot: LogSlot, batches: u32, records: u32, value_len: usize) {
        for _ in 0..batches {
            let first = self.node.store().partition(slot).end().0 as u32;
            self.append(slot, first..first + records, Some(&vec![7; value_len]));
        }
        self.commit(slot);
    }

    fn commit(&mut self, slot: LogSlot) {
        self.node.settle();
        let (now, end) = (self.node.now, self.node.store().partition(slot).end());
        self.node.store().record_high_watermark(now, slot, end);
    }

    /// Lets time pass in which the device has nothing to do.
    fn wait(&mut self, time: Duration) {
        self.node.turns(500);
        self.node.now = advance(self.node.now, time);
    }

    fn survey(&mut self) -> CleanerSurvey {
        survey_in_turns(&mut self.node).0
    }

    fn begin(&mut self, slot: LogSlot, options: PassOptions) -> bool {
        let now = self.node.now;
        self.node.store().clean(now, slot, options)
    }

    fn clean(&mut self, slot: LogSlot, options: PassOptions) -> Result<PassReport, PassError> {
        assert!(self.begin(slot, options), "the log has something to clean");
        finish_pass(&mut self.node)
    }

    /// Makes a log with so many clean and dirty segments of the same size, beside the active one.
    fn log_with(&mut self, number: u128, (clean, dirty): (u32, u32), config: CompactionConfig) -> LogSlot {
        let slot = self.create(number, Some(config));
        self.fill(slot, clean + 1, 1, 100);
        if clean > 0 {
            self.clean(slot, UNLIMITED).expect("cleaned");
        }
        self.fill(slot, dirty, 1, 100);
        slot
    }
}

#[test]
fn the_dirtiest_log_comes_first_until_none_is_due() {
    let mut bench = Bench::new(1 << 20);
    let half = CompactionConfig { min_dirty_ratio: 0.5, ..EAGER };
    bench.log_with(1, (2, 2), half);
    bench.log_with(2, (2, 6), half);
    bench.log_with(3, (0, 1), half);
    bench.log_with(4, (3, 1), EAGER);
    let not_compacted = bench.create(5, None);
    bench.fill(not_compacted, 10, 1, 100);
    for (number, ratio, max_dirty_ratio) in [(3, 1.0, 1.0), (2, 0.75, 0.75), (4, 0.25, 0.5)] {
        let dirtiest = Some((partition(number), ratio));
        assert_eq!(bench.survey(), CleanerSurvey { dirtiest, max_dirty_ratio, ..CleanerSurvey::default() });
        let slot = bench.node.store().find(partition(number)).expect("it exists");
        bench.clean(slot, UNLIMITED).expect("cleaned");
    }
    assert_eq!(bench.survey().dirtiest, None, "the ratio must be above the minimum, not equal to it");
    assert!(!bench.begin(not_compacted, UNLIMITED));
}

#[test]
fn a_log_with_nothing_to_clean_is_not_chosen_and_causes_no_requests() {
    let mut bench = Bench::new(0);
    let overdue = CompactionConfig { max_lag: Some(Duration::from_millis(1)), ..EAGER };
    let (empty, only_active) = (bench.create(1, Some(overdue)), bench.log_with(2, (0, 0), overdue));
    let (clean, uncommitted) = (bench.log_with(3, (4, 0), overdue), bench.create(4, Some(overdue)));
    (0..3).for_each(|key| bench.append(uncommitted, key..key + 1, None));
    let young = bench.log_with(5, (0, 3), CompactionConfig { min_lag: 10 * MINUTE, ..overdue });
    bench.wait(MINUTE);
    bench.wait(MINUTE);
    let requests = (bench.node.writes.len(), bench.node.background_bytes);
    assert_eq!(bench.survey(), CleanerSurvey::default());
    for slot in [empty, only_active, clean, uncommitted, young] {
        assert!(!bench.begin(slot, UNLIMITED));
    }
    bench.wait(10 * MINUTE);
    assert_eq!((bench.node.writes.len(), bench.node.background_bytes), requests);
    assert_eq!(bench.survey().dirtiest, Some((partition(5), 1.0)), "its records are old enough now");
}

#[test]
fn an_expired_tombstone_alone_is_no_reason_for_a_pass() {
    let mut bench = Bench::new(1 << 20);
    let slot = bench.create(1, Some(CompactionConfig { delete_retention: MINUTE, ..EAGER }));
    bench.append(slot, 100..101, None);
    bench.fill(slot, 2, 1, 100);
    let report = bench.clean(slot, UNLIMITED).expect("cleaned");
    assert_eq!((report.records_before, report.records_after), (2, 2));
    bench.wait(2 * MINUTE);
    assert_eq!(bench.survey(), CleanerSurvey::default());
    bench.fill(slot, 1, 1, 100);
    assert!(bench.survey().dirtiest.is_some());
    let report = bench.clean(slot, UNLIMITED).expect("cleaned");
    assert_eq!((report.records_before, report.records_after), (3, 2));
}

#[test]
fn a_wall_clock_that_jumps_ahead_removes_no_tombstone() {
    let mut bench = Bench::new(1 << 20);
    let slot = bench.create(1, Some(CompactionConfig { delete_retention: 10 * MINUTE, ..EAGER }));
    bench.append(slot, 100..101, None);
    bench.fill(slot, 1, 1, 100);
    bench.clean(slot, UNLIMITED).expect("cleaned");
    bench.node.now.wall.0 += 86_400_000;
    bench.fill(slot, 1, 1, 100);
    let report = bench.clean(slot, UNLIMITED).expect("cleaned");
    assert_eq!(report.records_after, report.records_before);
}

#[test]
fn an_overdue_log_is_due_whatever_its_ratio() {
    let mut bench = Bench::new(1 << 20);
    let slot = bench.log_with(1, (3, 1), CompactionConfig { min_dirty_ratio: 0.9, max_lag: Some(MINUTE), ..EAGER });
    bench.wait(MINUTE - Duration::from_secs(5));
    assert_eq!(bench.survey().dirtiest, None);
    bench.wait(Duration::from_secs(5));
    assert_eq!(bench.survey().dirtiest, Some((partition(1), 0.25)));
    bench.clean(slot, UNLIMITED).expect("cleaned");
    assert_eq!(bench.survey().dirtiest, None);
}

#[test]
fn an_uncleanable_log_is_counted_and_tried_again_ever_more_rarely() {
    let mut bench = Bench::new(0);
    let damaged = bench.create(1, Some(EAGER));
    bench.fill(damaged, 40, 1, 50_000);
    bench.node.turns(500);
    bench.node.disk.set_faults(FaultPlan { read_error: PerMillion::ALWAYS, ..FaultPlan::none() });
    let (now, size) = (bench.node.now.wall, bench.node.store().partition(damaged).size());
    let uncleanable_bytes = bench.node.store().partition(damaged).cleanable(now).expect("compacted").dirty_bytes;
    let waiting = CleanerSurvey { uncleanable_partitions: 1, uncleanable_bytes, ..CleanerSurvey::default() };
    for minutes in [1, 2, 4, 8, 16, 32, 60, 60] {
        let error = bench.clean(damaged, UNLIMITED).expect_err("no read succeeds");
        assert!(matches!(error, PassError::Unreadable { .. }) && error.to_string().contains("pollux check"), "{error}");
        bench.wait(minutes * MINUTE - Duration::from_secs(5));
        assert_eq!(bench.survey(), waiting, "shortly before {minutes} minutes");
        bench.wait(Duration::from_secs(5));
        assert_eq!(bench.survey(), CleanerSurvey { dirtiest: Some((partition(1), 1.0)), ..waiting });
    }
    assert_eq!(bench.node.store().partition(damaged).size(), size);
    bench.node.disk.set_faults(FaultPlan::none());
    bench.clean(damaged, UNLIMITED).expect("the device works again");
    assert_eq!(bench.survey(), CleanerSurvey::default());
}

#[test]
fn a_pass_that_found_no_space_is_tried_again_soon_after_space_is_free() {
    let mut bench = Bench::new(0);
    let (slot, ballast) = (bench.create(1, Some(EAGER)), bench.create(2, None));
    bench.fill(slot, 120, 1, 500_000);
    // No space is kept for the cleaner while no log is compacted.
    let config = LogConfig { segment_bytes: 1, compaction: Some(EAGER), ..LogConfig::default() };
    bench.node.store().configure(slot, LogConfig::default()).expect("it exists");
    bench.survey();
    // A small step would fit into the reserve of the internal topics.
    bench.node.store().allow_reserve(ballast, ReserveUse::Whole);
    for len in [500_000, 10_000] {
        let batch = BatchBuilder::new().append(bench.node.now.wall, None, Some(&vec![7; len]), &[]).build();
        while bench.node.append(ballast, &batch, 0) != Err(AppendError::Full) {}
    }
    bench.node.store().configure(slot, config).expect("it exists");
    for _ in 0..3 {
        let began = bench.node.now.monotonic;
        assert_eq!(bench.clean(slot, UNLIMITED), Err(PassError::NoSpace));
        let pause = (10 * bench.node.now.monotonic.since(began)).max(Duration::from_secs(1));
        assert!(pause < MINUTE && bench.survey().dirtiest.is_none());
        bench.wait(pause);
        assert!(bench.survey().dirtiest.is_some());
    }
    bench.node.store().delete(ballast).expect("deleted");
    bench.wait(Duration::from_secs(1));
    bench.node.turns(500);
    bench.clean(slot, UNLIMITED).expect("the first attempt finds the free space");
}

#[test]
fn copies_that_wait_for_readers_do_not_fill_the_namespace() {
    let mut bench = Bench::new(0);
    let slot = bench.create(1, Some(EAGER));
    bench.fill(slot, 20, 1, 500_000);
    let mut passes = 0;
    while bench.survey().dirtiest.is_some() {
        bench.clean(slot, UNLIMITED).expect("there is space");
        bench.fill(slot, 1, 1, 100);
        let end = bench.node.store().partition(slot).end();
        bench.node.read_all(0, slot, end, 1 << 20);
        passes += 1;
    }
    assert!((2..=3).contains(&passes), "{passes} copies of 10 MB in 256 MiB");
    bench.wait(MINUTE);
    bench.node.turn();
    assert!(bench.survey().dirtiest.is_some(), "no reader needs the copies any more");
}

#[test]
fn appended_records_that_wait_for_readers_do_not_hold_up_a_pass() {
    let mut bench = Bench::new(0);
    let slot = bench.log_with(1, (1, 0), EAGER);
    // These records take more than 1/16 of the namespace.
    bench.fill(slot, 40, 1, 500_000);
    let end = bench.node.store().partition(slot).end();
    bench.node.read_all(0, slot, end, 1 << 20);
    let report = bench.clean(slot, UNLIMITED).expect("there is space");
    assert!(report.took < MINUTE / 2, "the readers' time is not over");
    bench.fill(slot, 1, 1, 100);
    assert!(bench.survey().dirtiest.is_some());
}

#[test]
fn a_damaged_block_is_not_copied_and_does_not_hold_up_other_logs() {
    let mut bench = Bench::new(0);
    let damaged = bench.create(1, Some(EAGER));
    bench.fill(damaged, 40, 1, 50_000);
    bench.log_with(2, (3, 1), EAGER);
    let first =
        bench.node.store().partition(damaged).extents().next().expect("it has records").state().blocks.range_at(1, 1);
    bench.node.disk.flip_bit(first, &mut Random::from_seed(2)).expect("the block has data");
    assert_eq!(bench.clean(damaged, UNLIMITED), Err(PassError::Unreadable { from: Offset(0), error: None }));
    let survey = bench.survey();
    assert_eq!((survey.dirtiest, survey.uncleanable_partitions), (Some((partition(2), 0.25)), 1));
    bench.node.store().delete(damaged).expect("deleted");
    assert_eq!(bench.survey().uncleanable_partitions, 0);
}

#[test]
fn a_pass_keeps_to_its_limit_at_every_moment_and_uses_it() {
    for rate in [100 << 10, 10 * MIB] {
        let mut bench = Bench::new(0);
        let slot = bench.create(1, Some(EAGER));
        bench.fill(slot, if rate < MIB { 4 } else { 60 }, 50, 1000);
        bench.node.store().checkpoint();
        bench.wait(MINUTE);
        let (began, before) = (bench.node.now.monotonic, bench.node.background_bytes);
        assert!(bench.begin(slot, PassOptions { bytes_per_second: Some(rate), ..UNLIMITED }));
        let report = loop {
            turn_with_job(&mut bench.node);
            let allowed = bench.node.now.monotonic.since(began).as_secs_f64() * rate as f64;
            // A request is paid for afterwards.
            assert!((bench.node.background_bytes - before) as f64 <= allowed + (128 << 10) as f64, "at {rate} B/s");
            if let Some(result) = take_pass_result(&mut bench.node) {
                break result.expect("cleaned");
            }
        };
        assert!(report.io_bytes >= 2 * report.bytes_before + report.bytes_after, "{report:?}");
        let share = report.io_bytes as f64 / report.took.as_secs_f64() / rate as f64;
        assert!((0.9..=1.01).contains(&share), "the pass ran at {share} of {rate} B/s");
    }
}

#[test]
fn a_new_limit_applies_to_the_pass_under_way() {
    let mut bench = Bench::new(0);
    let slot = bench.create(1, Some(EAGER));
    bench.fill(slot, 20, 50, 1000);
    assert!(bench.begin(slot, PassOptions { bytes_per_second: Some(1), ..UNLIMITED }));
    (0..2000).for_each(|_| turn_with_job(&mut bench.node));
    assert_eq!(bench.node.store().pass_phase(), Some(PassPhase::Mapping));
    bench.node.store().limit_cleaning(Some(100 * MIB));
    assert!(finish_pass(&mut bench.node).expect("cleaned").took < Duration::from_secs(1));
}

/// What a pass has taken.
#[derive(Debug, Default)]
struct Usage {
    /// The most bytes of the heap that the store and its jobs held together, and what they hold at the end.
    heap_max: i64,
    heap: i64,
    /// The most bytes that one turn has allocated, and given to the device.
    allocated_in_a_turn: u64,
    requested_in_a_turn: u64,
}

impl Usage {
    /// Returns the bytes that `work` has allocated.
    fn add(&mut self, work: impl FnOnce()) -> u64 {
        let allocations = measure(work);
        self.heap_max = self.heap_max.max(self.heap + allocations.bytes_max as i64);
        self.heap += allocations.bytes_current;
        allocations.bytes_total
    }

    /// Runs a pass. The second half of a turn does not count, because the simulated device stores its blocks then.
    fn of_pass(bench: &mut Bench, slot: LogSlot, options: PassOptions) -> (PassReport, Usage) {
        let mut usage = Usage::default();
        usage.allocated_in_a_turn = usage.add(|| assert!(bench.begin(slot, options)));
        let node = &mut bench.node;
        loop {
            let before = node.background_bytes;
            usage.allocated_in_a_turn = usage.add(|| node.submit_requests()).max(usage.allocated_in_a_turn);
            usage.requested_in_a_turn = usage.requested_in_a_turn.max(node.background_bytes - before);
            node.complete_requests();
            if let Some(mut job) = node.store().take_cleaner_job() {
                usage.add(|| job.run());
                node.store().on_cleaner_job(job);
            }
            if let Some(result) = take_pass_result(node) {
                return (result.expect("cleaned"), usage);
            }
        }
    }
}

#[test]
fn the_keys_take_no_more_than_the_budget_and_24_bytes_each() {
    const KEYS: usize = 400_000;
    /// The batches that wait for a job, are in one, or wait to be written.
    const BUFFERS: usize = 3 << 20;
    for (map_bytes, prefixes) in [(KEYS * 24, 1..=1), (KEYS * 6, 4..=5)] {
        let mut bench = Bench::new(0);
        let slot = bench.create(1, Some(EAGER));
        bench.fill(slot, 101, KEYS as u32 / 100, 0);
        let (report, usage) = Usage::of_pass(&mut bench, slot, PassOptions { map_bytes, ..UNLIMITED });
        assert!(report.records_after == KEYS as u64 && prefixes.contains(&report.prefixes), "{report:?}");
        assert!(report.map_bytes <= map_bytes, "{report:?}");
        assert!((report.map_bytes..=map_bytes + BUFFERS).contains(&(usage.heap_max as usize)), "{usage:?}");
        assert!(usage.heap < 64 << 10, "the pass gives its memory back: {usage:?}");
    }
}

#[test]
fn a_turn_moves_few_bytes_whether_the_log_is_in_memory_or_on_the_device() {
    for tail_cache in [0, 32 << 20] {
        let mut bench = Bench::new(tail_cache);
        let slot = bench.create(1, Some(EAGER));
        bench.fill(slot, 12, 900, 1000);
        bench.node.store().checkpoint();
        bench.wait(Duration::from_millis(100));
        let (report, usage) = Usage::of_pass(&mut bench, slot, UNLIMITED);
        assert!(report.bytes_after > 9 * MIB, "{report:?}");
        assert!(usage.allocated_in_a_turn <= 400 << 10 && usage.requested_in_a_turn <= 384 << 10, "{usage:?}");
    }
}

#[test]
fn a_survey_of_many_segments_takes_several_turns_and_misses_no_log() {
    let mut bench = Bench::new(1 << 20);
    // With a lag, the survey looks at each dirty segment.
    let never = CompactionConfig { min_dirty_ratio: 1.0, max_lag: Some(1000 * MINUTE), ..EAGER };
    for number in 0..20 {
        bench.log_with(number, (0, 300), if number == 19 { EAGER } else { never });
    }
    let (survey, turns) = survey_in_turns(&mut bench.node);
    assert!(survey.dirtiest == Some((partition(19), 1.0)) && turns >= 3, "{survey:?} after {turns} turns");
}

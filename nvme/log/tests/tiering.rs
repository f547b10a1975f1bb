//! Tests of logs whose older records are in an object store. `simulation/tiered.rs` adds crashes at random steps.

use crate::common::*;
use crate::limits::{Bench, COMPACT_ALL};
use base::*;
use batch::BatchBuilder;
use nvme_format::blob::GivenUp;
use pollux_nvme_log::*;
use std::time::Duration;

const WINDOW: usize = 256 << 10;

pub fn copying(segment_bytes: u64) -> LogConfig {
    LogConfig { segment_bytes, deletes: true, tiering: Tiering::Copying, ..LogConfig::default() }
}

/// A producer of a log that continues at `at`. Its transaction begins at the offset `id`.
pub fn inherited_producer(id: i64, at: i64, is_in_transaction: bool) -> ProducerState {
    ProducerState {
        id: ProducerId(id),
        epoch: ProducerEpoch(0),
        coordinator_epoch: 2,
        last_timestamp: START.wall,
        last_offset: Offset(at - 1),
        transaction: is_in_transaction.then_some(Offset(id)),
        batches: Default::default(),
    }
}

impl Bench {
    fn log(&self, slot: LogSlot) -> &Partition {
        self.node.cores[0].store.partition(slot)
    }

    fn rolled(&self, slot: LogSlot) -> Vec<RolledSegment> {
        self.log(slot).untiered_segments().collect()
    }

    /// Writes the offsets 0 to 34, with ten in a segment. A leader epoch has five.
    fn write_35(&mut self, value: usize) -> LogSlot {
        let bytes = batch(&mut self.random, 1, value, START.wall);
        let slot = self.node.create(1, copying(10 * bytes.len() as u64));
        (0..35).for_each(|offset| _ = self.node.append(slot, &bytes, offset / 5).expect("appended"));
        self.commit(slot);
        slot
    }

    /// Runs a retention for which all records are too old. Returns the log start and the local start.
    fn expire(&mut self, slot: LogSlot, tiering: Tiering) -> [i64; 2] {
        self.retain(slot, LogConfig { retention_age: Some(Duration::ZERO), tiering, ..copying(1 << 20) })
    }

    fn retain(&mut self, slot: LogSlot, config: LogConfig) -> [i64; 2] {
        self.node.store().configure(slot, config).expect("it exists");
        self.node.now = advance(self.node.now, Duration::from_secs(301));
        self.node.turns(200);
        [self.log(slot).log_start().0, self.log(slot).local_start().0]
    }

    fn copy_all(&mut self, slot: LogSlot) -> Result<Vec<u8>, ReadError> {
        let copies = self.rolled(slot).into_iter().map(|segment| self.node.segment_bytes(0, slot, &segment, WINDOW));
        Ok(copies.collect::<Result<Vec<_>, _>>()?.concat())
    }
}

#[test]
fn local_retention_deletes_only_copied_segments_and_then_rolls() {
    let mut bench = Bench::new(64);
    let slot = bench.write_35(100);
    let size = bench.log(slot).size() / 35;
    assert_eq!(bench.expire(slot, Tiering::Copying), [0, 0]);
    bench.node.store().set_tiered_end(slot, Offset(25));
    assert_eq!(
        bench.log(slot).untiered(),
        Untiered { base: Offset(20), bytes: 15 * size, rolled_count: 1, rolled_bytes: 10 * size }
    );
    assert_eq!(bench.retain(slot, LogConfig { retention_bytes: Some(20 * size), ..copying(1 << 20) }), [0, 10]);
    assert_eq!(bench.expire(slot, Tiering::Copying), [0, 20]);
    let now = bench.node.now;
    assert!(matches!(bench.node.store().locate(now, slot, Offset(19), Offset(35), 1), Located::OutOfRange));
    assert_eq!(bench.node.store().locate_time(slot, WallMillis(0)), Ok(Some(Offset(20))));
    assert_eq!(bench.node.store().truncate(now, slot, Offset(19)), Err(ChangeError::OutOfRange));
    bench.node.store().set_tiered_end(slot, Offset(30));
    assert_eq!(bench.expire(slot, Tiering::Copying), [0, 30]);
    assert!(bench.log(slot).rolled_segment(Offset(30)..Offset(35)).is_some());
    bench.node.store().set_tiered_end(slot, Offset(35));
    assert_eq!(bench.expire(slot, Tiering::Copying), [0, 35]);
    assert_eq!((bench.log(slot).size(), bench.log(slot).epochs().starts().len()), (0, 7));
}

#[test]
fn only_known_settings_give_up_the_remote_records() {
    let mut bench = Bench::new(64);
    let slot = bench.write_35(100);
    bench.node.store().set_tiered_end(slot, Offset(20));
    bench.expire(slot, Tiering::Copying);
    let (mut bench, slot) = bench.crash();
    bench.commit(slot);
    assert_eq!(bench.expire(slot, Tiering::Unknown), [0, 20]);
    assert_eq!(bench.retain(slot, LogConfig { tiering: Tiering::ReadOnly, ..copying(1) }), [0, 20]);
    bench.node.store().configure(slot, LogConfig { tiering: Tiering::Off, ..copying(1) }).expect("it exists");
    assert_eq!(bench.retain(slot, copying(1)), [20, 20], "tiering was off for less than a turn");
    assert_eq!(bench.expire(slot, Tiering::ReadOnly), [35, 35]);
}

#[test]
fn a_truncation_ends_a_read_and_forgets_the_tiered_end() {
    let mut bench = Bench::new(64);
    let slot = bench.write_35(100);
    let last = bench.rolled(slot)[2];
    let beyond = SegmentRequest::Bytes { position: last.bytes - 1, length: 2 };
    assert_eq!(bench.node.ask_segment(0, slot, &last, &[beyond]).err(), Some(ReadError::Gone));
    bench.node.store().set_tiered_end(slot, Offset(30));
    bench.node.store().set_tiered_end(slot, Offset(36));
    assert!(bench.truncate(slot, Offset(31)) && bench.log(slot).tiered_end() == Some(Offset(30)));
    assert!(bench.truncate(slot, Offset(29)) && bench.log(slot).tiered_end().is_none());
    assert_eq!(bench.node.segment_bytes(0, slot, &last, WINDOW), Err(ReadError::Gone));
}

#[test]
fn the_durable_log_start_survives_a_power_cut_of_the_cache() {
    let mut options = options(1);
    options.store.durability = Durability::Cache;
    options.store.cache_flush_interval = Duration::from_secs(3600);
    let mut bench = Bench::with(64, &options);
    let slot = bench.write_35(10_000);
    bench.node.store().set_log_start(slot, Offset(15)).expect("moved");
    bench.until("the flush", |node| (node.store().partition(slot).durable_log_start() == Offset(15)).then_some(()));
    let (bench, slot) = bench.crash();
    assert_eq!((bench.log(slot).log_start(), bench.rolled(slot)[0].base), (Offset(15), Offset(10)));
}

#[test]
fn a_copy_reads_each_block_about_once_and_fills_no_cache() {
    let mut bench = Bench::new(128);
    bench.write_35(300_000);
    bench.checkpoint();
    let (mut bench, slot) = bench.crash();
    let copy = bench.copy_all(slot).expect("copied");
    let len = copy.len() as u64;
    assert!(bench.node.background_bytes >= len && bench.node.read_bytes < len + len / 16, "{}", bench.node.read_bytes);
    assert!(copy == bench.node.read_all(0, slot, Offset(30), WINDOW));
    assert!(bench.node.read_bytes >= 2 * len);
}

#[test]
fn a_copy_fails_at_damage_and_skips_what_was_given_up() {
    let mut bench = Bench::new(64);
    bench.write_35(30_000);
    let (mut bench, slot) = bench.crash();
    let mut whole = bench.copy_all(slot).expect("copied");
    let size = whole.len() / 30;
    let extent = bench.log(slot).extents().next().expect("an extent").state().clone();
    bench.node.disk.flip_bit(extent.blocks.range_at(10, 1), &mut bench.random).expect("flipped");
    assert_eq!(bench.copy_all(slot).err(), Some(ReadError::Corrupt));
    let lost = GivenUp { from: size as u32, to: 2 * size as u32, first: Offset(1), next: Offset(2) };
    bench.node.store().give_up(slot, extent.tenancy, &[lost]).expect("given up");
    whole.drain(size..2 * size);
    assert!(bench.copy_all(slot) == Ok(whole));
}

#[test]
fn a_formerly_compacted_log_is_copied_and_deleted() {
    let mut bench = Bench::new(64);
    let config = LogConfig { segment_bytes: 50_000, compaction: Some(COMPACT_ALL), ..LogConfig::default() };
    let slot = bench.node.create(1, config);
    for offset in 0..400u32 {
        let mut builder = BatchBuilder::new();
        builder.append(START.wall, Some(&(offset / 2).to_le_bytes()), Some(&[7; 2000]), &[]);
        bench.node.append(slot, &builder.build(), 0).expect("appended");
        if offset == 300 {
            bench.clean(slot);
        }
    }
    bench.commit(slot);
    assert_eq!(bench.expire(slot, Tiering::Copying), [0, 0]);
    let rolled = bench.rolled(slot);
    assert_eq!(bench.log(slot).untiered().rolled_count, rolled.len() as u64);
    let all = bench.node.read_all(0, slot, rolled[rolled.len() - 1].end, WINDOW);
    assert!(all.len() < 600_000 && bench.copy_all(slot) == Ok(all));
    for segment in rolled {
        bench.node.store().set_tiered_end(slot, segment.end);
        assert_eq!(bench.expire(slot, Tiering::Copying), [0, segment.end.0]);
    }
}

#[test]
fn the_state_of_a_segment_comes_from_pages_while_appends_go_on() {
    const PRODUCERS: i64 = 3000;
    let mut bench = Bench::new(256);
    let slot = bench.node.create(1, copying(300_000));
    for sequence in 0..4 {
        (0..PRODUCERS).for_each(|id| _ = bench.produce(slot, id, sequence, true).expect("appended"));
        (0..PRODUCERS).for_each(|id| _ = bench.node.append(slot, &marker(id, 0, false, START.wall), 0).expect("ended"));
    }
    bench.checkpoint();
    let (mut bench, slot) = bench.crash();
    let all = bench.node.aborted(0, slot, Offset::ZERO..Offset(8 * PRODUCERS));
    let rolled = bench.rolled(slot);
    for segment in rolled.iter().rev() {
        let first_page = SegmentRequest::Producers { from: ProducerId(0), count_max: 1 };
        bench.node.ask_segment(0, slot, segment, &[first_page]).expect("read");
        (0..PRODUCERS).step_by(5).for_each(|id| _ = bench.produce(slot, id, 4, false).expect("appended"));
        let (producers, aborted) = bench.node.segment_state(0, slot, segment, 512);
        let last_of = |id: i64| id + (segment.end.0 - 1 - id) / PRODUCERS * PRODUCERS;
        assert!(producers.iter().map(|state| state.last_offset.0).eq((0..PRODUCERS).map(last_of)));
        assert!(aborted.iter().eq(all.iter().filter(|range| (segment.base..segment.end).contains(&range.last))));
    }
    let border = rolled[0].end;
    bench.commit(slot);
    bench.retain(slot, copying(300_000));
    bench.node.store().set_tiered_end(slot, border);
    assert_eq!(bench.expire(slot, Tiering::Copying), [0, border.0]);
    let (mut bench, slot) = bench.crash();
    let across = bench.node.aborted(0, slot, Offset(0)..Offset(2000));
    assert!(!across.is_empty() && across.iter().eq(all.iter().filter(|it| it.first.0 < 2000 && it.last >= border)));
}

#[test]
fn a_full_namespace_evicts_copied_segments_and_no_others() {
    // Segments of the second size roll only because space is short.
    for segment_bytes in [1 << 20, 1 << 30] {
        let mut bench = Bench::new(64);
        let slot = bench.node.create(1, copying(segment_bytes));
        let bytes = batch(&mut bench.random, 1, 100_000, START.wall);
        for _ in 0..1500 {
            bench.node.append(slot, &bytes, 0).expect("no producer is refused");
            bench.commit(slot);
            bench.rolled(slot).iter().for_each(|segment| bench.node.store().set_tiered_end(slot, segment.end));
            bench.node.now =
                advance(bench.node.now, Duration::from_millis(if segment_bytes > 1 << 20 { 40 } else { 1 }));
        }
        assert!(bench.node.cores[0].events.iter().any(|event| matches!(event, LogEvent::Evicted { .. })));
        assert!(segment_bytes > 1 << 20 || bench.log(slot).size() > 24 << 20, "the newer segments stay");
        for _ in 0..20 {
            while bench.node.append(slot, &bytes, 0).is_ok() {}
            bench.commit(slot);
            bench.node.turns(600);
        }
        assert_eq!(Some(bench.log(slot).local_start()), bench.log(slot).tiered_end());
        assert_eq!(bench.log(slot).log_start(), Offset::ZERO);
    }
}

#[test]
fn many_small_logs_make_room_as_soon_as_they_are_copied() {
    let mut bench = Bench::new(64);
    let slots: Vec<LogSlot> = (1..=100).map(|number| bench.node.create(number, copying(1 << 30))).collect();
    let bytes = batch(&mut bench.random, 1, 50_000, START.wall);
    let pass_seconds = |bench: &mut Bench, seconds: u32| {
        for _ in 0..10 * seconds {
            bench.node.now = advance(bench.node.now, Duration::from_millis(100));
            bench.node.turns(10);
        }
    };
    for slot in slots.iter().cycle() {
        if bench.node.append(*slot, &bytes, 0).is_err() {
            break;
        }
        bench.commit(*slot);
    }
    pass_seconds(&mut bench, 10);
    for &slot in &slots {
        let log = bench.log(slot);
        assert!(log.size() < 1 << 20 && log.local_start() == Offset::ZERO && log.evictable_bytes() == 0);
        let [segment] = bench.rolled(slot)[..] else { panic!("each log rolls once") };
        bench.node.store().set_tiered_end(slot, segment.end);
        assert_eq!(bench.log(slot).evictable_bytes(), segment.bytes);
    }
    pass_seconds(&mut bench, 10);
    slots.iter().for_each(|slot| _ = bench.node.append(*slot, &bytes, 0).expect("there is room again"));
}

#[test]
fn large_active_segments_of_replicated_logs_roll_while_space_is_plenty() {
    let mut bench = Bench::new(64);
    let [busy, quiet, alone] = [1, 2, 3].map(|number| bench.node.create(number, copying(1 << 30)));
    for _ in 0..100 {
        for (slot, value) in [(quiet, 10_000), (busy, 100_000), (alone, 100_000)] {
            bench.node.append(slot, &batch(&mut bench.random, 1, value, START.wall), 0).expect("appended");
            bound_active_segment(bench.node.store(), slot, slot != alone);
            bench.commit(slot);
        }
    }
    assert!(!bench.node.store().is_space_short());
    assert_eq!([busy, quiet, alone].map(|slot| bench.rolled(slot).len()), [1, 0, 0]);
    assert!((7 << 20..8 << 20).contains(&bench.rolled(busy)[0].bytes));
}

#[test]
fn timestamps_in_the_future_prolong_only_the_total_retention() {
    let mut bench = Bench::new(64);
    let bytes = batch(&mut bench.random, 1, 100, WallMillis(START.wall.0 + 86_400_000));
    let slot = bench.node.create(1, copying(1));
    (0..3).for_each(|_| _ = bench.node.append(slot, &bytes, 0).expect("appended"));
    bench.commit(slot);
    let config = LogConfig { retention_age: Some(Duration::from_secs(400)), ..copying(1) };
    bench.node.store().set_tiered_end(slot, Offset(1));
    assert_eq!(bench.retain(slot, config), [0, 0], "the local retention has not passed");
    assert_eq!(bench.expire(slot, Tiering::Copying), [0, 1]);
    assert_eq!(bench.expire(slot, Tiering::ReadOnly), [0, 1]);
    let expired = bench.node.cores[0].events.iter().filter_map(|event| match event {
        LogEvent::Expired { records, .. } => Some(records),
        _ => None,
    });
    let first = ExpiredRecords { offsets: Offset(0)..Offset(1), bytes: bytes.len() as u64, stay_remote: true };
    assert!(expired.eq([&first]));
}

fn state_of(producers: i64) -> RestartState {
    let epochs =
        [(1, 0), (8, 70), (9, 9001)].map(|(epoch, at)| EpochStart { epoch: LeaderEpoch(epoch), offset: Offset(at) });
    let mut state = RestartState::new(Offset(5), Offset(9000), epochs);
    (0..producers).for_each(|id| state.add_producer(inherited_producer(id, 9000, true)));
    state
}

#[test]
fn a_crash_in_any_turn_of_a_restart_leaves_the_old_log_or_the_whole_state() {
    for producers in [10, 3000] {
        let mut old_logs = 0;
        let is_ended = (0..1000).any(|turns| {
            let mut bench = Bench::new(64);
            let slot = bench.write_35(1000);
            let old = bench.node.read_all(0, slot, Offset(35), WINDOW);
            let mut state = state_of(producers);
            bench.until("the wait for space", |node| node.cores[0].store.restart_with(node.now, slot, &mut state).ok());
            bench.node.turns(turns);
            let is_durable = bench.log(slot).is_durable();
            let (disk, mut now) = bench.node.kill();
            disk.power_loss(&mut bench.random);
            bench.node = open(&disk, &options(1), &mut bench.random, &mut now);
            let slot = bench.node.store().find(partition(1)).expect("recovered");
            let log = bench.log(slot);
            if log.end() == Offset(35) {
                assert!(!is_durable && bench.node.read_all(0, slot, Offset(35), WINDOW) == old);
                old_logs += 1;
            } else {
                assert_eq!([log.log_start(), log.local_start(), log.end()], [5, 9000, 9000].map(Offset));
                assert!(log.epochs().starts().iter().map(|start| start.offset.0).eq([5, 70]));
                assert_eq!(log.producers().open_count() as i64, producers);
            }
            is_durable
        });
        assert!(is_ended && old_logs > 0);
    }
}

#[test]
fn a_state_without_room_is_refused() {
    let mut bench = Bench::new(64);
    let slot = bench.write_35(100);
    bench.fill();
    let mut state = state_of(40_000);
    let result = bench.until("the wait for space", |node| {
        Some(node.cores[0].store.restart_with(node.now, slot, &mut state))
            .filter(|it| *it != Err(ChangeError::Pressure))
    });
    assert_eq!((result, bench.log(slot).end()), (Err(ChangeError::Full), Offset(35)));
}

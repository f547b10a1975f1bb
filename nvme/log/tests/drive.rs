//! Commits on one core beside background work on three others, on a drive with one queue
//! (nvme/CACHES.md#background-io).

use crate::common::*;
use base::*;
use batch::BatchBuilder;
use nvme_device::sim::{OneQueue, SimDisk, SimOptions};
use pollux_nvme_log::*;
use std::time::Duration;

const MIB: usize = 1 << 20;
const COMMITS: usize = 400;
const PAUSE_MICROS_MAX: u64 = 300;
const BYTES_PER_SECOND: u64 = 2_000_000_000;
const LEADER: AppendMode = AppendMode::Leader { epoch: LeaderEpoch(0) };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Background {
    Nothing,
    Backlog,
    Scrub,
    Cleaner,
    CatchUp,
}

/// The work of one core on its log.
struct Worker {
    slot: LogSlot,
    next_read: Offset,
    reads: usize,
}

impl Worker {
    fn go_on(&mut self, work: Background, core: &mut Core, now: Now, large: &[u8]) {
        let (store, slot) = (&mut core.store, self.slot);
        let (end, durable_end) = (store.partition(slot).end(), store.partition(slot).durable_end());
        self.reads -= core.events.drain(..).filter(|event| matches!(event, LogEvent::ReadDone { .. })).count();
        match work {
            Background::Backlog if self.reads == 0 => match store.locate(now, slot, self.next_read, end, 2 * MIB) {
                Located::NeedsRead(plan) => {
                    store.read(plan);
                    self.reads += 1;
                }
                Located::Found(parts, span) => {
                    let stretches = parts.into_iter().filter_map(|part| match part {
                        Part::Device(stretch) => Some(stretch),
                        Part::Memory(_) => None,
                    });
                    for stretch in stretches {
                        store.read_leased(stretch);
                        self.reads += 1;
                    }
                    self.next_read = if span.next.0 < end.0 / 2 { span.next } else { Offset(0) };
                }
                other => panic!("{other:?}"),
            },
            Background::Cleaner => {
                let options =
                    PassOptions { map_bytes: MIB, load_factor: 0.9, bytes_per_second: None, inflate_max: MIB };
                store.clean(now, slot, options);
                if let Some(mut job) = store.take_cleaner_job() {
                    job.run();
                    store.on_cleaner_job(job);
                }
            }
            Background::CatchUp if end == durable_end => {
                store.mark_replicated(slot, true);
                store.append_batch(now, slot, &checked(&stamped(large, end, 0)), AppendMode::Follower).unwrap();
            }
            _ => {}
        }
    }
}

fn keyed(first_key: u32, records: u32, at: WallMillis) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    for key in first_key..first_key + records {
        builder.append(at, Some(&key.to_be_bytes()), Some(&[7; 4000]), &[]);
    }
    builder.build()
}

/// Returns the p99 of the commits, and the bytes that the drive has moved in a second.
fn run(work: Background, volatile_write_cache: bool) -> (Duration, u64) {
    let (mut random, mut now) = (Random::from_seed(1), START);
    let one_queue = Some(OneQueue { bytes_per_second: BYTES_PER_SECOND, trim: Duration::from_micros(500) });
    let disk_options = SimOptions { one_queue, volatile_write_cache, ..SimOptions::new(1 << 20) };
    let disk = SimDisk::new(disk_options, Random::from_seed(2));
    format(&disk, 4, 0, &mut random, &mut now);
    let mut options = options(4);
    options.store = StoreOptions { tail_cache: MIB, read_cache: 4 * MIB, ..options.store };
    if work == Background::Scrub {
        options.store.scrub_interval = Duration::from_millis(1);
        options.store.scrub_bytes_per_second = BYTES_PER_SECOND;
    }
    let mut node = open(&disk, &options, &mut random, &mut now);
    let slot = node.create(0, LogConfig::default());
    let compaction = (work == Background::Cleaner).then_some(CompactionConfig {
        min_dirty_ratio: 0.0,
        min_lag: Duration::ZERO,
        max_lag: None,
        delete_retention: Duration::ZERO,
    });
    let mut workers = Vec::new();
    for core in 1..4 {
        let config = LogConfig { compaction, segment_bytes: 4 * MIB as u64, ..LogConfig::default() };
        let slot = node.cores[core].store.create(now, partition(core as u128), 0, config).unwrap();
        for number in (0..64).take_while(|_| !matches!(work, Background::Nothing | Background::CatchUp)) {
            // Each batch replaces one record of the batch before, so the cleaner rewrites all.
            let batch = keyed(number * 63, 64, now.wall);
            while node.cores[core].store.append_batch(node.now, slot, &checked(&batch), LEADER).is_err() {
                node.turn();
            }
            node.settle_appends();
        }
        let store = &mut node.cores[core].store;
        store.record_high_watermark(node.now, slot, store.partition(slot).end());
        workers.push(Worker { slot, next_read: Offset(0), reads: 0 });
    }
    let (small, large) = (batch(&mut random, 1, 1000, now.wall), keyed(0, 250, now.wall));
    // The first commits tell the other cores that clients are there.
    for _ in 0..20 {
        node.append(slot, &small, 0).unwrap();
        node.settle_appends();
    }
    let (began, bytes_before) = (node.now.monotonic, node.moved_bytes);
    let (mut times, mut sent, mut next) = (Vec::new(), None, began);
    while times.len() < COMMITS {
        for (worker, core) in workers.iter_mut().zip(&mut node.cores[1..]) {
            worker.go_on(work, core, node.now, &large);
        }
        if sent.is_none() && next <= node.now.monotonic {
            sent = Some(node.now.monotonic);
            node.append(slot, &small, 0).unwrap();
        }
        node.turn();
        let log = node.cores[0].store.partition(slot);
        if let Some(sent) = sent.take_if(|_| log.durable_end() == log.end()) {
            times.push(node.now.monotonic.since(sent));
            next = node.now.monotonic + Duration::from_micros(1 + random.below(PAUSE_MICROS_MAX));
            node.wakes_at = Some(next);
        }
    }
    times.sort_unstable();
    let rate = (node.moved_bytes - bytes_before) as f64 / node.now.monotonic.since(began).as_secs_f64();
    (times[COMMITS * 99 / 100], rate as u64)
}

impl Node {
    /// Unlike `settle`, this does not wait for background work.
    fn settle_appends(&mut self) {
        let is_durable = |Core { store, .. }: &Core| {
            store.slots().all(|(slot, _)| store.partition(slot).durable_end() == store.partition(slot).end())
        };
        while !self.cores.iter().all(is_durable) {
            self.turn();
        }
    }
}

fn assert_commits_go_first(volatile_write_cache: bool) {
    let (alone, own_rate) = run(Background::Nothing, volatile_write_cache);
    let kinds = [Background::Backlog, Background::Scrub, Background::Cleaner, Background::CatchUp];
    let results = kinds.map(|work| (work, run(work, volatile_write_cache)));
    println!("alone: {alone:?}, {own_rate} bytes a second; beside work: {results:?}");
    for (work, (p99, rate)) in results {
        assert!(p99 <= 2 * alone, "{work:?}");
        assert!(rate >= own_rate + BYTES_PER_SECOND / 20, "{work:?} gets less than a twentieth of the drive");
    }
}

#[test]
fn background_work_at_most_doubles_the_p99_of_commits_and_advances() {
    assert_commits_go_first(false);
}

#[test]
fn background_work_at_most_doubles_the_p99_of_flushed_commits_and_advances() {
    assert_commits_go_first(true);
}

//! What all tests of the cleaner need: a node, passes, reads, and counts of what has happened.

use crate::common::*;
use base::SortedMap;
use base::*;
use batch::Batches;
use nvme_device::sim::{SimDisk, SimOptions};
use pollux_nvme_log::*;
use std::time::Duration;

pub const MIB: u64 = 1 << 20;
/// A test fails if it waits for more turns than this.
pub const TURNS_MAX: usize = 1_000_000;
/// A run over many seeds ends after so many have failed.
pub const FAILURES_MAX: usize = 12;
/// The map holds 180,000 keys, and nothing is throttled.
pub const UNLIMITED: PassOptions =
    PassOptions { map_bytes: 4 << 20, load_factor: 0.9, bytes_per_second: None, inflate_max: 64 << 20 };
/// Any dirty segment makes the log due, and the second pass over a tombstone removes it.
pub const EAGER: CompactionConfig =
    CompactionConfig { min_dirty_ratio: 0.0, min_lag: Duration::ZERO, max_lag: None, delete_retention: Duration::ZERO };

/// Number of events by kind.
#[derive(Debug, Default)]
pub struct Tally(SortedMap<&'static str, u64>);

impl Tally {
    pub fn count(&mut self, kind: &'static str) {
        *self.0.entry(kind).or_default() += 1;
    }

    pub fn count_if(&mut self, has_happened: bool, kind: &'static str) {
        if has_happened {
            self.count(kind);
        }
    }

    pub fn add(&mut self, other: Tally) {
        other.0.into_iter().for_each(|(kind, count)| *self.0.entry(kind).or_default() += count);
    }

    pub fn assert_has(&self, kinds: &[&str]) {
        let missing: Vec<_> = kinds.iter().filter(|kind| !self.0.contains_key(*kind)).collect();
        assert!(missing.is_empty(), "none of these happened: {missing:?}");
    }
}

/// What a simulation has found to be wrong.
pub struct Violation(pub String);

/// Ends a seed of the simulation. It prints nothing, because the tests of deliberate mistakes expect it.
pub fn violation(text: String) -> ! {
    std::panic::resume_unwind(Box::new(Violation(text)))
}

pub fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}

pub fn number_from_environment(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

/// Opens a node with one core on a new namespace.
pub fn new_node(mib: u64, options: &OpenOptions, random: &mut Random) -> Node {
    let disk = SimDisk::new(SimOptions::new(mib * MIB / BLOCK_SIZE as u64), Random::from_seed(random.next_u64()));
    let mut now = START;
    format(&disk, 2, 0, random, &mut now);
    open(&disk, options, random, &mut now)
}

/// Gives a turn, and runs the job of the cleaner on core 0 at once.
pub fn turn_with_job(node: &mut Node) {
    node.turn();
    if let Some(mut job) = node.store().take_cleaner_job() {
        job.run();
        node.store().on_cleaner_job(job);
    }
}

/// Removes the events of core 0, and returns the result of a pass if it is among them.
pub fn take_pass_result(node: &mut Node) -> Option<Result<PassReport, PassError>> {
    node.cores[0].events.drain(..).find_map(|event| match event {
        LogEvent::Cleaned { result, .. } => Some(result),
        _ => None,
    })
}

/// Surveys the logs of core 0. Returns the result, and the number of turns that it took.
pub fn survey_in_turns(node: &mut Node) -> (CleanerSurvey, usize) {
    node.store().survey_logs();
    let ended = (1..TURNS_MAX).find_map(|turns| {
        node.turn();
        node.cores[0].events.drain(..).find_map(|event| match event {
            LogEvent::Surveyed(survey) => Some((survey, turns)),
            _ => None,
        })
    });
    ended.expect("the survey ends")
}

/// Gives turns until the pass on core 0 ends.
pub fn finish_pass(node: &mut Node) -> Result<PassReport, PassError> {
    let ended = (0..TURNS_MAX).find_map(|_| {
        turn_with_job(node);
        take_pass_result(node)
    });
    ended.expect("the pass ends")
}

/// Reads a log from an offset on, also below the log start, with at most `max` bytes in a fetch. The log must not
/// change meanwhile.
pub fn read_log(
    node: &mut Node,
    (core, slot): (usize, LogSlot),
    mut from: Offset,
    max: usize,
) -> Result<Vec<u8>, ReadError> {
    let (upper, mut all) = (node.cores[core].store.partition(slot).end(), Vec::new());
    loop {
        let (now, start) = (node.now, all.len());
        match node.cores[core].store.locate_all(now, slot, from, upper, max) {
            Located::Nothing => return Ok(all),
            Located::OutOfRange => panic!("{from} is out of range"),
            Located::NeedsRead(plan) => {
                let ticket = node.cores[core].store.read(plan);
                node.wait_read(core, ticket)?;
            }
            Located::Found(parts, ..) => {
                for part in parts {
                    match part {
                        Part::Memory(bytes) => all.extend_from_slice(&bytes),
                        Part::Device(stretch) => {
                            let ticket = node.cores[core].store.read_leased(stretch);
                            all.extend(node.wait_read(core, ticket)?);
                        }
                    }
                }
                let next = Batches::new(&all[start..]).last().expect("a batch").expect("a good one").next_offset();
                assert!(next > from, "a fetch from {from} ends at {next}");
                from = next;
            }
        }
    }
}

//! One partition with millions of producers, transactions or segments. The ordinary test run has a small size.
//! nvme/RECOVERY.md#checkpoints has the commands and the figures for the full one.
//!
//! `POLLUX_SCALE_ONLY` names a single workload for the campaigns.

mod alone;
mod callgrind;
mod driver;
mod meter;
mod workloads;

use callgrind::Callgrind;
use driver::Driver;
use meter::Meter;
use std::time::Duration;

const MB: i64 = 1_000_000;
/// Time and memory may be so many times those at a tenth of the size.
const GROWTH_MAX: f64 = 12.0;
/// Scattered producers miss that target for time, and nvme/RECOVERY.md#tests-at-scale says why.
const SCATTERED_TIME_GROWTH_MAX: f64 = 24.0;
/// The median of so many comparisons counts.
const ROUNDS: usize = 3;
const TURN_INSTRUCTIONS_MAX: u64 = 4_000_000;
/// Callgrind counts so many of the longest turns of each phase.
const COUNTED_TURNS: usize = 24;

struct Workload {
    name: &'static str,
    size: i64,
    run: fn(&mut Driver, i64),
}

const WORKLOADS: [Workload; 5] = [
    Workload { name: "producers", size: 1_000_000, run: workloads::producers },
    Workload { name: "scattered", size: 1_000_000, run: workloads::scattered_producers },
    Workload { name: "open", size: 1_000_000, run: workloads::open_transactions },
    Workload { name: "aborted", size: 2_000_000, run: workloads::aborted_transactions },
    Workload { name: "segments", size: 2_000_000, run: workloads::segments },
];

impl Workload {
    fn measure(&self, size: i64, callgrind: Option<Callgrind>) -> Meter {
        let mut driver = Driver::new(Meter::new(callgrind));
        (self.run)(&mut driver, size);
        driver.into_meter()
    }
}

fn chosen() -> Vec<&'static Workload> {
    let only = std::env::var("POLLUX_SCALE_ONLY").ok();
    let chosen: Vec<_> = WORKLOADS.iter().filter(|it| only.as_ref().is_none_or(|name| name == it.name)).collect();
    assert!(!chosen.is_empty(), "POLLUX_SCALE_ONLY must be one of {:?}", WORKLOADS.map(|it| it.name));
    chosen
}

#[test]
fn long_lists_survive_crashes_truncations_and_retention() {
    WORKLOADS.iter().for_each(|workload| drop(workload.measure(workload.size / 50, None)));
}

#[test]
#[ignore = "a campaign of some minutes"]
fn time_and_memory_follow_the_size() {
    if let Some(size) = alone::size_to_measure() {
        return alone::report(&chosen()[0].measure(size, None));
    }
    let mut missed = Vec::new();
    for workload in chosen() {
        let run = |size| alone::measure("scale::time_and_memory_follow_the_size", workload.name, size);
        let (mut times, mut memory) = (Vec::new(), 0.0);
        for _ in 0..ROUNDS {
            // Ten small runs take as long as the large one. Around it, they see the same load of other processes.
            let five_tenths = || (0..5).map(|_| run(workload.size / 10)).collect::<Vec<_>>();
            let mut tenths = five_tenths();
            let whole = run(workload.size);
            tenths.extend(five_tenths());
            let tenth_time = tenths.iter().map(|run| run.time).sum::<Duration>() / 10;
            println!("{} {}: {:.2?}, {} MB", workload.size, workload.name, whole.time, whole.peak_bytes / MB);
            times.push(whole.time.div_duration_f64(tenth_time));
            memory = whole.peak_bytes as f64 / tenths[0].peak_bytes as f64;
        }
        times.sort_by(f64::total_cmp);
        println!("{}: {times:.1?} times the time, {memory:.1} times the memory\n", workload.name);
        let time_max = if workload.name == "scattered" { SCATTERED_TIME_GROWTH_MAX } else { GROWTH_MAX };
        missed.extend((times[ROUNDS / 2] > time_max || memory > GROWTH_MAX).then_some(workload.name));
    }
    assert!(missed.is_empty(), "{missed:?} grow too fast");
}

#[test]
#[ignore = "a campaign that needs Valgrind"]
fn no_turn_is_long() {
    let mut missed = Vec::new();
    for workload in chosen() {
        let has_passed = match Callgrind::find(workload.name) {
            None => {
                println!("{} {}", workload.size, workload.name);
                let meter = workload.measure(workload.size, None);
                let longest = meter.longest_turns(&workload.measure(workload.size, None), COUNTED_TURNS);
                callgrind::run_test("scale::no_turn_is_long", workload.name, meter.turns(), &longest)
            }
            Some(callgrind) => {
                let turns = callgrind.turns();
                let meter = workload.measure(workload.size, Some(callgrind));
                println!("{meter}");
                assert_eq!(meter.turns(), turns, "each run makes the same turns");
                meter.most_instructions() <= TURN_INSTRUCTIONS_MAX
            }
        };
        missed.extend((!has_passed).then_some(workload.name));
    }
    assert!(missed.is_empty(), "{missed:?} have a turn above {TURN_INSTRUCTIONS_MAX} instructions");
}

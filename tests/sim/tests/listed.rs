//! Plays the lists in `seeds`: the seeds that have failed before, and those that find the deliberate mistakes.

use base::SortedSet;
use clap::ValueEnum;
use pollux_sim::{Feature, MISTAKES, MistakeSearch, Preset, run_cluster_seed, run_seed, without_panic};

/// The words of each line that is no comment.
fn rows(list: &str) -> impl Iterator<Item = Vec<&str>> {
    list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(|line| line.split(' ').collect())
}

fn preset_of(flag: &str) -> Preset {
    let feature = |name| Feature::from_str(name, false).expect("it is a feature");
    match flag.strip_prefix("features=") {
        Some(names) => Preset::Chosen(names.split(',').map(feature).collect()),
        None => Preset::named(flag).expect("the first word is a preset"),
    }
}

/// One of these seeds must find a mistake.
fn candidates(preset: &Preset, first: u64) -> Vec<u64> {
    /// Seeds that differ by this number begin with the same plot.
    const PLOTS: usize = 3;
    let last = match preset {
        Preset::Cluster => return (first..).step_by(PLOTS).take(40).collect(),
        Preset::Transactions | Preset::Drives => 48,
        _ => preset.fixed_seeds(),
    };
    (first..=last).chain(1..first).collect()
}

#[test]
fn seeds_that_failed_before() {
    let failure = |row: Vec<&str>| {
        let seed = row[1].parse().expect("the second word is a seed");
        let result = match row[0].strip_prefix("steps=") {
            Some(steps) => without_panic(|| Ok(run_seed(seed, steps.parse().unwrap()))).map(drop),
            None => run_cluster_seed(&preset_of(row[0]), seed).map(drop),
        };
        Some(format!("sim --{} --seed {seed} fails {}", row[0], result.err()?))
    };
    let with_harness = crate::seeds::number("POLLUX_SIM_HARNESS_SEEDS", 0) != 0;
    let listed = rows(include_str!("../seeds/failed.txt")).filter(|row| with_harness || !row.contains(&"harness:"));
    let failures: Vec<String> = listed.filter_map(failure).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn each_deliberate_mistake_is_found() {
    let mut missed = Vec::from_iter(MISTAKES.iter().map(|search| search.mistake));
    let mut proven = SortedSet::new();
    // The list is read at run time, so that a better seed needs no build.
    let list = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/seeds/mistakes.txt")).unwrap();
    for row in rows(&list) {
        let search = MistakeSearch::named(row[0]).unwrap();
        let preset = preset_of(row[1]);
        let first: u64 = row[2].parse().expect("the third word is a seed");
        let mut seeds = candidates(&preset, first).into_iter();
        let Some(seed) = seeds.find(|seed| search.try_seed(&preset, *seed).is_some()) else { continue };
        println!("{} {} {seed}", row[0], row[1]);
        missed.retain(|mistake| *mistake != search.mistake);
        // Other tests show that the fixed seeds pass without a mistake.
        if seed > preset.fixed_seeds() && proven.insert((row[1], seed)) {
            assert_eq!(run_cluster_seed(&preset, seed).err(), None, "the seed also fails without the mistake");
        }
    }
    assert_eq!(missed, [], "no seed finds these");
}

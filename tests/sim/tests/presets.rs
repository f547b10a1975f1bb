//! Plays the fixed seeds of each preset, and tests what a campaign demands.

use pollux_sim::{Campaign, ClusterOutcome, Feature, Preset, Trace, run_cluster_seed};
use std::time::Duration;
use workloads::Situations;

/// The seed `repeated` runs twice.
fn expect_passed(name: &str, repeated: u64) {
    let preset = Preset::named(name).unwrap();
    let mut campaign = Campaign::begin(preset.clone());
    for seed in 1..=preset.fixed_seeds() {
        let result = run_cluster_seed(&preset, seed);
        campaign.add(seed, &result);
        if let Err(violation) = &result {
            println!("seed {seed} failed {violation}");
        } else if seed == repeated {
            assert_eq!(run_cluster_seed(&preset, seed), result, "a seed repeats exactly");
        }
    }
    println!("{campaign}");
    assert!(campaign.has_passed(), "`sim --{name} --verbose --seed N` repeats a seed");
}

#[test]
fn mixed_features_survive_faults() {
    expect_passed("mixed", 1);
}

#[test]
fn a_cluster_survives_faults() {
    expect_passed("cluster", 1);
}

#[test]
fn transactions_survive_faults() {
    expect_passed("transactions", 2);
}

#[test]
fn groups_survive_faults() {
    expect_passed("groups", 1);
}

#[test]
fn share_groups_survive_faults() {
    expect_passed("share", 1);
}

#[test]
fn tiered_storage_survives_faults() {
    expect_passed("tier", 1);
}

#[test]
fn upkeep_survives_faults() {
    expect_passed("upkeep", 1);
}

#[test]
fn several_drives_survive_faults() {
    expect_passed("drives", 1);
}

#[test]
fn older_copies_of_drives_cost_no_record() {
    for seed in 1..=2 {
        let outcome = run_cluster_seed(&Preset::Chosen([Feature::OlderCopies].into()), seed).unwrap();
        assert!(outcome.active_features().contains(&Feature::OlderCopies), "seed {seed}");
    }
}

#[test]
fn a_recovered_quorum_loses_nothing_that_its_founder_had() {
    expect_passed("lost-majority", 1);
}

#[test]
fn features_meet_only_if_both_are_active_in_one_seed() {
    let outcome = |names: &[&str]| {
        let mut situations = Situations::default();
        names.iter().for_each(|name| situations.count(name));
        Ok(ClusterOutcome { simulated: Duration::ZERO, trace: Trace::default(), situations })
    };
    let pair = [Feature::VoterChanges, Feature::LostDevices];
    let evidence = ["voters added", "devices replaced"];
    let mut campaign = Campaign::begin(Preset::Mixed);
    (0..2000).for_each(|seed| campaign.add(seed, &outcome(&[evidence[seed as usize % 2]])));
    assert!(campaign.missing_pairs().contains(&pair) && !campaign.has_passed());
    assert!(campaign.missing_situations().iter().any(|name| name == "truncations"));
    campaign.add(2000, &outcome(&evidence));
    assert!(!campaign.missing_pairs().contains(&pair));
}

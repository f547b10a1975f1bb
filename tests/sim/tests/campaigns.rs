//! Runs the first seeds of a campaign as a test.

use pollux_sim::ClusterCampaign;

/// Runs `count` seeds, and the first one twice. `flag` selects the same campaign in `sim`.
pub fn expect_passed(mut campaign: ClusterCampaign, flag: &str, first: u64, count: u64) {
    for seed in first..first + count {
        match campaign.run(seed) {
            Ok(outcome) if seed == first => assert_eq!(campaign.repeat(seed), Ok(outcome), "a seed repeats exactly"),
            Ok(_) => {}
            Err(violation) => println!("seed {seed} failed {violation}"),
        }
    }
    println!("{campaign}");
    assert!(campaign.has_passed(), "`sim {flag} --verbose --seed N` repeats a seed");
}

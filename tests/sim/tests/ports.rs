//! Clusters whose brokers have ports, and the short form of the model of their latency.

use pollux_sim::{Feature, ModelOptions, Preset, run_cluster_seed, run_latency_model};
use std::time::Duration;
use workloads::Checked;

/// In this seed, one of the brokers uses the kernel.
#[test]
fn a_cluster_on_ports_survives_faults() -> Checked<()> {
    let preset = Preset::Chosen([Feature::Ports, Feature::Records, Feature::TransactionsV2].into());
    let outcome = run_cluster_seed(&preset, 8)?;
    println!("{}", outcome.situations);
    for name in [
        "frames between the ports of brokers",
        "frames lost",
        "frames reordered",
        "frames that a cut has stopped",
        "segments that a broker has sent again",
        "tunnels of a control plane",
        "tunnels that were left to the kernel",
    ] {
        assert!(outcome.situations.get(name) > 0, "there were no {name}; take another seed");
    }
    Ok(())
}

#[test]
fn the_model_of_acks_all_keeps_its_rate_and_its_latency() -> Checked<()> {
    /// The round trips of the producer and of a follower, and a commit.
    const LEAST: Duration = Duration::from_micros(70);
    let options = ModelOptions { cores: 2, instructions_per_us: 3000, loads: vec![30, 70], requests: 2500 };
    let figures = run_latency_model(&options, 1)?;
    println!("{figures}");
    let [light, heavy] = &figures.loads[..] else { panic!("there are two loads") };
    assert!(LEAST < light.p50 && light.p50 < heavy.p50 && light.busy < heavy.busy && heavy.busy < 1.0);
    // These bounds are about a quarter worse than the model's figures for this size.
    assert!(figures.highest_rate > 330_000.0);
    assert!(light.p99 < Duration::from_micros(390) && heavy.p99 < Duration::from_micros(630));
    assert_eq!(figures.retransmissions, 0);
    Ok(())
}

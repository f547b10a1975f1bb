//! The cases that count all threads of the data plane, so that work counts wherever it runs. The nodes have
//! `durability = "cache"`. Each case checks that each window has measured what the case names.

mod case;
mod compressed;
mod fetch;
mod many_batches;

pub use case::Case;
pub use fetch::{FETCH_VERSION, advance};

use crate::callgrind::{self, Counter};
use crate::cpus::Cpus;
use crate::data_core::DataCore;
use crate::metrics::Metrics;
use crate::profile::Profile;
use crate::security::{Endpoint, create_acls};
use batch::Codec;
use case::{Node, WARM_UP_ROUNDS, Window, Workload};
use harness::subject::Pollux;
use harness::{BrokerOptions, BrokerProcess, Result, scratch_folder};
use perf::topics::prepare_topic;

pub const CASES: [Case; 8] = [
    many_batches::case("50 batches, one core", 1),
    many_batches::case("50 batches, four cores", 4),
    compressed::case("MB of gzip, produced", |node| compressed::prepare(node, Codec::Gzip)),
    compressed::case("MB of lz4, produced", |node| compressed::prepare(node, Codec::Lz4)),
    compressed::case("MB of zstd, produced", |node| compressed::prepare(node, Codec::Zstd)),
    fetch::AT_THE_END,
    fetch::FROM_THE_DEVICE,
    fetch::WITH_TLS,
];

/// Runs these cases one after the other. Gives the windows of each to `evaluate`, with the number by which their counts
/// are divided. `settings` are those of the user.
pub fn run(
    cpus: Cpus,
    settings: &[String],
    cases: &[&Case],
    mut evaluate: impl FnMut(&Case, &[(Profile, f64)]) -> Result<()>,
) -> Result<()> {
    for cases in cases.chunk_by(|a, b| a.cores == b.cores && a.settings == b.settings) {
        let counts = scratch_folder("callgrind")?;
        let own = node_settings(cases[0], settings);
        let prefix = [cpus.prefix(), callgrind::prefix(counts.path())].concat();
        let mut options = BrokerOptions { own, prefix, ..BrokerOptions::default() };
        let needs_tls = cases.iter().any(|case| case.name.contains("TLS"));
        let tls = needs_tls.then(|| Endpoint::add_tls(&mut options)).transpose()?;
        let mut pollux = Pollux::start_new(&options)?;
        create_acls(pollux.address(), &options.own)?;
        let pid = pollux.dataplane()?;
        let metrics = Metrics::address_of(pid)?;
        let mut counter = Counter::new(pid, counts.path());
        let mut measured = Vec::new();
        for case in cases {
            let process = DataCore::new(pid, cpus);
            let node = Node {
                address: pollux.address(),
                tls: tls.clone(),
                metrics,
                topic: topic(case),
                cores: case.cores,
                process,
            };
            let windows = measure(case, &node, &mut counter);
            measured.push(windows.map_err(|fault| format!("{}: {fault}\n{}", case.name, pollux.log_tail()))?);
        }
        pollux.stop()?;
        cases.iter().zip(measured).try_for_each(|(case, windows)| evaluate(case, &windows))?;
    }
    Ok(())
}

/// The settings of the node. The user's settings come last, so they replace those of the case.
fn node_settings(case: &Case, of_user: &[String]) -> Vec<String> {
    let mut settings = vec![format!("cores={}", case.cores), "durability=cache".to_owned()];
    settings.extend(case.settings.iter().map(|setting| (*setting).to_owned()));
    settings.extend_from_slice(of_user);
    settings
}

/// Each case has a topic of its own. The names are equally long, so they cost the same.
fn topic(case: &Case) -> String {
    let number = CASES.iter().position(|other| other.name == case.name).expect("the case is in the list");
    format!("instructions-{number}")
}

fn measure(case: &Case, node: &Node, counter: &mut Counter) -> Result<Vec<(Profile, f64)>> {
    counter.switch_off()?;
    prepare_topic(node.address, &node.topic, case.partitions, &[])?;
    let mut workload = (case.prepare)(node)?;
    counter.switch_on()?;
    run_rounds(node, &mut *workload, WARM_UP_ROUNDS)?;
    let window = |_| {
        // A scrape gives the data plane some work, so it lies outside the window.
        let before = Metrics::read(node.metrics)?;
        counter.reset()?;
        let units = run_rounds(node, &mut *workload, case.rounds)?;
        let threads = counter.take_all_threads()?;
        let growth = Metrics::read(node.metrics)?.since(&before);
        workload.verify(&Window { rounds: case.rounds, units, growth, threads: threads.len() })?;
        Ok((Profile::sum(threads), units))
    };
    (0..case.windows).map(window).collect()
}

/// Each round begins when the node sleeps, and the node sleeps again at the end. Returns the units of all rounds.
fn run_rounds(node: &Node, workload: &mut dyn Workload, rounds: usize) -> Result<f64> {
    let mut units = 0.0;
    for _ in 0..rounds {
        node.wait_until_asleep()?;
        units += workload.round(node)?;
    }
    node.wait_until_asleep()?;
    Ok(units)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_of_the_user_come_after_those_of_the_case() {
        let settings = node_settings(&CASES[1], &["durability=flush".to_owned(), "io=threads".to_owned()]);
        assert_eq!(settings[..2], ["cores=4", "durability=cache"]);
        assert_eq!(settings[2..], [CASES[1].settings, &["durability=flush", "io=threads"]].concat());
    }
}

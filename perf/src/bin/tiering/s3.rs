//! One consumer of Pollux reads a topic from SeaweedFS, and `curl` downloads the same objects.

use crate::backlog::Backlog;
use crate::setup::Setup;
use crate::slow_link;
use harness::seaweed::Seaweed;
use harness::subject::Pollux;
use harness::tier_directory::tiering_settings;
use harness::{BrokerProcess, Result};
use perf::compare::Comparison;
use std::time::Instant;

const SPEED_RATIO_MIN: f64 = 0.7;

pub fn run(setup: &Setup) -> Result<bool> {
    compare(setup, &Seaweed::start_new()?)
}

pub fn run_over_slow_link(setup: &Setup) -> Result<bool> {
    let mut store = Seaweed::start_new()?;
    store.use_relay(slow_link::start(store.address())?);
    compare(setup, &store)
}

/// Returns whether the consumer is fast enough.
fn compare(setup: &Setup, store: &Seaweed) -> Result<bool> {
    let mut node = Pollux::start_new(&setup.broker_options(tiering_settings(), store.node_settings("tier")))?;
    let backlog = Backlog::write(node.address(), "backlog".to_owned(), setup)?;
    backlog.begin_copy()?;
    backlog.delete_locally()?;
    node.stop()?;
    let mut rounds = Vec::new();
    for number in setup.rounds() {
        let plain = download(store, &backlog, 1)?;
        // A new process has an empty cache.
        node.start()?;
        backlog.wait_for_copy()?;
        backlog.wait_for_tier_process()?;
        let consumer = backlog.consume(&node)?;
        node.stop()?;
        let parallel = download(store, &backlog, backlog.partitions)?;
        println!("{number:2} curl {plain:.0} MB/s, in parallel {parallel:.0} MB/s, consumer {consumer:.2?}");
        rounds.extend((number > 0).then_some([plain, parallel, consumer.mb_per_second]));
    }
    let [plain, parallel, consumer] = [0, 1, 2].map(|at| rounds.iter().map(|round| round[at]).collect::<Vec<_>>());
    let plain = Comparison::of_pairs("plain MB/s", &plain, &consumer).ok_or("no pair has run")?;
    let parallel = Comparison::of_pairs("parallel MB/s", &parallel, &consumer).ok_or("no pair has run")?;
    let holds = plain.ratio.median >= SPEED_RATIO_MIN;
    let verdict = if holds { "held" } else { "MISSED" };
    println!(
        "{plain}\n{parallel}\n{verdict}: the consumer is required to reach {SPEED_RATIO_MIN} of the plain download"
    );
    Ok(holds)
}

/// Downloads the batches of all segments, so many objects at a time. Returns MB/s.
fn download(store: &Seaweed, backlog: &Backlog, connections: i32) -> Result<f64> {
    let urls: Vec<_> = store.objects()?.keys().filter(|key| key.ends_with(".log")).map(|key| store.url(key)).collect();
    let connections = connections.to_string();
    let mut arguments = vec!["--parallel", "--parallel-immediate", "--parallel-max", &connections];
    arguments.extend(["--write-out", "%{size_download}\n"]);
    arguments.extend(urls.iter().flat_map(|url| ["--output", "/dev/null", url]));
    let began = Instant::now();
    let sizes = store.curl(&arguments)?;
    let seconds = began.elapsed().as_secs_f64();
    if sizes.lines().flat_map(str::parse::<u64>).sum::<u64>() < backlog.bytes() {
        return Err(format!("curl got fewer bytes than the topic has: {sizes}").into());
    }
    Ok(backlog.megabytes() / seconds)
}

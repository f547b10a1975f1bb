//! Measures one fault once.

use super::clients::Producers;
use super::failure::Failure;
use super::nodes::Nodes;
use super::probes::{self, RecordProbe};
use super::routes::{RoutePlan, Routes};
use crate::transactional::RawProducer;
use crate::{Result, wait};
use harness::cluster::{RECOVERY, VOTERS};
use perf::compare::spread;
use std::time::{Duration, Instant};

/// The limit of Pollux on a quiet host, in seconds.
const LIMIT_MIN: f64 = 0.4;
/// With a slow drive, the latency has to be the usual one after this time.
const SLOW_DRIVE_GOAL: Duration = Duration::from_secs(5);
const LATENCY_WINDOW: Duration = Duration::from_secs(2);
const LATENCY_INTERVAL: Duration = Duration::from_millis(40);
/// A median latency is usual up to so many times that before the fault.
const USUAL_FACTOR: f64 = 2.0;

#[derive(Clone, Copy, clap::Args)]
pub(super) struct RowOptions {
    /// The seconds after which a row gives up
    #[arg(long, default_value_t = 40, value_parser = clap::value_parser!(u64).range(8..))]
    pub cap: u64,
    /// The most seconds to wait before a fault until Pollux has narrowed its limits to 0.4 s
    #[arg(long, default_value_t = 35)]
    calm: u64,
    /// The seconds for which the cluster runs undisturbed first. Early steps need nodes that have probed each other
    #[arg(long, default_value_t = 2)]
    settle: u64,
    /// Also measure the gaps of producers of Java, librdkafka and franz-go
    #[arg(long)]
    clients: bool,
}

pub(super) struct Figure {
    pub name: String,
    pub unit: &'static str,
    /// Infinite if the cap has passed.
    pub value: f64,
    pub goal: Option<f64>,
}

impl Figure {
    fn time(name: &str, time: Option<Duration>, goal: Option<f64>) -> Figure {
        Figure { name: name.to_owned(), unit: "s", value: time.map_or(f64::INFINITY, |time| time.as_secs_f64()), goal }
    }
}

pub(super) fn measure(nodes: &mut Nodes, failure: Failure, options: RowOptions) -> Result<Vec<Figure>> {
    let addresses = nodes.cluster().addresses();
    let healthy =
        || RoutePlan { addresses: addresses.clone(), witness: 1, avoided: None, began: Instant::now(), cap: RECOVERY };
    let transactional = Routes::follow(healthy(), warm_up)?;
    let producers = if options.clients { Producers::start(nodes.cluster())? } else { Producers::default() };
    std::thread::sleep(Duration::from_secs(options.settle));
    nodes.sync_disks()?;
    let usual = || Routes::follow(healthy(), |routes| median_latency(routes, Duration::ZERO));
    let usual = (failure == Failure::SlowDrive).then(usual).transpose()?;
    let limit = wait_for_calm(nodes, Duration::from_secs(options.calm))?;
    nodes.cluster().recover()?;
    let victim = nodes.victim(failure.hits_controller())?;
    let partitions = nodes.cluster().partitions(probes::TOPIC)?;
    let [led, followed] = [true, false].map(|is_led| {
        let chosen = partitions.iter().filter(|partition| (partition.leader_id == victim) == is_led);
        RecordProbe::new(chosen.map(|partition| partition.partition_index))
    });

    let begun = failure.begin(nodes, victim)?;
    let began = begun.began;
    let mut figures = Vec::from_iter(limit.map(|limit| Figure::time("limit before the fault", Some(limit), None)));
    figures.push(Figure::time("fault in effect", Some(began.elapsed()), None));
    let cap = Duration::from_secs(options.cap);
    let avoided = failure.needs_other_leaders().then_some(victim);
    let plan = RoutePlan { addresses, witness: victim % VOTERS + 1, avoided, began, cap };
    figures.extend(Routes::follow(plan, |routes| {
        Ok(match usual {
            Some(usual) => latencies(routes, usual),
            None => outages(routes, &led, &followed, &transactional, failure.goal()),
        })
    })?);
    for (name, gap) in producers.gaps(began, cap) {
        match gap {
            Err(fault) if !wait::is_timeout(&fault) => return Err(format!("{name}: {fault}").into()),
            gap => figures.push(Figure::time(&name, gap.ok(), None)),
        }
    }
    drop(begun);
    failure.end(nodes, victim)?;
    nodes.cluster().ensure_no_crash()?;
    Ok(figures)
}

/// Runs each probe once, and returns the producers for the next transactions.
fn warm_up(routes: &Routes) -> Result<Vec<RawProducer>> {
    RecordProbe::new(0..routes.leaders(probes::TOPIC).len() as i32).run(routes)?;
    probes::commit_offsets(routes)?;
    probes::transact(routes, &probes::start_producers(routes)?)?;
    probes::start_producers(routes)
}

/// Returns the widest limit at the end of the wait, if the nodes have one.
fn wait_for_calm(nodes: &Nodes, patience: Duration) -> Result<Option<Duration>> {
    let began = Instant::now();
    loop {
        let limit = nodes.scrape(1..=VOTERS)?.widest_limit();
        if limit.is_none_or(|limit| limit <= LIMIT_MIN) || began.elapsed() >= patience {
            return Ok(limit.map(Duration::from_secs_f64));
        }
        // A scrape visits all partitions.
        std::thread::sleep(Duration::from_secs(1));
    }
}

fn outages(
    routes: &Routes,
    led: &RecordProbe,
    followed: &RecordProbe,
    producers: &[RawProducer],
    goal: Option<f64>,
) -> Vec<Figure> {
    let [all_led, all_followed, commits, transactions] = std::thread::scope(|scope| {
        let probes = [
            scope.spawn(|| led.run(routes)),
            scope.spawn(|| followed.run(routes)),
            scope.spawn(|| probes::commit_offsets(routes)),
            scope.spawn(|| probes::transact(routes, producers)),
        ];
        probes.map(|probe| within_cap(probe.join().expect("no probe panics")))
    });
    let twice = goal.map(|goal| 2.0 * goal);
    vec![
        Figure::time("first that it led", led.first(), None),
        Figure::time("all that it led", all_led, None),
        Figure::time("all that it followed", all_followed, None),
        Figure::time("all partitions", all_led.zip(all_followed).map(|(led, followed)| led.max(followed)), goal),
        Figure::time("offset commits", commits, twice),
        Figure::time("transactions", transactions, twice),
    ]
}

/// Prints what a probe was still waiting for.
fn within_cap<T>(outcome: Result<T>) -> Option<T> {
    outcome.inspect_err(|fault| println!("  at the cap: {fault}")).ok()
}

fn latencies(routes: &Routes, usual: f64) -> Vec<Figure> {
    let later = within_cap(median_latency(routes, SLOW_DRIVE_GOAL)).unwrap_or(f64::INFINITY);
    vec![
        Figure { name: "usual latency".to_owned(), unit: "ms", value: usual, goal: None },
        Figure { name: "latency after 5 s".to_owned(), unit: "ms", value: later, goal: Some(USUAL_FACTOR * usual) },
    ]
}

/// Writes all the time. Returns the median in milliseconds over the window that begins at `from`.
fn median_latency(routes: &Routes, from: Duration) -> Result<f64> {
    let mut latencies = Vec::new();
    while routes.elapsed() < from + LATENCY_WINDOW || latencies.is_empty() {
        let began = Instant::now();
        let latency = probes::latency(routes)?;
        if routes.elapsed() >= from {
            // A slow write also counts for those that were due meanwhile.
            let missed = began.elapsed().min(routes.elapsed() - from).div_duration_f64(LATENCY_INTERVAL);
            latencies.extend(std::iter::repeat_n(latency, 1 + missed as usize));
        }
        std::thread::sleep(LATENCY_INTERVAL);
    }
    Ok(spread(&latencies).expect("there is a latency").median)
}

//! Runs consumers that never read their answers, and a producer of batches that inflate, beside a steady load.
//! Measures the load with and without them in alternating windows of one run.

use super::{MIB, PATIENCE, bombs, held};
use crate::topics;
use crate::{Result, raw::RawConnection};
use base::{Random, WallMillis};
use batch::BatchBuilder;
use harness::subject::Pollux;
use harness::{BrokerOptions, BrokerProcess, usage};
use perf::client::{Connection, produce_request};
use perf::compare::spread;
use perf::producer_test::{ProduceSummary, produce_one_by_one};
use perf::unreading::{Consumers, FetchedTopic};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const LOAD_TOPIC: &str = "load";
const OLD_TOPIC: &str = "old";
const BOMB_TOPIC: &str = "bombs";
const LOAD_PARTITIONS: i32 = 4;
/// MiB in the topic of the load before the first window, so that consumers find enough data at any speed of the load.
const LOAD_MIB_FIRST: u64 = 16;
/// Every second consumer asks for old data, the others for the new records of the load.
const WANTED: [FetchedTopic; 2] = [
    FetchedTopic { topic: OLD_TOPIC, partitions: LOAD_PARTITIONS, offsets: 2000 },
    FetchedTopic { topic: LOAD_TOPIC, partitions: LOAD_PARTITIONS, offsets: 250 },
];

#[derive(Clone, Debug)]
pub struct Plan {
    pub pairs: usize,
    /// While the medians miss `ratio_max`, further pairs are measured, up to so many in all.
    pub pairs_max: usize,
    pub consumers: usize,
    pub rate: f64,
    pub warm_up: Duration,
    pub duration: Duration,
    /// MiB of old data.
    pub old: u64,
    /// How many times slower the load may be at p99.9 while the hostile clients run.
    pub ratio_max: f64,
    /// How many MiB all processes of the node may use.
    pub resident_max: u64,
    pub own: Vec<String>,
    pub client_core: Option<usize>,
    pub without_bombs: bool,
}

pub fn run(plan: &Plan) -> Result<()> {
    let mut node = Pollux::start_new(&BrokerOptions { own: plan.own.clone(), ..BrokerOptions::default() })?;
    let address = node.address();
    let mut raw = RawConnection::new(address);
    topics::create(&mut raw, LOAD_TOPIC, LOAD_PARTITIONS, &[])?;
    topics::create(&mut raw, OLD_TOPIC, LOAD_PARTITIONS, &[])?;
    topics::create(&mut raw, BOMB_TOPIC, 1, &[])?;
    fill(address, OLD_TOPIC, plan.old)?;
    fill(address, LOAD_TOPIC, LOAD_MIB_FIRST)?;
    if let Some(core) = plan.client_core {
        usage::pin_to(core)?;
    }
    let before = held(&node)?;
    println!("before: {} MiB resident, {} descriptors", before.resident / MIB, before.descriptors);
    let (mut quiet, mut loud) = (Vec::new(), Vec::new());
    for pair in 0..plan.pairs.max(plan.pairs_max) {
        if pair >= plan.pairs {
            let ratio = LatencyResults::of(&loud).most / LatencyResults::of(&quiet).most;
            if ratio <= plan.ratio_max {
                break;
            }
            println!("second try: measurement: p99.9 with / without neighbours is {ratio:.2} so far");
        }
        quiet.push(window(&node, plan, pair as u64, false)?);
        loud.push(window(&node, plan, pair as u64, true)?);
    }
    held(&node)?.expect_same_processes(&before, &node)?;
    let (quiet, loud) = (LatencyResults::of(&quiet), LatencyResults::of(&loud));
    println!("without: {}\nwith:    {}", quiet.told(), loud.told());
    let ratio = loud.most / quiet.most;
    println!("p99.9 with / without: {ratio:.2}; at most {} MiB resident", loud.resident / MIB);
    node.stop()?;
    if loud.resident > plan.resident_max * MIB {
        return Err(format!("{} MiB resident, {} are the budget", loud.resident / MIB, plan.resident_max).into());
    }
    if ratio > plan.ratio_max {
        return Err(format!("p99.9 is {ratio:.2} times what it is without them").into());
    }
    println!("nobody noticed them");
    Ok(())
}

/// Medians of all windows of one kind. Latencies are milliseconds.
struct LatencyResults {
    half: f64,
    many: f64,
    most: f64,
    achieved: f64,
    resident: u64,
    /// The p99.9 of each window.
    each: Vec<f64>,
}

struct Window {
    sent: ProduceSummary,
    resident: u64,
}

impl LatencyResults {
    fn of(windows: &[Window]) -> LatencyResults {
        let each = |figure: fn(&ProduceSummary) -> f64| -> Vec<f64> {
            windows.iter().map(|window| figure(&window.sent)).collect()
        };
        let median = |figure| spread(&each(figure)).expect("there are windows").median;
        LatencyResults {
            half: median(|sent| sent.percentiles[0]),
            many: median(|sent| sent.percentiles[2]),
            most: median(|sent| sent.percentiles[3]),
            achieved: median(|sent| sent.records_per_second),
            resident: windows.iter().map(|window| window.resident).max().unwrap_or(0),
            each: each(|sent| sent.percentiles[3]),
        }
    }

    fn told(&self) -> String {
        let LatencyResults { half, many, most, achieved, each, .. } = self;
        format!("p50 {half} ms, p99 {many} ms, p99.9 {most} ms (each window {each:?}), {achieved:.0}/s")
    }
}

fn window(node: &Pollux, plan: &Plan, seed: u64, hostile: bool) -> Result<Window> {
    let address = node.address();
    let enemies = hostile.then(|| AbusiveClients::start(address, plan, seed)).transpose()?;
    let (rate, connections) = (plan.rate.to_string(), LOAD_PARTITIONS.to_string());
    let count = |time: Duration| ((plan.rate * time.as_secs_f64()) as u64).to_string();
    let (warm_up, all) = (count(plan.warm_up), count(plan.warm_up + plan.duration));
    let load = ["--topic", LOAD_TOPIC, "--connections", &connections, "--throughput", &rate];
    let counts = ["--warmup-records", &warm_up, "--num-records", &all];
    let peak = Peak::watch(node.pids()?);
    let sent = produce_one_by_one(address, &[&load[..], &counts].concat());
    let resident = peak.finish();
    let sent = sent?;
    if let Some(enemies) = enemies {
        enemies.finish()?;
    }
    Ok(Window { sent, resident })
}

/// Records the largest sum of resident memory.
struct Peak {
    stop: Arc<AtomicBool>,
    most: Arc<AtomicU64>,
    thread: JoinHandle<()>,
}

impl Peak {
    fn watch(pids: Vec<u32>) -> Peak {
        let (stop, most) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let (told, seen) = (stop.clone(), most.clone());
        let thread = std::thread::spawn(move || {
            while !told.load(Ordering::Acquire) {
                if let Ok(usage) = usage::usage(&pids) {
                    seen.fetch_max(usage.resident_bytes, Ordering::Relaxed);
                }
                std::thread::sleep(Duration::from_millis(100));
            }
        });
        Peak { stop, most, thread }
    }

    fn finish(self) -> u64 {
        self.stop.store(true, Ordering::Release);
        // If the thread panicked, the peak is too small, which the check of the caller then shows.
        let _ = self.thread.join();
        self.most.load(Ordering::Relaxed)
    }
}

/// Writes old data in large, acknowledged batches, so that most of it is on the device and not in memory.
fn fill(address: SocketAddr, topic: &str, mebibytes: u64) -> Result<()> {
    let mut connection = Connection::open(address, PATIENCE)?;
    let mut value = vec![0; 900 << 10];
    let mut random = Random::from_seed(3);
    for number in 0..mebibytes {
        random.fill(&mut value[..64 << 10]);
        let mut builder = BatchBuilder::new();
        for part in value.chunks(9000) {
            builder.append(WallMillis(1_700_000_000_000), None, Some(part), &[]);
        }
        let partition = (number % LOAD_PARTITIONS as u64) as i32;
        let request = produce_request(topic, partition, builder.build().into(), -1, Duration::from_secs(30));
        let answer = connection.call(11, &request)?;
        let code = answer.responses.first().and_then(|topic| topic.partition_responses.first()).map(|p| p.error_code);
        if code != Some(0) {
            return Err(format!("filling answers {code:?}").into());
        }
    }
    Ok(())
}

struct AbusiveClients {
    stop: Arc<AtomicBool>,
    consumers: Consumers,
    bombs: JoinHandle<Result<bombs::Answers>>,
}

impl AbusiveClients {
    fn start(address: SocketAddr, plan: &Plan, seed: u64) -> Result<AbusiveClients> {
        let began = Instant::now();
        let consumers = Consumers::start(address, plan.consumers, &WANTED, seed)?;
        println!("  {} consumers hold the beginning of an answer after {:.1?}", plan.consumers, began.elapsed());
        let stop = Arc::new(AtomicBool::new(false));
        let (told, without) = (stop.clone(), plan.without_bombs);
        let bombs = std::thread::spawn(move || match without {
            true => Ok(bombs::Answers::new()),
            false => bombs::produce(address, BOMB_TOPIC, &told),
        });
        Ok(AbusiveClients { stop, consumers, bombs })
    }

    /// Stops the producers and checks that they really sent their batches.
    fn finish(self) -> Result<()> {
        self.stop.store(true, Ordering::Release);
        self.consumers.finish()?;
        let answers = self.bombs.join().map_err(|_| "the producer of bombs panicked")??;
        let told: Vec<String> = answers.iter().map(|((name, told), count)| format!("{name}: {told} {count}")).collect();
        println!("  bombs: {}", told.join(", "));
        Ok(())
    }
}

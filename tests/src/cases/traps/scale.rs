//! Cases from the list of traps about size. The figures are printed. For Pollux there are also limits. With `--long`
//! the sizes are those of the list, else they fit a short run.

use crate::cases::case::CaseContext;
use crate::node::BrokerOptions;
use crate::node::BrokerProcess;
use crate::raw::RawConnection;
use crate::topics::create;
use crate::{Result, wait};
use perf::client::{Connection, api_versions_request};
use perf::process::{Usage, usage};
use perf::producer_test::produce_one_by_one;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use wire::KafkaString;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::{DeleteTopicsRequest, FetchRequest, MetadataRequest};

type Run = fn(&mut CaseContext<'_>) -> Result<Value>;

pub const CASES: &[(&str, Run)] = &[("trap/idle-consumers", idle_consumers), ("trap/large-topics", large_topics)];

const PATIENCE: Duration = Duration::from_secs(180);
/// CPU that a hundred idle consumers may cost, as a share of one core. Each consumer sends two requests per second.
const IDLE_CORE_SHARE_MAX: f64 = 0.10;
/// How much slower the median of produce requests may get while consumers read new records. The p99 is only printed,
/// since it means little on a busy machine.
const TIP_FACTOR_MAX: f64 = 10.0;
const TIP_FLOOR_MS: f64 = 20.0;
/// How much more memory Pollux may use after the last round of creating and deleting topics than after the third.
const GROWTH_MAX: u64 = 96 << 20;
/// How much slower the median of produce requests may get while another client asks for Metadata of all topics.
const METADATA_FACTOR_MAX: f64 = 20.0;

fn text(text: &str) -> KafkaString {
    KafkaString::from(text)
}

/// Checks a figure of Pollux against its limit. Figures of Apache Kafka are only printed.
fn hold(context: &CaseContext<'_>, what: &str, found: f64, most: f64) -> Result<()> {
    let name = context.broker.name();
    println!("     {name}: {what}: {found:.3} (at most {most:.3} of a subject)");
    if name == "kafka" || found <= most { Ok(()) } else { Err(format!("{what} is {found:.3}, above {most:.3}").into()) }
}

/// As `hold`, for a time. To exceed it is a timeout, and no wrong answer.
fn hold_time(context: &CaseContext<'_>, what: &str, found: f64, most: f64) -> Result<()> {
    hold(context, what, found, most).map_err(|fault| wait::TimedOut(fault.to_string()).into())
}

/// How long latencies are measured. No limit holds for Apache Kafka, so only a long run takes time for it.
fn window_seconds(context: &CaseContext<'_>) -> u64 {
    match (context.long, context.broker.name()) {
        (true, _) => 20,
        (false, "kafka") => 1,
        (false, _) => 4,
    }
}

fn spent(node: &dyn BrokerProcess) -> Result<Usage> {
    Ok(usage(&node.pids()?)?)
}

/// Creates topics in requests of a size that a controller accepts, and waits for all partitions.
fn create_many(raw: &mut RawConnection, names: &[String], partitions: i32) -> Result<()> {
    const TOPICS_A_REQUEST: usize = 500;
    for names in names.chunks(TOPICS_A_REQUEST) {
        let request = harness::topics::creation_of_all(names.iter().map(String::as_str), partitions);
        let answer = raw.ask(7, &request.into())?;
        let told = answer["answer"]["Topics"].as_array().cloned().unwrap_or_default();
        if told.len() != names.len() || told.iter().any(|topic| topic["ErrorCode"] != 0) {
            return Err(format!("topics were not made: {}", told.first().unwrap_or(&answer)).into());
        }
    }
    Ok(())
}

fn delete_many(raw: &mut RawConnection, names: &[String]) -> Result<()> {
    let topic_names = names.iter().map(|name| text(name)).collect();
    let request = DeleteTopicsRequest { topic_names, timeout_ms: 60_000, ..Default::default() };
    let answer = raw.ask(5, &request.into())?;
    let told = answer["answer"]["Responses"].as_array().cloned().unwrap_or_default();
    if told.len() == names.len() && told.iter().all(|topic| topic["ErrorCode"] == 0) {
        return Ok(());
    }
    Err(format!("topics were not deleted: {}", told.first().unwrap_or(&answer)).into())
}

/// Fetches these partitions of a topic from `offset` on, again and again, and waits as a consumer does.
fn consume(address: SocketAddr, topic: &str, partitions: &[i32], stop: &AtomicBool, answers: &AtomicU64) -> Result<()> {
    let mut connection = Connection::open(address, PATIENCE)?;
    connection.call(3, &api_versions_request())?;
    let mut next = vec![0i64; partitions.len()];
    while !stop.load(Ordering::Relaxed) {
        let one = |(index, offset): (&i32, &i64)| FetchPartition {
            partition: *index,
            fetch_offset: *offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let asked = partitions.iter().zip(&next).map(one).collect();
        let topics = vec![FetchTopic { topic: text(topic), partitions: asked, ..Default::default() }];
        let request =
            FetchRequest { max_wait_ms: 500, min_bytes: 1, max_bytes: 50 << 20, topics, ..Default::default() };
        let answer = connection.call(11, &request)?;
        for partition in answer.responses.iter().flat_map(|topic| &topic.partitions) {
            let at = partitions.iter().position(|index| *index == partition.partition_index);
            // A consumer of new records continues at the high watermark.
            if let Some(at) = at {
                next[at] = partition.high_watermark.max(0);
            }
        }
        answers.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

/// Runs `work` while so many consumers read the topic. Each has its share of the partitions.
fn beside_consumers<T>(
    address: SocketAddr,
    topic: &str,
    consumers: usize,
    partitions: &dyn Fn(usize) -> Vec<i32>,
    work: impl FnOnce(&AtomicU64) -> Result<T>,
) -> Result<T> {
    let (stop, answers) = (AtomicBool::new(false), AtomicU64::new(0));
    thread::scope(|scope| {
        let threads: Vec<_> = (0..consumers)
            .map(|number| {
                let partitions = partitions(number);
                let (stop, answers) = (&stop, &answers);
                scope.spawn(move || consume(address, topic, &partitions, stop, answers).map_err(|f| f.to_string()))
            })
            .collect();
        let done = work(&answers);
        stop.store(true, Ordering::Relaxed);
        for thread in threads {
            thread.join().map_err(|_| "a consumer panicked")??;
        }
        done
    })
}

/// Sends 500 records a second. Returns the median and the p99 of their latencies, in milliseconds.
fn latencies(address: SocketAddr, topic: &str, seconds: u64) -> Result<(f64, f64)> {
    let count = (seconds * 500).to_string();
    let words = ["--topic", topic, "--connections", "4", "--throughput", "500", "--num-records", &count];
    let [half, _, many, _] = produce_one_by_one(address, &words)?.percentiles;
    Ok((half, many))
}

fn idle_consumers(context: &mut CaseContext<'_>) -> Result<Value> {
    const CONSUMERS: usize = 100;
    const AT_THE_TIP: usize = 50;
    let (partitions, seconds) = if context.long { (1000, 60) } else { (200, 2 * window_seconds(context)) };
    // A node that drives a network port keeps its CPU busy with polling. A second node would have to share that CPU.
    // So this case starts a node of its own only if the running node has no network port.
    let own = (!context.broker.has_port()).then(|| context.own_node(&BrokerOptions::default())).transpose()?;
    let node: &dyn BrokerProcess = own.as_deref().unwrap_or(&*context.broker);
    let address = node.address();
    let mut raw = RawConnection::new(address);
    let empty = context.name("empty");
    create(&mut raw, &empty, partitions, &[])?;
    let share = move |number: usize| {
        let each = partitions as usize / CONSUMERS;
        (number * each..(number + 1) * each).map(|index| index as i32).collect::<Vec<i32>>()
    };
    let idle = beside_consumers(address, &empty, CONSUMERS, &share, |answers| {
        // By now every consumer has sent a fetch and waits.
        wait::until("the consumers", PATIENCE, || Ok((answers.load(Ordering::Relaxed) > 300).then_some(())))?;
        let before = spent(node)?;
        let from = Instant::now();
        let answered = answers.load(Ordering::Relaxed);
        let until = Duration::from_secs(seconds);
        wait::until("the idle time's end", until + PATIENCE, || Ok((from.elapsed() >= until).then_some(())))?;
        let cpu = spent(node)?.cpu.saturating_sub(before.cpu);
        let asked = answers.load(Ordering::Relaxed) - answered;
        println!("     {}: {asked} empty answers in {:?}", node.name(), from.elapsed());
        Ok(cpu.as_secs_f64() / from.elapsed().as_secs_f64())
    })?;
    if context.broker.has_port() {
        println!("skipped: the limit on the CPU time of idle consumers, because a node on a port polls all the time");
    } else {
        hold(context, "cores that 100 idle consumers cost", idle, IDLE_CORE_SHARE_MAX)?;
    }
    let (tip, seconds) = (context.name("tip"), window_seconds(context));
    create(&mut raw, &tip, 4, &[])?;
    let (alone, alone_p99) = latencies(address, &tip, seconds)?;
    let whole = |_: usize| vec![0, 1, 2, 3];
    let (beside, beside_p99) =
        beside_consumers(address, &tip, AT_THE_TIP, &whole, |_| latencies(address, &tip, seconds))?;
    println!("     {}: produce p99 {alone_p99} ms, beside {AT_THE_TIP} at the tip {beside_p99} ms", node.name());
    let most = (alone * TIP_FACTOR_MAX).max(TIP_FLOOR_MS);
    hold_time(context, "median of produce beside consumers at the tip, ms", beside, most)?;
    Ok(json!({ "idle": true, "tip": true }))
}

fn large_topics(context: &mut CaseContext<'_>) -> Result<Value> {
    let (rounds, partitions, topics) = match (context.long, context.broker.name()) {
        (true, "pollux") => (50, 5000, 20_000),
        (false, "kafka") => (3, 50, 100),
        _ => (6, 200, 400),
    };
    let node = context.own_node(&BrokerOptions::default())?;
    let (address, mut raw) = (node.address(), RawConnection::new(node.address()));
    let mut resident = Vec::new();
    for round in 0..rounds {
        let name = [context.name(&format!("large-{round}"))];
        create_many(&mut raw, &name, partitions)?;
        wait::until("its partitions", PATIENCE, || {
            Ok((told_partitions(&mut raw, &name[0])? == partitions).then_some(()))
        })?;
        delete_many(&mut raw, &name)?;
        wait::until("its end", PATIENCE, || Ok((told_partitions(&mut raw, &name[0])? == 0).then_some(())))?;
        resident.push(spent(node.as_ref())?.resident_bytes);
    }
    let (early, last) = (resident[2], resident[rounds - 1]);
    println!("     {}: {} and {} MiB after the third and the last round", node.name(), early >> 20, last >> 20);
    hold(context, "growth, MiB", last.saturating_sub(early) as f64 / 1048576.0, (GROWTH_MAX >> 20) as f64)?;
    metadata_under_load(context, address, topics)?;
    Ok(json!({ "rounds": true, "metadata": true }))
}

/// Returns how many partitions of the topic have a leader, according to Metadata.
fn told_partitions(raw: &mut RawConnection, name: &str) -> Result<i32> {
    use wire::messages::metadata_request::MetadataRequestTopic;
    let topic = MetadataRequestTopic { name: Some(text(name)), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
    let answer = raw.ask(12, &request.into())?;
    let told = answer["answer"]["Topics"][0]["Partitions"].as_array().cloned().unwrap_or_default();
    Ok(told.iter().filter(|partition| partition["LeaderId"] == 1).count() as i32)
}

/// Measures produce requests while another connection asks for Metadata of all topics.
fn metadata_under_load(context: &CaseContext<'_>, address: SocketAddr, topics: usize) -> Result<()> {
    let names: Vec<String> = (0..topics).map(|number| context.name(&format!("one-of-many-{number}"))).collect();
    create_many(&mut RawConnection::new(address), &names, 1)?;
    let (load, seconds) = (context.name("under-load"), window_seconds(context));
    create(&mut RawConnection::new(address), &load, 4, &[])?;
    let (alone, alone_p99) = latencies(address, &load, seconds)?;
    let stop = AtomicBool::new(false);
    let (beside, asked) = thread::scope(|scope| {
        let asker = scope.spawn(|| -> std::result::Result<u64, String> {
            let mut connection = Connection::open(address, PATIENCE).map_err(|error| error.to_string())?;
            let mut asked = 0;
            while !stop.load(Ordering::Relaxed) {
                let request = MetadataRequest { topics: None, ..Default::default() };
                let answer = connection.call(12, &request).map_err(|error| error.to_string())?;
                if answer.topics.len() < topics {
                    return Err(format!("{} of {topics} topics are told", answer.topics.len()));
                }
                asked += 1;
            }
            Ok(asked)
        });
        let found = latencies(address, &load, seconds);
        stop.store(true, Ordering::Relaxed);
        let asked = asker.join().map_err(|_| "the asker panicked")??;
        Ok::<_, crate::Fault>((found?, asked))
    })?;
    let name = context.broker.name();
    println!(
        "     {name}: produce p99 {alone_p99} ms, beside Metadata of {topics} topics {asked} times {} ms",
        beside.1
    );
    let most = (alone * METADATA_FACTOR_MAX).max(TIP_FLOOR_MS);
    hold_time(context, "median of produce beside Metadata of every topic, ms", beside.0, most)
}

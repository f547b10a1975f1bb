//! The clients whose throughput and latency are measured. They do little besides sending and receiving, so that the
//! node is the limit.

use base::Random;
use harness::produce::one_record;
use harness::{NODE_PATIENCE, Result, topics};
use perf::client::{Connection, api_versions_request, fetch_request, produce_request};
use perf::producer_test;
use perf::unreading::FetchedTopic;
use std::io::Read;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use wire::ErrorCode;
use wire::messages::ProduceRequest;

/// The newest versions with topic names instead of ids.
const PRODUCE_VERSION: i16 = 11;
const FETCH_VERSION: i16 = 12;

const LARGE_TOPIC: &str = "large";
const LARGE_BATCH: usize = 1_000_000;
const LARGE_BATCHES: u64 = 16;
const BATCHES_PER_FETCH: u64 = 4;
/// The large batches. A fetch from any of these offsets gets a full answer.
pub const LARGE: FetchedTopic =
    FetchedTopic { topic: LARGE_TOPIC, partitions: 1, offsets: LARGE_BATCHES - BATCHES_PER_FETCH + 1 };
/// The node has the next request while it sends an answer, so the link never waits for the client.
const FETCHES_IN_FLIGHT: usize = 2;
const READ_BYTES: usize = 256 << 10;

const SMALL_TOPIC: &str = "small";
const SMALL_RECORD: usize = 1024;
/// Requests per second of the client that sends at a fixed rate.
const STEADY_RATE: u32 = 5000;

/// Creates the topics, and stores the large batches.
pub fn prepare_topics(node: SocketAddr) -> Result<()> {
    topics::prepare_topic(node, LARGE_TOPIC, 1, &[])?;
    topics::prepare_topic(node, SMALL_TOPIC, 1, &[("retention.bytes", "67108864"), ("segment.bytes", "16777216")])?;
    let mut connection = Connection::open(node, NODE_PATIENCE)?;
    let request = request_of(LARGE_TOPIC, LARGE_BATCH);
    (0..LARGE_BATCHES).try_for_each(|_| produce(&mut connection, &request))
}

fn request_of(topic: &str, bytes: usize) -> ProduceRequest {
    let mut value = vec![0; bytes];
    Random::from_seed(1).fill(&mut value);
    produce_request(topic, 0, one_record(&value).into(), -1, NODE_PATIENCE)
}

fn produce(connection: &mut Connection, request: &ProduceRequest) -> Result<()> {
    let response = connection.call(PRODUCE_VERSION, request)?;
    let partition = response.responses.first().and_then(|topic| topic.partition_responses.first());
    match partition.ok_or("Produce answered without a partition")?.error_code {
        0 => Ok(()),
        code => Err(format!("Produce answered {}", ErrorCode::name_of(code)).into()),
    }
}

pub fn gigabits_per_second(bytes: u64, time: Duration) -> f64 {
    bytes as f64 * 8e-9 / time.as_secs_f64()
}

/// Fetches the large batches again and again on so many connections. Returns the Gbit/s of the answers.
pub fn consume(node: SocketAddr, connections: u16, time: Duration) -> Result<f64> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..connections).map(|_| scope.spawn(|| consume_on_one(node, time))).collect();
        threads.into_iter().map(|thread| thread.join().map_err(|_| "a consumer panicked")?).sum()
    })
}

fn consume_on_one(node: SocketAddr, time: Duration) -> Result<f64> {
    let mut connection = Connection::open(node, NODE_PATIENCE)?;
    let mut stream = connection.try_clone_stream()?;
    stream.set_read_timeout(Some(NODE_PATIENCE))?;
    let least = BATCHES_PER_FETCH as usize * LARGE_BATCH;
    let mut offsets = (0..LARGE.offsets).step_by(BATCHES_PER_FETCH as usize).cycle();
    let mut ask = || {
        let offset = offsets.next().expect("a cycle has no end") as i64;
        let bytes_max = (least + LARGE_BATCH / 2) as i32;
        connection.send(FETCH_VERSION, &fetch_request(LARGE_TOPIC, 0, offset, bytes_max, NODE_PATIENCE)).map(drop)
    };
    let (mut buffer, mut received, began) = (vec![0; READ_BYTES], 0, Instant::now());
    (1..FETCHES_IN_FLIGHT).try_for_each(|_| ask())?;
    while began.elapsed() < time {
        ask()?;
        let mut size = [0; 4];
        stream.read_exact(&mut size)?;
        let mut left = u32::from_be_bytes(size) as usize;
        if left < least {
            return Err(format!("Fetch answered {left} bytes instead of {BATCHES_PER_FETCH} batches").into());
        }
        while left > 0 && began.elapsed() < time {
            let count = left.min(READ_BYTES);
            stream.read_exact(&mut buffer[..count])?;
            (left, received) = (left - count, received + count as u64);
        }
    }
    Ok(gigabits_per_second(received, began.elapsed()))
}

/// Produces records of 1 KiB, each when the last one was acknowledged. So a lost answer is the only segment in flight,
/// and only a timer repairs it. Returns the p50 and the p99 in milliseconds.
pub fn produce_in_turn(node: SocketAddr, time: Duration) -> Result<[f64; 2]> {
    let mut connection = Connection::open(node, NODE_PATIENCE)?;
    let request = request_of(SMALL_TOPIC, SMALL_RECORD);
    let (mut latencies, began) = (Vec::new(), Instant::now());
    while began.elapsed() < time {
        let sent = Instant::now();
        produce(&mut connection, &request)?;
        latencies.push(sent.elapsed());
    }
    latencies.sort();
    Ok([50, 99].map(|percent| latencies[latencies.len() * percent / 100].as_secs_f64() * 1e3))
}

/// Produces records of 1 KiB at a fixed rate, so that a stall counts for every record that was due during it. Returns
/// the p50 and the p99 in milliseconds.
pub fn produce_steadily(node: SocketAddr, time: Duration) -> Result<[f64; 2]> {
    let (warm_up, counted) = (STEADY_RATE / 10, (f64::from(STEADY_RATE) * time.as_secs_f64()) as u32);
    let counts = format!("--warmup-records {warm_up} --num-records {}", warm_up + counted);
    let words = format!("--topic {SMALL_TOPIC} --connections 4 --throughput {STEADY_RATE} {counts}");
    let [p50, _, p99, _] = producer_test::produce_one_by_one(node, &words.split(' ').collect::<Vec<_>>())?.percentiles;
    Ok([p50, p99])
}

/// Connections that have made one request and are silent since.
pub struct IdleConnections(Vec<Connection>);

impl IdleConnections {
    pub fn open(node: SocketAddr, count: usize) -> Result<IdleConnections> {
        let connections = (0..count).map(|_| Connection::open(node, NODE_PATIENCE));
        let mut idle = IdleConnections(connections.collect::<std::result::Result<_, _>>()?);
        idle.ensure_served()?;
        Ok(idle)
    }

    pub fn ensure_served(&mut self) -> Result<()> {
        Ok(self.0.iter_mut().try_for_each(|connection| connection.call(3, &api_versions_request()).map(drop))?)
    }
}

//! Users with a quota produce and fetch as fast as the node lets them, over one connection or over many. Each has to get
//! its quota. Meanwhile a user without a quota alternates between their node and an equal one without other users. So
//! the changing speed of the machine, and the CPU time of their own threads, count on both sides.

use super::{MIB, PATIENCE, held};
use crate::raw::RawConnection;
use crate::{Result, topics};
use harness::produce::one_record;
use harness::subject::Pollux;
use harness::{BrokerOptions, BrokerProcess, free_ports};
use perf::client::{ClientSecurity, Connection, fetch_request, produce_request};
use perf::compare::spread;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use wire::ErrorCode;
use wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use wire::messages::{AlterClientQuotasRequest, ProduceRequest};

const LOGIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const WRITTEN_TOPIC: &str = "written";
/// Each of its partitions has one batch, which the consumers read again and again.
const READ_TOPIC: &str = "read";
const PARTITIONS: i32 = 8;
const FREE_USER: &str = "free";
/// The first burst, and the pause after it, are over by then.
const WARM_UP: Duration = Duration::from_secs(24);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// The free user changes its node after this time.
const TURN_TIME: Duration = Duration::from_millis(50);
/// Its turns of so many seconds give one ratio. That includes a burst of each other user.
const PAIR_SECONDS: u64 = 12;
/// Longer than any throttle time.
const MUTED_PATIENCE: Duration = Duration::from_secs(330);

/// Users with quotas, on one connection and on many, beside a user without one
#[derive(Clone, Debug, clap::Args)]
pub struct QuotasOptions {
    /// Bytes per second of each user
    #[arg(long, default_value_t = 1 << 20)]
    quota: u32,
    /// Connections of the users that have many
    #[arg(long, default_value_t = 64)]
    connections: i32,
    /// Bytes of records in a request
    #[arg(long, default_value_t = 64 << 10)]
    batch: usize,
    /// Seconds to measure. Kafka's windows give out a quota in bursts, about every 12 s
    #[arg(long, default_value_t = 120)]
    duration: u64,
    /// By how much a rate may miss its quota
    #[arg(long, default_value_t = 0.1)]
    tolerance: f64,
    /// By how much the rate of the free user may fall, for noise and for the traffic that the quotas allow
    #[arg(long, default_value_t = 0.03)]
    loss_max: f64,
}

struct User {
    name: &'static str,
    produces: bool,
    connections: i32,
    /// Of records, so far.
    bytes: AtomicU64,
}

pub fn run(options: &QuotasOptions, own: Vec<String>) -> Result<()> {
    let user = |name, produces, connections| User { name, produces, connections, bytes: AtomicU64::new(0) };
    let users = [
        user("producer", true, 1),
        user("producers", true, options.connections),
        user("consumer", false, 1),
        user("consumers", false, options.connections),
    ];
    let (mut node, shared) = start_node(&users, options, &own)?;
    let (mut control, alone) = start_node(&[], options, &own)?;
    let processes = held(&node)?;
    let (rates, ratios) = measure(shared, alone, &users, options)?;
    let at_end = held(&node)?;
    at_end.expect_same_processes(&processes, &node)?;
    node.stop()?;
    control.stop()?;
    println!("required: each user is within {:.0} % of its quota", 100.0 * options.tolerance);
    let mut misses = Vec::new();
    for (user, rate) in users.iter().zip(rates) {
        let share = rate / f64::from(options.quota);
        println!("{} on {} connections: {:.1} % of the quota", user.name, user.connections, 100.0 * share);
        misses.extend(((share - 1.0).abs() > options.tolerance).then_some(user.name));
    }
    let kept = spread(&ratios).ok_or("--duration has to be positive")?;
    println!(
        "{FREE_USER}: {kept:.3} of its rate on a node of its own, required: at least {:.2}",
        1.0 - options.loss_max
    );
    println!("{} MiB resident", at_end.resident / MIB);
    misses.extend((kept.median < 1.0 - options.loss_max).then_some(FREE_USER));
    if misses.is_empty() { Ok(()) } else { Err(format!("these users have missed their rates: {misses:?}").into()) }
}

/// Also returns the address at which users log in.
fn start_node(users: &[User], options: &QuotasOptions, own: &[String]) -> Result<(Pollux, SocketAddr)> {
    let port = free_ports(1)?[0];
    let node = Pollux::start_new(&node_options(users, port, own.to_vec()))?;
    prepare(&mut RawConnection::new(node.address()), users, options)?;
    let address = SocketAddr::new(node.address().ip(), port);
    Ok((node, address))
}

/// Users log in on a second listener. The password of each is its name.
fn node_options(users: &[User], port: u16, own: Vec<String>) -> BrokerOptions {
    let names = users.iter().map(|user| user.name).chain([FREE_USER]);
    let passwords: Vec<String> = names.map(|name| format!("user_{name}={name}")).collect();
    let jaas = format!("{LOGIN_MODULE} {};", passwords.join(" "));
    let settings = [
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OTHER:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.other.plain.sasl.jaas.config", &jaas),
    ];
    BrokerOptions {
        settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        second_listener: Some(port),
        own: [vec!["cores=4".to_owned()], own].concat(),
        ..BrokerOptions::default()
    }
}

fn prepare(raw: &mut RawConnection, users: &[User], options: &QuotasOptions) -> Result<()> {
    let rate = |key: &str| OpData { key: key.into(), value: options.quota.into(), ..Default::default() };
    let entry = |user: &User| EntryData {
        entity: vec![EntityData {
            entity_type: "user".into(),
            entity_name: Some(user.name.into()),
            ..Default::default()
        }],
        ops: vec![rate("producer_byte_rate"), rate("consumer_byte_rate")],
        ..Default::default()
    };
    let request = AlterClientQuotasRequest { entries: users.iter().map(entry).collect(), ..Default::default() };
    raw.connection()?.call(1, &request)?.entries.iter().try_for_each(|entry| check(entry.error_code))?;
    // A view that has the topics also has the quotas.
    topics::create(raw, WRITTEN_TOPIC, PARTITIONS, &[])?;
    topics::create(raw, READ_TOPIC, PARTITIONS, &[])?;
    (0..PARTITIONS)
        .try_for_each(|partition| produce(raw.connection()?, &write_of(READ_TOPIC, partition, options.batch)))
}

fn log_in(address: SocketAddr, user: &str) -> Result<Connection> {
    let jaas = format!("{LOGIN_MODULE} username={user} password={user};");
    let properties =
        [("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", &jaas)];
    Ok(Connection::open_secured(address, MUTED_PATIENCE, &ClientSecurity::from_pairs(properties)?)?)
}

/// Returns the bytes per second of each user, and the ratios of the free one.
fn measure(
    shared: SocketAddr,
    alone: SocketAddr,
    users: &[User],
    options: &QuotasOptions,
) -> Result<(Vec<f64>, Vec<f64>)> {
    let stop = &AtomicBool::new(false);
    let duration = Duration::from_secs(options.duration);
    std::thread::scope(|scope| {
        let clients =
            users.iter().flat_map(|user| (0..user.connections).map(move |number| (user, number % PARTITIONS)));
        let start = |(user, partition)| scope.spawn(move || take_all(shared, user, partition, options.batch, stop));
        let threads: Vec<_> = clients.map(start).collect();
        std::thread::sleep(WARM_UP);
        let free = scope.spawn(move || free_ratios(shared, alone, options.duration.div_ceil(PAIR_SECONDS)));
        let began = Instant::now();
        let mut samples = vec![Vec::new(); users.len()];
        while began.elapsed() < duration {
            for (samples, user) in samples.iter_mut().zip(users) {
                samples.push((began.elapsed().as_secs_f64(), user.bytes.load(Ordering::Relaxed) as f64));
            }
            std::thread::sleep(SAMPLE_INTERVAL);
        }
        stop.store(true, Ordering::Relaxed);
        threads.into_iter().try_for_each(|thread| thread.join().map_err(|_| "a client panicked")?)?;
        Ok((samples.iter().map(|samples| slope(samples)).collect(), free.join().map_err(|_| "a client panicked")??))
    })
}

/// The client ignores its throttle times, so only the node holds it back.
fn take_all(address: SocketAddr, user: &User, partition: i32, batch: usize, stop: &AtomicBool) -> Result<()> {
    let connection = &mut log_in(address, user.name)?;
    let write = write_of(WRITTEN_TOPIC, partition, batch);
    while !stop.load(Ordering::Relaxed) {
        let bytes =
            if user.produces { produce(connection, &write).map(|()| batch) } else { fetch(connection, partition) };
        user.bytes.fetch_add(bytes? as u64, Ordering::Relaxed);
    }
    Ok(())
}

/// The rate of the free user on the shared node, divided by that on the other one.
fn free_ratios(shared: SocketAddr, alone: SocketAddr, pairs: u64) -> Result<Vec<f64>> {
    let mut connections = [log_in(shared, FREE_USER)?, log_in(alone, FREE_USER)?];
    let pair = |_| {
        let mut rounds = [0.0; 2];
        let mut seconds = [0.0; 2];
        while seconds[0] + seconds[1] < PAIR_SECONDS as f64 {
            for (side, connection) in connections.iter_mut().enumerate() {
                let began = Instant::now();
                rounds[side] += free_turn(connection)?;
                seconds[side] += began.elapsed().as_secs_f64();
            }
        }
        Ok(rounds[0] / seconds[0] / (rounds[1] / seconds[1]))
    };
    (0..pairs).map(pair).collect()
}

/// Returns the number of rounds. A round writes a small record and reads a batch.
fn free_turn(connection: &mut Connection) -> Result<f64> {
    let write = write_of(WRITTEN_TOPIC, 0, 100);
    let began = Instant::now();
    let mut rounds = 0.0;
    while began.elapsed() < TURN_TIME {
        produce(connection, &write)?;
        if fetch(connection, 0)? == 0 {
            return Err("the user without a quota was throttled".into());
        }
        rounds += 1.0;
    }
    Ok(rounds)
}

fn write_of(topic: &str, partition: i32, bytes: usize) -> ProduceRequest {
    produce_request(topic, partition, one_record(&vec![7; bytes]).into(), -1, PATIENCE)
}

fn produce(connection: &mut Connection, request: &ProduceRequest) -> Result<()> {
    let response = connection.call(11, request)?;
    let partition = response.responses.first().and_then(|topic| topic.partition_responses.first());
    check(partition.ok_or("Produce answers nothing")?.error_code)
}

fn fetch(connection: &mut Connection, partition: i32) -> Result<usize> {
    let response = connection.call(12, &fetch_request(READ_TOPIC, partition, 0, 1 << 20, Duration::ZERO))?;
    let Some(partition) = response.responses.first().and_then(|topic| topic.partitions.first()) else { return Ok(0) };
    check(partition.error_code)?;
    Ok(partition.records.as_deref().map_or(0, <[u8]>::len))
}

fn check(error_code: i16) -> Result<()> {
    if error_code == 0 { Ok(()) } else { Err(format!("the node answers {}", ErrorCode::name_of(error_code)).into()) }
}

/// Of the line of least squares. Unlike a mean, it hardly depends on whether a burst falls just inside the measurement.
fn slope(points: &[(f64, f64)]) -> f64 {
    let middle = points.iter().map(|(x, _)| x).sum::<f64>() / points.len() as f64;
    let rise: f64 = points.iter().map(|(x, y)| (x - middle) * y).sum();
    rise / points.iter().map(|(x, _)| (x - middle).powi(2)).sum::<f64>()
}

//! Many clients that are slow on purpose or disconnect at a bad moment, beside one that behaves well: bytes one at a
//! time on hundreds of connections, connections that open and close as fast as possible, half-closed connections that
//! still expect answers, resets in the middle of answers, and a producer that never reads its acknowledgements.
//! Afterwards the node must use no more memory and descriptors than before.

use super::behaved::RegularClient;
use super::{Held, MIB, PATIENCE, held};
use crate::{Result, wait};
use base::WallMillis;
use bytes::BytesMut;
use harness::produce::one_record_at;
use harness::subject::Pollux;
use harness::{BrokerOptions, BrokerProcess};
use perf::client::{CallError, Connection, api_versions_request, fetch_request, produce_request};
use rustix::net::sockopt::set_socket_linger;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use wire::ApiKey;
use wire::messages::ProduceRequest;

/// Pause between two bytes.
const TRICKLE: Duration = Duration::from_millis(20);
/// Size of the records whose transfer is interrupted.
const VALUE: usize = 900_000;
const RECORDS: usize = 20;
/// Requests that are still unanswered when the client closes its sending side.
const HALF_CLOSED_REQUESTS: usize = 50;
/// Upper limit for what a producer that reads nothing can send. The node has to stop it long before.
const UNREAD_BYTES_MAX: u64 = 512 * MIB;
/// The receive budget of the node, and some more for new descriptors.
const GROWTH_MAX: u64 = 64 * MIB;
const DESCRIPTORS_MORE: usize = 6;
const LONGEST: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct Plan {
    pub connections: usize,
    pub duration: Duration,
    pub resident_max: u64,
    pub own: Vec<String>,
}

/// Shared by all threads: the signal to stop, and what they have done.
#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    trickled: AtomicU64,
    trickle_ends: AtomicU64,
    opened: AtomicU64,
    half_closed: AtomicU64,
    resets: AtomicU64,
    unread: AtomicU64,
}

impl Shared {
    fn goes_on(&self) -> bool {
        !self.stop.load(Ordering::Acquire)
    }
}

pub fn run(plan: &Plan) -> Result<()> {
    let mut node = Pollux::start_new(&BrokerOptions { own: plan.own.clone(), ..BrokerOptions::default() })?;
    let address = node.address();
    let behaved = RegularClient::start(address)?;
    crate::crash::create(address, "large", 1)?;
    crate::crash::create(address, "unread", 1)?;
    for _ in 0..RECORDS {
        Connection::open(address, PATIENCE)?.call(11, &produce("large", VALUE))?;
    }
    let before = held(&node)?;
    let (most, shared) = attack(plan, &node, &behaved, address)?;
    let rounds = behaved.finish()?;
    println!("the client that behaves: {}", rounds.told());
    let after = wait::until("what they held to come back", PATIENCE, || {
        let now = held(&node)?;
        let back = now.descriptors <= before.descriptors + DESCRIPTORS_MORE;
        Ok((back && now.resident <= before.resident + GROWTH_MAX).then_some(now))
    })?;
    after.expect_same_processes(&before, &node)?;
    println!(
        "{} bytes one at a time ({} connections ended for it), {} connections opened and ended, {} ends of sending, {} \
         resets, {} MiB sent without reading an answer",
        shared.trickled.load(Ordering::Relaxed),
        shared.trickle_ends.load(Ordering::Relaxed),
        shared.opened.load(Ordering::Relaxed),
        shared.half_closed.load(Ordering::Relaxed),
        shared.resets.load(Ordering::Relaxed),
        shared.unread.load(Ordering::Relaxed) / MIB,
    );
    println!(
        "descriptors {} before, {} at most, {} after; resident {} MiB before, {} at most, {} after",
        before.descriptors,
        most.descriptors,
        after.descriptors,
        before.resident / MIB,
        most.resident / MIB,
        after.resident / MIB
    );
    if most.resident > plan.resident_max * MIB || rounds.quantile(1.0) > LONGEST {
        return Err("memory grew beyond its limit, or the client that behaves was kept waiting".into());
    }
    if shared.unread.load(Ordering::Relaxed) >= UNREAD_BYTES_MAX {
        return Err("a producer that never reads is taken from without end".into());
    }
    node.stop()
}

/// The work of one thread until it has to stop. The number is that of its connections.
type SlowClient = fn(SocketAddr, &Shared, usize) -> Result<()>;

/// Runs all slow clients at once for a while. Returns the highest use of memory and descriptors.
fn attack(plan: &Plan, node: &Pollux, behaved: &RegularClient, address: SocketAddr) -> Result<(Held, Arc<Shared>)> {
    let shared = Arc::new(Shared::default());
    let acts: [(&str, SlowClient); 5] = [
        ("sends single bytes", trickle),
        ("opens and closes connections", churn),
        ("closes its sending side", half_close),
        ("resets connections", reset),
        ("never reads", never_read),
    ];
    let threads = acts.map(|(name, act)| {
        let (own, connections) = (shared.clone(), plan.connections);
        std::thread::spawn(move || {
            let ended = act(address, &own, connections);
            // If one client fails, all stop.
            own.stop.store(true, Ordering::Release);
            ended.map_err(|fault| format!("the client that {name}: {fault}").into())
        })
    });
    let until = Instant::now() + plan.duration;
    let mut most = held(node)?;
    while Instant::now() < until && shared.goes_on() && behaved.is_running() {
        let now = held(node)?;
        most.resident = most.resident.max(now.resident);
        most.descriptors = most.descriptors.max(now.descriptors);
        std::thread::sleep(Duration::from_millis(50));
    }
    shared.stop.store(true, Ordering::Release);
    for thread in threads {
        join(thread)?;
    }
    Ok((most, shared))
}

fn join(thread: JoinHandle<Result<()>>) -> Result<()> {
    thread.join().map_err(|_| "a hostile client panicked")?
}

fn produce(topic: &str, value: usize) -> ProduceRequest {
    produce_request(topic, 0, one_record_at(WallMillis(1), &vec![7; value]).into(), -1, PATIENCE)
}

/// Appends a request to the frame.
fn encode<R: wire::Request>(frame: &mut BytesMut, version: i16, number: i32, request: &R) -> Result<()> {
    Ok(wire::encode_request(frame, version, number, Some("tricklers"), request).map_err(|error| error.to_string())?)
}

/// Sends a produce request one byte at a time on each of many connections. A connection that the node ends is opened
/// again.
fn trickle(address: SocketAddr, shared: &Shared, connections: usize) -> Result<()> {
    let mut frame = BytesMut::new();
    encode(&mut frame, 11, 1, &produce("large", 20_000))?;
    let open = || -> Result<(TcpStream, usize)> {
        let stream = TcpStream::connect_timeout(&address, PATIENCE)?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        Ok((stream, 0))
    };
    let mut all = (0..connections).map(|_| open()).collect::<Result<Vec<_>>>()?;
    while shared.goes_on() {
        let began = Instant::now();
        for (stream, sent) in &mut all {
            let alive = stream.write(&frame[*sent..=*sent]).is_ok() && *sent + 1 < frame.len();
            if alive {
                *sent += 1;
                shared.trickled.fetch_add(1, Ordering::Relaxed);
            } else {
                shared.trickle_ends.fetch_add(1, Ordering::Relaxed);
                (*stream, *sent) = open()?;
            }
        }
        std::thread::sleep(TRICKLE.saturating_sub(began.elapsed()));
    }
    Ok(())
}

/// Opens and closes connections in every way, as fast as one thread can.
fn churn(address: SocketAddr, shared: &Shared, _: usize) -> Result<()> {
    let mut frame = BytesMut::new();
    encode(&mut frame, 3, 1, &api_versions_request())?;
    while shared.goes_on() {
        let number = shared.opened.fetch_add(1, Ordering::Relaxed);
        let mut stream = TcpStream::connect_timeout(&address, PATIENCE)?;
        // The node may refuse the request. This test is about connections.
        let _told = match number % 4 {
            0 => Ok(()),
            1 => stream.write_all(&frame[..frame.len() / 2]),
            2 => stream.write_all(&frame),
            _ => stream.write_all(&frame).and_then(|()| stream.read(&mut [0; 3]).map(drop)),
        };
        // A reset, which leaves no port of this host in TIME_WAIT.
        set_socket_linger(&stream, Some(Duration::ZERO))?;
    }
    Ok(())
}

/// Sends requests and closes the sending side. All answers must arrive before the node closes its side.
fn half_close(address: SocketAddr, shared: &Shared, _: usize) -> Result<()> {
    while shared.goes_on() {
        let mut connection = Connection::open(address, PATIENCE)?;
        for _ in 0..HALF_CLOSED_REQUESTS {
            connection.send(3, &api_versions_request())?;
        }
        connection.send(12, &fetch_request("large", 0, 0, 4 << 20, Duration::from_millis(100)))?;
        connection.stream().shutdown(Shutdown::Write)?;
        let local = connection.stream().local_addr()?;
        let expected = std::iter::repeat_n((ApiKey::ApiVersions, 3), HALF_CLOSED_REQUESTS).chain([(ApiKey::Fetch, 12)]);
        for (number, (api, version)) in (1..).zip(expected) {
            connection
                .receive_kind(api, version, number)
                .map_err(|fault| format!("{local}, answer {number}: {fault}"))?;
        }
        match connection.receive_frame() {
            Err(CallError::Closed) => {}
            other => return Err(format!("after the end of sending and all answers: {other:?}").into()),
        }
        shared.half_closed.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

/// Asks for megabytes, reads a part of the answer, and resets the connection.
fn reset(address: SocketAddr, shared: &Shared, _: usize) -> Result<()> {
    let mut taken = [0; 4096];
    while shared.goes_on() {
        let mut connection = Connection::open(address, PATIENCE)?;
        connection.send(12, &fetch_request("large", 0, 0, 16 << 20, Duration::from_millis(100)))?;
        let mut stream = connection.into_stream();
        let pieces = shared.resets.fetch_add(1, Ordering::Relaxed) % 40;
        for _ in 0..pieces {
            if stream.read(&mut taken)? == 0 {
                return Err("the node ends a connection that reads its answer".into());
            }
        }
        set_socket_linger(&stream, Some(Duration::ZERO))?;
    }
    Ok(())
}

/// Produces and never reads an acknowledgement. The node must stop reading from this connection.
fn never_read(address: SocketAddr, shared: &Shared, _: usize) -> Result<()> {
    let mut frame = BytesMut::new();
    // Many small requests, so that their answers fill the socket.
    for number in 0..200 {
        encode(&mut frame, 11, number, &produce("unread", 10))?;
    }
    let open = || -> Result<TcpStream> {
        let stream = TcpStream::connect_timeout(&address, PATIENCE)?;
        rustix::net::sockopt::set_socket_recv_buffer_size(&stream, 8 << 10)?;
        stream.set_write_timeout(Some(Duration::from_millis(100)))?;
        Ok(stream)
    };
    let mut stream = open()?;
    while shared.goes_on() && shared.unread.load(Ordering::Relaxed) < UNREAD_BYTES_MAX {
        match stream.write(&frame) {
            Ok(0) => stream = open()?,
            Ok(count) => {
                // A partly sent request has to be completed, or the next one would not be understood.
                let rest = frame.len() - count;
                if rest > 0 && stream.write_all(&frame[count..]).is_err() && shared.goes_on() {
                    stream = wait_and_open(shared, &open)?;
                }
                shared.unread.fetch_add(count as u64, Ordering::Relaxed);
            }
            Err(_) => stream = wait_and_open(shared, &open)?,
        }
    }
    Ok(())
}

/// The connection of the caller is blocked or has ended. Keeps it for a while, and then opens another one.
fn wait_and_open(shared: &Shared, open: &impl Fn() -> Result<TcpStream>) -> Result<TcpStream> {
    let until = Instant::now() + Duration::from_millis(500);
    while shared.goes_on() && Instant::now() < until {
        std::thread::sleep(Duration::from_millis(20));
    }
    open()
}

//! A producer at a fixed rate that notes the latency of each request, so that any span of time can be judged later.
//!
//! One thread sends, and one for each connection receives. The sender never waits for a response, so a broker that
//! stalls is charged for every request that was due meanwhile.

use super::produce::{PRODUCE_VERSION, before_now, check_produced};
use crate::client::{Connection, produce_request};
use batch::BatchBuilder;
use harness::{NODE_PATIENCE, Result};
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};
use wire::messages::ProduceRequest;

const VALUE_BYTES: usize = 1024;

/// When each request was sent, and how long its response took.
#[derive(Default)]
pub struct RequestTimes(Vec<(Instant, Duration)>);

impl RequestTimes {
    /// A percentile in milliseconds of the requests that were sent in these spans. NaN if there are none.
    pub fn percentile(&self, percent: usize, spans: &[&Range<Instant>]) -> f64 {
        let within = self.0.iter().filter(|(sent, _)| spans.iter().any(|span| span.contains(sent)));
        let mut latencies: Vec<Duration> = within.map(|(_, latency)| *latency).collect();
        latencies.sort_unstable();
        let rank = (latencies.len() * percent).div_ceil(100);
        rank.checked_sub(1).map_or(f64::NAN, |at| latencies[at].as_secs_f64() * 1e3)
    }
}

/// Sends `rate` requests a second with acks=all to partition 0 of the topic, as long as `work` runs. The connections
/// take turns.
pub fn produce_during<T>(
    broker: SocketAddr,
    topic: &str,
    rate: u32,
    connections: usize,
    work: impl FnOnce() -> Result<T>,
) -> Result<(T, RequestTimes)> {
    let batch = BatchBuilder::new().append(before_now(Duration::ZERO)?, None, Some(&[b'x'; VALUE_BYTES]), &[]).build();
    let request = produce_request(topic, 0, batch.into(), -1, NODE_PATIENCE);
    let (running, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        let mut senders = Vec::new();
        let mut receivers = Vec::new();
        for _ in 0..connections {
            let sending = Connection::open(broker, NODE_PATIENCE)?;
            let receiving = Connection::over(sending.try_clone_stream()?, NODE_PATIENCE)?;
            let (sent, in_flight) = mpsc::channel();
            senders.push((sending, sent));
            receivers.push(scope.spawn(move || receive_all(receiving, in_flight)));
        }
        let sender = scope.spawn(move || -> Result<()> {
            let mut due = Instant::now();
            for turn in (0..connections).cycle() {
                if ended.recv_timeout(due.saturating_duration_since(Instant::now())) != Err(RecvTimeoutError::Timeout) {
                    break;
                }
                let (sending, sent) = &mut senders[turn];
                sent.send((Instant::now(), sending.send(PRODUCE_VERSION, &request)?))?;
                due += Duration::from_secs(1) / rate;
            }
            Ok(())
        });
        let result = work();
        drop(running);
        let mut times = RequestTimes::default();
        for receiver in receivers {
            times.0.extend(receiver.join().map_err(|_| "a thread that receives responses panicked")??.0);
        }
        sender.join().map_err(|_| "the thread that sends requests panicked")??;
        Ok((result?, times))
    })
}

/// `in_flight` has the time and the correlation id of each request that was sent on this connection.
fn receive_all(mut connection: Connection, in_flight: mpsc::Receiver<(Instant, i32)>) -> Result<RequestTimes> {
    let mut times = RequestTimes::default();
    for (at, correlation) in in_flight {
        check_produced(&connection.receive::<ProduceRequest>(PRODUCE_VERSION, correlation)?)?;
        times.0.push((at, at.elapsed()));
    }
    Ok(times)
}

//! Sends requests to the leaders that a healthy node names, and gives a request up as soon as its leader changes.
//! So the measured times have no timeout of a client in them.

use crate::Result;
use base::SortedMap;
use client::connection::Connection;
use harness::NODE_PATIENCE;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use wire::Request;
use wire::messages::{MetadataRequest, MetadataResponse};

/// The time between two looks at the known leaders. A look sends nothing.
pub(super) const LOOK: Duration = Duration::from_millis(8);
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// A pause between two attempts is this part of the time so far, which bounds both the error and the load.
const PAUSE_DIVISOR: u32 = 50;
/// The kernel of a node that can be reached accepts at once.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(25);
/// A request without an answer is repeated after this time, also at the same leader.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn pause_since(began: Instant) -> Duration {
    PAUSE_MIN.max(began.elapsed() / PAUSE_DIVISOR)
}

/// All topics, each with its partitions in order.
pub(super) fn metadata(connection: &mut Connection) -> Result<MetadataResponse> {
    let mut response = connection.call(12, &MetadataRequest { topics: None, ..Default::default() })?;
    response.topics.iter_mut().for_each(|topic| topic.partitions.sort_by_key(|partition| partition.partition_index));
    Ok(response)
}

pub(super) struct RoutePlan {
    /// In the order of the ids.
    pub addresses: Vec<SocketAddr>,
    /// The node that names the leaders.
    pub witness: i32,
    /// A node that gets no requests.
    pub avoided: Option<i32>,
    pub began: Instant,
    pub cap: Duration,
}

pub(super) struct Routes {
    plan: RoutePlan,
    leaders: Mutex<SortedMap<String, Arc<[i32]>>>,
}

impl Routes {
    /// Follows the leaders while `act` runs.
    pub fn follow<T>(plan: RoutePlan, act: impl FnOnce(&Routes) -> Result<T>) -> Result<T> {
        let mut witness = Connection::open(plan.addresses[plan.witness as usize - 1], NODE_PATIENCE)?;
        let routes = &Routes { plan, leaders: Mutex::default() };
        routes.refresh(&mut witness)?;
        std::thread::scope(|scope| {
            let (running, end) = channel::<()>();
            let watcher = scope.spawn(move || -> Result<()> {
                while end.recv_timeout(pause_since(routes.plan.began)) == Err(RecvTimeoutError::Timeout) {
                    routes.refresh(&mut witness).map_err(|fault| format!("Metadata of a healthy node: {fault}"))?;
                }
                Ok(())
            });
            let outcome = act(routes);
            drop(running);
            watcher.join().expect("the watcher does not panic").and(outcome)
        })
    }

    fn refresh(&self, witness: &mut Connection) -> Result<()> {
        for topic in metadata(witness)?.topics {
            let name = topic.name.as_deref().unwrap_or_default().to_owned();
            let leaders = topic.partitions.iter().map(|partition| partition.leader_id).collect();
            self.leaders.lock().expect("no holder panics").insert(name, leaders);
        }
        Ok(())
    }

    /// By partition.
    pub fn leaders(&self, topic: &str) -> Arc<[i32]> {
        self.leaders.lock().expect("no holder panics").get(topic).cloned().unwrap_or_default()
    }

    pub fn elapsed(&self) -> Duration {
        self.plan.began.elapsed()
    }

    pub fn is_over(&self) -> bool {
        self.elapsed() >= self.plan.cap
    }

    pub fn pause(&self) {
        std::thread::sleep(pause_since(self.plan.began));
    }

    /// One attempt on a new connection. It waits only while `is_wanted` holds.
    pub fn call<R: Request>(
        &self,
        node: i32,
        version: i16,
        request: &R,
        mut is_wanted: impl FnMut() -> bool,
    ) -> Result<R::Response> {
        if node < 1 || self.plan.avoided == Some(node) {
            return Err(format!("the leader is {node}").into());
        }
        let stream = TcpStream::connect_timeout(&self.plan.addresses[node as usize - 1], CONNECT_TIMEOUT)?;
        let mut connection = Connection::over(stream, REQUEST_TIMEOUT)?;
        connection.stream().set_write_timeout(Some(CONNECT_TIMEOUT))?;
        connection.stream().set_read_timeout(Some(LOOK))?;
        let sent = Instant::now();
        let correlation = connection.send(version, request)?;
        let is_silence = |error: std::io::Error| matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted);
        while connection.stream().peek(&mut [0]).is_err_and(is_silence) {
            if !is_wanted() || self.is_over() || sent.elapsed() > REQUEST_TIMEOUT {
                return Err(format!("node {node} does not answer").into());
            }
        }
        Ok(connection.receive::<R>(version, correlation)?)
    }

    /// Repeats a request at the leader of a partition until its response passes `check`. Fails only at the cap.
    pub fn insist<R: Request>(
        &self,
        topic: &str,
        partition: usize,
        version: i16,
        request: &R,
        check: impl Fn(&R::Response) -> Result<()>,
    ) -> Result<R::Response> {
        let leader = || self.leaders(topic).get(partition).copied().unwrap_or(-1);
        loop {
            let asked = leader();
            let response = self.call(asked, version, request, || leader() == asked);
            match response.and_then(|response| check(&response).map(|()| response)) {
                Ok(response) => return Ok(response),
                Err(fault) if self.is_over() => {
                    return Err(format!("{} at {topic}-{partition}: {fault}", R::API).into());
                }
                Err(_) if leader() == asked => self.pause(),
                Err(_) => {}
            }
        }
    }
}

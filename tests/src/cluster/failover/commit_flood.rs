//! Floods the active controller's node with offset commits, and measures how fast its quorum answers meanwhile. The
//! quorum and the group coordinators run on one thread.

use crate::Result;
use client::connection::Connection;
use harness::cluster::{Cluster, describe_quorum_request, eventually};
use harness::{NODE_PATIENCE, succeeded};
use std::time::{Duration, Instant};
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::{FindCoordinatorRequest, OffsetCommitRequest};

const COMMIT_VERSION: i16 = 8;
const PROBE_INTERVAL: Duration = Duration::from_millis(10);

/// A group with one commit under way.
struct Committer {
    connection: Connection,
    request: OffsetCommitRequest,
    correlation: Option<i32>,
}

impl Committer {
    fn new(connection: Connection, group: &str, topic: &str) -> Committer {
        let partitions = vec![OffsetCommitRequestPartition::default()];
        let topics = vec![OffsetCommitRequestTopic { name: topic.into(), partitions, ..Default::default() }];
        let request = OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
        Committer { connection, request, correlation: None }
    }

    /// Waits for the last commit, and sends the next one.
    fn commit_again(&mut self) -> Result<()> {
        if let Some(correlation) = self.correlation.take() {
            let response = self.connection.receive::<OffsetCommitRequest>(COMMIT_VERSION, correlation)?;
            let mut answers = response.topics.iter().flat_map(|topic| &topic.partitions);
            succeeded("OffsetCommit", answers.next().map(|answer| answer.error_code))?;
        }
        self.request.topics[0].partitions[0].committed_offset += 1;
        self.correlation = Some(self.connection.send(COMMIT_VERSION, &self.request)?);
        Ok(())
    }
}

pub(super) struct CommitFlood {
    committers: Vec<Committer>,
    /// To the controller listener.
    quorum: Connection,
}

impl CommitFlood {
    /// Opens a connection for each of `groups` consumer groups. With 0 groups, `run` measures the quorum without a flood.
    pub fn prepare(cluster: &mut Cluster, topic: &str, groups: usize) -> Result<CommitFlood> {
        let controller = cluster.active_controller()?;
        let listeners = cluster.listeners(controller)?;
        let mut finder = cluster.connect()?;
        let mut committers = Vec::new();
        let mut names = (0..).map(|number: usize| format!("flood-{number}"));
        while committers.len() < groups
            && let Some(group) = names.next()
        {
            if coordinator_of(&mut finder, &group)? == controller {
                let mut committer = Committer::new(Connection::open(listeners.broker, NODE_PATIENCE)?, &group, topic);
                // The coordinator may still be loading.
                eventually(|| committer.commit_again().and_then(|()| committer.commit_again()))?;
                committers.push(committer);
            }
        }
        Ok(CommitFlood { committers, quorum: Connection::open(listeners.controller, NODE_PATIENCE)? })
    }

    /// Prints the rate of the commits and the round trips of DescribeQuorum. Fails at the first refusal.
    pub fn run(self, time: Duration) -> Result<()> {
        let CommitFlood { mut committers, mut quorum } = self;
        let end = Instant::now() + time;
        let (commits, round_trips) = std::thread::scope(|scope| {
            let probe = scope.spawn(|| time_quorum(&mut quorum, end));
            (commit_until(&mut committers, end), probe.join().expect("the probe does not panic"))
        });
        let mut round_trips = round_trips?;
        round_trips.sort();
        println!("{:.0} offset commits a second", commits? as f64 / time.as_secs_f64());
        let at = |percent: usize| round_trips[(round_trips.len() - 1) * percent / 100];
        println!("the quorum answered in {:.1?} (p50), {:.1?} (p99) and {:.1?} at most", at(50), at(99), at(100));
        Ok(())
    }
}

fn coordinator_of(connection: &mut Connection, group: &str) -> Result<i32> {
    let request = FindCoordinatorRequest { key: group.into(), ..Default::default() };
    eventually(|| {
        let response = connection.call(3, &request)?;
        succeeded("FindCoordinator", Some(response.error_code)).map(|()| response.node_id)
    })
}

/// Returns the number of commits.
fn commit_until(committers: &mut [Committer], end: Instant) -> Result<usize> {
    let mut commits = 0;
    while !committers.is_empty() && Instant::now() < end {
        committers.iter_mut().try_for_each(Committer::commit_again)?;
        commits += committers.len();
    }
    Ok(commits)
}

/// Returns at least one round trip.
fn time_quorum(quorum: &mut Connection, end: Instant) -> Result<Vec<Duration>> {
    let request = describe_quorum_request();
    let mut round_trips = Vec::new();
    while round_trips.is_empty() || Instant::now() < end {
        let sent = Instant::now();
        let response = quorum.call(1, &request)?;
        round_trips.push(sent.elapsed());
        let mut answers = response.topics.iter().flat_map(|topic| &topic.partitions);
        succeeded("DescribeQuorum", answers.next().map(|answer| answer.error_code))?;
        std::thread::sleep(PROBE_INTERVAL);
    }
    Ok(round_trips)
}

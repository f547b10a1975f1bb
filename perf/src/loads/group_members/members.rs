//! The event loop that runs the members of many groups on one thread.

use super::group::Group;
use super::queries;
use super::subscription::SubscribedTopics;
use crate::loads::connections::Connections;
use base::{Random, Uuid};
use harness::{Result, succeeded};
use hdrhistogram::Histogram;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};
use wire::messages::{ConsumerGroupHeartbeatRequest, OffsetCommitRequest};

const HEARTBEAT_VERSION: i16 = 1;
const COMMIT_VERSION: i16 = 10;
/// The deadline for groups to become stable, and for the last responses of a run.
const PATIENCE: Duration = Duration::from_secs(300);
/// The histogram of latencies is exact to one part in a thousand.
const LATENCY_DIGITS: u8 = 3;

/// The requests that the broker has answered during one run.
pub struct MemberTraffic {
    time: Duration,
    micros: Histogram<u64>,
}

impl MemberTraffic {
    fn new() -> MemberTraffic {
        MemberTraffic { time: Duration::ZERO, micros: Histogram::new(LATENCY_DIGITS).expect("at most 5 digits") }
    }

    pub fn requests(&self) -> u64 {
        self.micros.len()
    }

    pub fn per_second(&self) -> f64 {
        self.requests() as f64 / self.time.as_secs_f64()
    }

    /// A latency begins when the request is due, so it includes any wait for the connection.
    pub fn percentile_ms(&self, percent: f64) -> f64 {
        self.micros.value_at_percentile(percent) as f64 / 1e3
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Api {
    Heartbeat,
    Commit,
}

/// A request of a member. Its content is decided when it is sent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Call {
    due: Duration,
    member: usize,
    api: Api,
}

/// Where the state of a member is.
#[derive(Clone, Copy)]
struct Place {
    group: usize,
    index: usize,
}

/// The members act only during a *run*, which is a call of `stabilize`, `keep_alive` or `commit`. Between runs, no
/// request is in flight and their clock stands still. So their heartbeats stay spread while the broker is stopped.
pub struct GroupMembers {
    broker: SocketAddr,
    groups: Vec<Group>,
    members: Vec<Place>,
    random: Random,
    connections: Connections,
    /// The calls of each connection. The first one is in flight.
    queues: Vec<VecDeque<Call>>,
    queued_calls: usize,
    /// The heartbeats that are not due yet.
    timers: BinaryHeap<Reverse<Call>>,
    /// The time of all finished runs.
    clock: Duration,
    run_began: Instant,
    measured_api: Api,
    traffic: MemberTraffic,
}

impl GroupMembers {
    /// Opens the connections for groups with these ids. The groups have no members yet.
    pub fn connect(
        broker: SocketAddr,
        topics: &Rc<SubscribedTopics>,
        group_ids: impl IntoIterator<Item = String>,
        connections: usize,
    ) -> Result<GroupMembers> {
        assert!(connections > 0);
        Ok(GroupMembers {
            broker,
            groups: group_ids.into_iter().map(|id| Group::new(id.into(), Rc::clone(topics))).collect(),
            members: Vec::new(),
            // All brokers get the same member ids.
            random: Random::from_seed(0),
            connections: Connections::open(broker, connections)?,
            queues: vec![VecDeque::new(); connections],
            queued_calls: 0,
            timers: BinaryHeap::new(),
            clock: Duration::ZERO,
            run_began: Instant::now(),
            measured_api: Api::Heartbeat,
            traffic: MemberTraffic::new(),
        })
    }

    /// Connects to a broker that has restarted. The groups are stable again when every member has sent a heartbeat.
    pub fn reconnect(&mut self) -> Result<()> {
        self.connections = Connections::open(self.broker, self.queues.len())?;
        self.groups.iter_mut().for_each(Group::on_disconnect);
        Ok(())
    }

    /// Adds `count` members to each group. They join at even distances during the first `spread` of the next run.
    pub fn add(&mut self, count: usize, spread: Duration) -> Result<()> {
        let total = self.groups.len() * count;
        for number in 0..total {
            let group = number / count;
            let index = self.groups[group].add_member(Uuid::random(&mut self.random))?;
            let due = self.clock + spread.mul_f64(number as f64 / total as f64);
            self.timers.push(Reverse(Call { due, member: self.members.len(), api: Api::Heartbeat }));
            self.members.push(Place { group, index });
        }
        Ok(())
    }

    /// Runs until all groups are stable, and returns the time until then.
    pub fn stabilize(&mut self) -> Result<Duration> {
        self.begin_run(Api::Heartbeat);
        let deadline = self.clock + PATIENCE;
        let mut awaited = 0;
        while let Some(unsettled) = self.find_unsettled(awaited) {
            awaited = unsettled;
            if self.now() >= deadline {
                return Err(format!("{} is not stable after {PATIENCE:?}", self.state_of(awaited)).into());
            }
            self.turn(deadline)?;
        }
        let time = self.run_began.elapsed();
        self.finish_run()?;
        Ok(time)
    }

    /// Sends heartbeats for this long, and returns them.
    pub fn keep_alive(&mut self, time: Duration) -> Result<MemberTraffic> {
        self.begin_run(Api::Heartbeat);
        let end = self.clock + time;
        while self.now() < end {
            self.turn(end)?;
        }
        self.finish_run()
    }

    /// Commits offsets for this long, and returns the commits. With a `rate` per second, the members take turns.
    /// Without one, every member commits at least once, and again as soon as it has the response.
    pub fn commit(&mut self, time: Duration, rate: Option<f64>) -> Result<MemberTraffic> {
        self.begin_run(Api::Commit);
        let end = self.clock + time;
        if let Some(rate) = rate {
            for number in 0..(time.as_secs_f64() * rate).ceil() as usize {
                let due = self.clock + Duration::from_secs_f64(number as f64 / rate);
                // At least one turn, so that a client that is late still reads its responses.
                self.turn(due)?;
                while self.now() < due {
                    self.turn(due)?;
                }
                self.enqueue(Call { due, member: number % self.members.len(), api: Api::Commit })?;
            }
        } else {
            for member in 0..self.members.len() {
                self.enqueue(Call { due: self.now(), member, api: Api::Commit })?;
            }
            while self.now() < end {
                for answered in self.turn(end)?.into_iter().filter(|call| call.api == Api::Commit) {
                    self.enqueue(Call { due: self.now(), ..answered })?;
                }
            }
        }
        self.finish_run()
    }

    /// How often a member has given up a partition.
    pub fn revocations(&self) -> usize {
        self.groups.iter().map(Group::revocations).sum()
    }

    /// Checks all groups with ConsumerGroupDescribe. Returns the time of the requests.
    pub fn check_descriptions(&self) -> Result<Duration> {
        queries::check_descriptions(self.broker, &self.groups)
    }

    /// Checks all groups with ListGroups. Returns the time of the request.
    pub fn check_list(&self) -> Result<Duration> {
        queries::check_list(self.broker, &self.groups)
    }

    /// Checks all committed offsets with OffsetFetch.
    pub fn check_offsets(&self) -> Result<()> {
        queries::check_offsets(self.broker, &self.groups)
    }

    fn now(&self) -> Duration {
        self.clock + self.run_began.elapsed()
    }

    /// The search begins at the last result, which is mostly still unsettled.
    fn find_unsettled(&self, first: usize) -> Option<usize> {
        (first..self.members.len()).chain(0..first).find(|member| {
            let Place { group, index } = self.members[*member];
            !self.groups[group].is_settled(index)
        })
    }

    fn state_of(&self, member: usize) -> String {
        let Place { group, index } = self.members[member];
        self.groups[group].state_of(index)
    }

    fn begin_run(&mut self, measured_api: Api) {
        debug_assert_eq!(self.queued_calls, 0);
        self.run_began = Instant::now();
        self.measured_api = measured_api;
    }

    fn finish_run(&mut self) -> Result<MemberTraffic> {
        // No timer fires from here on, so the clock stops here.
        let end = self.now();
        while self.queued_calls > 0 {
            if self.now() >= end + PATIENCE {
                return Err(format!("{} requests have no response after {PATIENCE:?}", self.queued_calls).into());
            }
            self.receive(end + PATIENCE)?;
        }
        self.clock = end;
        self.traffic.time = self.run_began.elapsed();
        Ok(std::mem::replace(&mut self.traffic, MemberTraffic::new()))
    }

    /// Sends the heartbeats that are due, and waits for responses until `deadline` at most. Returns the answered calls.
    fn turn(&mut self, deadline: Duration) -> Result<Vec<Call>> {
        let now = self.now();
        while let Some(&Reverse(call)) = self.timers.peek() {
            if call.due > now {
                return self.receive(deadline.min(call.due));
            }
            self.timers.pop();
            self.enqueue(call)?;
        }
        self.receive(deadline)
    }

    fn enqueue(&mut self, call: Call) -> Result<()> {
        let connection = call.member % self.queues.len();
        self.queues[connection].push_back(call);
        self.queued_calls += 1;
        if self.queues[connection].len() == 1 { self.send_first(connection) } else { Ok(()) }
    }

    fn send_first(&mut self, connection: usize) -> Result<()> {
        let Some(call) = self.queues[connection].front() else { return Ok(()) };
        let Place { group, index } = self.members[call.member];
        let group = &mut self.groups[group];
        match call.api {
            Api::Heartbeat => self.connections.send(connection, HEARTBEAT_VERSION, &group.heartbeat(index)),
            Api::Commit => self.connections.send(connection, COMMIT_VERSION, &group.next_commit(index)),
        }
    }

    fn receive(&mut self, deadline: Duration) -> Result<Vec<Call>> {
        let mut answered = Vec::new();
        for connection in self.connections.wait(deadline.saturating_sub(self.now()))? {
            let call = self.queues[connection].pop_front().ok_or("a response has come without a request")?;
            self.queued_calls -= 1;
            if call.api == self.measured_api {
                self.traffic.micros.record((self.now() - call.due).as_micros() as u64)?;
            }
            self.on_response(connection, call).map_err(|fault| format!("{}: {fault}", self.state_of(call.member)))?;
            self.send_first(connection)?;
            answered.push(call);
        }
        Ok(answered)
    }

    fn on_response(&mut self, connection: usize, call: Call) -> Result<()> {
        match call.api {
            Api::Heartbeat => {
                let response = self.connections.take::<ConsumerGroupHeartbeatRequest>(connection, HEARTBEAT_VERSION)?;
                let Place { group, index } = self.members[call.member];
                let pause = self.groups[group].on_heartbeat(index, &response)?;
                self.timers.push(Reverse(Call { due: self.now() + pause, ..call }));
                Ok(())
            }
            Api::Commit => {
                let response = self.connections.take::<OffsetCommitRequest>(connection, COMMIT_VERSION)?;
                let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
                succeeded("OffsetCommit", codes.max_by_key(|code| *code != 0))
            }
        }
    }
}

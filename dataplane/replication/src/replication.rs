//! The fetchers of one core, one for each leader.

use crate::addresses::HostLookup;
use crate::fetcher::Fetcher;
use crate::login_job::{LoginJob, LoginJobResult};
use crate::options::Options;
use crate::turn::{Budget, FollowerTurn};
use base::{Monotonic, NodeId};
use counters::{CoreCounters, Counter};
use net::{StreamEvent, Streams};
use partition::FollowChange;
use sasl::NodeSasl;
use settings::BrokerSettings;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;

pub struct Replication {
    options: Rc<Options>,
    /// A fetcher without partitions has no connection. It stays, so that its next request can close its old session.
    fetchers: Vec<Fetcher>,
    /// `send_requests` has spent its budget.
    has_left_over: bool,
}

impl Replication {
    pub fn new(broker: &BrokerSettings, sasl: &NodeSasl) -> Replication {
        Replication { options: Rc::new(Options::of(broker, sasl)), fetchers: Vec::new(), has_left_over: false }
    }

    fn fetcher(&mut self, leader: NodeId, is_withdrawn: bool) -> &mut Fetcher {
        let index =
            self.fetchers.iter().position(|fetcher| fetcher.is_for(leader, is_withdrawn)).unwrap_or_else(|| {
                self.fetchers.push(Fetcher::new(leader, is_withdrawn, &self.options));
                self.fetchers.len() - 1
            });
        &mut self.fetchers[index]
    }

    /// The caller passes on all changes before it calls `apply_responses` or `send_requests`.
    pub fn on_change(&mut self, now: Monotonic, net: &mut impl Streams, change: FollowChange) {
        match change {
            FollowChange::Start { leader, log } => self.fetcher(leader, log.is_withdrawn()).follow(now, net, log),
            FollowChange::Stop { leader, partition, is_withdrawn } => {
                self.fetcher(leader, is_withdrawn).unfollow(net, partition)
            }
        }
    }

    /// Returns whether the event is about a connection to a leader. `apply_responses` has to follow in the same turn.
    pub fn on_event(&mut self, now: Monotonic, net: &mut impl Streams, event: &StreamEvent) -> bool {
        let (StreamEvent::Readable { stream }
        | StreamEvent::Writable { stream, .. }
        | StreamEvent::Closed { stream, .. }) = *event
        else {
            return false;
        };
        let mut connections = self.fetchers.iter_mut().map(Fetcher::connection);
        let Some(connection) = connections.find(|connection| connection.stream() == Some(stream)) else { return false };
        match event {
            StreamEvent::Readable { .. } => connection.on_readable(now, net, stream),
            StreamEvent::Closed { reason, .. } => connection.on_closed(*reason),
            _ => {}
        }
        true
    }

    /// The store has sent `LogEvent::Room`.
    pub fn on_room(&mut self) {
        self.fetchers.iter_mut().for_each(Fetcher::on_room);
    }

    /// Applies what the leaders and the tier process have sent. Returns the work done.
    pub fn apply_responses(&mut self, turn: &mut FollowerTurn<'_, impl Streams>) -> usize {
        assert!(!turn.partitions.has_follow_changes(), "only the present leader's answers change a log");
        let mut budget = Budget::new();
        for (id, result) in turn.partitions.take_tier_answers() {
            budget.spend(0);
            let mut all = self.fetchers.iter_mut().map(Fetcher::partitions_mut);
            if let Some(partitions) = all.find(|partitions| partitions.tier_requests().has_sent(id)) {
                partitions.on_tier_answer(turn, id, result);
            }
        }
        self.fetchers.iter_mut().for_each(|fetcher| fetcher.apply_response(turn, &mut budget));
        if budget.is_spent() {
            // Another leader is first in the next turn.
            self.fetchers.rotate_left(1);
        }
        budget.items()
    }

    /// Queues a request for each leader whose last answers are durable. Returns the work done.
    pub fn send_requests(&mut self, turn: &mut FollowerTurn<'_, impl Streams>) -> usize {
        assert!(!turn.partitions.has_follow_changes(), "a Fetch goes to the present leader");
        let mut budget = Budget::new();
        self.fetchers.iter_mut().for_each(|fetcher| fetcher.send_request(turn, &mut budget));
        self.has_left_over = budget.is_spent();
        budget.items()
    }

    /// The next host name to resolve. The caller asks after `send_requests`.
    pub fn take_lookup(&mut self) -> Option<HostLookup> {
        self.fetchers.iter_mut().find_map(|fetcher| fetcher.connection().take_lookup())
    }

    pub fn on_resolved(&mut self, leader: NodeId, addresses: io::Result<Vec<SocketAddr>>) {
        let mut connections = self.fetchers.iter_mut().map(Fetcher::connection);
        connections.find(|it| it.awaits_addresses_of(leader)).expect("one has asked").on_resolved(addresses);
    }

    /// The caller asks after `apply_responses`.
    pub fn take_login_job(&mut self) -> Option<LoginJob> {
        self.fetchers.iter_mut().find_map(|fetcher| fetcher.connection().take_login_job())
    }

    /// `apply_responses` has to follow in the same turn.
    pub fn on_login_job(&mut self, now: Monotonic, net: &mut impl Streams, result: LoginJobResult) {
        let mut connections = self.fetchers.iter_mut().map(Fetcher::connection);
        if let Some(connection) = connections.find(|connection| connection.stream() == Some(result.stream)) {
            connection.on_login_job(now, net, result);
        }
    }

    /// Closes all connections, because the node stops.
    pub fn stop(mut self, net: &mut impl Streams) {
        self.fetchers.iter_mut().for_each(|fetcher| fetcher.disconnect(net));
    }

    /// When there is work though nothing arrives.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        if self.has_left_over {
            return Some(Monotonic::ZERO);
        }
        self.fetchers.iter().filter_map(Fetcher::next_deadline).min()
    }

    pub fn set_gauges(&self, counters: &CoreCounters) {
        let each = || self.fetchers.iter().map(Fetcher::partitions);
        let unreachable = self.fetchers.iter().filter(|fetcher| fetcher.is_unreachable());
        counters.set(Counter::FollowerPartitions, each().map(|partitions| partitions.count() as u64).sum());
        counters
            .set(Counter::FollowerFailedPartitions, each().map(|partitions| partitions.failed_count() as u64).sum());
        counters.set(Counter::FollowerLagMax, each().map(|partitions| partitions.lag_max()).max().unwrap_or(0));
        counters.set(Counter::FollowerUnreachableLeaders, unreachable.count() as u64);
    }
}

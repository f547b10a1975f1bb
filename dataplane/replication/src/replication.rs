//! The fetchers of one core, one for each leader. A fetcher that only waits for its leader is *parked*, so a turn costs
//! the same however many leaders there are.

use crate::addresses::HostLookup;
use crate::fetcher::Fetcher;
use crate::login_job::{LoginJob, LoginJobResult};
use crate::options::Options;
use crate::response_budget::ResponseBudget;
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
    response_budget: Rc<ResponseBudget>,
    /// A fetcher without partitions has no connection. It stays, so that its next request can close its old session.
    #[expect(clippy::vec_box, reason = "fetchers change their places")]
    fetchers: Vec<Box<Fetcher>>,
    /// The first so many fetchers are not parked.
    awake: usize,
    /// No parked fetcher has an earlier deadline.
    parked_until: Option<Monotonic>,
    /// `send_requests` has spent its budget.
    has_left_over: bool,
}

impl Replication {
    pub fn new(broker: &BrokerSettings, sasl: &NodeSasl) -> Replication {
        let options = Rc::new(Options::of(broker, sasl));
        Replication {
            response_budget: ResponseBudget::of(&options),
            options,
            fetchers: Vec::new(),
            awake: 0,
            parked_until: None,
            has_left_over: false,
        }
    }

    fn fetcher(&mut self, leader: NodeId, is_withdrawn: bool) -> &mut Fetcher {
        let index =
            self.fetchers.iter().position(|fetcher| fetcher.is_for(leader, is_withdrawn)).unwrap_or_else(|| {
                self.fetchers.push(Box::new(Fetcher::new(leader, is_withdrawn, &self.options, &self.response_budget)));
                self.fetchers.len() - 1
            });
        self.wake(index)
    }

    fn wake(&mut self, index: usize) -> &mut Fetcher {
        if index < self.awake {
            return &mut self.fetchers[index];
        }
        self.fetchers.swap(index, self.awake);
        self.awake += 1;
        &mut self.fetchers[self.awake - 1]
    }

    /// Wakes the first fetcher that matches.
    fn find(&mut self, matches: impl FnMut(&mut Fetcher) -> bool) -> Option<&mut Fetcher> {
        let index = self.fetchers.iter_mut().map(|fetcher| &mut **fetcher).position(matches)?;
        Some(self.wake(index))
    }

    #[inline]
    fn awake(&mut self) -> impl Iterator<Item = &mut Fetcher> {
        self.fetchers[..self.awake].iter_mut().map(|fetcher| &mut **fetcher)
    }

    /// Parks the fetchers that only wait. The caller has taken their lookups and login jobs.
    pub fn park_waiting(&mut self) {
        for index in (0..self.awake).rev() {
            if self.fetchers[index].only_waits() {
                self.parked_until = Monotonic::earliest([self.parked_until, self.fetchers[index].next_deadline()]);
                self.awake -= 1;
                self.fetchers.swap(index, self.awake);
            }
        }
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
        let Some(fetcher) = self.find(|fetcher| fetcher.connection().stream() == Some(stream)) else { return false };
        let connection = fetcher.connection();
        match event {
            StreamEvent::Readable { .. } => connection.on_readable(now, net, stream),
            StreamEvent::Closed { reason, .. } => connection.on_closed(*reason),
            _ => {}
        }
        true
    }

    /// The store has sent `LogEvent::Room`.
    pub fn on_room(&mut self) {
        self.awake().for_each(Fetcher::on_room);
    }

    /// Applies what the leaders and the tier process have sent. Returns the work done.
    pub fn apply_responses(&mut self, turn: &mut FollowerTurn<'_, impl Streams>) -> usize {
        assert!(!turn.partitions.has_follow_changes(), "only the present leader's answers change a log");
        let mut budget = Budget::new();
        for (id, result) in turn.partitions.take_tier_answers() {
            budget.spend(0);
            if let Some(fetcher) = self.find(|fetcher| fetcher.partitions().tier_requests().has_sent(id)) {
                fetcher.partitions_mut().on_tier_answer(turn, id, result);
            }
        }
        if self.parked_until.take_if(|until| *until <= turn.now.monotonic).is_some() {
            self.awake = self.fetchers.len();
        }
        self.awake().for_each(|fetcher| fetcher.apply_response(turn, &mut budget));
        if budget.is_spent() && self.awake > 0 {
            // Another leader is first in the next turn.
            self.fetchers[..self.awake].rotate_left(1);
        }
        budget.items()
    }

    /// Queues a request for each leader whose last answers are durable. Returns the work done.
    pub fn send_requests(&mut self, turn: &mut FollowerTurn<'_, impl Streams>) -> usize {
        assert!(!turn.partitions.has_follow_changes(), "a Fetch goes to the present leader");
        let mut budget = Budget::new();
        self.awake().for_each(|fetcher| fetcher.send_request(turn, &mut budget));
        self.has_left_over = budget.is_spent();
        budget.items()
    }

    /// The next host name to resolve. The caller asks after `send_requests`.
    #[inline]
    pub fn take_lookup(&mut self) -> Option<HostLookup> {
        self.awake().find_map(|fetcher| fetcher.connection().take_lookup())
    }

    pub fn on_resolved(&mut self, leader: NodeId, addresses: io::Result<Vec<SocketAddr>>) {
        let fetcher = self.find(|fetcher| fetcher.connection().awaits_addresses_of(leader)).expect("one has asked");
        fetcher.connection().on_resolved(addresses);
    }

    /// The caller asks after `apply_responses`.
    #[inline]
    pub fn take_login_job(&mut self) -> Option<LoginJob> {
        self.awake().find_map(|fetcher| fetcher.connection().take_login_job())
    }

    /// `apply_responses` has to follow in the same turn.
    pub fn on_login_job(&mut self, now: Monotonic, net: &mut impl Streams, result: LoginJobResult) {
        if let Some(fetcher) = self.find(|fetcher| fetcher.connection().stream() == Some(result.stream)) {
            fetcher.connection().on_login_job(now, net, result);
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
        self.fetchers[..self.awake].iter().filter_map(|fetcher| fetcher.next_deadline()).chain(self.parked_until).min()
    }

    pub fn set_gauges(&self, counters: &CoreCounters) {
        let each = || self.fetchers.iter().map(|fetcher| fetcher.partitions());
        let unreachable = self.fetchers.iter().filter(|fetcher| fetcher.is_unreachable());
        counters.set(Counter::FollowerPartitions, each().map(|partitions| partitions.count() as u64).sum());
        counters
            .set(Counter::FollowerFailedPartitions, each().map(|partitions| partitions.failed_count() as u64).sum());
        counters.set(Counter::FollowerLagMax, each().map(|partitions| partitions.lag_max()).max().unwrap_or(0));
        counters.set(Counter::FollowerUnreachableLeaders, unreachable.count() as u64);
    }
}

//! A client that asks for ten times its quota and ignores the throttle time. Only the node holds it back.

use super::operator::is_served;
use super::requests::{CREATION_VERSION, append, creation_body, fetch, metadata};
use crate::multi_node::index_of;
use crate::multi_node::probe::{Call, Outcome, Probe, Sight};
use crate::multi_node::true_wall;
use crate::node::TURN_COST;
use base::{Monotonic, NodeId};
use sasl::SaslClient;
use std::time::Duration;
use wire::messages::CreateTopicsRequest;
use wire::{ErrorCode, ResponseKind};
use workloads::{Checked, VersionedRequest, Violation};

pub const TOPIC: &str = "rationed";
/// Each quota allows about so many requests in a second.
const RATE: f64 = 2.0;
const PAUSE: Duration = Duration::from_millis(50);
/// Longer than any throttle time.
const TIMEOUT: Duration = Duration::from_secs(15);
const VALUE_BYTES: usize = 1000;
/// A value with its batch and its frame.
const FRAME_BYTES: f64 = 1130.0;
/// What a client may get, in parts of its quota. Kafka's windows forget a part of each excess.
const SHARE_MAX: f64 = 1.5;
const SHARE_MIN: f64 = 0.5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Appetite {
    Produce,
    Fetch,
    RequestTime,
    Mutations,
}

impl Appetite {
    pub const ALL: [Appetite; 4] = [Appetite::Produce, Appetite::Fetch, Appetite::RequestTime, Appetite::Mutations];

    /// The name of the quota. The greedy client has it as its client id.
    pub fn key(self) -> &'static str {
        match self {
            Appetite::Produce => "producer_byte_rate",
            Appetite::Fetch => "consumer_byte_rate",
            Appetite::RequestTime => "request_percentage",
            Appetite::Mutations => "controller_mutation_rate",
        }
    }

    pub fn quota(self) -> f64 {
        match self {
            Appetite::Produce | Appetite::Fetch => RATE * FRAME_BYTES,
            Appetite::RequestTime => RATE * TURN_COST.as_secs_f64() * 100.0,
            Appetite::Mutations => RATE,
        }
    }

    pub const fn situation(self) -> &'static str {
        match self {
            Appetite::Produce => "greedy producers throttled",
            Appetite::Fetch => "greedy consumers throttled",
            Appetite::RequestTime => "greedy clients throttled for their request time",
            Appetite::Mutations => "greedy clients throttled for their mutations",
        }
    }

    fn request(self, time: Monotonic) -> VersionedRequest {
        match self {
            Appetite::Produce => append(TOPIC, 0, &[0; VALUE_BYTES], true_wall(time)),
            Appetite::Fetch => fetch(TOPIC, 0),
            Appetite::RequestTime => metadata(&[]),
            // As in Kafka, a validation counts like a creation.
            Appetite::Mutations => {
                let body = CreateTopicsRequest { validate_only: true, ..creation_body("imagined", 1, None) };
                VersionedRequest::new(CREATION_VERSION, body)
            }
        }
    }
}

/// Who keeps the client's account. A new one begins with an empty account.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Accountant {
    node: NodeId,
    /// Only for the quota of mutations.
    quorum_epoch: Option<i32>,
}

/// The time in which one connection has had no error.
struct Stretch {
    accountant: Accountant,
    /// The node was ready at the beginning. A new data plane knows no quotas before that.
    knows_quotas: bool,
    since: Monotonic,
    served: u32,
}

pub struct Greedy {
    appetite: Appetite,
    login: Option<SaslClient>,
    /// The time that the windows of a quota span. A client may be ahead of its quota by so much, or behind it.
    span: Duration,
    stretch: Option<Stretch>,
}

impl Greedy {
    pub fn new(appetite: Appetite, login: Option<SaslClient>, span: Duration) -> Greedy {
        Greedy { appetite, login, span, stretch: None }
    }

    pub fn measure_anew(&mut self) {
        self.stretch = None;
    }

    pub fn has_advanced(&self) -> bool {
        self.stretch.as_ref().is_some_and(|stretch| stretch.served > 0)
    }

    /// There must have been no fault since `measure_anew`.
    pub fn check_least_share(&self, time: Monotonic) -> Checked<()> {
        self.check(time, |served, lasted| served >= SHARE_MIN * RATE * lasted.saturating_sub(self.span).as_secs_f64())
    }

    fn check(&self, time: Monotonic, holds: impl Fn(f64, Duration) -> bool) -> Checked<()> {
        match &self.stretch {
            Some(Stretch { accountant, since, served, .. }) if !holds(f64::from(*served), time.since(*since)) => {
                Err(Violation(format!(
                    "node {} serves {served} requests in {:?}, but {} allows {RATE} in a second",
                    accountant.node.0,
                    time.since(*since),
                    self.appetite.key()
                )))
            }
            _ => Ok(()),
        }
    }
}

impl Probe for Greedy {
    fn pause(&self) -> Duration {
        if self.has_advanced() { PAUSE } else { Duration::from_secs_f64(1.0 / RATE) }
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        let node = sight.leader(TOPIC, 0)?;
        let machines = sight.machines.iter().filter(|_| self.appetite == Appetite::Mutations);
        let quorum_epoch = machines.filter_map(|machine| Some(machine.status(sight.time)?.quorum_epoch)).max();
        let accountant = Accountant { node, quorum_epoch };
        if self.stretch.as_ref().is_none_or(|stretch| stretch.accountant != accountant || !stretch.knows_quotas) {
            let knows_quotas = sight.machines[index_of(node)].is_ready();
            self.stretch = Some(Stretch { accountant, knows_quotas, since: sight.time, served: 0 });
        }
        let call = Call::new(node, self.login.clone(), self.appetite.request(sight.time));
        Some(Call { client_id: self.appetite.key(), timeout: TIMEOUT, ..call })
    }

    fn on_outcome(&mut self, call: &Call, outcome: Outcome, sight: &mut Sight<'_>) -> Checked<()> {
        let situations = sight.observer.situations();
        match &outcome {
            Outcome::Served(response) => {
                let is_throttled = throttle_time_ms(response) > 0;
                situations.count_if(is_throttled, self.appetite.situation());
                self.stretch.iter_mut().for_each(|stretch| stretch.served += u32::from(!is_empty_fetch(response)));
            }
            Outcome::Failed(ErrorCode::ThrottlingQuotaExceeded) => situations.count(self.appetite.situation()),
            _ => is_served(call, &outcome).map(|_| self.stretch = None)?,
        }
        self.check(sight.time, |served, lasted| served <= SHARE_MAX * RATE * (lasted + self.span).as_secs_f64())
    }
}

fn throttle_time_ms(response: &ResponseKind) -> i32 {
    match response {
        ResponseKind::Produce(response) => response.throttle_time_ms,
        ResponseKind::Fetch(response) => response.throttle_time_ms,
        ResponseKind::Metadata(response) => response.throttle_time_ms,
        ResponseKind::CreateTopics(response) => response.throttle_time_ms,
        other => unreachable!("a greedy client sends no {}", other.api()),
    }
}

fn is_empty_fetch(response: &ResponseKind) -> bool {
    let ResponseKind::Fetch(response) = response else { return false };
    response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions)
        .flat_map(|one| &one.records)
        .all(|bytes| bytes.is_empty())
}

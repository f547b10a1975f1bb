//! Carries the requests of one client to their brokers. It looks up routes, gives up requests that take too long, and
//! lets the client wait before it retries.

mod connection;
mod connections;
mod conversation;
mod deposed;
mod routes;
mod splitting;
#[cfg(test)]
mod tests;
mod transport;

pub use conversation::Conversation;
pub use transport::{CarrierOptions, ClientTransport};

use crate::dialect::Dialect;
use crate::{
    Checked, ClientAction, ClientProgress, History, Participant, VersionedRequest, Violation, pick, some_time,
};
use base::{Monotonic, NodeId, Random};
use connections::Connections;
use deposed::Doubts;
use routes::{Routes, Subject};
use splitting::{Part, join, split, split_by_partition, substitute};
use std::time::Duration;
use transport::Surroundings;
use wire::{ApiKey, ResponseKind};

/// librdkafka shortens the timeout of Produce when records are about to expire. The model does so once in this many
/// requests, on average.
const HURRY_INTERVAL: u64 = 16;
/// What is left of that timeout, at most.
const HURRY_MAX: Duration = Duration::from_millis(20);

#[derive(Debug)]
struct SentPart {
    doubts: Doubts,
    substitute: Option<ResponseKind>,
}

#[derive(Debug)]
enum Phase {
    Pausing,
    LookingUp {
        subjects: Vec<Subject>,
        requests: Vec<VersionedRequest>,
    },
    /// Has the parts of each request.
    Asking {
        is_hurried: bool,
        requests: Vec<Vec<SentPart>>,
    },
    Done,
}

#[derive(Debug)]
pub struct Carrier {
    participant: Participant,
    options: CarrierOptions,
    random: Random,
    routes: Routes,
    connections: Connections,
    phase: Phase,
    phase_began_at: Monotonic,
    /// The length of the pause, or the timeout of the requests.
    phase_time: Duration,
    wakes_at: Monotonic,
    backoff: Duration,
    /// Requests that are sent after this time must be answered.
    calm_since: Option<Monotonic>,
    /// When the requests of the last success were sent.
    advanced_at: Option<Monotonic>,
    longest_gap: Duration,
}

impl Carrier {
    pub fn new(participant: Participant, options: &CarrierOptions, random: Random) -> Carrier {
        Carrier {
            connections: Connections::new(participant.dialect, options.clone()),
            participant,
            options: options.clone(),
            random,
            routes: Routes::default(),
            phase: Phase::Pausing,
            phase_began_at: Monotonic::ZERO,
            phase_time: Duration::ZERO,
            wakes_at: Monotonic::ZERO,
            backoff: options.backoff_min,
            calm_since: None,
            advanced_at: None,
            longest_gap: Duration::ZERO,
        }
    }

    pub fn name(&self) -> &str {
        &self.participant.name
    }

    /// The longest time from a successful request to the next successful response, since the last call.
    pub fn take_longest_gap(&mut self) -> Duration {
        std::mem::take(&mut self.longest_gap)
    }

    pub fn is_operator(&self) -> bool {
        self.participant.client.is_operator()
    }

    pub fn is_done(&self) -> bool {
        matches!(self.phase, Phase::Done)
    }

    /// Returns whether the audit can begin.
    pub fn is_at_rest(&self) -> bool {
        self.is_done() || self.participant.stays
    }

    /// Returns whether a request from this time on has succeeded, or the client needs none.
    pub fn has_advanced_since(&self, time: Monotonic) -> bool {
        self.is_done() || self.participant.is_occasional || self.advanced_at >= Some(time)
    }

    /// A request from this time on must not time out. That does not hold for group members, whose joins wait for others.
    pub fn expect_answers(&mut self, since: Monotonic) {
        self.calm_since = (!self.participant.stays).then_some(since);
    }

    pub fn wakes_at(&self) -> Option<Monotonic> {
        match &self.participant.disconnects {
            _ if self.is_done() => None,
            Some(disconnects) if *disconnects.lock() => Some(Monotonic::ZERO),
            _ => Some(self.wakes_at),
        }
    }

    pub fn receive(&mut self, connection: u64, bytes: &[u8]) {
        if let Some(connection) = self.connections.find(connection) {
            connection.receive(bytes);
            self.wakes_at = Monotonic::ZERO;
        }
    }

    pub fn on_closed(&mut self, connection: u64) {
        if let Some(connection) = self.connections.find(connection) {
            connection.on_closed();
            self.wakes_at = Monotonic::ZERO;
        }
    }

    /// Does what is due. `time` is the true time, with any origin.
    pub fn turn(&mut self, time: Monotonic, history: &mut History, transport: &mut dyn ClientTransport) -> Checked<()> {
        let _span = tracing::info_span!("client", name = self.name(), time = ?time.since(Monotonic::ZERO)).entered();
        history.set_true_time(time);
        let result = self.advance(&mut Surroundings { time, history, transport });
        let ends_at = self.phase_ends_at();
        self.wakes_at = self.connections.next_unmuting(time).map_or(ends_at, |at| at.min(ends_at));
        result.map_err(|Violation(what)| Violation(format!("{} ({:?}): {what}", self.name(), self.participant.dialect)))
    }

    fn phase_ends_at(&self) -> Monotonic {
        match (&self.phase, self.connections.waits_since(self.phase_began_at)) {
            (Phase::Pausing, _) => self.phase_began_at + self.phase_time,
            (_, Some(since)) => since + self.phase_time,
            (_, None) => self.phase_began_at,
        }
    }

    fn begin(&mut self, phase: Phase, length: Duration, now: Monotonic) {
        self.phase = phase;
        self.phase_began_at = now;
        self.phase_time = length;
    }

    fn advance(&mut self, around: &mut Surroundings<'_>) -> Checked<()> {
        if self.participant.disconnects.as_ref().is_some_and(|flag| std::mem::take(&mut *flag.lock())) {
            self.connections.close_all(around);
        }
        self.connections.poll(around)?;
        if around.time < self.phase_ends_at() {
            return Ok(());
        }
        match std::mem::replace(&mut self.phase, Phase::Done) {
            Phase::Pausing => match self.participant.client.next_action(around.history) {
                ClientAction::Send(requests) => self.send(requests, around),
                ClientAction::Wait(time) => self.begin(Phase::Pausing, time, around.time),
                ClientAction::Idle => self.begin(Phase::Pausing, self.options.idle_interval, around.time),
                ClientAction::Done => self.connections.close_all(around),
            },
            Phase::LookingUp { subjects, requests } => {
                for (subject, response) in subjects.into_iter().zip(self.connections.take_responses(around)) {
                    self.routes.learn(subject, response)?;
                }
                // A late lookup changes nothing.
                self.connections.take_strays();
                self.send(requests, around);
            }
            Phase::Asking { is_hurried, requests } => {
                let has_timed_out = self.connections.waits_since(self.phase_began_at).is_some();
                if has_timed_out && is_hurried {
                    around.history.count("Produce requests given up at their message timeout");
                } else if has_timed_out && self.calm_since.is_some_and(|calm| calm <= self.phase_began_at) {
                    return Err(Violation(format!("a healthy cluster does not answer: {:?}", self.connections)));
                }
                self.finish(requests, around)?;
            }
            Phase::Done => {}
        }
        Ok(())
    }

    fn send(&mut self, requests: Vec<VersionedRequest>, around: &mut Surroundings<'_>) {
        let brokers: Vec<NodeId> = self.options.bootstrap.keys().copied().collect();
        let any = self.participant.broker.unwrap_or_else(|| pick(&mut self.random, &brokers));
        let is_librdkafka = self.participant.dialect == Dialect::Librdkafka;
        let parts_of = |request: &VersionedRequest| match self.options.is_direct {
            true => vec![Part { broker: Some(any), request: request.clone() }],
            false => split(request, &mut self.routes, &brokers, any),
        };
        let parts: Vec<Vec<Part>> = requests.iter().map(parts_of).collect();
        let subjects = self.routes.take_wanted();
        if !subjects.is_empty() {
            for subject in &subjects {
                self.send_part(Part { broker: Some(any), request: subject.lookup() }, around);
            }
            return self.begin(Phase::LookingUp { subjects, requests }, self.options.lookup_timeout, around.time);
        }
        let produces = requests.iter().all(|request| request.body.api() == ApiKey::Produce);
        let mut sent = Vec::new();
        for mut parts in parts {
            if is_librdkafka {
                parts = parts.into_iter().flat_map(|part| split_by_partition(part, around.history)).collect();
            }
            sent.push(parts.into_iter().map(|part| self.send_part(part, around)).collect());
        }
        let is_hurried = is_librdkafka && produces && self.random.chance(1, HURRY_INTERVAL);
        let timeout = if is_hurried { some_time(&mut self.random, HURRY_MAX) } else { self.options.request_timeout };
        self.begin(Phase::Asking { is_hurried, requests: sent }, timeout, around.time);
    }

    fn send_part(&mut self, mut part: Part, around: &mut Surroundings<'_>) -> SentPart {
        if self.participant.dialect.lower(&mut part.request) {
            around.history.count("requests in the older version of librdkafka");
        }
        let body = &part.request.body;
        let reached = self.connections.send(&part, self.participant.broker.is_some(), around);
        let doubts = reached.map(|node| Doubts::of(body, node, self.options.coordinator_partitions, around.transport));
        SentPart { doubts: doubts.unwrap_or_default(), substitute: substitute(body) }
    }

    fn finish(&mut self, requests: Vec<Vec<SentPart>>, around: &mut Surroundings<'_>) -> Checked<()> {
        let mut arrived = self.connections.take_responses(around).into_iter();
        for (api, until) in self.connections.take_strays() {
            around.history.count(&format!("stray {api} requests"));
            self.participant.client.on_stray(api, until, around.history);
        }
        let mut response_to = |sent: SentPart| {
            let response = arrived.next().flatten();
            if let Some(excuse) = response.as_ref().and_then(|response| sent.doubts.excuse_for(response)) {
                around.history.excuse(excuse);
                return sent.substitute;
            }
            response.or(sent.substitute)
        };
        let whole = |parts: Vec<SentPart>| {
            parts.into_iter().map(&mut response_to).collect::<Option<Vec<_>>>()?.into_iter().reduce(join)
        };
        let responses: Vec<ResponseKind> = requests.into_iter().map_while(whole).collect();
        let mut pause = Duration::ZERO;
        match self.participant.client.on_responses(&responses, around.history)? {
            ClientProgress::Made => {
                self.backoff = self.options.backoff_min;
                let before = self.advanced_at.replace(self.phase_began_at).unwrap_or(self.phase_began_at);
                self.longest_gap = self.longest_gap.max(around.time.since(before));
            }
            ClientProgress::Retry => {
                self.routes.distrust();
                pause = some_time(&mut self.random, self.backoff * self.participant.dialect.backoff_factor());
                self.backoff = self.options.backoff_max.min(self.backoff * 2);
            }
        }
        self.begin(Phase::Pausing, pause, around.time);
        Ok(())
    }
}

//! The handle of a cluster: it finds the broker for a request, keeps connections, and retries.

mod coordinators;
pub(crate) mod fan_out;
pub(crate) mod metadata;
pub(crate) mod offsets;
pub(crate) mod session;
#[cfg(test)]
mod tests;

pub use coordinators::CoordinatorType;

use crate::config::ClientConfig;
use crate::config::address::Address;
use crate::error::{ClientError, ErrorKind, NameKind, Result};
use base::{ColdSort, NodeId, SortedMap};
use coordinators::find_coordinators;
use metadata::{Metadata, TopicMetadata};
use names::ExpectedBroker;
use session::Session;
use std::time::{Duration, Instant};
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{ListGroupsRequest, MetadataRequest};
use wire::{ApiKey, KafkaString, Request};

/// The cache is emptied at this size, because a console may be asked for any number of names.
const CACHED_COORDINATORS_MAX: usize = 10_000;
const DETAIL_TIME_MIN: Duration = Duration::from_secs(5);
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// A call just before the deadline still gets this time, so that the last error is the real one.
const LAST_CALL_TIME: Duration = Duration::from_secs(2);
/// After so long without a response, a broker may be dead. A host that dies sends no reset.
const SILENCE: Duration = Duration::from_secs(1);
/// An error waits only so long for the names from which it suggests one.
const SUGGESTION_TIME: Duration = Duration::from_secs(2);

/// The broker that a request goes to.
#[derive(Clone, Copy, Debug)]
pub enum Target<'a> {
    Any,
    /// The broker that takes requests for the controller.
    Controller,
    Node(i32),
    Coordinator(CoordinatorType, &'a str),
}

/// It stays usable after any error. Another thread gets a handle of its own from `Cluster::connect(cluster.config())`.
pub struct Cluster {
    config: ClientConfig,
    sessions: SortedMap<Address, Session>,
    /// The broker that serves `Target::Any`.
    contact: Option<Address>,
    cluster_id: Option<KafkaString>,
    brokers: SortedMap<i32, Address>,
    controller: Option<i32>,
    coordinators: SortedMap<(CoordinatorType, String), i32>,
    /// A connection has failed, so a broker may have moved.
    are_brokers_stale: bool,
    /// The end of the running operation. Operations inside it share it.
    deadline: Option<Instant>,
}

impl Cluster {
    /// Connects to the first bootstrap server that answers, and logs in. Tries each server once.
    pub fn connect(config: &ClientConfig) -> Result<Cluster> {
        let mut cluster = Cluster {
            config: config.clone(),
            sessions: SortedMap::new(),
            contact: None,
            cluster_id: None,
            brokers: SortedMap::new(),
            controller: None,
            coordinators: SortedMap::new(),
            are_brokers_stale: true,
            deadline: None,
        };
        cluster.session(Target::Any)?;
        Ok(cluster)
    }

    pub fn config(&self) -> &ClientConfig {
        &self.config
    }

    /// The timeout for the field of a request. The broker gives up shortly before this client would.
    pub fn timeout_ms(&self) -> i32 {
        (self.patience().as_millis() * 9 / 10).try_into().unwrap_or(i32::MAX)
    }

    /// How long a listing waits for a detail that it can do without.
    pub fn detail_time(&self) -> Duration {
        let timeout = self.config.timeout();
        (timeout / 6).max(DETAIL_TIME_MIN).min(timeout)
    }

    /// Sends a request once, in the newest version up to `newest` that the broker supports.
    pub fn call<R: Request>(&mut self, target: Target<'_>, newest: i16, request: &R) -> Result<R::Response> {
        self.session(target)?.call(newest, request)
    }

    /// Sends each node its request once, and then collects the responses. So the nodes work at the same time.
    pub fn call_each<R: Request>(
        &mut self,
        newest: i16,
        requests: &SortedMap<i32, R>,
    ) -> SortedMap<i32, Result<R::Response>> {
        self.call_each_with(newest, requests, |_, _, _| Ok(()))
    }

    /// As `call_each`, but leaves a silent node as soon as `is_superseded` says that other nodes have its work.
    pub(crate) fn call_leaders<R: Request>(
        &mut self,
        newest: i16,
        requests: &SortedMap<i32, R>,
        is_superseded: impl Fn(&mut Cluster, i32) -> bool,
    ) -> SortedMap<i32, Result<R::Response>> {
        self.call_each_with(newest, requests, |cluster, node, session| {
            while cluster.time_left() > SILENCE + LAST_CALL_TIME && session.stays_silent(SILENCE) {
                if cluster.within(LAST_CALL_TIME, |cluster| is_superseded(cluster, node)) {
                    let text = format!("node {node} does not answer, and its partitions have other leaders");
                    return Err(ClientError::new(ErrorKind::NoResponse, text));
                }
            }
            Ok(())
        })
    }

    /// `watch` runs before each response is read. Its error closes the session.
    fn call_each_with<R: Request>(
        &mut self,
        newest: i16,
        requests: &SortedMap<i32, R>,
        watch: impl Fn(&mut Cluster, i32, &Session) -> Result<()>,
    ) -> SortedMap<i32, Result<R::Response>> {
        let mut pending = Vec::new();
        for (node, request) in requests {
            let sent = self.take_session(Target::Node(*node));
            pending.push((*node, sent.and_then(|mut session| Ok((session.send(newest, request)?, session)))));
        }
        let mut responses = SortedMap::new();
        for (node, sent) in pending {
            let response = sent.and_then(|(sent, session)| {
                watch(self, node, &session)?;
                self.keep(session).receive::<R>(sent)
            });
            responses.insert(node, response);
        }
        responses
    }

    /// The version that `call` would use.
    pub fn version(&mut self, target: Target<'_>, api: ApiKey, newest: i16) -> Result<i16> {
        self.session(target)?.version(api, newest)
    }

    /// Repeats `attempt` after retriable errors, until the timeout. It must be harmless to carry it out twice.
    pub fn retry<T>(&mut self, mut attempt: impl FnMut(&mut Cluster) -> Result<T>) -> Result<T> {
        self.within(self.config.timeout(), |cluster| {
            let mut pause = FIRST_PAUSE;
            loop {
                match attempt(cluster) {
                    Err(error) if error.is_retriable() && cluster.prepare_retry(&mut pause) => {}
                    result => return result,
                }
            }
        })
    }

    /// As `retry`, for a change that is not idempotent. Repeats it only if it has certainly not happened.
    pub fn retry_change<T>(&mut self, mut attempt: impl FnMut(&mut Cluster) -> Result<T>) -> Result<T> {
        self.retry(|cluster| {
            attempt(cluster).map_err(|error| match error.is_outcome_unknown() {
                true => {
                    error.retriable(false).with_advice("the change may have happened, so look before you repeat it")
                }
                false => error,
            })
        })
    }

    /// Ends all retries of `operation` after `time`, or at the deadline of the operation around it.
    pub fn within<T>(&mut self, time: Duration, operation: impl FnOnce(&mut Cluster) -> T) -> T {
        let outer = self.deadline;
        let own = Instant::now() + time;
        self.deadline = Some(outer.map_or(own, |outer| outer.min(own)));
        let result = operation(self);
        self.deadline = outer;
        result
    }

    /// Asks for the named topics, or for all that the user may describe. Never creates a topic.
    pub fn metadata(&mut self, topics: Option<&[&str]>) -> Result<Metadata> {
        self.retry(|cluster| cluster.metadata_from(Target::Any, topics))
    }

    /// Fails at once if the topic does not exist. The error suggests a similar name.
    pub fn topic(&mut self, name: &str) -> Result<TopicMetadata> {
        self.retry(|cluster| cluster.metadata_from(Target::Any, Some(&[name]))?.topic(name).cloned())
            .map_err(|error| self.suggest(error))
    }

    /// Adds "did you mean" to an error about a topic or a group. That costs a list of all their names, so it is for
    /// errors that a person will read.
    pub fn suggest(&mut self, error: ClientError) -> ClientError {
        error.with_suggestion(|kind| self.within(SUGGESTION_TIME, |it| it.visible_names(kind)).unwrap_or_default())
    }

    /// Brokers list only what the user may see. The groups of a broker that fails are left out.
    fn visible_names(&mut self, kind: NameKind) -> Result<Vec<String>> {
        match kind {
            NameKind::Topic => Ok(self.metadata(None)?.topics.into_keys().collect()),
            NameKind::Group => {
                self.refresh_stale_brokers()?;
                let requests = self.brokers.keys().map(|id| (*id, ListGroupsRequest::default())).collect();
                let groups = self.call_each(5, &requests).into_values().flatten().flat_map(|response| response.groups);
                Ok(groups.map(|group| group.group_id.to_string()).collect())
            }
        }
    }

    pub fn metadata_from(&mut self, target: Target<'_>, topics: Option<&[&str]>) -> Result<Metadata> {
        let entry = |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
        let topics = topics.map(|names| names.iter().map(entry).collect());
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let response = self.call(target, 12, &request)?;
        let controller = response.controller_id;
        self.cluster_id = response.cluster_id.as_deref().map(KafkaString::from);
        let metadata = Metadata::read(response);
        self.brokers = metadata.brokers.iter().map(|broker| (broker.id, broker.address.clone())).collect();
        self.controller = Some(controller).filter(|id| self.brokers.contains_key(id));
        self.are_brokers_stale = false;
        Ok(metadata)
    }

    /// The node id of a coordinator. It is remembered until the next retry.
    pub fn coordinator(&mut self, kind: CoordinatorType, key: &str) -> Result<i32> {
        let cache_key = (kind, key.to_owned());
        if let Some(node) = self.coordinators.get(&cache_key) {
            return Ok(*node);
        }
        let node = self.retry(|cluster| {
            let found = find_coordinators(cluster.session(Target::Any)?, kind, &[key])?.remove(key);
            found.ok_or_else(|| ClientError::unanswered(kind.subject(key)))?
        })?;
        if self.coordinators.len() >= CACHED_COORDINATORS_MAX {
            self.coordinators.clear();
        }
        self.coordinators.insert(cache_key, node);
        Ok(node)
    }

    /// Makes the next calls look up the addresses of brokers, the controller and the coordinators again.
    pub fn forget_routes(&mut self) {
        self.are_brokers_stale = true;
        self.coordinators.clear();
    }

    /// The open connection to a broker, or a new one.
    pub fn session(&mut self, target: Target<'_>) -> Result<&mut Session> {
        let session = self.take_session(target)?;
        Ok(self.keep(session))
    }

    /// A connection for the caller alone, which may have several requests in flight.
    pub fn take_session(&mut self, target: Target<'_>) -> Result<Session> {
        let node = match target {
            Target::Any => None,
            Target::Controller => {
                self.refresh_stale_brokers()?;
                self.controller
            }
            Target::Node(id) => Some(id),
            Target::Coordinator(kind, key) => Some(self.coordinator(kind, key)?),
        };
        let mut session = match node {
            Some(id) => self.take_session_of_node(id)?,
            None => self.take_any_session()?,
        };
        session.set_patience(self.config.timeout());
        Ok(session)
    }

    /// Returns a function for another thread. It yields the open connection to a broker, or else connects.
    pub(crate) fn lend_session(&mut self, address: &Address) -> impl FnOnce() -> Result<Session> + Send + use<> {
        let open = self.sessions.remove(address);
        let expected = self.expected_at(address);
        let address = address.clone();
        let config = self.config.clone();
        let advice = "check that this broker runs, and that this host can reach its advertised.listeners";
        move || Session::reuse_or_open(open, expected.as_ref(), &address, &config, config.timeout(), advice)
    }

    pub(crate) fn keep(&mut self, mut session: Session) -> &mut Session {
        session.set_patience(self.patience());
        self.sessions.entry(session.address().clone()).insert_entry(session).into_mut()
    }

    fn take_session_of_node(&mut self, id: i32) -> Result<Session> {
        self.are_brokers_stale |= !self.brokers.contains_key(&id);
        self.refresh_stale_brokers()?;
        let Some(address) = self.brokers.get(&id).cloned() else {
            let text = format!("node {id} is no running broker; see `pollux cluster nodes`");
            return Err(ClientError::new(ErrorKind::Unreachable, text));
        };
        let advice = format!("check that node {id} runs, and that this host can reach its advertised.listeners");
        let expected = self.expected_at(&address);
        self.take_session_at(&address, expected.as_ref(), self.patience(), &advice)
            .inspect_err(|_| self.are_brokers_stale = true)
    }

    fn take_any_session(&mut self) -> Result<Session> {
        let last = self.contact.clone();
        if let Some(session) = last.as_ref().and_then(|last| self.sessions.remove(last)).filter(Session::is_ready) {
            return Ok(session);
        }
        let bootstrap = self.config.bootstrap();
        let mut candidates = bootstrap.to_vec();
        candidates.extend(self.brokers.values().filter(|address| !bootstrap.contains(address)).cloned());
        candidates.cold_sort_by_key(|address| Some(address) == last.as_ref());
        // A broker that hangs must leave time for the others.
        let patience = (self.patience() / candidates.len() as u32).max(LAST_CALL_TIME).min(self.patience());
        let mut errors = Vec::new();
        for address in candidates {
            let advice = "start a broker there, or name another with --bootstrap-server";
            let session = self.take_session_at(&address, None, patience, advice);
            let is_running = session.is_ok();
            match session.and_then(|session| session.ensure_serving(&self.config, patience)) {
                Ok(session) => {
                    self.contact = Some(address);
                    return Ok(session);
                }
                Err(error) if error.kind() == ErrorKind::Login => return Err(error),
                // The error of a broker that runs says more than that of a closed port.
                Err(error) if is_running => errors.insert(0, error),
                Err(error) => errors.push(error),
            }
        }
        let others = errors.len() - 1;
        let error = errors.into_iter().min_by_key(ClientError::is_retriable).expect("there is a bootstrap server");
        Err(if others == 0 { error } else { error.with_advice("all other known addresses have failed too") })
    }

    fn take_session_at(
        &mut self,
        address: &Address,
        expected: Option<&ExpectedBroker>,
        patience: Duration,
        advice: &str,
    ) -> Result<Session> {
        Session::reuse_or_open(self.sessions.remove(address), expected, address, &self.config, patience, advice)
    }

    /// `None` if several brokers advertise the address, as they may behind a proxy.
    fn expected_at(&self, address: &Address) -> Option<ExpectedBroker> {
        let mut nodes = self.brokers.iter().filter(|(_, advertised)| *advertised == address).map(|(id, _)| NodeId(*id));
        let node = nodes.next().filter(|_| nodes.next().is_none())?;
        Some(ExpectedBroker { cluster_id: self.cluster_id.clone()?, node })
    }

    fn refresh_stale_brokers(&mut self) -> Result<()> {
        if self.are_brokers_stale {
            self.metadata(Some(&[]))?;
        }
        Ok(())
    }

    fn time_left(&self) -> Duration {
        self.deadline.map_or(self.config.timeout(), |deadline| deadline.saturating_duration_since(Instant::now()))
    }

    /// How long the next call waits for its response.
    fn patience(&self) -> Duration {
        self.time_left().max(LAST_CALL_TIME).min(self.config.timeout())
    }

    /// Pauses before the next attempt. Returns false if there is no time for one.
    fn prepare_retry(&mut self, pause: &mut Duration) -> bool {
        self.forget_routes();
        if self.time_left() <= *pause {
            return false;
        }
        std::thread::sleep(*pause);
        *pause = PAUSE_MAX.min(*pause * 2);
        true
    }
}

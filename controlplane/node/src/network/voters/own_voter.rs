//! Keeps this controller's own entry among the voters true. It tells the leader its listeners, and with
//! `controller.quorum.auto.join.enable` it asks to become a voter.

use super::messages::{add_request, remove_request, update_request};
use super::request::VOTER_WAIT_MAX;
use crate::metadata::pipeline::MetadataPipeline;
use crate::network::peer_client::{PeerClient, PeerRequest};
use crate::network::sockets::Sockets;
use base::{LeaderEpoch, Monotonic, Now, RepeatedEvents};
use quorum::{DYNAMIC_KRAFT_VERSION, Voter};
use settings::{BrokerSettings, Value};
use std::time::Duration;
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind};

/// Between a response and the next request. Meanwhile, a change reaches this node's log.
const PAUSE: Duration = Duration::from_millis(500);
/// The log names refusals that have lasted this long. Shorter ones are normal while several nodes join.
const REFUSED_TO_REPORT: Duration = Duration::from_secs(3);

struct OwnRequest(RequestKind);

impl PeerRequest for OwnRequest {
    fn api(&self) -> ApiKey {
        self.0.api()
    }

    fn in_version(&self, _: i16) -> Result<RequestKind, String> {
        Ok(self.0.clone())
    }
}

pub(crate) struct OwnVoter {
    voter: Voter,
    joins: bool,
    leader: PeerClient<OwnRequest>,
    /// The epoch in which the open request was sent.
    asked_in: Option<LeaderEpoch>,
    paused_until: Option<Monotonic>,
    /// A leader keeps what static voters tell it only in memory. So each epoch has to be told.
    announced_in: Option<LeaderEpoch>,
    refused_since: Option<Monotonic>,
    refusals: RepeatedEvents,
}

impl OwnVoter {
    pub fn new(voter: Voter, settings: &BrokerSettings) -> OwnVoter {
        OwnVoter {
            joins: settings.value("controller.quorum.auto.join.enable").and_then(Value::as_boolean) == Some(true),
            leader: PeerClient::new(format!("raft-client-{}", voter.key.id), 2 * VOTER_WAIT_MAX),
            voter,
            asked_in: None,
            paused_until: None,
            announced_in: None,
            refused_since: None,
            refusals: RepeatedEvents::default(),
        }
    }

    pub fn advance(&mut self, metadata: &MetadataPipeline, sockets: &mut Sockets, now: Now) {
        let quorum = metadata.quorum();
        if self.asked_in.take_if(|epoch| *epoch != quorum.epoch()).is_some() {
            self.leader.abandon(sockets, |_| true);
        }
        self.paused_until = self.paused_until.filter(|until| *until > now.monotonic);
        let is_idle = self.asked_in.is_none() && self.paused_until.is_none();
        let follows = quorum.live_leader(now).is_some_and(|leader| leader != self.voter.key.id);
        if is_idle
            && follows
            && metadata.has_caught_up()
            && !metadata.is_stopping()
            && let Some(request) = self.next_request(metadata)
            && let Some(leader) = quorum.leader_endpoint()
        {
            self.asked_in = Some(quorum.epoch());
            self.leader.send(leader.into(), OwnRequest(request), now.monotonic);
        }
        for (_, response) in self.leader.advance(sockets, now.monotonic) {
            if let Some(response) = response {
                self.on_response(&response, now.monotonic);
            }
            self.asked_in = None;
            self.paused_until = Some(now.monotonic + PAUSE);
        }
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.leader.next_deadline(), self.paused_until])
    }

    fn next_request(&self, metadata: &MetadataPipeline) -> Option<RequestKind> {
        let quorum = metadata.quorum();
        let cluster_id = metadata.cluster_id();
        let is_static = quorum.kraft_version() < DYNAMIC_KRAFT_VERSION;
        match quorum.voters().get(self.voter.key.id) {
            Some(known) if known.key.matches(&self.voter.key) => {
                let is_announced = self.announced_in == Some(quorum.epoch());
                let is_current = if is_static { is_announced } else { quorum.voters().is_current(&self.voter) };
                (!is_current).then(|| update_request(&self.voter, cluster_id, quorum.epoch()))
            }
            _ if is_static || !self.joins => None,
            // This node had another directory before.
            Some(old) => Some(remove_request(old.key, cluster_id)),
            None => Some(add_request(&self.voter, cluster_id, VOTER_WAIT_MAX.as_millis() as i32)),
        }
    }

    fn on_response(&mut self, response: &ResponseKind, now: Monotonic) {
        let (code, reason) = match response {
            ResponseKind::AddRaftVoter(response) => (response.error_code, response.error_message.as_deref()),
            ResponseKind::RemoveRaftVoter(response) => (response.error_code, response.error_message.as_deref()),
            ResponseKind::UpdateRaftVoter(response) => (response.error_code, None),
            other => unreachable!("{} was not asked", other.api()),
        };
        // A Kafka that cannot raise kraft.version refuses the news of a static voter.
        if code == ErrorCode::None.code() || code == ErrorCode::UnsupportedVersion.code() {
            self.announced_in = self.asked_in;
            self.refused_since = None;
        } else if now.since(*self.refused_since.get_or_insert(now)) >= REFUSED_TO_REPORT
            && self.refusals.begins(now, ())
        {
            tracing::warn!(
                api = %response.api(),
                error = %ErrorCode::name_of(code),
                reason,
                "the active controller refuses to record this node as a voter with its listeners; this node keeps trying"
            );
        }
    }
}

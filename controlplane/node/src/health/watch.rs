//! Asks another node again and again on one connection, and knows for how long it has not answered.

use super::messages::Reach;
use super::patience::TICK;
use crate::network::events::PeerKind;
use crate::network::peer_client::{PeerClient, PeerRequest, versions_request};
use crate::network::sockets::{PeerAddress, Sockets};
use base::{Monotonic, NodeId};
use std::time::Duration;
use wire::messages::{ApiVersionsRequest, ApiVersionsResponse};
use wire::{ApiKey, RequestKind, ResponseKind, UnknownTags};

/// After this time, a question gets a new connection.
const TIMEOUT: Duration = Duration::from_secs(3);
/// A question that fails sooner was refused.
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(1);
/// The first failure may be that of an old connection.
const REFUSALS_MIN: u32 = 2;

struct Question<const TO_BROKER: bool>(UnknownTags);

impl<const TO_BROKER: bool> PeerRequest for Question<TO_BROKER> {
    const PEER: PeerKind = if TO_BROKER { PeerKind::Broker } else { PeerKind::Controller };
    const ENDS_WITH_HANDOVER: bool = false;

    fn api(&self) -> ApiKey {
        ApiKey::ApiVersions
    }

    fn in_version(&self, _: i16) -> Result<RequestKind, String> {
        Ok(ApiVersionsRequest { unknown_tags: self.0.clone(), ..versions_request() }.into())
    }
}

pub(super) struct Watch<const TO_BROKER: bool> {
    address: PeerAddress,
    client: PeerClient<Question<TO_BROKER>>,
    reach: Reach,
    /// When the first of the unanswered questions left.
    waiting_since: Option<Monotonic>,
    asked_at: Monotonic,
    is_asking: bool,
    refusals: u32,
    /// The end of the last throttle time. A question would wait for it.
    muted_until: Monotonic,
}

impl<const TO_BROKER: bool> Watch<TO_BROKER> {
    pub fn new(own: NodeId, address: PeerAddress) -> Self {
        Watch {
            address,
            client: PeerClient::new(format!("node-{own}-health"), TIMEOUT),
            reach: Reach::default(),
            waiting_since: None,
            asked_at: Monotonic::ZERO,
            is_asking: false,
            refusals: 0,
            muted_until: Monotonic::ZERO,
        }
    }

    pub fn address(&self) -> &PeerAddress {
        &self.address
    }

    pub fn reach(&self) -> Reach {
        self.reach
    }

    pub fn is_waiting(&self) -> bool {
        self.waiting_since.is_some()
    }

    pub fn on_tick(&mut self, now: Monotonic) {
        self.reach.wait += self.waiting_since.map_or(Duration::ZERO, |since| TICK.min(now.since(since)));
    }

    /// Returns a new answer, and how long it has taken.
    pub fn receive(&mut self, sockets: &mut Sockets, now: Monotonic) -> Option<(ApiVersionsResponse, Duration)> {
        let (_, response) = self.client.advance(sockets, now).pop()?;
        let took = now.since(self.asked_at);
        self.is_asking = false;
        let Some(ResponseKind::ApiVersions(response)) = response else {
            self.refusals = if took < REFUSAL_TIME_MAX { self.refusals.saturating_add(1) } else { 0 };
            self.reach.is_refused = self.refusals >= REFUSALS_MIN;
            return None;
        };
        self.reach = Reach { has_answered: true, ..Reach::default() };
        self.waiting_since = None;
        self.refusals = 0;
        self.muted_until = now + Duration::from_millis(response.throttle_time_ms.try_into().unwrap_or(0));
        Some((response, took))
    }

    /// Whether to ask now: if `interval` has passed, or to find out why the connection has ended.
    pub fn is_due(&self, interval: Option<Duration>, now: Monotonic) -> bool {
        let is_in_doubt = self.refusals < REFUSALS_MIN && !self.client.has_connections();
        let has_passed = interval.is_some_and(|interval| now.since(self.asked_at) >= interval);
        !self.is_asking && (is_in_doubt || (has_passed && now >= self.muted_until))
    }

    pub fn ask(&mut self, tags: UnknownTags, sockets: &mut Sockets, now: Monotonic) {
        assert!(!self.is_asking, "a watch has one question at a time");
        self.is_asking = true;
        self.asked_at = now;
        self.waiting_since.get_or_insert(now);
        self.client.send(self.address.clone(), Question(tags), now);
        // This sends the question. No answer can have come yet.
        self.receive(sockets, now);
    }

    pub fn leave_address(&mut self, sockets: &mut Sockets) {
        self.client.leave_address(sockets);
    }

    pub fn close(mut self, sockets: &mut Sockets) {
        self.client.abandon(sockets, |_| true);
        self.client.close_unused(sockets);
    }
}

//! What the control plane tells probes, metrics, inquiries and the supervisor.

use super::ControlPlane;
use crate::health::readiness::Unready;
use crate::inquiries::Asker;
use crate::inquiries::loggers::Loggers;
use crate::status::{ControlPlaneStatus, is_fenced, obstacle};
use base::{Monotonic, Now};
use coordinators::{GroupStatistics, LagReport};
use image::MetadataImage;
use inquiry::LogLevels;
use std::sync::Arc;
use telemetry::TelemetrySnapshot;
use wire::UnknownTags;

impl ControlPlane {
    /// The node serves clients, and its data plane has applied all metadata.
    /// Probes use `unready` instead, which lets a ready node stay ready while it applies new metadata.
    pub fn is_ready_and_current(&self) -> bool {
        self.obstacle().is_none()
    }

    /// Why clients cannot be served, if so.
    pub fn unready(&self, now: Now) -> Option<Unready> {
        match self.obstacle()? {
            Unready::Starting if self.shared.metadata.quorum().live_leader(now).is_none() => Some(Unready::NoLeader),
            Unready::Applying if self.backlog.is_excused(now.monotonic) => None,
            obstacle => Some(obstacle),
        }
    }

    pub(super) fn obstacle(&self) -> Option<Unready> {
        let obstacle = || obstacle(&self.shared, self.is_broker.then_some(&self.broker), &self.health);
        self.shutdown.has_begun().then_some(Unready::Stopping).or_else(obstacle)
    }

    /// Each replica of this node has been in sync since the start, unless its partition moves or has no leader.
    pub fn has_caught_up(&self) -> bool {
        self.catch_up.is_done()
    }

    pub fn is_dataplane_connected(&self) -> bool {
        self.shared.link.is_connected()
    }

    /// The data plane needs a restart. If it is not connected, the caller has to rule out that it recovers its log.
    pub fn is_dataplane_hung(&self) -> bool {
        let is_replaced = is_fenced(&self.shared.metadata) && self.has_other_nodes();
        self.is_broker && self.health.is_dataplane_hung(&self.shared.link, is_replaced)
    }

    pub fn status(&self, now: Now) -> ControlPlaneStatus {
        ControlPlaneStatus {
            broker: self.broker.life_cycle().phase(),
            repairs: self.broker.repair_statistics(),
            dead_letters: self.dead_letters.statistics(),
            held_back_topics: self.balancing.held_back_topics(),
            pending_responses: self.admin.held() + self.broker.held(),
            forwarded_requests: self.intake.forwarded(),
            malformed_requests: self.intake.malformed(),
            ready: self.unready(now).is_none(),
            has_caught_up: self.has_caught_up(),
            health: self.health.status(&self.shared),
            ..ControlPlaneStatus::read(&self.shared.metadata, &self.shared.link, now)
        }
    }

    /// `None` without tiered storage. It visits every replica, so call it only for the metrics.
    pub fn tier_status(&self, now: Now) -> Option<tier_manager::TierStatus> {
        self.tiering.status(now)
    }

    /// Why copies to the store of tiered storage fail, if they do.
    pub fn copy_failure(&self) -> Option<&str> {
        self.tiering.copy_failure()
    }

    pub fn image(&self) -> &MetadataImage {
        self.shared.metadata.image()
    }

    /// `None` until a data plane is connected and may get messages.
    pub fn data_cores(&self) -> Option<u16> {
        self.shared.link.hello().filter(|_| self.shared.link.is_initialized()).map(|hello| hello.cores)
    }

    pub fn client_metrics(&self) -> TelemetrySnapshot {
        self.telemetry.snapshot()
    }

    /// Visits every group, so call it only for the metrics.
    pub fn group_statistics(&self) -> GroupStatistics {
        self.coordination.coordinators().group_statistics()
    }

    pub fn is_measuring_lag(&self) -> bool {
        self.coordination.coordinators().is_measuring_lag()
    }

    pub fn lag_report(&self, now: Monotonic) -> Option<Arc<LagReport>> {
        self.coordination.coordinators().lag_report(now)
    }

    /// The levels with which the node logs now. Call this before the first event.
    pub fn start_with_log_levels(&mut self, levels: LogLevels) {
        self.shared.loggers = Loggers::new(self.node, levels);
    }

    pub(super) fn on_inquiry_answered(&mut self, id: u64, answer: UnknownTags, now: Now) {
        match self.shared.inquiries.on_answer(id, answer) {
            Some((Asker::Client(caller), response)) => self.shared.link.respond(caller, &response),
            Some((Asker::Peer(peer), response)) => self.network.respond(peer, response, &mut self.shared.lend(now)),
            None => {}
        }
    }
}

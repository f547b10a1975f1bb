//! Connects the `TierManager` to the image, the link and the other brokers. controlplane/tier/README.md has the rules.

mod image_checks;
mod remote_read;
mod roles;
mod topic_client;

pub(crate) use roles::missing_tiering;

use crate::admin::AdminRequests;
use crate::dataplane::link_end::DataplaneLink;
use crate::surroundings::Surroundings;
use base::{Monotonic, NodeId, Now, Random};
use image::Publication;
use image_checks::ImageChecks;
use link::{TierToControlPlane, ToControlPlane, ToDataplane};
use roles::RoleFeed;
use settings::{BrokerSettings, TierSettings};
use std::time::Duration;
use tier_link::{ControlToTier, TIER_TOPIC};
use tier_manager::{TierEvent, TierManager, TierStatus};
use topic_client::TopicClient;

/// How often the node asks for `__remote_log_metadata`. The creation fails until the cluster has enough brokers.
const CREATION_INTERVAL: Duration = Duration::from_secs(1);

/// Empty on a node without tiered storage.
pub(crate) struct Tiering(Option<Box<TieringParts>>);

struct TieringParts {
    manager: TierManager,
    roles: RoleFeed,
    topic: TopicClient,
    checks: ImageChecks,
    /// `None` while the topic exists.
    create_at: Option<Monotonic>,
    messages: Vec<ControlToTier>,
    /// The time of the last event.
    now: Now,
}

impl Tiering {
    pub fn new(
        node: NodeId,
        cluster_id: &str,
        settings: &BrokerSettings,
        seed: &mut dyn FnMut() -> Random,
        now: Now,
    ) -> Tiering {
        if !settings.typed().remote_log_storage_system_enable || !settings.cluster().is_broker {
            return Tiering(None);
        }
        // The time keeps the ids of segments apart even if two runs get the same seed.
        let random = Random::from_seed(seed().next_u64() ^ now.wall.0.cast_unsigned());
        Tiering(Some(Box::new(TieringParts {
            manager: TierManager::new(node, cluster_id, TierSettings::of(settings), random, now),
            roles: RoleFeed::new(node),
            topic: TopicClient::new(node, settings),
            checks: ImageChecks::new(node),
            create_at: None,
            messages: Vec::new(),
            now,
        })))
    }

    /// Handles a message about tiered storage, and returns any other.
    pub fn take_own(&mut self, message: ToControlPlane, now: Now) -> Option<ToControlPlane> {
        let Some(parts) = &mut self.0 else { return Some(message) };
        let ToControlPlane::Tier(TierToControlPlane::Surveyed { id, survey }) = message else {
            return parts.topic.take_own(message);
        };
        parts.manager.on_surveyed(id, survey.as_deref(), now);
        None
    }

    pub fn on_process(&mut self, event: TierEvent, now: Now) {
        if let Some(parts) = &mut self.0 {
            parts.manager.on_process(event, now);
        }
    }

    pub fn on_publication(&mut self, publication: &Publication, settings: &BrokerSettings) {
        if let Some(parts) = &mut self.0 {
            parts.roles.on_publication(publication, settings, &mut parts.manager, parts.now);
        }
    }

    pub fn on_link_lost(&mut self, now: Now) {
        if let Some(parts) = &mut self.0 {
            parts.manager.on_link_lost(now);
            parts.topic.on_link_lost();
        }
    }

    /// Lets the manager work. Call this once for each event of the node, so that the event stays short.
    pub fn begin_event(&mut self, admin: &mut AdminRequests, node: &mut Surroundings<'_>) {
        let Some(parts) = &mut self.0 else { return };
        parts.now = node.now;
        parts.topic.advance(&mut parts.manager, node);
        if node.link.assignments_in_force() {
            parts.roles.begin(node.metadata.image(), node.settings, &mut parts.manager, node.now);
            parts.create_topic(admin, node);
            parts.manager.advance(node.now);
        }
        parts.carry_outputs(node);
    }

    /// Returns true if another component may have got work.
    pub fn advance(&mut self, node: &mut Surroundings<'_>) -> bool {
        let Some(parts) = &mut self.0 else { return false };
        parts.topic.advance(&mut parts.manager, node);
        parts.carry_outputs(node);
        parts.checks.advance(&mut parts.manager, node)
    }

    pub fn take_messages(&mut self) -> Vec<ControlToTier> {
        self.0.as_mut().map(|parts| std::mem::take(&mut parts.messages)).unwrap_or_default()
    }

    pub fn next_deadline(&self, link: &DataplaneLink) -> Option<Monotonic> {
        let parts = self.0.as_ref()?;
        let own = Monotonic::earliest([parts.manager.next_deadline(), parts.create_at]);
        // The daemon goes on at zero without its timer, which would add a millisecond.
        let own = own.map(|at| if at <= parts.now.monotonic { Monotonic::ZERO } else { at });
        let own = own.filter(|_| link.assignments_in_force());
        Monotonic::earliest([own, parts.topic.next_deadline(), parts.checks.next_deadline()])
    }

    pub fn copy_failure(&self) -> Option<&str> {
        self.0.as_ref()?.manager.copy_failure()
    }

    pub fn status(&self, now: Now) -> Option<TierStatus> {
        self.0.as_ref().map(|parts| parts.manager.status(now))
    }
}

impl TieringParts {
    fn create_topic(&mut self, admin: &mut AdminRequests, node: &Surroundings<'_>) {
        if node.metadata.image().topics.id(TIER_TOPIC).is_some() {
            self.create_at = None;
        } else if self.create_at.is_none_or(|at| at <= node.now.monotonic) {
            self.create_at = Some(node.now.monotonic + CREATION_INTERVAL);
            admin.create_topics(&[TIER_TOPIC.to_owned()], None, node);
        }
    }

    fn carry_outputs(&mut self, node: &mut Surroundings<'_>) {
        let outputs = self.manager.take_outputs();
        outputs.calls.into_iter().for_each(|call| node.link.send(ToDataplane::Tier(call)));
        outputs.appends.into_iter().for_each(|append| self.topic.append(append, node));
        outputs.reads.into_iter().for_each(|read| self.topic.read(read, node));
        self.checks.add(outputs.named_topics, outputs.role_checks, node);
        self.messages.extend(outputs.process);
    }
}

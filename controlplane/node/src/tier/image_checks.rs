//! Proves that the image is newer than some records of `__remote_log_metadata`. An older image may lack a topic that
//! was just created, or show tiering as off that is on again (controlplane/tier/README.md rules 8 and 9).

use crate::network::controller_client::{CLIENT_CALL_TIMEOUT, ControllerCall, ControllerClient, describe_quorum};
use crate::surroundings::Surroundings;
use base::{Monotonic, NodeId, SortedMap, SortedSet, TopicId};
use std::time::Duration;
use tier_link::TIER_TOPIC;
use tier_manager::{RoleCheck, TierManager};
use wire::RequestKind;

/// A deposed controller still answers until it misses the fetches of the voters, for 3 s by default. So with several
/// voters, a topic must be missing in two checks that are this far apart.
const SECOND_CHECK_AFTER: Duration = Duration::from_secs(30);

struct ImageCheck {
    request: RequestKind,
    topics: Vec<(TopicId, MissingTopic)>,
    roles: Vec<RoleCheck>,
}

impl ControllerCall for ImageCheck {
    fn request(&self) -> &RequestKind {
        &self.request
    }

    fn awaits_records(&self) -> bool {
        true
    }
}

struct MissingTopic {
    check_at: Monotonic,
    is_last_check: bool,
}

pub(super) struct ImageChecks {
    controller: ControllerClient<ImageCheck>,
    is_checking: bool,
    topics: SortedMap<TopicId, MissingTopic>,
    roles: Vec<RoleCheck>,
}

impl ImageChecks {
    pub fn new(node: NodeId) -> ImageChecks {
        let controller = ControllerClient::new(format!("broker-{node}-tier"), CLIENT_CALL_TIMEOUT);
        ImageChecks { controller, is_checking: false, topics: SortedMap::new(), roles: Vec::new() }
    }

    pub fn add(&mut self, named_topics: SortedSet<TopicId>, roles: Vec<RoleCheck>, node: &Surroundings<'_>) {
        for topic in named_topics.into_iter().filter(|topic| node.metadata.image().topics.get(*topic).is_none()) {
            let missing = MissingTopic { check_at: node.now.monotonic, is_last_check: node.metadata.is_sole_voter() };
            self.topics.entry(topic).or_insert(missing);
        }
        self.roles.extend(roles);
    }

    /// Returns true if anything happened.
    pub fn advance(&mut self, manager: &mut TierManager, node: &mut Surroundings<'_>) -> bool {
        let now = node.now.monotonic;
        if self.next_check().is_some_and(|at| at <= now) {
            let topics = self.topics.extract_if(.., |_, missing| missing.check_at <= now).collect();
            let roles = std::mem::take(&mut self.roles);
            self.controller.call(ImageCheck { request: describe_quorum(), topics, roles }, now);
            self.is_checking = true;
        }
        let has_work = self.controller.advance(node.metadata, node.sockets, node.now);
        for (check, result) in self.controller.take_results() {
            match result {
                Ok(_) => self.on_checked(check, manager, node),
                Err(_) => self.controller.call(check, now),
            }
        }
        has_work
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.controller.next_deadline(), self.next_check()])
    }

    fn next_check(&self) -> Option<Monotonic> {
        if self.is_checking {
            return None;
        }
        self.roles.first().map(|_| Monotonic::ZERO).or_else(|| self.topics.values().map(|it| it.check_at).min())
    }

    fn on_checked(&mut self, check: ImageCheck, manager: &mut TierManager, node: &Surroundings<'_>) {
        self.is_checking = false;
        check.roles.into_iter().for_each(|role| manager.on_role_checked(role, node.now));
        let image = node.metadata.image();
        // A recovery raises the epochs of all partitions alike. Without this topic, there is no record to act on.
        let metadata_topic = image.topics.named(TIER_TOPIC);
        let Some(epoch) = metadata_topic.and_then(|it| it.partitions.values().map(|it| it.leader_epoch).max()) else {
            return;
        };
        for (topic, missing) in check.topics.into_iter().filter(|(topic, _)| image.topics.get(*topic).is_none()) {
            if missing.is_last_check {
                manager.on_topic_missing(topic, epoch, node.now);
            } else {
                let check_at = node.now.monotonic + SECOND_CHECK_AFTER;
                self.topics.insert(topic, MissingTopic { check_at, is_last_check: true });
            }
        }
    }
}

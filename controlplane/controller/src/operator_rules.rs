//! What the operator demands of the controller through settings that Kafka lacks.

use crate::error::{ApiError, ApiResult};
use base::{NodeId, SortedSet};
use image::{MetadataImage, Resource};
use settings::{BrokerSettings, PolicyViolation, TopicBounds, node_in_maintenance};
use wire::ErrorCode;

#[derive(Debug)]
pub(crate) struct OperatorRules {
    policy: TopicBounds,
    in_maintenance: SortedSet<NodeId>,
}

impl OperatorRules {
    /// `settings` are those that the image puts in force on this node.
    pub fn of(image: &MetadataImage, settings: &BrokerSettings) -> OperatorRules {
        let stored = image.overrides(&Resource::broker_default()).into_iter().flat_map(|defaults| defaults.iter());
        OperatorRules {
            policy: TopicBounds::of(settings),
            in_maintenance: stored.filter_map(|(name, value)| node_in_maintenance(name, Some(value))).collect(),
        }
    }

    pub fn in_maintenance(&self) -> &SortedSet<NodeId> {
        &self.in_maintenance
    }

    /// Runs `check`, unless the policy spares the topic. The nodes cannot work without their internal topics.
    pub fn enforce(
        &self,
        topic: &str,
        check: impl FnOnce(&TopicBounds) -> Result<(), PolicyViolation>,
    ) -> ApiResult<()> {
        if base::is_internal_topic(topic) || topic == tier_link::TIER_TOPIC || self.policy.is_exempt(topic) {
            return Ok(());
        }
        check(&self.policy).map_err(|violation| ApiError::new(ErrorCode::PolicyViolation, violation.to_string()))
    }
}

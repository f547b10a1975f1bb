//! What the cluster's metadata says about a replica of this node.

use super::recovery::recoveries_before;
use base::{LeaderEpoch, WallMillis};
use settings::{RestoreState, RetentionLimit, TopicSettings};
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaRole {
    pub topic_name: Arc<str>,
    pub partition_count: u32,
    pub is_leader: bool,
    pub leader_epoch: LeaderEpoch,
    pub policy: Arc<TopicPolicy>,
}

impl ReplicaRole {
    pub(crate) fn copies(&self) -> bool {
        self.is_leader && self.policy.is_tiered && !self.policy.is_read_only
    }

    pub(crate) fn deletes(&self) -> bool {
        // A lost quorum may have switched tiering on. The objects are then the only copy of their records.
        let is_in_doubt = !self.policy.is_tiered && !self.policy.discards && recoveries_before(self.leader_epoch) > 0;
        self.is_leader && self.policy.is_valid && !is_in_doubt
    }
}

/// The settings of a topic that concern the manager. A limit of `None` is never reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPolicy {
    pub(crate) is_tiered: bool,
    is_read_only: bool,
    /// Tiering was switched off, and all objects are to go (KIP-950).
    pub(crate) discards: bool,
    /// An invalid setting may have been meant to keep the records.
    is_valid: bool,
    /// As in Kafka, these two also apply with an empty `cleanup.policy`.
    pub(crate) retention_ms: Option<u64>,
    pub(crate) retention_bytes: Option<u64>,
    /// No record counts as older than the end of a restore.
    pub(crate) restored_at: Option<WallMillis>,
    pub(crate) local_retention_bytes: Option<u64>,
    pub(crate) copy_lag_ms: Option<u64>,
    pub(crate) copy_lag_bytes: Option<u64>,
    pub(crate) index_interval: u32,
}

impl TopicPolicy {
    pub fn of(topic: &TopicSettings) -> TopicPolicy {
        let limit = |limit| match limit {
            RetentionLimit::Unlimited => None,
            RetentionLimit::At(value) => Some(value),
        };
        let may_expire = topic.restore != RestoreState::Running && !topic.is_deletion_paused;
        TopicPolicy {
            is_tiered: topic.remote_storage_enable,
            // A topic can inherit compaction from a later default of the brokers.
            is_read_only: topic.remote_log_copy_disable || topic.cleanup_policy.compact,
            discards: !topic.remote_storage_enable && topic.remote_log_delete_on_disable,
            is_valid: topic.cleanup_allowed && !(topic.remote_storage_enable && topic.cleanup_policy.compact),
            retention_ms: limit(topic.retention_ms).filter(|_| may_expire),
            retention_bytes: limit(topic.retention_bytes).filter(|_| may_expire),
            restored_at: topic.restore.finished_at(),
            local_retention_bytes: limit(topic.effective_local_retention_bytes()),
            copy_lag_ms: limit(topic.effective_copy_lag_ms()),
            copy_lag_bytes: limit(topic.effective_copy_lag_bytes()),
            index_interval: topic.index_interval_bytes,
        }
    }
}

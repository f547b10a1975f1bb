//! What the last survey of a leader says for the metrics. Surveys go on while the store or the tier process is down.

use crate::decisions::copy::waiting_segment;
use crate::decisions::role::{ReplicaRole, TopicPolicy};
use crate::metadata::catalog::PartitionCatalog;
use crate::status::TopicTierStatus;
use base::{Offset, WallMillis};
use link::LogSurvey;
use std::time::Duration;

#[derive(Debug, Default)]
pub(super) struct CopyBacklog {
    local_bytes: u64,
    untiered_bytes: u64,
    rolled_bytes: u64,
    rolled_count: u64,
    waiting_since: Option<WallMillis>,
    /// When no segment waited. A segment can be rolled days after its last append.
    last_clear: WallMillis,
    /// When the first survey without a catalog came.
    unsure_since: Option<WallMillis>,
}

impl CopyBacklog {
    /// `copied_end` is `None` while the catalog cannot say what is copied.
    pub fn observe(&mut self, survey: &LogSurvey, copied_end: Option<Offset>, role: &ReplicaRole, now: WallMillis) {
        self.local_bytes = survey.local_bytes;
        self.untiered_bytes = survey.untiered_bytes;
        self.rolled_bytes = if role.copies() { survey.rolled_bytes } else { 0 };
        self.rolled_count = if role.copies() { survey.rolled_count } else { 0 };
        // After a restart, all local segments look uncopied until the catalog is loaded.
        let copied_end = copied_end.or(survey.tiered_end);
        self.unsure_since = copied_end.is_none().then_some(self.unsure_since.unwrap_or(now));
        let waiting = waiting_segment(survey, copied_end.unwrap_or(survey.local_start), &role.policy, now);
        self.waiting_since = waiting.filter(|_| role.copies()).map(|segment| {
            let lag_end = role.policy.copy_lag_ms.map(|lag| segment.largest_timestamp.saturating_add_unsigned(lag));
            let due = WallMillis(segment.modified.max(lag_end.filter(|end| *end <= now.0).unwrap_or(0)));
            due.max(self.last_clear).max(self.unsure_since.unwrap_or_default())
        });
        // A survey lists only the first segments. If these are all copied, it says nothing about the others.
        let is_cut_off = survey.rolled_count > survey.rolled.len() as u64 && copied_end > survey.tiered_end;
        if waiting.is_none() && !is_cut_off {
            self.last_clear = now;
        }
    }

    pub fn add_to(
        &self,
        status: &mut TopicTierStatus,
        policy: &TopicPolicy,
        catalog: Option<&PartitionCatalog>,
        now: WallMillis,
    ) {
        status.copy_lag_bytes += self.rolled_bytes;
        status.copy_lag_segments += self.rolled_count;
        let age = self.waiting_since.and_then(|since| u64::try_from(now.0.saturating_sub(since.0)).ok());
        status.oldest_pending_age = status.oldest_pending_age.max(Duration::from_millis(age.unwrap_or(0)));
        raise_ratio(&mut status.local_retention_ratio, self.local_bytes, policy.local_retention_bytes);
        let Some(catalog) = catalog else { return };
        raise_ratio(
            &mut status.retention_ratio,
            self.untiered_bytes + catalog.finished_bytes(),
            policy.retention_bytes,
        );
        status.remote_bytes += catalog.finished_bytes() + catalog.deleting().bytes();
        status.remote_segments += catalog.finished().count() + catalog.deleting().count();
        status.delete_lag_bytes += catalog.deleting().bytes();
        status.delete_lag_segments += catalog.deleting().count();
    }
}

fn raise_ratio(ratio: &mut Option<f64>, bytes: u64, limit: Option<u64>) {
    if let Some(limit @ 1..) = limit {
        *ratio = Some(ratio.unwrap_or(0.0).max(bytes as f64 / limit as f64));
    }
}

//! Tells the operator about dead letters, in metrics and in the log.

use super::letter_job::LetterSummary;
use super::problem::Misconfiguration;
use super::route::{LetterRoute, topic_name};
use crate::network::partition_leader::CodedError;
use crate::surroundings::Surroundings;
use base::{Monotonic, RepeatedEvents};
use std::mem::{Discriminant, discriminant};
use wire::ErrorCode;

/// All numbers but `pending_calls` count from the start of the control plane.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeadLetterStatistics {
    pub written: u64,
    pub batches: u64,
    /// Written letters that lack the copy which their group asks for.
    pub without_copy: u64,
    /// Records that get no letter because of the configuration.
    pub dropped: u64,
    pub failed_calls: u64,
    pub pending_calls: usize,
}

#[derive(Default)]
pub(super) struct LetterReport {
    statistics: DeadLetterStatistics,
    /// Each warning is logged once for a group, until it has stopped for a while.
    drops: RepeatedEvents<(String, Discriminant<Misconfiguration>)>,
    failures: RepeatedEvents<(String, ErrorCode)>,
    missing_copies: RepeatedEvents<String>,
}

impl LetterReport {
    pub fn statistics(&self) -> DeadLetterStatistics {
        self.statistics
    }

    pub fn on_written(&mut self, group: &str, route: &LetterRoute, summary: &LetterSummary, now: Monotonic) {
        let without_copy = if route.copies_records { summary.letters - summary.copies } else { 0 };
        self.statistics.written += summary.letters;
        self.statistics.batches += 1;
        self.statistics.without_copy += without_copy;
        if without_copy > 0 && self.missing_copies.begins(now, group.to_owned()) {
            tracing::warn!(
                group,
                topic = route.leader.topic.as_str(),
                "dead letters have only headers, because their records are deleted, unreadable or too large; check the \
                 retention of the source topic and max.message.bytes of the dead-letter topic"
            );
        }
    }

    pub fn on_dropped(&mut self, group: &str, records: u64, reason: &Misconfiguration, node: &Surroundings<'_>) {
        self.statistics.dropped = self.statistics.dropped.saturating_add(records);
        if self.drops.begins(node.now.monotonic, (group.to_owned(), discriminant(reason))) {
            let topic = topic_name(group, node.metadata.image());
            tracing::warn!(group, topic, reason = reason.to_string(), "records are archived without dead letters");
        }
    }

    pub fn on_failed(&mut self, group: &str, error: &CodedError, node: &Surroundings<'_>) {
        self.statistics.failed_calls += 1;
        if self.failures.begins(node.now.monotonic, (group.to_owned(), error.code)) {
            tracing::warn!(
                group,
                topic = topic_name(group, node.metadata.image()),
                error = %ErrorCode::name_of(error.code.code()),
                reason = error.message,
                "dead letters cannot be written now, and are tried again; if this lasts, check the topic's leader, its \
                 in-sync replicas and their free space"
            );
        }
    }
}

//! DescribeTransactions and ListTransactions for one shard (KIP-664, KIP-994, KIP-1152).

use super::metadata::TransactionMetadata;
use super::operation::TransactionOutcome;
use super::table::TransactionState;
use super::transactional_ids::TransactionalIds;
use crate::response::{CombinedId, Reply, ResponsePart};
use crate::transaction_terms::by_topic;
use base::WallMillis;
use regex_lite::{Regex, RegexBuilder};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use wire::messages::describe_transactions_response::TopicData;
use wire::messages::{ListTransactionsRequest, describe_transactions_response, list_transactions_response};
use wire::{ErrorCode, KafkaString};

/// States that Kafka has only for a moment. A filter may name them, and no id is ever in one.
const PASSING_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];
/// The time to match grows with the size of the compiled pattern times the bytes of all ids, and other requests wait
/// meanwhile. So the limit for the size is this product divided by the bytes of the ids. It stays within
/// `PATTERN_BYTES`, because usual patterns must work with any number of ids. With many ids, one request can thus take
/// seconds.
const MATCHING_WORK_MAX: usize = 256 << 20;
const PATTERN_BYTES: RangeInclusive<usize> = 8 << 10..=64 << 10;

/// Describes ids, each of which has its position in the request. `may_describe` says which topics the client may see.
pub(crate) fn describe_transactions(
    ids: &TransactionalIds,
    response: CombinedId,
    requested: &[(usize, KafkaString)],
    may_describe: impl Fn(&str) -> bool,
) -> TransactionOutcome {
    let describe = |id: &KafkaString| {
        let unknown = describe_transactions_response::TransactionState {
            transactional_id: id.clone(),
            error_code: ErrorCode::TransactionalIdNotFound.code(),
            ..Default::default()
        };
        let Some(known) = ids.get(id) else { return unknown };
        let topics = by_topic(&known.partitions).into_iter().filter(|(topic, _)| may_describe(topic));
        describe_transactions_response::TransactionState {
            error_code: ErrorCode::None.code(),
            transaction_state: known.state.name().into(),
            transaction_timeout_ms: known.timeout_ms,
            transaction_start_time_ms: known.started.map_or(-1, |at| at.0),
            producer_id: known.producer.id.0,
            producer_epoch: known.producer.epoch.0,
            topics: topics.map(|(topic, partitions)| TopicData { topic, partitions, ..Default::default() }).collect(),
            ..unknown
        }
    };
    let described = requested.iter().map(|(position, id)| (*position, describe(id))).collect();
    TransactionOutcome::reply(Reply::Part(response, ResponsePart::DescribedTransactions(described)))
}

/// Lists the ids that pass the filter. `may_describe` says which ids the client may see.
pub(crate) fn list_transactions(
    ids: &TransactionalIds,
    response: CombinedId,
    filter: &TransactionFilter,
    may_describe: impl Fn(&str) -> bool,
) -> TransactionOutcome {
    let passed = ids.iter().filter(|(id, known)| filter.passes(id, known) && may_describe(id));
    let listed = passed.map(|(id, known)| list_transactions_response::TransactionState {
        transactional_id: id.clone(),
        producer_id: known.producer.id.0,
        transaction_state: known.state.name().into(),
        ..Default::default()
    });
    TransactionOutcome::reply(Reply::Part(response, ResponsePart::ListedTransactions(Ok(listed.collect()))))
}

/// The filters of a ListTransactions request. An empty set lets every id pass.
pub(crate) struct TransactionFilter {
    states: BTreeSet<KafkaString>,
    producer_ids: BTreeSet<i64>,
    started_before: Option<WallMillis>,
    pattern: Option<Regex>,
}

impl TransactionFilter {
    /// Fails if the pattern is no regular expression in the syntax of RE2, or if it is too large to be matched against
    /// ids of `id_bytes` bytes in all.
    pub fn new(
        request: ListTransactionsRequest,
        now: WallMillis,
        id_bytes: usize,
    ) -> Result<TransactionFilter, ErrorCode> {
        let bytes_max = (MATCHING_WORK_MAX / id_bytes.max(1)).clamp(*PATTERN_BYTES.start(), *PATTERN_BYTES.end());
        let compile = |pattern: &str| RegexBuilder::new(pattern).size_limit(bytes_max).build();
        // The pattern has to match the whole id. It is compiled alone first, so that it cannot close the parentheses.
        let whole = |pattern: String| compile(&pattern).and_then(|_| compile(&format!(r"\A(?:{pattern})\z")));
        let pattern = request.transactional_id_pattern.filter(|pattern| !pattern.is_empty());
        let pattern = pattern.map(|pattern| whole(without_quotations(&pattern)));
        let duration = request.duration_filter;
        Ok(TransactionFilter {
            states: request.state_filters.into_iter().collect(),
            producer_ids: request.producer_id_filters.into_iter().collect(),
            started_before: (duration >= 0).then(|| WallMillis(now.0.saturating_sub(duration))),
            pattern: pattern.transpose().map_err(|_| ErrorCode::InvalidRegularExpression)?,
        })
    }

    /// The names in the filter that are no states.
    pub fn unknown_states(&self) -> Vec<KafkaString> {
        let known = || TransactionState::ALL.into_iter().map(TransactionState::name).chain(PASSING_STATES);
        self.states.iter().filter(|name| !known().any(|known| **name == known)).cloned().collect()
    }

    fn passes(&self, id: &str, known: &TransactionMetadata) -> bool {
        // As in Kafka, an id that has had no transaction counts as one whose transaction began at time -1.
        let started = known.started.unwrap_or(WallMillis(-1));
        (self.states.is_empty() || self.states.contains(known.state.name()))
            && (self.producer_ids.is_empty() || self.producer_ids.contains(&known.producer.id.0))
            && self.started_before.is_none_or(|before| started < before)
            && self.pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
    }
}

/// Replaces each `\Q...\E` by its escaped text. Java's `Pattern.quote` makes such quotations. RE2 knows them, and the
/// crate `regex_lite` does not.
fn without_quotations(pattern: &str) -> String {
    let (mut plain, mut rest) = (String::new(), pattern.chars());
    while let Some(character) = rest.next() {
        if character == '\\'
            && let Some(quoted) = rest.as_str().strip_prefix('Q')
        {
            let (text, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            plain += &regex_lite::escape(text);
            rest = after.chars();
        } else {
            plain.push(character);
            plain.extend(rest.by_ref().take(usize::from(character == '\\')));
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quotation_becomes_escaped_text() {
        assert_eq!(without_quotations(r"\Qa.b\E.*\Q(\"), r"a\.b.*\(\\");
        for unchanged in [r"\\Qa.\d", r"a\"] {
            assert_eq!(without_quotations(unchanged), unchanged);
        }
    }
}

//! The search of one ListTransactions request through the ids of a shard (KIP-664, KIP-994). It pauses when its budget
//! is spent. An id that exists during the whole search is visited once.

use super::metadata::TransactionMetadata;
use super::table::TransactionState;
use super::transactional_ids::TransactionalIds;
use crate::pattern::{IdPattern, InvalidPattern, WorkBudget};
use base::{SortedSet, WallMillis};
use std::task::Poll;
use wire::messages::ListTransactionsRequest;
use wire::messages::list_transactions_response::TransactionState as ListedTransaction;
use wire::{ErrorCode, KafkaString};

/// States that Kafka has only for a moment. A filter may name them, and no id is ever in one.
const PASSING_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];
/// The visit of an id counts as this many steps of a `WorkBudget`.
const ID_STEPS: usize = 100;

/// The names in the filter of a request that are no states, each once.
pub(crate) fn unknown_states(request: &ListTransactionsRequest) -> Vec<KafkaString> {
    let known = || TransactionState::ALL.into_iter().map(TransactionState::name).chain(PASSING_STATES);
    let unknown = request.state_filters.iter().filter(|name| !known().any(|known| **name == known));
    unknown.cloned().collect::<SortedSet<_>>().into_iter().collect()
}

pub(crate) struct IdSearch {
    /// The states that pass.
    states: Vec<TransactionState>,
    /// If this is empty, every producer id passes.
    producer_ids: SortedSet<i64>,
    started_before: Option<WallMillis>,
    /// The pattern before `compile`.
    pattern_text: Option<KafkaString>,
    pattern: Option<IdPattern>,
    /// The last id that was visited in the current shard.
    last: Option<KafkaString>,
    /// That id, while the pattern has not decided about it. It has passed the other filters.
    candidate: Option<ListedTransaction>,
}

impl IdSearch {
    pub fn new(request: ListTransactionsRequest, now: WallMillis) -> IdSearch {
        let names = &request.state_filters;
        let passes = |state: &TransactionState| names.is_empty() || names.iter().any(|name| *name == state.name());
        let duration = request.duration_filter;
        IdSearch {
            states: TransactionState::ALL.into_iter().filter(passes).collect(),
            producer_ids: request.producer_id_filters.into_iter().collect(),
            started_before: (duration >= 0).then(|| WallMillis(now.0.saturating_sub(duration))),
            pattern_text: request.transactional_id_pattern.filter(|pattern| !pattern.is_empty()),
            pattern: None,
            last: None,
            candidate: None,
        }
    }

    pub fn must_compile(&self) -> bool {
        self.pattern_text.is_some()
    }

    /// Compiles the pattern, if that is still to do.
    pub fn compile(&mut self) -> Result<(), ErrorCode> {
        if let Some(text) = self.pattern_text.take() {
            let pattern = IdPattern::compile(&text).map_err(|InvalidPattern| ErrorCode::InvalidRegularExpression)?;
            self.pattern = Some(pattern);
        }
        Ok(())
    }

    /// Continues in a shard, and adds the ids that pass to `found`. After `Ready`, the next call begins another shard.
    /// `may_describe` says which ids the client may see.
    pub fn poll_shard(
        &mut self,
        ids: &TransactionalIds,
        may_describe: impl Fn(&str) -> bool,
        budget: &mut WorkBudget,
        found: &mut Vec<ListedTransaction>,
    ) -> Poll<()> {
        assert!(!self.must_compile(), "the pattern is compiled before the search");
        let mut rest = ids.after(self.last.clone());
        loop {
            if let Some(candidate) = &self.candidate {
                let matches = match &mut self.pattern {
                    Some(pattern) => std::task::ready!(pattern.poll_match(&candidate.transactional_id, budget)),
                    None => true,
                };
                found.extend(self.candidate.take().filter(|_| matches));
            }
            if budget.is_spent() {
                return Poll::Pending;
            }
            let Some((id, known)) = rest.next() else {
                self.last = None;
                return Poll::Ready(());
            };
            budget.spend(ID_STEPS);
            self.last = Some(id.clone());
            self.candidate = (self.passes(known) && may_describe(id)).then(|| ListedTransaction {
                transactional_id: id.clone(),
                producer_id: known.producer.id.0,
                transaction_state: KafkaString::from_static(known.state.name()),
                ..Default::default()
            });
        }
    }

    fn passes(&self, known: &TransactionMetadata) -> bool {
        // As in Kafka, an id that has had no transaction counts as one whose transaction began at time -1.
        let started = known.started.unwrap_or(WallMillis(-1));
        self.states.contains(&known.state)
            && (self.producer_ids.is_empty() || self.producer_ids.contains(&known.producer.id.0))
            && self.started_before.is_none_or(|before| started < before)
    }
}

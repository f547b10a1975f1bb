//! The ListTransactions requests that are under way. They take turns, and each turn searches one slice of the ids. A
//! timer begins each slice, so all other requests that have arrived come first (controlplane/README.md rule 15).

use crate::combined_responses::Parts;
use crate::pattern::WorkBudget;
use crate::response::{CombinedId, Reply, ResponsePart, WaitingClient};
use crate::transaction::{IdSearch, TransactionOutcome, unknown_states};
use crate::turn::CoordinatorTurn;
use access::{AclOperation, AclResource, Rights};
use base::{Monotonic, PartitionIndex};
use std::collections::VecDeque;
use std::task::Poll;
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::{ListTransactionsRequest, ListTransactionsResponse};

/// The time from the beginning of one slice to the next.
const SLICE_INTERVAL: Duration = Duration::from_millis(1);
/// Listings that may wait for a slice. A further one gets an error after which clients repeat their request.
const LISTINGS_MAX: usize = 16;
/// A listing counts once more for each time that its filters have this many entries, because they take memory.
const FILTER_ENTRIES_PER_LISTING: usize = 1 << 16;
/// A listing fails after this time. By default, Kafka's clients wait no longer for an answer.
const LISTING_TIME_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct TransactionListings {
    /// The first one has the next slice.
    waiting: VecDeque<Listing>,
    next_slice_at: Monotonic,
}

struct Listing {
    /// It waits for one part from each slice in each shard, and for a last part that ends the listing.
    response: CombinedId,
    rights: Rights,
    search: IdSearch,
    /// The shards that are not finished. The search is in the first one.
    shards: VecDeque<PartitionIndex>,
    /// How often the listing counts towards `LISTINGS_MAX`.
    weight: usize,
    fails_at: Monotonic,
}

impl TransactionListings {
    pub fn begin(
        &mut self,
        turn: &mut CoordinatorTurn<'_>,
        client: WaitingClient,
        rights: &Rights,
        request: ListTransactionsRequest,
    ) {
        let now = turn.context.now;
        let shards = turn.transactions.to_list();
        let empty = ListTransactionsResponse { unknown_state_filters: unknown_states(&request), ..Default::default() };
        let filter_entries = request.producer_id_filters.len() + request.state_filters.len();
        let mut listing = Listing {
            response: turn.combine(client, 1, Parts::ListTransactions(empty)),
            rights: rights.clone(),
            search: IdSearch::new(request, now.wall),
            shards: shards.iter().map(|(at, _)| *at).collect(),
            weight: 1 + filter_entries / FILTER_ENTRIES_PER_LISTING,
            fails_at: now.monotonic + LISTING_TIME_MAX,
        };
        if let Some(error) = shards.iter().find_map(|(_, refusal)| *refusal) {
            return listing.end(turn, Err(error));
        }
        // Without a pattern a slice is cheap, and the first one is usually the last.
        if !listing.search.must_compile()
            && let Poll::Ready(result) = listing.run_slice(turn)
        {
            return listing.end(turn, result);
        }
        if self.waiting.is_empty() {
            self.next_slice_at = now.monotonic + SLICE_INTERVAL;
        } else if self.waiting.iter().chain([&listing]).map(|one| one.weight).sum::<usize>() > LISTINGS_MAX {
            return listing.end(turn, Err(ErrorCode::CoordinatorLoadInProgress));
        }
        self.waiting.push_back(listing);
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        (!self.waiting.is_empty()).then_some(self.next_slice_at)
    }

    /// Ends the listings that have had their time, and runs one slice if it is due at `until`.
    pub fn on_time(&mut self, turn: &mut CoordinatorTurn<'_>, until: Monotonic) {
        while let Some(at) = self.waiting.iter().position(|listing| listing.fails_at <= until) {
            self.waiting.remove(at).expect("it was just found").end(turn, Err(ErrorCode::RequestTimedOut));
        }
        let Some(mut listing) = self.waiting.pop_front_if(|_| self.next_slice_at <= until) else { return };
        self.next_slice_at = turn.context.now.monotonic + SLICE_INTERVAL;
        match listing.run_slice(turn) {
            Poll::Ready(result) => listing.end(turn, result),
            Poll::Pending => self.waiting.push_back(listing),
        }
    }
}

impl Listing {
    fn run_slice(&mut self, turn: &mut CoordinatorTurn<'_>) -> Poll<Result<(), ErrorCode>> {
        self.search.compile()?;
        let may_describe =
            |id: &str| self.rights.allows_quietly(AclOperation::Describe, AclResource::TransactionalId(id));
        let mut budget = WorkBudget::of_slice();
        while let Some(at) = self.shards.front().copied() {
            if budget.is_spent() {
                return Poll::Pending;
            }
            let shard = turn.transactions.active(at).ok_or(ErrorCode::CoordinatorNotAvailable)?;
            turn.combined.expect_part(self.response);
            shard.run(&mut turn.context, |ids, _| {
                let mut found = Vec::new();
                if self.search.poll_shard(ids, may_describe, &mut budget, &mut found).is_ready() {
                    self.shards.pop_front();
                }
                // The part waits for the records that this slice has seen, and fails with them.
                TransactionOutcome::reply(Reply::Part(self.response, ResponsePart::ListedTransactions(Ok(found))))
            });
        }
        Poll::Ready(Ok(()))
    }

    fn end(self, turn: &mut CoordinatorTurn<'_>, result: Result<(), ErrorCode>) {
        let last = ResponsePart::ListedTransactions(result.map(|()| Vec::new()));
        turn.context.replies.push(Reply::Part(self.response, last));
    }
}

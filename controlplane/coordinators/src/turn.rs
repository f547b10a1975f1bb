//! What the handlers of requests work with while the coordinators handle one event.

use crate::combined_responses::{CombinedResponses, Parts};
use crate::group::{GroupContext, GroupOutcome, Groups};
use crate::response::{CombinedId, Reply, WaitingClient};
use crate::runtime::ShardContext;
use crate::shards::Shards;
use crate::transaction::{TransactionContext, TransactionOutcome, TransactionalIds};
use base::PartitionIndex;
use wire::ResponseKind;

pub(crate) struct CoordinatorTurn<'a> {
    pub groups: &'a mut Shards<Groups>,
    pub transactions: &'a mut Shards<TransactionalIds>,
    pub combined: &'a mut CombinedResponses,
    pub context: ShardContext<'a>,
}

impl CoordinatorTurn<'_> {
    pub fn respond(&mut self, client: WaitingClient, response: impl Into<ResponseKind>) {
        self.context.replies.push(Reply::whole(client, response));
    }

    /// Starts a response that is combined from parts. One without missing parts is complete at once.
    pub fn combine(&mut self, client: WaitingClient, missing_parts: usize, parts: Parts) -> CombinedId {
        let id = self.combined.begin(client, missing_parts, parts);
        self.context.outputs.extend(self.combined.finish(id, self.context.topics));
        id
    }

    /// Runs an operation in an active shard of groups.
    pub fn run_groups(
        &mut self,
        at: PartitionIndex,
        operation: impl FnOnce(&mut Groups, &mut GroupContext<'_>) -> GroupOutcome,
    ) {
        self.groups.active(at).expect("the caller has found the shard active").run(&mut self.context, operation);
    }

    /// Runs an operation in an active shard of transactional ids.
    pub fn run_transactions(
        &mut self,
        at: PartitionIndex,
        operation: impl FnOnce(&mut TransactionalIds, &mut TransactionContext<'_>) -> TransactionOutcome,
    ) {
        self.transactions.active(at).expect("the caller has found the shard active").run(&mut self.context, operation);
    }
}

//! What the handlers of requests work with while the coordinators handle one event.

use crate::combined_responses::{CombinedResponses, Parts};
use crate::group::{GroupContext, GroupOutcome, Groups, on_job_done};
use crate::job::JobResult;
use crate::messages::{AppendId, AppendResult, ReadId, ReadResult};
use crate::response::{CombinedId, Reply, WaitingClient};
use crate::runtime::{AT_ONCE, ShardContext};
use crate::shards::Shards;
use crate::share::state::machine::{StateContext, StateOutcome};
use crate::share::state::store::ShareStates;
use crate::transaction::{TransactionContext, TransactionOutcome, TransactionalIds};
use base::PartitionIndex;
use wire::ResponseKind;

pub(crate) struct CoordinatorTurn<'a> {
    pub groups: &'a mut Shards<Groups>,
    pub transactions: &'a mut Shards<TransactionalIds>,
    pub shares: &'a mut Shards<ShareStates>,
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

    pub fn on_appended(&mut self, id: AppendId, result: AppendResult) {
        self.groups.on_appended(&mut self.context, id, result);
        self.transactions.on_appended(&mut self.context, id, result);
        self.shares.on_appended(&mut self.context, id, result);
    }

    pub fn on_read(&mut self, id: ReadId, result: &ReadResult) {
        self.groups.on_read(&mut self.context, id, result);
        self.transactions.on_read(&mut self.context, id, result);
        self.shares.on_read(&mut self.context, id, result);
    }

    pub fn on_job_done(&mut self, result: JobResult) {
        if let Some(shard) = self.groups.end_job(result.id()) {
            shard.run(&mut self.context, |groups, context| on_job_done(context, groups, result));
            // The records of the members that have waited share the append of the result.
            shard.on_time(&mut self.context, AT_ONCE);
        }
    }

    /// Runs an operation in an active shard of groups.
    pub fn run_groups(
        &mut self,
        at: PartitionIndex,
        operation: impl FnOnce(&mut Groups, &mut GroupContext<'_>) -> GroupOutcome,
    ) {
        self.groups.active(at).expect("the caller has found the shard active").run(&mut self.context, operation);
    }

    /// Runs an operation in an active shard of share partitions.
    pub fn run_shares(
        &mut self,
        at: PartitionIndex,
        operation: impl FnOnce(&mut ShareStates, &mut StateContext<'_>) -> StateOutcome,
    ) {
        self.shares.active(at).expect("the caller has found the shard active").run(&mut self.context, operation);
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

//! The inputs of `Partitions` that concern the role of this node in the cluster: its assignments, its followers,
//! and its part in tiered storage.

use super::Partitions;
use crate::changes::assignments::{AssignmentError, ReplicaAssignment, ReplicaRemoval};
use crate::changes::retries::Retry;
use crate::changes::stray_search::StraySearch;
use crate::effects::{Context, LeaderMetrics};
use crate::fetch::byte_count::ByteCount;
use crate::fetch::publishing::{abandon, publish};
use crate::fetch::waiting_fetches::Change;
use crate::follower::{FollowedLog, FollowerStanding};
use crate::leader::tell_offsets;
use crate::leader::throttling::end_catch_ups;
use crate::pace::throttle::Throttle;
use crate::partition_table::Partition;
use crate::remote::calls::{CALL_TIME_MAX, CallError, CallLimit, Caller, Reply, TierFrame, TierRequest};
use crate::repair::repairs::Repairs;
use crate::replica::{Replica, RoleChange};
use crate::tokens::PartitionToken;
use arena::BufferRef;
use base::{Monotonic, NodeId, Now, Offset, PartitionId};
use handoff::{ClusterNews, Fetch, PartitionError};
use link::{RepairOrder, TierCall};
use nvme_log::{ChangeError, LogSlot, Store};
use tier_link::{RemoteAnswer, RemoteError, RemoteRequest, TierToCore};

/// Assignments create and remove partitions, and change their roles.
impl Partitions {
    pub fn repairs(&mut self) -> Repairs<'_> {
        Repairs::new(self.node, &mut self.repairs, &mut self.table, &mut self.followed, &mut self.effects)
    }

    #[inline]
    pub fn has_reports(&mut self) -> bool {
        !self.effects.outputs().reports.is_empty()
    }

    /// Begins an image, which is a complete list of assignments. `end_image` finds the partitions that it does not
    /// name.
    pub fn begin_image(&mut self) {
        self.image += 1;
        // The image names these partitions again, unless they are removed.
        self.effects.retries.forget_full();
    }

    /// Continues the search for partitions that the image does not name, and stops serving them. Returns how many
    /// partitions it looked at.
    pub fn end_image(&mut self, now: Now, store: &mut Store, search: &mut StraySearch) -> usize {
        let (searched, unnamed) = search.advance(store, &self.table, self.image);
        for token in unnamed {
            self.drop_partition(now, store, token);
        }
        searched
    }

    /// Assignments and removals for which the store has no room yet, and removals that are not durable yet.
    pub fn waiting_assignments(&self) -> usize {
        self.effects.retries.waiting_assignments() + self.unrecorded_removals
    }

    /// Applies an assignment: creates the partition if it is new, and takes its settings and its role.
    pub fn apply(&mut self, now: Now, store: &mut Store, assignment: ReplicaAssignment) -> Result<(), AssignmentError> {
        let known = self.table.token(assignment.partition);
        let partition = known.and_then(|token| self.table.get_mut(token));
        if partition.as_ref().is_some_and(|known| known.replica.leadership().is_newer_than(&assignment)) {
            self.effects.retries.forget_unplaced(&assignment);
            return Err(AssignmentError::Old);
        }
        let config = self.settings.topic_config(&assignment.topic_name, assignment.config.iter().cloned().collect());
        let token = match (known, partition) {
            (Some(token), Some(partition)) => {
                partition.replica.set_config(config);
                token
            }
            _ => {
                let id = assignment.partition;
                let log = match store.find(id) {
                    Some(log) => {
                        self.effects.retries.forget_removal(id);
                        self.futures.end(&mut self.effects, id);
                        Ok(log)
                    }
                    None => store.create(now, id, assignment.created_at, config.log_config()),
                };
                match log {
                    Ok(log) => {
                        let mut replica = Replica::new(store, log, &assignment, config);
                        if self.stopped {
                            replica.fail();
                        }
                        // The control plane ignores the defects of a stray log.
                        if let Some(repair) = self.repairs.get_mut(&id) {
                            repair.report_again();
                        }
                        self.table.insert(replica)
                    }
                    // A full store also returns `Pressure`, each time that it asks for free blocks again.
                    Err(ChangeError::Pressure) if !self.effects.retries.is_unplaced(id) => {
                        self.effects.retries.push(Retry::Assign(Box::new(assignment)));
                        return Ok(());
                    }
                    Err(ChangeError::Pressure | ChangeError::Full) => {
                        self.effects.retries.push_until_space_is_free(assignment);
                        return Err(AssignmentError::Full);
                    }
                    Err(_) => return Err(AssignmentError::Stopped),
                }
            }
        };
        self.effects.retries.forget_unplaced(&assignment);
        if let Some(order) = self.early_orders.remove(&assignment.partition) {
            self.repairs().on_repair_order(now, store, order);
        }
        self.take_role(now, store, token, assignment)
    }

    /// An order may overtake the assignment that creates its replica.
    pub fn on_repair_order(&mut self, now: Now, store: &mut Store, order: RepairOrder) {
        if store.find(order.partition).is_some() {
            self.early_orders.remove(&order.partition);
            self.repairs().on_repair_order(now, store, order);
        } else {
            self.early_orders.insert(order.partition, order);
        }
    }

    /// Tries one of the partitions for which the namespace was full. Returns true if it has its log now.
    pub(super) fn place_next(&mut self, now: Now, store: &mut Store) -> bool {
        let is_placed = self.effects.retries.first_unplaced().is_some_and(|assignment| {
            let id = assignment.partition;
            drop(self.apply(now, store, assignment));
            !self.effects.retries.is_unplaced(id)
        });
        self.effects.retries.set_placing(is_placed);
        is_placed
    }

    fn take_role(
        &mut self,
        now: Now,
        store: &mut Store,
        token: PartitionToken,
        assignment: ReplicaAssignment,
    ) -> Result<(), AssignmentError> {
        let Partition { replica, following, byte_count, .. } =
            self.table.get_mut(token).expect("it was just found or created");
        let led = replica.leadership().is_leader();
        if !led {
            *byte_count = ByteCount::default();
        }
        self.leader.wake_all(&mut self.effects, replica);
        self.throttle_releases += u64::from(replica.throttled().as_follower && !following.is_in_sync());
        following.on_assigned(self.node, &assignment);
        self.leader.count_change(replica.assign(store, self.node, self.image, &assignment));
        let change = replica.take_role(store, self.node, &assignment);
        let still_throttles = matches!(change, Ok(RoleChange::StillLeads)) && replica.throttled().as_leader;
        let goes_on = |node| still_throttles && assignment.replicas.contains(&node) && !assignment.isr.contains(&node);
        end_catch_ups(&mut self.effects, assignment.partition, &goes_on);
        self.leader.on_assigned(&mut Context { now, store, effects: &mut self.effects }, token, replica);
        self.followed.on_assigned(store, replica, &assignment, following.is_in_sync());
        self.leaders = self.leaders + usize::from(replica.leadership().is_leader()) - usize::from(led);
        if store.partition(replica.log()).producers().first_open().is_some() {
            self.appender.transaction_watch.watch(now.monotonic, &mut self.effects, assignment.partition);
        }
        self.repairs().review_defects(store, assignment.partition);
        self.table.get(token).into_iter().for_each(|partition| publish(store, &mut self.effects, partition));
        let epoch = assignment.leader_epoch;
        match change? {
            RoleChange::None => self.notify_fetches(store, token, Change::Role),
            RoleChange::StillLeads => self.advance_watermarks(now, store, token),
            RoleChange::BeganToLead => {
                // Waiting fetches learn the new epoch. Batches that are in the log keep waiting for their
                // acknowledgement.
                self.notify_fetches(store, token, Change::Role);
                self.shares.on_epoch_ended(&mut self.effects, assignment.partition, PartitionError::NotLeader);
                self.advance(now, store, token);
            }
            RoleChange::Resigned => self.refuse_new_requests(now, store, token, PartitionError::NotLeader),
            RoleChange::Follows => self.refuse_all(now, store, token, PartitionError::NotLeader),
            RoleChange::Postponed => {
                self.effects.retries.push(Retry::Assign(Box::new(assignment)));
                self.refuse_all(now, store, token, PartitionError::NotLeader);
            }
            RoleChange::EpochUsed => {
                self.refuse_all(now, store, token, PartitionError::NotLeader);
                return Err(AssignmentError::EpochOfEarlierRun { epoch });
            }
        }
        Ok(())
    }

    /// Deletes a partition. There is no other way to lose one (controlplane/README.md rule 2). Its space becomes free
    /// in the background.
    pub fn remove(&mut self, now: Now, store: &mut Store, removal: ReplicaRemoval) -> Result<(), AssignmentError> {
        let ReplicaRemoval { partition, removed_at } = removal;
        self.effects.retries.forget_removed(partition, removed_at);
        self.early_orders.remove(&partition);
        self.futures.on_removed(&mut self.effects, partition);
        let Some(log) = store.find(partition) else { return Ok(()) };
        if removed_at < store.partition(log).created_at() {
            return Err(AssignmentError::CreatedLater);
        }
        if let Some(replica) = self.table.replica(partition) {
            self.appender.refused.on_removal(&mut self.effects, replica, store.partition(log).producers());
        }
        let deleted = store.delete(log);
        if deleted == Err(ChangeError::Pressure) {
            // An assignment may come before the retry. It then finds only the log, and withdraws the removal.
            self.effects.retries.push(Retry::Remove(removal));
        } else {
            self.unrecorded_removals += 1;
            deleted.map_err(|_| AssignmentError::Stopped)?;
            self.repairs().forget_repair(partition);
        }
        if let Some(token) = self.table.token(partition) {
            self.drop_partition(now, store, token);
        }
        Ok(())
    }
}

/// Inputs about followers go to `Leader`, and what follows from them to the requests that wait.
impl Partitions {
    pub fn on_cluster_news(&mut self, now: Now, store: &mut Store, news: ClusterNews) {
        let context = &mut Context { now, store, effects: &mut self.effects };
        for token in self.leader.on_news(context, &mut self.table, news) {
            self.advance(now, store, token);
        }
    }

    /// Wakes the followers of partitions whose new records can be read. The caller calls this after each `Store::poll`,
    /// which closes journal commits. Returns whether there may be outputs.
    #[inline]
    pub fn wake_followers(&mut self, now: Now, store: &mut Store) -> bool {
        if self.effects.unannounced().is_empty() {
            return false;
        }
        let context = &mut Context { now, store, effects: &mut self.effects };
        self.leader.announce(context, self.core, &mut self.table, &mut self.waiting_fetches);
        true
    }

    /// The brokers that have fetched from this node lately.
    pub fn followers(&self, now: Monotonic) -> impl Iterator<Item = NodeId> {
        self.leader.peers().followers(now)
    }

    /// Whether an assigned partition has no log, because the namespace is full.
    pub fn has_unplaced(&self) -> bool {
        self.effects.retries.first_unplaced().is_some()
    }

    pub fn leader_metrics(&self) -> LeaderMetrics {
        self.leader.metrics()
    }

    /// Counts the offsets of a follower's fetch before it is read, so that its answer has the new high watermark.
    pub(super) fn count_fetch(&mut self, now: Now, store: &mut Store, node: NodeId, fetch: &Fetch) {
        let follower = fetch.follower.as_ref().map(|follower| follower.fetch).unwrap_or_default();
        if follower.round.is_none() {
            self.leader.on_follower_alive(now.monotonic, node, follower.max_wait);
        }
        for entry in &fetch.entries {
            let context = &mut Context { now, store, effects: &mut self.effects };
            if let Some(token) = self.leader.count_fetch(context, &mut self.table, node, &follower, entry) {
                self.advance_watermarks(now, store, token);
            }
        }
    }

    pub(super) fn review_some(&mut self, now: Now, store: &mut Store) {
        let context = &mut Context { now, store, effects: &mut self.effects };
        for token in self.leader.review_some(context, &mut self.table) {
            self.advance_watermarks(now, store, token);
            let Some(partition) = self.table.get_mut(token) else { continue };
            publish(store, &mut self.effects, partition);
            if partition.replica.leadership().is_cut_off() {
                let context = &mut Context { now, store, effects: &mut self.effects };
                self.appender.refuse_acks(context, partition, PartitionError::NotLeader);
            }
        }
    }

    /// Moves the high watermark, and answers DeleteRecords requests that the low watermark has reached.
    pub(super) fn advance_watermarks(&mut self, now: Now, store: &mut Store, token: PartitionToken) {
        self.advance(now, store, token);
        if let Some(partition) = self.table.get_mut(token).filter(|partition| !partition.deletions.is_empty()) {
            self.deletions.answer_due(&mut self.effects, partition, self.leader.peers());
        }
    }
}

/// What moves the start of a log, and who learns of that.
impl Partitions {
    /// The answer comes now or later, in `PartitionOutputs::surveys`.
    pub fn on_tier_call(&mut self, now: Now, store: &mut Store, call: TierCall) {
        let id = call.partition;
        let context = &mut Context { now, store, effects: &mut self.effects };
        let Some(adopted_end) =
            self.tier_steps.on_call(context, &mut self.retention_report, self.table.replica(id), call)
        else {
            return;
        };
        let (token, partition) = self.table.find_mut(id).expect("it has adopted records");
        partition.replica.leadership_mut().on_adopted(adopted_end);
        self.leader.wake_all(&mut self.effects, &mut partition.replica);
        self.leader.on_assigned(&mut Context { now, store, effects: &mut self.effects }, token, &mut partition.replica);
        self.notify_fetches(store, token, Change::Role);
    }

    pub(super) fn on_log_start_moved(&mut self, now: Now, store: &mut Store, log: LogSlot, to: Offset) {
        let Some(token) = self.table.token_of_log(log) else { return };
        let Some(partition) = self.table.get_mut(token) else { return };
        let id = partition.replica.id();
        partition.replica.on_log_start_moved(to.min(store.partition(log).log_start()));
        tell_offsets(store, &mut self.effects, &partition.replica);
        self.deletions.on_log_start_moved(&mut self.effects, partition, self.leader.peers(), to);
        self.tier_steps.on_log_start_moved(store, &mut self.effects, &partition.replica, to);
        self.notify_fetches(store, token, Change::LogStart(to));
        self.notify_shares(now, store, id);
    }

    /// The share partitions of this log may have more records to hand out.
    #[inline]
    pub(super) fn notify_shares(&mut self, now: Now, store: &mut Store, id: PartitionId) {
        if !self.shares.partitions().is_empty() {
            let context = &mut Context { now, store, effects: &mut self.effects };
            self.shares.tell(context, &self.table, |shares, now, logs| shares.on_more_records(now, logs, id));
        }
    }
}

/// Requests that one turn repeats or ends.
const DUE_CALLS_PER_TURN: usize = 32;

/// Hands the messages of the tier process, and the failures of requests to it, to their owners.
impl Partitions {
    /// The core has connected to the tier process, or has lost it. No request of an earlier connection is answered.
    pub fn on_tier_connection(&mut self, now: Now, is_connected: bool) {
        self.effects.tier.on_connection(now.monotonic, is_connected);
        self.effects.arm_tier_timer();
    }

    pub fn on_tier_message(&mut self, now: Now, store: &mut Store, message: TierToCore, payload: BufferRef) {
        match message {
            TierToCore::Request { id, segment, request } => {
                let id = self.effects.tier.local_request_id(id);
                let context = &mut Context { now, store, effects: &mut self.effects };
                self.copy_reads.on_request(context, &self.table, id, segment, request);
            }
            TierToCore::Answer { id, result } => {
                let reply = result.map(|answer| (answer, payload)).map_err(CallError::Remote);
                match self.effects.tier.on_reply(now.monotonic, id, &reply) {
                    Some(caller) => self.deliver_reply(now, store, id, caller, reply),
                    None => self.effects.arm_tier_timer(),
                }
            }
        }
    }

    pub fn take_tier_frame(&mut self) -> Option<TierFrame> {
        self.effects.tier.take_frame()
    }

    /// Asks for a follower. Returns the id under which `take_tier_answers` will have exactly one answer.
    pub fn ask_tier(&mut self, now: Now, partition: PartitionId, request: RemoteRequest) -> u64 {
        let limit = CallLimit::once(now.monotonic + CALL_TIME_MAX);
        self.effects.ask_tier(now, Caller::Follower, TierRequest { partition, request, limit })
    }

    pub fn take_tier_answers(&mut self) -> Vec<(u64, Result<RemoteAnswer, RemoteError>)> {
        std::mem::take(&mut self.tier_answers)
    }

    /// How often a partition has answered a fetch without records, because `remote.fetch.max.wait.ms` had passed.
    pub fn take_fetch_timeouts(&mut self) -> u64 {
        self.effects.remote_waits().take_fetch_timeouts()
    }

    pub(super) fn on_tier_timer(&mut self, now: Now, store: &mut Store) {
        self.effects.disarm_tier_timer();
        for _ in 0..DUE_CALLS_PER_TURN {
            if let Some((id, caller, error)) = self.effects.tier.take_failed(now.monotonic) {
                self.deliver_reply(now, store, id, caller, Err(error));
            }
        }
        self.effects.arm_tier_timer();
    }

    fn deliver_reply(&mut self, now: Now, store: &mut Store, id: u64, caller: Caller, reply: Reply) {
        let for_reader = match caller {
            Caller::Read(owner) => Some((owner, reply)),
            Caller::ReadAhead => self.effects.on_read_ahead(now, id, reply),
            Caller::Follower => {
                let result = reply.map(|(answer, _)| answer).map_err(|error| match error {
                    CallError::Remote(error) => error,
                    CallError::TimedOut => RemoteError::Unavailable,
                });
                return self.tier_answers.push((id, result));
            }
        };
        if let Some((owner, reply)) = for_reader {
            self.reads.on_tier_reply(owner, reply);
            self.continue_entry(now, store, owner);
        }
    }
}

/// What `dataplane/replication` tells and asks in each round.
impl Partitions {
    /// The leader's answer, with so many bytes, is durable. Shows consumers the records below the new high watermark.
    pub fn on_answer_stored(&mut self, now: Monotonic, store: &Store, log: &FollowedLog, bytes: u32) {
        let Some(token) = self.table.token_of_log(log.slot()) else { return };
        let Some(partition) = self.table.get_mut(token) else { return };
        let stored = store.partition(log.slot());
        debug_assert!(stored.high_watermark() <= stored.durable_end(), "a follower shows only durable records");
        let has_served = partition.following.serves_consumers(stored.cuts());
        partition.following.on_answer(stored.end() >= log.leader_high_watermark(), stored.cuts());
        partition.replica.leadership_mut().follow_high_watermark(stored.high_watermark().max(stored.local_start()));
        if !has_served {
            partition.byte_count = ByteCount::default();
        }
        if bytes > 0 && partition.following.is_in_sync() {
            partition.byte_count.append(stored.end(), bytes as usize);
            partition.load.add(bytes.into());
            // Producers wait for these records.
            self.effects.clients().note(now);
        }
        if !partition.fetch_waiters.is_empty() {
            let goes_on = has_served && partition.following.serves_consumers(stored.cuts());
            let change = if goes_on { Change::MoreRecords } else { Change::Role };
            self.waiting_fetches.notify(store, token, partition, change);
        }
        publish(store, &mut self.effects, partition);
        partition.byte_count.forget_below(partition.replica.last_stable_offset(store));
    }

    #[inline]
    pub fn follower_standing(&self, store: &Store, log: &FollowedLog) -> FollowerStanding {
        let partition = self.table.token_of_log(log.slot()).and_then(|token| self.table.get(token));
        partition.map_or_else(FollowerStanding::default, |partition| FollowerStanding {
            is_in_sync: partition.following.is_in_sync(),
            is_throttled: partition.replica.throttled().as_follower && self.throttles.follower().has_rate(),
            awaits_high_watermark: partition.has_waiting_fetches()
                && partition.replica.high_watermark() < store.partition(log.slot()).end(),
        })
    }

    /// Counts the assignments that may have ended a partition's wait for the follower throttle.
    pub fn throttle_releases(&self) -> u64 {
        self.throttle_releases
    }

    pub fn follower_throttle(&self) -> &Throttle {
        self.throttles.follower()
    }

    /// Whether the core has lately worked for producers or consumers.
    pub fn has_clients(&mut self, now: Monotonic) -> bool {
        self.effects.clients().is_recent(now)
    }

    /// Whether `outputs` has news for waiting fetches.
    #[inline]
    pub fn has_fetch_news(&mut self) -> bool {
        self.waiting_fetches.has_news() || !self.effects.outputs().outcomes.is_empty()
    }
}

/// Ends the requests of a partition that is dropped, has failed, or has lost its role.
impl Partitions {
    /// Stops serving a partition. Its requests learn that this node does not have it.
    pub(super) fn drop_partition(&mut self, now: Now, store: &mut Store, token: PartitionToken) {
        self.refuse_all(now, store, token, PartitionError::Unknown);
        if let Some(mut partition) = self.table.remove(token) {
            abandon(&mut self.effects, &mut partition);
            self.usage.collect(&mut partition);
            self.leader.forget(token);
            self.leaders -= usize::from(partition.replica.leadership().is_leader());
            self.followed.stop(partition.replica.id());
            self.waiting_fetches.on_partition_removed(&mut partition.fetch_waiters);
        }
    }

    /// The storage of a partition has failed. Nothing that waits for it is acknowledged.
    pub(super) fn fail(&mut self, now: Now, store: &mut Store, token: PartitionToken) {
        let Some(partition) = self.table.get_mut(token) else { return };
        if partition.replica.fail() {
            self.leader.forget(token);
            self.refuse_all(now, store, token, PartitionError::Storage);
        }
    }

    /// Reads that are under way still come back, with an error of their own.
    pub(super) fn on_namespace_stopped(&mut self, now: Now, store: &mut Store) {
        if std::mem::replace(&mut self.stopped, true) {
            return;
        }
        for token in self.table.tokens() {
            self.fail(now, store, token);
        }
        self.throttles.on_drive_failed(now.monotonic, self.settings.broker());
    }

    /// Refuses the batches that wait for room in a store whose drive hangs. They hold the memory for requests, which the
    /// clients of other drives need too.
    pub fn refuse_blocked(&mut self, now: Now, store: &mut Store) {
        for token in self.effects.retries.take_appends() {
            let Some(partition) = self.table.get_mut(token) else { continue };
            partition.append_queue.unblock();
            let context = &mut Context { now, store, effects: &mut self.effects };
            self.appender.refuse_queue(context, partition, PartitionError::Storage);
        }
    }

    /// Ends all requests that wait for a partition.
    pub(super) fn refuse_all(&mut self, now: Now, store: &mut Store, token: PartitionToken, error: PartitionError) {
        let Some(partition) = self.table.get_mut(token) else { return };
        self.appender.refuse_acks(&mut Context { now, store, effects: &mut self.effects }, partition, error);
        self.deletions.refuse_waiting(&mut self.effects, partition, error);
        self.refuse_new_requests(now, store, token, error);
    }

    /// Ends the requests that wait for a partition, apart from those whose changes are in the log already.
    pub(super) fn refuse_new_requests(
        &mut self,
        now: Now,
        store: &mut Store,
        token: PartitionToken,
        error: PartitionError,
    ) {
        let Some(partition) = self.table.get_mut(token) else { return };
        self.leader.wake_all(&mut self.effects, &mut partition.replica);
        end_catch_ups(&mut self.effects, partition.replica.id(), &|_| false);
        self.appender.refuse_queue(&mut Context { now, store, effects: &mut self.effects }, partition, error);
        self.shares.on_epoch_ended(&mut self.effects, partition.replica.id(), error);
        self.tier_steps.refuse_waiting(&mut self.effects, partition.replica.id());
        self.notify_fetches(store, token, Change::Role);
    }
}

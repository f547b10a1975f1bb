//! The inputs of `Partitions` that concern the role of this node in the cluster: its assignments and its followers.

use super::Partitions;
use crate::changes::assignments::{AssignmentError, ReplicaAssignment, ReplicaRemoval};
use crate::changes::retries::Retry;
use crate::changes::stray_search::StraySearch;
use crate::effects::{Context, LeaderMetrics};
use crate::fetch::byte_count::ByteCount;
use crate::fetch::waiting_fetches::Change;
use crate::partition_table::Partition;
use crate::replica::{Replica, RoleChange};
use crate::tokens::PartitionToken;
use base::{NodeId, Now};
use handoff::{ClusterNews, Fetch, PartitionError};
use nvme_log::{ChangeError, Store};

/// Assignments create and remove partitions, and change their roles.
impl Partitions {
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
                    Some(log) => Ok(log),
                    None => store.create(now, id, assignment.created_at, config.log_config()),
                };
                match log {
                    Ok(log) => {
                        let mut replica = Replica::new(store, log, &assignment, config);
                        if self.stopped {
                            replica.fail();
                        }
                        self.table.insert(replica)
                    }
                    Err(ChangeError::Pressure) => {
                        self.effects.retries.push(Retry::Assign(Box::new(assignment)));
                        return Ok(());
                    }
                    Err(ChangeError::Full) => {
                        self.effects.retries.push_until_space_is_free(assignment);
                        return Err(AssignmentError::Full);
                    }
                    Err(_) => return Err(AssignmentError::Stopped),
                }
            }
        };
        self.take_role(now, store, token, assignment)
    }

    fn take_role(
        &mut self,
        now: Now,
        store: &mut Store,
        token: PartitionToken,
        assignment: ReplicaAssignment,
    ) -> Result<(), AssignmentError> {
        let Partition { replica, byte_count, .. } = self.table.get_mut(token).expect("it was just found or created");
        let led = replica.leadership().is_leader();
        if !led {
            *byte_count = ByteCount::default();
        }
        self.leader.wake_all(&mut self.effects, replica);
        self.leader.count_change(replica.assign(store, self.node, self.image, &assignment));
        let change = replica.take_role(store, self.node, &assignment);
        self.leader.on_assigned(&mut Context { now, store, effects: &mut self.effects }, token, replica);
        self.followed.on_assigned(store, self.node, replica, &assignment);
        self.leaders = self.leaders + usize::from(replica.leadership().is_leader()) - usize::from(led);
        if store.partition(replica.log()).producers().first_open().is_some() {
            self.appender.transaction_watch.watch(now.monotonic, &mut self.effects, assignment.partition);
        }
        let epoch = assignment.leader_epoch;
        match change? {
            RoleChange::None => {}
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
        let Some(log) = store.find(partition) else { return Ok(()) };
        if removed_at < store.partition(log).created_at() {
            return Err(AssignmentError::CreatedLater);
        }
        if let Some(replica) = self.table.replica(partition) {
            self.appender.refused.on_removal(&mut self.effects, replica, store.partition(log).producers());
        }
        let deleted = store.delete(log);
        if deleted == Err(ChangeError::Pressure) {
            self.effects.retries.push(Retry::Remove(removal));
            return Ok(());
        }
        self.unrecorded_removals += 1;
        deleted.map_err(|_| AssignmentError::Stopped)?;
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
    pub fn wake_followers(&mut self, now: Now, store: &Store) -> bool {
        if self.effects.unannounced().is_empty() {
            return false;
        }
        self.leader.announce(now.monotonic, store, &mut self.effects, &mut self.table, &mut self.waiting_fetches);
        true
    }

    pub fn leader_metrics(&self) -> LeaderMetrics {
        self.leader.metrics()
    }

    /// Counts the offsets of a follower's fetch before it is read, so that its answer has the new high watermark.
    pub(super) fn count_fetch(&mut self, now: Now, store: &mut Store, node: NodeId, fetch: &Fetch) {
        let follower = fetch.follower.as_deref().copied().unwrap_or_default();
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
            if let Some(partition) = self.table.get_mut(token).filter(|one| one.replica.leadership().is_cut_off()) {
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

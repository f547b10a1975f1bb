//! What a core does for the followers of the partitions that it leads: it counts their fetches, wakes them, and asks the
//! controller to change the ISR (dataplane/REPLICATION.md). The state of one partition is in `replica/followers.rs`.

pub(crate) mod catch_ups;
mod news;
pub(crate) mod redirects;
mod review;
pub(crate) mod throttling;
pub(crate) mod unannounced;

use crate::effects::{Context, Effects, LeaderMetrics, Timer};
use crate::fetch::check_offset;
use crate::fetch::recent_records::NewsAllowance;
use crate::fetch::waiting_fetches::{Change, WaitingFetches};
use crate::leader::news::{tell, tell_records};
use crate::leader::review::Review;
use crate::partition_table::{Partition, PartitionTable};
use crate::replica::Replica;
use crate::replica::follower_progress::FollowerProgress;
use crate::replica::followers::Followers;
use crate::replica::peers::{Peers, SyncFacts};
use crate::tokens::PartitionToken;
use base::health::Succession;
use base::{CoreId, Monotonic, NodeId, Offset, PartitionId, RepeatedEvents};
use handoff::{ClusterNews, FetchEntry, FollowerFetch, FollowerNews, IsrDecision, IsrVerdict, PartitionNotice};
use mistakes::Mistake;
use nvme_log::Store;
use settings::BrokerSettings;
use std::time::Duration;

/// Partitions whose followers one turn wakes.
const ANNOUNCED_PER_TURN: usize = 512;
/// Proposals in one message to the control plane.
const PROPOSALS_A_NOTICE: usize = 64;

#[derive(Debug)]
pub(crate) struct Leader {
    peers: Peers,
    review: Review,
    /// The number of the last link to a control plane.
    link: u64,
    /// `broker.session.timeout.ms`.
    session_timeout: Duration,
    /// From when the controller may have fenced this node. `None` without a cluster.
    session_end: Option<Monotonic>,
    metrics: LeaderMetrics,
    silent_followers: RepeatedEvents<NodeId>,
}

impl Leader {
    pub(crate) fn new(broker: &BrokerSettings) -> Leader {
        let millis = |value: i64| Duration::from_millis(value.clamp(0, i32::MAX.into()).unsigned_abs());
        let lag_max = millis(broker.typed().replica_lag_time_max_ms);
        Leader {
            peers: Peers::new(lag_max, millis(broker.typed().replica_fetch_wait_max_ms.into())),
            review: Review::new(lag_max),
            link: 0,
            session_timeout: millis(broker.typed().broker_session_timeout_ms.into()),
            session_end: None,
            metrics: LeaderMetrics::default(),
            silent_followers: RepeatedEvents::default(),
        }
    }

    pub(crate) fn metrics(&self) -> LeaderMetrics {
        self.metrics
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    pub(crate) fn on_follower_alive(&self, now: Monotonic, node: NodeId, max_wait: Duration) {
        self.peers.on_fetch(now, node, max_wait);
    }

    /// Returns the partitions whose high watermark may move.
    pub(crate) fn on_news(
        &mut self,
        context: &mut Context<'_>,
        table: &mut PartitionTable,
        news: ClusterNews,
    ) -> Vec<PartitionToken> {
        match news {
            ClusterNews::Brokers(brokers) => {
                self.peers.set_brokers(&brokers);
                self.review.include_parked();
            }
            ClusterNews::Failover(state) => {
                if self.peers.set_failover(state) {
                    self.review.include_parked();
                }
            }
            ClusterNews::LinkUp(number) => self.link = number,
            ClusterNews::SessionRenewed => {
                let now = context.now.monotonic;
                self.review.keep_running(now, context.effects);
                if self.session_end.replace(now + self.session_timeout).is_none_or(|end| now < end) {
                    return Vec::new();
                }
            }
            ClusterNews::IsrDecisions(decisions) => {
                return decisions.into_iter().filter_map(|one| self.on_decision(context, table, one)).collect();
            }
        }
        self.review.hasten(context.effects);
        Vec::new()
    }

    /// The replica has taken an assignment. This has to come before its high watermark moves.
    pub(crate) fn on_assigned(&mut self, context: &mut Context<'_>, token: PartitionToken, replica: &mut Replica) {
        if replica.leadership().has_followers() {
            self.review.add(context.now.monotonic, context.effects, token);
            self.review_isr(context, replica);
            // The open commit may have records from before the partition had followers.
            context.effects.unannounced().note(token, replica.leadership_mut());
        } else {
            self.forget(token);
        }
    }

    /// The partition has no followers any more, or has failed, or is gone.
    pub(crate) fn forget(&mut self, token: PartitionToken) {
        self.review.forget(token);
    }

    /// Takes a follower's fetch offset as its durable end, unless the fetch gets an error or the logs diverge. Returns
    /// the partition if its high watermark or low watermark may move.
    pub(crate) fn count_fetch(
        &mut self,
        context: &mut Context<'_>,
        table: &mut PartitionTable,
        node: NodeId,
        fetch: &FollowerFetch,
        entry: &FetchEntry,
    ) -> Option<PartitionToken> {
        let (token, partition) = table.find_mut(entry.partition)?;
        let replica = &mut partition.replica;
        replica.check_leader(entry.current_epoch).ok()?;
        if check_offset(context.store, replica, entry) != Ok(None) && !Mistake::DivergedFollowerCounts.is_made() {
            return None;
        }
        let facts = self.facts(context, replica);
        let log = replica.log();
        let leadership = replica.leadership_mut();
        let follower =
            leadership.followers_mut()?.get_mut(node).filter(|follower| !follower.is_outdated(fetch, &self.peers))?;
        let own_session = fetch.round.map(|round| round.session);
        if let Some(other) = follower.end_watch(&self.peers).filter(|watcher| Some(*watcher) != own_session) {
            tell(context.effects, other, entry.partition, FollowerNews::AskAgain);
        }
        let has_lost_records = follower.end() > Some(entry.offset);
        let has_moved = follower.end() != Some(entry.offset) || follower.log_start() != Some(entry.log_start);
        follower.on_fetch(facts.now, facts.leader_end, fetch, entry);
        if !leadership.isr().contains(&node) && !has_only_deleted_offsets(context.store.partition(log), entry) {
            leadership.on_outsider_fetch(node, facts);
            self.send_proposal(context.effects, replica);
        }
        if has_lost_records {
            self.review.add(context.now.monotonic, context.effects, token);
        }
        has_moved.then_some(token)
    }

    /// Wakes the followers of partitions whose new records have become readable. `core` is this core.
    #[inline(never)]
    pub(crate) fn announce(
        &mut self,
        context: &mut Context<'_>,
        core: CoreId,
        table: &mut PartitionTable,
        waiting: &mut WaitingFetches,
    ) {
        context.effects.unannounced().set_open_commit(context.store.open_commit());
        let mut allowance = NewsAllowance::new(core);
        for _ in 0..ANNOUNCED_PER_TURN {
            let Some(token) = context.effects.unannounced().pop_due() else { return };
            let Some(partition) = table.get_mut(token).filter(|it| it.replica.leadership().followers().is_some())
            else {
                continue;
            };
            let recent = allowance.locate(context, &partition.replica);
            let Context { now, store, effects } = context;
            let id = partition.replica.id();
            let log = store.partition(partition.replica.log());
            let followers = partition.replica.leadership_mut().followers_mut().expect("they were just found");
            self.review.add(now.monotonic, effects, token);
            let readable_end = log.readable_end();
            if readable_end < log.end() {
                effects.unannounced().await_commit(token);
            } else {
                followers.set_unannounced(false);
            }
            for follower in followers.all_mut().iter_mut().filter(|follower| follower.end() < Some(readable_end)) {
                let Some(session) = follower.end_watch(&self.peers) else { continue };
                match recent.as_ref().filter(|recent| recent.begins_at(follower.watermark_limit())) {
                    Some(recent) => {
                        let records = recent.share(effects);
                        tell_records(effects, session, records);
                        follower.on_records_sent(now.monotonic, readable_end);
                        partition.load.add(0);
                    }
                    None => tell(effects, session, id, FollowerNews::AskAgain),
                }
            }
            if followers.all().iter().any(FollowerProgress::waits_like_consumer) {
                waiting.notify(store, token, partition, Change::MoreRecords);
            }
            recent.into_iter().for_each(|recent| recent.release(store));
        }
        if context.effects.unannounced().has_due() {
            context.effects.set_timer(Monotonic::ZERO, Timer::Announce);
        }
    }

    /// Has the sessions that watch the partition ask again, because their answer may be another one now.
    pub(crate) fn wake_all(&self, effects: &mut Effects, replica: &mut Replica) {
        let id = replica.id();
        let Some(followers) = replica.leadership_mut().followers_mut() else { return };
        followers.all_mut().iter_mut().for_each(|follower| self.wake(effects, id, follower));
    }

    /// Continues the review. Returns the partitions that it has looked at.
    pub(crate) fn review_some(&mut self, context: &mut Context<'_>, table: &mut PartitionTable) -> Vec<PartitionToken> {
        let now = context.now.monotonic;
        let may_be_fenced = self.session_end.is_some_and(|end| end <= now);
        if self.review.is_late(now) {
            self.peers.on_pause_ended(now);
        }
        let tokens = self.review.begin_turn(table, may_be_fenced || self.peers.succession() != Succession::None);
        for token in &tokens {
            let partition = table.get_mut(*token).expect("it was just found");
            if partition.acknowledgements.awaiting_followers() > 0 {
                self.drop_silent(context, &mut partition.replica);
                self.find_late_followers(now, partition);
            }
            self.review_isr(context, &mut partition.replica);
            partition.replica.leadership_mut().check_contact(now, may_be_fenced, &self.peers);
            self.review.count(context.store, *token, partition, &self.peers);
        }
        if let Some(gauges) = self.review.end_turn(now, context.effects, self.session_end.is_some()) {
            if (gauges.cut_off > 0) != (self.metrics.cut_off > 0) {
                context.effects.notify(PartitionNotice::CutOff(gauges.cut_off > 0));
            }
            let LeaderMetrics { shrinks, early_shrinks, expansions, failed_updates, .. } = self.metrics;
            self.metrics = LeaderMetrics { shrinks, early_shrinks, expansions, failed_updates, ..gauges };
        }
        tokens
    }

    fn drop_silent(&mut self, context: &Context<'_>, replica: &mut Replica) {
        let facts = self.facts(context, replica);
        let Some(follower) = replica.leadership_mut().drop_silent(facts) else { return };
        let now = context.now.monotonic;
        self.metrics.early_shrinks += 1;
        if self.silent_followers.begins(now, follower) {
            tracing::warn!(
                %follower,
                partition = %replica.id(),
                silent_ms = self.peers.last_fetch(follower).map(|at| now.since(at).as_millis() as u64),
                "a follower has stopped fetching while producers wait for it alone; it leaves the ISR early"
            );
        }
    }

    /// Marks the followers for which `acks=1` has waited too long. The review of the ISR then removes them.
    fn find_late_followers(&mut self, now: Monotonic, partition: &mut Partition) {
        let Some(batch) = partition.acknowledgements.first_unreplicated() else { return };
        let waited = self.peers.time_listened(now, batch.durable_at.unwrap_or(now));
        let id = partition.replica.id();
        let leadership = partition.replica.leadership_mut();
        let followers = leadership.followers_mut().into_iter().flat_map(Followers::all_mut);
        let late = followers.filter_map(|follower| {
            follower
                .on_batch_waiting(now, batch.end, waited, self.session_timeout, &self.peers)
                .then(|| follower.node())
        });
        for follower in Vec::from_iter(late).into_iter().filter(|node| leadership.isr().contains(node)) {
            self.metrics.early_shrinks += 1;
            if self.silent_followers.begins(now, follower) {
                tracing::warn!(
                    %follower,
                    partition = %id,
                    waited_ms = waited.as_millis() as u64,
                    "a producer with acks=1 waits for a follower; the follower leaves the ISR early"
                );
            }
        }
    }

    /// Only a fetch lets a follower join the ISR. So one that may join and only watches is made to ask again.
    fn review_isr(&self, context: &mut Context<'_>, replica: &mut Replica) {
        let facts = self.facts(context, replica);
        replica.leadership_mut().review(facts);
        self.send_proposal(context.effects, replica);
        if replica.leadership().has_candidate(facts) {
            self.wake_all(context.effects, replica);
        }
    }

    fn on_decision(
        &mut self,
        context: &mut Context<'_>,
        table: &mut PartitionTable,
        decision: IsrDecision,
    ) -> Option<PartitionToken> {
        let is_committed = matches!(decision.verdict, IsrVerdict::Committed { .. });
        self.metrics.failed_updates += u64::from(!is_committed);
        let (token, partition) = table.find_mut(decision.partition)?;
        let replica = &mut partition.replica;
        tracing::debug!(partition = %replica.id(), verdict = ?decision.verdict, "the controller has answered a proposal");
        let facts = self.facts(context, replica);
        let change = replica.leadership_mut().on_decision(decision, facts);
        self.count_change(change);
        if is_committed {
            self.review_isr(context, replica);
        }
        Some(token)
    }

    /// Counts a proposal that has changed the size of an ISR by this number. The assignment may tell so before the
    /// controller's answer does.
    pub(crate) fn count_change(&mut self, members: isize) {
        self.metrics.shrinks += u64::from(members < 0);
        self.metrics.expansions += u64::from(members > 0);
    }

    fn send_proposal(&self, effects: &mut Effects, replica: &mut Replica) {
        let id = replica.id();
        let Some(proposal) = replica.leadership_mut().take_unsent_proposal(id, self.link) else { return };
        tracing::debug!(partition = %id, from = ?replica.leadership().isr(), to = ?proposal.members, "proposing an ISR");
        match effects.outputs().notices.last_mut() {
            Some(PartitionNotice::ProposeIsr { link, proposals })
                if *link == self.link && proposals.len() < PROPOSALS_A_NOTICE =>
            {
                proposals.push(proposal);
            }
            _ => effects.notify(PartitionNotice::ProposeIsr { link: self.link, proposals: vec![proposal] }),
        }
    }

    fn wake(&self, effects: &mut Effects, partition: PartitionId, follower: &mut FollowerProgress) {
        if let Some(session) = follower.end_watch(&self.peers) {
            tell(effects, session, partition, FollowerNews::AskAgain);
        }
    }

    fn facts(&self, context: &Context<'_>, replica: &Replica) -> SyncFacts<'_> {
        let leader_end = context.store.partition(replica.log()).readable_end();
        SyncFacts {
            now: context.now.monotonic,
            leader_end,
            peers: &self.peers,
            min_insync_replicas: replica.min_insync_replicas(),
        }
    }
}

/// Whether a follower has records, and all lie before the leader's log start. The leader has forgotten their epochs, so
/// it cannot tell whether they were committed. A Fetch before version 5 has no log start.
fn has_only_deleted_offsets(log: &nvme_log::Partition, entry: &FetchEntry) -> bool {
    entry.offset == log.log_start() && (Offset::ZERO..entry.offset).contains(&entry.log_start)
}

/// Tells the sessions that watch a partition its new high watermark or log start.
#[inline(never)]
pub(crate) fn tell_offsets(store: &Store, effects: &mut Effects, replica: &Replica) {
    let Some(followers) = replica.leadership().followers() else { return };
    for session in followers.all().iter().filter_map(FollowerProgress::watcher) {
        tell(effects, session, replica.id(), FollowerNews::Offsets(replica.offsets(store)));
    }
}

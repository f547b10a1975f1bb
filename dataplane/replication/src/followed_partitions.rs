//! The partitions that a core follows from one leader, and what the leader's answers do to them.
//!
//! A partition is in the fetch session, or paused after a setback, or asks where to continue, or waits for its turn
//! to catch up. No step visits a partition that has not changed.

use crate::fetch_session::{FetchSession, SessionRequest, Wanted};
use crate::options::Options;
use crate::pace::Pace;
use crate::requests::{LeaderAnswer, LogBound, Question, QuestionsRequest, QuestionsResponse};
use crate::setback::{Setback, Trouble};
use crate::tiered::state_load::{Next, StateLoad};
use crate::tiered::tier_requests::TierRequests;
use crate::turn::{Budget, FollowerTurn};
use crate::withdrawn::offer_answer;
use base::{IdMap, LeaderEpoch, Monotonic, NodeId, Offset, PartitionId, RepeatedEvents, SortedMap, SortedSet};
use bytes::Buf;
use counters::{CoreCounters, Counter};
use nvme_log::Store;
use partition::{Cut, FollowError, FollowedLog};
use std::rc::Rc;
use tier_link::{RemoteAnswer, RemoteError};
use wire::ErrorCode;
use wire::messages::fetch_response::PartitionData;

/// Partitions of one request with questions. Its response is applied in one turn.
const QUESTIONS_MAX: usize = 128;
/// What a truncation takes from the budget of a turn, in bytes. It looks at the batches before the cut.
const CUT_WEIGHT: usize = 32 << 10;

struct Followed {
    log: FollowedLog,
    paused_until: Option<Monotonic>,
    /// Set from a setback until an answer is stored.
    trouble: Option<Trouble>,
    /// Set while the partition loads its state from tiered storage.
    load: Option<Box<StateLoad>>,
    /// The bytes of an answer that the log has taken, until they are durable.
    copied: Option<u32>,
}

/// How far the answer for a partition was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Applied {
    All,
    /// The budget of the turn is spent.
    Partly,
    /// The store has no room for the next batch.
    UntilPressure,
}

pub(crate) struct FollowedPartitions {
    leader: NodeId,
    options: Rc<Options>,
    all: IdMap<PartitionId, Followed>,
    session: FetchSession,
    pace: Pace,
    /// A log of this round has records for which its consumers wait.
    awaits_high_watermark: bool,
    /// Partitions whose position the session has to learn before the next Fetch.
    unsettled: Vec<PartitionId>,
    /// Those of them that were not durable when they were looked at.
    not_durable: Vec<PartitionId>,
    paused: SortedSet<(Monotonic, PartitionId)>,
    /// What partitions outside the session ask the leader.
    questions: SortedMap<PartitionId, Question>,
    tier_requests: TierRequests,
    failed: SortedSet<PartitionId>,
    /// The lag of each partition that has one.
    lags: SortedMap<PartitionId, u64>,
    /// A leader often gives one error for all its partitions. Only the first is logged.
    warnings: RepeatedEvents<Setback>,
}

impl FollowedPartitions {
    pub(crate) fn new(leader: NodeId, options: Rc<Options>) -> FollowedPartitions {
        FollowedPartitions {
            leader,
            pace: Pace::new(Rc::clone(&options)),
            awaits_high_watermark: false,
            options,
            all: IdMap::default(),
            session: FetchSession::default(),
            unsettled: Vec::new(),
            not_durable: Vec::new(),
            paused: SortedSet::new(),
            questions: SortedMap::new(),
            tier_requests: TierRequests::default(),
            failed: SortedSet::new(),
            lags: SortedMap::new(),
            warnings: RepeatedEvents::default(),
        }
    }

    pub(crate) fn add(&mut self, log: FollowedLog) {
        self.unsettled.push(log.id());
        let former =
            self.all.insert(log.id(), Followed { log, paused_until: None, trouble: None, load: None, copied: None });
        assert!(former.is_none(), "a partition is followed under one epoch at a time");
    }

    pub(crate) fn remove(&mut self, id: PartitionId) {
        if let Some(until) = self.all.remove(&id).and_then(|followed| followed.paused_until) {
            self.paused.remove(&(until, id));
        }
        self.session.remove(id);
        self.pace.remove(id);
        self.questions.remove(&id);
        self.tier_requests.cancel(id);
        self.failed.remove(&id);
        self.lags.remove(&id);
    }

    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn failed_count(&self) -> usize {
        self.failed.len()
    }

    pub(crate) fn lag_max(&self) -> u64 {
        self.lags.values().copied().max().unwrap_or(0)
    }

    pub(crate) fn session(&mut self) -> &mut FetchSession {
        &mut self.session
    }

    pub(crate) fn tier_requests(&self) -> &TierRequests {
        &self.tier_requests
    }

    /// When the first pause or wait ends.
    pub(crate) fn next_retry(&self) -> Option<Monotonic> {
        let release = self.pace.next_release().filter(|_| self.is_settled());
        Monotonic::earliest([self.paused.first().map(|(until, _)| *until), release])
    }

    pub(crate) fn take_awaits_high_watermark(&mut self) -> bool {
        std::mem::take(&mut self.awaits_high_watermark)
    }

    fn is_settled(&self) -> bool {
        self.unsettled.is_empty() && self.not_durable.is_empty()
    }

    /// Whether a request can be sent: there is something to ask, and all positions are durable.
    pub(crate) fn has_request(&self) -> bool {
        self.is_settled() && !(self.session.is_empty() && self.questions.is_empty())
    }

    /// What the next Fetch says about the session.
    pub(crate) fn next_fetch(&mut self, store: &Store) -> SessionRequest {
        assert!(self.is_settled(), "a Fetch waits until the last answer is durable");
        let request = self.session.next_request();
        debug_assert!(
            request.partitions.iter().all(|(id, wanted)| may_fetch_at(
                store,
                &self.all[id].log,
                wanted.position.offset
            )),
            "a fetch offset is still durable when it is sent"
        );
        request
    }

    /// Ends the pauses that are over, and gives the session the positions that have become durable.
    pub(crate) fn settle<S>(&mut self, turn: &mut FollowerTurn<'_, S>, budget: &mut Budget) {
        while self.paused.first().is_some_and(|(at, _)| *at <= turn.now.monotonic)
            && let Some((_, id)) = self.paused.pop_first()
        {
            self.all.get_mut(&id).expect("`remove` ends a pause").paused_until = None;
            self.unsettled.push(id);
        }
        // Each partition is looked at once without waiting, so that the new log starts of all share one journal commit.
        while !budget.is_spent()
            && let Some(id) = self.unsettled.pop()
        {
            budget.spend(0);
            if !self.settle_one(turn, id) {
                self.not_durable.push(id);
            }
        }
        while !budget.is_spent()
            && let Some(&id) = self.not_durable.last()
            && self.settle_one(turn, id)
        {
            budget.spend(0);
            self.not_durable.pop();
        }
        if self.pace.next_release().is_some() && self.is_settled() {
            self.take_turns(turn);
        }
    }

    /// Of the partitions that catch up, leaves only those in the session whose turn it is.
    #[inline(never)]
    fn take_turns<S>(&mut self, turn: &mut FollowerTurn<'_, S>) {
        let standing = |id| turn.partitions.follower_standing(turn.store, &self.all[&id].log);
        for id in self.pace.release(turn, &standing) {
            if !self.settle_one(turn, id) {
                self.not_durable.push(id);
            }
        }
        self.pace.take_waiting().for_each(|id| self.session.remove(id));
    }

    /// Returns false if the partition is not durable yet.
    fn settle_one<S>(&mut self, turn: &mut FollowerTurn<'_, S>, id: PartitionId) -> bool {
        let followed = self.all.get_mut(&id).filter(|it| it.paused_until.is_none() && it.load.is_none());
        let Some(followed) = followed.filter(|_| !self.questions.contains_key(&id)) else { return true };
        let position = match followed.log.is_withdrawn() {
            true => turn.partitions.repairs().settle_withdrawn(turn.now, turn.store, turn.counters, &mut followed.log),
            false => followed.log.settle(turn.now, turn.store),
        };
        match position {
            Ok(None) => return false,
            Ok(Some(position)) => {
                assert!(may_fetch_at(turn.store, &followed.log, position.offset), "a fetch offset is durable");
                let copied = followed.copied.take();
                if let Some(bytes) = copied {
                    turn.partitions.on_answer_stored(turn.now.monotonic, turn.store, &followed.log, bytes);
                }
                let standing = turn.partitions.follower_standing(turn.store, &followed.log);
                self.awaits_high_watermark |= standing.awaits_high_watermark;
                if let Some(bytes_max) = self.pace.admit(turn, &followed.log, standing, copied) {
                    self.session.set(id, Wanted { position, bytes_max });
                }
            }
            Err(error) => self.pause(turn.now.monotonic, id, error.into()),
        }
        true
    }

    /// Applies what a Fetch response says about a partition. The appended batches are taken out of `answer`.
    pub(crate) fn apply<S>(
        &mut self,
        turn: &mut FollowerTurn<'_, S>,
        id: PartitionId,
        answer: &mut PartitionData,
        budget: &mut Budget,
    ) -> Applied {
        let Some(followed) = self.all.get_mut(&id).filter(|_| self.session.expects(id)) else { return Applied::All };
        if followed.log.is_withdrawn() {
            let is_taken = offer_answer(turn, id, answer, budget);
            if is_taken != Ok(false) {
                followed.copied = answer.records.as_ref().map(|records| records.len() as u32);
                self.on_repair_answer(turn.now.monotonic, id, is_taken.err());
                return Applied::All;
            }
        }
        let diverging = &answer.diverging_epoch;
        let committed = Offset(answer.high_watermark);
        let leader_start = Offset(answer.log_start_offset);
        let records = answer.records.as_deref().unwrap_or_default();
        if answer.error_code != ErrorCode::None.code() {
            self.on_error(turn, id, answer.error_code);
        } else if diverging.epoch >= 0 {
            let leader_end = Offset(diverging.end_offset);
            let cut = followed.log.on_diverging(turn.now, turn.store, LeaderEpoch(diverging.epoch), leader_end);
            budget.spend(CUT_WEIGHT);
            self.on_cut(turn, id, cut);
        } else if let Some(cut) = followed.log.cut_unproven(turn.now, turn.store, committed, leader_start, records) {
            budget.spend(CUT_WEIGHT);
            self.on_cut(turn, id, cut);
        } else {
            if !records.is_empty() {
                self.session.on_records(id);
            }
            let appended = append(turn, followed, answer, budget);
            match followed.log.lag(turn.store) {
                0 => self.lags.remove(&id),
                lag => self.lags.insert(id, lag),
            };
            match appended {
                Ok(Applied::All) => {
                    if followed.trouble.take().is_some() && self.failed.remove(&id) {
                        let topic = followed.log.topic_name();
                        tracing::info!(topic, partition = id.index.0, "the replica follows its leader again");
                    }
                    self.unsettled.push(id);
                }
                Ok(unfinished) => return unfinished,
                Err(error) => self.pause(turn.now.monotonic, id, error.into()),
            }
        }
        Applied::All
    }

    /// The partition joins the session anew, so that the leader answers for it even without news.
    fn on_repair_answer(&mut self, now: Monotonic, id: PartitionId, error: Option<FollowError>) {
        if let Some(error) = error {
            return self.pause(now, id, error.into());
        }
        self.all.get_mut(&id).expect("the leader has answered for it").trouble = None;
        self.failed.remove(&id);
        self.session.remove(id);
        self.unsettled.push(id);
    }

    fn on_error<S>(&mut self, turn: &FollowerTurn<'_, S>, id: PartitionId, code: i16) {
        match ErrorCode::from_code(code) {
            Some(ErrorCode::OffsetOutOfRange) => {
                self.session.remove(id);
                self.questions.insert(id, Question::Offset(LogBound::Start));
            }
            Some(ErrorCode::OffsetMovedToTieredStorage) => self.begin_load(turn, id),
            _ => self.pause(turn.now.monotonic, id, Setback::Leader(code)),
        }
    }

    fn on_cut<S>(&mut self, turn: &mut FollowerTurn<'_, S>, id: PartitionId, cut: Result<Cut, FollowError>) {
        match cut {
            Ok(cut) => {
                report_cut(turn.counters, self.leader, &self.all[&id].log, cut);
                self.session.remove(id);
                self.unsettled.push(id);
            }
            Err(error) => self.pause(turn.now.monotonic, id, error.into()),
        }
    }

    /// Takes a partition out of the session for a while, so that the others go on.
    pub(crate) fn pause(&mut self, now: Monotonic, id: PartitionId, setback: Setback) {
        let followed = self.all.get_mut(&id).expect("only a followed partition has a setback");
        debug_assert!(followed.paused_until.is_none());
        let trouble = followed.trouble.get_or_insert(Trouble::new(now));
        let until = now + setback.pause(now, trouble, self.options.backoff);
        let warns = match setback.is_failure() {
            true => self.failed.insert(id),
            false => trouble.takes_warning(now) && self.warnings.begins(now, setback.clone()),
        };
        if warns {
            let topic = followed.log.topic_name();
            tracing::warn!(
                topic,
                partition = id.index.0,
                leader = self.leader.0,
                "the replica falls behind: {setback}"
            );
        }
        followed.paused_until = Some(until);
        self.paused.insert((until, id));
        self.session.remove(id);
    }
}

/// A partition whose fetch offset the leader does not serve leaves the session, and asks where to continue.
impl FollowedPartitions {
    /// The request with the next questions for the leader, and their partitions.
    pub(crate) fn questions_request(&self) -> Option<(QuestionsRequest, Vec<PartitionId>)> {
        let mut request = QuestionsRequest::like(self.options.node, *self.questions.values().next()?);
        let mut asked = Vec::new();
        for (id, question) in self.questions.iter().take(QUESTIONS_MAX) {
            if request.add(&self.all[id].log, *question) {
                asked.push(*id);
            }
        }
        Some((request, asked))
    }

    pub(crate) fn on_answers<S>(
        &mut self,
        turn: &mut FollowerTurn<'_, S>,
        asked: &[PartitionId],
        response: &QuestionsResponse,
    ) {
        for &id in asked {
            let Some(question) = self.questions.remove(&id) else { continue };
            let followed = self.all.get_mut(&id).expect("`remove` ends a question");
            let answer = response.answer_for(&followed.log);
            if let Some(load) = &mut followed.load {
                let next = answer.and_then(|answer| load.on_leader(answer));
                self.continue_load(turn, id, next);
                continue;
            }
            match answer.and_then(|LeaderAnswer { offset, .. }| offset.ok_or(FollowError::Unfitting.into())) {
                Ok(start) if question == Question::Offset(LogBound::Start) => self.on_leader_start(turn, id, start),
                Ok(end) => match followed.log.on_leader_end(turn.now, turn.store, end).transpose() {
                    Some(cut) => self.on_cut(turn, id, cut),
                    // The leader's log has grown past the fetch offset meanwhile.
                    None => self.pause(turn.now.monotonic, id, Setback::Leader(ErrorCode::OffsetOutOfRange.code())),
                },
                Err(setback) => self.pause(turn.now.monotonic, id, setback),
            }
        }
    }

    /// If the first records of the leader are remote, the next Fetch after the cut learns that.
    fn on_leader_start<S>(&mut self, turn: &mut FollowerTurn<'_, S>, id: PartitionId, start: Offset) {
        if start > Offset::ZERO && self.skips_all_uploaded(turn, id) {
            return self.begin_load(turn, id);
        }
        let log = &mut self.all.get_mut(&id).expect("it has asked").log;
        match log.on_leader_start(turn.store, start).transpose() {
            Some(cut) => self.on_cut(turn, id, cut),
            None => _ = self.questions.insert(id, Question::Offset(LogBound::End)),
        }
    }

    /// Whether the replica is new, and may also skip the uploaded records that the leader still has (KIP-1023).
    fn skips_all_uploaded<S>(&self, turn: &FollowerTurn<'_, S>, id: PartitionId) -> bool {
        let log = &self.all[&id].log;
        turn.partitions.broker_settings().typed().follower_fetch_last_tiered_offset_enable
            && log.is_tiered(turn.store)
            && log.is_new(turn.store)
            && LogBound::FirstPending.is_known_in(turn.view)
    }

    /// Begins to skip the leader's remote records.
    #[cold]
    fn begin_load<S>(&mut self, turn: &FollowerTurn<'_, S>, id: PartitionId) {
        let border = if self.skips_all_uploaded(turn, id) { LogBound::FirstPending } else { LogBound::LocalStart };
        let followed = self.all.get_mut(&id).expect("the leader has answered for it");
        if !followed.log.is_tiered(turn.store) {
            return self.pause(turn.now.monotonic, id, FollowError::NotTiered.into());
        }
        followed.load = Some(Box::new(StateLoad::new(border, LogBound::LastTiered.is_known_in(turn.view))));
        self.session.remove(id);
        self.questions.insert(id, Question::Offset(border));
    }

    pub(crate) fn on_tier_answer<S>(
        &mut self,
        turn: &mut FollowerTurn<'_, S>,
        request: u64,
        result: Result<RemoteAnswer, RemoteError>,
    ) {
        if let Some(id) = self.tier_requests.finish(request) {
            let load = self.all.get_mut(&id).and_then(|followed| followed.load.as_mut());
            let next = load.expect("`remove` cancels a request").on_tier(result);
            self.continue_load(turn, id, next);
        }
        self.tier_requests.send(turn.now, turn.partitions);
    }

    fn continue_load<S>(&mut self, turn: &mut FollowerTurn<'_, S>, id: PartitionId, next: Result<Next, Setback>) {
        let followed = self.all.get_mut(&id).expect("`remove` ends a load");
        let cut = match next {
            Ok(Next::AskLeader(question)) => {
                self.questions.insert(id, question);
                return;
            }
            Ok(Next::AskTier(request)) => {
                self.tier_requests.push(id, request);
                return self.tier_requests.send(turn.now, turn.partitions);
            }
            Ok(Next::StartAt(start)) => followed.log.on_leader_start(turn.store, start).map_err(Setback::Log),
            Ok(Next::ContinueAfter(state)) => {
                followed.log.skip_remote(turn.now, turn.store, state).map_err(Setback::Log)
            }
            Err(setback) => Err(setback),
        };
        followed.load = None;
        match cut.and_then(|cut| cut.ok_or(Setback::Leader(ErrorCode::OffsetMovedToTieredStorage.code()))) {
            Ok(cut) => self.on_cut(turn, id, Ok(cut)),
            Err(setback) => {
                turn.counters.add(Counter::FollowerRemoteStateErrors, 1);
                self.pause(turn.now.monotonic, id, setback);
            }
        }
    }
}

/// The leader counts the records before a fetch offset as stored, unless the replica is withdrawn.
fn may_fetch_at(store: &Store, log: &FollowedLog, offset: Offset) -> bool {
    log.is_withdrawn() || offset <= store.partition(log.slot()).durable_end()
}

fn append<S>(
    turn: &mut FollowerTurn<'_, S>,
    followed: &mut Followed,
    answer: &mut PartitionData,
    budget: &mut Budget,
) -> Result<Applied, FollowError> {
    let log = &mut followed.log;
    let copied = followed.copied.get_or_insert(0);
    log.on_accepted(Offset(answer.high_watermark), Offset(answer.log_start_offset));
    let Some(records) = &mut answer.records else { return Ok(Applied::All) };
    while !records.is_empty() {
        if budget.is_spent() {
            return Ok(Applied::Partly);
        }
        let size = match log.append(turn.now, turn.store, records) {
            Ok(Some(size)) => size,
            Ok(None) => break,
            Err(FollowError::Pressure) => return Ok(Applied::UntilPressure),
            Err(FollowError::Stale) => {
                turn.partitions.repairs().on_stale(turn.store, log.id());
                return Err(FollowError::Stale);
            }
            Err(error) => return Err(error),
        };
        records.advance(size);
        *copied = copied.saturating_add(size as u32);
        budget.spend(size);
        turn.counters.add(Counter::FollowerBytes, size as u64);
    }
    Ok(Applied::All)
}

fn report_cut(counters: &CoreCounters, leader: NodeId, log: &FollowedLog, cut: Cut) {
    let topic = log.topic_name();
    let partition = log.id().index.0;
    let leader = leader.0;
    match cut {
        Cut::EmptyEpoch => counters.add(Counter::FollowerEmptyEpochs, 1),
        Cut::Records { to, former_end, were_committed } => {
            counters.add(Counter::FollowerTruncations, 1);
            let offsets = to.0..former_end.0;
            if were_committed {
                tracing::warn!(
                    topic,
                    partition,
                    leader,
                    ?offsets,
                    "removing committed records that the leader does not have; this follows an unclean election"
                );
            } else {
                tracing::info!(topic, partition, leader, ?offsets, "removing records that the leader does not have");
            }
        }
        Cut::Unproven { to, former_end } => {
            counters.add(Counter::FollowerTruncations, 1);
            let offsets = to.0..former_end.0;
            tracing::info!(
                topic,
                partition,
                leader,
                ?offsets,
                "fetching records again that may not have been committed"
            );
        }
        Cut::Remote { end } => {
            counters.add(Counter::FollowerRemoteStates, 1);
            tracing::info!(topic, partition, leader, at = end.0, "the replica continues after its remote records");
        }
        Cut::Everything { at } => {
            counters.add(Counter::FollowerRestarts, 1);
            tracing::info!(
                topic,
                partition,
                leader,
                at = at.0,
                "emptied the replica: the leader has none of its records"
            );
        }
    }
}

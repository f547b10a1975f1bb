//! Partitions whose fetch offset the leader does not serve. They leave the session, and ask where to continue.

use super::FollowedPartitions;
use crate::requests::{LeaderAnswer, LogBound, Question, QuestionsRequest, QuestionsResponse};
use crate::setback::Setback;
use crate::tiered::state_load::{Next, StateLoad};
use crate::turn::FollowerTurn;
use base::counters::Counter;
use base::{Offset, PartitionId};
use partition::FollowError;
use tier_link::{RemoteAnswer, RemoteError};
use wire::ErrorCode;

/// Partitions of one request. Its response is applied in one turn.
const QUESTIONS_MAX: usize = 128;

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
    pub(super) fn begin_load<S>(&mut self, turn: &FollowerTurn<'_, S>, id: PartitionId) {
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

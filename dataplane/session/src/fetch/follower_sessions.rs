//! The fetch sessions of followers (dataplane/REPLICATION.md). On the wire they are those of KIP-227, but a request
//! costs only what has changed. A connection has at most one, which ends with it and takes no slot of the consumers.

use crate::cluster::client_view::ClientView;
use crate::connection::response_queue::Reply;
use crate::context::Context;
use crate::fetch::fetch_quota;
use crate::fetch::fetch_request::DecodedFetch;
use crate::fetch::fetch_session_cache::{FINAL_EPOCH, INITIAL_EPOCH, NO_SESSION};
use crate::fetch::followed_partitions::FollowedPartitions;
use crate::fetch::follower_request::FollowerRequest;
use crate::fetch::follower_response::{FollowerResponse, UsualResponses};
use crate::guard::requester::ClientQuotas;
use crate::limits::{FOLLOWED_PARTITIONS_MAX, FOLLOWER_ALIVE_INTERVAL};
use crate::outputs::Effects;
use crate::request::RequestInfo;
use base::{BrokerEpoch, IdMap, Monotonic, NodeId, SlotToken, Slots};
use handoff::{
    Command, FetchedPartition, FollowerCommand, FollowerRound, FollowerSessionId, PendingRequestId, WatchedChange,
};
use net::StreamId;
use wire::ErrorCode;

#[derive(Debug, Default)]
pub struct FollowerSessions {
    sessions: Slots<FollowerSession>,
    by_connection: IdMap<StreamId, SlotToken>,
    /// The partitions of all sessions.
    partition_count: usize,
    /// Sessions whose request has taken records from news. They respond after all messages of the turn, which may
    /// bring more.
    supplied: Vec<SlotToken>,
    responses: UsualResponses,
}

#[derive(Debug)]
struct FollowerSession {
    id: i32,
    /// The epoch that the next request has to have.
    epoch: i32,
    stream: StreamId,
    node: NodeId,
    broker_epoch: Option<BrokerEpoch>,
    /// When the session notes again that the follower fetches.
    next_alive: Monotonic,
    partitions: FollowedPartitions,
    request: Option<FollowerRequest>,
}

impl FollowerSessions {
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether a follower's request can have such a session. Others are served like those of consumers.
    pub fn can_serve(fetch: &DecodedFetch) -> bool {
        let is_usual = fetch.min_bytes <= 1 && fetch.max_bytes >= 0 && fetch.is_isolation_level_valid;
        is_usual && fetch.metadata.uses_topic_ids && fetch.metadata.epoch != FINAL_EPOCH
    }

    /// Begins a request of the broker `node`, and returns its session. `advance` has to follow.
    pub fn begin<S>(
        &mut self,
        context: &mut Context<'_, S>,
        id: PendingRequestId,
        stream: StreamId,
        node: NodeId,
        mut fetch: DecodedFetch,
    ) -> Result<SlotToken, ErrorCode> {
        if fetch.metadata.epoch == INITIAL_EPOCH {
            fetch.metadata.session_id = self.open(context, stream, node);
            fetch.forgotten.clear();
        }
        let token = *self.by_connection.get(&stream).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let session = self.sessions.get_mut(token).expect("both tables have the same sessions");
        let at_least_added = fetch.fetches.len().saturating_sub(session.partitions.len());
        let is_too_large = self.partition_count + at_least_added > FOLLOWED_PARTITIONS_MAX;
        if session.id != fetch.metadata.session_id || session.node != node || is_too_large {
            self.close(context.effects, stream);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        if session.epoch != fetch.metadata.epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        session.epoch = session.epoch.checked_add(1).unwrap_or(1);
        let follower = fetch.follower.as_mut().expect("the request is a follower's");
        let session_id = FollowerSessionId { core: id.core, slot: token.to_bits() };
        follower.round = Some(FollowerRound { began: context.now, session: session_id });
        if std::mem::replace(&mut session.broker_epoch, follower.broker_epoch) != follower.broker_epoch {
            session.partitions.make_all_due();
        }
        if context.now >= session.next_alive {
            session.next_alive = context.now + FOLLOWER_ALIVE_INTERVAL;
            context
                .effects
                .outputs
                .commands
                .push((id.core, Command::FollowerAlive { node, max_wait: follower.max_wait }));
        }
        let bytes_max = context.node.settings.typed().fetch_max_bytes.min(fetch.max_bytes).max(0) as u32;
        debug_assert!(session.request.is_none(), "a connection has one Fetch at a time");
        let memory = &mut context.effects.follower_memory;
        let hurries_offsets = context.node.selects_by_rack;
        session.request = Some(FollowerRequest::new(context.now, id, fetch, bytes_max, hurries_offsets, memory));
        Ok(token)
    }

    pub fn on_fetched(
        &mut self,
        effects: &mut Effects,
        token: SlotToken,
        mut entries: Vec<FetchedPartition>,
        spent: Option<Box<FollowerCommand>>,
    ) {
        if let Some(FollowerSession { request: Some(request), partitions, .. }) = self.sessions.get_mut(token) {
            request.on_fetched(partitions, &mut entries);
        }
        effects.follower_memory.fetched.keep(entries);
        spent.into_iter().for_each(|command| effects.follower_memory.keep_command(command));
    }

    pub fn on_divided(&mut self, token: SlotToken) {
        if let Some(FollowerSession { request: Some(request), .. }) = self.sessions.get_mut(token) {
            request.on_divided();
        }
    }

    /// Returns the request that may go on now. One that has got records goes on with `next_supplied`.
    pub fn on_news<S>(
        &mut self,
        context: &mut Context<'_, S>,
        id: FollowerSessionId,
        mut changes: Vec<WatchedChange>,
    ) -> Option<PendingRequestId> {
        let token = SlotToken::from_bits(id.slot);
        let FollowerSession { request, partitions, .. } = self.sessions.get_mut(token)?;
        let memory = &mut context.effects.follower_memory;
        let sender = changes.first().and_then(|change| context.node.view.core_of(change.partition));
        let mut waiting = request.as_mut().filter(|request| request.only_waits(partitions));
        let mut is_supplied = false;
        for mut change in changes.drain(..) {
            if waiting.as_mut().is_some_and(|request| request.take_records(partitions, &mut change)) {
                is_supplied = true;
                continue;
            }
            partitions.on_news(change.partition, change.news);
            if let Some(records) = change.records {
                memory.returning_to(records.stored.owner).pieces.keep(records.pieces);
            }
        }
        if let Some(sender) = sender {
            memory.returning_to(sender).changes.keep(changes);
        }
        // The news of further cores may come in this turn.
        let is_held = self.supplied.contains(&token);
        if is_supplied && !is_held {
            self.supplied.push(token);
        }
        request.as_ref().filter(|_| !is_supplied && !is_held).map(FollowerRequest::id)
    }

    #[inline]
    pub fn has_supplied(&self) -> bool {
        !self.supplied.is_empty()
    }

    /// Takes a request that has got records from news, and has to go on.
    pub fn next_supplied(&mut self) -> Option<PendingRequestId> {
        let mut tokens = std::iter::from_fn(|| self.supplied.pop());
        tokens.find_map(|token| self.sessions.get(token)?.request.as_ref().map(FollowerRequest::id))
    }

    /// The reply for a response that `is_usual`. It counts the records.
    pub fn reply<S>(&mut self, context: &mut Context<'_, S>, info: RequestInfo, response: FollowerResponse) -> Reply {
        let record_bytes = response.record_bytes();
        context.effects.outputs.fetched += record_bytes as u64;
        fetch_quota::note_work(context, ClientQuotas::default(), record_bytes);
        self.responses.reply(context.arena, context.effects, info, response)
    }

    pub fn end_wait(&mut self, effects: &mut Effects, token: SlotToken) {
        if let Some(FollowerSession { request: Some(request), .. }) = self.sessions.get_mut(token) {
            request.end_wait(effects);
        }
    }

    /// Continues the request of a session. Returns its response, unless it has to wait.
    pub fn advance(
        &mut self,
        now: Monotonic,
        cluster: ClientView<'_>,
        effects: &mut Effects,
        token: SlotToken,
    ) -> Option<FollowerResponse> {
        let FollowerSession { id, stream, partitions, request, .. } = self.sessions.get_mut(token)?;
        self.partition_count -= partitions.len();
        let done = request.take_if(|request| request.advance(now, cluster, effects, partitions));
        self.partition_count += partitions.len();
        let memory = &mut effects.follower_memory;
        let answers = done?.into_answers(memory);
        let mut response = FollowerResponse { session_id: *id, answers, offsets: memory.offsets.take() };
        partitions.end_request(&mut response.offsets);
        if partitions.len() == 0 {
            let stream = *stream;
            self.close(effects, stream);
            response.session_id = NO_SESSION;
        }
        Some(response)
    }

    /// Ends the session of a connection. Its partitions are not told: their news finds no session.
    pub fn close(&mut self, effects: &mut Effects, stream: StreamId) {
        let Some(token) = self.by_connection.remove(&stream) else { return };
        self.end_wait(effects, token);
        let session = self.sessions.remove(token).expect("both tables have the same sessions");
        self.partition_count -= session.partitions.len();
    }

    /// Returns the id of the new session.
    fn open<S>(&mut self, context: &mut Context<'_, S>, stream: StreamId, node: NodeId) -> i32 {
        self.close(context.effects, stream);
        let id = 1 + context.random.below(i32::MAX as u64) as i32;
        let token = self.sessions.insert(FollowerSession {
            id,
            epoch: INITIAL_EPOCH,
            stream,
            node,
            broker_epoch: None,
            next_alive: Monotonic::ZERO,
            partitions: FollowedPartitions::default(),
            request: None,
        });
        self.by_connection.insert(stream, token);
        id
    }
}

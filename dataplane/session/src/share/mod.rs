//! ShareFetch and ShareAcknowledge (dataplane/FETCH.md#share-partitions). `ShareConsumers` has the connections of a
//! core that have sent such requests, and hands each event to the request that it concerns.

mod acquiring;
pub(crate) mod exchange;
pub(crate) mod notes;
mod pending;
mod registry;
mod request;
mod response;
mod sending;
mod session_partitions;

use crate::connection::response_queue::ResponseSlot;
use crate::context::Context;
use crate::guard::requester::Requester;
use crate::outputs::{Effects, to_id, to_token};
use crate::request::Request;
use crate::request::response::Answer;
use base::{CoreId, IdMap, Slots, Work};
use exchange::{Exchange, Step};
use handoff::{LockHolder, PendingRequestId, ShareCommand, ShareConsumer, ShareOutcome};
use net::StreamId;
use notes::{Content, SessionKey, ShareSessionNote, ToConnection, ToRegistry, Verdict};
use registry::SessionRegistry;
use sending::{tell_all_cores, tell_registry};
use std::sync::Arc;
use view::View;

/// Numbers for the metrics. Core 0 has those of the whole node.
#[derive(Clone, Copy, Debug)]
pub struct ShareSessionCounts {
    pub sessions: u64,
    pub refusals: u64,
}

#[derive(Debug)]
pub(crate) struct ShareConsumers {
    core: CoreId,
    cores: u16,
    ids: IdMap<StreamId, PendingRequestId>,
    /// A slot for each connection, with its request. No other request of a connection begins beside it.
    exchanges: Slots<Option<Exchange>>,
    /// Only that of core 0 has sessions.
    registry: SessionRegistry,
}

impl ShareConsumers {
    pub(crate) fn new(core: CoreId, cores: u16) -> ShareConsumers {
        ShareConsumers {
            core,
            cores,
            ids: IdMap::default(),
            exchanges: Slots::default(),
            registry: SessionRegistry::new(cores),
        }
    }

    pub(crate) fn counts(&self) -> ShareSessionCounts {
        ShareSessionCounts { sessions: self.registry.len() as u64, refusals: self.registry.refusals() }
    }

    pub(crate) fn has(&self, stream: StreamId) -> bool {
        self.ids.contains_key(&stream)
    }

    /// As in Kafka, all sessions end when `share.version` becomes 0.
    pub(crate) fn on_view(&mut self, effects: &mut Effects, view: &View) {
        if request::is_switched_off(view) {
            self.registry.close_all(effects);
        }
    }

    pub(crate) fn begin<S>(
        &mut self,
        context: &mut Context<'_, S>,
        slot: ResponseSlot,
        requester: Requester,
        request: Request,
    ) -> Option<Answer> {
        let id = *self.ids.entry(slot.stream).or_insert_with(|| to_id(self.core, self.exchanges.insert(None)));
        let earlier = self.exchanges.get_mut(to_token(id))?.replace(Exchange::new(context.now, id, slot, request.info));
        assert!(earlier.is_none(), "a request begins when the one before is answered");
        self.drive(id, |exchange| exchange.begin(context, requester, request))
    }

    pub(crate) fn on_outcome<S>(
        &mut self,
        context: &mut Context<'_, S>,
        consumer: &Arc<ShareConsumer>,
        outcome: ShareOutcome,
    ) -> Option<Answer> {
        self.drive(consumer.connection, |exchange| {
            exchange.on_outcome(consumer, outcome);
            exchange.advance(context)
        })
    }

    pub(crate) fn on_job<S>(&mut self, context: &mut Context<'_, S>, work: Box<dyn Work>) -> Option<Answer> {
        let (id, step) = Step::of_job(context, work);
        if self.exchanges.get(to_token(id)).is_none() {
            step.cancel(context.effects, id);
            return None;
        }
        self.drive(id, |exchange| exchange.on_step(context, step))
    }

    pub(crate) fn on_wait_over<S>(&mut self, context: &mut Context<'_, S>, id: PendingRequestId) -> Option<Answer> {
        self.drive(id, |exchange| {
            exchange.end_wait(context.effects);
            exchange.advance(context)
        })
    }

    /// The client sends no more. It could not acknowledge any further records, so its request acquires none.
    pub(crate) fn on_peer_finishing<S>(&mut self, context: &mut Context<'_, S>, stream: StreamId) -> Option<Answer> {
        self.abandon(context, *self.ids.get(&stream)?)
    }

    fn abandon<S>(&mut self, context: &mut Context<'_, S>, id: PendingRequestId) -> Option<Answer> {
        self.drive(id, |exchange| {
            exchange.abandon();
            exchange.advance(context)
        })
    }

    pub(crate) fn on_note<S>(&mut self, context: &mut Context<'_, S>, note: ShareSessionNote) -> Option<Answer> {
        match note.content {
            Content::ToRegistry(content) => {
                let sessions_max = context.node.share_delivery.sessions_max();
                self.registry.on_note(context.effects, note.connection, content, sessions_max);
                None
            }
            Content::ToConnection(content) => self.on_note_of_registry(context, note.connection, content),
        }
    }

    fn on_note_of_registry<S>(
        &mut self,
        context: &mut Context<'_, S>,
        id: PendingRequestId,
        note: ToConnection,
    ) -> Option<Answer> {
        let exchange = self.exchanges.get(to_token(id)).and_then(Option::as_ref);
        match note {
            ToConnection::Verdict(Verdict::Entered(_, partitions)) if exchange.is_none() => {
                tell_registry(context.effects, id, ToRegistry::GiveBack(partitions));
                None
            }
            ToConnection::Verdict(verdict) => self.drive(id, |exchange| exchange.on_verdict(context, verdict)),
            // The note is about an earlier request, whose partitions were on their way back.
            ToConnection::Recall | ToConnection::Ended if !exchange.is_some_and(Exchange::has_borrowed) => None,
            ToConnection::Recall => self.on_wait_over(context, id),
            ToConnection::Ended => self.abandon(context, id),
            // All cores are told, because the session may have forgotten partitions in which it holds records.
            ToConnection::Release(SessionKey { group, member }, session) => {
                let holder = LockHolder { member, session };
                let release = || ShareCommand::Release { group: Arc::clone(&group), holder: holder.clone() };
                tell_all_cores(context.effects, self.cores, release);
                None
            }
        }
    }

    /// The request stops watching before the records are released, so an acquisition under way takes no more.
    pub(crate) fn on_connection_closed(&mut self, effects: &mut Effects, stream: StreamId) {
        let Some(id) = self.ids.remove(&stream) else { return };
        if let Some(exchange) = self.exchanges.remove(to_token(id)).flatten() {
            exchange.cancel(effects);
        }
        tell_registry(effects, id, ToRegistry::Disconnected);
    }

    /// Hands an input to the request of a connection, if it has one. The request ends with its answer.
    fn drive(&mut self, id: PendingRequestId, input: impl FnOnce(&mut Exchange) -> Option<Answer>) -> Option<Answer> {
        let exchange = self.exchanges.get_mut(to_token(id))?;
        let answer = input(exchange.as_mut()?)?;
        *exchange = None;
        Some(answer)
    }
}

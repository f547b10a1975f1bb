//! ShareFetch and ShareAcknowledge (dataplane/SHARE.md). `ShareConsumers` has the connections of a core that have sent
//! such requests, and hands each event to the request that it concerns.

mod acquiring;
pub(crate) mod exchange;
mod pending;
pub(crate) mod registry;
mod request;
mod response;
mod session_partitions;
mod session_table;

use crate::connection::response_queue::ResponseSlot;
use crate::context::Context;
use crate::guard::requester::Requester;
use crate::outputs::{Effects, drop_on_helper, to_id, to_token};
use crate::request::Request;
use crate::request::response::Answer;
use base::{CoreId, IdMap, Slots, Work};
use exchange::{Exchange, Step};
use handoff::{PendingRequestId, ShareCommand, ShareConsumer, ShareOutcome};
use net::StreamId;
use registry::{SessionEvent, SessionRegistry, ShareSessionNote};
use session_table::SessionTable;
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
    ids: IdMap<StreamId, PendingRequestId>,
    /// A slot for each connection, with its request. No other request of a connection begins beside it.
    exchanges: Slots<Option<Exchange>>,
    sessions: SessionTable,
    registry: SessionRegistry,
}

impl ShareConsumers {
    pub(crate) fn new(core: CoreId, cores: u16) -> ShareConsumers {
        ShareConsumers {
            core,
            ids: IdMap::default(),
            exchanges: Slots::default(),
            sessions: SessionTable::new(cores),
            registry: SessionRegistry::default(),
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
            self.sessions.close_all(effects);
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
        self.drive(id, |exchange, sessions| exchange.begin(context, sessions, requester, request))
    }

    pub(crate) fn on_outcome<S>(
        &mut self,
        context: &mut Context<'_, S>,
        consumer: &Arc<ShareConsumer>,
        outcome: ShareOutcome,
    ) -> Option<Answer> {
        self.drive(consumer.connection, |exchange, sessions| {
            exchange.on_outcome(consumer, outcome);
            exchange.advance(context, sessions)
        })
    }

    pub(crate) fn on_job<S>(&mut self, context: &mut Context<'_, S>, work: Box<dyn Work>) -> Option<Answer> {
        let (id, step) = Step::of_job(context, work);
        if self.exchanges.get(to_token(id)).is_none() {
            drop_on_helper(&mut context.effects.outputs, step);
            return None;
        }
        self.drive(id, |exchange, sessions| exchange.on_step(context, sessions, step))
    }

    pub(crate) fn on_wait_over<S>(&mut self, context: &mut Context<'_, S>, id: PendingRequestId) -> Option<Answer> {
        self.drive(id, |exchange, sessions| {
            exchange.end_wait(context.effects);
            exchange.advance(context, sessions)
        })
    }

    /// The client sends no more. It could not acknowledge any further records, so its request acquires none.
    pub(crate) fn on_peer_finishing<S>(&mut self, context: &mut Context<'_, S>, stream: StreamId) -> Option<Answer> {
        self.drive(*self.ids.get(&stream)?, |exchange, sessions| {
            exchange.abandon();
            exchange.advance(context, sessions)
        })
    }

    pub(crate) fn on_note<S>(&mut self, context: &mut Context<'_, S>, note: ShareSessionNote) -> Option<Answer> {
        let effects = &mut *context.effects;
        match note.event {
            SessionEvent::Open => {
                self.registry.open(note, context.node.share_delivery.sessions_max(), &mut effects.outputs.share_notes);
            }
            SessionEvent::Closed => {
                self.registry.close(&note);
                // This is how the offsets that an operator sets for an empty group take effect.
                if !self.registry.has_group(&note.key.group) {
                    self.sessions
                        .tell_all_cores(effects, || ShareCommand::Retire { group: Arc::clone(&note.key.group) });
                }
            }
            SessionEvent::Replaced => _ = self.sessions.remove(effects, note.connection, &note.key),
            SessionEvent::Admitted | SessionEvent::Refused => {
                return self
                    .drive(note.connection, |exchange, sessions| exchange.on_verdict(context, sessions, note.event));
            }
        }
        None
    }

    /// The request stops watching before the records are released, so an acquisition under way takes no more.
    pub(crate) fn on_connection_closed(&mut self, effects: &mut Effects, stream: StreamId) {
        let Some(id) = self.ids.remove(&stream) else { return };
        if let Some(exchange) = self.exchanges.remove(to_token(id)).flatten() {
            exchange.cancel(effects);
        }
        self.sessions.on_connection_closed(effects, id);
    }

    /// Hands an input to the request of a connection, if it has one. The request ends with its answer.
    fn drive(
        &mut self,
        id: PendingRequestId,
        input: impl FnOnce(&mut Exchange, &mut SessionTable) -> Option<Answer>,
    ) -> Option<Answer> {
        let exchange = self.exchanges.get_mut(to_token(id))?;
        let answer = input(exchange.as_mut()?, &mut self.sessions)?;
        *exchange = None;
        Some(answer)
    }
}

//! Produce requests whose partitions are all led by the core that received them. That is usual on a small node, so it costs
//! little: the batches go to the partitions without a command, and a new request uses the memory of a finished one.
//!
//! Ordinary requests for other cores take `spread_path.rs`. A request that has to be refused before anything is appended
//! takes the general path (`produce/mod.rs`).

use crate::cluster::recent_topics::RecentTopics;
use crate::connection::response_queue::{Reply, ResponseSlot};
use crate::context::Context;
use crate::outputs::Effects;
use crate::produce::ordinary_produce::{OrdinaryProduce, PlacedBatch};
use crate::produce::respond_with_errors;
use crate::request::Request;
use crate::request::response::reply;
use arena::BufferRef;
use base::CoreId;
use handoff::{Acks, DirectAppend, DirectRequestId, EntryIndex, Produced};

/// Reads a request that `core` has received. Returns `None` if it has to take the general path.
#[inline]
pub fn read<S>(
    context: &mut Context<'_, S>,
    core: CoreId,
    topics: &mut RecentTopics,
    request: &Request,
) -> Option<(Box<OrdinaryProduce>, Acks)> {
    let mut produce = context.effects.spare_produces.pop().unwrap_or_default();
    let cluster = context.node.client_view(request.info.listener);
    let Some(acks) = produce.begin(context.now, cluster, core, topics, request) else {
        context.effects.recycle(produce);
        return None;
    };
    Some((produce, acks))
}

/// Hands the batches of a request to the partitions of this core.
#[inline]
pub fn hand_over(
    effects: &mut Effects,
    produce: &OrdinaryProduce,
    acks: Acks,
    slot: ResponseSlot,
    request: &mut Request,
) {
    let request_id = DirectRequestId { connection: slot.stream.to_bits(), number: slot.number.0 };
    let mut frame = std::mem::replace(&mut request.frame, BufferRef::empty());
    let last = produce.batches().len() - 1;
    for (index, PlacedBatch { partition, records, .. }) in produce.batches().iter().enumerate() {
        let frame = if index < last { frame.clone() } else { std::mem::replace(&mut frame, BufferRef::empty()) };
        effects.outputs.appends.push(DirectAppend {
            request_id,
            index: EntryIndex(index as u32),
            partition: *partition,
            acks,
            is_sampled: request.info.is_sampled(),
            version: request.info.version,
            frame,
            records: records.clone(),
            transactional_id: produce.transactional_id(),
        });
    }
}

/// The reply to a request whose batches are all answered, of which some were refused.
#[inline]
pub fn reply_to<S>(context: &mut Context<'_, S>, produce: Box<OrdinaryProduce>, refused: Vec<Produced>) -> Reply {
    if !refused.is_empty() {
        return reply_with_errors(context, &produce, refused);
    }
    if !produce.wants_response() {
        context.effects.recycle(produce);
        return Reply::Nothing;
    }
    Reply::Produced(produce)
}

/// As in Kafka, the errors count even if the client wants no response.
#[cold]
fn reply_with_errors<S>(context: &mut Context<'_, S>, produce: &OrdinaryProduce, refused: Vec<Produced>) -> Reply {
    let (info, response) = produce.to_response();
    let bytes = respond_with_errors(context.node.client_view(info.listener), info, response, refused);
    context.effects.outputs.count_errors(info.api, bytes.errors);
    if produce.wants_response() { reply(bytes.frame) } else { Reply::Close }
}

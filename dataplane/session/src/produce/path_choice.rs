//! Chooses the path of a Produce request (dataplane/PRODUCE.md).

use crate::cluster::recent_topics::RecentTopics;
use crate::connection::connections::Connections;
use crate::connection::response_queue::ResponseSlot;
use crate::context::Context;
use crate::limits::BATCHES_A_REQUEST;
use crate::produce::direct_path;
use crate::request::Request;
use crate::request::pending_requests::PendingRequests;
use base::CoreId;
use net::Streams;

/// Begins a Produce that `core` has received on the direct or the spread path. Returns false if it has to take the
/// general one.
#[inline]
pub fn begin_ordinary<S: Streams>(
    context: &mut Context<'_, S>,
    core: CoreId,
    connections: &mut Connections,
    pending: &mut PendingRequests,
    topics: &mut RecentTopics,
    slot: ResponseSlot,
    request: &mut Request,
) -> bool {
    let Some(connection) = connections.get_mut(slot.stream) else { return false };
    let Some((produce, acks)) = direct_path::read(context, core, topics, request) else {
        connection.note_owner(None);
        return false;
    };
    let node = context.node;
    if node.authorizer.is_enabled() && !connection.decisions(node).may_produce(node, &produce, &request.frame) {
        context.effects.recycle(produce);
        return false;
    }
    let further = produce.batches().len() / BATCHES_A_REQUEST;
    if produce.suits_direct_path()
        && !context.effects.avoids_direct_path
        && connection.responses().may_take_direct_path()
    {
        direct_path::hand_over(context.effects, &produce, acks, slot, request);
        connection.begin_direct(slot.number, produce, context.effects);
    } else {
        // Before a move, a connection waits for all its answers. One that cannot move must not wait in vain.
        if context.net.is_movable(slot.stream) {
            connection.note_owner(produce.only_core().filter(|owner| *owner != core));
        }
        pending.begin_spread(context, slot, request, produce, acks);
    }
    connections.count_as_further(further);
    true
}

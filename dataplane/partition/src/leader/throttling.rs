//! Holds followers back for `leader.replication.throttled.rate`, and wakes them when it is their turn.

use crate::effects::{Context, Effects, Timer};
use crate::leader::catch_ups::{FollowerKey, HeldRequest};
use crate::leader::news::tell;
use base::{NodeId, Offset, PartitionId};
use handoff::FollowerNews;

/// Followers that get their portion in one turn.
const PORTIONS_PER_TURN: usize = 128;

/// Returns how many bytes a throttled follower may read now. After `None`, its newest request is told when to ask.
pub(crate) fn admit(context: &mut Context<'_>, key: FollowerKey, request: HeldRequest) -> Option<u32> {
    let watcher = |effects: &mut Effects| effects.catch_ups().held_round(key).map(|round| round.session);
    let before = watcher(context.effects);
    let portion = context.effects.catch_ups().admit(context.now.monotonic, key, request);
    // The newest request may have come late, on a connection that the follower has given up.
    if let Some(displaced) = before.filter(|_| before != watcher(context.effects)) {
        tell(context.effects, displaced, key.0, FollowerNews::AskAgain);
    }
    set_timer(context);
    portion
}

/// Counts the answer to a follower of a throttled partition.
#[inline(never)]
pub(crate) fn count_throttled(context: &mut Context<'_>, key: FollowerKey, from: Offset, bytes: u32) {
    let new = context.effects.catch_ups().count(context.now.monotonic, key, from, bytes);
    context.effects.replica_counts().throttled_bytes += u64::from(new);
    set_timer(context);
}

pub(crate) fn serve_held(context: &mut Context<'_>) {
    for _ in 0..PORTIONS_PER_TURN {
        let Some((partition, request)) = context.effects.catch_ups().serve_first(context.now.monotonic) else { break };
        wake(context.effects, partition, request);
    }
    set_timer(context);
}

/// The partition has changed. Its held followers ask again, apart from those whose wait `goes_on`.
pub(crate) fn end_catch_ups(effects: &mut Effects, partition: PartitionId, goes_on: &dyn Fn(NodeId) -> bool) {
    for request in effects.catch_ups().forget(partition, goes_on) {
        wake(effects, partition, request);
    }
}

fn wake(effects: &mut Effects, partition: PartitionId, request: HeldRequest) {
    match request.round {
        Some(round) => tell(effects, round.session, partition, FollowerNews::AskAgain),
        None => effects.repeat_fetch(request.request_id, request.index),
    }
}

fn set_timer(context: &mut Context<'_>) {
    let due = context.effects.catch_ups().next_try(context.now.monotonic);
    let timer = due.map(|at| context.effects.set_timer(at, Timer::ServeHeld));
    let earlier = context.effects.catch_ups().replace_timer(timer);
    context.effects.cancel_timer(earlier);
}

//! How many bytes a follower that is not in sync may read.

use crate::effects::Context;
use crate::leader::catch_ups::HeldRequest;
use crate::leader::throttling::admit;
use crate::pace::give_way::LogEnds;
use crate::replica::Replica;
use base::NodeId;

pub(super) enum CatchUpLimit {
    /// The follower asks for an offset without local records.
    None,
    /// The throttle gives it no records now. With `is_watched`, it wakes this request later.
    Held {
        is_watched: bool,
    },
    Portion {
        bytes_max: u32,
        gives_way: bool,
    },
}

#[inline(never)]
pub(super) fn catch_up_limit(
    context: &mut Context<'_>,
    replica: &Replica,
    node: NodeId,
    request: HeldRequest,
    is_throttled: bool,
) -> CatchUpLimit {
    let log = context.store.partition(replica.log());
    if !(log.local_start()..log.readable_end()).contains(&request.offset) {
        return CatchUpLimit::None;
    }
    let key = (replica.id(), node);
    let ends = LogEnds { follower: request.offset, leader: log.readable_end() };
    let is_gaining = context.effects.catch_ups().is_gaining(key, ends);
    let mut gives_way = is_gaining && context.effects.clients().is_recent(context.now.monotonic);
    let mut bytes_max = request.bytes_max;
    if is_throttled {
        gives_way &= !context.effects.catch_ups().throttle().has_unused_rate(context.now.monotonic);
        let Some(portion) = admit(context, key, request) else {
            let is_watched = request.round.is_some() && request.round == context.effects.catch_ups().held_round(key);
            return CatchUpLimit::Held { is_watched };
        };
        bytes_max = portion.min(bytes_max);
    }
    if gives_way {
        context.effects.replica_counts().yields += 1;
    }
    CatchUpLimit::Portion { bytes_max, gives_way }
}

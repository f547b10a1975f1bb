//! The followers that catch up with the partitions of a core, and their turns at the throttle.

use crate::pace::give_way::LogEnds;
use crate::pace::throttle::{Throttle, ThrottlePortion, ThrottleTicket};
use base::{Monotonic, NodeId, Offset, PartitionId, SortedMap, TimerToken};
use handoff::{EntryIndex, FollowerRound, PendingRequestId};
use std::sync::Arc;

/// The replica of a partition on another broker.
pub(crate) type FollowerKey = (PartitionId, NodeId);

/// The request to tell when a follower's wait is over.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeldRequest {
    pub round: Option<FollowerRound>,
    pub request_id: PendingRequestId,
    pub index: EntryIndex,
    pub offset: Offset,
    pub bytes_max: u32,
}

#[derive(Clone, Copy, Debug)]
enum Turn {
    Held(ThrottleTicket, HeldRequest),
    /// The portion lasts until the follower asks for another offset, because a full response may leave it out.
    Portion {
        offset: Offset,
        portion: ThrottlePortion,
        read_bytes: u32,
    },
}

#[derive(Debug, Default)]
pub(crate) struct CatchUps {
    throttle: Arc<Throttle>,
    /// The ends of the logs when each follower began to catch up.
    starts: SortedMap<FollowerKey, LogEnds>,
    turns: SortedMap<FollowerKey, Turn>,
    held: SortedMap<ThrottleTicket, FollowerKey>,
    timer: Option<TimerToken>,
}

impl CatchUps {
    pub(crate) fn new(throttle: Arc<Throttle>) -> CatchUps {
        CatchUps { throttle, ..CatchUps::default() }
    }

    pub(crate) fn throttle(&self) -> &Throttle {
        &self.throttle
    }

    pub(crate) fn is_gaining(&mut self, key: FollowerKey, ends: LogEnds) -> bool {
        ends.has_gained_since(*self.starts.entry(key).or_insert(ends))
    }

    /// The request of the session that is told when the follower's wait is over.
    pub(crate) fn held_round(&self, key: FollowerKey) -> Option<FollowerRound> {
        if let Turn::Held(_, request) = self.turns.get(&key)? { request.round } else { None }
    }

    pub(crate) fn admit(&mut self, now: Monotonic, key: FollowerKey, request: HeldRequest) -> Option<u32> {
        debug_assert!(self.starts.contains_key(&key), "`forget` has to find it");
        match self.turns.get_mut(&key) {
            Some(Turn::Portion { offset, portion, .. }) if *offset == request.offset => Some(portion.bytes()),
            // An earlier request may still wait on a connection that the follower has given up.
            Some(Turn::Held(_, known)) if request.round.is_some() && request.round < known.round => None,
            Some(Turn::Held(_, known)) => {
                *known = request;
                None
            }
            _ => {
                let ticket = self.throttle.draw_ticket();
                self.turns.insert(key, Turn::Held(ticket, request));
                self.held.insert(ticket, key);
                if self.held.len() == 1 { self.serve_first(now).map(|(_, request)| request.bytes_max) } else { None }
            }
        }
    }

    /// Gives the first held follower its portion, if that is due. Returns its request, with the limit of the portion.
    pub(crate) fn serve_first(&mut self, now: Monotonic) -> Option<(PartitionId, HeldRequest)> {
        let first = self.held.first_entry()?;
        let Turn::Held(ticket, request) = self.turns[first.get()] else { unreachable!("both tables hold it") };
        let portion = self.throttle.take_portion(now, ticket, request.bytes_max)?;
        let key = first.remove();
        self.turns.insert(key, Turn::Portion { offset: request.offset, portion, read_bytes: 0 });
        Some((key.0, HeldRequest { bytes_max: portion.bytes(), ..request }))
    }

    /// Returns how many of the bytes were not read before.
    pub(crate) fn count(&mut self, now: Monotonic, key: FollowerKey, from: Offset, bytes: u32) -> u32 {
        match self.turns.get_mut(&key) {
            Some(Turn::Portion { offset, portion, read_bytes }) if *offset == from => {
                self.throttle.correct(portion, bytes);
                bytes.saturating_sub(std::mem::replace(read_bytes, bytes))
            }
            _ => {
                self.throttle.count(now, bytes);
                bytes
            }
        }
    }

    /// Returns the requests that were held.
    pub(crate) fn forget(&mut self, partition: PartitionId, goes_on: &dyn Fn(NodeId) -> bool) -> Vec<HeldRequest> {
        let mut requests = Vec::new();
        let followers = (partition, NodeId(0))..=(partition, NodeId(i32::MAX));
        while let Some((&key, _)) = self.starts.range(followers.clone()).find(|((_, node), _)| !goes_on(*node)) {
            self.starts.remove(&key);
            if let Some(Turn::Held(ticket, request)) = self.turns.remove(&key) {
                self.held.remove(&ticket);
                requests.push(request);
            }
        }
        requests
    }

    pub(crate) fn next_try(&self, now: Monotonic) -> Option<Monotonic> {
        self.held.keys().next().map(|ticket| self.throttle.next_try(now, *ticket))
    }

    pub(crate) fn replace_timer(&mut self, timer: Option<TimerToken>) -> Option<TimerToken> {
        std::mem::replace(&mut self.timer, timer)
    }
}

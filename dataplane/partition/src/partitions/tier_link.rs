//! Hands the messages of the tier process, and the failures of requests to it, to their owners.

use super::Partitions;
use crate::effects::Context;
use crate::remote::calls::{CALL_TIME_MAX, CallError, CallLimit, Caller, Reply, TierFrame, TierRequest};
use arena::BufferRef;
use base::{Now, PartitionId};
use nvme_log::Store;
use tier_link::{RemoteAnswer, RemoteError, RemoteRequest, TierToCore};

/// Requests that one turn repeats or ends.
const DUE_CALLS_PER_TURN: usize = 32;

impl Partitions {
    /// The core has connected to the tier process, or has lost it. No request of an earlier connection is answered.
    pub fn on_tier_connection(&mut self, now: Now, is_connected: bool) {
        self.effects.tier.on_connection(now.monotonic, is_connected);
        self.effects.arm_tier_timer();
    }

    pub fn on_tier_message(&mut self, now: Now, store: &mut Store, message: TierToCore, payload: BufferRef) {
        match message {
            TierToCore::Request { id, segment, request } => {
                let id = self.effects.tier.local_request_id(id);
                let context = &mut Context { now, store, effects: &mut self.effects };
                self.copy_reads.on_request(context, &self.table, id, segment, request);
            }
            TierToCore::Answer { id, result } => {
                let reply = result.map(|answer| (answer, payload)).map_err(CallError::Remote);
                match self.effects.tier.on_reply(now.monotonic, id, &reply) {
                    Some(caller) => self.deliver_reply(now, store, id, caller, reply),
                    None => self.effects.arm_tier_timer(),
                }
            }
        }
    }

    pub fn take_tier_frame(&mut self) -> Option<TierFrame> {
        self.effects.tier.take_frame()
    }

    /// Asks for a follower. Returns the id under which `take_tier_answers` will have exactly one answer.
    pub fn ask_tier(&mut self, now: Now, partition: PartitionId, request: RemoteRequest) -> u64 {
        let limit = CallLimit::once(now.monotonic + CALL_TIME_MAX);
        self.effects.ask_tier(now, Caller::Follower, TierRequest { partition, request, limit })
    }

    pub fn take_tier_answers(&mut self) -> Vec<(u64, Result<RemoteAnswer, RemoteError>)> {
        std::mem::take(&mut self.tier_answers)
    }

    /// How often a partition has answered a fetch without records, because `remote.fetch.max.wait.ms` had passed.
    pub fn take_fetch_timeouts(&mut self) -> u64 {
        self.effects.remote_waits.take_fetch_timeouts()
    }

    pub(super) fn on_tier_timer(&mut self, now: Now, store: &mut Store) {
        self.effects.disarm_tier_timer();
        for _ in 0..DUE_CALLS_PER_TURN {
            if let Some((id, caller, error)) = self.effects.tier.take_failed(now.monotonic) {
                self.deliver_reply(now, store, id, caller, Err(error));
            }
        }
        self.effects.arm_tier_timer();
    }

    fn deliver_reply(&mut self, now: Now, store: &mut Store, id: u64, caller: Caller, reply: Reply) {
        let for_reader = match caller {
            Caller::Read(owner) => Some((owner, reply)),
            Caller::ReadAhead => self.effects.remote_ahead.on_reply(now.monotonic, id, reply),
            Caller::Follower => {
                let result = reply.map(|(answer, _)| answer).map_err(|error| match error {
                    CallError::Remote(error) => error,
                    CallError::TimedOut => RemoteError::Unavailable,
                });
                return self.tier_answers.push((id, result));
            }
        };
        if let Some((owner, reply)) = for_reader {
            self.reads.on_tier_reply(owner, reply);
            self.continue_entry(now, store, owner);
        }
    }
}

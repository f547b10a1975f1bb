//! How many bytes an entry of a follower's fetch may read.

use super::FetchRequest;
use crate::effects::Context;
use crate::leader::catch_ups::HeldRequest;
use crate::leader::throttling::admit;
use crate::pace::give_way::LogEnds;
use crate::replica::Replica;
use crate::replica::follower_progress::FollowerProgress;
use base::NodeId;

impl FetchRequest {
    /// Lowers the limit of the entry. Returns false if it gets no records now.
    #[inline]
    pub(super) fn limit_follower(
        &mut self,
        context: &mut Context<'_>,
        replica: &Replica,
        follower: &FollowerProgress,
        number: usize,
    ) -> bool {
        let entry = &mut self.entries[number];
        // A follower of Apache Kafka gives up a partition whose answer does not fit into one segment.
        entry.asked.bytes_max = entry.asked.bytes_max.map(|bytes| bytes.min(replica.rules().segment_bytes));
        entry.is_throttled = replica.throttled().as_leader && context.effects.catch_ups().throttle().has_rate();
        // Producers wait for a follower that the high watermark waits for, also before it has joined the ISR.
        follower.watermark_limit().is_some() || self.limit_catch_up(context, replica, follower.node(), number)
    }

    #[inline(never)]
    fn limit_catch_up(&mut self, context: &mut Context<'_>, replica: &Replica, node: NodeId, number: usize) -> bool {
        let entry = &mut self.entries[number];
        let log = context.store.partition(replica.log());
        let offset = entry.asked.offset;
        let has_records = (log.local_start()..log.readable_end()).contains(&offset);
        let Some(bytes_max) = entry.asked.bytes_max.as_mut().filter(|_| has_records) else { return true };
        let key = (replica.id(), node);
        let ends = LogEnds { follower: offset, leader: log.readable_end() };
        let is_gaining = context.effects.catch_ups().is_gaining(key, ends);
        entry.gives_way = is_gaining && context.effects.clients().is_recent(context.now.monotonic);
        if entry.is_throttled {
            entry.gives_way &= !context.effects.catch_ups().throttle().is_behind(context.now.monotonic);
            let request = HeldRequest {
                round: self.round,
                request_id: self.request_id,
                index: entry.asked.index,
                offset,
                bytes_max: *bytes_max,
            };
            let Some(portion) = admit(context, key, request) else {
                entry.answer.is_watched =
                    self.round.is_some() && self.round == context.effects.catch_ups().held_round(key);
                return false;
            };
            *bytes_max = portion.min(*bytes_max);
        }
        if entry.gives_way {
            context.effects.replica_counts().yields += 1;
            *bytes_max = self.give_way_left.min(*bytes_max);
        }
        // The lower limit may never reach `replica.fetch.min.bytes`.
        entry.answer.ends_wait = entry.is_throttled || entry.gives_way;
        !entry.gives_way || self.give_way_left > 0
    }
}

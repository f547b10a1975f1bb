//! The entries of a fetch that lie before the local start.

use super::FetchRequest;
use crate::effects::{Context, Effects, Timer};
use crate::fetch::stored_ranges::range_of_remote;
use crate::partition_table::PartitionTable;
use crate::read::log_read::{LogRead, Progress};
use crate::read::pieces::total;
use crate::remote::calls::{CallError, CallLimit};
use crate::remote::read_ahead::PIECE_BYTES;
use crate::remote::records::{RemoteBatches, RemoteRead, RemoteStep, RemoteWanted};
use crate::remote::waits::CACHED_ANSWER_TIME;
use crate::replica::Replica;
use arena::BufferRef;
use base::Monotonic;
use handoff::{
    EntryIndex, FetchError, FetchProgress, FetchedRecords, Isolation, Outcome, PendingRequestId, ReaderKind,
};

/// Whether a fetch waits for the tier process, and since when.
#[derive(Clone, Copy, Debug)]
pub(super) enum RemoteWait {
    None,
    Short(Monotonic),
    /// The session knows of the delay, and finished entries keep no records in memory.
    Long(Monotonic),
}

/// Ends the wait of a fetch, so that it reads all its partitions again.
pub(crate) fn repeat_fetch(effects: &mut Effects, request_id: PendingRequestId, index: EntryIndex) {
    let entries = vec![FetchProgress { index, readable: 0, urgent: true }];
    effects.answer(request_id.core, Outcome::FetchProgress { request_id, entries });
}

impl FetchRequest {
    /// Sets `Entry::remote`, or lets the entry end without records.
    #[inline(never)]
    pub(super) fn begin_remote(&mut self, context: &mut Context<'_>, replica: &Replica, read: &mut LogRead) {
        let number = read.owner().entry;
        let entry = &mut self.entries[number];
        let now = context.now.monotonic;
        entry.to_wait = None;
        if matches!(self.reader, ReaderKind::Follower(_)) {
            entry.answer.is_moved_to_tier = true;
            entry.answer.ends_wait = true;
            return read.read_parts(context, Vec::new());
        }
        let since = match self.remote_wait {
            RemoteWait::Short(since) | RemoteWait::Long(since) => since,
            RemoteWait::None => {
                context.effects.set_timer(now + CACHED_ANSWER_TIME, Timer::FetchDelayed(read.owner().request));
                self.remote_wait = RemoteWait::Short(now);
                now
            }
        };
        let bytes_max = entry.asked.bytes_max.unwrap_or(0).min(self.limits.room(number) as u32);
        let ready_max = bytes_max.min(self.limits.window() as u32).min(PIECE_BYTES);
        self.limits.take_memory(ready_max as usize, 1);
        let wanted = RemoteWanted {
            offsets: entry.from..replica.visible_end(context.store, self.reader),
            bytes_max,
            at_least_one: self.limits.may_be_first(number),
            ready_max,
            lists_aborted: self.reader == ReaderKind::Consumer(Isolation::ReadCommitted),
            limit: CallLimit::once(context.effects.remote_waits.fetch_deadline(now, since)),
        };
        entry.remote = Some(RemoteRead::begin(context, replica, read, wanted));
    }

    /// Returns none while the entry waits, or if it has to be located again.
    #[inline(never)]
    pub(super) fn advance_remote(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        read: &mut LogRead,
    ) -> Progress<FetchedRecords> {
        let number = read.owner().entry;
        let entry = &mut self.entries[number];
        let mut remote = entry.remote.take().expect("the entry is remote");
        match remote.advance(context, table, read) {
            RemoteStep::Waiting => {
                entry.remote = Some(remote);
                return Ok(None);
            }
            RemoteStep::Restart(from) => {
                entry.from = from;
                return Ok(None);
            }
            RemoteStep::Failed(error) => return Err(error),
            RemoteStep::Found(_) if entry.asked.bytes_max.is_none() => return Err(FetchError::NegativeSize),
            RemoteStep::Found(batches) if batches.range.length > 0 => self.take_batches(context, number, batches),
            RemoteStep::Postponed(CallError::TimedOut) => {
                context.effects.remote_waits.count_fetch_timeout();
                entry.answer.ends_wait = true;
            }
            // The partition counts as empty for a while. So the consumer does not spin, and local records do not wait.
            RemoteStep::Found(_) | RemoteStep::Postponed(_) if self.may_wait => {
                let now = context.now.monotonic;
                let at = context.effects.remote_waits.fetch_deadline(now, now);
                context.effects.set_timer(at, Timer::RepeatFetch(self.request_id, entry.asked.index));
            }
            RemoteStep::Found(_) | RemoteStep::Postponed(_) => {}
        }
        Ok(Some(std::mem::take(&mut self.entries[number].answer)))
    }

    fn take_batches(&mut self, context: &mut Context<'_>, number: usize, batches: RemoteBatches) {
        let RemoteBatches { range, first_batch, ready, aborted } = batches;
        let entry = &mut self.entries[number];
        let own_limit = entry.asked.bytes_max.unwrap_or(0) as usize;
        self.limits.take_room(number, range.length as usize, first_batch as usize, own_limit);
        let ready_bytes = total(&ready) as u32;
        // Only the first entries of a response have ready bytes. The turn of the others is far off.
        if ready_bytes > 0 {
            context.effects.read_remote_ahead(context.now, range.after(ready_bytes));
        }
        let stored = range_of_remote(self.core, range);
        let answer = &mut entry.answer;
        answer.aborted = aborted.iter().map(|aborted| (aborted.producer, aborted.first)).collect();
        answer.ready = ready.into_iter().map(BufferRef::into_parcel).collect();
        answer.again = (ready_bytes > 0).then(|| stored.first(ready_bytes));
        answer.rest.extend((ready_bytes < range.length).then(|| stored.after(ready_bytes)));
        answer.bytes = range.length;
        answer.first_batch = first_batch;
        answer.ends_wait = true;
    }

    /// The tier process has not answered from its cache.
    pub(crate) fn on_delayed(&mut self, effects: &mut Effects) {
        let RemoteWait::Short(since) = self.remote_wait else { unreachable!("a fetch has one such timer") };
        self.remote_wait = RemoteWait::Long(since);
        self.release_answers();
        effects.answer(self.request_id.core, Outcome::FetchDelayed { request_id: self.request_id, since });
    }

    #[inline(never)]
    pub(super) fn release_answers(&mut self) {
        self.answers.iter_mut().flat_map(|answer| &mut answer.result).for_each(FetchedRecords::release_memory);
    }
}

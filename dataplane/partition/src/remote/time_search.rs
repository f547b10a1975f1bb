//! The remote part of a search by time. It comes first, and goes on whenever the local start has moved.

use crate::effects::Context;
use crate::read::log_read::LogRead;
use crate::remote::calls::{CallError, CallLimit, TierRequest};
use crate::remote::records::lineage_from;
use crate::replica::Replica;
use base::{LeaderEpoch, Offset, WallMillis};
use batch::FoundTime;
use handoff::{ListOffsetsError, SearchTime};
use std::ops::Range;
use tier_link::{RemoteAnswer, RemoteError, RemoteRequest, TimedOffset};

#[derive(Clone, Debug)]
pub(crate) struct RemoteSearch {
    /// None searches for the largest timestamp.
    at: Option<WallMillis>,
    time: SearchTime,
    /// The offsets of the last request. All offsets before them were searched.
    asked: Range<Offset>,
    found: Option<FoundTime>,
}

impl RemoteSearch {
    pub(crate) fn new(at: Option<WallMillis>, time: SearchTime) -> RemoteSearch {
        RemoteSearch { at, time, asked: Offset::ZERO..Offset::ZERO, found: None }
    }

    /// Asks for the remote offsets that were not searched yet. Returns false if there are none.
    pub(crate) fn ask(&mut self, context: &mut Context<'_>, replica: &Replica, read: &mut LogRead) -> bool {
        let log = context.store.partition(replica.log());
        let unsearched = self.asked.end.max(log.log_start())..log.local_start();
        if unsearched.is_empty() {
            return false;
        }
        let lineage = lineage_from(context.store, replica.log(), unsearched.start);
        self.asked = unsearched;
        let request = match self.at {
            Some(at) => RemoteRequest::OffsetAt { lineage, timestamp: at.0 },
            None => RemoteRequest::LargestTimestamp { lineage },
        };
        let timeout = self.time.timeout.unwrap_or(context.effects.remote_waits().list_offsets());
        let limit = CallLimit::with_retries(self.time.began + timeout);
        read.ask_tier(context, TierRequest { partition: replica.id(), request, limit });
        true
    }

    /// Takes the reply of the tier process, if there is one. Returns true if no local record can be a better answer.
    pub(crate) fn take_reply(&mut self, read: &mut LogRead, log_start: Offset) -> Result<bool, ListOffsetsError> {
        match read.take_tier_reply() {
            None | Some(Ok((RemoteAnswer::Offset(None), _))) => {}
            Some(Ok((RemoteAnswer::Offset(Some(TimedOffset { offset, timestamp, epoch })), _))) => {
                let epoch = epoch.unwrap_or(LeaderEpoch(-1));
                self.found = self.best(Some(FoundTime { offset, timestamp: WallMillis(timestamp), epoch }));
            }
            // Retention has deleted a segment during the search.
            Some(Err(CallError::Remote(RemoteError::NoSegment | RemoteError::Damaged)))
                if log_start > self.asked.start =>
            {
                self.asked = log_start..log_start;
            }
            Some(Err(CallError::TimedOut)) => return Err(ListOffsetsError::RemoteTimedOut),
            Some(_) => return Err(ListOffsetsError::RemoteDamaged),
        }
        Ok(self.at.is_some() && self.found.is_some())
    }

    /// Chooses between the remote record and one at a later offset, which needs a larger timestamp to win.
    pub(crate) fn best(&self, later: Option<FoundTime>) -> Option<FoundTime> {
        later.filter(|later| self.found.is_none_or(|found| later.timestamp > found.timestamp)).or(self.found)
    }
}

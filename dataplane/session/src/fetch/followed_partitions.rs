//! The partitions of a follower's fetch session, and which of them a request has to look at. All others are *watched*:
//! their cores send news when they change, so they cost nothing.

use crate::fetch::fetch_session::PartitionFetch;
use base::{IdMap, PartitionId};
use handoff::{FetchedRecords, FollowerNews, LeaderOffsets, NewRecords};
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub struct FollowedPartitions {
    entries: IdMap<PartitionId, Entry>,
    /// To be asked about for the present request. May name partitions that the request has dropped.
    due: VecDeque<PartitionId>,
    /// For the next request: first those that this response has no records of, so that each partition has its turn.
    left_out: Vec<PartitionId>,
    served: Vec<PartitionId>,
    /// Partitions whose offsets may differ from what the follower was sent.
    untold: Vec<PartitionId>,
}

#[derive(Debug)]
struct Entry {
    fetch: PartitionFetch,
    state: State,
    /// The newest offsets. `None` after an error, and while the core is asked.
    offsets: Option<LeaderOffsets>,
    sent: Option<LeaderOffsets>,
    is_in_untold: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Watched,
    /// In `due`, `left_out` or `served`.
    Listed,
    Asked,
    /// News has overtaken the answer, which waited for the device because of another partition.
    AskedAndChanged,
}

impl FollowedPartitions {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// A request adds or changes a partition.
    pub fn put(&mut self, id: PartitionId, fetch: PartitionFetch) {
        let new =
            || Entry { fetch: fetch.clone(), state: State::Watched, offsets: None, sent: None, is_in_untold: false };
        let entry = self.entries.entry(id).or_insert_with(new);
        entry.fetch = fetch;
        entry.make_due(id, &mut self.due);
    }

    pub fn forget(&mut self, id: PartitionId) {
        self.entries.remove(&id);
    }

    pub fn make_all_due(&mut self) {
        self.entries.iter_mut().for_each(|(id, entry)| entry.make_due(*id, &mut self.due));
    }

    pub fn due_count(&self) -> usize {
        self.due.len()
    }

    /// Takes the first due partition. `on_answer` or `on_error` has to follow. `None` also if that one was dropped.
    pub fn take_due(&mut self) -> Option<(PartitionId, &PartitionFetch)> {
        let id = self.due.pop_front()?;
        let entry = self.entries.get_mut(&id)?;
        debug_assert_eq!(entry.state, State::Listed);
        entry.state = State::Asked;
        entry.offsets = None;
        Some((id, &entry.fetch))
    }

    pub fn on_news(&mut self, id: PartitionId, news: FollowerNews) {
        let Some(entry) = self.entries.get_mut(&id).filter(|entry| entry.state != State::Listed) else { return };
        match news {
            FollowerNews::AskAgain if entry.state == State::Watched => entry.make_due(id, &mut self.due),
            FollowerNews::AskAgain => entry.state = State::AskedAndChanged,
            FollowerNews::Offsets(offsets) => {
                entry.offsets = Some(offsets);
                if entry.state == State::Watched {
                    entry.note_untold(id, &mut self.untold);
                }
            }
        }
    }

    /// Whether news has all that a question about its partition would bring. If so, `on_answer` has to follow.
    pub fn is_answered_by(&self, id: PartitionId, records: &NewRecords) -> bool {
        self.entries.get(&id).is_some_and(|Entry { state, fetch, .. }| {
            *state == State::Watched
                && fetch.offset == records.from
                && fetch.current_epoch == Some(records.epoch)
                && fetch.bytes_max >= Some(records.stored.length)
        })
    }

    /// Takes the answer of a core, cut to the limits. Returns whether the response has to include it.
    pub fn on_answer(&mut self, id: PartitionId, records: &FetchedRecords) -> bool {
        let entry = self.entries.get_mut(&id).expect("a partition stays while it is asked about");
        let answered @ LeaderOffsets { high_watermark, log_start, .. } = records.offsets();
        let has_changed = std::mem::replace(&mut entry.state, State::Listed) == State::AskedAndChanged;
        if records.bytes > 0 || records.diverging.is_some() {
            entry.offsets = Some(answered);
            entry.sent = Some(answered);
            self.served.push(id);
            return true;
        }
        let is_newer = |news: &LeaderOffsets| news.high_watermark >= high_watermark && news.log_start >= log_start;
        entry.offsets = entry.offsets.filter(is_newer).or(Some(answered));
        entry.note_untold(id, &mut self.untold);
        match (records.is_watched, has_changed) {
            (true, false) => entry.state = State::Watched,
            (true, true) => self.due.push_back(id),
            (false, _) => self.left_out.push(id),
        }
        false
    }

    /// The next response repeats the error, or says that it has cleared.
    pub fn on_error(&mut self, id: PartitionId) {
        let entry = self.entries.get_mut(&id).expect("a partition stays while it is asked about");
        entry.state = State::Listed;
        entry.offsets = None;
        entry.sent = None;
        self.left_out.push(id);
    }

    pub fn has_untold_offsets(&self) -> bool {
        !self.untold.is_empty()
    }

    /// Whether the request must not wait for long: the follower lacks new offsets, or a partition will send no news.
    pub fn needs_next_request(&self) -> bool {
        !self.untold.is_empty() || !self.left_out.is_empty()
    }

    /// The response is made. Lists the partitions that it includes only for their offsets.
    pub fn end_request(&mut self, offsets: &mut Vec<(PartitionId, LeaderOffsets)>) {
        debug_assert!(self.due.is_empty(), "every fetch offset has reached its core");
        self.due.extend(self.left_out.drain(..).chain(self.served.drain(..)));
        let tell = |id| {
            let entry = self.entries.get_mut(&id)?;
            entry.is_in_untold = false;
            let offsets = entry.offsets?;
            (entry.sent.replace(offsets) != Some(offsets)).then_some((id, offsets))
        };
        offsets.extend(self.untold.drain(..).filter_map(tell));
    }
}

impl Entry {
    fn make_due(&mut self, id: PartitionId, due: &mut VecDeque<PartitionId>) {
        if self.state == State::Watched {
            self.state = State::Listed;
            due.push_back(id);
        }
    }

    fn note_untold(&mut self, id: PartitionId, untold: &mut Vec<PartitionId>) {
        if self.offsets != self.sent && !std::mem::replace(&mut self.is_in_untold, true) {
            untold.push(id);
        }
    }
}

//! One request of a follower's fetch session. It asks the cores about the due partitions. If none has records or an
//! error, it waits until news makes further ones due.

use crate::cluster::client_view::ClientView;
use crate::fetch::fetch_request::DecodedFetch;
use crate::fetch::fetch_session::{PartitionFetch, PartitionKey, TopicKey};
use crate::fetch::followed_partitions::FollowedPartitions;
use crate::fetch::pending_fetch::fetch_entry;
use crate::fetch::response_room::ResponseRoom;
use crate::limits::{ENTRIES_A_COMMAND, FOLLOWER_ITEMS_A_STEP, FOLLOWER_OFFSETS_DELAY};
use crate::outputs::{Effects, Timer};
use crate::request::entry_queue::{group_by_core, send_batch};
use crate::request::errors;
use base::{CoreId, Monotonic, PartitionId, TimerToken};
use handoff::{
    Command, Fetch, FetchedPartition, FetchedRecords, FollowerFetch, PendingRequestId, ReadFrom, ReaderKind,
};
use std::time::Duration;
use std::vec::IntoIter;
use wire::ErrorCode;

pub type FollowerAnswers = Vec<(PartitionId, Result<FetchedRecords, ErrorCode>)>;

#[derive(Debug)]
pub struct FollowerRequest {
    id: PendingRequestId,
    reader: ReaderKind,
    follower: FollowerFetch,
    /// What the request changes in the session, as far as that is not done yet.
    changed: IntoIter<(PartitionKey, PartitionFetch)>,
    forgotten: IntoIter<PartitionKey>,
    /// The end of the wait. `None` if the request waits no longer.
    deadline: Option<Monotonic>,
    /// Consumers read from followers, so a new high watermark does not wait for records.
    hurries_offsets: bool,
    timer: Option<(TimerToken, Monotonic)>,
    room: ResponseRoom,
    /// The partitions of the last commands with their limits, by `EntryIndex`.
    asked: Vec<(PartitionId, u32)>,
    /// Commands whose outcome has not come.
    outstanding: usize,
    /// What the others have answered.
    fetched: Vec<FetchedPartition>,
    answers: FollowerAnswers,
}

impl FollowerRequest {
    /// `bytes_max` is the limit of the response.
    pub fn new(
        now: Monotonic,
        id: PendingRequestId,
        fetch: DecodedFetch,
        bytes_max: u32,
        hurries_offsets: bool,
    ) -> FollowerRequest {
        let follower = fetch.follower.expect("the request is a follower's");
        FollowerRequest {
            id,
            reader: fetch.reader,
            follower,
            changed: fetch.fetches.into_iter(),
            forgotten: fetch.forgotten.into_iter(),
            deadline: (fetch.min_bytes > 0 && fetch.max_wait_ms > 0).then(|| now + follower.max_wait),
            hurries_offsets,
            timer: None,
            room: ResponseRoom::new(bytes_max),
            asked: Vec::new(),
            outstanding: 0,
            fetched: Vec::new(),
            answers: Vec::new(),
        }
    }

    pub fn id(&self) -> PendingRequestId {
        self.id
    }

    pub fn into_answers(self) -> FollowerAnswers {
        self.answers
    }

    pub fn end_wait(&mut self, effects: &mut Effects) {
        self.deadline = None;
        if let Some((timer, _)) = self.timer.take() {
            effects.timers.cancel(timer);
        }
    }

    pub fn on_divided(&mut self) {
        self.outstanding += 1;
    }

    /// The records take the room of the response in the order of the session. In the order of arrival, a busy partition
    /// could starve one whose answer always comes later.
    pub fn on_fetched(&mut self, partitions: &mut FollowedPartitions, mut entries: Vec<FetchedPartition>) {
        self.outstanding -= 1;
        entries.append(&mut self.fetched);
        if self.outstanding > 0 {
            self.fetched = entries;
            return;
        }
        entries.sort_unstable_by_key(|entry| entry.index);
        for FetchedPartition { index, result } in entries {
            let (id, limit) = self.asked[index.0 as usize];
            match result {
                Ok(records) if records.is_moved_to_tier => {
                    partitions.on_error(id);
                    self.answers.push((id, Ok(records)));
                }
                Ok(mut records) => {
                    self.room.take(&mut records, limit);
                    if partitions.on_answer(id, &records) {
                        self.answers.push((id, Ok(records)));
                    }
                }
                Err(error) => self.refuse(partitions, id, errors::of_fetch(error)),
            }
        }
    }

    /// Does what can be done now. Returns whether the response can be made.
    pub fn advance(
        &mut self,
        now: Monotonic,
        cluster: ClientView<'_>,
        effects: &mut Effects,
        partitions: &mut FollowedPartitions,
    ) -> bool {
        let mut budget = FOLLOWER_ITEMS_A_STEP - self.apply_some(partitions);
        while self.outstanding == 0 && budget > 0 && partitions.due_count() > 0 {
            self.ask(cluster, effects, partitions);
            budget = budget.saturating_sub(ENTRIES_A_COMMAND);
        }
        if self.outstanding > 0 {
            return false;
        }
        let has_answer = !self.answers.is_empty() || self.hurries_offsets && partitions.has_untold_offsets();
        let until = match self.deadline.filter(|_| !has_answer && partitions.len() > 0) {
            _ if budget == 0 => now + Duration::from_nanos(1),
            Some(deadline) if partitions.needs_next_request() => deadline.min(now + FOLLOWER_OFFSETS_DELAY),
            Some(deadline) => deadline,
            None => {
                self.end_wait(effects);
                return true;
            }
        };
        if self.timer.is_none_or(|(_, armed)| until < armed) {
            let timer = effects.timers.insert(until, Timer::Fetch(self.id));
            if let Some((later, _)) = self.timer.replace((timer, until)) {
                effects.timers.cancel(later);
            }
        }
        false
    }

    /// Returns how many changes it has applied. If they are fewer than `FOLLOWER_ITEMS_A_STEP`, none is left.
    fn apply_some(&mut self, partitions: &mut FollowedPartitions) -> usize {
        let mut count = 0;
        for (key, fetch) in self.changed.by_ref().take(FOLLOWER_ITEMS_A_STEP) {
            partitions.put(id_of(&key), fetch);
            count += 1;
        }
        for key in self.forgotten.by_ref().take(FOLLOWER_ITEMS_A_STEP - count) {
            partitions.forget(id_of(&key));
            count += 1;
        }
        count
    }

    /// Sends commands about the next due partitions, one to each core.
    fn ask(&mut self, cluster: ClientView<'_>, effects: &mut Effects, partitions: &mut FollowedPartitions) {
        let count = partitions.due_count().min(ENTRIES_A_COMMAND);
        self.asked.clear();
        self.asked.reserve(count);
        let next = |_| {
            let (id, fetch) = partitions.take_due()?;
            let entry = fetch_entry(self.asked.len(), id, fetch, false);
            self.asked.push((id, fetch.bytes_max.unwrap_or(0)));
            let core = core_of(cluster, id).map_err(|error| self.refuse(partitions, id, error)).ok()?;
            Some((core, entry))
        };
        let groups = group_by_core((0..count).filter_map(next), count);
        let ranges_max = self.room.ranges_left() / groups.len().max(1) as u32;
        let command = |entries| {
            Command::Fetch(Fetch {
                request_id: self.id,
                reader: self.reader,
                read_from: ReadFrom::Leader,
                follower: Some(Box::new(self.follower)),
                bytes_max: self.room.bytes_left(),
                ready_max: self.room.ready_left(),
                ranges_max,
                wait: false,
                bytes_min: 1,
                delayed_since: None,
                has_bytes: self.room.taken() > 0,
                entries,
            })
        };
        self.outstanding = send_batch(groups, &mut effects.outputs.commands, command);
    }

    fn refuse(&mut self, partitions: &mut FollowedPartitions, id: PartitionId, error: ErrorCode) {
        partitions.on_error(id);
        self.answers.push((id, Err(error)));
    }
}

fn id_of(key: &PartitionKey) -> PartitionId {
    let TopicKey::Id(topic) = key.topic else { unreachable!("a follower's session names topics by id") };
    PartitionId { topic, index: key.index }
}

/// The core decides whether this node leads. It knows that before the view does.
fn core_of(cluster: ClientView<'_>, id: PartitionId) -> Result<CoreId, ErrorCode> {
    if let Some(core) = cluster.view.core_of(id) {
        return Ok(core);
    }
    let topic = cluster.view.topic_by_id(id.topic).map(|topic| &**topic);
    cluster.locate(topic, id.index.0, true).map(|(_, core)| core)
}

//! One request of a follower's fetch session. It asks the cores about the due partitions. If none has records or an
//! error, it waits until news makes further ones due.

use crate::cluster::client_view::ClientView;
use crate::fetch::fetch_request::DecodedFetch;
use crate::fetch::fetch_session::{PartitionFetch, PartitionKey, TopicKey};
use crate::fetch::followed_partitions::FollowedPartitions;
use crate::fetch::follower_memory::{FollowerAnswer, FollowerMemory};
use crate::fetch::pending_fetch::fetch_entry;
use crate::fetch::response_room::ResponseRoom;
use crate::limits::{ENTRIES_A_COMMAND, FOLLOWER_ITEMS_A_STEP, FOLLOWER_OFFSETS_DELAY};
use crate::outputs::{Effects, Timer};
use crate::request::errors;
use base::{CoreId, Monotonic, PartitionId, TimerToken};
use handoff::{
    Command, Fetch, FetchEntry, FetchedPartition, FetchedRecords, FollowerFetch, PendingRequestId, ReadFrom,
    ReaderKind, WatchedChange,
};
use std::collections::VecDeque;
use std::time::Duration;
use std::vec::IntoIter;
use wire::ErrorCode;

#[derive(Debug)]
pub struct FollowerRequest {
    id: PendingRequestId,
    reader: ReaderKind,
    follower: FollowerFetch,
    /// What the request changes in the session, as far as that is not done yet.
    changed: VecDeque<(PartitionKey, PartitionFetch)>,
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
    answers: Vec<FollowerAnswer>,
}

impl FollowerRequest {
    /// `bytes_max` is the limit of the response.
    pub fn new(
        now: Monotonic,
        id: PendingRequestId,
        fetch: DecodedFetch,
        bytes_max: u32,
        hurries_offsets: bool,
        memory: &mut FollowerMemory,
    ) -> FollowerRequest {
        let follower = fetch.follower.expect("the request is a follower's");
        FollowerRequest {
            id,
            reader: fetch.reader,
            follower,
            changed: fetch.fetches.into(),
            forgotten: fetch.forgotten.into_iter(),
            deadline: (fetch.min_bytes > 0 && fetch.max_wait_ms > 0).then(|| now + follower.max_wait),
            hurries_offsets,
            timer: None,
            room: ResponseRoom::new(bytes_max),
            asked: memory.asked.take(),
            outstanding: 0,
            fetched: memory.fetched.take(),
            answers: memory.answers.take(),
        }
    }

    pub fn id(&self) -> PendingRequestId {
        self.id
    }

    pub fn into_answers(self, memory: &mut FollowerMemory) -> Vec<FollowerAnswer> {
        memory.changed.keep(self.changed.into());
        memory.asked.keep(self.asked);
        memory.fetched.keep(self.fetched);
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
    pub fn on_fetched(&mut self, partitions: &mut FollowedPartitions, entries: &mut Vec<FetchedPartition>) {
        self.outstanding -= 1;
        self.fetched.append(entries);
        if self.outstanding > 0 {
            return;
        }
        std::mem::swap(entries, &mut self.fetched);
        entries.sort_unstable_by_key(|entry| entry.index);
        for FetchedPartition { index, result } in entries.drain(..) {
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

    /// Whether the request has asked about all due partitions, and has all answers. Otherwise the records of news could
    /// take the room of a partition whose turn it is.
    pub fn only_waits(&self, partitions: &FollowedPartitions) -> bool {
        self.outstanding == 0 && partitions.due_count() == 0 && self.changed.is_empty() && self.forgotten.len() == 0
    }

    /// Takes the records out of news, if the response has room for all of them. Returns whether it did.
    pub fn take_records(&mut self, partitions: &mut FollowedPartitions, change: &mut WatchedChange) -> bool {
        let id = change.partition;
        let room = self.room.bytes_left().min(self.room.ready_left());
        let records = change.records.take_if(|it| it.stored.length <= room && partitions.is_answered_by(id, it));
        let Some(mut records) = records.map(FetchedRecords::from) else { return false };
        self.room.take(&mut records, room);
        let is_included = partitions.on_answer(id, &records);
        assert!(is_included, "news has at least one batch");
        self.answers.push((id, Ok(records)));
        true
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
        for (key, fetch) in self.changed.drain(..self.changed.len().min(FOLLOWER_ITEMS_A_STEP)) {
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
        let Effects { outputs, follower_memory: memory, .. } = effects;
        let earlier = outputs.commands.len();
        self.asked.clear();
        for _ in 0..partitions.due_count().min(ENTRIES_A_COMMAND) {
            let Some((id, fetch)) = partitions.take_due() else { continue };
            let entry = fetch_entry(self.asked.len(), id, fetch, false);
            self.asked.push((id, fetch.bytes_max.unwrap_or(0)));
            match core_of(cluster, id) {
                Ok(core) => match outputs.commands[earlier..].iter_mut().find(|(to, _)| *to == core) {
                    Some((_, Command::Fetch(command))) => command.entries.push(entry),
                    _ => outputs.commands.push((core, Command::Fetch(self.command(core, entry, memory)))),
                },
                Err(error) => self.refuse(partitions, id, error),
            }
        }
        self.outstanding = outputs.commands.len() - earlier;
        for (_, command) in &mut outputs.commands[earlier..] {
            let Command::Fetch(command) = command else { unreachable!("it was made for this request") };
            command.ranges_max /= self.outstanding as u32;
        }
    }

    fn command(&self, core: CoreId, first: FetchEntry, memory: &mut FollowerMemory) -> Fetch {
        let mut entries = memory.entries.take();
        entries.push(first);
        Fetch {
            request_id: self.id,
            reader: self.reader,
            read_from: ReadFrom::Leader,
            follower: Some(memory.command_for(core, self.follower)),
            bytes_max: self.room.bytes_left(),
            ready_max: self.room.ready_left(),
            ranges_max: self.room.ranges_left(),
            wait: false,
            bytes_min: 1,
            delayed_since: None,
            has_bytes: self.room.taken() > 0,
            entries,
        }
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

//! A Fetch that is being answered (KIP-74). The cores of its partitions are asked for records, unless the partitions are
//! *quiet*: their published offsets show that the client has all records. If there are fewer bytes than the client wants,
//! the fetch waits until there are more, or until its time is up, and then asks once more.

use crate::cluster::client_view::ClientView;
use crate::fetch::fetch_request::DecodedFetch;
use crate::fetch::fetch_session::{FetchSession, PartitionFetch, PartitionKey, RequestedPartition};
use crate::fetch::fetch_session_cache::FetchContext;
use crate::fetch::located_partition::{LocatedPartition, Locator, Source};
use crate::fetch::read_rights::ReadRights;
use crate::fetch::response_room::ResponseRoom;
use crate::fetch::watches::{NewRecords, Waiter};
use crate::guard::requester::{ClientQuotas, Requester};
use crate::limits::{ENTRIES_A_COMMAND, FETCHED_ON_THE_LOOP_MAX, ITEMS_ON_THE_LOOP_MAX};
use crate::outputs::{Effects, drop_on_helper};
use crate::request::entry_queue::{group_by_core, send_batch};
use base::{CoreId, CoreSet, Monotonic, PartitionId, Principal, SlotToken, TimerToken};
use handoff::{
    Command, EntryIndex, Fetch, FetchEntry, FetchProgress, FetchedPartition, FetchedRecords, FollowerCommand,
    FollowerFetch, PendingRequestId, ReadFrom, ReaderKind, counted_bytes,
};
use std::sync::Arc;

/// Answers of at most so many commands are dropped on the loop.
const DROPPED_ON_THE_LOOP_MAX: usize = ITEMS_ON_THE_LOOP_MAX / ENTRIES_A_COMMAND;

/// What a request wants, apart from its partitions.
#[derive(Clone, Copy, Debug)]
pub struct FetchOptions {
    pub context: FetchContext,
    pub uses_topic_ids: bool,
    pub reader: ReaderKind,
    pub min_bytes: u32,
    pub max_bytes: u32,
    /// The request's limit of bytes is negative. Kafka then reads nothing.
    pub is_size_negative: bool,
}

/// What a fetch keeps of its sender while it waits. It keeps no ACLs, because it could be the last owner of old ones.
#[derive(Debug)]
pub struct FetchClient {
    pub principal: Principal,
    pub quotas: ClientQuotas,
}

/// What a fetch works with.
pub struct FetchTurn<'a> {
    pub now: Monotonic,
    pub id: PendingRequestId,
    pub effects: &'a mut Effects,
}

#[derive(Debug)]
pub struct PendingFetch {
    options: FetchOptions,
    client: Box<FetchClient>,
    read_from: ReadFrom,
    follower: Option<Box<FollowerFetch>>,
    partitions: Vec<LocatedPartition>,
    phase: Phase,
    /// Ends the wait.
    timer: Option<TimerToken>,
    /// Set while the quiet partitions have waiters of this fetch.
    wait: Option<SlotToken>,
    /// The cores that may report new records, because they were asked to wait.
    reporting: CoreSet,
    /// Those among them that have answered with too few bytes. They wait for certain.
    waiting: CoreSet,
    /// Partitions that were quiet, and whose cores have not been asked to count their new bytes.
    changed: Vec<usize>,
    /// The first partition that this phase has not looked at.
    next: usize,
    /// Commands whose outcome has not come.
    outstanding: usize,
    /// What `answers` take of the response.
    room: ResponseRoom,
    /// Bytes that all partitions have for the client, as far as is known.
    readable: u64,
    /// The client has to hear something at once, for example an error.
    is_urgent: bool,
    /// The answers to the commands that were sent last, until all have come.
    arrived: Vec<FetchedPartition>,
    /// The earlier answers of this phase, cut to the limits, in the order of the request.
    answers: Vec<Vec<FetchedPartition>>,
    /// Set if this phase waits for remote records. Its answers then keep no memory, which producers may need.
    delayed_since: Option<Monotonic>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The first look at all partitions. From then on, the fetch learns of new records.
    First,
    Waiting,
    /// The last look.
    Last,
}

impl PendingFetch {
    /// Finds the cores of all partitions, those of the session among them. `bytes_max` is the limit of the response.
    /// The rights are checked for all of them, so a removed right stops a session.
    pub fn new(
        cluster: ClientView<'_>,
        requester: &Requester,
        fetch: DecodedFetch,
        context: FetchContext,
        mut session: Option<&mut FetchSession>,
        bytes_max: u32,
    ) -> PendingFetch {
        let DecodedFetch { reader, accepts_followers, .. } = fetch;
        let rights = ReadRights::new(requester, reader, session.as_mut().and_then(|it| it.take_readable()));
        let mut locator = Locator::new(cluster, rights);
        let partitions: Vec<LocatedPartition> = match &mut session {
            Some(session) => session.update(fetch.fetches, &fetch.forgotten, |key, fetch, topic_name, sent| {
                locator.remember_name(key, topic_name);
                let requested = RequestedPartition { key: key.clone(), fetch: fetch.clone(), topic_name: None };
                let mut located = locator.locate(requested, topic_name.as_deref());
                located.sent = sent;
                located
            }),
            None => {
                let make = |(key, fetch): (PartitionKey, PartitionFetch)| {
                    let mut topic_name = None;
                    if matches!(context, FetchContext::Full { .. }) {
                        locator.remember_name(&key, &mut topic_name);
                    }
                    locator.locate(RequestedPartition { key, fetch, topic_name }, None)
                };
                fetch.fetches.into_iter().map(make).collect()
            }
        };
        if let Some(session) = session {
            session.remember_readable(locator.into_rights().into_remembered());
        }
        // A session without partitions has ended.
        let has_ended = matches!(context, FetchContext::Incremental { .. }) && partitions.is_empty();
        let has_error = |partition: &LocatedPartition| partition.location.is_err() && !partition.is_unknown_or_denied();
        PendingFetch {
            options: FetchOptions {
                context: if has_ended { FetchContext::Sessionless } else { context },
                uses_topic_ids: fetch.metadata.uses_topic_ids,
                reader,
                min_bytes: (fetch.min_bytes.max(0) as u32).min(bytes_max),
                max_bytes: bytes_max,
                is_size_negative: fetch.max_bytes < 0,
            },
            client: Box::new(FetchClient {
                principal: requester.rights.caller().principal.clone(),
                quotas: requester.quotas,
            }),
            read_from: match fetch.rack.and_then(|rack| cluster.nearer_brokers(&rack)) {
                Some(brokers) => ReadFrom::Nearest(Arc::new(brokers)),
                None if accepts_followers => ReadFrom::AnyReplica,
                None => ReadFrom::Leader,
            },
            follower: fetch.follower.map(Box::new),
            is_urgent: partitions.iter().all(LocatedPartition::is_unknown_or_denied)
                || partitions.iter().any(has_error),
            partitions,
            phase: Phase::First,
            timer: None,
            wait: None,
            reporting: CoreSet::default(),
            waiting: CoreSet::default(),
            changed: Vec::new(),
            next: 0,
            outstanding: 0,
            room: ResponseRoom::new(bytes_max),
            readable: 0,
            arrived: Vec::new(),
            answers: Vec::new(),
            delayed_since: None,
        }
    }

    pub fn options(&self) -> FetchOptions {
        self.options
    }

    pub fn client(&self) -> &FetchClient {
        &self.client
    }

    /// Bytes of the records that the cores have answered with.
    pub fn record_bytes(&self) -> u32 {
        self.room.taken()
    }

    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Whether a helper thread has to make the response.
    pub fn is_long(&self) -> bool {
        let opens_session = matches!(self.options.context, FetchContext::Full { .. });
        let most = if opens_session { ITEMS_ON_THE_LOOP_MAX } else { FETCHED_ON_THE_LOOP_MAX };
        let with_work = || self.partitions.iter().filter(|partition| !matches!(partition.source, Source::Quiet(..)));
        self.partitions.len() > most
            || self.partitions.len() > ITEMS_ON_THE_LOOP_MAX && with_work().count() > ITEMS_ON_THE_LOOP_MAX
    }

    /// Whether the fetch may have to wait for records. A fetch of no partitions does not: a consumer that closes ends
    /// its session with one, and waits for the response.
    pub fn may_wait(&self) -> bool {
        self.options.min_bytes > 0 && !self.is_urgent && !self.partitions.is_empty()
    }

    /// Looks at the partitions. The fetch waits for records until `timer` fires, or not at all. Like all methods that
    /// ask cores, this one returns whether the response can be made.
    pub fn begin(&mut self, turn: &mut FetchTurn<'_>, timer: Option<TimerToken>) -> bool {
        self.timer = timer;
        if timer.is_none() {
            self.phase = Phase::Last;
        }
        self.ask(turn)
    }

    pub fn on_fetched(&mut self, turn: &mut FetchTurn<'_>, mut entries: Vec<FetchedPartition>) -> bool {
        self.note_answers(turn, &mut entries);
        self.outstanding -= 1;
        if self.phase == Phase::Waiting {
            return self.go_on_waiting(turn);
        }
        if self.arrived.is_empty() {
            self.arrived = entries;
        } else {
            self.arrived.extend(entries);
        }
        if self.delayed_since.is_some() && (self.outstanding > 0 || self.next < self.partitions.len()) {
            release_memory(&mut self.arrived);
        }
        if self.outstanding > 0 {
            return false;
        }
        self.take_arrived();
        self.ask(turn)
    }

    pub fn on_divided(&mut self) {
        self.outstanding += 1;
        // The answer to one part does not show whether the other one waits.
        self.waiting.insert_all(&self.reporting);
    }

    /// The partition of the command has moved to the core `to`.
    pub fn on_rerouted(&mut self, to: CoreId, command: &Fetch) {
        command.entries.iter().for_each(|it| self.partitions[it.index.0 as usize].location = Ok((it.partition, to)));
        if command.wait {
            // Another command of this fetch may be on its way to that core.
            self.reporting.insert(to);
            self.waiting.insert(to);
        }
    }

    pub fn on_delayed(&mut self, since: Monotonic) {
        if self.delayed_since.is_none() {
            self.delayed_since = Some(since);
            release_memory(&mut self.arrived);
            self.answers.iter_mut().for_each(|answers| release_memory(answers));
        }
    }

    /// A core reports that partitions have more records than before, or an error.
    pub fn on_progress(&mut self, turn: &mut FetchTurn<'_>, entries: &[FetchProgress]) -> bool {
        for news in entries {
            self.set_readable(news.index.0 as usize, news.readable);
            self.is_urgent |= news.urgent;
        }
        self.go_on_waiting(turn)
    }

    /// A quiet partition has published other offsets. `go_on_waiting` has to follow.
    pub fn on_change(&mut self, index: EntryIndex, records: Option<&NewRecords>) {
        let index = index.0 as usize;
        let partition = &mut self.partitions[index];
        if !matches!(partition.source, Source::Quiet(..)) {
            return;
        }
        let PartitionFetch { offset, bytes_max, .. } = partition.requested.fetch;
        let takes_any = self.options.min_bytes <= 1 && !self.options.is_size_negative;
        // In the first phase, the order of the answers is settled up to `next`.
        let records = records.filter(|_| takes_any && self.phase == Phase::Waiting);
        if let Some(answer) = records.and_then(|records| records.answer(offset, bytes_max)) {
            partition.source = Source::News(Box::new(answer));
            self.is_urgent = true;
        } else {
            self.changed.push(index);
        }
    }

    /// Ends the wait if there is enough for the client. Otherwise asks the cores of changed partitions for their bytes.
    pub fn go_on_waiting(&mut self, turn: &mut FetchTurn<'_>) -> bool {
        if self.phase != Phase::Waiting || self.outstanding > 0 {
            return false;
        }
        let mut entries = Vec::new();
        while entries.len() < ENTRIES_A_COMMAND
            && !self.has_enough()
            && let Some(index) = self.changed.pop()
        {
            if !self.stays_quiet(turn, index) {
                entries.extend(self.entry(index));
            }
        }
        if self.has_enough() {
            return self.ask_again(turn);
        }
        self.outstanding = self.send_commands(turn, entries);
        false
    }

    /// Ends the wait, even if the fetch has too few bytes.
    pub fn end_wait(&mut self, turn: &mut FetchTurn<'_>) -> bool {
        self.cancel_timer(turn.effects);
        self.is_urgent = true;
        self.go_on_waiting(turn)
    }

    pub fn cancel_timer(&mut self, effects: &mut Effects) {
        if let Some(timer) = self.timer.take() {
            effects.timers.cancel(timer);
        }
    }

    /// The fetch needs no news of its partitions any more.
    pub fn cancel_reports(&mut self, id: PendingRequestId, effects: &mut Effects) {
        self.wait.take().into_iter().for_each(|wait| effects.watches.end_wait(wait));
        self.waiting = CoreSet::default();
        effects.outputs.commands.extend(std::mem::take(&mut self.reporting).map(|core| (core, Command::Cancel(id))));
    }

    /// The partitions, and the answers of those that are neither quiet nor have an error, in the same order.
    pub fn into_answers(self) -> (Vec<LocatedPartition>, impl Iterator<Item = FetchedPartition>) {
        (self.partitions, self.answers.into_iter().flatten())
    }

    /// Asks the cores about the next partitions, or ends the phase when all have answered.
    fn ask(&mut self, turn: &mut FetchTurn<'_>) -> bool {
        while self.next < self.partitions.len() {
            let entries = self.look_at_next(turn);
            self.outstanding = self.send_commands(turn, entries);
            if self.outstanding > 0 {
                return false;
            }
            self.take_arrived();
        }
        match self.phase {
            Phase::Last => true,
            Phase::First if self.has_enough() => {
                self.cancel_reports(turn.id, turn.effects);
                true
            }
            Phase::First => {
                // A core counts a fetch that waits there.
                turn.effects.outputs.fetch_waits += u64::from(self.waiting.is_empty());
                self.start_phase(Phase::Waiting, turn.effects);
                self.go_on_waiting(turn)
            }
            Phase::Waiting => panic!("a waiting fetch asks only about partitions that have changed"),
        }
    }

    /// Goes through the partitions until it has enough for a round of commands. Returns those that it has to ask for.
    fn look_at_next(&mut self, turn: &mut FetchTurn<'_>) -> Vec<(CoreId, FetchEntry)> {
        let mut entries = Vec::new();
        // A very long request asks for a quiet partition now and then. The command ends its turn.
        let asks_from = self.next + FETCHED_ON_THE_LOOP_MAX;
        while self.next < self.partitions.len() && entries.len() + self.arrived.len() < ENTRIES_A_COMMAND {
            let index = self.next;
            self.next += 1;
            let source = &mut self.partitions[index].source;
            if index < asks_from && matches!(source, Source::Quiet(..)) {
                continue;
            }
            if let Source::News(records) = std::mem::replace(source, Source::Core) {
                self.arrived.push(FetchedPartition { index: EntryIndex(index as u32), result: Ok(*records) });
            } else if index >= asks_from || !self.is_quiet(turn, index) {
                entries.extend(self.entry(index));
            }
            if index >= asks_from && !entries.is_empty() {
                break;
            }
        }
        entries
    }

    /// Looks at the watch of a partition. If the fetch may still wait, it gets news of a quiet partition.
    #[inline]
    fn is_quiet(&mut self, turn: &mut FetchTurn<'_>, index: usize) -> bool {
        let may_wait = self.may_still_wait();
        let (partition, watches) = (&mut self.partitions[index], &mut turn.effects.watches);
        let is_quiet = |served: &_| partition.is_quiet(*served, self.options.reader, &self.read_from);
        let looked = partition.location.ok().and_then(|(id, core)| watches.look(turn.now, core, id));
        let Some((watch, mut served)) = looked.filter(|(_, served)| is_quiet(served)) else { return false };
        if may_wait {
            let wait = *self.wait.get_or_insert_with(|| watches.begin_wait(turn.id));
            let present = watches.add_waiter(watch, Waiter { wait, index: EntryIndex(index as u32) });
            let Some(present) = present.filter(is_quiet) else { return false };
            served = present;
        }
        partition.source = Source::Quiet(served.offsets);
        true
    }

    /// Looks at a partition after its news. If the client takes any records, their number does not matter.
    fn stays_quiet(&mut self, turn: &mut FetchTurn<'_>, index: usize) -> bool {
        if !matches!(self.partitions[index].source, Source::Quiet(..)) || self.is_quiet(turn, index) {
            return true;
        }
        let partition = &mut self.partitions[index];
        partition.source = Source::Core;
        let looked = partition.location.ok().and_then(|(id, core)| turn.effects.watches.look(turn.now, core, id));
        let has_records =
            looked.is_some_and(|(_, it)| it.offsets.last_stable_offset > partition.requested.fetch.offset);
        self.is_urgent |= has_records && self.options.min_bytes <= 1;
        false
    }

    /// Reads the partitions again, in the order of the request. Those without news stay quiet.
    fn ask_again(&mut self, turn: &mut FetchTurn<'_>) -> bool {
        self.cancel_reports(turn.id, turn.effects);
        for index in self.changed.drain(..) {
            let source = &mut self.partitions[index].source;
            if matches!(source, Source::Quiet(..)) {
                *source = Source::Core;
            }
        }
        self.start_phase(Phase::Last, turn.effects);
        self.ask(turn)
    }

    fn start_phase(&mut self, phase: Phase, effects: &mut Effects) {
        self.phase = phase;
        self.next = 0;
        self.delayed_since = None;
        self.room = ResponseRoom::new(self.options.max_bytes);
        let answers = std::mem::take(&mut self.answers);
        if answers.len() > DROPPED_ON_THE_LOOP_MAX {
            drop_on_helper(&mut effects.outputs, answers);
        }
    }

    fn has_enough(&self) -> bool {
        self.readable.max(u64::from(self.room.taken())) >= u64::from(self.options.min_bytes) || self.is_urgent
    }

    fn may_still_wait(&self) -> bool {
        self.phase != Phase::Last && !self.has_enough()
    }

    /// `None` if the partition has an error.
    fn entry(&self, index: usize) -> Option<(CoreId, FetchEntry)> {
        let partition = &self.partitions[index];
        let (id, core) = partition.location.ok()?;
        Some((core, fetch_entry(index, id, &partition.requested.fetch, self.options.is_size_negative)))
    }

    /// Sends one command to each core of the entries. Returns their number.
    #[inline]
    fn send_commands(&mut self, turn: &mut FetchTurn<'_>, entries: Vec<(CoreId, FetchEntry)>) -> usize {
        if entries.is_empty() {
            return 0;
        }
        let count = entries.len();
        let groups = group_by_core(entries.into_iter(), count);
        let ranges_max = self.room.ranges_left() / groups.len() as u32;
        let wait = self.may_still_wait();
        groups.iter().filter(|_| wait).for_each(|(core, _)| self.reporting.insert(*core));
        let command = |entries| {
            Command::Fetch(Fetch {
                request_id: turn.id,
                reader: self.options.reader,
                read_from: self.read_from.clone(),
                follower: self.follower.as_deref().copied().map(FollowerCommand::boxed),
                bytes_max: self.room.bytes_left(),
                // A waiting fetch only counts the bytes.
                ready_max: if self.phase == Phase::Waiting { 0 } else { self.room.ready_left() },
                ranges_max,
                wait,
                bytes_min: self.options.min_bytes,
                delayed_since: self.delayed_since,
                has_bytes: self.room.taken() > 0,
                entries,
            })
        };
        send_batch(groups, &mut turn.effects.outputs.commands, command)
    }

    /// Counts the answers of one core towards `min_bytes`. As in Kafka, records count even if the response has no room
    /// for them.
    fn note_answers(&mut self, turn: &mut FetchTurn<'_>, entries: &mut [FetchedPartition]) {
        let (mut sum, mut owner) = (0, None);
        for FetchedPartition { index, result } in entries {
            let partition = &self.partitions[index.0 as usize];
            let (id, core) = partition.location.expect("a core has answered");
            let bytes = match result {
                Ok(records) => {
                    self.is_urgent |= records.diverging.is_some() || records.ends_wait;
                    if let Some(published) = records.published.take() {
                        turn.effects.watches.on_answer(turn.now, core, id, published);
                    }
                    counted_bytes(records.bytes, partition.requested.fetch.bytes_max)
                }
                Err(_) => {
                    self.is_urgent = true;
                    0
                }
            };
            self.set_readable(index.0 as usize, bytes);
            sum += u64::from(bytes);
            owner = Some(core);
        }
        match owner.filter(|core| self.reporting.contains(*core) && !self.waiting.contains(*core)) {
            Some(core) if sum >= u64::from(self.options.min_bytes) => self.reporting.remove(core),
            Some(core) => self.waiting.insert(core),
            None => {}
        }
    }

    fn set_readable(&mut self, index: usize, bytes: u32) {
        let before = std::mem::replace(&mut self.partitions[index].readable, bytes);
        self.readable = self.readable - u64::from(before) + u64::from(bytes);
    }

    /// All cores have answered the last commands. Cuts their records to the limits, in the order of the request.
    fn take_arrived(&mut self) {
        let mut arrived = std::mem::take(&mut self.arrived);
        arrived.sort_unstable_by_key(|fetched| fetched.index);
        for fetched in &mut arrived {
            if let Ok(records) = &mut fetched.result {
                let limit = self.partitions[fetched.index.0 as usize].requested.fetch.bytes_max;
                self.room.take(records, limit.unwrap_or(0));
            }
        }
        self.answers.extend((!arrived.is_empty()).then_some(arrived));
    }
}

fn release_memory(answers: &mut [FetchedPartition]) {
    answers.iter_mut().flat_map(|answer| &mut answer.result).for_each(FetchedRecords::release_memory);
}

pub fn fetch_entry(index: usize, partition: PartitionId, fetch: &PartitionFetch, is_size_negative: bool) -> FetchEntry {
    FetchEntry {
        index: EntryIndex(index as u32),
        partition,
        current_epoch: fetch.current_epoch,
        last_fetched_epoch: fetch.last_fetched_epoch,
        offset: fetch.offset,
        log_start: fetch.log_start,
        bytes_max: fetch.bytes_max.filter(|_| !is_size_negative),
    }
}

#[cfg(test)]
mod tests;

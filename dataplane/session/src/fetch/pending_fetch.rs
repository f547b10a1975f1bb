//! A Fetch that is being answered (KIP-74). The cores of its partitions are asked for records. If there are fewer bytes
//! than the client wants, the fetch waits until the cores report more, or until its time is up, and then asks once
//! more.

use crate::cluster::client_view::ClientView;
use crate::fetch::fetch_request::DecodedFetch;
use crate::fetch::fetch_session::{
    FetchSession, PartitionFetch, PartitionKey, RequestedPartition, TopicKey, TopicName,
};
use crate::fetch::fetch_session_cache::FetchContext;
use crate::fetch::read_rights::ReadRights;
use crate::fetch::response_room::ResponseRoom;
use crate::guard::requester::{ClientQuotas, Requester};
use crate::limits::{ENTRIES_A_COMMAND, ITEMS_ON_THE_LOOP_MAX};
use crate::outputs::{Effects, drop_on_helper};
use crate::request::entry_queue::{group_by_core, send_batch};
use base::{CoreId, Monotonic, PartitionId, PartitionIndex, Principal, TimerToken};
use handoff::{
    Command, EntryIndex, Fetch, FetchEntry, FetchError, FetchProgress, FetchedPartition, FetchedRecords, FollowerFetch,
    PendingRequestId, ReadFrom, ReaderKind, counted_bytes,
};
use std::sync::Arc;
use wire::ErrorCode;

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

#[derive(Debug)]
pub struct PendingFetch {
    options: FetchOptions,
    client: Box<FetchClient>,
    read_from: ReadFrom,
    follower: Option<Box<FollowerFetch>>,
    partitions: Vec<LocatedPartition>,
    /// The cores of the partitions.
    cores: Vec<CoreId>,
    phase: Phase,
    /// Ends the wait.
    timer: Option<TimerToken>,
    /// The first partition that the cores were not asked about in this phase.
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
    /// The earlier answers of this phase, cut to the limits.
    answers: Vec<Vec<FetchedPartition>>,
    /// Set if this phase waits for remote records. Its answers then keep no memory, which producers may need.
    delayed_since: Option<Monotonic>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The cores are asked for the first time. They will report new records.
    First,
    Waiting,
    /// The cores are asked for the last time.
    Last,
}

/// A partition of the request, with the core that has it or the error for the client.
#[derive(Debug)]
pub struct LocatedPartition {
    pub requested: RequestedPartition,
    pub location: Result<(PartitionId, CoreId), ErrorCode>,
    /// Bytes that the partition has for the client, as far as is known.
    readable: u64,
}

impl LocatedPartition {
    pub fn is_unknown_or_denied(&self) -> bool {
        self.location.is_err_and(is_unknown_or_denied)
    }
}

/// Whether the error says that the partition is unknown, or that the client may not know it. As in Kafka, a fetch of
/// other partitions too still waits for records.
fn is_unknown_or_denied(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId | ErrorCode::TopicAuthorizationFailed
    )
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
        let mut rights = ReadRights::new(requester, reader, session.as_mut().and_then(|it| it.take_readable()));
        let partitions: Vec<LocatedPartition> = match &mut session {
            Some(session) => session.update(fetch.fetches, &fetch.forgotten, |key, fetch, topic_name| {
                remember_name(cluster, key, topic_name);
                let requested = RequestedPartition { key: key.clone(), fetch: fetch.clone(), topic_name: None };
                locate(cluster, &mut rights, requested, topic_name.as_deref())
            }),
            None => {
                let make = |(key, fetch): (PartitionKey, PartitionFetch)| {
                    let mut topic_name = None;
                    if matches!(context, FetchContext::Full { .. }) {
                        remember_name(cluster, &key, &mut topic_name);
                    }
                    locate(cluster, &mut rights, RequestedPartition { key, fetch, topic_name }, None)
                };
                fetch.fetches.into_iter().map(make).collect()
            }
        };
        if let Some(session) = session {
            session.remember_readable(rights.into_remembered());
        }
        // A session without partitions has ended.
        let has_ended = matches!(context, FetchContext::Incremental { .. }) && partitions.is_empty();
        let has_error = |partition: &LocatedPartition| partition.location.is_err() && !partition.is_unknown_or_denied();
        let mut cores: Vec<CoreId> = Vec::new();
        for (_, core) in partitions.iter().filter_map(|partition| partition.location.ok()) {
            if !cores.contains(&core) {
                cores.push(core);
            }
        }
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
            cores,
            phase: Phase::First,
            timer: None,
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

    /// Whether the fetch may have to wait for records. A fetch of no partitions does not: a consumer that closes ends
    /// its session with one, and waits for the response.
    pub fn may_wait(&self) -> bool {
        self.options.min_bytes > 0 && !self.is_urgent && !self.partitions.is_empty()
    }

    /// Asks the cores. The fetch waits for records until `timer` fires, or not at all. Like all methods that ask cores,
    /// this one returns whether the response can be made.
    pub fn begin(&mut self, id: PendingRequestId, effects: &mut Effects, timer: Option<TimerToken>) -> bool {
        self.timer = timer;
        if timer.is_none() {
            self.phase = Phase::Last;
        }
        self.ask(id, effects)
    }

    pub fn on_fetched(&mut self, id: PendingRequestId, effects: &mut Effects, entries: Vec<FetchedPartition>) -> bool {
        entries.iter().for_each(|entry| self.count(entry));
        if self.arrived.is_empty() {
            self.arrived = entries;
        } else {
            self.arrived.extend(entries);
        }
        self.outstanding -= 1;
        if self.delayed_since.is_some() && (self.outstanding > 0 || self.next < self.partitions.len()) {
            release_memory(&mut self.arrived);
        }
        if self.outstanding > 0 {
            return false;
        }
        self.take_arrived();
        self.ask(id, effects)
    }

    pub fn on_delayed(&mut self, since: Monotonic) {
        if self.delayed_since.is_none() {
            self.delayed_since = Some(since);
            release_memory(&mut self.arrived);
            self.answers.iter_mut().for_each(|answers| release_memory(answers));
        }
    }

    /// A core reports that partitions have more records than before, or an error.
    pub fn on_news(&mut self, id: PendingRequestId, effects: &mut Effects, entries: &[FetchProgress]) -> bool {
        for news in entries {
            let partition = &mut self.partitions[news.index.0 as usize];
            let readable = u64::from(news.readable);
            self.readable = self.readable - std::mem::replace(&mut partition.readable, readable) + readable;
            self.is_urgent |= news.urgent;
        }
        self.phase == Phase::Waiting && self.has_enough() && self.ask_again(id, effects)
    }

    /// The fetch waits no longer.
    pub fn end_wait(&mut self, id: PendingRequestId, effects: &mut Effects) -> bool {
        self.cancel_timer(effects);
        match self.phase {
            Phase::Waiting => self.ask_again(id, effects),
            Phase::First => {
                self.phase = Phase::Last;
                self.cancel_reports(id, effects);
                false
            }
            Phase::Last => false,
        }
    }

    pub fn cancel_timer(&mut self, effects: &mut Effects) {
        if let Some(timer) = self.timer.take() {
            effects.timers.cancel(timer);
        }
    }

    /// The cores need not report new records any more.
    pub fn cancel_reports(&self, id: PendingRequestId, effects: &mut Effects) {
        effects.outputs.commands.extend(self.cores.iter().map(|core| (*core, Command::Cancel(id))));
    }

    /// Each partition with its answer. There is none if its location is an error.
    pub fn into_answers(self) -> impl Iterator<Item = (LocatedPartition, Option<Result<FetchedRecords, FetchError>>)> {
        let mut answers: Vec<_> = self.partitions.iter().map(|_| None).collect();
        for fetched in self.answers.into_iter().flatten() {
            answers[fetched.index.0 as usize] = Some(fetched.result);
        }
        self.partitions.into_iter().zip(answers)
    }

    /// Asks the cores about the next partitions, or ends the phase when all have answered.
    fn ask(&mut self, id: PendingRequestId, effects: &mut Effects) -> bool {
        self.outstanding = self.send_commands(id, &mut effects.outputs.commands);
        if self.outstanding > 0 {
            return false;
        }
        match self.phase {
            Phase::Last => true,
            Phase::First if self.has_enough() => {
                self.cancel_reports(id, effects);
                true
            }
            Phase::First => {
                self.start_phase(Phase::Waiting, effects);
                false
            }
            Phase::Waiting => panic!("no command is outstanding while a fetch waits"),
        }
    }

    /// Reads all partitions again, in the order of the request.
    fn ask_again(&mut self, id: PendingRequestId, effects: &mut Effects) -> bool {
        self.cancel_reports(id, effects);
        self.start_phase(Phase::Last, effects);
        self.ask(id, effects)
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

    /// Sends the next commands, one for each core. Returns their number.
    fn send_commands(&mut self, id: PendingRequestId, commands: &mut Vec<(CoreId, Command)>) -> usize {
        loop {
            let from = self.next;
            let batch = &self.partitions[from..self.partitions.len().min(from + ENTRIES_A_COMMAND)];
            if batch.is_empty() {
                return 0;
            }
            self.next += batch.len();
            let is_size_negative = self.options.is_size_negative;
            let entry = |(i, partition): (usize, &LocatedPartition)| {
                let (id, core) = partition.location.ok()?;
                Some((core, fetch_entry(from + i, id, &partition.requested.fetch, is_size_negative)))
            };
            let groups = group_by_core(batch.iter().enumerate().filter_map(entry), batch.len());
            if groups.is_empty() {
                continue;
            }
            let ranges_max = self.room.ranges_left() / groups.len() as u32;
            let wait = self.phase == Phase::First && !self.has_enough();
            let command = |entries| {
                Command::Fetch(Fetch {
                    request_id: id,
                    reader: self.options.reader,
                    read_from: self.read_from.clone(),
                    follower: self.follower.clone(),
                    bytes_max: self.room.bytes_left(),
                    ready_max: self.room.ready_left(),
                    ranges_max,
                    wait,
                    bytes_min: self.options.min_bytes,
                    delayed_since: self.delayed_since,
                    goes_on: from > 0,
                    has_bytes: self.room.taken() > 0,
                    entries,
                })
            };
            return send_batch(groups, commands, command);
        }
    }

    /// Counts an answer towards `min_bytes`. As in Kafka, records count even if the response has no room for them.
    fn count(&mut self, fetched: &FetchedPartition) {
        let partition = &mut self.partitions[fetched.index.0 as usize];
        let bytes = match &fetched.result {
            Ok(records) => {
                self.is_urgent |= records.diverging.is_some() || records.ends_wait;
                u64::from(counted_bytes(records.bytes, partition.requested.fetch.bytes_max))
            }
            Err(_) => {
                self.is_urgent = true;
                0
            }
        };
        self.readable = self.readable - std::mem::replace(&mut partition.readable, bytes) + bytes;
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
        self.answers.push(arrived);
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

/// Sets the name of a topic that the client names by id, once the view has the topic.
fn remember_name(cluster: ClientView<'_>, key: &PartitionKey, name: &mut TopicName) {
    if let (TopicKey::Id(id), None) = (&key.topic, &name) {
        *name = cluster.view.topic_by_id(*id).map(|topic| Arc::clone(&topic.name));
    }
}

/// `name` is the name that the session remembers of a topic that the client names by id.
fn locate(
    cluster: ClientView<'_>,
    rights: &mut ReadRights<'_>,
    requested: RequestedPartition,
    name: Option<&str>,
) -> LocatedPartition {
    let key = &requested.key;
    let (topic, by_id) = (key.topic.find(cluster.view), matches!(key.topic, TopicKey::Id(_)));
    let known_name = match &key.topic {
        TopicKey::Name(name) => Some(&**name),
        TopicKey::Id(_) => topic.map(|topic| &*topic.name).or(name),
    };
    if !rights.allow(known_name, topic.map(|topic| topic.id)) {
        return LocatedPartition { requested, location: Err(ErrorCode::TopicAuthorizationFailed), readable: 0 };
    }
    // The core decides whether its replica serves this reader.
    let location = match cluster.locate_replica(topic.map(|topic| &**topic), key.index.0, by_id) {
        Err(ErrorCode::UnknownTopicId) => Err(unknown_id(cluster, name, key.index)),
        location => location,
    };
    LocatedPartition { requested, location, readable: 0 }
}

/// The error for a topic id that the view does not have. Like Kafka, this looks up the name that the session remembers:
/// another topic may have that name now.
fn unknown_id(cluster: ClientView<'_>, name: Option<&str>, index: PartitionIndex) -> ErrorCode {
    let Some(name) = name else { return ErrorCode::UnknownTopicId };
    match cluster.view.topic(name).and_then(|topic| topic.partition(index)) {
        Some(partition) if partition.replicas.contains(&cluster.node) => ErrorCode::InconsistentTopicId,
        Some(_) => ErrorCode::NotLeaderOrFollower,
        None => ErrorCode::UnknownTopicOrPartition,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::test_view::{all_rights, broker, partition_id, topic, view_on_core};
    use crate::fetch::fetch_session::tests::{fetch_from, key};
    use crate::fetch::fetch_session_cache::FetchMetadata;
    use base::NodeId;
    use handoff::Isolation;

    const ID: PendingRequestId = PendingRequestId { core: CoreId(0), slot: 0, generation: 0 };

    /// A fetch of the only partition of topic `t`, which core 3 has.
    fn pending(min_bytes: i32) -> (PendingFetch, Effects) {
        let view =
            view_on_core(vec![broker(1, false, &["A"]), topic(1, "t", &[Some(1)])], partition_id(1, 0), CoreId(3));
        let cluster = ClientView { view: &view, node: NodeId(1), cluster_id: "c", listener_name: "A" };
        let fetch = DecodedFetch {
            metadata: FetchMetadata { session_id: 0, epoch: -1, privileged: false, uses_topic_ids: false },
            fetches: vec![(key(0), fetch_from(0))],
            forgotten: vec![],
            reader: ReaderKind::Consumer(Isolation::ReadUncommitted),
            accepts_followers: false,
            rack: None,
            follower: None,
            is_isolation_level_valid: true,
            min_bytes,
            max_bytes: 1000,
            max_wait_ms: 500,
        };
        let effects = Effects::new(Monotonic::ZERO);
        let requester =
            &Requester { rights: all_rights(wire::ApiKey::Fetch), quotas: Default::default(), rules_version: 0 };
        (PendingFetch::new(cluster, requester, fetch, FetchContext::Sessionless, None, 1000), effects)
    }

    fn found(bytes: u32) -> Vec<FetchedPartition> {
        let records = FetchedRecords { bytes, ..Default::default() };
        vec![FetchedPartition { index: EntryIndex(0), result: Ok(records) }]
    }

    /// The commands since the last call: for each whether it is a Fetch that waits, or `None` for a Cancel.
    fn commands(effects: &mut Effects) -> Vec<Option<bool>> {
        let waits = |(core, command)| match command {
            _ if core != CoreId(3) => panic!("core 3 has the partition"),
            Command::Fetch(fetch) => Some(fetch.wait),
            Command::Cancel(ID) => None,
            other => panic!("{other:?}"),
        };
        effects.outputs.commands.drain(..).map(waits).collect()
    }

    fn timer(effects: &mut Effects) -> Option<TimerToken> {
        Some(effects.timers.insert(Monotonic(1), crate::outputs::Timer::Startup))
    }

    #[test]
    fn a_fetch_waits_until_there_are_enough_bytes_and_then_reads_again() {
        let (mut fetch, mut effects) = pending(100);
        let timer = timer(&mut effects);
        assert!(!fetch.begin(ID, &mut effects, timer));
        assert!(!fetch.on_fetched(ID, &mut effects, found(10)));
        assert_eq!(commands(&mut effects), [Some(true)]);
        let news = |readable| [FetchProgress { index: EntryIndex(0), readable, urgent: false }];
        assert!(!fetch.on_news(ID, &mut effects, &news(99)) && commands(&mut effects).is_empty());
        assert!(!fetch.on_news(ID, &mut effects, &news(100)));
        assert_eq!(commands(&mut effects), [None, Some(false)]);
        assert!(fetch.on_fetched(ID, &mut effects, found(100)), "the response can be made");
    }

    #[test]
    fn a_fetch_with_records_of_an_older_segment_does_not_wait() {
        let (mut fetch, mut effects) = pending(100);
        let timer = timer(&mut effects);
        assert!(!fetch.begin(ID, &mut effects, timer));
        let result = Ok(FetchedRecords { bytes: 10, ends_wait: true, ..Default::default() });
        assert!(fetch.on_fetched(ID, &mut effects, vec![FetchedPartition { index: EntryIndex(0), result }]));
    }

    #[test]
    fn a_fetch_whose_time_is_up_is_answered_with_what_there_is() {
        for answered_before in [false, true] {
            let (mut fetch, mut effects) = pending(100);
            let timer = timer(&mut effects);
            fetch.begin(ID, &mut effects, timer);
            if answered_before {
                assert!(!fetch.on_fetched(ID, &mut effects, found(0)));
            }
            assert!(!fetch.end_wait(ID, &mut effects));
            let again = if answered_before { vec![Some(true), None, Some(false)] } else { vec![Some(true), None] };
            assert_eq!(commands(&mut effects), again);
            assert!(fetch.on_fetched(ID, &mut effects, found(0)) && effects.timers.next_deadline().is_none());
        }
    }

    #[test]
    fn a_fetch_that_finds_enough_does_not_wait() {
        let (mut fetch, mut effects) = pending(100);
        let timer = timer(&mut effects);
        fetch.begin(ID, &mut effects, timer);
        assert!(fetch.on_fetched(ID, &mut effects, found(100)));
        assert_eq!(commands(&mut effects), [Some(true), None]);
    }
}

//! Reads partitions from their leaders.
//!
//! Each leader has at most one request in flight, on a thread of its own, so an idle or dead leader delays no other.
//! No request is sent while fetched records wait. So the reader holds one response of each leader, and one
//! decompressed batch.

mod cursor;
mod fetched;
mod source;

pub use cursor::Cursor;

use super::background::call_in_background;
use super::record::Record;
use crate::cluster::metadata::TopicPartition;
use crate::cluster::offsets::OffsetSpec;
use crate::cluster::offsets::partition_offsets;
use crate::cluster::session::Session;
use crate::cluster::{Cluster, Target};
use crate::config::address::Address;
use crate::error::{ClientError, ErrorKind, Result, Subject, check};
use base::sorted_map::Entry;
use base::{ColdSort, SortedMap, SortedSet, Uuid};
use batch::Batches;
use fetched::Fetched;
use source::Source;
use std::collections::VecDeque;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};
use wire::ErrorCode;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::fetch_response::PartitionData;
use wire::messages::{FetchRequest, FetchResponse};

const VERSION_WITH_NAMES: i16 = 12;
const VERSION_WITH_IDS: i16 = 13;
/// The pause between two searches for missing leaders, and the time for one.
const LOOKUP_PAUSE: Duration = Duration::from_millis(200);
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(5);
/// While a leader is silent, the reader asks so often whether it has a successor.
const SILENCE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
pub struct ReaderOptions {
    /// Hides the records of open and aborted transactions.
    pub read_committed: bool,
    /// How long a leader holds a request while it has no records.
    pub wait_max: Duration,
    /// The limits of one response. A leader exceeds them if the first batch is larger.
    pub response_bytes_max: i32,
    pub partition_bytes_max: i32,
    /// A batch that is larger after decompression is an error.
    pub batch_bytes_max: usize,
}

impl Default for ReaderOptions {
    fn default() -> ReaderOptions {
        ReaderOptions {
            read_committed: false,
            wait_max: Duration::from_millis(500),
            response_bytes_max: 8 << 20,
            partition_bytes_max: 1 << 20,
            batch_bytes_max: 1 << 30,
        }
    }
}

/// An offset was out of range, so the reader went on at the nearest one that exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jump {
    pub partition: TopicPartition,
    pub from: i64,
    pub to: i64,
}

/// A request that awaits its answer.
struct Flight {
    number: u64,
    /// The indexes of its sources.
    indexes: Vec<usize>,
    check_at: Instant,
}

struct Answer {
    flight_number: u64,
    waited: Duration,
    leader: Address,
    result: Result<(Session, FetchResponse)>,
}

/// Call `fetch`, then `take` until it has no record, and so on.
pub struct Reader {
    options: ReaderOptions,
    sources: Vec<Source>,
    /// By leader.
    in_flight: SortedMap<Address, Flight>,
    flight_count: u64,
    answer_sender: Sender<Answer>,
    answers: Receiver<Answer>,
    /// Each with the index of its source.
    fetched: VecDeque<(usize, Fetched)>,
    jumps: Vec<Jump>,
    lookup_at: Instant,
    last_fetch_end: Instant,
}

impl Reader {
    pub fn new(options: ReaderOptions) -> Reader {
        let (answer_sender, answers) = mpsc::channel();
        Reader {
            options,
            sources: Vec::new(),
            in_flight: SortedMap::new(),
            flight_count: 0,
            answer_sender,
            answers,
            fetched: VecDeque::new(),
            jumps: Vec::new(),
            lookup_at: Instant::now(),
            last_fetch_end: Instant::now(),
        }
    }

    /// Adds a partition that the reader does not have yet.
    pub fn assign(&mut self, topic: &str, partition: i32, from: i64, until: Option<i64>) {
        self.sources.push(Source::new(Cursor { topic: topic.into(), partition, next: from, until, end: None }));
    }

    /// In the order of `assign`.
    pub fn cursors(&self) -> impl Iterator<Item = &Cursor> {
        self.sources.iter().map(|source| &source.cursor)
    }

    pub fn is_done(&self) -> bool {
        self.cursors().all(Cursor::is_done)
    }

    /// The partitions whose leader has later offsets but sends no records, each with the time for which it has done so.
    /// A broker answers like this while it cannot read its object store. The reader goes on asking.
    pub fn stalls(&self) -> impl Iterator<Item = (&Cursor, Duration)> {
        self.sources.iter().filter_map(|source| Some((&source.cursor, source.stall_time(self.last_fetch_end)?)))
    }

    pub fn take_jumps(&mut self) -> Vec<Jump> {
        std::mem::take(&mut self.jumps)
    }

    /// The next fetched record. It does no I/O.
    pub fn take(&mut self) -> Result<Option<Record>> {
        while let Some((index, fetched)) = self.fetched.front_mut() {
            let cursor = &mut self.sources[*index].cursor;
            match fetched.take(cursor) {
                Ok(None) => drop(self.fetched.pop_front()),
                Ok(record) => return Ok(record),
                Err(reason) => {
                    let text = format!("cannot read {} at offset {}: {reason}", cursor.subject(), cursor.next);
                    return Err(ClientError::new(ErrorKind::Protocol, text).with_advice("start at a later offset"));
                }
            }
        }
        Ok(None)
    }

    /// Asks each leader that has no request, and waits up to `wait` for the first response. Later calls retry what
    /// fails, until a partition has failed for the timeout of the cluster.
    pub fn fetch(&mut self, cluster: &mut Cluster, wait: Duration) -> Result<()> {
        if !self.fetched.is_empty() {
            return Ok(());
        }
        let pause = self.last_fetch_end.elapsed();
        self.sources.iter_mut().for_each(|source| source.excuse(pause));
        let result = self.find_leaders(cluster).and_then(|()| self.ask_leaders(cluster)).and_then(|()| {
            let wait = if self.sources.iter().any(Source::needs_leader) { wait.min(LOOKUP_PAUSE) } else { wait };
            self.answers.recv_timeout(wait).map_or(Ok(()), |answer| self.accept(cluster, answer))
        });
        let result = result.map(|()| self.leave_replaced_leaders(cluster));
        self.last_fetch_end = Instant::now();
        result
    }

    /// Waits up to `wait` for all requests in flight. Their connections return to the cluster.
    pub fn settle(&mut self, cluster: &mut Cluster, wait: Duration) -> Result<()> {
        let start = Instant::now();
        while !self.in_flight.is_empty()
            && let Ok(answer) = self.answers.recv_timeout(wait.saturating_sub(start.elapsed()))
        {
            self.accept(cluster, answer)?;
        }
        Ok(())
    }

    fn find_leaders(&mut self, cluster: &mut Cluster) -> Result<()> {
        let lost = self.sources.iter().filter(|source| source.needs_leader());
        let topics = Vec::from_iter(lost.map(|source| &*source.cursor.topic).collect::<SortedSet<_>>());
        if topics.is_empty() || Instant::now() < self.lookup_at {
            return Ok(());
        }
        let metadata = cluster.within(LOOKUP_TIME_MAX, |cluster| cluster.metadata_from(Target::Any, Some(&topics)));
        self.lookup_at = Instant::now() + LOOKUP_PAUSE;
        for source in self.sources.iter_mut().filter(|source| source.needs_leader()) {
            let found = metadata.as_ref().map_err(ClientError::clone).and_then(|metadata| source.find_leader(metadata));
            found.or_else(|error| source.fail(error, cluster.config().timeout()))?;
        }
        Ok(())
    }

    /// A frozen host closes no connection, so only the other brokers can tell that a request waits in vain.
    fn leave_replaced_leaders(&mut self, cluster: &mut Cluster) {
        let now = Instant::now();
        let silent = self.in_flight.values().filter(|flight| flight.check_at <= now).flat_map(|flight| &flight.indexes);
        let topics = Vec::from_iter(silent.map(|index| &*self.sources[*index].cursor.topic).collect::<SortedSet<_>>());
        if topics.is_empty() {
            return;
        }
        let metadata = cluster.within(LOOKUP_TIME_MAX, |cluster| cluster.metadata_from(Target::Any, Some(&topics)));
        self.in_flight.retain(|_, flight| {
            if flight.check_at > now {
                return true;
            }
            flight.check_at = Instant::now() + SILENCE_CHECK_INTERVAL;
            let Ok(metadata) = &metadata else { return true };
            let mut is_replaced = false;
            for index in &flight.indexes {
                is_replaced |= self.sources[*index].follow_election(metadata);
            }
            !is_replaced
        });
    }

    fn ask_leaders(&mut self, cluster: &mut Cluster) -> Result<()> {
        let mut by_leader: SortedMap<&Address, Vec<usize>> = SortedMap::new();
        for (index, source) in self.sources.iter().enumerate() {
            if let Some(leader) = source.leader().filter(|leader| !self.in_flight.contains_key(&leader.address)) {
                by_leader.entry(&leader.address).or_default().push(index);
            }
        }
        for (address, mut indexes) in by_leader {
            indexes.cold_sort_by_key(|index| self.sources[*index].served_at);
            let request = self.request(&indexes);
            let has_ids = request.topics.iter().all(|topic| topic.topic_id != Uuid(0));
            let version = if has_ids { VERSION_WITH_IDS } else { VERSION_WITH_NAMES };
            // A dead connection must leave time for a new one.
            let patience = cluster.config().timeout() / 2 + self.options.wait_max;
            let connect = cluster.lend_session(address);
            let leader = address.clone();
            let sent_at = Instant::now();
            self.flight_count += 1;
            let number = self.flight_count;
            call_in_background(self.answer_sender.clone(), move || {
                let result = connect().and_then(|mut session| {
                    session.set_patience(patience);
                    let response = session.call(version, &request)?;
                    check(response.error_code, None, Subject::Cluster)?;
                    Ok((session, response))
                });
                Answer { flight_number: number, waited: sent_at.elapsed().min(patience), leader, result }
            })?;
            let check_at = sent_at + self.options.wait_max + SILENCE_CHECK_INTERVAL;
            self.in_flight.insert(address.clone(), Flight { number, indexes, check_at });
        }
        Ok(())
    }

    fn request(&self, indexes: &[usize]) -> FetchRequest {
        let sources: Vec<&Source> = indexes.iter().map(|index| &self.sources[*index]).collect();
        let partition = |source: &&Source| FetchPartition {
            partition: source.cursor.partition,
            current_leader_epoch: source.leader().map_or(-1, |leader| leader.epoch),
            fetch_offset: source.cursor.next,
            partition_max_bytes: self.options.partition_bytes_max,
            ..Default::default()
        };
        let topics = sources.chunk_by(|a, b| a.cursor.topic == b.cursor.topic).map(|run| FetchTopic {
            topic: (*run[0].cursor.topic).into(),
            topic_id: run[0].topic_id(),
            partitions: run.iter().map(partition).collect(),
            ..Default::default()
        });
        FetchRequest {
            max_wait_ms: self.options.wait_max.as_millis().try_into().unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: self.options.response_bytes_max,
            isolation_level: i8::from(self.options.read_committed),
            topics: topics.collect(),
            ..Default::default()
        }
    }

    fn accept(&mut self, cluster: &mut Cluster, answer: Answer) -> Result<()> {
        let indexes = match self.in_flight.entry(answer.leader) {
            Entry::Occupied(flight) if flight.get().number == answer.flight_number => flight.remove().indexes,
            // The request was given up.
            _ => return Ok(()),
        };
        let timeout = cluster.config().timeout();
        let (session, response) = match answer.result {
            Ok(answered) => answered,
            Err(error) => {
                indexes.iter().for_each(|index| self.sources[*index].count_wait(answer.waited));
                return indexes.iter().try_for_each(|index| self.sources[*index].fail(error.clone(), timeout));
            }
        };
        cluster.keep(session);
        // A response has either the name or the id of each topic.
        let mut parts = SortedMap::new();
        for topic in &response.responses {
            parts.extend(topic.partitions.iter().map(|it| ((it.partition_index, topic.topic_id, &*topic.topic), it)));
        }
        // A broker may leave out or cut a partition if it throttles this client, or if others have filled the response.
        let may_omit = response.throttle_time_ms > 0 || parts.values().any(|part| has_batch(part));
        let size: usize = parts.values().flat_map(|part| &part.records).map(|batches| batches.len()).sum();
        let had_room = response.throttle_time_ms == 0 && size < self.options.response_bytes_max as usize / 2;
        let mut out_of_range = Vec::new();
        for index in indexes {
            let source = &mut self.sources[index];
            let cursor = source.cursor.clone();
            let keys = [(cursor.partition, source.topic_id(), ""), (cursor.partition, Uuid(0), &cursor.topic)];
            let Some(part) = keys.iter().find_map(|key| parts.get(key)).filter(|part| !is_cut(part)) else {
                if !may_omit {
                    let text = format!("the broker's responses leave out or cut {}", cursor.subject());
                    let error = ClientError::new(ErrorKind::Protocol, text).with_advice("look at the broker's log");
                    source.fail(error.retriable(true), timeout)?;
                }
                continue;
            };
            match check(part.error_code, None, cursor.subject()) {
                Ok(()) => self.keep_records(index, part, had_room),
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                    source.fail(error.retriable(true), timeout)?;
                    out_of_range.push(index);
                }
                Err(error) => source.fail(error, timeout)?,
            }
        }
        if out_of_range.is_empty() { Ok(()) } else { self.move_into_range(cluster, &out_of_range) }
    }

    fn keep_records(&mut self, index: usize, part: &PartitionData, had_room: bool) {
        let source = &mut self.sources[index];
        source.succeed();
        let read_committed = self.options.read_committed;
        let end = if read_committed { part.last_stable_offset } else { part.high_watermark };
        source.cursor.end = Some(end);
        source.set_stalled(had_room && source.cursor.next < end && !has_batch(part));
        let Some(batches) = part.records.clone().filter(|batches| !batches.is_empty()) else { return };
        source.served_at = Some(Instant::now());
        let aborted = part.aborted_transactions.clone().filter(|_| read_committed).unwrap_or_default();
        self.fetched.push_back((index, Fetched::new(batches, aborted, self.options.batch_bytes_max)));
    }

    fn move_into_range(&mut self, cluster: &mut Cluster, indexes: &[usize]) -> Result<()> {
        let partitions: Vec<_> = indexes.iter().map(|index| self.sources[*index].cursor.topic_partition()).collect();
        let starts = partition_offsets(cluster, &partitions, OffsetSpec::Start)?;
        let ends = partition_offsets(cluster, &partitions, OffsetSpec::End)?;
        for (index, partition) in indexes.iter().zip(partitions) {
            let cursor = &mut self.sources[*index].cursor;
            let to = cursor.next.min(ends[&partition]).max(starts[&partition]);
            if to < cursor.next {
                // The log was cut, so it may never reach `until` again.
                cursor.until = cursor.until.map(|until| until.min(to));
            }
            if to != cursor.next {
                self.jumps.push(Jump { partition, from: cursor.next, to });
                self.lookup_at = Instant::now();
                cursor.next = to;
            }
        }
        Ok(())
    }
}

/// A damaged batch counts too, because `take` reports it.
fn has_batch(part: &PartitionData) -> bool {
    part.records.as_ref().is_some_and(|batches| Batches::new(batches).next().is_some())
}

/// Whether it has only the beginning of a batch.
fn is_cut(part: &PartitionData) -> bool {
    part.records.as_ref().is_some_and(|batches| !batches.is_empty()) && !has_batch(part)
}

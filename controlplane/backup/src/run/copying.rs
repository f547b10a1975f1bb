//! Copies the logs up to given ends.

use super::chain::Chain;
use super::fetching::{Backlog, Fetched};
use super::group_offsets::{forget_offsets, take_commits};
use super::metrics::Metrics;
use super::renewal::series_of;
use super::sources::{Obstacles, Source};
use super::topics::{partition_of, replace_copy};
use crate::error::{BackupError, Result};
use crate::format::finding::FindingKind;
use crate::format::log::{Ended, Log};
use crate::format::pack::Chunk;
use crate::format::point::Point;
use crate::now_ms;
use crate::pace::Pace;
use base::{SortedMap, SortedSet};
use batch::{BatchView, Batches, EndTransaction};
use bytes::Bytes;
use client::{ClientError, ClientResult, Cluster, ErrorKind};
use std::fmt::Display;
use std::time::Instant;
use terminal::Progress;
use wire::ErrorCode;

/// Before Kafka 4.0, compaction may remove the last batches of a log. The copy of a compacted log therefore ends after
/// this number of empty responses in a row.
const EMPTY_RESPONSES_MAX: u32 = 4;

pub(super) struct Copying<'a, 's> {
    pub chain: &'a mut Chain<'s>,
    pub sources: &'a [Source],
    /// For each source, the offset before which a commit is settled at once.
    pub horizons: &'a [i64],
    /// For each source, the offset up to which it is read.
    pub ends: &'a [i64],
    pub outcome: &'a mut Outcome,
}

#[derive(Default)]
pub(super) struct Outcome {
    pub has_advanced: bool,
    /// The partitions that have ended the attempt.
    pub obstacles: Obstacles,
    /// A topic in which compaction has removed something from what was read. It may have done so for a later record.
    pub compacted_topic: Option<String>,
    pub is_offsets_topic_denied: bool,
}

/// What a response has done for a source.
enum Served {
    /// The source has got further.
    Well,
    /// Its log has no more batches, although it has more offsets.
    Ended,
    /// It has to be among the first in the next request.
    Not,
}

/// What is known about the sources between two responses, by their indexes.
#[derive(Default)]
struct Reading {
    /// These are read from their last batch on. If that is another one now, the log has begun again.
    unconfirmed: SortedSet<usize>,
    empty_responses: SortedMap<usize, u32>,
}

/// The batches of a response that were checked.
struct Checked<'a> {
    batches: Vec<(BatchView<'a>, Option<EndTransaction>)>,
    /// Some offsets have no record.
    has_holes: bool,
}

/// The round has to begin again. If that goes on for too long, this is its error.
pub(super) fn again(reason: String) -> ClientError {
    ClientError::new(ErrorKind::Refused, reason).retriable(true)
}

impl Copying<'_, '_> {
    pub fn run(mut self, cluster: &mut Cluster, pace: &mut Pace, metrics: &Metrics) -> Result<()> {
        let sources = self.sources;
        let mut backlog = Backlog::default();
        let mut reading = Reading::default();
        let mut total = 0;
        for (index, source) in sources.iter().enumerate() {
            let left = self.left(index);
            total += left;
            // A log without new records is confirmed only once, so that an idle cluster is not read again and again.
            if source.log(&mut self.chain.point).last.is_some() && (left > 0 || self.chain.is_new) {
                reading.unconfirmed.insert(index);
            }
            if left > 0 || reading.unconfirmed.contains(&index) {
                backlog.push_back(sources, index);
            }
        }
        let progress = Progress::counting("Copying records");
        progress.set(0, total);
        let mut advanced_at = Instant::now();
        while !backlog.is_empty() {
            let offset_of = |index: usize| {
                sources[index].log(&mut self.chain.point).end - i64::from(reading.unconfirmed.contains(&index))
            };
            let fetched = backlog.fetch(cluster, sources, offset_of, pace.step_bytes())?;
            let received = fetched.iter().flat_map(|it| &it.batches).map(Bytes::len).sum();
            let mut unserved = Vec::new();
            let mut failure = None;
            // After a failure, a log may no longer be where the response begins. So only its errors count.
            for fetched in fetched {
                let source = fetched.source;
                if failure.is_some() && fetched.batches.is_ok() {
                    continue;
                }
                let before = self.left(source);
                match self.serve(fetched, &mut reading, metrics) {
                    Err(error) => failure = failure.or(Some(error)),
                    Ok(Served::Ended) => {}
                    Ok(Served::Not) => unserved.push(source),
                    Ok(Served::Well) => {
                        progress.advance(before - self.left(source));
                        advanced_at = Instant::now();
                        if self.left(source) > 0 {
                            backlog.push_back(sources, source);
                        }
                    }
                }
            }
            let waiting_began = Instant::now();
            self.chain.hold(received)?;
            pace.spend(received);
            advanced_at += waiting_began.elapsed();
            failure.map_or(Ok(()), Err)?;
            if advanced_at.elapsed() > cluster.config().timeout() {
                self.fail_stalled(&unserved)?;
            }
            unserved.into_iter().rev().for_each(|source| backlog.push_front(sources, source));
        }
        Ok(())
    }

    fn serve(&mut self, fetched: Fetched, reading: &mut Reading, metrics: &Metrics) -> Result<Served> {
        let Fetched { source, batches, had_room } = fetched;
        let is_unconfirmed = reading.unconfirmed.remove(&source);
        let batches = match batches {
            // The last batch may be gone or unreadable. If the error is about more than that, the next fetch has it too.
            Err(error) if is_unconfirmed && !is_of_another_leader(&error) => {
                return Ok(Served::Well);
            }
            batches => batches.map_err(|error| self.explain(source, error))?,
        };
        let is_confirmed = is_unconfirmed && self.confirm(source, &batches)?;
        let before = self.left(source);
        metrics.count_bytes(self.take(source, &batches)?);
        if is_confirmed || self.left(source) < before {
            reading.empty_responses.remove(&source);
            return Ok(Served::Well);
        }
        let empty = reading.empty_responses.entry(source).or_default();
        *empty += u32::from(had_room);
        if *empty < EMPTY_RESPONSES_MAX {
            reading.unconfirmed.extend(is_unconfirmed.then_some(source));
            return Ok(Served::Not);
        }
        if is_unconfirmed {
            *empty = 0;
            return Ok(Served::Well);
        }
        Ok(if self.accepts_empty_end(source) { Served::Ended } else { Served::Not })
    }

    /// Compares the first batch of a response with the last one that was read. Returns false if there is none.
    fn confirm(&mut self, index: usize, bytes: &[u8]) -> ClientResult<bool> {
        let source = &self.sources[index];
        let is_compacted = self.is_compacted(index);
        let log = source.log(&mut self.chain.point);
        let mut batches = Batches::new(bytes).map_while(Result::ok);
        let reaches_end = |batch: &BatchView<'_>| {
            batch.base_offset().0.checked_add(i64::from(batch.last_offset_delta()) + 1) >= Some(log.end)
        };
        let Some(batch) = batches.find(reaches_end) else { return Ok(false) };
        if !log.differs(&batch, is_compacted) {
            return Ok(true);
        }
        let event = format!("has other records before offset {} than it had", log.end);
        source.on_divergence(&mut self.chain.point, &event);
        self.outcome.has_advanced = true;
        Err(again(format!("{} keeps changing its records", source.name.subject())))
    }

    fn fail_stalled(&mut self, stalled: &[usize]) -> ClientResult<()> {
        let mut outcome = Ok(());
        for index in stalled {
            let text = format!("the leader of {} sends no records; see its log", self.sources[*index].name.subject());
            outcome = outcome.and(Err(self.blame(*index, ClientError::new(ErrorKind::Refused, text))));
        }
        outcome
    }

    fn left(&mut self, index: usize) -> u64 {
        (self.ends[index] - self.sources[index].log(&mut self.chain.point).end).max(0) as u64
    }

    fn is_compacted(&self, index: usize) -> bool {
        let source = &self.sources[index];
        source.has_group_offsets() || self.chain.point.topics[&source.name.topic].is_compacted()
    }

    /// Whether a log may end without a batch. A tiered one also sends none while its store is down.
    fn accepts_empty_end(&mut self, index: usize) -> bool {
        let source = &self.sources[index];
        let topic = self.chain.point.topics.get(&source.name.topic);
        if !self.is_compacted(index) || topic.and_then(|it| it.setting("remote.storage.enable")) == Some("true") {
            return false;
        }
        let text = format!(
            "{} has no batch at its last {} offsets, so its copy ends before them",
            source.name.subject(),
            self.left(index)
        );
        self.chain.point.findings.add(FindingKind::Compacted, text);
        true
    }

    fn explain(&mut self, index: usize, error: ClientError) -> ClientError {
        let error = match error.kind() {
            ErrorKind::Denied if self.sources[index].has_group_offsets() => {
                self.outcome.is_offsets_topic_denied = true;
                return error.retriable(true);
            }
            ErrorKind::Denied => error.with_advice("or leave the topic out with --exclude"),
            // The start of the log has moved, and the next attempt reports that.
            _ if error.code() == Some(ErrorCode::OffsetOutOfRange) => again(format!(
                "the records of {} are deleted faster than they are copied; raise its retention or --rate, or leave its \
                 topic out with --exclude",
                self.sources[index].name.subject()
            )),
            _ => error,
        };
        self.blame(index, error)
    }

    fn blame(&mut self, index: usize, error: ClientError) -> ClientError {
        self.outcome.obstacles.insert(self.sources[index].name.clone(), error.clone());
        error
    }

    /// Takes what a response has before the end of a source. Returns the bytes that go into the backup.
    fn take(&mut self, index: usize, bytes: &Bytes) -> Result<usize> {
        let source = &self.sources[index];
        let from = source.log(&mut self.chain.point).end;
        let checked = check_batches(bytes, from, self.ends[index]);
        let checked = checked.map_err(|error| self.blame(index, unreadable(source, from, &error)))?;
        let Some(((first, _), (last, _))) = checked.batches.first().zip(checked.batches.last()) else { return Ok(0) };
        if checked.has_holes && self.is_compacted(index) {
            self.on_compaction(source)?;
        }
        self.outcome.has_advanced = true;
        if source.has_group_offsets() {
            return self.take_group_offsets(index, &checked).map(|()| 0).map_err(BackupError::from);
        }
        let Point { topics, settled, .. } = &mut self.chain.point;
        let topic = topics.get_mut(&source.name.topic).expect("the point follows the topics");
        if topic.partitions[source.name.partition as usize].marks.first_pack().is_none() {
            topic.partitions[source.name.partition as usize].series = series_of(topic);
        }
        let partition = &mut topic.partitions[source.name.partition as usize];
        if partition.first_bytes.is_none() {
            partition.began_ms.get_or_insert_with(now_ms);
        }
        for (batch, marker) in &checked.batches {
            if let Some(Ended::Aborted(aborted)) = partition.log.pass(batch, *marker, self.horizons[index], settled) {
                partition.aborted.push(aborted);
            }
        }
        let skipped = first.bytes().as_ptr().addr() - bytes.as_ptr().addr();
        let length = checked.batches.iter().map(|(batch, _)| batch.size()).sum();
        let batches = bytes.slice(skipped..skipped + length);
        let chunk = Chunk { copy: partition.copy, offsets: from..last.next_offset().0, batches };
        let series = partition.series.clone();
        let pack = self.chain.add(&series, chunk);
        partition_of(&mut self.chain.point, &source.name).marks.add(from, pack, length as u64);
        Ok(length)
    }

    fn take_group_offsets(&mut self, index: usize, checked: &Checked<'_>) -> ClientResult<()> {
        let source = &self.sources[index];
        let Point { offsets_topic, settled, groups, .. } = &mut self.chain.point;
        let log: &mut Log =
            &mut offsets_topic.as_mut().expect("the point follows it").logs[source.name.partition as usize];
        for (batch, marker) in &checked.batches {
            if let Some(Ended::Committed(part)) = log.pass(batch, *marker, self.horizons[index], settled) {
                part.commits.into_iter().for_each(|commit| groups.commit(commit));
            }
            if let Err(error) = take_commits(batch, log, groups) {
                forget_offsets(&mut self.chain.point);
                return Err(self.blame(index, unreadable(source, batch.base_offset().0, &error)));
            }
        }
        Ok(())
    }

    /// The cleaner also removes tombstones and markers, some time after they were written. A copy that has missed one
    /// would bring a deleted key back, or misjudge a transaction.
    fn on_compaction(&mut self, source: &Source) -> ClientResult<()> {
        let opened_ms = self.chain.opened_ms;
        let point = &mut self.chain.point;
        self.outcome.compacted_topic = Some(source.name.topic.clone());
        if source.has_group_offsets() {
            if point.offsets_topic.as_ref().is_some_and(|topic| topic.first_reader == Some(point.run)) {
                return Ok(());
            }
            forget_offsets(point);
        } else {
            let grace = point.topics[&source.name.topic].setting("delete.retention.ms").and_then(|ms| ms.parse().ok());
            let point_time_ms = point.time_ms;
            let partition = partition_of(point, &source.name);
            let is_complete = partition.first_bytes.is_some();
            let complete_ms = is_complete.then_some(partition.read_ms.unwrap_or(point_time_ms));
            let Some(read_ms) = partition.began_ms.or(complete_ms) else { return Ok(()) };
            if now_ms().saturating_sub(read_ms) < grace.unwrap_or(0) {
                return Ok(());
            }
            if !is_complete && read_ms >= opened_ms {
                // Another copy would take as long.
                let text = format!(
                    "copying the topic {} has taken longer than its delete.retention.ms, so the copy may have deleted \
                     keys or aborted records; raise that setting, and run the backup with --full",
                    source.name.topic
                );
                point.findings.add(FindingKind::Compacted, text);
                return Ok(());
            }
            let event = "was compacted while the backup lagged by more than its delete.retention.ms";
            replace_copy(point, &source.name, FindingKind::Compacted, event);
        }
        self.outcome.has_advanced = true;
        Err(again(format!("{} is compacted faster than it is copied", source.name.subject())))
    }
}

/// Checks the batches that a log needs to get from `from` to `end`. A broker may begin with earlier ones.
fn check_batches(bytes: &[u8], from: i64, end: i64) -> Result<Checked<'_>, Box<dyn std::error::Error>> {
    let mut checked = Checked { batches: Vec::new(), has_holes: false };
    let mut next = from;
    for batch in Batches::new(bytes) {
        if next >= end {
            break;
        }
        let batch = batch?;
        batch.check()?;
        let base = batch.base_offset().0;
        if base < 0 || base > i64::MAX - 1 - i64::from(batch.last_offset_delta()) {
            return Err("the offsets of a batch are out of range".into());
        }
        match checked.batches.is_empty() {
            true if batch.next_offset().0 <= from => continue,
            false if base < next => return Err("the offsets of two batches overlap".into()),
            _ => {}
        }
        checked.has_holes |= base > next || batch.records_count() <= batch.last_offset_delta();
        next = batch.next_offset().0;
        let is_marker = batch.is_control() && batch.records_count() > 0;
        checked.batches.push((batch, if is_marker { EndTransaction::from_batch(&batch)? } else { None }));
    }
    Ok(checked)
}

fn is_of_another_leader(error: &ClientError) -> bool {
    use ErrorCode::{FencedLeaderEpoch, NotLeaderOrFollower, UnknownLeaderEpoch};
    matches!(error.code(), Some(NotLeaderOrFollower | FencedLeaderEpoch | UnknownLeaderEpoch))
}

fn unreadable(source: &Source, offset: i64, error: &dyn Display) -> ClientError {
    let text = format!("{} cannot be read from offset {offset} on: {error}", source.name.subject());
    ClientError::new(ErrorKind::Protocol, text).with_advice("repair the log, or leave its topic out with --exclude")
}

//! Writes the packs and the points of a backup. Each point follows from the one before it, and a number can be written
//! only once. So of two runs that begin with the same point, one fails.

use super::losses::{NeededPacks, on_lost_pack};
use crate::error::{BackupError, Result};
use crate::format::encoding::{Base, Encoded, encode_point};
use crate::format::finding::FindingKind;
use crate::format::keys::{LABEL, RunId, point_key};
use crate::format::pack::{Chunk, decode_pack, encode_pack, join_chunks};
use crate::format::point::Point;
use crate::format::series::{Merge, Series};
use crate::now_ms;
use crate::points::Points;
use crate::store::{Store, Writing};
use base::{SortedMap, SortedSet};
use bytes::Bytes;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The open packs are written when their responses take so much memory.
const OPEN_BYTES_MAX: usize = 16 << 20;
/// So many such sets of packs are on their way to the store.
const FLUSHES_MAX: usize = 3;
/// An interrupted run loses the work of at most about this time.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);
const LABEL_TEXT: &str = "This is a backup of Pollux or Apache Kafka. `pollux backup list` shows what it holds.\n\
                          Each restore point needs many of these objects, so delete none of them by hand.\n";

pub(super) struct Chain<'a> {
    store: &'a Store,
    /// The next point, as far as it is known.
    pub point: Point,
    /// That of the last point.
    base: Option<Base>,
    /// The chunks of the next pack of each series.
    open: SortedMap<String, Vec<Chunk>>,
    open_bytes: usize,
    flushes: VecDeque<Vec<Writing>>,
    /// The objects that were written after the last attempt to write a point. No point can name them.
    unnamed: Vec<String>,
    saved_at: Instant,
    /// What is older than this time was copied by an earlier run.
    pub opened_ms: i64,
    /// It has written no restore point yet.
    pub is_new: bool,
}

impl<'a> Chain<'a> {
    /// Goes on after the newest point, and without the packs that the store has lost.
    pub fn open(store: &'a Store) -> Result<Chain<'a>> {
        ensure_exclusive_writes(store)?;
        let points = Points::list(store)?;
        let mut readable = points.numbers.iter().rev().map(|number| points.read_with_base(*number));
        let last = readable.find(|read| !matches!(read, Err(BackupError::Damaged { .. })));
        let (mut point, base) = last.transpose()?.unwrap_or_default();
        let newest = points.numbers.last().copied().unwrap_or(0);
        let is_damaged = point.number != newest;
        let run = getrandom::u64().map_err(|error| BackupError::Refused(format!("no random numbers: {error}")))?;
        point.run = RunId(run);
        begin_next(&mut point);
        point.number = newest + 1;
        if is_damaged {
            let text = format!("the point {newest} is damaged, so the backup has copied again what only that one had");
            point.findings.add(FindingKind::Damaged, text);
        }
        point.former_topics.retain(|former| points.numbers.first() <= Some(&former.point));
        for key in NeededPacks::of(&point).find_missing(store)? {
            on_lost_pack(&mut point, &key, "it is missing");
        }
        let saved_at = Instant::now();
        Ok(Chain {
            store,
            point,
            base,
            open: SortedMap::new(),
            open_bytes: 0,
            flushes: VecDeque::new(),
            unnamed: Vec::new(),
            saved_at,
            opened_ms: now_ms(),
            is_new: true,
        })
    }

    /// Returns the position of the pack that the chunk goes into.
    pub fn add(&mut self, series: &str, chunk: Chunk) -> u64 {
        self.point.new_bytes += chunk.batches.len() as u64;
        self.open.entry(series.to_owned()).or_default().push(chunk);
        self.point.series.get(series).map_or(0, Series::next_position)
    }

    /// Counts the responses that the open chunks lie in. Call it only when the point knows of all those chunks.
    pub fn hold(&mut self, bytes: usize) -> Result<()> {
        self.open_bytes += bytes;
        if self.saved_at.elapsed() >= PROGRESS_INTERVAL {
            return self.save();
        }
        if self.open_bytes >= OPEN_BYTES_MAX { self.flush(FLUSHES_MAX) } else { Ok(()) }
    }

    /// Restarts the time until the next saving, so that a short round writes only its restore point.
    pub fn begin_round(&mut self) {
        self.saved_at = Instant::now();
    }

    /// Writes all open packs. A merge may then find a damaged one, and mark its partitions.
    pub fn finish_packs(&mut self) -> Result<()> {
        self.flush(0)
    }

    /// Writes a restore point. `inspect` sees it as it is stored.
    pub fn conclude<T>(&mut self, time_ms: i64, inspect: impl FnOnce(&Point) -> T) -> Result<T> {
        self.point.whole = Some(self.point.number);
        self.point.time_ms = time_ms;
        self.write_point()?;
        self.is_new = false;
        let inspected = inspect(&self.point);
        begin_next(&mut self.point);
        Ok(inspected)
    }

    /// After a failure of the cluster, it saves the progress. After any other, it deletes the objects that no point names.
    pub fn give_up(mut self, cause: &BackupError) -> Result<()> {
        let has_progress = !self.open.is_empty() || !self.unnamed.is_empty();
        if has_progress && matches!(cause, BackupError::Cluster(_)) && self.save().is_ok() {
            return Ok(());
        }
        for writing in self.flushes.drain(..).flatten() {
            let _deleted_anyway = self.store.finish_writing(writing);
        }
        self.store.delete(&self.unnamed)
    }

    fn save(&mut self) -> Result<()> {
        self.write_point()?;
        begin_next(&mut self.point);
        Ok(())
    }

    /// Starts to write the open packs, and waits until only so many sets of them are under way.
    fn flush(&mut self, under_way: usize) -> Result<()> {
        let size = |chunks: &[Chunk]| chunks.iter().map(|chunk| chunk.batches.len() as u64).sum::<u64>();
        let open = std::mem::take(&mut self.open);
        for (name, chunks) in &open {
            while let Some(merge) = self.point.series.entry(name.clone()).or_default().due_merge(size(chunks)) {
                self.merge(name, &merge)?;
            }
        }
        let mut writings = Vec::new();
        for (name, chunks) in open {
            let series = self.point.series.get_mut(&name).expect("it was added above");
            let position = series.add_pack(self.point.run, size(&chunks));
            writings.push(self.start_pack(&name, position, chunks));
        }
        self.open_bytes = 0;
        self.flushes.push_back(writings);
        self.wait_for_flushes(under_way)
    }

    fn wait_for_flushes(&mut self, under_way: usize) -> Result<()> {
        while self.flushes.len() > under_way {
            match self.flushes[0].pop() {
                Some(writing) => self.store.finish_writing(writing)?,
                None => _ = self.flushes.pop_front(),
            }
        }
        Ok(())
    }

    fn start_pack(&mut self, series: &str, position: u64, chunks: Vec<Chunk>) -> Writing {
        let key = self.point.pack_key(series, position).expect("the series has got the pack");
        self.unnamed.push(key.clone());
        let pieces = encode_pack(&key, chunks);
        self.store.start_writing(key, pieces)
    }

    /// Writes the chunks of small packs as one pack. The small ones stay in the store for the earlier points.
    fn merge(&mut self, series: &str, merge: &Merge) -> Result<()> {
        self.wait_for_flushes(0)?;
        let keys = merge.positions.clone().filter_map(|position| self.point.pack_key(series, position));
        let readings: Vec<_> = keys.map(|key| self.store.start_reading(&key, None)).collect();
        let mut chunks = Vec::new();
        for reading in readings {
            let key = reading.key.clone();
            match self.store.finish_reading(reading).and_then(|bytes| decode_pack(&key, &bytes)) {
                Ok(read) => chunks.extend(read),
                Err(BackupError::Damaged { reason, .. }) => on_lost_pack(&mut self.point, &key, &reason),
                Err(error) => return Err(error),
            }
        }
        let copies: SortedSet<u64> = self.point.copies().map(|partition| partition.copy).collect();
        chunks.retain(|chunk| copies.contains(&chunk.copy));
        self.point.series.get_mut(series).expect("it has packs").merge(merge, self.point.run);
        self.point.for_each_copy(series, |copy| copy.marks.move_packs(|position| merge.moved(position)));
        let writing = self.start_pack(series, merge.positions.start, join_chunks(chunks));
        self.store.finish_writing(writing)
    }

    /// Returns the object of the point. Its base is in the store then.
    fn encode(&mut self) -> Result<Bytes> {
        let base = match self.base.take() {
            Some(base) if self.store.exists(&base.name.key())? => Some(base),
            _ => None,
        };
        let Encoded { point, base, new_base } = encode_point(&self.point, base)?;
        if let Some((base, object)) = base.as_ref().zip(new_base) {
            self.unnamed.push(base.name.key());
            self.store.finish_writing(self.store.start_writing(base.name.key(), vec![object]))?;
        }
        self.base = base;
        Ok(point)
    }

    fn write_point(&mut self) -> Result<()> {
        self.flush(0)?;
        for (name, first) in self.point.first_packs() {
            self.point.series.get_mut(&name).expect("it is one of the series").trim(first);
        }
        let bytes = self.encode()?;
        // The retention deletes points in their order. While the last one exists, it has not freed the next number.
        let is_next = match self.point.number - 1 {
            0 => Points::list(self.store)?.numbers.is_empty(),
            last => self.store.exists(&point_key(last))?,
        };
        let key = point_key(self.point.number);
        let objects = std::mem::take(&mut self.unnamed);
        if !is_next || !(self.store.write_new(&key, &bytes)? || self.store.read(&key, None)? == bytes) {
            self.unnamed = objects;
            return Err(BackupError::Refused(format!(
                "another run has changed {} meanwhile, and this one has left it intact; let only one run write there",
                self.store.location
            )));
        }
        self.saved_at = Instant::now();
        Ok(())
    }
}

/// Turns a stored point into the beginning of the next.
fn begin_next(point: &mut Point) {
    if point.is_whole() {
        point.new_bytes = 0;
        point.findings = Default::default();
    }
    point.number += 1;
}

/// Some stores ignore the condition of a write. Two runs could then replace each other's points.
fn ensure_exclusive_writes(store: &Store) -> Result<()> {
    let label = Bytes::from_static(LABEL_TEXT.as_bytes());
    let is_new = !store.exists(LABEL)?;
    if is_new {
        store.write_new(LABEL, &label)?;
    }
    // A full store may fail the test, and must still get to its retention.
    match store.write_new(LABEL, &label) {
        Ok(true) => Err(BackupError::Refused(format!(
            "{} overwrites an object although the request forbids it; use a store with conditional writes \
             (If-None-Match), or a directory",
            store.location
        ))),
        Err(error) if is_new => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;

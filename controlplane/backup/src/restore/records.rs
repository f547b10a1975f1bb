//! Reads the batches of the restored topics from the backup, and hands them to their leaders.

use super::appender::{Appender, PIECE_BYTES, Piece};
use super::batches::{Dropped, append_anonymous};
use super::report::Gap;
use super::topics::TopicPlan;
use crate::error::{BackupError, Result};
use crate::format::keys::point_key;
use crate::format::pack::Chunk;
use crate::format::point::{Partition, Point};
use crate::pace::Pace;
use crate::scan::{AtGap, Cursor, scan_with};
use crate::store::Store;
use admin_client::trim_partitions;
use base::{Offset, SortedMap};
use batch::Batches;
use batch::restore::empty_batch_at;
use client::{ClientError, Cluster, ErrorKind, OffsetSpec, TopicPartition, partition_offsets};
use terminal::{Progress, note};

/// A partition that is being filled.
struct Filling {
    /// The end of its log when all pieces so far are appended.
    end: i64,
    /// The backup was read up to this offset.
    read: i64,
    dropped: Dropped,
}

/// Returns the gaps that this run has passed.
pub(super) fn restore_records(
    cluster: &mut Cluster,
    store: &Store,
    point: &Point,
    topics: &[&TopicPlan<'_>],
    at_gap: AtGap,
    pace: &mut Pace,
) -> Result<Vec<Gap>> {
    let mut names = Vec::new();
    let mut partitions: Vec<&Partition> = Vec::new();
    for topic in topics {
        names
            .extend((0..topic.stored.partitions.len()).map(|index| TopicPartition::new(&topic.new.name, index as i32)));
        partitions.extend(&topic.stored.partitions);
    }
    let ends = partition_offsets(cluster, &names, OffsetSpec::End)?;
    let mut fillings: Vec<Filling> =
        names.iter().zip(&partitions).map(|(name, it)| Filling::new(it, ends[name])).collect();
    let total = partitions.iter().zip(&fillings).map(|(it, filling)| it.marks.bytes_from(filling.read)).sum();
    let mut gaps = Vec::new();
    let progress = Progress::bytes("Restoring records");
    progress.set(0, total);
    let mut appender = Appender::new(cluster, &names)?;
    for indexes in passes(&partitions) {
        let cursor = |index: &usize| Cursor { partition: partitions[*index], next: fillings[*index].read };
        let mut cursors: Vec<Cursor<'_>> = indexes.iter().map(cursor).collect();
        // A damaged pack may hold only other topics. The cursors tell that at the end.
        let damages = scan_with(store, point, &mut cursors, at_gap, &mut |cursor, chunk| {
            let index = indexes[cursor];
            gaps.extend(fillings[index].gap_before(chunk.offsets.start, &names[index]));
            let pieces = fillings[index].cut(index, &chunk, partitions[index].start);
            let pieces = pieces.ok_or_else(|| incomplete(point, &names[index], chunk.offsets.start))?;
            pieces.into_iter().try_for_each(|piece| appender.push(piece))?;
            progress.advance(chunk.batches.len() as u64);
            pace.spend(chunk.batches.len());
            Ok(())
        })?;
        let stopped = indexes.iter().zip(&cursors).find(|(_, cursor)| !cursor.is_done());
        if let Some((index, cursor)) = stopped.filter(|_| at_gap == AtGap::Stop) {
            return Err(damages.into_iter().next().unwrap_or_else(|| incomplete(point, &names[*index], cursor.next)));
        }
    }
    for (index, (partition, filling)) in partitions.iter().zip(&fillings).enumerate() {
        gaps.extend(filling.gap_before(partition.log.end, &names[index]));
        // The last batches were dropped or lost, or the log is empty and does not start at 0.
        if filling.end < partition.log.end {
            let batches = empty_batch_at(Offset(partition.log.end - 1)).to_vec().into();
            appender.push(Piece { partition: index, offsets: filling.end..partition.log.end, batches })?;
        }
    }
    appender.finish()?;
    set_starts_and_check_ends(cluster, &names, &partitions)?;
    Ok(gaps)
}

/// A scan reads each partition of the backup once. One that is restored under two names needs a second scan.
fn passes(partitions: &[&Partition]) -> Vec<Vec<usize>> {
    let mut seen: SortedMap<u64, usize> = SortedMap::new();
    let mut passes: Vec<Vec<usize>> = Vec::new();
    for (index, partition) in partitions.iter().enumerate() {
        let pass = seen.entry(partition.copy).or_default();
        passes.resize(passes.len().max(*pass + 1), Vec::new());
        passes[*pass].push(index);
        *pass += 1;
    }
    passes
}

impl Filling {
    fn new(partition: &Partition, end: i64) -> Filling {
        Filling { end, read: end.max(partition.start), dropped: Dropped::of(partition) }
    }

    /// Warns at once, because a run that goes on after an interruption cannot see the gap again.
    fn gap_before(&self, offset: i64, name: &TopicPartition) -> Option<Gap> {
        (self.read < offset)
            .then(|| Gap { topic: name.topic.clone(), partition: name.partition, start: self.read, end: offset })
            .inspect(|gap| note(&format!("warning: {}", gap.sentence())))
    }

    /// The pieces for what the log still lacks of a chunk. `None` if the chunk is no run of batches.
    fn cut(&mut self, partition: usize, chunk: &Chunk, start: i64) -> Option<Vec<Piece>> {
        self.read = chunk.offsets.end;
        let mut pieces = Vec::new();
        let mut at = self.end;
        let mut out = Vec::new();
        let mut batches = Batches::new(&chunk.batches);
        while let Some(batch) = batches.next() {
            let batch = batch.ok()?;
            if batch.next_offset().0 <= self.end.max(start) || self.dropped.has(&batch) {
                continue;
            }
            if !out.is_empty() && out.len() + batch.size() > PIECE_BYTES {
                pieces.push(Piece { partition, offsets: at..self.end, batches: std::mem::take(&mut out).into() });
                at = self.end;
            }
            if out.is_empty() {
                out.reserve(PIECE_BYTES.min(batch.size() + batches.rest().len()));
            }
            append_anonymous(&batch, &mut out);
            self.end = batch.next_offset().0;
        }
        if !out.is_empty() {
            pieces.push(Piece { partition, offsets: at..self.end, batches: out.into() });
        }
        batches.rest().is_empty().then_some(pieces)
    }
}

fn incomplete(point: &Point, name: &TopicPartition, offset: i64) -> BackupError {
    let reason = format!("its packs lack the records of {} from offset {offset} on", name.subject());
    BackupError::damaged(&point_key(point.number), reason)
}

fn set_starts_and_check_ends(cluster: &mut Cluster, names: &[TopicPartition], partitions: &[&Partition]) -> Result<()> {
    let starts = names.iter().zip(partitions).filter(|(_, it)| it.start > 0).map(|(name, it)| (name.clone(), it.start));
    trim_partitions(cluster, &starts.collect()).into_values().try_for_each(|result| result.map(drop))?;
    Ok(cluster.retry(|cluster| {
        let ends = partition_offsets(cluster, names, OffsetSpec::End)?;
        match names.iter().zip(partitions).find(|(name, partition)| ends[name] != partition.log.end) {
            None => Ok(()),
            Some((name, partition)) => {
                let text = format!("{} ends at {} instead of {}", name.subject(), ends[name], partition.log.end);
                Err(ClientError::new(ErrorKind::Refused, text).retriable(true))
            }
        }
    })?)
}

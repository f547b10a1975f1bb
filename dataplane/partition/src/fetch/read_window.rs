//! ReadWindow: reads more bytes of an answer, while the client takes what it was sent.

use crate::effects::Context;
use crate::fetch::stored_ranges::{RangeSource, log_place_of, remote_source_of, source_of};
use crate::partition_table::PartitionTable;
use crate::read::log_read::{LogRead, Progress};
use crate::refusals::{of_call, of_read};
use crate::remote::read_ahead::RemoteRange;
use arena::BufferRef;
use handoff::{FetchError, Outcome, PartitionError, ReadWindow, StoredRange, WindowRead};
use nvme_log::{LogSlot, Part, Relocated, Store};
use std::ops::Range;

#[derive(Debug)]
pub(crate) struct WindowRequest {
    command: ReadWindow,
    /// For each located piece, the bytes that belong to the answer, and the range that names them.
    cuts: Vec<(Range<usize>, StoredRange)>,
    /// What does not fit into the window.
    rest: Vec<StoredRange>,
    /// The remote bytes that the window waits for.
    asked: Option<Box<RemoteRange>>,
}

impl WindowRequest {
    pub(crate) fn new(command: ReadWindow) -> WindowRequest {
        WindowRequest { command, cuts: Vec::new(), rest: Vec::new(), asked: None }
    }

    /// Returns true when the read is done, and answers it then.
    pub(crate) fn advance(&mut self, context: &mut Context<'_>, table: &PartitionTable, read: &mut LogRead) -> bool {
        let Some(result) = self.read(context, table, read).transpose() else { return false };
        let request_id = self.command.request_id;
        context.effects.answer(request_id.core, Outcome::Window { request_id, result });
        true
    }

    fn read(&mut self, context: &mut Context<'_>, table: &PartitionTable, read: &mut LogRead) -> Progress<WindowRead> {
        if let Some(first) = self.command.ranges.first().and_then(remote_source_of) {
            return self.read_remote(context, read, first);
        }
        if read.is_to_locate() {
            if let Some(window) = read_from_memory(context, table, &mut self.command) {
                return Ok(Some(window));
            }
            self.command.pieces.clear();
            let located = read.count_locate().and_then(|()| self.locate(context, table, read));
            located.map_err(FetchError::Partition)?;
        }
        let Some((bytes, failure)) = read.take() else { return Ok(None) };
        if let (0, Some(error)) = (bytes.len(), failure) {
            return Err(of_read(error));
        }
        // The client asks again for what could not be read, and gets its error then.
        let unread = self.cuts.split_off(bytes.len()).into_iter().map(|(_, range)| range);
        let ReadWindow { ranges, pieces, .. } = &mut self.command;
        ranges.clear();
        ranges.extend(unread.chain(self.rest.drain(..)));
        let found = bytes.into_iter().zip(self.cuts.drain(..));
        pieces.extend(found.map(|(piece, (bytes, range))| (piece.slice(bytes).into_parcel(), range)));
        Ok(Some(take_lists(&mut self.command)))
    }

    /// Reads one piece of the first range, and asks for the pieces of the next windows.
    #[inline(never)]
    fn read_remote(
        &mut self,
        context: &mut Context<'_>,
        read: &mut LogRead,
        first: RemoteRange,
    ) -> Progress<WindowRead> {
        let ranges = &mut self.command.ranges;
        let bytes = if let Some(asked) = &self.asked {
            asked.bytes_of(read.take_tier_reply().expect("the reply continues the read")).map_err(of_call)?
        } else {
            let Context { now, effects, .. } = context;
            let wanted = first.first(self.command.bytes_max);
            let (piece, bytes) = effects.read_remote(*now, read.owner(), wanted);
            for next in [first.after(piece.length)].into_iter().chain(ranges[1..].iter().filter_map(remote_source_of)) {
                effects.read_remote_ahead(*now, next);
            }
            let Some(bytes) = bytes else {
                self.asked = Some(Box::new(piece));
                read.await_tier();
                return Ok(None);
            };
            bytes
        };
        let piece = ranges[0].first(bytes.len() as u32);
        ranges[0] = ranges[0].after(piece.length);
        ranges.retain(|range| range.length > 0);
        self.command.pieces.push((bytes.into_parcel(), piece));
        Ok(Some(take_lists(&mut self.command)))
    }

    /// Locates the first `bytes_max` bytes of the ranges, and begins to read them.
    fn locate(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        read: &mut LogRead,
    ) -> Result<(), PartitionError> {
        let mut parts = Vec::with_capacity(self.command.ranges.len());
        let mut cuts = Vec::with_capacity(self.command.ranges.len());
        let mut rest = Vec::new();
        let mut left = self.command.bytes_max;
        for range in &self.command.ranges {
            // After a range that is not read to its end, nothing may follow. Remote bytes get their own window.
            // So do those of a partition that has moved to another core.
            let is_elsewhere = || !parts.is_empty() && table.token(range.partition).is_none();
            if left == 0 || !rest.is_empty() || remote_source_of(range).is_some() || is_elsewhere() {
                rest.push(*range);
                continue;
            }
            let wanted = range.first(range.length.min(left));
            let log = log_of(context.store, table, range)?;
            let mut length = 0;
            let mut add = |(part, bytes): (Part, Range<usize>)| {
                let cut = wanted.after(length).first(bytes.len() as u32);
                length += cut.length;
                parts.push(part);
                cuts.push((bytes, cut));
            };
            match source_of(&wanted) {
                Some(RangeSource::Extent(stretch, skip)) => {
                    let stretch = context.store.stretch_in(log, stretch).ok_or(PartitionError::Storage)?;
                    add((Part::Device(stretch), skip..skip + wanted.length as usize));
                }
                Some(RangeSource::Log(place)) if place.cuts == context.store.partition(log).cuts() => {
                    match context.store.relocate(context.now, log, place.position, wanted.length as usize) {
                        Relocated::Found(found) => found.into_iter().for_each(add),
                        // The window ends before a range whose index has to be read.
                        Relocated::NeedsRead(_) if !parts.is_empty() => {}
                        Relocated::NeedsRead(plan) => {
                            read.read_index(context, plan);
                            return Ok(());
                        }
                        Relocated::Gone => return Err(PartitionError::Storage),
                    }
                }
                _ => return Err(PartitionError::Storage),
            }
            left -= length;
            if length < range.length {
                rest.push(range.after(length));
            }
        }
        (self.cuts, self.rest) = (cuts, rest);
        read.read_parts(context, parts);
        Ok(())
    }
}

/// Reads the window without an allocation. `None` if one of its bytes is not in memory. The ranges of the command are
/// then unchanged.
fn read_from_memory(context: &mut Context<'_>, table: &PartitionTable, command: &mut ReadWindow) -> Option<WindowRead> {
    let ReadWindow { ranges, pieces, bytes_max, .. } = command;
    let mut left = *bytes_max;
    for range in ranges.iter() {
        if left == 0 {
            break;
        }
        let mut wanted = range.first(range.length.min(left));
        left -= wanted.length;
        let place = log_place_of(&wanted)?;
        let log = log_of(context.store, table, range).ok()?;
        let length = wanted.length as usize;
        let take = |bytes: BufferRef| {
            let piece = wanted.first(bytes.len() as u32);
            wanted = wanted.after(piece.length);
            pieces.push((bytes.into_parcel(), piece));
        };
        let is_uncut = place.cuts == context.store.partition(log).cuts();
        if !is_uncut || !context.store.relocate_in_memory(context.now, log, place.position, length, take) {
            return None;
        }
    }
    let mut read = *bytes_max - left;
    ranges.retain_mut(|range| {
        let taken = range.length.min(read);
        read -= taken;
        *range = range.after(taken);
        range.length > 0
    });
    Some(take_lists(command))
}

/// The outcome has the lists of the command, so their memory returns to the core that has sent them.
fn take_lists(command: &mut ReadWindow) -> WindowRead {
    WindowRead { pieces: std::mem::take(&mut command.pieces), rest: std::mem::take(&mut command.ranges) }
}

fn log_of(store: &Store, table: &PartitionTable, range: &StoredRange) -> Result<LogSlot, PartitionError> {
    let replica = table.replica(range.partition).ok_or(PartitionError::Unknown)?;
    let is_readable = !replica.has_failed() && store.is_open(replica.log());
    if is_readable { Ok(replica.log()) } else { Err(PartitionError::Storage) }
}

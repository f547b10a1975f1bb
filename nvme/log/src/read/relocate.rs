//! Finds bytes of a log by their position, for a reader that has located them before.

use crate::api::{LogPart, LogPosition, LogSlot, Part, Relocated};
use crate::partition::layout::log_bytes::LogBytes;
use crate::read::locate::{SearchedLog, give_leases, note_located};
use crate::resources::Resources;
use arena::BufferRef;
use base::Monotonic;
use std::ops::Range;

/// Finds `len` bytes again, after a reader has let them go. If something has to be read to find the
/// last of them, returns the first ones. `expire`: when the new leases end.
pub fn relocate(
    slot: LogSlot,
    from: LogPosition,
    len: usize,
    expire: Monotonic,
    resources: &mut Resources,
) -> Relocated {
    note_located(slot, (from, len), expire, resources);
    let (part, from) = from.split();
    let found = find_bytes(slot, part, from..from + len as u64, resources);
    if let Relocated::Found(parts) = &found {
        give_leases(parts.iter().map(|(part, _)| part), expire, resources);
    }
    found
}

/// As `relocate`, for bytes in memory. Passes them to `take` piece by piece. Returns whether all were there.
/// If not, `take` may have got the first ones.
pub fn relocate_in_memory(
    slot: LogSlot,
    from: LogPosition,
    len: usize,
    expire: Monotonic,
    resources: &mut Resources,
    mut take: impl FnMut(BufferRef),
) -> bool {
    note_located(slot, (from, len), expire, resources);
    let (part, mut at) = from.split();
    let end = at + len as u64;
    let log = resources.partitions.get(slot).and_then(|partition| partition.parts().bytes_at(part, at));
    while at < end
        && let Some((bytes, range)) = log.and_then(|log| piece_in_memory(log, at..end))
    {
        at += range.len() as u64;
        take(bytes.slice(range));
    }
    at == end
}

/// The piece in memory that has the first of these positions, and its bytes that lie among them.
fn piece_in_memory(log: &LogBytes, positions: Range<u64>) -> Option<(&BufferRef, Range<usize>)> {
    let piece = log.tail().at_position(positions.start)?;
    let within = |position: u64| (position - piece.position) as usize;
    Some((piece.ready()?, within(positions.start)..within(positions.end.min(piece.end()))))
}

fn find_bytes(slot: LogSlot, kind: LogPart, positions: Range<u64>, resources: &Resources) -> Relocated {
    let Some(searched) = SearchedLog::new(slot, resources) else { return Relocated::Gone };
    let (mut at, end) = (positions.start, positions.end);
    let log = searched.partition().parts().bytes_at(kind, at);
    if kind == LogPart::Appended && end > searched.partition().bytes().end() {
        return Relocated::Gone;
    }
    let mut found = Vec::new();
    while at < end {
        if let Some((bytes, range)) = log.and_then(|log| piece_in_memory(log, at..end)) {
            at += range.len() as u64;
            found.push((Part::Memory(bytes.clone()), range));
            continue;
        }
        let extent = log.and_then(|log| log.extent_at(at)).or_else(|| resources.replaced.extent_at(slot, kind, at));
        let Some(extent) = extent else { return Relocated::Gone };
        let entries = match searched.entries(extent) {
            Ok(entries) => entries,
            Err(read) if found.is_empty() => return Relocated::NeedsRead(read),
            Err(_) => break,
        };
        let within = at - extent.position();
        let entry = entries.last_with(|entry| u64::from(entry.position) <= within);
        let entry = entry.filter(|entry| within < entry.end() && entry.end() <= extent.written());
        let Some(entry) = entry.filter(|_| !extent.is_given_up(within)) else { return Relocated::Gone };
        let from = (within - u64::from(entry.position)) as usize;
        let to = (entry.end().min(end - extent.position()) - u64::from(entry.position)) as usize;
        found.push((Part::Device(extent.stretch(slot, entry)), from..to));
        at += (to - from) as u64;
    }
    Relocated::Found(found)
}

//! The pcap file format (draft-ietf-opsawg-pcap), with times in nanoseconds.

use std::time::Duration;

/// More than the longest frame: a TCP segment of 64 KiB that the card cuts, and its headers.
pub const SNAP_LENGTH_MAX: usize = 128 << 10;

const MAGIC_NANOSECONDS: u32 = 0xa1b2_3c4d;
/// Major version 2 and minor version 4, each in 16 bits of little-endian order.
const VERSION: u32 = 2 | 4 << 16;
const LINKTYPE_ETHERNET: u32 = 1;
pub(crate) const RECORD_HEADER: usize = 16;

pub(crate) fn file_header(snap_length: usize) -> Vec<u8> {
    [MAGIC_NANOSECONDS, VERSION, 0, 0, snap_length as u32, LINKTYPE_ETHERNET].map(u32::to_le_bytes).concat()
}

/// Appends the first `kept` bytes of a frame that has `len` bytes in all its parts. `time` counts from 1970.
pub(crate) fn append_record<'a>(
    out: &mut Vec<u8>,
    time: Duration,
    (kept, len): (usize, usize),
    parts: impl Iterator<Item = &'a [u8]>,
) {
    let header = [time.as_secs() as u32, time.subsec_nanos(), kept as u32, len as u32];
    out.extend_from_slice(header.map(u32::to_le_bytes).as_flattened());
    let end = out.len() + kept;
    for part in parts {
        out.extend_from_slice(&part[..part.len().min(end - out.len())]);
    }
}

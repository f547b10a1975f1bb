//! Limits that several crates rely on. A limit of one crate is defined in that crate, a limit that an operator can
//! change in `settings`, and a limit of the media format in `nvme/format`.

use crate::BLOCK_SIZE;
use std::ops::Range;
use std::time::Duration;

const KIB: usize = 1 << 10;

/// Most bytes of a fetch response that are read into memory at once. The rest of the response is read while the client
/// takes these (dataplane/README.md rule 5).
pub const RESPONSE_WINDOW: usize = 256 * KIB;

/// Largest size of a compressed batch after decompression, for a produce request and for all that read stored batches.
/// No uncompressed batch can be larger. A topic with a small `max.message.bytes` accepts less from producers.
pub const INFLATE_BYTES_MAX: usize = i32::MAX as usize;

/// Bytes that one receive call takes from a client's socket when the length of the request is not known yet.
pub const RECEIVE_CHUNK: usize = 64 * KIB;
/// Share of the receive memory that is kept free for replication and for the link. Clients are not read when less is
/// free.
pub const RECEIVE_RESERVE_PERCENT: usize = 10;

/// Free memory that was not used for this long is given back to the system.
pub const IDLE_MEMORY_TIME: Duration = Duration::from_secs(10);

/// A failure that repeats, for example because a client tries again without end, is logged once. It is logged again
/// only after it has not happened for this long.
pub(crate) const REPEATED_CALM: Duration = Duration::from_secs(60);

/// A listener that cannot accept clients tries again ten times a second. After this long without a failure, the log
/// says that clients are accepted again.
pub const ACCEPT_CALM: Duration = Duration::from_secs(5);

/// The error codes that are counted for each API.
pub const ERROR_CODES: Range<i16> = -1..191;

const _: () = {
    assert!(RESPONSE_WINDOW.is_multiple_of(BLOCK_SIZE) && RECEIVE_CHUNK.is_multiple_of(BLOCK_SIZE));
    assert!(RECEIVE_RESERVE_PERCENT < 100);
};

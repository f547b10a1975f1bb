//! Kafka's record batches (version 2): reading, checking, building, and compressing.
//!
//! `partition`, `nvme/log`, the quorum and the coordinators use it. It does not know messages or devices, and reads no
//! clock.
//!
//! Invariants: bytes from outside never cause a panic, nor an allocation above the caller's limit. The records of a
//! batch that `check` accepts are numbered 0, 1, 2 and so on, and the header has their true number, so all later code
//! can trust the header.
//!
//! Tests are beside the code. `tests/golden` reads batches that Apache Kafka has written.
#![forbid(unsafe_code)]

pub mod builder;
pub mod check;
mod checked_batch;
pub mod compression;
pub mod control;
pub mod header;
mod key_hash;
pub mod long_check;
pub mod record;
mod record_summary;
pub mod restore;
pub mod stream;
pub mod time;
mod varint;
mod window;

pub use base::TimestampType;
pub use builder::{BatchBuilder, BatchProducer, empty_batch};
pub use check::{
    AppendOrigin, AppendRules, BatchRefusal, InvalidBatch, RecordReason, RecordRefusal, TimestampStamp,
    ValidationResult,
};
pub use checked_batch::CheckedBatch;
pub use compression::{Codec, Compression, InflateError, inflate};
pub use control::{ControlKind, ControlRecordView, EndTransaction};
pub use header::{
    Attributes, BATCH_HEADER_SIZE, BatchError, BatchHeader, BatchView, Batches, CRC_COVERS_FROM, NO_TIMESTAMP,
    stamp_offset, update_crc,
};
pub use key_hash::partition_of_key;
pub use record::{HeaderView, RecordError, RecordView, Records};
pub use stream::{InflateLimits, StreamError, Walk, walk_records};
pub use time::{FoundTime, TimeQuery, find_time};

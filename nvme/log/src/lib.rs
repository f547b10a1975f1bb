//! The log on a raw namespace: appends record batches, finds and reads them, truncates, compacts and deletes them,
//! and recovers them after a crash.
//!
//! `Formatting` prepares a namespace and `Opening` recovers it. An opening returns one seed for each core, from which
//! the core makes its `Store`, and the `SlabPool` of the drive. `dataplane/core` carries their requests to the device and
//! brings back the completions. `dataplane/partition` decides what is appended, and whether this node leads a
//! partition. This crate knows no clients, and it does no I/O itself.
//!
//! Invariants: after a recovery, the state is the result of all durable commits (nvme/README.md rule 2). Nothing is
//! acknowledged before it and everything before it is durable (nvme/README.md rule 1).
//!
//! Read first: `store/mod.rs`, then `write/append.rs`, `journal/mod.rs` and `partition/mod.rs`. Tests: `tests/simulation.rs` compares
//! the log with a model and crashes it at any step.
#![forbid(unsafe_code)]

mod api;
mod checkpoint;
mod cleaner;
mod cleaning;
mod clearing;
mod config;
mod damage;
mod deletion;
mod device;
mod formatting;
mod journal;
mod lists;
mod memory;
mod numbers;
mod opening;
mod partition;
mod partition_table;
mod read;
mod resources;
mod scrub;
mod seed;
mod space;
mod store;
mod tiering;
mod write;

pub use api::*;
pub use base::Durability;
pub use checkpoint::phase::CheckpointPhase;
pub use checkpoint::saved_view::SavedView;
pub use cleaning::{CleanerSurvey, PassError, PassOptions, PassPhase, PassReport, PassStep};
pub use config::{ClearingOptions, CompactionConfig, LogConfig, ReserveUse, StoreOptions, Tiering};
pub use device::superblocks::{SuperblockProbe, SuperblockWriter};
pub use formatting::{FormatError, FormatOptions, Formatting};
pub use memory::OVERSIZED_MAX;
pub use nvme_format::blob::{AbortedRange, EpochStart, ProducerBatch, ProducerState, Segment};
pub use nvme_format::superblock::FlushMethod;
pub use opening::{
    ImportGuard, JournalDamage, LANE_JOB_BYTES, LaneJob, LaneResult, LaneRun, OpenError, OpenOptions, Opened, Opening,
    PageSubstitute, RecoveryReport, ensure_fits,
};
pub use partition::Partition;
pub use partition::cleanable::CleanableRange;
pub use partition::epochs::EpochTable;
pub use partition::producer_state::producers::ProducerTable;
pub use partition::producer_state::transactions::Transactions;
pub use partition::restart_state::RestartState;
pub use partition::tiered::{RolledSegment, Untiered};
pub use read::block_cache::BlockCacheUse;
pub use read::read_ahead::ResponseBytes;
pub use scrub::rebuild::{BrokenChain, IndexRebuild};
pub use scrub::split::{DamagedStretch, SplitStretch, split_stretch};
pub use seed::StoreSeed;
pub use space::slab_pool::SlabPool;
pub use store::Store;
pub use store::copying::{AwaitedFlush, LogCopies};
pub use store::moving::{AwaitedCheckpoint, LogMoves, MovingLog};
pub use store::reindexing::reindex_extent;
pub use store::repairing::LogRepairs;
pub use store::tiered::bound_active_segment;
pub use store::vitals::{WatchedWrites, WriteWatch, report_wear, take_was_full};

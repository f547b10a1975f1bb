//! KRaft, Kafka's consensus protocol: elections, replication of the metadata log, and snapshots, in Kafka's own files.
//!
//! `node` calls it: `format_directory` or `Quorum::load` first, then `handle`, `append` and `poll` with events and the
//! time. The quorum does no I/O. It returns messages, disk jobs and committed batches. `MetadataDirectory` does the
//! disk jobs, on a thread of `daemon`. The quorum knows nothing of topics and groups: it only decodes its own control
//! records. The rules that it keeps are in controlplane/README.md#quorum.
//!
//! Tests: beside the modules, and in `tests/`: `single` (one voter), `crash` (power cuts at every step), `rules` (the
//! protocol, rule by rule), `cluster` (simulated replicas), `full_disk` (needs root), `reference` (Apache Kafka).
#![forbid(unsafe_code)]

mod commit_feed;
mod config;
mod context;
mod event;
mod ids;
mod log;
mod message;
mod outbox;
mod participant;
mod peers;
pub mod protocol;
mod quorum;
mod records;
mod replicated_log;
mod roles;
mod snapshot_writer;
mod storage;
mod voters;

pub use config::{BATCH_BYTES_MAX, BATCHES_WAITING_MAX, Config, LogLimits, SnapshotPolicy, Timing};
pub use event::{Delivery, DiskFailed, Leadership, QuorumEvent, QuorumFault, QuorumOutputs, SentRequest};
pub use ids::{KRaftVersionRange, OffsetAndEpoch, ReplicaKey, SnapshotId, Voter, VoterEndpoint, VoterSet};
pub use message::{
    BeginEpochRequest, Destination, EndEpochRequest, FetchReply, FetchRequest, FetchSnapshotReply,
    FetchSnapshotRequest, FetchedLog, IncomingRequestId, QuorumDescription, QuorumError, QuorumRequest,
    ReplicaDescription, Reply, ReplyBody, RequestId, VoteRequest,
};
pub use quorum::Quorum;
pub use records::CommittedBatch;
pub use roles::append_queue::QuorumAppendError;
pub use roles::role::StateName;
pub use snapshot_writer::SnapshotError;
pub use storage::disk::{
    DirectoryReader, DiskJob, DiskLane, DiskRead, FileName, Folder, PARTITION_FOLDER, StateFile, Step, Ticket,
};
pub use storage::format::{QuorumFormatOptions, format_directory, format_with_state};
pub use storage::load::{LoadReport, QuorumLoadError, read_meta};
pub use storage::memory_directory::MemoryDirectory;
pub use storage::metadata_directory::MetadataDirectory;
pub use storage::snapshot_file::{SnapshotFile, snapshot_id};
pub use storage::space_reserve::{RESERVE_BYTES, RESERVE_FILE};
pub use storage::state_files::{MetaProperties, StoredFileError};
pub use storage::stored_records::{
    StoredQuorum, StoredRecords, is_stored_as_sole_voter, read_stored_quorum, read_stored_records,
};
pub use voters::changes::{DYNAMIC_KRAFT_VERSION, VoterChange, VoterChangeError};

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

mod append_queue;
mod batch_reader;
mod commit_feed;
mod config;
mod context;
mod disk;
mod election;
mod event;
mod fetch_server;
mod follower;
mod format;
mod ids;
mod leader;
mod load;
mod log;
mod memory_directory;
mod message;
mod metadata_directory;
mod outbox;
mod participant;
mod peers;
pub mod protocol;
mod quorum;
mod records;
mod replicated_log;
mod role;
mod snapshot_file;
mod snapshot_writer;
mod space_reserve;
mod state_files;
mod stored_records;
mod voters;

pub use append_queue::QuorumAppendError;
pub use config::{BATCH_BYTES_MAX, BATCHES_WAITING_MAX, Config, LogLimits, SnapshotPolicy, Timing};
pub use disk::{
    DirectoryReader, DiskJob, DiskLane, DiskRead, FileName, Folder, PARTITION_FOLDER, StateFile, Step, Ticket,
};
pub use event::{Delivery, DiskFailed, Leadership, QuorumEvent, QuorumFault, QuorumOutputs, SentRequest};
pub use format::{QuorumFormatOptions, format_directory};
pub use ids::{KRaftVersionRange, OffsetAndEpoch, ReplicaKey, SnapshotId, Voter, VoterEndpoint, VoterSet};
pub use load::{LoadReport, QuorumLoadError, read_meta};
pub use memory_directory::MemoryDirectory;
pub use message::{
    BeginEpochRequest, Destination, EndEpochRequest, FetchReply, FetchRequest, FetchSnapshotReply,
    FetchSnapshotRequest, FetchedLog, IncomingRequestId, QuorumDescription, QuorumError, QuorumRequest,
    ReplicaDescription, Reply, ReplyBody, RequestId, VoteRequest,
};
pub use metadata_directory::MetadataDirectory;
pub use quorum::Quorum;
pub use records::CommittedBatch;
pub use role::StateName;
pub use snapshot_file::snapshot_id;
pub use snapshot_writer::SnapshotError;
pub use space_reserve::{RESERVE_BYTES, RESERVE_FILE};
pub use state_files::{MetaProperties, StoredFileError};
pub use stored_records::{StoredRecords, is_stored_as_sole_voter, read_stored_records};
pub use voters::changes::{DYNAMIC_KRAFT_VERSION, VoterChange, VoterChangeError};

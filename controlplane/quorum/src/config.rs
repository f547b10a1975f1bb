//! The configuration of a quorum. Names in backquotes are Kafka's settings.

use crate::ids::{KRaftVersionRange, ReplicaKey, Voter, VoterEndpoint, VoterSet};
use std::time::Duration;

/// The largest batch of the metadata log, in bytes. The records of one append are in one batch, so that they are
/// atomic.
pub const BATCH_BYTES_MAX: usize = 8 << 20;
/// How many batches may wait for the disk. Further appends are refused.
pub const BATCHES_WAITING_MAX: usize = 10;
/// The most bytes of log or snapshot in one Fetch or FetchSnapshot response.
pub const FETCH_BYTES_MAX: u32 = 8 << 20;
/// How long the leader may keep a Fetch request waiting for new records.
pub const FETCH_WAIT_MAX: Duration = Duration::from_millis(500);
/// How long a leader that stops waits for the other voters to confirm its resignation.
pub const FAREWELL_WAIT_MAX: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// `controller.quorum.election.timeout.ms`
    pub election_timeout: Duration,
    /// `controller.quorum.election.backoff.max.ms`
    pub election_backoff_max: Duration,
    /// `controller.quorum.fetch.timeout.ms`
    pub fetch_timeout: Duration,
    /// `controller.quorum.request.timeout.ms`
    pub request_timeout: Duration,
    /// `controller.quorum.retry.backoff.ms`
    pub retry_backoff: Duration,
    /// After a start, a voter that hears no leader asks for pre-votes this early. They disturb no working leader.
    pub first_election_wait: Option<Duration>,
}

impl Default for Timing {
    fn default() -> Timing {
        Timing {
            election_timeout: Duration::from_millis(1000),
            election_backoff_max: Duration::from_millis(1000),
            fetch_timeout: Duration::from_millis(2000),
            request_timeout: Duration::from_millis(2000),
            retry_backoff: Duration::from_millis(20),
            first_election_wait: None,
        }
    }
}

/// When a new snapshot is due, and how long older snapshots are kept, together with the log before them.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotPolicy {
    /// `metadata.log.max.record.bytes.between.snapshots`
    pub bytes_between: u64,
    /// `metadata.log.max.snapshot.interval.ms`
    pub interval: Duration,
    /// `metadata.max.retention.bytes`
    pub retention_bytes: u64,
    /// `metadata.max.retention.ms`
    pub retention: Duration,
}

impl Default for SnapshotPolicy {
    fn default() -> SnapshotPolicy {
        SnapshotPolicy {
            bytes_between: 20 << 20,
            interval: Duration::from_secs(3600),
            retention_bytes: 100 << 20,
            retention: Duration::from_secs(7 * 24 * 3600),
        }
    }
}

/// When a segment ends, and how much of the log stays in memory.
#[derive(Clone, Copy, Debug)]
pub struct LogLimits {
    /// `metadata.log.segment.bytes`
    pub segment_bytes: u64,
    /// `metadata.log.segment.ms`
    pub segment_age_ms: i64,
    /// A segment of at least this size also ends when a snapshot is written. Then the log before the snapshot can be
    /// removed.
    pub segment_bytes_at_snapshot: u64,
    /// How much of the newest committed log stays in memory, for replicas that are nearly caught up.
    pub tail_bytes: usize,
}

impl Default for LogLimits {
    fn default() -> LogLimits {
        LogLimits {
            segment_bytes: 1 << 30,
            segment_age_ms: 7 * 24 * 3600 * 1000,
            segment_bytes_at_snapshot: 20 << 20,
            tail_bytes: 4 << 20,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Config {
    pub cluster_id: String,
    /// This replica. The directory has to be set.
    pub local: ReplicaKey,
    /// Whether this node is a controller. Other nodes only observe: they copy the log and do not vote.
    pub can_vote: bool,
    /// Where other voters reach this node: the addresses of its controller listeners.
    pub endpoints: Vec<VoterEndpoint>,
    /// `controller.quorum.voters`. Used if the log names no voters (kraft.version 0).
    pub static_voters: VoterSet,
    /// `controller.quorum.bootstrap.servers`. A node that knows no leader asks these for one.
    pub bootstrap_servers: Vec<VoterEndpoint>,
    pub timing: Timing,
    pub snapshots: SnapshotPolicy,
    pub log: LogLimits,
}

impl Config {
    /// A voter with Kafka's defaults.
    pub fn voter(cluster_id: &str, local: ReplicaKey, endpoints: Vec<VoterEndpoint>) -> Config {
        assert!(local.directory.is_some(), "a replica knows its own directory");
        Config {
            cluster_id: cluster_id.to_owned(),
            local,
            can_vote: true,
            endpoints,
            static_voters: VoterSet::default(),
            bootstrap_servers: Vec::new(),
            timing: Timing::default(),
            snapshots: SnapshotPolicy::default(),
            log: LogLimits::default(),
        }
    }

    pub(crate) fn local_voter(&self) -> Voter {
        Voter { key: self.local, endpoints: self.endpoints.clone(), versions: KRaftVersionRange::OURS }
    }
}

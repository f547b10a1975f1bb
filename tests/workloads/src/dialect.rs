//! Where Kafka's Java client, librdkafka and franz-go differ. tests/workloads/README.md has the table and its sources.

use crate::vocabulary::{VersionedRequest, pick};
use base::Random;
use std::time::Duration;
use wire::{ApiKey, RequestKind};

/// What the carriers count in any run with a few clients of records.
pub const DIALECT_SITUATIONS: &[&str] = &[
    "connections of Java: Common",
    "connections of Java: GroupCoordinator",
    "connections of Librdkafka: Common",
    "connections of Librdkafka: GroupCoordinator",
    "connections of FranzGo: Common",
    "connections of FranzGo: Produce",
    "connections of FranzGo: Fetch",
    "connections of FranzGo: Slow",
    "connections closed after a timeout",
    "connections closed because the coordinator moved",
    "requests in the older version of librdkafka",
    "Produce requests given up at their message timeout",
    "epochs bumped by an idempotent producer",
    "positions validated with OffsetForLeaderEpoch",
];

const FRANZ_GO_IDLE_MAX: Duration = Duration::from_secs(30);
/// A partition remembers so many batches of each producer.
const IN_FLIGHT_MAX: u64 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// For setups, audits and scripts: one connection to each broker, no ApiVersions, and no late request.
    Plain,
    Java,
    Librdkafka,
    FranzGo,
}

/// A client has one connection for each broker and purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    Common,
    GroupCoordinator,
    TransactionCoordinator,
    Produce,
    Fetch,
    Rebalance,
    /// Other requests that carry a timeout.
    Slow,
}

impl Dialect {
    pub fn some(random: &mut Random) -> Dialect {
        pick(random, &[Dialect::Java, Dialect::Librdkafka, Dialect::FranzGo])
    }

    /// librdkafka lacks the versions of KIP-890.
    pub fn with_new_transactions(random: &mut Random) -> Dialect {
        pick(random, &[Dialect::Java, Dialect::FranzGo])
    }

    pub fn client_id(self) -> &'static str {
        match self {
            Dialect::Plain => "simulated",
            Dialect::Java => "java",
            Dialect::Librdkafka => "rdkafka",
            Dialect::FranzGo => "kgo",
        }
    }

    pub fn purpose_of(self, request: &RequestKind) -> Purpose {
        use ApiKey::*;
        let api = request.api();
        let is_of_member = matches!(api, JoinGroup | SyncGroup | Heartbeat | LeaveGroup | OffsetCommit | OffsetFetch)
            || matches!(api, ConsumerGroupHeartbeat | StreamsGroupHeartbeat | ShareGroupHeartbeat);
        let is_of_transaction = matches!(api, AddPartitionsToTxn | AddOffsetsToTxn | EndTxn)
            || matches!(request, RequestKind::InitProducerId(request) if request.transactional_id.is_some());
        match (self, api) {
            (Dialect::Java | Dialect::Librdkafka, _) if is_of_member => Purpose::GroupCoordinator,
            (Dialect::Librdkafka, _) if is_of_transaction => Purpose::TransactionCoordinator,
            (Dialect::FranzGo, Produce) => Purpose::Produce,
            (Dialect::FranzGo, Fetch | ShareFetch | ShareAcknowledge) => Purpose::Fetch,
            (Dialect::FranzGo, JoinGroup | SyncGroup) => Purpose::Rebalance,
            (Dialect::FranzGo, CreateTopics | CreatePartitions | DeleteTopics | DeleteRecords) => Purpose::Slow,
            (Dialect::FranzGo, AlterPartitionReassignments | ElectLeaders) => Purpose::Slow,
            _ => Purpose::Common,
        }
    }

    /// Returns whether the client has only one connection for this purpose, which follows the coordinator.
    pub fn follows_coordinator(self, purpose: Purpose) -> bool {
        self == Dialect::Librdkafka && purpose != Purpose::Common
    }

    /// The client replaces a connection that it has not used for this time.
    pub fn idle_max(self) -> Duration {
        if self == Dialect::FranzGo { FRANZ_GO_IDLE_MAX } else { Duration::MAX }
    }

    /// librdkafka goes on sending, and leaves it to the broker not to read.
    pub fn waits_when_throttled(self) -> bool {
        self != Dialect::Librdkafka
    }

    pub fn backoff_factor(self) -> u32 {
        if self == Dialect::FranzGo { 2 } else { 1 }
    }

    /// The Produce requests that the client sends without waiting.
    pub fn in_flight_max(self, is_idempotent: bool) -> u64 {
        if self == Dialect::FranzGo && !is_idempotent { 1 } else { IN_FLIGHT_MAX }
    }

    /// Returns whether an idempotent producer may give up a batch that it has sent. It then bumps its epoch (KIP-360).
    pub fn gives_up_batches(self) -> bool {
        matches!(self, Dialect::Java | Dialect::Librdkafka)
    }

    /// Lowers a request to the highest version that the client has. Returns whether that has changed it.
    pub fn lower(self, request: &mut VersionedRequest) -> bool {
        use ApiKey::*;
        let highest = match request.body.api() {
            _ if self != Dialect::Librdkafka => return false,
            AddPartitionsToTxn | AddOffsetsToTxn => 0,
            EndTxn | LeaveGroup => 1,
            FindCoordinator | OffsetForLeaderEpoch | CreatePartitions => 2,
            SyncGroup | Heartbeat | TxnOffsetCommit => 3,
            InitProducerId | CreateTopics | DeleteTopics => 4,
            JoinGroup => 5,
            OffsetCommit => 9,
            Produce => 10,
            _ => return false,
        };
        if let RequestKind::LeaveGroup(leave) = &mut request.body
            && let Some(member) = leave.members.pop()
        {
            leave.member_id = member.member_id;
        }
        let is_lowered = highest < request.version;
        request.version = request.version.min(highest);
        is_lowered
    }
}

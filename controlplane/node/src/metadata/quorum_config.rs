//! The configuration of this node's quorum replica, from Kafka's settings.

use crate::events::ControlPlaneOptions;
use base::NodeId;
use quorum::{
    Config, KRaftVersionRange, MetaProperties, ReplicaKey, SnapshotPolicy, Timing, Voter, VoterEndpoint, VoterSet,
};
use settings::{BrokerSettings, HostAndPort};
use std::time::Duration;

/// After a start, a voter waits this long for a leader, and then for its turn.
const FIRST_ELECTION_WAIT: Duration = Duration::from_millis(100);
/// Voters that lose their leader at the same moment would split their votes. So they begin elections this far apart, in
/// the order of their ids.
const TURN: Duration = Duration::from_millis(40);
const TURNS: u32 = 7;

pub(super) fn milliseconds(value: i64) -> Duration {
    Duration::from_millis(u64::try_from(value).unwrap_or(0))
}

pub(super) fn quorum_config(options: &ControlPlaneOptions, meta: &MetaProperties) -> Config {
    let local = ReplicaKey { id: options.node, directory: Some(meta.directory_id) };
    let cluster = options.settings.cluster();
    let listeners = cluster.controller_listeners.iter();
    let endpoints = listeners.map(|listener| endpoint(&listener.name, &listener.advertised)).collect();
    let mut config = Config::voter(&meta.cluster_id, local, endpoints);
    let of_peer = |address: &HostAndPort| endpoint(&cluster.controller_listener_name, address);
    // Once the log names the voters, the static ones only help to find the leader.
    let other_voters = cluster.voters.iter().filter(|(id, _)| *id != options.node).map(|(_, address)| address);
    config.bootstrap_servers = cluster.bootstrap_servers.iter().chain(other_voters).map(of_peer).collect();
    if cluster.has_peers {
        config.static_voters = VoterSet::new(cluster.voters.iter().map(|(id, address)| Voter {
            key: ReplicaKey { id: *id, directory: None },
            endpoints: vec![of_peer(address)],
            versions: KRaftVersionRange::OURS,
        }));
    } else {
        // With kraft.version 0 the metadata log does not name the voters. A single node is its own voter.
        let mut voter = sole_voter(local);
        if !config.endpoints.is_empty() {
            voter.endpoints.clone_from(&config.endpoints);
        }
        config.static_voters = VoterSet::new([voter]);
    }
    config.timing = timing(options.node, &options.settings);
    config.snapshots = snapshot_policy(&options.settings);
    let values = options.settings.typed();
    config.log.segment_bytes = u64::try_from(values.metadata_log_segment_bytes).unwrap_or(u64::MAX);
    config.log.segment_age_ms = values.metadata_log_segment_ms;
    config
}

/// The only voter of the quorum. Each voter needs an address, also if it has no controller listener.
pub(super) fn sole_voter(key: ReplicaKey) -> Voter {
    let address = VoterEndpoint { listener: "CONTROLLER".into(), host: "localhost".into(), port: 9093 };
    Voter { key, endpoints: vec![address], versions: KRaftVersionRange::OURS }
}

fn endpoint(listener: &str, address: &HostAndPort) -> VoterEndpoint {
    VoterEndpoint { listener: listener.into(), host: address.host.as_str().into(), port: address.port }
}

fn timing(node: NodeId, settings: &BrokerSettings) -> Timing {
    let values = settings.typed();
    // A time of 0 would keep the quorum busy without end.
    let time = |value: i32| milliseconds(value.max(1).into());
    let turn = TURN * (node.0.unsigned_abs() % TURNS);
    Timing {
        election_timeout: time(values.controller_quorum_election_timeout_ms),
        election_backoff_max: time(values.controller_quorum_election_backoff_max_ms),
        fetch_timeout: time(values.controller_quorum_fetch_timeout_ms) + turn,
        request_timeout: time(values.controller_quorum_request_timeout_ms),
        retry_backoff: time(values.controller_quorum_retry_backoff_ms),
        first_election_wait: Some(FIRST_ELECTION_WAIT + turn),
    }
}

fn snapshot_policy(settings: &BrokerSettings) -> SnapshotPolicy {
    let values = settings.typed();
    SnapshotPolicy {
        bytes_between: u64::try_from(values.metadata_log_max_record_bytes_between_snapshots).unwrap_or(u64::MAX),
        interval: match values.metadata_log_max_snapshot_interval_ms {
            // In Kafka, 0 means no snapshots by age.
            0 => Duration::MAX,
            interval => milliseconds(interval),
        },
        retention_bytes: u64::try_from(values.metadata_max_retention_bytes).unwrap_or(u64::MAX),
        retention: match values.metadata_max_retention_ms {
            // In Kafka, -1 means no deletion by age.
            negative if negative < 0 => Duration::MAX,
            age => milliseconds(age),
        },
    }
}

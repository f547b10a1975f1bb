//! Translates between a `VoterChange` and Kafka's AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter.

use base::{LeaderEpoch, NodeId, Uuid};
use controller::ApiError;
use quorum::{KRaftVersionRange, Quorum, ReplicaKey, Voter, VoterChange, VoterChangeError, VoterEndpoint};
use std::cmp::Ordering;
use wire::messages::update_raft_voter_request::KRaftVersionFeature;
use wire::messages::update_raft_voter_response::CurrentLeader;
use wire::messages::{
    AddRaftVoterRequest, RemoveRaftVoterRequest, UpdateRaftVoterRequest, add_raft_voter_request,
    update_raft_voter_request,
};
use wire::{ErrorCode, KafkaString, RequestKind};

/// With these limits, the record of the voters always fits into a batch.
const LISTENERS_MAX: usize = 64;
/// Of a listener's name, and of its host.
const NAME_BYTES_MAX: usize = 255;

/// The change that a request asks for. A new voter has this release's levels until it has been asked for its own.
pub(super) fn decode_change(
    request: &RequestKind,
    cluster_id: &str,
    epoch: LeaderEpoch,
) -> Result<VoterChange, ApiError> {
    let check_cluster = |stated: &Option<KafkaString>| match stated.as_deref() {
        Some(stated) if stated != cluster_id => {
            let message = format!("The given id \"{stated}\" doesn't match the cluster id \"{cluster_id}\"");
            Err(ApiError::new(ErrorCode::InconsistentClusterId, message))
        }
        _ => Ok(()),
    };
    Ok(match request {
        RequestKind::AddRaftVoter(r) => {
            check_cluster(&r.cluster_id)?;
            VoterChange::Add(Voter {
                key: decode_key(r.voter_id, r.voter_directory_id),
                endpoints: decode_endpoints(r.listeners.iter().map(|it| (&it.name, &it.host, it.port)))?,
                versions: KRaftVersionRange::OURS,
            })
        }
        RequestKind::RemoveRaftVoter(r) => {
            check_cluster(&r.cluster_id)?;
            VoterChange::Remove(decode_key(r.voter_id, r.voter_directory_id))
        }
        RequestKind::UpdateRaftVoter(r) => {
            check_cluster(&r.cluster_id)?;
            let levels = &r.kraft_version_feature;
            match r.current_leader_epoch.cmp(&epoch.0) {
                Ordering::Less => return Err(ApiError::code_only(ErrorCode::FencedLeaderEpoch)),
                Ordering::Greater => return Err(ApiError::code_only(ErrorCode::UnknownLeaderEpoch)),
                Ordering::Equal => VoterChange::Update(Voter {
                    key: decode_key(r.voter_id, r.voter_directory_id),
                    endpoints: decode_endpoints(r.listeners.iter().map(|it| (&it.name, &it.host, it.port)))?,
                    versions: KRaftVersionRange {
                        min: levels.min_supported_version,
                        max: levels.max_supported_version,
                    },
                }),
            }
        }
        RequestKind::UpdateFeatures(_) => VoterChange::RaiseVersion,
        other => unreachable!("{} changes no voter", other.api()),
    })
}

fn decode_key(id: i32, directory: Uuid) -> ReplicaKey {
    ReplicaKey { id: NodeId(id), directory: Some(directory).filter(|id| !id.is_zero()) }
}

/// As in Kafka, listener names are in capitals, and the last address of a name counts.
fn decode_endpoints<'a>(
    listeners: impl Iterator<Item = (&'a KafkaString, &'a KafkaString, u16)>,
) -> Result<Vec<VoterEndpoint>, ApiError> {
    let mut endpoints: Vec<VoterEndpoint> = Vec::new();
    for (index, (name, host, port)) in listeners.enumerate() {
        if index == LISTENERS_MAX || name.len().max(host.len()) > NAME_BYTES_MAX {
            return Err(ApiError::invalid(format!(
                "A voter has at most {LISTENERS_MAX} listeners, with names and hosts of at most {NAME_BYTES_MAX} bytes."
            )));
        }
        let listener = KafkaString::from(name.to_uppercase());
        endpoints.retain(|earlier| earlier.listener != listener);
        endpoints.push(VoterEndpoint { listener, host: host.detached(), port });
    }
    Ok(endpoints)
}

pub(super) fn encode_error(error: &VoterChangeError) -> ApiError {
    use VoterChangeError::*;
    let code = match error {
        NotLeader => ErrorCode::NotLeaderOrFollower,
        Busy | Lagging(_) | Unannounced(_) => ErrorCode::RequestTimedOut,
        StaticVoters => ErrorCode::UnsupportedVersion,
        InvalidKey | LeaderWithoutListener | MissingListener(_) | UnsupportedLevel(..) => ErrorCode::InvalidRequest,
        Duplicate(_) => ErrorCode::DuplicateVoter,
        NotFound(_) | LastVoter(_) => ErrorCode::VoterNotFound,
    };
    ApiError::new(code, error.to_string())
}

/// What a response to UpdateRaftVoter says about the leader. `listener` has got the request.
pub(super) fn current_leader(quorum: &Quorum, listener: &str) -> CurrentLeader {
    let followed = quorum.leader_endpoint().filter(|endpoint| endpoint.listener == listener);
    let endpoint = followed.or_else(|| quorum.voters().get(quorum.leader()?)?.endpoint(listener).cloned());
    CurrentLeader {
        leader_id: quorum.leader().map_or(-1, |leader| leader.0),
        leader_epoch: quorum.epoch().0,
        port: endpoint.as_ref().map_or(0, |endpoint| endpoint.port.into()),
        host: endpoint.map(|endpoint| endpoint.host).unwrap_or_default(),
        ..Default::default()
    }
}

/// The sender goes on fetching while it waits. So it can await the commit, which every version allows.
pub(super) fn add_request(voter: &Voter, cluster_id: &str, timeout_ms: i32) -> RequestKind {
    let listeners = voter.endpoints.iter().cloned().map(|VoterEndpoint { listener: name, host, port }| {
        add_raft_voter_request::Listener { name, host, port, ..Default::default() }
    });
    RequestKind::from(AddRaftVoterRequest {
        cluster_id: Some(cluster_id.into()),
        timeout_ms,
        voter_id: voter.key.id.0,
        voter_directory_id: voter.key.directory.unwrap_or_default(),
        listeners: listeners.collect(),
        ..Default::default()
    })
}

pub(super) fn remove_request(key: ReplicaKey, cluster_id: &str) -> RequestKind {
    RequestKind::from(RemoveRaftVoterRequest {
        cluster_id: Some(cluster_id.into()),
        voter_id: key.id.0,
        voter_directory_id: key.directory.unwrap_or_default(),
        ..Default::default()
    })
}

pub(super) fn update_request(voter: &Voter, cluster_id: &str, epoch: LeaderEpoch) -> RequestKind {
    let listeners = voter.endpoints.iter().cloned().map(|VoterEndpoint { listener: name, host, port }| {
        update_raft_voter_request::Listener { name, host, port, ..Default::default() }
    });
    RequestKind::from(UpdateRaftVoterRequest {
        cluster_id: Some(cluster_id.into()),
        current_leader_epoch: epoch.0,
        voter_id: voter.key.id.0,
        voter_directory_id: voter.key.directory.unwrap_or_default(),
        listeners: listeners.collect(),
        kraft_version_feature: KRaftVersionFeature {
            min_supported_version: voter.versions.min,
            max_supported_version: voter.versions.max,
            ..Default::default()
        },
        ..Default::default()
    })
}

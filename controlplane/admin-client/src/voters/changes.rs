//! Changes the voters. Each attempt first looks at the quorum, so a change can be repeated. Each function returns false if
//! the quorum was already as it should be.

use super::members::{ControllerEndpoint, FETCH_WAIT, QuorumMembers, quorum_members};
use base::Uuid;
use client::{ClientError, ClientResult as Result, Cluster, ErrorKind, Subject, Target, check};
use std::time::Instant;
use wire::ErrorCode;
use wire::messages::add_raft_voter_request::Listener;
use wire::messages::update_features_request::FeatureUpdateKey;
use wire::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest, UpdateFeaturesRequest};

const UPGRADE_ADVICE: &str = "all voters must run, with a release that can change voters; see `pollux cluster quorum`";

#[derive(Clone, Debug)]
pub struct NewVoter {
    pub id: i32,
    /// By default, that of the observer with this id that fetches now.
    pub directory_id: Option<Uuid>,
    pub endpoints: Vec<ControllerEndpoint>,
}

/// Waits until the node observes the metadata log and has caught up.
pub fn add_voter(cluster: &mut Cluster, new: &NewVoter) -> Result<bool> {
    let began = Instant::now();
    let id = new.id;
    let mut has_asked = false;
    cluster.retry(|cluster| {
        let quorum = changeable_quorum(cluster)?;
        let directory_id = new.directory_id.map_or_else(|| running_directory(&quorum, id, began), Ok)?;
        match quorum.voter(id) {
            Some(voter) if voter.directory_id == Some(directory_id) => return Ok(has_asked),
            Some(_) => {
                let error = refusal(format!("node {id} is a voter with another directory id than {directory_id}"));
                return Err(error
                    .with_advice(&format!("if it has lost its data, first run `pollux cluster remove-voter {id}`")));
            }
            None => {}
        }
        let request = AddRaftVoterRequest {
            cluster_id: quorum.cluster_id.as_deref().map(Into::into),
            // Leaves time for a second attempt, for example at a new leader.
            timeout_ms: cluster.timeout_ms() / 2,
            voter_id: id,
            voter_directory_id: directory_id,
            listeners: new.endpoints.iter().map(|endpoint| listener(&quorum, endpoint)).collect::<Result<_>>()?,
            ..Default::default()
        };
        has_asked = true;
        let response = cluster.call(Target::Controller, 0, &request)?;
        check_change(response.error_code, response.error_message.as_deref(), id)
    })
}

/// Refuses a removal after which the running voters would be no majority. The cluster could then change nothing any more.
pub fn remove_voter(cluster: &mut Cluster, id: i32) -> Result<bool> {
    let began = Instant::now();
    let mut asked_for = None;
    cluster.retry(|cluster| {
        let quorum = changeable_quorum(cluster)?;
        let present = quorum.voter(id).and_then(|voter| voter.directory_id);
        // A wiped node may have joined by itself since the last attempt.
        let Some(directory_id) = present.filter(|_| asked_for.is_none() || asked_for == present) else {
            return Ok(asked_for.is_some());
        };
        ensure_majority_without(&quorum, id, began)?;
        let request = RemoveRaftVoterRequest {
            cluster_id: quorum.cluster_id.as_deref().map(Into::into),
            voter_id: id,
            voter_directory_id: directory_id,
            ..Default::default()
        };
        asked_for = present;
        let response = cluster.call(Target::Controller, 0, &request)?;
        check_change(response.error_code, response.error_message.as_deref(), id)
    })
}

/// Raises `kraft.version` to 1.
pub fn upgrade_quorum(cluster: &mut Cluster) -> Result<bool> {
    let mut has_asked = false;
    let update = FeatureUpdateKey { feature: "kraft.version".into(), max_version_level: 1, ..Default::default() };
    cluster.retry(|cluster| {
        if quorum_members(cluster)?.kraft_version > 0 {
            return Ok(has_asked);
        }
        let feature_updates = vec![update.clone()];
        let request = UpdateFeaturesRequest { timeout_ms: cluster.timeout_ms(), feature_updates, ..Default::default() };
        has_asked = true;
        let response =
            cluster.call(Target::Controller, 2, &request).map_err(|error| error.with_advice(UPGRADE_ADVICE))?;
        let (code, message) = match response.results.first().filter(|_| response.error_code == 0) {
            Some(result) => (result.error_code, &result.error_message),
            None => (response.error_code, &response.error_message),
        };
        check(code, message.as_deref(), Subject::Cluster).map(|()| true).map_err(|error| match error.code() {
            // A new leader refuses until each voter has told it its directory id.
            Some(ErrorCode::InvalidUpdateVersion) => error.retriable(true).with_advice(UPGRADE_ADVICE),
            _ => error,
        })
    })
}

fn refusal(text: String) -> ClientError {
    ClientError::new(ErrorKind::Refused, text)
}

/// A broker repeats a request after an election, and may then be told that the change was made before.
fn check_change(code: i16, message: Option<&str>, id: i32) -> Result<bool> {
    check(code, message, Subject::Node(id)).map(|()| true).map_err(|error| match error.code() {
        Some(ErrorCode::DuplicateVoter | ErrorCode::VoterNotFound) => error.retriable(true),
        _ => error,
    })
}

fn changeable_quorum(cluster: &mut Cluster) -> Result<QuorumMembers> {
    let quorum = quorum_members(cluster)?;
    if quorum.kraft_version == 0 {
        let error = refusal("the voters are fixed, because kraft.version is 0".to_owned());
        return Err(error.with_advice("raise it with `pollux cluster upgrade-quorum`"));
    }
    Ok(quorum)
}

/// The leader lists the old directory of a wiped node for some minutes.
fn running_directory(quorum: &QuorumMembers, id: i32, since: Instant) -> Result<Uuid> {
    let voter = quorum.voter(id).filter(|voter| voter.has_fetched_since(since + FETCH_WAIT));
    let running = quorum.observers.iter().filter(|one| one.id == id && one.has_fetched_since(since)).chain(voter);
    match running.filter_map(|member| member.directory_id).collect::<Vec<_>>()[..] {
        [only] => Ok(only),
        [] => Err(refusal(format!("node {id} does not fetch the metadata log"))
            .retriable(true)
            .with_advice("start it as a controller, with this cluster's id and controller.quorum.bootstrap.servers")),
        _ => Err(refusal(format!("several nodes run with the id {id}")).with_advice("give each its own node.id")),
    }
}

fn listener(quorum: &QuorumMembers, endpoint: &ControllerEndpoint) -> Result<Listener> {
    let address = &endpoint.address;
    if let Some(owner) = quorum.voters.iter().find(|voter| voter.endpoints.iter().any(|own| own.address == *address)) {
        let error = refusal(format!("{address} is the address of voter {}", owner.id));
        return Err(error.with_advice("give the controller listener of the new voter"));
    }
    let of_voters = || match quorum.voters.first()?.endpoints.as_slice() {
        [only] => only.listener.as_deref(),
        _ => None,
    };
    let name =
        endpoint.listener.as_deref().or_else(of_voters).ok_or_else(|| {
            ClientError::usage(format!("the voters have several listeners; write LISTENER://{address}"))
        })?;
    Ok(Listener { name: name.into(), host: address.host.as_str().into(), port: address.port, ..Default::default() })
}

fn ensure_majority_without(quorum: &QuorumMembers, id: i32, since: Instant) -> Result<()> {
    let others = || quorum.voters.iter().filter(|voter| voter.id != id);
    let silent = others().filter(|voter| !voter.has_fetched_since(since + FETCH_WAIT));
    let silent: Vec<String> = silent.map(|voter| voter.id.to_string()).collect();
    match others().count() {
        0 => Err(refusal(format!("node {id} is the only voter")).with_advice("add another one first")),
        count if 2 * silent.len() < count => Ok(()),
        _ => Err(refusal(format!("without node {id}, the voters that run would be no majority"))
            .retriable(true)
            .with_advice(&format!("first start or remove these voters: {}", silent.join(", ")))),
    }
}

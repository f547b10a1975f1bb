//! An operator who adds and removes voters. After the faults, it makes every controller a voter.

use crate::cluster::CLUSTER;
use crate::multi_node::{CONTROLLER_LISTENER, CONTROLLER_PORT, ClusterScenario, Roster, host_name};
use crate::scenario::pick;
use base::{NodeId, SortedMap, Uuid};
use wire::messages::add_raft_voter_request::Listener;
use wire::messages::describe_quorum_request::TopicData;
use wire::messages::describe_quorum_response::PartitionData;
use wire::messages::update_features_request::FeatureUpdateKey;
use wire::messages::{AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest, UpdateFeaturesRequest};
use wire::{ErrorCode, ResponseKind};
use workloads::{
    Checked, ClientAction, ClientProgress, History, ModelClient, Pace, Shared, VersionedRequest, Violation, all_succeed,
};

const TIMEOUT_MS: i32 = 1500;
/// The quorum has changed since its description, or is not ready for the change.
const UNTIMELY: [ErrorCode; 4] =
    [ErrorCode::DuplicateVoter, ErrorCode::VoterNotFound, ErrorCode::InvalidUpdateVersion, ErrorCode::InvalidRequest];

/// What the operator and the faults know of each other.
#[derive(Default)]
pub struct Agenda {
    pub changes_sent: u64,
    pub is_ending: bool,
}

#[derive(Debug)]
struct Change {
    request: VersionedRequest,
    /// What its success counts as.
    situation: &'static str,
}

#[derive(Debug)]
pub struct VoterOperator {
    roster: Roster,
    steady: Vec<NodeId>,
    began_static: bool,
    agenda: Shared<Agenda>,
    pace: Pace,
    /// `None` while the operator asks for a description.
    change: Option<Change>,
    is_done: bool,
}

impl VoterOperator {
    pub fn new(scenario: &ClusterScenario, roster: Roster, agenda: Shared<Agenda>, pace: Pace) -> VoterOperator {
        VoterOperator {
            roster,
            steady: scenario.steady_voters.clone(),
            began_static: scenario.has_static_voters,
            agenda,
            pace,
            change: None,
            is_done: false,
        }
    }

    fn on_description(&mut self, quorum: &PartitionData) -> Checked<()> {
        let voters: SortedMap<NodeId, Uuid> =
            quorum.current_voters.iter().map(|voter| (NodeId(voter.replica_id), voter.replica_directory_id)).collect();
        let lacks_steady = self.steady.iter().any(|id| !voters.contains_key(id));
        if voters.is_empty() || voters.len() < quorum.current_voters.len() || lacks_steady {
            return Err(Violation(format!("no requests can have led to the voters {:?}", quorum.current_voters)));
        }
        let roster = self.roster.lock();
        let is_ending = self.agenda.lock().is_ending;
        let may_change = |node: &NodeId| {
            let may_leave = !is_ending && voters.len() > 1 && !self.steady.contains(node);
            may_leave || voters.get(node) != roster.get(node)
        };
        let candidates: Vec<NodeId> = roster.keys().copied().filter(may_change).collect();
        if candidates.is_empty() {
            self.is_done = true;
            return Ok(());
        }
        let node = pick(&mut self.pace.random, &candidates);
        self.change = Some(match voters.get(&node).copied() {
            None => addition(node, roster[&node]),
            Some(Uuid(0)) => raise_of_version(),
            Some(directory) if directory != roster[&node] => removal(node, directory, "voters of wiped nodes removed"),
            Some(directory) if node.0 == quorum.leader_id => removal(node, directory, "active controllers removed"),
            Some(directory) => removal(node, directory, "voters removed"),
        });
        Ok(())
    }
}

fn description() -> VersionedRequest {
    let partitions = vec![Default::default()];
    let topics = vec![TopicData { topic_name: "__cluster_metadata".into(), partitions, ..Default::default() }];
    VersionedRequest::new(2, DescribeQuorumRequest { topics, ..Default::default() })
}

fn addition(node: NodeId, voter_directory_id: Uuid) -> Change {
    let listener = Listener {
        name: CONTROLLER_LISTENER.into(),
        host: host_name(node).into(),
        port: CONTROLLER_PORT,
        ..Default::default()
    };
    let request = AddRaftVoterRequest {
        cluster_id: Some(CLUSTER.into()),
        timeout_ms: TIMEOUT_MS,
        voter_id: node.0,
        voter_directory_id,
        listeners: vec![listener],
        ..Default::default()
    };
    Change { request: VersionedRequest::new(0, request), situation: "voters added" }
}

fn removal(node: NodeId, voter_directory_id: Uuid, situation: &'static str) -> Change {
    let cluster_id = Some(CLUSTER.into());
    let request = RemoveRaftVoterRequest { cluster_id, voter_id: node.0, voter_directory_id, ..Default::default() };
    Change { request: VersionedRequest::new(0, request), situation }
}

fn raise_of_version() -> Change {
    let update = FeatureUpdateKey { feature: "kraft.version".into(), max_version_level: 1, ..Default::default() };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    Change { request: VersionedRequest::new(2, request), situation: "raises of kraft.version" }
}

impl ModelClient for VoterOperator {
    fn next_action(&mut self, _: &mut History) -> ClientAction {
        match &self.change {
            _ if self.is_done => ClientAction::Done,
            Some(change) => {
                self.agenda.lock().changes_sent += 1;
                ClientAction::Send(vec![change.request.clone()])
            }
            None if self.agenda.lock().is_ending => ClientAction::Send(vec![description()]),
            None => self.pace.pause().unwrap_or_else(|| ClientAction::Send(vec![description()])),
        }
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let change = self.change.take();
        let [response] = responses else { return Ok(ClientProgress::Retry) };
        let code = match response {
            ResponseKind::DescribeQuorum(response) => match response.topics.first().map(|topic| &topic.partitions[0]) {
                Some(quorum) if quorum.error_code == 0 => self.on_description(quorum).map(|()| 0)?,
                Some(quorum) => quorum.error_code,
                None => response.error_code,
            },
            ResponseKind::AddRaftVoter(response) => response.error_code,
            ResponseKind::RemoveRaftVoter(response) => response.error_code,
            ResponseKind::UpdateFeatures(response) => response.error_code,
            other => unreachable!("the operator sends no {}", other.api()),
        };
        if let Some(change) = &change {
            tracing::info!("VOTERS {}: {:?}", ErrorCode::name_of(code), change.request.body);
        }
        // The active controller describes the directory ids of static voters as soon as it knows them.
        if code == ErrorCode::UnsupportedVersion.code() && self.began_static {
            self.change = Some(raise_of_version());
            return Ok(ClientProgress::Retry);
        }
        if UNTIMELY.map(ErrorCode::code).contains(&code) || !all_succeed(response.api().name(), [code])? {
            return Ok(ClientProgress::Retry);
        }
        change.into_iter().for_each(|change| history.count(change.situation));
        Ok(ClientProgress::Made)
    }
}

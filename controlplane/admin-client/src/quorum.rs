//! The controllers, which keep the metadata log.

use base::health::IllNode;
use client::{ClientResult as Result, Cluster, Subject, Target, check, only_entry};
use serde::Serialize;
use settings::MAINTENANCE_TAG;
use wire::messages::describe_quorum_request::{PartitionData, TopicData};
use wire::messages::describe_quorum_response::{Node as VoterListeners, PartitionData as LogState, ReplicaState};
use wire::messages::{DescribeQuorumRequest, DescribeQuorumResponse};

/// A voter fetches twice in a second. After this time without a fetch, it counts as down.
const SILENCE_MAX_MS: i64 = 10_000;

#[derive(Clone, Debug, Serialize)]
pub struct ControllerQuorum {
    /// The active controller.
    pub leader: i32,
    pub epoch: i32,
    pub voters: Vec<ControllerVoter>,
    /// Only the controllers of Pollux tell them.
    #[serde(skip)]
    pub ill_nodes: Vec<IllNode>,
    /// The nodes off which the active controller keeps the leaderships. `None` if it knows no maintenance, as in Kafka.
    #[serde(skip)]
    pub in_maintenance: Option<Vec<i32>>,
}

#[derive(Clone, Debug, Serialize)]
pub struct ControllerVoter {
    pub id: i32,
    /// Committed records of the metadata log that it lacks.
    pub lag: i64,
    /// It leads, or the leader has heard from it lately.
    pub in_contact: bool,
}

/// What the active controller knows of the metadata log, and the listeners of the voters.
pub(super) fn quorum_state(cluster: &mut Cluster) -> Result<(LogState, Vec<VoterListeners>)> {
    ask_controller(cluster).map(|(state, response)| (state, response.nodes))
}

/// Returns the state of the metadata log, and the rest of the response.
fn ask_controller(cluster: &mut Cluster) -> Result<(LogState, DescribeQuorumResponse)> {
    let mut log = TopicData { topic_name: "__cluster_metadata".into(), ..Default::default() };
    log.partitions.push(PartitionData::default());
    let mut request = DescribeQuorumRequest { topics: vec![log], ..Default::default() };
    request.unknown_tags.push(IllNode::TAG, Default::default());
    request.unknown_tags.push(MAINTENANCE_TAG, Default::default());
    cluster.retry(|cluster| {
        let mut response = cluster.call(Target::Any, 2, &request)?;
        check(response.error_code, None, Subject::Cluster)?;
        let topics = std::mem::take(&mut response.topics);
        let state = only_entry(only_entry(topics, Subject::Cluster)?.partitions, Subject::Cluster)?;
        check(state.error_code, None, Subject::Cluster).map(|()| (state, response))
    })
}

pub(super) fn describe_quorum(cluster: &mut Cluster) -> Result<ControllerQuorum> {
    let (state, response) = ask_controller(cluster)?;
    let text_of =
        |wanted| str::from_utf8(response.unknown_tags.iter().find(|(tag, _)| *tag == wanted)?.1.as_ref()).ok();
    let ill_nodes = text_of(IllNode::TAG).unwrap_or_default().lines().filter_map(IllNode::from_line).collect();
    let in_maintenance = text_of(MAINTENANCE_TAG).map(|ids| ids.split(',').filter_map(|id| id.parse().ok()).collect());
    // The leader reports its present time for itself, so the clock of this host does not matter.
    let now = state.current_voters.iter().map(|voter| voter.last_fetch_timestamp).max().unwrap_or(0);
    let is_recent = |voter: &ReplicaState| now.saturating_sub(voter.last_fetch_timestamp) <= SILENCE_MAX_MS;
    let voters = state.current_voters.iter().map(|voter| ControllerVoter {
        id: voter.replica_id,
        lag: state.high_watermark.saturating_sub(voter.log_end_offset.max(0)).max(0),
        in_contact: voter.replica_id == state.leader_id || is_recent(voter),
    });
    let mut voters: Vec<ControllerVoter> = voters.collect();
    voters.sort_unstable_by_key(|voter| voter.id);
    Ok(ControllerQuorum { leader: state.leader_id, epoch: state.leader_epoch, voters, ill_nodes, in_maintenance })
}

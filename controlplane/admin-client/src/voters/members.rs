//! The voters and observers, as the active controller sees them.

use crate::quorum::quorum_state;
use base::{SortedSet, Uuid};
use client::{Address, ClientResult as Result, Cluster};
use serde::{Serialize, Serializer};
use std::fmt;
use std::str::FromStr;
use std::time::{Duration, Instant};
use wire::messages::describe_quorum_response::ReplicaState;

/// A leader holds a fetch this long, and counts it again when it answers. So a voter seems to fetch after its death.
pub(super) const FETCH_WAIT: Duration = Duration::from_millis(500);
/// A voter that runs has fetched several times by then.
const FOLLOWING_WAIT: Duration = Duration::from_secs(3);
const BETWEEN_LOOKS: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Serialize)]
pub struct QuorumMembers {
    pub cluster_id: Option<String>,
    /// With 0, the settings name the voters. With 1, the metadata log does, and they can change.
    pub kraft_version: i16,
    pub leader: i32,
    pub epoch: i32,
    pub voters: Vec<QuorumMember>,
    pub observers: Vec<QuorumMember>,
}

#[derive(Clone, Debug, Serialize)]
pub struct QuorumMember {
    pub id: i32,
    /// A static voter has none.
    #[serde(serialize_with = "as_text")]
    pub directory_id: Option<Uuid>,
    /// Committed records of the metadata log that it lacks.
    pub lag: i64,
    /// The time since its last fetch. `None` if it has not fetched from this leader.
    pub silence_ms: Option<u64>,
    /// Known only of voters.
    pub endpoints: Vec<ControllerEndpoint>,
    /// The leader has measured `silence_ms` after this moment.
    #[serde(skip)]
    asked_at: Instant,
}

/// `LISTENER://HOST:PORT`. A user may leave the listener out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerEndpoint {
    pub listener: Option<String>,
    pub address: Address,
}

impl QuorumMembers {
    pub fn voter(&self, id: i32) -> Option<&QuorumMember> {
        self.voters.iter().find(|voter| voter.id == id)
    }
}

impl QuorumMember {
    pub(super) fn has_fetched_since(&self, moment: Instant) -> bool {
        self.silence_ms.is_some_and(|silence| u128::from(silence) <= self.asked_at.duration_since(moment).as_millis())
    }
}

fn as_text<S: Serializer>(id: &Option<Uuid>, out: S) -> Result<S::Ok, S::Error> {
    id.map(|id| id.to_string()).serialize(out)
}

impl FromStr for ControllerEndpoint {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<ControllerEndpoint, &'static str> {
        let listener = text.split_once("://").map(|(name, _)| name.to_uppercase()).filter(|name| !name.is_empty());
        let address = Address::parse(text).filter(|address| text.ends_with(&format!(":{}", address.port)));
        Ok(ControllerEndpoint { listener, address: address.ok_or("write HOST:PORT or LISTENER://HOST:PORT")? })
    }
}

impl fmt::Display for ControllerEndpoint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.listener.iter().try_for_each(|name| write!(out, "{name}://"))?;
        self.address.fmt(out)
    }
}

impl Serialize for ControllerEndpoint {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(self)
    }
}

pub fn quorum_members(cluster: &mut Cluster) -> Result<QuorumMembers> {
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let asked_at = Instant::now();
    let (state, nodes) = quorum_state(cluster)?;
    // The leader reports its present time for itself. It is an observer while it removes itself.
    let all = state.current_voters.iter().chain(&state.observers);
    let now = all.map(|replica| replica.last_fetch_timestamp).max().unwrap_or(0);
    let member = |replica: &ReplicaState| QuorumMember {
        id: replica.replica_id,
        directory_id: Some(replica.replica_directory_id).filter(|id| *id != Uuid::ZERO),
        lag: state.high_watermark.saturating_sub(replica.log_end_offset.max(0)).max(0),
        silence_ms: (replica.last_fetch_timestamp >= 0).then(|| now.abs_diff(replica.last_fetch_timestamp)),
        endpoints: Vec::new(),
        asked_at,
    };
    let [mut voters, observers] = [&state.current_voters, &state.observers].map(|replicas| {
        let mut members: Vec<QuorumMember> = replicas.iter().map(member).collect();
        members.sort_unstable_by_key(|member| member.id);
        members
    });
    for voter in &mut voters {
        let listeners = nodes.iter().filter(|node| node.node_id == voter.id).flat_map(|node| &node.listeners);
        voter.endpoints.extend(listeners.map(|listener| ControllerEndpoint {
            listener: Some(listener.name.to_string()),
            address: Address::advertised(&listener.host, listener.port.into()),
        }));
    }
    // A broker may report the level late. The directory ids come from the leader.
    let kraft_version = voters.iter().all(|voter| voter.directory_id.is_some()).into();
    Ok(QuorumMembers {
        cluster_id,
        kraft_version,
        leader: state.leader_id,
        epoch: state.leader_epoch,
        voters,
        observers,
    })
}

/// The voters that certainly run now, and have all committed metadata. It takes a moment to find that out.
pub(crate) fn following_voters(cluster: &mut Cluster) -> Result<SortedSet<i32>> {
    watch_fetches(cluster, |quorum| quorum.voters.iter().collect(), |voter| voter.lag == 0)
}

/// The voters and observers that certainly run now. It takes a moment to find that out.
pub fn fetching_nodes(cluster: &mut Cluster) -> Result<SortedSet<i32>> {
    watch_fetches(cluster, |quorum| quorum.voters.iter().chain(&quorum.observers).collect(), |_| true)
}

/// The leader, and those of the `watched` members that fetch from now on, and are `is_fit` at such a fetch.
fn watch_fetches(
    cluster: &mut Cluster,
    watched: fn(&QuorumMembers) -> Vec<&QuorumMember>,
    is_fit: fn(&QuorumMember) -> bool,
) -> Result<SortedSet<i32>> {
    let began = Instant::now();
    let mut found = SortedSet::new();
    loop {
        let quorum = quorum_members(cluster)?;
        let members = watched(&quorum);
        let fetching = members.iter().filter(|member| is_fit(member) && member.has_fetched_since(began + FETCH_WAIT));
        found.extend(fetching.map(|member| member.id).chain([quorum.leader]));
        if members.iter().all(|member| found.contains(&member.id)) || began.elapsed() >= FOLLOWING_WAIT {
            return Ok(found);
        }
        std::thread::sleep(BETWEEN_LOOKS);
    }
}

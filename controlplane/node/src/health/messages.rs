//! The *pulse* that each node sends to the leader of the quorum, and the *bulletin* that it gets back. Both travel in a
//! tagged field of ApiVersions, which Apache Kafka and older releases ignore.

use base::health::{IllNode, Illness};
use base::{NodeId, SortedMap, SortedSet};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use wire::UnknownTags;

/// A release that changes the encoding of these messages takes another tag.
const TAG: u32 = 20_000;
/// Room for a cluster of 10,000 brokers.
const BYTES_MAX: usize = 128 << 10;

/// How another node answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reach {
    /// For how long questions have been unanswered, while the asking node ran.
    pub wait: Duration,
    /// Connections fail at once.
    pub is_refused: bool,
    pub has_answered: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Condition {
    pub has_dataplane: bool,
    /// The node is idle, so its next pulse may come a rest later.
    pub may_rest: bool,
    /// What the node finds wrong with itself.
    pub symptom: Option<Illness>,
    /// For how long it has been waiting for a core or for a disk.
    pub strain: Duration,
    /// Such a wait has been long within the last second.
    pub has_stalled: bool,
    /// The time of a recent journal commit.
    pub commit_time: Option<Duration>,
    /// The limit that the delays of its host and its network call for.
    pub patience: Duration,
    /// The brokers that fetch from it.
    pub followers: SortedSet<NodeId>,
    /// The data planes that it probes.
    pub probes: SortedMap<NodeId, Reach>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pulse {
    pub cluster_id: String,
    pub node: NodeId,
    pub condition: Condition,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bulletin {
    /// The brokers that send pulses, and are unfenced or ill.
    pub brokers: SortedSet<NodeId>,
    /// Those whose pulses are missing. They are probed in each tick.
    pub suspects: Vec<NodeId>,
    pub ill_nodes: Vec<IllNode>,
    /// The widest limit among the brokers and the controller.
    pub patience: Duration,
    /// Half of the brokers have stalled. They share the cause, so no follower is to blame for a late Fetch.
    pub has_common_trouble: bool,
}

impl Bulletin {
    pub fn case(&self, node: NodeId) -> Option<IllNode> {
        self.ill_nodes.iter().copied().find(|case| case.node == node)
    }
}

/// `None` if the receiver does not lead the quorum.
pub(crate) type PulseReply = Option<Bulletin>;

pub(crate) fn to_tags(message: &impl Serialize) -> UnknownTags {
    let mut tags = UnknownTags::NONE;
    tags.push(TAG, postcard::to_stdvec(message).expect("the message has only plain data").into());
    tags
}

/// `None` if the field is missing or malformed.
pub(crate) fn from_tags<T: DeserializeOwned>(tags: &UnknownTags) -> Option<T> {
    let (_, bytes) = tags.iter().find(|(tag, bytes)| *tag == TAG && bytes.len() <= BYTES_MAX)?;
    postcard::from_bytes(bytes).ok()
}

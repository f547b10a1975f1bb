//! What both planes and the commands know about ill nodes (controlplane/FAILOVER.md).

use crate::NodeId;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Messages between nodes have the numbers of these variants, so a new one goes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Illness {
    Dead,
    Silent,
    HungCore,
    HungDrive,
    SlowDrive,
    Full,
    LinkDown,
    Unreachable,
    Isolated,
    HungMetadataDisk,
}

impl Illness {
    pub const ALL: [Illness; 10] = [
        Illness::Dead,
        Illness::Silent,
        Illness::HungCore,
        Illness::HungDrive,
        Illness::SlowDrive,
        Illness::Full,
        Illness::LinkDown,
        Illness::Unreachable,
        Illness::Isolated,
        Illness::HungMetadataDisk,
    ];

    /// The name in metrics, logs and JSON.
    pub fn name(self) -> &'static str {
        self.texts().0
    }

    /// What is wrong with the node, and what to do.
    pub fn description(self) -> &'static str {
        self.texts().1
    }

    fn texts(self) -> (&'static str, &'static str) {
        match self {
            Illness::Dead => ("dead", "it refuses connections; start it, or look at its log"),
            Illness::Silent => ("silent", "it does not answer; check its host and the network"),
            Illness::HungCore => ("hung_core", "one of its data cores hangs; look at its log"),
            Illness::HungDrive => ("hung_drive", "its drive does not complete writes; check the drive"),
            Illness::SlowDrive => ("slow_drive", "its drive is much slower than those of its peers; check the drive"),
            Illness::Full => ("full", "its namespace is full; add space, or lower the retention of topics"),
            Illness::LinkDown => ("link_down", "one of its network ports has no link; check cable and switch"),
            Illness::Unreachable => {
                ("unreachable", "other brokers cannot reach it; check advertised.listeners and firewalls")
            }
            Illness::Isolated => ("isolated", "it cannot reach the other brokers; check its routes, DNS and firewalls"),
            Illness::HungMetadataDisk => {
                ("hung_metadata_disk", "the disk of its data directory hangs; check that disk")
            }
        }
    }

    /// Nothing at all comes from such a node.
    pub fn is_absence(self) -> bool {
        matches!(self, Illness::Dead | Illness::Silent)
    }

    /// Such a node runs, but leaves requests unanswered.
    pub fn is_hang(self) -> bool {
        matches!(self, Illness::HungCore | Illness::HungDrive | Illness::HungMetadataDisk)
    }
}

/// A broker that has to hand its partitions over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IllNode {
    pub node: NodeId,
    pub illness: Illness,
    /// The illness is over. The broker stays out of the ISRs until it has been healthy for some time.
    pub is_recovering: bool,
}

impl IllNode {
    /// With this tagged field, a DescribeQuorum request asks for the ill nodes. The response has it too, with a line for each.
    pub const TAG: u32 = 20_001;

    pub fn to_line(self) -> String {
        format!("{} {} {}\n", self.node, self.illness.name(), self.is_recovering)
    }

    /// `None` also for an illness of a later release.
    pub fn from_line(line: &str) -> Option<IllNode> {
        let mut words = line.split_whitespace();
        let node = NodeId(words.next()?.parse().ok()?);
        let name = words.next()?;
        let illness = Illness::ALL.into_iter().find(|illness| illness.name() == name)?;
        Some(IllNode { node, illness, is_recovering: words.next()?.parse().ok()? })
    }
}

/// The in-sync replicas that an early step has to leave. A smaller ISR also takes an ill broker back.
pub fn in_sync_to_keep(min_insync_replicas: usize) -> usize {
    min_insync_replicas.max(2)
}

/// Whether other brokers may lead the partitions that are still assigned to this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Succession {
    /// Not before the broker's session ends.
    #[default]
    None,
    /// The controller does not answer.
    Possible,
    /// This node hangs, and the controller has handed its partitions over.
    Certain,
}

/// What the control plane tells its data plane about early steps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailoverState {
    /// A follower is silent if its next Fetch is so late. `None` if early steps are off.
    pub fetch_overdue: Option<Duration>,
    pub ill_nodes: Vec<NodeId>,
    pub succession: Succession,
    /// The node cannot learn who its successors are.
    pub has_stale_metadata: bool,
}

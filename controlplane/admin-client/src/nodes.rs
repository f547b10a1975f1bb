//! The brokers and controllers of a cluster, also those that are down.

use super::acls::AclAction;
use super::drives::{NodeDrive, NodeDriveState, drives_of};
use super::insight::controllers::portray_controllers;
use super::insight::portraits::{NodeProduct, Portrait, portray_brokers};
use super::quorum::{ControllerQuorum, describe_quorum};
use super::settings::node_setting;
use super::storage::{Storage, describe_storage};
use base::SortedMap;
use client::{
    Address, Broker, ClientError, ClientResult as Result, Cluster, ErrorKind, Metadata, Subject, Target, check,
};
use serde::Serialize;
use wire::ApiKey;
use wire::messages::{DescribeClusterRequest, DescribeClusterResponse};

/// DescribeCluster lists fenced brokers from this version on.
const FENCED_BROKERS_VERSION: i16 = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    Up,
    /// The cluster counts on it, but it does not answer this client.
    Unreachable,
    /// The cluster has lost it.
    #[default]
    Down,
}

impl NodeState {
    pub fn word(self) -> &'static str {
        match self {
            NodeState::Up => "up",
            NodeState::Unreachable => "unreachable",
            NodeState::Down => "down",
        }
    }
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Node {
    pub id: i32,
    pub state: NodeState,
    /// What a broker advertises on the listener of this client.
    pub host: Option<String>,
    pub port: Option<u16>,
    pub rack: Option<String>,
    pub broker: bool,
    pub controller: bool,
    pub active_controller: bool,
    /// The partitions that it leads, of the topics that the user may describe.
    pub leader_count: usize,
    pub replica_count: usize,
    /// The bytes of its replicas. The three sizes need the right to describe the cluster.
    pub size_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
    pub total_bytes: Option<u64>,
    /// Empty unless it is a broker that tells its sizes.
    pub drives: Vec<NodeDrive>,
    /// `None` if the node does not tell it. Apache Kafka tells it only with the right to read the cluster's settings.
    pub product: Option<NodeProduct>,
    /// The release, such as `0.3.0`. Of Apache Kafka, only the first two numbers are known.
    pub version: Option<String>,
    /// What `pollux version` prints on the node.
    pub build: Option<String>,
}

/// What the cluster says about itself.
pub(super) struct Survey {
    pub metadata: Metadata,
    pub fenced: Vec<Broker>,
    pub storage: Storage,
    pub quorum: Result<ControllerQuorum>,
    /// `None` without the right to read settings, or if the broker does not tell it in time.
    pub default_replication_factor: Option<usize>,
    pub may_read_settings: bool,
    pub is_deletion_paused: bool,
    pub portraits: SortedMap<i32, Portrait>,
}

impl Node {
    pub fn runs_pollux(&self) -> bool {
        self.product == Some(NodeProduct::Pollux)
    }

    pub fn address(&self) -> Option<Address> {
        Some(Address { host: self.host.clone()?, port: self.port? })
    }

    fn measure(&mut self, drives: Vec<NodeDrive>) {
        let online = || drives.iter().filter(|drive| drive.state == NodeDriveState::Online);
        let sum =
            |size: fn(&NodeDrive) -> Option<u64>| online().try_fold(0u64, |total, it| total.checked_add(size(it)?));
        if online().next().is_some() {
            self.size_bytes = sum(|drive| drive.size_bytes);
            self.free_bytes = sum(|drive| drive.free_bytes);
            self.total_bytes = sum(|drive| drive.total_bytes);
        }
        self.drives = drives;
    }
}

impl Survey {
    /// Sorted by id.
    pub fn nodes(&self) -> Vec<Node> {
        let mut nodes: SortedMap<i32, Node> = SortedMap::new();
        for broker in self.fenced.iter().chain(&self.metadata.brokers) {
            let node = nodes.entry(broker.id).or_default();
            node.broker = true;
            node.host = Some(broker.address.host.clone());
            node.port = Some(broker.address.port);
            node.rack = broker.rack.clone();
        }
        for (id, answer) in &self.storage {
            let node = nodes.entry(*id).or_default();
            node.state = NodeState::Up;
            match answer {
                Ok(directories) => node.measure(drives_of(*id, directories)),
                Err(error) if error.code().is_some() || error.kind() == ErrorKind::Unsupported => {}
                Err(_) => node.state = NodeState::Unreachable,
            }
        }
        for partition in self.metadata.topics.values().flatten().flat_map(|topic| &topic.partitions) {
            for id in &partition.replicas {
                let node = nodes.entry(*id).or_default();
                node.broker = true;
                node.replica_count += 1;
                node.leader_count += usize::from(partition.leader == Some(*id));
            }
        }
        if let Ok(quorum) = &self.quorum {
            for voter in &quorum.voters {
                let node = nodes.entry(voter.id).or_default();
                node.controller = true;
                node.active_controller = voter.id == quorum.leader;
                if !node.broker && voter.in_contact {
                    node.state = NodeState::Up;
                }
            }
        }
        for (id, Portrait { product, report, .. }) in &self.portraits {
            let known = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
            let node = nodes.entry(*id).or_default();
            node.product = *product;
            node.version = known(&report.version);
            node.build = known(&report.build);
        }
        nodes.into_iter().map(|(id, node)| Node { id, ..node }).collect()
    }

    /// Adds the portraits of the running nodes that are only controllers.
    pub fn visit_controllers(&mut self, cluster: &mut Cluster) {
        let nodes = self.nodes().into_iter().filter(|node| !node.broker && node.state == NodeState::Up);
        let ids: Vec<i32> = nodes.map(|node| node.id).collect();
        let settings = self.portraits.values().map(|it| &it.security_settings).find(|settings| !settings.is_empty());
        if let Some(settings) = settings.filter(|_| !ids.is_empty()) {
            let portraits = portray_controllers(cluster, &ids, settings);
            self.portraits.extend(portraits);
        }
    }
}

/// Also connects to the nodes that are only controllers, for their software.
pub fn list_nodes(cluster: &mut Cluster) -> Result<Vec<Node>> {
    let mut survey = survey(cluster)?;
    survey.visit_controllers(cluster);
    Ok(survey.nodes())
}

/// Whether the user has this right on the cluster itself.
pub fn is_allowed_on_cluster(cluster: &mut Cluster, operation: AclAction) -> Result<bool> {
    Ok(allows(&describe_cluster(cluster)?, operation))
}

fn allows(described: &DescribeClusterResponse, operation: AclAction) -> bool {
    described.cluster_authorized_operations & (1 << operation as i32) != 0
}

/// `outline`, with the portraits of the brokers. A broker may need seconds for its portrait.
pub(super) fn survey(cluster: &mut Cluster) -> Result<Survey> {
    let mut survey = outline(cluster)?;
    // A broker that refuses to tell its space has answered all the same.
    let running = survey.storage.iter().filter(|(_, it)| it.as_ref().err().is_none_or(|error| error.code().is_some()));
    let running: Vec<i32> = running.map(|(node, _)| *node).collect();
    let may_read_settings = survey.may_read_settings;
    survey.portraits = cluster.within(cluster.detail_time(), |it| portray_brokers(it, &running, may_read_settings));
    Ok(survey)
}

pub(super) fn outline(cluster: &mut Cluster) -> Result<Survey> {
    let metadata = cluster.metadata(None)?;
    let storage = describe_storage(cluster, &metadata.brokers, None);
    let described = match describe_cluster(cluster) {
        Err(error) if error.kind() == ErrorKind::Unsupported => DescribeClusterResponse::default(),
        response => response?,
    };
    // A request without the right would leave a denial in the audit log at each check.
    let may_read_settings = allows(&described, AclAction::DescribeConfigs);
    let answering = storage.iter().find(|(_, answer)| may_read_settings && answer.is_ok()).map(|(node, _)| *node);
    let default_replication_factor =
        answering.and_then(|node| node_setting(cluster, node, "default.replication.factor")?.parse().ok());
    let fenced = described.brokers.iter().filter(|broker| broker.is_fenced).map(|broker| Broker {
        id: broker.broker_id,
        rack: broker.rack.as_deref().map(str::to_owned),
        address: Address::advertised(&broker.host, broker.port),
    });
    Ok(Survey {
        metadata,
        fenced: fenced.collect(),
        storage,
        quorum: cluster.within(cluster.detail_time(), describe_quorum),
        default_replication_factor,
        may_read_settings,
        is_deletion_paused: answering
            .and_then(|node| node_setting(cluster, node, settings::DELETION_PAUSED))
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true")),
        portraits: SortedMap::new(),
    })
}

pub(crate) fn describe_cluster(cluster: &mut Cluster) -> Result<DescribeClusterResponse> {
    cluster.retry(|cluster| {
        let session = cluster.session(Target::Any)?;
        let version = session.version(ApiKey::DescribeCluster, FENCED_BROKERS_VERSION)?;
        let request = DescribeClusterRequest {
            include_cluster_authorized_operations: true,
            include_fenced_brokers: version == FENCED_BROKERS_VERSION,
            ..Default::default()
        };
        let response = session.call(version, &request)?;
        check(response.error_code, response.error_message.as_deref(), Subject::Cluster).map(|()| response)
    })
}

pub(super) fn unknown_node(id: i32) -> ClientError {
    ClientError::new(ErrorKind::NotFound, format!("the cluster has no node {id}; see `pollux cluster nodes`"))
}

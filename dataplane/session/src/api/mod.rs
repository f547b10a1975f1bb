//! One file for each API that is answered from the view alone. Each has a function from the decoded request to the
//! response.

pub mod api_versions;
pub mod describe_cluster;
pub mod describe_topic_partitions;
pub mod find_coordinator;
pub mod init_producer_id;
pub mod metadata;

/// The operations that a client is allowed on a resource, as the bit field of Metadata and DescribeCluster (KIP-430).
pub mod operations {
    use access::{AclOperation, AclResource, Rights};

    /// The value of the field if the client did not ask for it.
    pub const NOT_ASKED: i32 = i32::MIN;

    pub fn of_cluster(rights: &Rights, is_asked: bool) -> i32 {
        match is_asked {
            false => NOT_ASKED,
            true if rights.allows(AclOperation::Describe, AclResource::Cluster) => {
                rights.authorized_operations(AclResource::Cluster)
            }
            true => 0,
        }
    }
}

#[cfg(test)]
pub(crate) mod test_view {
    //! Builds views for the tests of this folder.

    use ::view::{View, ViewBuilder};
    use base::*;
    use link::*;
    use std::sync::Arc;

    /// The rights on a node without an authorizer.
    pub fn all_rights(api: wire::ApiKey) -> access::Rights {
        let caller = access::Caller { principal: Principal::anonymous(), address: [127, 0, 0, 1].into() };
        access::Authorizer::default().rights(api, caller)
    }

    pub fn partition(index: i32, leader: Option<i32>) -> ViewPartition {
        ViewPartition {
            index: PartitionIndex(index),
            leader: leader.map(NodeId),
            leader_epoch: LeaderEpoch(4),
            partition_epoch: PartitionEpoch(0),
            replicas: vec![NodeId(1), NodeId(2)],
            isr: vec![NodeId(1)],
            eligible_leader_replicas: vec![],
            last_known_elr: vec![],
            offline: vec![],
        }
    }

    pub fn broker(id: i32, fenced: bool, listeners: &[&str]) -> ViewChange {
        ViewChange::Broker(ViewBroker {
            id: NodeId(id),
            epoch: BrokerEpoch(1),
            incarnation: Uuid(1),
            rack: None,
            fenced,
            in_controlled_shutdown: false,
            listeners: listeners.iter().map(|l| (l.to_string(), format!("h{id}"), 9092, 0)).collect(),
        })
    }

    pub fn topic(id: u128, name: &str, leaders: &[Option<i32>]) -> ViewChange {
        let partitions = leaders.iter().enumerate().map(|(i, leader)| partition(i as i32, *leader)).collect();
        ViewChange::Topic(ViewTopic { id: TopicId(Uuid(id)), name: name.into(), partitions })
    }

    pub fn view(changes: Vec<ViewChange>) -> Arc<View> {
        let provenance = Provenance { cluster_id: "c".into(), quorum_epoch: 1, metadata_offset: 9, caught_up: true };
        let mut builder = ViewBuilder::new("c".into(), View::default());
        builder.apply(ViewPart { provenance, is_whole: true, last: true, changes }).unwrap().unwrap()
    }

    pub fn partition_id(topic: u128, index: i32) -> PartitionId {
        PartitionId { topic: TopicId(Uuid(topic)), index: PartitionIndex(index) }
    }

    /// A view in which one partition has a core.
    pub fn view_on_core(changes: Vec<ViewChange>, partition: PartitionId, core: CoreId) -> Arc<View> {
        ViewBuilder::new("c".into(), View::clone(&view(changes))).place([(partition, Some(core))])
    }
}

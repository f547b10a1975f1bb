//! The metadata of the simulated cluster, and the link's messages about it.

use base::SortedMap;
use base::*;
use link::*;

pub const CLUSTER: &str = "AAAAAAAAAAAAAAAAAAAAAQ";
pub const NODE: NodeId = NodeId(1);
/// Kafka reserves the directory ids below 100.
pub const DIRECTORY: Uuid = Uuid(100);

#[derive(Clone, Debug)]
pub struct Topic {
    pub name: String,
    pub created_at: i64,
    pub config: Vec<(String, String)>,
    /// Leader epochs by partition index. The partition epochs are equal to them.
    pub epochs: Vec<i32>,
    pub led: bool,
}

/// The metadata, as the metadata log has it.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    pub offset: i64,
    pub topics: SortedMap<TopicId, Topic>,
    pub deleted: SortedMap<TopicId, (Topic, i64)>,
}

impl Cluster {
    pub fn partitions(&self) -> Vec<(PartitionId, String)> {
        let of = |(id, topic): (&TopicId, &Topic)| {
            let (topic_id, name) = (*id, topic.name.clone());
            (0..topic.epochs.len() as i32)
                .map(move |index| (PartitionId { topic: topic_id, index: PartitionIndex(index) }, name.clone()))
        };
        self.topics.iter().flat_map(of).collect()
    }

    pub fn name_of(&self, id: TopicId) -> String {
        let deleted = self.deleted.get(&id).map(|(topic, _)| topic);
        self.topics.get(&id).or(deleted).map(|topic| topic.name.clone()).expect("a topic of ours")
    }

    /// The metadata offset. It rises with every change.
    pub fn offset(&self) -> i64 {
        self.offset
    }

    pub fn topics(&self) -> usize {
        self.topics.len()
    }

    pub fn provenance(&self) -> Provenance {
        Provenance { cluster_id: CLUSTER.into(), quorum_epoch: 1, metadata_offset: self.offset, caught_up: true }
    }

    pub fn assignments(&self, id: TopicId) -> Vec<PartitionAssignment> {
        let topic = &self.topics[&id];
        let assignment = |(index, epoch): (usize, &i32)| PartitionAssignment {
            directory: None,
            partition: PartitionId { topic: id, index: PartitionIndex(index as i32) },
            topic_name: topic.name.clone(),
            created_at: topic.created_at,
            leader: topic.led.then_some(NODE),
            leader_epoch: LeaderEpoch(*epoch),
            partition_epoch: PartitionEpoch(*epoch),
            replicas: vec![NODE],
            isr: vec![NODE],
            recovering: false,
            config: topic.config.clone(),
        };
        topic.epochs.iter().enumerate().map(assignment).collect()
    }

    pub fn view(&self, id: TopicId) -> ViewTopic {
        let topic = &self.topics[&id];
        let partition = |(index, epoch): (usize, &i32)| ViewPartition {
            index: PartitionIndex(index as i32),
            leader: topic.led.then_some(NODE),
            leader_epoch: LeaderEpoch(*epoch),
            partition_epoch: PartitionEpoch(*epoch),
            replicas: vec![NODE],
            isr: vec![NODE],
            eligible_leader_replicas: vec![],
            last_known_elr: vec![],
            offline: vec![],
        };
        let partitions = topic.epochs.iter().enumerate().map(partition).collect();
        ViewTopic { id, name: topic.name.clone(), partitions }
    }
}

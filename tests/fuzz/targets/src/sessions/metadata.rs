//! The cluster that the fuzzed core knows.

use crate::topic_requests::FUZZED_TOPIC;
use base::*;
use link::*;
use std::sync::Arc;

pub fn view() -> Arc<::view::View> {
    let partition = |index, leader| ViewPartition {
        index: PartitionIndex(index),
        leader: Some(NodeId(leader)),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        replicas: vec![NodeId(1), NodeId(2)],
        isr: vec![NodeId(1)],
        eligible_leader_replicas: vec![],
        last_known_elr: vec![],
        offline: vec![],
    };
    let broker = |id| {
        ViewChange::Broker(ViewBroker {
            id: NodeId(id),
            epoch: BrokerEpoch(1),
            incarnation: Uuid(1),
            rack: None,
            fenced: false,
            in_controlled_shutdown: false,
            listeners: vec![("PLAINTEXT".into(), "localhost".into(), 9092, 0)],
        })
    };
    let topic = |id, name: &str, partitions| ViewChange::Topic(ViewTopic { id, name: name.into(), partitions });
    let changes = vec![
        ViewChange::Features { epoch: 1, levels: vec![("share.version".into(), 2)] },
        broker(1),
        broker(2),
        topic(FUZZED_TOPIC, "t", vec![partition(0, 1), partition(1, 1), partition(2, 2)]),
        topic(TopicId(Uuid(78)), "__consumer_offsets", vec![partition(0, 1)]),
    ];
    let provenance = Provenance { cluster_id: "c".into(), quorum_epoch: 1, metadata_offset: 9, caught_up: true };
    let mut builder = ::view::ViewBuilder::new("c".into(), ::view::View::default());
    builder.apply(ViewPart { provenance, is_whole: true, last: true, changes }).expect("a good image");
    let place = |index| (PartitionId { topic: FUZZED_TOPIC, index: PartitionIndex(index) }, Some(CoreId(0)));
    builder.place([place(0), place(1)])
}

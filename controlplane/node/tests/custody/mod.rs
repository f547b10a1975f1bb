//! Repairs, lost devices and stray partitions. Node 1 is the only controller, and nodes 4 to 6 are the brokers.

mod devices;
mod drives;
mod gauges;
pub(crate) mod lost_majority;
mod older_copies;
mod repairs;
mod strays;

use crate::common::cluster::{Cluster, disk_with, member_disk, member_options, plane_of};
use crate::common::disk::MemoryDisk;
use crate::common::plane::Plane;
use base::{NodeId, Offset, PartitionId, PartitionIndex, Uuid};
use image::{MetadataVersion, PartitionRegistration};
use link::{
    Defect, DefectKind, IsrMember, IsrProposal, RepairOrder, RepairProgress, RepairStep, ReplicaReport, ToControlPlane,
    ToDataplane,
};
use pollux_node::ControlPlaneEvent;
use std::time::Duration;
use wire::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{CreateTopicsRequest, IncrementalAlterConfigsRequest};

const VOTER: &str = "controller.quorum.voters=1@node-1:9093";
const SECOND: Duration = Duration::from_secs(1);
/// The levels of metadata.version of Kafka 3.6, which has no directories, and of 3.9, which has no ELR.
const KAFKA_3_6: Option<i16> = Some(14);
const KAFKA_3_9: Option<i16> = Some(21);

const DAMAGE: Defect =
    Defect { kind: DefectKind::Damaged, from: Offset(5), to: Offset(9), needs_drop: false, is_unfit: false };
const STALE: Defect = Defect { kind: DefectKind::Stale, needs_drop: true, ..DAMAGE };
const SUSPECT: Defect = Defect { kind: DefectKind::Suspect, is_unfit: true, ..STALE };

/// A cluster whose topic "t" has one partition.
struct Scene {
    cluster: Cluster,
    id: PartitionId,
}

impl Scene {
    fn new(replicas: &[i32], min_isr: &str, level: Option<i16>) -> Scene {
        let mut scene = Scene { cluster: Cluster::default(), id: PartitionId::default() };
        let features = [(image::FEATURE_ELR.to_owned(), i16::from(level.is_none()))].into();
        let level = level.map_or(MetadataVersion::LATEST, MetadataVersion);
        scene.start_controller(disk_with(&controller::bootstrap_records(level, &features)));
        (4..=6).for_each(|node| scene.start(node, member_disk(node, &[]), plane_of(node)));
        scene.cluster.until_ready();
        scene.id = scene.create("t", 1, replicas);
        scene.set("min.insync.replicas", min_isr);
        scene
    }

    fn start_controller(&mut self, disk: MemoryDisk) {
        self.cluster.start(1, member_options(1, &[VOTER, "process.roles=controller"]), disk);
    }

    fn start(&mut self, node: i32, disk: MemoryDisk, plane: Plane) {
        self.cluster.start(node, member_options(node, &[VOTER]), disk).connect(plane);
        self.cluster.pass(SECOND);
    }

    /// Kills a broker, which is fenced at once. Returns what it starts with next.
    fn stop(&mut self, node: i32) -> (MemoryDisk, Plane) {
        let plane = self.cluster.node(node).disconnect();
        self.settle();
        (self.cluster.kill(node).disk, plane.restarted(self.cluster.now.monotonic.0.into()))
    }

    /// Starts a broker, kills it when it has stored the run that it is about to register, and starts it again.
    fn start_after_interruption(&mut self, node: i32, settings: &str, disk: MemoryDisk, plane: Plane) {
        let run = format!("run={}", plane.hello.run_id);
        let world = self.cluster.start(node, member_options(node, &[settings]), disk);
        world.disk_stalls = true;
        world.connect(plane);
        self.cluster.until(|cluster| {
            let world = cluster.node(node);
            while let Some(work) = world.disk_work.pop_front() {
                let event = world.disk.run(work);
                if world.disk.run_file.as_ref().is_some_and(|file| String::from_utf8_lossy(file).contains(&run)) {
                    return true;
                }
                world.event(event);
            }
            false
        });
        let mut killed = self.cluster.kill(node);
        let plane = killed.plane.take().unwrap().restarted(self.cluster.now.monotonic.0.into());
        self.cluster.start(node, member_options(node, &[settings]), killed.disk).connect(plane);
    }

    fn settle(&mut self) {
        self.cluster.pass(SECOND / 10);
    }

    /// Returns the first partition.
    fn create(&mut self, name: &str, partitions: i32, replicas: &[i32]) -> PartitionId {
        let on = |partition_index| CreatableReplicaAssignment {
            partition_index,
            broker_ids: replicas.to_vec(),
            ..Default::default()
        };
        let assignments = (0..partitions).map(on).collect();
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
        assert_eq!(self.cluster.ask(6, 7, &request).topics[0].error_code, 0);
        self.settle();
        PartitionId { topic: self.cluster.node(1).node.image().topics.id(name).unwrap(), index: PartitionIndex(0) }
    }

    fn set(&mut self, name: &str, value: &str) {
        let configs = vec![AlterableConfig { name: name.into(), value: Some(value.into()), ..Default::default() }];
        let topic = AlterConfigsResource { resource_type: 2, resource_name: "t".into(), configs, ..Default::default() };
        let request = IncrementalAlterConfigsRequest { resources: vec![topic], ..Default::default() };
        assert_eq!(self.cluster.ask(6, 1, &request).responses[0].error_code, 0);
        self.settle();
    }

    fn partition(&self) -> &PartitionRegistration {
        self.cluster.nodes[&1].node.image().topics.partition(self.id).unwrap()
    }

    fn leader(&self) -> Option<i32> {
        self.partition().leader.map(|leader| leader.0)
    }

    fn isr(&self) -> Vec<i32> {
        image::topics::ids(&self.partition().isr)
    }

    fn elr(&self) -> Vec<i32> {
        image::topics::ids(&self.partition().eligible_leader_replicas)
    }

    fn directory(&self, node: i32) -> Uuid {
        self.partition().directory(NodeId(node)).unwrap()
    }

    fn plane(&self, node: i32) -> &Plane {
        self.cluster.nodes[&node].plane.as_ref().unwrap()
    }

    fn is_online(&self, node: i32) -> bool {
        self.plane(node).hello.drives[0].id == self.directory(node)
    }

    fn orders(&self, node: i32) -> Vec<RepairOrder> {
        let orders =
            |message: &ToDataplane| if let ToDataplane::RepairOrders(it) = message { it.clone() } else { Vec::new() };
        self.plane(node).heard.iter().flat_map(orders).filter(|order| order.partition == self.id).collect()
    }

    fn step(&self, node: i32) -> RepairStep {
        self.orders(node).last().map(|order| order.step).unwrap_or_default()
    }

    fn was_permitted_to_drop(&self, node: i32) -> bool {
        self.orders(node).iter().any(|order| matches!(order.step, RepairStep::Drop { .. }))
    }

    /// The node decides at once, but its request does not travel yet.
    fn tell(&mut self, node: i32, defect: Option<Defect>, progress: RepairProgress) {
        let round = self.orders(node).last().map_or(0, |order| order.round);
        let reports = vec![ReplicaReport { partition: self.id, defect, round, progress }];
        let directory = self.plane(node).hello.drives[0].id;
        self.cluster
            .node(node)
            .event(ControlPlaneEvent::Message(ToControlPlane::ReplicaReports { directory, reports }));
    }

    fn report(&mut self, node: i32, defect: Option<Defect>, progress: RepairProgress) {
        self.tell(node, defect, progress);
        self.settle();
    }

    fn propose_isr(&mut self, isr: &[i32]) {
        let PartitionRegistration { leader, leader_epoch, partition_epoch, .. } = *self.partition();
        let members = isr.iter().map(|node| IsrMember { node: NodeId(*node), broker_epoch: None }).collect();
        let proposals = vec![IsrProposal { partition: self.id, leader_epoch, partition_epoch, members }];
        self.cluster.node(leader.unwrap().0).event(ControlPlaneEvent::Message(ToControlPlane::ProposeIsr(proposals)));
        self.settle();
    }
}

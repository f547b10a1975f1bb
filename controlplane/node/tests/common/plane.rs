//! A simulated data plane that follows the rules of the link and keeps its logs in memory.

use super::{CLUSTER, LISTENER, NODE};
use base::{LeaderEpoch, ListenerId, Offset, PartitionId, SortedMap, Uuid};
use batch::{BatchView, Batches};
use bytes::{Bytes, BytesMut};
use link::{
    BoundListener, DataplaneHello, InternalAppendRefusal, InternalReadRefusal, InternalSliceMessage,
    PartitionAssignment, PartitionRemoval, Provenance, ToControlPlane, ToDataplane, ViewBroker, ViewChange, ViewTopic,
};
use std::collections::VecDeque;

/// Splits bytes into parts that fit into one message.
fn cut(bytes: &Bytes) -> impl Iterator<Item = Bytes> {
    (0..bytes.len()).step_by(link::PART_BYTES).map(|at| bytes.slice(at..bytes.len().min(at + link::PART_BYTES)))
}

#[derive(Debug, Default)]
pub struct Log {
    pub batches: Vec<(Offset, Bytes)>,
    pub end: Offset,
}

#[derive(Debug)]
pub struct Plane {
    pub hello: DataplaneHello,
    pub incarnation: Option<Uuid>,
    pub assignments: SortedMap<PartitionId, PartitionAssignment>,
    /// Also those that are no longer assigned, each with its last leader epoch.
    pub stored: SortedMap<PartitionId, LeaderEpoch>,
    /// Reported on each new connection.
    pub defects: SortedMap<PartitionId, link::Defect>,
    pub removed: Vec<PartitionRemoval>,
    pub topics: SortedMap<String, ViewTopic>,
    pub brokers: Vec<ViewBroker>,
    pub configs: Vec<ViewChange>,
    pub logs: SortedMap<PartitionId, Log>,
    pub answers: SortedMap<u64, Option<Bytes>>,
    pub producer_ids: Vec<(i64, u32)>,
    /// All messages from the control plane on this connection.
    pub heard: Vec<ToDataplane>,
    pub stop_asked: bool,
    /// While this is set, the data plane does not confirm assignments and views.
    pub silent: bool,
    /// While this is set, the data plane does not answer `DrainSockets`.
    pub never_done_reading: bool,
    /// While this is set, appends are ignored.
    pub appends_stall: bool,
    /// While this is set, reads go to `stalled_reads`.
    pub reads_stall: bool,
    pub stalled_reads: Vec<link::InternalReadMessage>,
    /// Bodies of large requests that the control plane has not asked for.
    pub bodies: SortedMap<u64, Bytes>,
    /// While this is set, the data plane does not send bodies.
    pub bodies_stall: bool,
    /// The log of each tiered replica.
    pub survey: Option<link::LogSurvey>,
    parts: SortedMap<u64, BytesMut>,
    /// The parts of appends that have come.
    appends: SortedMap<u64, BytesMut>,
    ups: VecDeque<ToControlPlane>,
    unsaid: VecDeque<ToControlPlane>,
}

impl Plane {
    pub fn new(run: u128) -> Plane {
        let hello = DataplaneHello {
            protocol_version: link::PROTOCOL_VERSION,
            software_version: "test".into(),
            cluster_id: CLUSTER.into(),
            node_id: NODE,
            drives: vec![link::Drive { id: Uuid(0x7000), cores: vec![base::CoreId(0)], ..Default::default() }],
            run_id: Uuid(0x9000 + run),
            boot_id: "boot".into(),
            clean_stop: false,
            damaged: false,
            durability_cache: false,
            assignments_offset: None,
            view_offset: None,
            listeners: vec![BoundListener {
                id: ListenerId(0),
                name: LISTENER.into(),
                advertised_host: "localhost".into(),
                advertised_port: 9092,
                security_protocol: 0,
            }],
            producer_ids_in_hand: 0,
            cores: 1,
        };
        Plane {
            hello,
            incarnation: None,
            assignments: SortedMap::new(),
            stored: SortedMap::new(),
            defects: SortedMap::new(),
            removed: Vec::new(),
            topics: SortedMap::new(),
            brokers: Vec::new(),
            configs: Vec::new(),
            logs: SortedMap::new(),
            answers: SortedMap::new(),
            producer_ids: Vec::new(),
            heard: Vec::new(),
            stop_asked: false,
            silent: false,
            never_done_reading: false,
            appends_stall: false,
            bodies: SortedMap::new(),
            bodies_stall: false,
            reads_stall: false,
            stalled_reads: Vec::new(),
            survey: None,
            parts: SortedMap::new(),
            appends: SortedMap::new(),
            ups: VecDeque::new(),
            unsaid: VecDeque::new(),
        }
    }

    /// The first message of a connection.
    pub fn hello(&self) -> ToControlPlane {
        ToControlPlane::Hello(Box::new(self.hello.clone()))
    }

    /// The messages that follow the hello.
    pub fn inventory(&self) -> [ToControlPlane; 2] {
        let reports = self.defects.iter().map(|(id, defect)| link::ReplicaReport {
            partition: *id,
            defect: Some(*defect),
            round: 0,
            progress: link::RepairProgress::Working,
        });
        let stored = self.stored.iter().map(|(id, epoch)| link::StoredPartition {
            partition: *id,
            directory: self.hello.drives[0].id,
            is_served: false,
            created_at: 0,
            leader_epoch: Some(*epoch),
            log_start: Offset::ZERO,
            end: Offset::ZERO,
        });
        [
            ToControlPlane::ReplicaReports { directory: self.hello.drives[0].id, reports: reports.collect() },
            ToControlPlane::StoredPartitions { partitions: stored.collect(), last: true },
        ]
    }

    /// The data plane connects again without a restart.
    pub fn reconnected(mut self) -> Plane {
        self.hello.producer_ids_in_hand = self.producer_ids.iter().map(|(_, count)| count).sum();
        (self.heard, self.ups, self.unsaid) = (Vec::new(), VecDeque::new(), VecDeque::new());
        self.answers.clear();
        self.bodies.clear();
        self
    }

    /// The data plane has restarted with its data.
    pub fn restarted(self, run: u128) -> Plane {
        let mut again = self.reconnected();
        again.hello.run_id = Uuid(0x9000 + run);
        // A new run does not know what the last one had applied.
        again.hello.assignments_offset = None;
        again.hello.producer_ids_in_hand = 0;
        again.producer_ids.clear();
        again.hello.clean_stop = again.stop_asked;
        again.stop_asked = false;
        again
    }

    pub fn epoch(&self, topic: &str, index: i32) -> LeaderEpoch {
        self.assignment(topic, index).leader_epoch
    }

    pub fn assignment(&self, topic: &str, index: i32) -> &PartitionAssignment {
        let found = self
            .assignments
            .values()
            .find(|assignment| assignment.topic_name == topic && assignment.partition.index.0 == index);
        found.unwrap_or_else(|| panic!("no assignment for {topic}-{index}"))
    }

    pub fn work(&mut self) -> Option<ToControlPlane> {
        if !self.silent {
            self.ups.append(&mut self.unsaid);
        }
        self.ups.pop_front()
    }

    pub fn take(&mut self, down: ToDataplane) {
        self.heard.push(down.clone());
        match down {
            ToDataplane::Hello(hello) => {
                assert_eq!((&hello.cluster_id, hello.node_id), (&self.hello.cluster_id, self.hello.node_id));
                assert!(self.incarnation.is_none() || self.heard.len() == 1, "hello comes first, once");
                self.incarnation = Some(hello.incarnation);
            }
            ToDataplane::Assignments(part) => {
                self.check(&part.provenance, self.hello.assignments_offset);
                if part.is_whole && self.heard.iter().filter(|d| matches!(d, ToDataplane::Assignments(_))).count() == 1
                {
                    self.assignments.clear();
                }
                for assignment in part.assignments {
                    self.stored.insert(assignment.partition, assignment.leader_epoch);
                    self.assignments.insert(assignment.partition, assignment);
                }
                for removal in part.removals {
                    let known = self.assignments.remove(&removal.partition);
                    assert!(known.is_none_or(|assignment| removal.removed_at > assignment.created_at), "{removal:?}");
                    self.stored.remove(&removal.partition);
                    self.logs.remove(&removal.partition);
                    self.removed.push(removal);
                }
                if part.last {
                    self.hello.assignments_offset = Some(part.provenance.metadata_offset);
                    self.unsaid.push_back(ToControlPlane::AssignmentsApplied {
                        metadata_offset: part.provenance.metadata_offset,
                    });
                }
            }
            ToDataplane::View(part) => {
                self.check(&part.provenance, self.hello.view_offset);
                part.changes.into_iter().for_each(|change| self.take_change(change));
                if part.last {
                    self.hello.view_offset = Some(part.provenance.metadata_offset);
                    self.unsaid
                        .push_back(ToControlPlane::ViewApplied { metadata_offset: part.provenance.metadata_offset });
                }
            }
            ToDataplane::AnswerPart { id, bytes } => self.parts.entry(id).or_default().extend_from_slice(&bytes),
            ToDataplane::Answer { id, response } => {
                let begun = self.parts.remove(&id).unwrap_or_default();
                let whole = response.map(|rest| {
                    let mut all = begun;
                    all.extend_from_slice(&rest);
                    all.freeze()
                });
                assert!(self.answers.insert(id, whole).is_none(), "one answer a request");
            }
            ToDataplane::SendBody { .. } if self.bodies_stall => {}
            ToDataplane::SendBody { id } => match self.bodies.remove(&id) {
                Some(body) => self.ups.extend(cut(&body).map(|bytes| ToControlPlane::BodyPart { id, bytes })),
                None => self.ups.push_back(ToControlPlane::BodyCancelled { id }),
            },
            ToDataplane::ReleaseCredit { .. }
            | ToDataplane::IsrAnswers(_)
            | ToDataplane::SessionRenewed
            | ToDataplane::Share(_)
            | ToDataplane::ReadUsage { .. }
            | ToDataplane::CountErrors { .. }
            | ToDataplane::RepairOrders(_)
            | ToDataplane::MoveOrders(_)
            | ToDataplane::RequestTime { .. } => {}
            ToDataplane::InternalAppendPart { id, bytes } => {
                self.appends.entry(id).or_default().extend_from_slice(&bytes)
            }
            ToDataplane::InternalAppend(append) => {
                let mut batches = self.appends.remove(&append.id).unwrap_or_default();
                batches.extend_from_slice(&append.batches);
                if !self.appends_stall {
                    let result = self.append(append.partition, append.expected_epoch, &batches.freeze());
                    self.ups.push_back(ToControlPlane::InternalAppended { id: append.id, result });
                }
            }
            ToDataplane::InternalRead(read) if self.reads_stall => self.stalled_reads.push(read),
            ToDataplane::InternalRead(read) => {
                let mut result = self.read(read.partition, read.expected_epoch, read.offset);
                if let Ok(slice) = &mut result {
                    let mut parts: Vec<Bytes> = cut(&slice.batches).collect();
                    slice.batches = parts.pop().unwrap_or_default();
                    self.ups
                        .extend(parts.into_iter().map(|bytes| ToControlPlane::InternalReadPart { id: read.id, bytes }));
                }
                self.ups.push_back(ToControlPlane::InternalRead { id: read.id, result });
            }
            ToDataplane::Tier(call) => self.survey(call),
            ToDataplane::ProducerIds { first, count } => self.producer_ids.push((first, count)),
            ToDataplane::Stop => {
                self.stop_asked = true;
                self.ups.push_back(ToControlPlane::Stopped);
            }
            ToDataplane::Failover(_) | ToDataplane::RaiseDriveEpochs(_) => {}
            ToDataplane::Ping(number) => self.ups.push_back(ToControlPlane::Pong(number)),
            ToDataplane::TransactionVerified { .. } | ToDataplane::WriteMarkers(_) => {}
            ToDataplane::DrainSockets(_) if self.never_done_reading => {}
            ToDataplane::DrainSockets(number) => self.ups.push_back(ToControlPlane::SocketsDrained(number)),
        }
    }

    fn survey(&mut self, call: link::TierCall) {
        assert_eq!(self.assignments[&call.partition].leader_epoch, call.leader_epoch);
        if let (Some(survey), link::TierStep::Tiered { end, .. }) = (&mut self.survey, call.step) {
            survey.tiered_end = Some(end);
        }
        let survey = self.survey.clone().map(Box::new);
        self.ups.push_back(ToControlPlane::Tier(link::TierToControlPlane::Surveyed { id: call.id, survey }));
    }

    fn check(&self, provenance: &Provenance, applied: Option<i64>) {
        assert_eq!(provenance.cluster_id, self.hello.cluster_id);
        assert!(provenance.caught_up);
        assert!(applied.is_none_or(|applied| provenance.metadata_offset >= applied), "images only get newer");
        assert!(matches!(self.heard.first(), Some(ToDataplane::Hello(_))), "hello comes first");
    }

    fn take_change(&mut self, change: ViewChange) {
        match change {
            ViewChange::Topic(topic) => {
                self.topics.insert(topic.name.clone(), topic);
            }
            ViewChange::TopicRemoved(id) => self.topics.retain(|_, topic| topic.id != id),
            ViewChange::Broker(broker) => {
                self.brokers.retain(|known| known.id != broker.id);
                self.brokers.push(broker);
            }
            ViewChange::BrokerRemoved(id) => self.brokers.retain(|known| known.id != id),
            config @ ViewChange::Config { .. } => self.configs.push(config),
            ViewChange::Partitions { .. }
            | ViewChange::Features { .. }
            | ViewChange::Controller(_)
            | ViewChange::Security(_) => {}
        }
    }

    fn append(
        &mut self,
        partition: PartitionId,
        epoch: LeaderEpoch,
        batches: &Bytes,
    ) -> Result<Offset, InternalAppendRefusal> {
        let current = self.leads(partition);
        if current != Some(epoch) {
            return Err(InternalAppendRefusal::OtherEpoch { current });
        }
        let log = self.logs.entry(partition).or_default();
        let base = log.end;
        let (mut records, mut bytes) = (0, BytesMut::from(&batches[..]));
        for view in Batches::new(batches) {
            records += view.expect("a whole batch").last_offset_delta() as u64 + 1;
        }
        // The checksum does not cover offset and epoch.
        bytes[0..8].copy_from_slice(&base.0.to_be_bytes());
        bytes[12..16].copy_from_slice(&epoch.0.to_be_bytes());
        log.batches.push((base, bytes.freeze()));
        log.end = base.plus(records);
        Ok(base)
    }

    fn leads(&self, partition: PartitionId) -> Option<LeaderEpoch> {
        let assignment = self.assignments.get(&partition)?;
        (assignment.leader == Some(self.hello.node_id)).then_some(assignment.leader_epoch)
    }

    fn read(
        &mut self,
        partition: PartitionId,
        epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<InternalSliceMessage, InternalReadRefusal> {
        let current = self.leads(partition);
        if current != Some(epoch) {
            return Err(InternalReadRefusal::OtherEpoch { current });
        }
        let log = self.logs.entry(partition).or_default();
        let mut batches = BytesMut::new();
        let reaches_offset = |bytes| BatchView::parse(bytes).is_ok_and(|(batch, _)| batch.last_offset() >= offset);
        for (_, bytes) in log.batches.iter().filter(|(base, bytes)| *base >= offset || reaches_offset(bytes)) {
            batches.extend_from_slice(bytes);
        }
        Ok(InternalSliceMessage {
            batches: batches.freeze(),
            log_start: Offset::ZERO,
            high_watermark: log.end,
            next: log.end,
        })
    }
}

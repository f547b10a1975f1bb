//! The metadata pipeline: the controller turns requests into records, the quorum commits them, and the loader makes
//! images of what is committed.

pub(crate) mod requests;
pub(crate) mod snapshots;
mod steps;

use crate::events::DiskWork;
use crate::metadata::features::unsupported_level_in;
use crate::security::audit::RefusalAudit;
use crate::security::rules::Rules;
use access::Caller;
use base::health::IllNode;
use base::{LeaderEpoch, Monotonic, Now, Offset, Random, WallMillis};
use bytes::Bytes;
use controller::{Controller, MetadataAppend};
use image::{
    ImageOrigin, MetadataImage, MetadataLoader, MetadataProvenance, MetadataRecord, Publication, RemovedTopic,
};
use quorum::{
    CommittedBatch, Delivery, IncomingRequestId, Leadership, Quorum, QuorumAppendError, QuorumEvent, QuorumOutputs,
    ReplicaKey, Reply, SentRequest, SnapshotFile, SnapshotId, VoterChange, VoterChangeError, VoterEndpoint,
};
use snapshots::SnapshotJob;
use std::collections::VecDeque;
use wire::ResponseKind;

/// What the pipeline wants done. The caller takes it after every call.
#[derive(Default)]
pub(crate) struct MetadataOutputs {
    pub disk: Vec<DiskWork>,
    /// The quorum delivered a snapshot, and this is its image.
    pub snapshot: Option<Publication>,
    pub fault: Option<String>,
    /// The cause of the fault, if no restart can help.
    pub refusal: Option<String>,
}

/// Where the active controller is, as far as this node knows.
pub(crate) enum ControllerPlace {
    Here,
    At(VoterEndpoint),
    Unknown,
}

/// A response of this node's controller. `MetadataPipeline::fate` says when it is valid.
pub(crate) struct Uncommitted {
    /// The last record that the response depends on.
    offset: i64,
    /// `MetadataPipeline::deactivations` when the controller decided.
    deactivations: u64,
    response: ResponseKind,
}

impl Uncommitted {
    pub fn response(&self) -> &ResponseKind {
        &self.response
    }

    pub fn into_response(self) -> ResponseKind {
        self.response
    }
}

/// What has become of the records of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Published,
    /// This node no longer leads. The next leader may or may not have the records.
    Resigned,
    /// The log has refused a batch of this request, or of one that was open at the same time.
    Dropped,
}

/// A batch of the controller's that the quorum has not taken yet.
struct UnsentBatch {
    records: Vec<Bytes>,
    /// The offset that the controller expects for the last record.
    last_offset: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Running,
    /// This node writes no snapshots. It becomes the controller only if it has peers that need one.
    Stopping,
    /// The quorum takes no more records.
    Closing,
}

pub(crate) struct MetadataPipeline {
    cluster_id: String,
    quorum: Quorum,
    controller: Controller,
    loader: MetadataLoader,
    rules: Rules,
    refusals: RefusalAudit,
    random: Random,
    unsent: VecDeque<UnsentBatch>,
    steps: steps::Steps,
    /// Records of the snapshot that the quorum is delivering.
    snapshot: Option<Vec<Bytes>>,
    /// The offset of the last record that the loader has; -1 before the first.
    loaded: i64,
    /// The end of the last batch that the loader has, and the time of its append.
    last_batch: Option<(SnapshotId, WallMillis)>,
    /// The voters that the controller was last told.
    voters: Vec<ReplicaKey>,
    /// The kraft.version at the last publication.
    published_kraft_version: i16,
    /// Set while this node leads the quorum.
    leader_epoch: Option<LeaderEpoch>,
    /// Why the records that formatting left cannot start a new cluster.
    bootstrap_error: Option<String>,
    stage: Stage,
    /// How often the controller has given up its uncommitted records, and why it did so last.
    deactivations: u64,
    last_deactivation: Fate,
    quorum_requests: Vec<SentRequest>,
    quorum_replies: Vec<(IncomingRequestId, Reply)>,
    outputs: MetadataOutputs,
}

impl MetadataPipeline {
    pub fn new(
        cluster_id: String,
        quorum: Quorum,
        controller: Controller,
        rules: Rules,
        bootstrap_error: Option<String>,
        random: Random,
    ) -> MetadataPipeline {
        MetadataPipeline {
            cluster_id,
            voters: quorum.voters().iter().map(|voter| voter.key).collect(),
            published_kraft_version: quorum.kraft_version(),
            quorum,
            controller,
            loader: MetadataLoader::default(),
            rules,
            refusals: RefusalAudit::default(),
            random,
            unsent: VecDeque::new(),
            steps: steps::Steps::default(),
            snapshot: None,
            loaded: -1,
            last_batch: None,
            leader_epoch: None,
            bootstrap_error,
            stage: Stage::Running,
            deactivations: 0,
            last_deactivation: Fate::Resigned,
            quorum_requests: Vec::new(),
            quorum_replies: Vec::new(),
            outputs: MetadataOutputs::default(),
        }
    }

    pub fn handle(&mut self, event: QuorumEvent, now: Now) {
        let outputs = self.quorum.handle(event, now);
        self.on_quorum_outputs(outputs, now);
    }

    /// Lets the quorum do what it can do now. Returns true if anything happened.
    pub fn advance_quorum(&mut self, now: Now) -> bool {
        let sent = self.send_batches(now);
        let outputs = self.quorum.poll(now);
        let has_outputs = self.on_quorum_outputs(outputs, now);
        self.load_committed() || has_outputs || sent || self.activate_controller(now)
    }

    pub fn check_voter_change(&self, change: &VoterChange, now: Now) -> Result<(), VoterChangeError> {
        self.quorum.check_voter_change(change, now)?;
        // The controller has chosen the offsets of its unsent records, so no control record may pass them.
        if self.is_controller() && self.unsent.is_empty() { Ok(()) } else { Err(VoterChangeError::Busy) }
    }

    /// Returns the offset that has to be committed.
    pub fn change_voters(&mut self, change: &VoterChange, now: Now) -> Result<Offset, VoterChangeError> {
        self.check_voter_change(change, now)?;
        let offset = self.quorum.change_voters(change, now)?;
        self.controller.skip_to(self.quorum.next_offset().0);
        Ok(offset)
    }

    pub fn audit_refusal(&mut self, caller: &Caller, response: &ResponseKind, now: Monotonic) {
        self.refusals.on_response(caller, response, now);
    }

    /// `None` while the records are on their way.
    pub fn fate(&self, decided: &Uncommitted) -> Option<Fate> {
        if decided.deactivations != self.deactivations {
            return Some(self.last_deactivation);
        }
        (decided.offset <= self.image().provenance.offset).then_some(Fate::Published)
    }

    pub fn set_ill_nodes(&mut self, ill: &[IllNode]) {
        self.controller.set_ill_nodes(ill);
    }

    pub fn take_quorum_requests(&mut self) -> Vec<SentRequest> {
        std::mem::take(&mut self.quorum_requests)
    }

    pub fn take_quorum_replies(&mut self) -> Vec<(IncomingRequestId, Reply)> {
        std::mem::take(&mut self.quorum_replies)
    }

    /// The next image. The first one includes everything that the quorum has committed.
    pub fn poll_publication(&mut self) -> Option<Publication> {
        if !self.steps.may_publish(self.has_caught_up()) {
            return None;
        }
        let publication = self.publish();
        self.rules.on_caught_up(self.loader.image());
        publication
    }

    fn publish(&mut self) -> Option<Publication> {
        let mut publication = self.loader.poll_publication()?;
        // Clients see kraft.version among the features, although no metadata record has it.
        publication.delta.features |= self.published_kraft_version != self.quorum.kraft_version();
        self.published_kraft_version = self.quorum.kraft_version();
        self.rules.on_publication(&publication);
        Some(publication)
    }

    pub fn rules(&self) -> &Rules {
        &self.rules
    }

    pub fn take_outputs(&mut self) -> MetadataOutputs {
        std::mem::take(&mut self.outputs)
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.quorum.next_deadline(), self.next_step()])
    }

    /// The last published image.
    pub fn image(&self) -> &MetadataImage {
        self.loader.image()
    }

    /// The loader has every record below the high watermark that this node knows.
    pub fn has_caught_up(&self) -> bool {
        self.quorum.high_watermark().is_some_and(|watermark| self.loaded + 1 >= watermark.0)
    }

    /// What messages to the data plane say about the quorum.
    pub fn image_origin(&self) -> ImageOrigin {
        ImageOrigin {
            cluster_id: self.cluster_id.clone(),
            caught_up: self.has_caught_up(),
            kraft_version: self.quorum.kraft_version(),
            // Clients send their admin requests there, and every broker forwards them.
            controller: Some(self.quorum.local().id),
        }
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    pub fn is_sole_voter(&self) -> bool {
        self.quorum.voters().is_only(&self.quorum.local())
    }

    /// The cluster has another voter or another broker.
    pub fn has_other_nodes(&self) -> bool {
        !self.is_sole_voter() || self.image().cluster.brokers.keys().any(|id| *id != self.quorum.local().id)
    }

    pub fn controller_place(&self) -> ControllerPlace {
        if self.is_controller() {
            return ControllerPlace::Here;
        }
        self.quorum.leader_endpoint().map_or(ControllerPlace::Unknown, ControllerPlace::At)
    }

    /// This node is the active controller.
    pub fn is_controller(&self) -> bool {
        self.controller.is_active()
    }

    pub fn quorum(&self) -> &Quorum {
        &self.quorum
    }

    pub fn controller(&self) -> &Controller {
        &self.controller
    }

    /// Topics that were removed after this metadata offset.
    pub fn removed_since(&self, offset: i64) -> impl Iterator<Item = &RemovedTopic> {
        self.loader.removed_since(offset)
    }

    /// The data plane has recorded all removals up to this metadata offset.
    pub fn forget_removed_until(&mut self, offset: i64) {
        self.loader.forget_removed_until(offset);
    }

    pub fn begin_stop(&mut self) {
        self.stage = self.stage.max(Stage::Stopping);
    }

    pub fn is_stopping(&self) -> bool {
        self.stage > Stage::Running
    }

    pub fn close(&mut self, now: Now) {
        self.stage = Stage::Closing;
        self.handle(QuorumEvent::Stop, now);
    }

    /// After `close`: all records are on disk.
    pub fn is_closed(&self, now: Now) -> bool {
        self.quorum.is_stopped(now)
    }

    /// Returns true if there were any outputs.
    fn on_quorum_outputs(&mut self, outputs: QuorumOutputs, now: Now) -> bool {
        let has_any = !outputs.jobs.is_empty() || !outputs.reads.is_empty() || !outputs.deliveries.is_empty();
        self.outputs.disk.extend(outputs.jobs.into_iter().map(DiskWork::Job));
        self.outputs.disk.extend(outputs.reads.into_iter().map(DiskWork::Read));
        self.quorum_requests.extend(outputs.requests);
        self.quorum_replies.extend(outputs.replies);
        self.follow_voters(now);
        for delivery in outputs.deliveries {
            if self.outputs.fault.is_none() {
                self.on_delivery(delivery, now);
            }
        }
        if let Some(fault) = outputs.fault {
            self.fail(fault);
        }
        has_any
    }

    fn follow_voters(&mut self, now: Now) {
        let keys = || self.quorum.voters().iter().map(|voter| voter.key);
        if !keys().eq(self.voters.iter().copied()) {
            self.voters = keys().collect();
            self.controller.set_voters(keys().map(|key| key.id).collect(), now.monotonic);
            let voters: Vec<String> = keys().map(|key| key.to_string()).collect();
            tracing::info!(voters = voters.join(", "), "the voters of the quorum have changed");
        }
    }

    fn on_delivery(&mut self, delivery: Delivery, now: Now) {
        match delivery {
            Delivery::SnapshotBegin { .. } => {
                self.steps.on_snapshot();
                self.load_committed();
                self.snapshot = Some(Vec::new());
            }
            Delivery::SnapshotBatch(batch) => {
                let snapshot = self.snapshot.as_mut().expect("SnapshotBegin comes before the batches");
                snapshot.extend(batch.records);
            }
            Delivery::SnapshotEnd { id } => self.load_snapshot(id),
            Delivery::Committed(batch) => {
                self.steps.on_committed(batch);
                self.load_committed();
            }
            Delivery::Leadership(Leadership::Leader { epoch, .. }) => {
                self.leader_epoch = Some(epoch);
                self.activate_controller(now);
            }
            Delivery::Leadership(Leadership::Resigned { .. }) => {
                self.leader_epoch = None;
                self.deactivate_controller(Fate::Resigned);
            }
            Delivery::Leadership(Leadership::Follower { epoch, leader }) => {
                self.leader_epoch = None;
                if let Some(leader) = leader {
                    tracing::info!(%epoch, %leader, "another node leads the quorum");
                }
            }
            Delivery::SnapshotWritten { id } => tracing::info!(%id, "wrote a snapshot of the metadata"),
        }
    }

    fn load_snapshot(&mut self, id: SnapshotId) {
        let records = self.snapshot.take().expect("SnapshotBegin comes before SnapshotEnd");
        let offset = id.offset.0 - 1;
        let provenance = MetadataProvenance { offset, epoch: id.epoch.0, append_time: -1 };
        if let Err(error) = self.loader.load_snapshot(provenance, &records) {
            self.outputs.refusal = unsupported_level_in(&records);
            return self.fail(format!("the metadata snapshot {id} cannot be loaded: {error}"));
        }
        self.loaded = offset;
        // The controller starts from the image that is published.
        if let Some(publication) = self.publish() {
            self.controller.load_snapshot(publication.image.clone());
            self.outputs.snapshot = Some(publication);
        }
    }

    fn on_committed(&mut self, batch: &CommittedBatch) {
        let last = batch.last_offset.0;
        let provenance = MetadataProvenance { offset: last, epoch: batch.epoch.0, append_time: batch.appended_at.0 };
        if self.controller.is_active() {
            self.controller.on_committed(last);
        } else if let Err(error) = self.load_into_controller(batch) {
            self.outputs.refusal = unsupported_level_in(&batch.records);
            return self.fail(error);
        }
        if let Err(error) = self.loader.load_batch(batch.base_offset.0, provenance, &batch.records) {
            return self.fail(error);
        }
        self.loaded = last;
        self.last_batch = Some((quorum::snapshot_id(batch), batch.appended_at));
    }

    fn load_into_controller(&mut self, batch: &CommittedBatch) -> Result<(), String> {
        let records = batch.records.iter().map(|bytes| MetadataRecord::decode(bytes)).collect::<Result<Vec<_>, _>>();
        let loaded = match records {
            Ok(records) if records.is_empty() => Ok(()),
            Ok(records) => {
                self.controller.load_batch(batch.base_offset.0, &records).map_err(|error| format!("{error:?}"))
            }
            Err(error) => Err(error.to_string()),
        };
        loaded.map_err(|error| {
            format!(
                "the metadata batch at offset {} cannot be loaded: {error}. If other nodes load it, this one has \
                 another history, for example from `format --standalone`: see \
                 controlplane/pollux/docs/repair.md#replace-a-whole-node",
                batch.base_offset
            )
        })
    }

    /// The leader of the quorum becomes the controller when it has loaded the whole log.
    fn activate_controller(&mut self, now: Now) -> bool {
        let Some(epoch) = self.leader_epoch else { return false };
        let end = self.quorum.next_offset().0;
        let last_stage = if self.is_sole_voter() { Stage::Running } else { Stage::Stopping };
        if self.controller.is_active() || self.loaded + 1 != end || self.stage > last_stage {
            return false;
        }
        if self.controller.image().features.metadata_version.is_none()
            && let Some(error) = self.bootstrap_error.take()
        {
            self.fail(error);
            return true;
        }
        match self.controller.claim(end, now) {
            Ok(append) => {
                if !self.is_sole_voter() {
                    tracing::info!(%epoch, end, "this node is the active controller");
                }
                self.append(append);
            }
            Err(error) => self.fail(error.message.unwrap_or_else(|| error.code.name().to_owned())),
        }
        true
    }

    fn deactivate_controller(&mut self, cause: Fate) {
        if self.controller.is_active() {
            self.controller.renounce();
        }
        self.unsent.clear();
        self.deactivations += 1;
        self.last_deactivation = cause;
    }

    fn append(&mut self, append: MetadataAppend) {
        let mut next = append.base_offset;
        for batch in append.batches {
            next += batch.len() as i64;
            let records = batch.iter().map(MetadataRecord::encode).collect();
            self.unsent.push_back(UnsentBatch { records, last_offset: next - 1 });
        }
    }

    /// Passes batches to the quorum until its queue is full.
    fn send_batches(&mut self, now: Now) -> bool {
        if self.stage == Stage::Closing {
            return false;
        }
        let mut has_sent = false;
        while let (Some(batch), Some(epoch)) = (self.unsent.front(), self.leader_epoch) {
            match self.quorum.append(epoch, batch.records.clone(), now) {
                Ok(last) => {
                    assert_eq!(last.0, batch.last_offset, "controller and quorum count the same records");
                    self.unsent.pop_front();
                }
                Err(QuorumAppendError::Busy) => break,
                Err(error @ (QuorumAppendError::TooLarge { .. } | QuorumAppendError::NotLeader(_))) => {
                    // The controller drops what is not committed and starts again from the committed state.
                    tracing::error!(%error, "a metadata change cannot be appended; the requests for it fail");
                    self.deactivate_controller(Fate::Dropped);
                }
            }
            has_sent = true;
        }
        has_sent
    }

    fn fail(&mut self, error: impl std::fmt::Display) {
        self.outputs.fault.get_or_insert(error.to_string());
    }
}

/// Work in steps, and on other threads.
impl MetadataPipeline {
    pub fn begin_event(&mut self) {
        self.steps.begin_event();
    }

    /// Returns true if it has applied a batch.
    fn load_committed(&mut self) -> bool {
        let mut has_work = false;
        while self.outputs.fault.is_none()
            && let Some(batch) = self.steps.next_batch()
        {
            self.on_committed(&batch);
            has_work = true;
        }
        has_work
    }

    /// Lets the controller do a step of its own work, such as fencing brokers. Returns true if it has made records.
    pub fn advance_controller(&mut self, now: Now) -> bool {
        self.controller.discount_pause(now.monotonic);
        if !self.steps.has_budget() || !self.has_room() {
            return false;
        }
        let Some(append) = self.controller.poll(now) else { return false };
        self.steps.end_step();
        let has_records = !append.is_empty();
        self.append(append);
        has_records
    }

    /// Whether a request that `decide_in_steps` has left unfinished may be repeated now. If not, ask in the next event.
    pub fn may_continue(&mut self) -> bool {
        self.steps.await_step();
        !self.is_controller() || (self.steps.has_budget() && self.has_room())
    }

    fn has_room(&self) -> bool {
        self.stage < Stage::Closing && self.controller.next_offset() - self.loaded <= steps::RECORDS_AHEAD_MAX
    }

    fn next_step(&self) -> Option<Monotonic> {
        if self.steps.is_due(self.has_room()) {
            return Some(Monotonic::ZERO);
        }
        self.controller.next_deadline().filter(|_| self.has_room())
    }

    /// Begins a snapshot if the quorum asks for one. `on_snapshot_encoded` takes the result of the job.
    pub fn begin_snapshot_if_due(&mut self, now: Now) -> Option<SnapshotJob> {
        let is_blocked = self.stage > Stage::Running || self.loader.in_transaction();
        if is_blocked || !self.quorum.is_snapshot_due(now) {
            return None;
        }
        let (id, last_time) = self.last_batch.filter(|(id, _)| self.image().provenance.offset + 1 == id.offset.0)?;
        let begun = self.quorum.begin_snapshot(id, last_time, now);
        let file = begun
            .inspect_err(|error| tracing::debug!(%error, "no snapshot of the metadata can be written now"))
            .ok()?;
        Some(SnapshotJob::new(self.image().clone(), file))
    }

    pub fn on_snapshot_encoded(&mut self, file: SnapshotFile) {
        if self.stage == Stage::Running {
            self.quorum.finish_snapshot(file);
        }
    }
}

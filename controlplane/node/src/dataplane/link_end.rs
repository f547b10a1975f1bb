//! The control plane's end of the link: which data plane is connected, what it has applied, and the messages to it.

use crate::dataplane::large_requests::LargeRequests;
use crate::dataplane::stored_partitions::StoredPartitions;
use crate::drives::Drives;
use base::health::FailoverState;
use base::{Monotonic, NodeId, PartitionId, SortedSet, Uuid};
use bytes::{Bytes, BytesMut};
use image::assignments::{all_assignments, assignment_of, changed_assignments, removed_replicas};
use image::client_view::{changed_view, whole_view};
use image::{ImageOrigin, MetadataImage, Publication, RemovedTopic};
use link::{
    AssignmentsPart, DataplaneHello, DriveState, ForwardedRequest, IMAGE_ITEMS_MAX, InternalAppendMessage, PART_BYTES,
    PROTOCOL_VERSION, PartitionRemoval, Provenance, StoredPartition, ToDataplane,
};
use std::time::Duration;
use wire::{ApiKey, ErrorSet, ResponseKind};

/// The largest response. It has to fit into the 512 MiB of messages that may wait for the data plane.
const RESPONSE_BYTES_MAX: usize = 448 << 20;

/// A forwarded request that waits for its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    /// The data plane's id of the request.
    pub id: u64,
    pub api: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
}

/// The metadata offsets up to which a data plane has assignments and view; -1 if it has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkOffsets {
    pub assignments: i64,
    pub view: i64,
}

impl Default for LinkOffsets {
    fn default() -> LinkOffsets {
        LinkOffsets { assignments: -1, view: -1 }
    }
}

impl LinkOffsets {
    pub(crate) fn includes(self, other: LinkOffsets) -> bool {
        self.assignments >= other.assignments && self.view >= other.view
    }

    /// Compares `assignments` and `view` with their values in `other`.
    /// Returns the lowest of those that lag behind, or `None` if neither lags.
    pub(crate) fn lowest_behind(self, other: LinkOffsets) -> Option<i64> {
        let pairs = [(self.assignments, other.assignments), (self.view, other.view)];
        pairs.into_iter().filter(|(own, other)| own < other).map(|(own, _)| own).min()
    }
}

/// The state of one connection. It starts anew when a data plane connects or disconnects.
#[derive(Debug, Default)]
struct Connection {
    /// `None` while no data plane is connected.
    hello: Option<DataplaneHello>,
    /// The data plane got hello and its images. Before that, it gets no other messages.
    is_initialized: bool,
    sent: LinkOffsets,
    applied: LinkOffsets,
    last_heard: Monotonic,
    pings: u64,
    /// A core has not answered for a session timeout.
    is_silent: bool,
    /// What the data plane was told last.
    failover: FailoverState,
    /// Requests that came before the data plane was initialized. The link's credit limits them.
    early_requests: Vec<ForwardedRequest>,
    large_requests: LargeRequests,
    stored: StoredPartitions,
    drives: Drives,
    /// That of the last image or publication that the data plane was told about.
    provenance: Option<Provenance>,
    /// The stray partitions that the data plane keeps.
    strays: usize,
}

#[derive(Debug, Default)]
pub(crate) struct DataplaneLink {
    /// A data plane has been connected in this run of the control plane.
    has_been_connected: bool,
    connection: Connection,
    /// Not yet taken by `take_messages`.
    messages: Vec<ToDataplane>,
    /// Not yet taken by `take_errors`.
    errors: Vec<(ApiKey, ErrorSet)>,
    refusal: Option<String>,
    responses: u64,
}

impl DataplaneLink {
    pub fn connect(&mut self, hello: DataplaneHello, now: Monotonic) {
        let (run, version, cores) = (hello.run_id, &hello.software_version, hello.cores);
        if std::mem::replace(&mut self.has_been_connected, true) {
            tracing::info!(%run, version, cores, "the data plane has connected again");
        } else {
            tracing::debug!(%run, version, cores, "the data plane has connected");
        }
        let drives = Drives::new(&hello, now);
        self.connection = Connection { hello: Some(hello), drives, last_heard: now, ..Default::default() };
    }

    /// Why a data plane that sends this hello cannot be served, if so.
    pub fn hello_error(&self, hello: &DataplaneHello, cluster_id: &str, node: NodeId) -> Option<String> {
        let (version, cluster, its_node) = (hello.protocol_version, &hello.cluster_id, hello.node_id);
        if self.is_connected() {
            Some("the data plane sent hello twice on one connection".to_owned())
        } else if version != PROTOCOL_VERSION {
            Some(format!(
                "the data plane has version {version} of the link protocol, the control plane version {PROTOCOL_VERSION}"
            ))
        } else if cluster != cluster_id {
            Some(format!("the superblock says cluster {cluster}, but meta.properties says {cluster_id}"))
        } else if its_node != node {
            Some(format!("the superblock says node {its_node}, but meta.properties says {node}"))
        } else if hello.drives.is_empty() {
            Some("the data plane has no directory".to_owned())
        } else {
            None
        }
    }

    /// Forgets the connection. Returns false if there was none.
    pub fn disconnect(&mut self) -> bool {
        std::mem::take(&mut self.connection).hello.is_some()
    }

    /// Closes the connection, because this data plane cannot be served.
    pub fn refuse(&mut self, reason: String) {
        tracing::error!(
            reason,
            "the control plane refused the data plane and closed the connection; the control plane connects again after a second"
        );
        self.disconnect();
        self.refusal = Some(reason);
    }

    pub fn take_errors(&mut self) -> Vec<(ApiKey, ErrorSet)> {
        std::mem::take(&mut self.errors)
    }

    pub fn take_refusal(&mut self) -> Option<String> {
        self.refusal.take()
    }

    /// Queues a message. It is dropped if no data plane is connected.
    pub fn send(&mut self, message: ToDataplane) {
        if self.is_connected() {
            self.messages.push(message);
        }
    }

    /// Sends an append in as many messages as it needs.
    pub fn append(&mut self, mut append: InternalAppendMessage) {
        while append.batches.len() > PART_BYTES {
            self.send(ToDataplane::InternalAppendPart { id: append.id, bytes: append.batches.split_to(PART_BYTES) });
        }
        self.send(ToDataplane::InternalAppend(append));
    }

    pub fn take_messages(&mut self) -> Vec<ToDataplane> {
        std::mem::take(&mut self.messages)
    }

    pub fn on_stored(&mut self, partitions: Vec<StoredPartition>, is_last: bool) {
        self.connection.drives.on_stored(&partitions);
        self.connection.stored.add(partitions, is_last);
    }

    pub fn drives(&self) -> &Drives {
        &self.connection.drives
    }

    pub fn drives_mut(&mut self) -> &mut Drives {
        &mut self.connection.drives
    }

    /// Returns false if the data plane has no such drive, or if its failure is known.
    pub fn on_drive_failed(&mut self, directory: Uuid, reason: &str, now: Monotonic) -> bool {
        let Some(drive) = self.connection.drives.on_failed(directory, now) else { return false };
        tracing::error!(%directory, drive, reason, "a directory of the data plane has failed");
        let drives = self.connection.hello.iter_mut().flat_map(|hello| &mut hello.drives);
        drives.filter(|drive| drive.id == directory).for_each(|drive| drive.state = DriveState::Failed);
        true
    }

    /// Returns the drive, if the data plane has it.
    pub fn on_drive_epoch_raised(&mut self, directory: Uuid, epoch: u64) -> Option<&link::Drive> {
        let drive = self.connection.hello.as_mut()?.drives.iter_mut().find(|drive| drive.id == directory)?;
        drive.epoch = epoch;
        Some(drive)
    }

    /// Until the data plane has its images, the report of its stored partitions tells where a replica is.
    pub fn on_move_ended(&mut self, report: link::MoveReport, image: &MetadataImage) {
        if self.is_initialized() {
            self.connection.drives.on_move_ended(report, image);
        }
    }

    fn send_assignments(&mut self, mut part: AssignmentsPart, image: &MetadataImage) {
        self.connection.drives.fill(&mut part, image);
        self.send(ToDataplane::Assignments(Box::new(part)));
    }

    /// A message about single replicas, although the metadata has not changed.
    fn extra_part(&self) -> AssignmentsPart {
        let provenance = self.connection.provenance.clone().expect("the data plane has its images");
        AssignmentsPart { provenance, is_whole: false, last: true, assignments: Vec::new(), removals: Vec::new() }
    }

    /// The drive or the throttle of the replica has changed.
    pub fn assign_again(&mut self, id: PartitionId, image: &MetadataImage) {
        let Some(node) = self.hello().map(|hello| hello.node_id).filter(|_| self.is_initialized()) else { return };
        let assignments = assignment_of(image, node, id).into_iter().collect();
        self.send_assignments(AssignmentsPart { assignments, ..self.extra_part() }, image);
    }

    /// Deletes what a replica has got in its refill.
    pub fn give_up_refill(&mut self, partition: PartitionId) {
        self.connection.drives.give_up_refill(partition);
        let mut part = self.extra_part();
        part.removals.push(PartitionRemoval { partition, removed_at: i64::MAX });
        self.send(ToDataplane::Assignments(Box::new(part)));
    }

    /// `Some` from the end of the data plane's report until it gets its images.
    pub fn stored(&self) -> Option<&StoredPartitions> {
        Some(&self.connection.stored).filter(|stored| stored.is_complete())
    }

    pub fn strays(&self) -> usize {
        self.connection.strays
    }

    /// Sends the whole state to a data plane that has just connected. An image deletes no partitions
    /// (controlplane/README.md rule 2), so the removals that the data plane may have missed come with it. Stray
    /// partitions are removed, unless they are `in_doubt` and no record has removed their topic.
    pub fn send_images<'a>(
        &mut self,
        image: &MetadataImage,
        removed: impl Iterator<Item = &'a RemovedTopic>,
        mut in_doubt: SortedSet<PartitionId>,
        node: NodeId,
        origin: &ImageOrigin,
    ) {
        let mut removals: Vec<PartitionRemoval> = removed.flat_map(|topic| removed_replicas(topic, node)).collect();
        let recorded: SortedSet<PartitionId> = removals.iter().map(|removal| removal.partition).collect();
        in_doubt.retain(|id| !recorded.contains(id));
        let (obsolete, kept) = std::mem::take(&mut self.connection.stored).sort_out(&image.topics, node, &in_doubt);
        self.connection.strays = kept;
        let removal = |id: &PartitionId| PartitionRemoval { partition: *id, removed_at: image.provenance.offset };
        removals.extend(obsolete.iter().filter(|id| !recorded.contains(id)).map(removal));
        for removals in removals.chunks(IMAGE_ITEMS_MAX) {
            let part = AssignmentsPart {
                provenance: origin.provenance(image),
                is_whole: true,
                last: false,
                assignments: Vec::new(),
                removals: removals.to_vec(),
            };
            self.send_assignments(part, image);
        }
        for part in all_assignments(image, node, origin) {
            self.send_assignments(part, image);
        }
        self.connection.drives.on_first_image(image.provenance.offset);
        self.connection.provenance = Some(origin.provenance(image));
        for part in whole_view(image, origin) {
            self.send(ToDataplane::View(Box::new(part)));
        }
        self.note_sent(image.provenance.offset, true, true);
    }

    /// Sends what a publication changes.
    pub fn send_changes(&mut self, publication: &Publication, node: NodeId, origin: &ImageOrigin) {
        let (mut assignments, mut view) = (false, false);
        // The view goes first, so that a former leader can name the new one to its waiting clients.
        for part in changed_view(publication, origin) {
            self.send(ToDataplane::View(Box::new(part)));
            view = true;
        }
        for part in changed_assignments(publication, node, origin) {
            self.send_assignments(part, &publication.image);
            assignments = true;
        }
        if self.connection.drives.has_several() {
            self.connection.provenance = Some(origin.provenance(&publication.image));
        }
        self.note_sent(publication.image.provenance.offset, assignments, view);
    }

    /// Assignments, view or both were sent up to this metadata offset.
    fn note_sent(&mut self, offset: i64, assignments: bool, view: bool) {
        assert!(self.is_connected(), "images are sent to a connected data plane");
        self.connection.is_initialized = true;
        let sent = &mut self.connection.sent;
        assert!(offset >= sent.assignments.max(sent.view), "metadata offsets only grow");
        if assignments {
            sent.assignments = offset;
        }
        if view {
            sent.view = offset;
        }
    }

    /// Answers a client's request. A response that cannot be sent closes the client's connection.
    pub fn respond(&mut self, caller: Caller, response: &ResponseKind) {
        assert_eq!(response.api(), caller.api, "the response belongs to the request's API");
        let mut out = BytesMut::new();
        let encoded = wire::put_response_header(&mut out, caller.api, caller.version, caller.correlation_id)
            .and_then(|()| response.encode(&mut out, caller.version));
        if let Err(error) = encoded {
            tracing::error!(api = %caller.api, version = caller.version, ?error, "a response cannot be encoded; closing the client's connection");
            return self.close_client(caller.id);
        }
        if out.len() > RESPONSE_BYTES_MAX {
            tracing::error!(api = %caller.api, bytes = out.len(), "the response is larger than the control plane can send; closing the client's connection");
            return self.close_client(caller.id);
        }
        let errors = response.errors(caller.version);
        if self.is_initialized() && !errors.is_empty() {
            self.errors.push((caller.api, errors));
        }
        let mut rest = out.freeze();
        while rest.len() > PART_BYTES {
            let bytes = rest.split_to(PART_BYTES);
            self.send(ToDataplane::AnswerPart { id: caller.id, bytes });
        }
        self.finish_response(caller.id, Some(rest));
    }

    /// Closes the connection of the client that sent this request.
    pub fn close_client(&mut self, id: u64) {
        self.finish_response(id, None);
    }

    fn finish_response(&mut self, id: u64, response: Option<Bytes>) {
        self.responses += u64::from(self.is_connected());
        self.send(ToDataplane::Answer { id, response });
    }

    /// Responses that were sent, including closed connections.
    pub fn responses(&self) -> u64 {
        self.responses
    }

    pub fn is_connected(&self) -> bool {
        self.connection.hello.is_some()
    }

    pub fn hello(&self) -> Option<&DataplaneHello> {
        self.connection.hello.as_ref()
    }

    pub fn is_initialized(&self) -> bool {
        self.connection.is_initialized
    }

    /// The offsets of the last messages that were sent.
    pub fn sent(&self) -> LinkOffsets {
        self.connection.sent
    }

    /// The offsets that the data plane has confirmed.
    pub fn applied(&self) -> LinkOffsets {
        self.connection.applied
    }

    /// The data plane has applied all assignments that it was sent.
    pub fn assignments_in_force(&self) -> bool {
        self.is_initialized() && self.applied().assignments >= self.sent().assignments
    }

    pub fn on_assignments_applied(&mut self, offset: i64) {
        let applied = &mut self.connection.applied;
        applied.assignments = applied.assignments.max(offset);
    }

    pub fn on_view_applied(&mut self, offset: i64) {
        let applied = &mut self.connection.applied;
        applied.view = applied.view.max(offset);
    }

    /// A message has arrived. Returns false if no data plane is connected: the message comes from a refused one.
    pub fn on_heard(&mut self, now: Monotonic) -> bool {
        self.connection.last_heard = now;
        self.is_connected()
    }

    /// Time since the last message from the connected data plane.
    pub fn silence(&self, now: Monotonic) -> Option<Duration> {
        self.is_connected().then(|| now.since(self.connection.last_heard))
    }

    pub fn is_silent(&self) -> bool {
        self.connection.is_silent
    }

    pub fn set_silent(&mut self, is_silent: bool) {
        self.connection.is_silent = is_silent;
    }

    /// Sends the state if it has changed.
    pub fn set_failover(&mut self, state: FailoverState) {
        if self.is_initialized() && state != self.connection.failover {
            self.connection.failover = state.clone();
            self.send(ToDataplane::Failover(state));
        }
    }

    pub fn ping(&mut self) {
        self.connection.pings += 1;
        self.send(ToDataplane::Ping(self.connection.pings));
    }

    /// Returns the request if it can be handled now. A request that comes before the data plane is initialized waits.
    pub fn admit_request(&mut self, request: ForwardedRequest) -> Option<ForwardedRequest> {
        if self.is_initialized() {
            return Some(request);
        }
        self.connection.early_requests.push(request);
        None
    }

    pub fn take_early_requests(&mut self) -> Vec<ForwardedRequest> {
        std::mem::take(&mut self.connection.early_requests)
    }

    /// The large requests of the connected data plane.
    pub fn large_requests(&mut self) -> &mut LargeRequests {
        &mut self.connection.large_requests
    }

    /// Asks for the bodies of large requests that there is memory for.
    pub fn request_bodies(&mut self) {
        while self.is_initialized()
            && let Some(id) = self.connection.large_requests.start_next()
        {
            self.send(ToDataplane::SendBody { id });
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn hello() -> DataplaneHello {
        DataplaneHello {
            protocol_version: PROTOCOL_VERSION,
            software_version: String::new(),
            cluster_id: String::new(),
            node_id: NodeId(1),
            drives: Vec::new(),
            run_id: Uuid(1),
            boot_id: String::new(),
            clean_stop: false,
            damaged: false,
            durability_cache: false,
            assignments_offset: None,
            view_offset: None,
            listeners: Vec::new(),
            producer_ids_in_hand: 0,
            cores: 1,
        }
    }

    fn connected() -> DataplaneLink {
        let mut link = DataplaneLink::default();
        link.connect(hello(), Monotonic::ZERO);
        link
    }

    #[test]
    fn messages_need_a_connection() {
        let mut link = DataplaneLink::default();
        link.send(ToDataplane::Stop);
        link.close_client(1);
        link.ping();
        assert_eq!((link.take_messages(), link.responses()), (vec![], 0));
        let mut link = connected();
        link.send(ToDataplane::Stop);
        link.refuse("another cluster".to_owned());
        link.send(ToDataplane::Stop);
        assert_eq!(link.take_messages(), [ToDataplane::Stop]);
        assert_eq!(link.take_refusal().as_deref(), Some("another cluster"));
        assert!(!link.on_heard(Monotonic::ZERO));
    }

    #[test]
    fn assignments_are_in_force_when_the_last_ones_are_applied() {
        let mut link = connected();
        assert!(!link.assignments_in_force(), "it has no images yet");
        link.note_sent(5, true, true);
        link.note_sent(8, false, true);
        assert_eq!(link.sent(), LinkOffsets { assignments: 5, view: 8 });
        link.on_view_applied(8);
        assert!(!link.assignments_in_force());
        link.on_assignments_applied(5);
        assert!(link.assignments_in_force() && link.applied().includes(link.sent()));
    }
}

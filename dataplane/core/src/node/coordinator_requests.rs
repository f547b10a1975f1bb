//! Appends, reads and transaction markers of the coordinators, which run in the control plane: their messages as
//! commands to the cores that own the partitions, and the outcomes as messages.
//!
//! Every control plane numbers its requests anew. So commands get ids of the data plane, and the outcome of a command
//! from an earlier connection is dropped.

use crate::context::CoreContext;
use crate::mesh::message::CoreMessage;
use crate::node::control_plane_link::ControlPlaneLink;
use arena::{Arena, BufferRef};
use base::{CoreId, IdMap, Monotonic, Offset, PartitionId, SortedMap};
use bytes::Bytes;
use handoff::{
    Command, FetchError, Internal, InternalAppend, InternalAppendError, InternalRead, InternalReadError, InternalSlice,
    Outcome, PartitionError, ProduceError, WriteMarkers,
};
use link::{
    InternalAppendMessage, InternalAppendRefusal, InternalReadMessage, InternalReadRefusal, InternalSliceMessage,
    MarkersMessage, ShareToControlPlane, ToControlPlane, TransactionMarker,
};
use net::Streams;
use offload::Offload;
use session::ErrorCode;
use session::limits::ENTRIES_A_COMMAND;
use std::time::Duration;
use view::View;

/// After this time, the coordinator is told that its append may or may not be in the log.
const APPEND_TIME_MAX: Duration = Duration::from_secs(30);

/// The commands without an outcome that the present control plane has asked for.
#[derive(Debug, Default)]
pub(crate) struct CoordinatorRequests {
    /// The control plane's id, by the id of the command.
    link_ids: IdMap<u64, u64>,
    last_id: u64,
}

impl CoordinatorRequests {
    /// Sends the append to the core of its partition, or refuses it.
    pub(crate) fn send_append(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        view: &View,
        link: &mut ControlPlaneLink,
        last: InternalAppendMessage,
    ) {
        let append = link.whole_append(last);
        let Some(owner) = view.core_of(append.partition) else {
            let result = Err(InternalAppendRefusal::OtherEpoch { current: None });
            return link.stage(&ToControlPlane::InternalAppended { id: append.id, result });
        };
        core.mesh.send(owner, CoreMessage::Command(self.append_command(core.now.monotonic, append)));
    }

    /// Sends the read to the core of its partition, or refuses it.
    pub(crate) fn send_read(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        view: &View,
        link: &mut ControlPlaneLink,
        read: InternalReadMessage,
    ) {
        let Some(owner) = view.core_of(read.partition) else {
            let result = Err(InternalReadRefusal::OtherEpoch { current: None });
            return link.stage(&ToControlPlane::InternalRead { id: read.id, result });
        };
        core.mesh.send(owner, CoreMessage::Command(self.read_command(read)));
    }

    pub(crate) fn append_command(&mut self, now: Monotonic, append: InternalAppendMessage) -> Command {
        Command::Internal(Internal::Append(InternalAppend {
            id: self.begin(append.id),
            partition: append.partition,
            expected_epoch: append.expected_epoch,
            batches: BufferRef::from_vec(append.batches.into()).into_parcel(),
            deadline: now + APPEND_TIME_MAX,
        }))
    }

    pub(crate) fn read_command(&mut self, read: InternalReadMessage) -> Command {
        Command::Internal(Internal::Read(InternalRead {
            id: self.begin(read.id),
            partition: read.partition,
            expected_epoch: read.expected_epoch,
            offset: read.offset,
            bytes_max: read.bytes_max,
        }))
    }

    /// The commands for the cores that own the partitions, and the answer for the partitions that no core owns.
    pub(crate) fn marker_commands(
        &mut self,
        now: Monotonic,
        view: &View,
        message: MarkersMessage,
    ) -> (Vec<(CoreId, Command)>, Option<ToControlPlane>) {
        let (mut by_core, mut error_codes) = (SortedMap::<CoreId, Vec<PartitionId>>::new(), Vec::new());
        for partition in message.partitions {
            match view.core_of(partition) {
                Some(core) => by_core.entry(core).or_default().push(partition),
                None => error_codes.push((partition, error_without_core(view, partition).code())),
            }
        }
        let TransactionMarker { producer_id, producer_epoch, commits, coordinator_epoch, raises_epoch } =
            message.marker;
        let mut commands = Vec::new();
        for (core, partitions) in &by_core {
            for partitions in partitions.chunks(ENTRIES_A_COMMAND) {
                let markers = WriteMarkers {
                    id: self.begin(message.id),
                    producer_id,
                    producer_epoch,
                    commits,
                    coordinator_epoch,
                    raises_epoch,
                    partitions: partitions.to_vec(),
                    deadline: now + APPEND_TIME_MAX,
                };
                commands.push((*core, Command::Internal(Internal::WriteMarkers(markers))));
            }
        }
        let has_errors = !error_codes.is_empty();
        (commands, has_errors.then_some(ToControlPlane::MarkersWritten { id: message.id, error_codes }))
    }

    /// Core 0 also gets the partitions that no core owns, and answers that it does not lead them.
    pub(crate) fn list_ends_commands(
        &mut self,
        view: &View,
        id: u64,
        partitions: Vec<PartitionId>,
    ) -> Vec<(CoreId, Command)> {
        let mut by_core = SortedMap::<CoreId, Vec<PartitionId>>::new();
        for partition in partitions {
            by_core.entry(view.core_of(partition).unwrap_or(CoreId(0))).or_default().push(partition);
        }
        let command =
            |(core, partitions)| (core, Command::Internal(Internal::ListEnds { id: self.begin(id), partitions }));
        by_core.into_iter().map(command).collect()
    }

    /// The partition has moved from the core `from` to `to`. Returns the commands that stand for this one.
    pub(crate) fn reroute(
        &mut self,
        mut command: Command,
        partition: PartitionId,
        [from, to]: [CoreId; 2],
    ) -> Vec<(CoreId, Command)> {
        let (Command::Internal(Internal::WriteMarkers(WriteMarkers { id, partitions, .. }))
        | Command::Internal(Internal::ListEnds { id, partitions })) = &mut command
        else {
            return vec![(to, command)];
        };
        let Some(link_id) = self.link_ids.get(id).copied() else { return Vec::new() };
        if partitions.iter().all(|other| *other == partition) {
            return vec![(to, command)];
        }
        let id = self.begin(link_id);
        let partitions = partitions.extract_if(.., |other| *other == partition).collect();
        let part = match &command {
            Command::Internal(Internal::WriteMarkers(markers)) => {
                Internal::WriteMarkers(WriteMarkers { id, partitions, ..*markers })
            }
            _ => Internal::ListEnds { id, partitions },
        };
        vec![(from, command), (to, Command::Internal(part))]
    }

    /// A command has its outcome. Returns the id for the answer, unless an earlier control plane has asked.
    pub(crate) fn finish(&mut self, id: u64) -> Option<u64> {
        self.link_ids.remove(&id)
    }

    pub(crate) fn on_link_down(&mut self) {
        self.link_ids.clear();
    }

    /// Returns the id of the command for the request with this id of the control plane.
    pub(crate) fn begin(&mut self, link_id: u64) -> u64 {
        self.last_id += 1;
        self.link_ids.insert(self.last_id, link_id);
        self.last_id
    }
}

/// A sender of WriteTxnMarkers may give up after UNKNOWN_TOPIC_OR_PARTITION. A stored view may lack a partition that
/// exists.
fn error_without_core(view: &View, partition: PartitionId) -> ErrorCode {
    let exists = view.topic_by_id(partition.topic).is_some_and(|topic| topic.partition(partition.index).is_some());
    if exists || !view.is_confirmed() { ErrorCode::NotLeaderOrFollower } else { ErrorCode::UnknownTopicOrPartition }
}

/// Sends the outcome of a command to the control plane, which knows it by this id.
pub(crate) fn send_outcome(link: &mut ControlPlaneLink, arena: &Arena, id: u64, outcome: Outcome) {
    match outcome {
        Outcome::InternalAppended { result, .. } => link.stage(&append_answer(id, result)),
        Outcome::MarkersWritten { results, .. } => link.stage(&markers_answer(id, results)),
        Outcome::InternalRead { result: Err(error), .. } => link.stage(&read_refusal(id, error)),
        Outcome::InternalRead { result: Ok(InternalSlice { pieces, log_start, high_watermark, next }), .. } => {
            let pieces = pieces.into_iter().map(|piece| arena.open(piece)).collect();
            let end = InternalSliceMessage { batches: Bytes::new(), log_start, high_watermark, next };
            link.send_slice(id, pieces, end);
        }
        Outcome::EndsListed { ends, .. } => {
            let code = |error| session::list_offsets_error_code(error).code();
            let ends = ends.into_iter().map(|(partition, end)| (partition, end.map_err(code))).collect();
            link.stage(&ToControlPlane::Share(ShareToControlPlane::EndsListed { id, ends }));
        }
        other => unreachable!("{other:?} is for a session"),
    }
}

fn markers_answer(id: u64, results: Vec<(PartitionId, Result<(), ProduceError>)>) -> ToControlPlane {
    let code =
        |result: Result<(), _>| result.err().map_or(ErrorCode::None, |error| session::produce_error_code(&error));
    let error_codes = results.into_iter().map(|(partition, result)| (partition, code(result).code())).collect();
    ToControlPlane::MarkersWritten { id, error_codes }
}

fn append_answer(id: u64, result: Result<Offset, InternalAppendError>) -> ToControlPlane {
    let result = result.map_err(|error| match error {
        InternalAppendError::Refused(error) => InternalAppendRefusal::Refused {
            error_code: session::produce_error_code(&error).code(),
            message: format!("{error:?}"),
        },
        InternalAppendError::OtherEpoch { current } => InternalAppendRefusal::OtherEpoch { current },
        InternalAppendError::Unknown { .. } => InternalAppendRefusal::Unknown,
    });
    ToControlPlane::InternalAppended { id, result }
}

fn read_refusal(id: u64, error: InternalReadError) -> ToControlPlane {
    let refusal = match error {
        InternalReadError::OutOfRange { log_start } => InternalReadRefusal::OutOfRange { log_start },
        InternalReadError::Failed(FetchError::Partition(PartitionError::NotLeader | PartitionError::Unknown)) => {
            InternalReadRefusal::OtherEpoch { current: None }
        }
        InternalReadError::Failed(error) => InternalReadRefusal::Failed { message: format!("{error:?}") },
    };
    ToControlPlane::InternalRead { id, result: Err(refusal) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::LeaderEpoch;

    #[test]
    fn the_outcome_for_an_earlier_control_plane_is_not_taken_for_that_of_a_new_request() {
        let read = |requests: &mut CoordinatorRequests| {
            let (partition, expected_epoch) = (PartitionId::default(), LeaderEpoch(0));
            let message = InternalReadMessage { id: 7, partition, expected_epoch, offset: Offset(0), bytes_max: 1 };
            let Command::Internal(Internal::Read(read)) = requests.read_command(message) else { panic!("a read") };
            read.id
        };
        let mut requests = CoordinatorRequests::default();
        let old = read(&mut requests);
        requests.on_link_down();
        let new = read(&mut requests);
        assert_eq!([old, new, new].map(|id| requests.finish(id)), [None, Some(7), None]);
    }

    #[test]
    fn a_stored_view_does_not_say_that_a_partition_is_deleted() {
        assert_eq!(error_without_core(&View::default(), PartitionId::default()), ErrorCode::NotLeaderOrFollower);
    }
}

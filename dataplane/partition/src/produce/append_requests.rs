//! Requests whose batches are being appended: Produce requests of clients, and appends of this node's coordinators.
//! Each is answered once, when all its batches are done.

use crate::effects::{Effects, Timer};
use crate::tokens::{PartitionToken, RequestToken};
use base::{Monotonic, Offset, Slots, TimerToken};
use handoff::{InternalAppendError, Outcome, PendingRequestId, ProduceEntry, ProduceError, Produced};

/// Emptied lists of partitions that a core keeps for later requests.
const SPARE_LISTS_MAX: usize = 256;

#[derive(Debug)]
struct ProduceRequest {
    request_id: PendingRequestId,
    answers: Vec<Produced>,
    /// The emptied list of the command. It goes back with the answers.
    spent: Vec<ProduceEntry>,
    /// Entries without an answer.
    unanswered: usize,
    /// The partitions of the entries. One may occur several times.
    partitions: Vec<PartitionToken>,
    deadline: Option<TimerToken>,
}

/// An append of a coordinator ends with success, with a refusal, or as unknown. Unknown makes the coordinator load its
/// partition again (controlplane/README.md rule 4).
#[derive(Debug)]
struct CoordinatorAppend {
    id: u64,
    partition: PartitionToken,
    /// The offset of the first record. None while nothing is in the log.
    first: Option<Offset>,
    /// Batches that are not in the log yet.
    to_append: usize,
    deadline: Option<TimerToken>,
}

#[derive(Debug, Default)]
pub(crate) struct AppendRequests {
    produces: Slots<ProduceRequest>,
    coordinator_appends: Slots<CoordinatorAppend>,
    spare_lists: Vec<Vec<PartitionToken>>,
}

impl AppendRequests {
    /// Requests without an answer.
    pub(crate) fn len(&self) -> usize {
        self.produces.len() + self.coordinator_appends.len()
    }

    /// Begins a Produce request with this number of entries. `answers` is an empty list.
    pub(crate) fn begin_produce(
        &mut self,
        request_id: PendingRequestId,
        entries: usize,
        mut answers: Vec<Produced>,
    ) -> RequestToken {
        debug_assert!(answers.is_empty());
        answers.reserve(entries);
        let (spent, partitions) = (Vec::new(), Vec::new());
        self.produces.insert(ProduceRequest {
            request_id,
            answers,
            spent,
            unanswered: entries,
            partitions,
            deadline: None,
        })
    }

    /// An empty list for `await_produce`.
    pub(crate) fn take_partition_list(&mut self) -> Vec<PartitionToken> {
        self.spare_lists.pop().unwrap_or_default()
    }

    /// All entries have been refused, answered, parked, or queued in `partitions`. A request that still waits gets its
    /// deadline.
    pub(crate) fn await_produce(
        &mut self,
        effects: &mut Effects,
        token: RequestToken,
        deadline: Monotonic,
        partitions: Vec<PartitionToken>,
        spent: Vec<ProduceEntry>,
    ) {
        let Some(request) = self.produces.get_mut(token) else { return };
        request.partitions = partitions;
        request.spent = spent;
        request.deadline = Some(effects.set_timer(deadline, Timer::ProduceDeadline(token)));
    }

    /// Notes the answer of one entry. With the last one, the request is answered.
    #[inline]
    pub(crate) fn answer_entry(&mut self, effects: &mut Effects, token: RequestToken, produced: Produced) {
        let Some(request) = self.produces.get_mut(token) else { return };
        effects.counts().refused += u64::from(produced.result.is_err());
        request.answers.push(produced);
        request.unanswered -= 1;
        if request.unanswered == 0 {
            self.answer_produce(effects, token);
        }
    }

    #[inline(never)]
    fn answer_produce(&mut self, effects: &mut Effects, token: RequestToken) {
        if let Some(ProduceRequest { request_id, answers, spent, mut partitions, deadline, .. }) =
            self.produces.remove(token)
        {
            effects.cancel_timer(deadline);
            effects.answer(request_id.core, Outcome::Produced { request_id, last: true, entries: answers, spent });
            if self.spare_lists.len() < SPARE_LISTS_MAX && partitions.capacity() > 0 {
                partitions.clear();
                self.spare_lists.push(partitions);
            }
        }
    }

    /// The deadline of a Produce request has passed. Returns the partition of each batch that may wait.
    pub(crate) fn expire_produce(&mut self, token: RequestToken) -> Vec<PartitionToken> {
        let Some(request) = self.produces.get_mut(token) else { return Vec::new() };
        request.deadline = None;
        std::mem::take(&mut request.partitions)
    }

    /// Begins the append of a coordinator, which consists of this number of batches.
    pub(crate) fn begin_coordinator(&mut self, id: u64, partition: PartitionToken, batches: usize) -> RequestToken {
        let append = CoordinatorAppend { id, partition, first: None, to_append: batches, deadline: None };
        self.coordinator_appends.insert(append)
    }

    pub(crate) fn await_coordinator(&mut self, effects: &mut Effects, token: RequestToken, deadline: Monotonic) {
        if let Some(append) = self.coordinator_appends.get_mut(token) {
            append.deadline = Some(effects.set_timer(deadline, Timer::CoordinatorAppendDeadline(token)));
        }
    }

    /// False if the append has been answered, although some of its batches may still be queued.
    pub(crate) fn is_coordinator_waiting(&self, token: RequestToken) -> bool {
        self.coordinator_appends.get(token).is_some()
    }

    /// One batch of a coordinator is in the log. Returns whether that was the last one.
    pub(crate) fn on_coordinator_batch(&mut self, token: RequestToken, base_offset: Offset) -> bool {
        let Some(append) = self.coordinator_appends.get_mut(token) else { return false };
        append.first.get_or_insert(base_offset);
        append.to_append -= 1;
        append.to_append == 0
    }

    /// The partition to which a coordinator appends.
    pub(crate) fn coordinator_partition(&self, token: RequestToken) -> Option<PartitionToken> {
        self.coordinator_appends.get(token).map(|append| append.partition)
    }

    /// All batches of a coordinator are below the high watermark, or one will not get there.
    pub(crate) fn answer_coordinator(
        &mut self,
        effects: &mut Effects,
        token: RequestToken,
        result: Result<(), ProduceError>,
    ) {
        let Some(CoordinatorAppend { id, first, deadline, .. }) = self.coordinator_appends.remove(token) else {
            return;
        };
        let result = match (result, first) {
            (Ok(()), first) => Ok(first.expect("the last batch is in the log")),
            // A part of the append is in the log, and may stay there.
            (Err(_), Some(from)) => Err(InternalAppendError::Unknown { from }),
            (Err(error), None) => Err(InternalAppendError::Refused(error)),
        };
        effects.cancel_timer(deadline);
        effects.answer_coordinator(Outcome::InternalAppended { id, result });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::effects::PartitionOutputs;
    use base::{CoreId, Now, SlotToken, WallMillis};
    use handoff::{EntryIndex, PartitionError};

    const NOW: Now = Now { monotonic: Monotonic(1_000_000_000), wall: WallMillis(1) };
    fn partition() -> PartitionToken {
        PartitionToken(SlotToken::from_bits(3))
    }

    fn refused(index: u32) -> Produced {
        let result = Err(ProduceError::Partition(PartitionError::NotLeader));
        Produced { index: EntryIndex(index), result, log_start: Offset::ZERO, times: Default::default() }
    }

    fn outcomes(effects: &mut Effects) -> Vec<Outcome> {
        let outputs: PartitionOutputs = std::mem::take(effects.outputs());
        outputs.outcomes.into_iter().map(|(_, outcome)| outcome).collect()
    }

    #[test]
    fn a_produce_request_is_answered_once_with_its_last_entry() {
        let (mut requests, mut effects) = (AppendRequests::default(), Effects::new(NOW, CoreId(0), Default::default()));
        let token = requests.begin_produce(PendingRequestId { core: CoreId(1), slot: 2, generation: 3 }, 2, Vec::new());
        requests.answer_entry(&mut effects, token, refused(1));
        requests.await_produce(&mut effects, token, NOW.monotonic, vec![partition(), partition()], Vec::new());
        assert!(outcomes(&mut effects).is_empty() && effects.next_deadline().is_some());
        assert_eq!(requests.expire_produce(token), [partition(), partition()]);
        requests.answer_entry(&mut effects, token, refused(0));
        let [Outcome::Produced { entries, .. }] = &outcomes(&mut effects)[..] else { panic!("one answer") };
        assert_eq!((entries.len(), requests.len()), (2, 0));
    }

    #[test]
    fn a_coordinators_append_is_unknown_once_a_part_of_it_is_in_the_log() {
        let error = || ProduceError::Partition(PartitionError::Storage);
        for (appended, expected) in
            [(0, InternalAppendError::Refused(error())), (1, InternalAppendError::Unknown { from: Offset(7) })]
        {
            let (mut requests, mut effects) =
                (AppendRequests::default(), Effects::new(NOW, CoreId(0), Default::default()));
            let token = requests.begin_coordinator(5, partition(), 2);
            (0..appended).for_each(|_| assert!(!requests.on_coordinator_batch(token, Offset(7))));
            requests.answer_coordinator(&mut effects, token, Err(error()));
            assert!(!requests.is_coordinator_waiting(token));
            let [Outcome::InternalAppended { id: 5, result }] = &outcomes(&mut effects)[..] else {
                panic!("one answer")
            };
            assert_eq!(*result, Err(expected));
        }
    }
}

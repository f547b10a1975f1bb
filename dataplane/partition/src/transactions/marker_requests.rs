//! Commands that write transaction markers. Each is answered once, with one result for each of its partitions.

use crate::effects::{Effects, Timer};
use crate::tokens::RequestToken;
use base::{Monotonic, PartitionId, Slots, TimerToken};
use handoff::{Outcome, ProduceError};

#[derive(Debug)]
struct MarkerRequest {
    id: u64,
    results: Vec<(PartitionId, Result<(), ProduceError>)>,
    unanswered: Vec<PartitionId>,
    deadline: Option<TimerToken>,
}

#[derive(Debug, Default)]
pub(crate) struct MarkerRequests {
    requests: Slots<MarkerRequest>,
}

impl MarkerRequests {
    /// Requests without an answer.
    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    /// `await_markers` has to follow.
    pub(crate) fn begin(&mut self, id: u64, partitions: &[PartitionId]) -> RequestToken {
        let (results, unanswered) = (Vec::with_capacity(partitions.len()), partitions.to_vec());
        self.requests.insert(MarkerRequest { id, results, unanswered, deadline: None })
    }

    /// All markers have been refused, appended or queued. A request that still waits gets its deadline.
    pub(crate) fn await_markers(&mut self, effects: &mut Effects, token: RequestToken, deadline: Monotonic) {
        self.answer_if_done(effects, token);
        if let Some(request) = self.requests.get_mut(token) {
            request.deadline = Some(effects.set_timer(deadline, Timer::MarkersDeadline(token)));
        }
    }

    /// The partitions whose markers are not below the high watermark yet. None if the request has been answered.
    pub(crate) fn unanswered(&self, token: RequestToken) -> Option<&[PartitionId]> {
        self.requests.get(token).map(|request| &request.unanswered[..])
    }

    /// Notes the result of one partition. With the last one, the request is answered.
    pub(crate) fn answer(
        &mut self,
        effects: &mut Effects,
        token: RequestToken,
        partition: PartitionId,
        result: Result<(), ProduceError>,
    ) {
        let Some(request) = self.requests.get_mut(token) else { return };
        let Some(place) = request.unanswered.iter().position(|other| *other == partition) else { return };
        request.unanswered.swap_remove(place);
        effects.transaction_counts().markers_refused += u64::from(result.is_err());
        request.results.push((partition, result));
        self.answer_if_done(effects, token);
    }

    fn answer_if_done(&mut self, effects: &mut Effects, token: RequestToken) {
        if self.unanswered(token).is_some_and(<[_]>::is_empty)
            && let Some(MarkerRequest { id, results, deadline, .. }) = self.requests.remove(token)
        {
            effects.cancel_timer(deadline);
            effects.answer_coordinator(Outcome::MarkersWritten { id, results });
        }
    }
}

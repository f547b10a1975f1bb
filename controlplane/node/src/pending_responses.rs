//! Responses that wait. First their records have to be committed and published. Then the data plane has to apply them,
//! so that the client's next request finds the change on every core.

use crate::broker::BrokerStep;
use crate::dataplane_link::{Caller, LinkOffsets};
use base::PartitionId;
use std::collections::VecDeque;
use wire::ResponseKind;

/// Who has sent a request to the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Requester {
    Client(Caller),
    Broker(BrokerStep),
    /// A block for the data plane.
    ProducerIds,
    /// A block for the transaction coordinators.
    TransactionalProducerIds,
    /// Topics that are created on use.
    TopicCreation(Vec<String>),
    Isr(PartitionId),
}

#[derive(Debug)]
struct Uncommitted {
    /// The response is valid when the record at this metadata offset is published.
    offset: i64,
    requester: Requester,
    response: ResponseKind,
}

#[derive(Debug)]
struct Unapplied {
    /// The response is valid when the data plane has applied these.
    offsets: LinkOffsets,
    caller: Caller,
    response: ResponseKind,
}

#[derive(Debug, Default)]
pub(crate) struct PendingResponses {
    /// In the order of their offsets, as `unapplied`.
    uncommitted: VecDeque<Uncommitted>,
    unapplied: VecDeque<Unapplied>,
}

impl PendingResponses {
    pub fn await_commit(&mut self, offset: i64, requester: Requester, response: ResponseKind) {
        assert!(self.uncommitted.back().is_none_or(|last| last.offset <= offset), "offsets only grow");
        self.uncommitted.push_back(Uncommitted { offset, requester, response });
    }

    /// The next response whose records are published.
    pub fn next_committed(&mut self, published: i64) -> Option<(Requester, ResponseKind)> {
        let next = self.uncommitted.pop_front_if(|next| next.offset <= published)?;
        Some((next.requester, next.response))
    }

    pub fn await_apply(&mut self, offsets: LinkOffsets, caller: Caller, response: ResponseKind) {
        self.unapplied.push_back(Unapplied { offsets, caller, response });
    }

    /// The next response that can be sent to its client.
    pub fn next_applied(&mut self, applied: LinkOffsets) -> Option<(Caller, ResponseKind)> {
        let next = self.unapplied.pop_front_if(|next| applied.includes(next.offsets))?;
        Some((next.caller, next.response))
    }

    /// The data plane has disconnected, so no client waits any more.
    pub fn drop_clients(&mut self) {
        self.uncommitted.retain(|waiting| !matches!(waiting.requester, Requester::Client(_)));
        self.unapplied.clear();
    }

    /// The uncommitted records are lost. Returns who waited for them.
    pub fn take_uncommitted(&mut self) -> Vec<Requester> {
        self.uncommitted.drain(..).map(|waiting| waiting.requester).collect()
    }

    pub fn len(&self) -> usize {
        self.uncommitted.len() + self.unapplied.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::ApiKey;
    use wire::messages::CreateTopicsResponse;

    fn caller(id: u64) -> Caller {
        Caller { id, api: ApiKey::CreateTopics, version: 7, correlation_id: 0 }
    }

    fn response() -> ResponseKind {
        CreateTopicsResponse::default().into()
    }

    #[test]
    fn a_response_waits_for_its_commit_and_then_for_the_data_plane() {
        let mut pending = PendingResponses::default();
        pending.await_commit(5, Requester::Client(caller(1)), response());
        pending.await_commit(7, Requester::ProducerIds, response());
        assert_eq!(pending.next_committed(4), None);
        assert_eq!(pending.next_committed(6), Some((Requester::Client(caller(1)), response())));
        assert_eq!(pending.next_committed(6), None);
        pending.await_apply(LinkOffsets { assignments: 3, view: 6 }, caller(1), response());
        assert_eq!(pending.next_applied(LinkOffsets { assignments: 9, view: 5 }), None);
        assert_eq!(pending.next_applied(LinkOffsets { assignments: 3, view: 6 }), Some((caller(1), response())));
        assert_eq!(pending.len(), 1);
    }

    #[test]
    fn requests_of_this_node_outlive_the_connection() {
        let mut pending = PendingResponses::default();
        pending.await_commit(5, Requester::Client(caller(1)), response());
        pending.await_commit(5, Requester::ProducerIds, response());
        pending.await_apply(LinkOffsets::default(), caller(2), response());
        pending.drop_clients();
        assert_eq!(pending.take_uncommitted(), [Requester::ProducerIds]);
        assert_eq!(pending.len(), 0);
    }
}

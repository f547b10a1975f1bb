//! The connections on which transactional producers use this node's coordinators.
//!
//! Such a producer caches its coordinators. Some look for new ones only after an error from the old one, and hang if
//! that broker vanishes from the metadata first (librdkafka's issue 5511). So a broker that stops waits for them.

use base::{ConnectionId, Monotonic, SortedMap};
use std::time::Duration;
use wire::{ErrorCode, ResponseKind};

/// For so long after its last request, a producer is expected to send another. It covers a commit every 5 s, and is
/// shorter than a broker's default session.
const PATIENCE: Duration = Duration::from_secs(6);

#[derive(Debug, Default)]
pub(crate) struct TransactionalClients {
    expected_until: SortedMap<ConnectionId, Monotonic>,
    /// The data plane does not report every closed connection, so old entries are dropped at this time.
    next_sweep: Monotonic,
}

impl TransactionalClients {
    pub fn on_response(&mut self, connection: ConnectionId, response: &ResponseKind, now: Monotonic) {
        match transaction_error(response).and_then(ErrorCode::from_code) {
            Some(ErrorCode::None) => _ = self.expected_until.insert(connection, now + PATIENCE),
            Some(ErrorCode::NotCoordinator) => self.forget(connection),
            _ => {}
        }
        if now >= self.next_sweep {
            self.expected_until.retain(|_, until| *until > now);
            self.next_sweep = now + PATIENCE;
        }
    }

    pub fn forget(&mut self, connection: ConnectionId) {
        self.expected_until.remove(&connection);
    }

    /// Until when a producer is expected that still takes this node for its coordinator. It may be in the past.
    pub fn expected_until(&self) -> Option<Monotonic> {
        self.expected_until.values().copied().max()
    }
}

/// `None` unless each transaction of a producer has such a request. The data plane reports when the connection of one
/// of these requests closes.
fn transaction_error(response: &ResponseKind) -> Option<i16> {
    match response {
        ResponseKind::EndTxn(response) => Some(response.error_code),
        ResponseKind::AddOffsetsToTxn(response) => Some(response.error_code),
        ResponseKind::TxnOffsetCommit(response) => {
            response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).next()
        }
        _ => None,
    }
}

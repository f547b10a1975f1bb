//! A client that sends a few requests once, whatever becomes of them.

use super::admin::move_and_elect;
use super::producer::produce_request;
use crate::multi_node::checks::{Log, SharedLedger};
use base::{NodeId, WallMillis};
use batch::BatchBuilder;
use wire::ResponseKind;
use workloads::{Checked, ClientAction, ClientProgress, History, ModelClient, VersionedRequest};

const PADDING_BYTES: usize = 100;

#[derive(Debug)]
pub struct Errand(Option<Vec<VersionedRequest>>);

impl Errand {
    pub fn send(request: VersionedRequest) -> Errand {
        Errand(Some(vec![request]))
    }

    /// Sends one batch with acks=1.
    pub fn append(log: Log, records: usize, wall: WallMillis, ledger: &SharedLedger) -> Errand {
        let mut builder = BatchBuilder::new();
        for _ in 0..records {
            let record = ledger.lock().new_record(log, PADDING_BYTES);
            builder.append(wall, Some(&record.key), Some(&record.value), &[]);
        }
        Errand(Some(vec![produce_request(log, 1, builder.build().into())]))
    }

    /// Makes the first of the replicas the leader of a topic's only partition.
    pub fn elect(log: Log, replicas: &[NodeId]) -> Errand {
        Errand(Some(move_and_elect(log.topic.name(), &[replicas.to_vec()])))
    }
}

impl ModelClient for Errand {
    fn next_action(&mut self, _: &mut History) -> ClientAction {
        self.0.take().map_or(ClientAction::Done, ClientAction::Send)
    }

    fn on_responses(&mut self, _: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        Ok(ClientProgress::Made)
    }
}

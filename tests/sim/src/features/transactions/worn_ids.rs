//! Writes records to `__transaction_state` in which the transactional ids have nearly used up their epochs. Otherwise a
//! producer would need 32,000 transactions before it gets a new producer id.

use base::{Random, TRANSACTION_TOPIC, WallMillis, coordinator_partition};
use batch::BatchBuilder;
use bytes::{BufMut, BytesMut};
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{ProduceRequest, TransactionLogKey, TransactionLogValue};
use wire::{Message, ResponseKind};
use workloads::{Checked, ClientAction, ClientProgress, History, ModelClient, VersionedRequest, transactional_id};

/// The controller gives out no producer id of this size during a run.
const FIRST_PRODUCER_ID: i64 = 1 << 40;
const EPOCHS_LEFT_MAX: u64 = 12;
const TIMEOUT_MS: i32 = 10_000;

#[derive(Debug)]
pub struct WornIds {
    requests: Vec<VersionedRequest>,
}

impl WornIds {
    /// `partitions` is the number of partitions of `__transaction_state`.
    pub fn new(ids: usize, partitions: u32, now: WallMillis, random: &mut Random) -> WornIds {
        let request = |id: usize| {
            let key = TransactionLogKey { transactional_id: transactional_id(id) };
            let value = TransactionLogValue {
                producer_id: FIRST_PRODUCER_ID + id as i64,
                producer_epoch: i16::MAX - 1 - random.below(EPOCHS_LEFT_MAX) as i16,
                transaction_timeout_ms: TIMEOUT_MS,
                transaction_last_update_timestamp_ms: now.0,
                transaction_start_timestamp_ms: -1,
                ..Default::default()
            };
            let batch = BatchBuilder::new().append(now, Some(&encoded(&key)), Some(&encoded(&value)), &[]).build();
            let index = coordinator_partition(key.transactional_id.as_str(), partitions).0;
            let partition_data =
                vec![PartitionProduceData { index, records: Some(batch.into()), ..Default::default() }];
            let topic_data =
                vec![TopicProduceData { name: TRANSACTION_TOPIC.into(), partition_data, ..Default::default() }];
            let request = ProduceRequest { acks: -1, timeout_ms: TIMEOUT_MS, topic_data, ..Default::default() };
            VersionedRequest::new(11, request)
        };
        WornIds { requests: (0..ids).map(request).collect() }
    }
}

/// A key or a value of version 0.
fn encoded(message: &impl Message) -> BytesMut {
    let mut out = BytesMut::new();
    out.put_i16(0);
    message.encode(&mut out, 0).expect("version 0 has these fields");
    out
}

impl ModelClient for WornIds {
    fn next_action(&mut self, _: &mut History) -> ClientAction {
        self.requests.last().map_or(ClientAction::Done, |request| ClientAction::Send(vec![request.clone()]))
    }

    fn on_responses(&mut self, responses: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        match responses {
            [ResponseKind::Produce(response)] if response.responses[0].partition_responses[0].error_code == 0 => {
                self.requests.pop();
                Ok(ClientProgress::Made)
            }
            _ => Ok(ClientProgress::Retry),
        }
    }
}

//! A share session of raw requests. Unlike a library, it tells which request has brought a record or a confirmation.

use super::membership::Membership;
use crate::Result;
use crate::applications::share::delivery::{Acknowledgement, Delivery};
use crate::applications::share::place::Place;
use crate::node::succeeded;
use base::SortedMap;
use batch::Batches;
use client::connection::Connection;
use wire::KafkaString;
use wire::messages::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic};
use wire::messages::share_fetch_request::{FetchPartition, FetchTopic};
use wire::messages::share_fetch_response::PartitionData;
use wire::messages::{ShareAcknowledgeRequest, ShareFetchRequest};

const VERSION: i16 = 2;
const WAIT_MS: i32 = 200;
const FETCH_BYTES: i32 = 1 << 16;
const FETCH_RECORDS: i32 = 12;

#[derive(Clone, Copy)]
pub(super) struct Decision {
    pub delivery: Delivery,
    pub kind: Acknowledgement,
}

/// An acquired offset. The value is missing if the response lacks the record.
pub(super) struct Acquired {
    pub delivery: Delivery,
    pub value: Option<String>,
}

pub(super) struct Session {
    connection: Connection,
    place: Place,
    member_id: KafkaString,
    epoch: i32,
}

impl Session {
    /// Connects to the leader. The first fetch opens the session.
    pub(super) fn connect(place: &Place, member: &Membership) -> Result<Session> {
        let connection = place.leader_of(&place.topic)?;
        Ok(Session { connection, place: place.clone(), member_id: member.id().clone(), epoch: 0 })
    }

    pub(super) fn fetch(&mut self) -> Result<Vec<Acquired>> {
        let partitions = vec![FetchPartition::default()];
        let request = ShareFetchRequest {
            group_id: Some(self.place.group.as_str().into()),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: WAIT_MS,
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            max_records: FETCH_RECORDS,
            batch_size: FETCH_RECORDS,
            topics: vec![FetchTopic { topic_id: self.place.topic_id, partitions, ..Default::default() }],
            ..Default::default()
        };
        self.epoch += 1;
        let response = self.connection.call(VERSION, &request)?;
        succeeded("ShareFetch", Some(response.error_code))?;
        let partition = response.responses.first().and_then(|topic| topic.partitions.first());
        partition.map_or(Ok(Vec::new()), acquired)
    }

    pub(super) fn acknowledge(&mut self, decisions: &[Decision]) -> Result<()> {
        let correlation = self.send_acknowledgements(decisions)?;
        self.receive_confirmation(correlation)
    }

    /// Returns the correlation id.
    pub(super) fn send_acknowledgements(&mut self, decisions: &[Decision]) -> Result<i32> {
        let batches = decisions.iter().map(|decision| share_acknowledge_request::AcknowledgementBatch {
            first_offset: decision.delivery.offset,
            last_offset: decision.delivery.offset,
            acknowledge_types: vec![decision.kind as i8],
            ..Default::default()
        });
        let partitions =
            vec![AcknowledgePartition { acknowledgement_batches: batches.collect(), ..Default::default() }];
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.place.group.as_str().into()),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: self.epoch,
            topics: vec![AcknowledgeTopic { topic_id: self.place.topic_id, partitions, ..Default::default() }],
            ..Default::default()
        };
        self.epoch += 1;
        Ok(self.connection.send(VERSION, &request)?)
    }

    pub(super) fn receive_confirmation(&mut self, correlation: i32) -> Result<()> {
        let response = self.connection.receive::<ShareAcknowledgeRequest>(VERSION, correlation)?;
        succeeded("ShareAcknowledge", Some(response.error_code))?;
        let partition = response.responses.first().and_then(|topic| topic.partitions.first());
        succeeded("ShareAcknowledge", partition.map(|partition| partition.error_code))
    }
}

fn acquired(partition: &PartitionData) -> Result<Vec<Acquired>> {
    succeeded("ShareFetch", Some(partition.error_code))?;
    let mut values = SortedMap::new();
    for batch in Batches::new(&partition.records).map_while(|batch| batch.ok()) {
        for record in batch.records().into_iter().flatten().map_while(|record| record.ok()) {
            let value = String::from_utf8_lossy(record.value.unwrap_or_default()).into_owned();
            values.insert(batch.header().offset_at(record.offset_delta).0, value);
        }
    }
    let deliveries = partition.acquired_records.iter().flat_map(|range| {
        (range.first_offset..=range.last_offset).map(|offset| Delivery { offset, count: range.delivery_count })
    });
    Ok(deliveries.map(|delivery| Acquired { delivery, value: values.remove(&delivery.offset) }).collect())
}

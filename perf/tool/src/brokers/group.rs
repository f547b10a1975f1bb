//! The offsets that a consumer group has committed. `pollux perf consume` continues there without joining the group.

use crate::brokers::admin::{Admin, Session, retry};
use crate::error::PerfError;
use client::Address;
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::offset_fetch_request::OffsetFetchRequestTopic;
use wire::messages::{FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest};
use wire::{ErrorCode, KafkaString};

/// The connection to the coordinator of a group.
pub(crate) struct Group {
    name: String,
    session: Session,
}

impl Group {
    pub fn find(admin: &mut Admin, name: &str) -> Result<Group, PerfError> {
        let request = FindCoordinatorRequest { key: KafkaString::from(name), ..Default::default() };
        // Kafka creates the topic of the offsets when a group needs it for the first time.
        let response = retry(|| admin.call(3, &request), |response| response.error_code)?;
        if response.error_code != ErrorCode::None.code() {
            return Err(refused(name, response.error_code));
        }
        let session = admin.connect_to_node(response.node_id, &Address::advertised(&response.host, response.port))?;
        Ok(Group { name: name.to_owned(), session })
    }

    /// The committed offset of each partition.
    pub fn committed(&mut self, topic: &str, partitions: usize) -> Result<Vec<Option<i64>>, PerfError> {
        let topic = OffsetFetchRequestTopic {
            name: KafkaString::from(topic),
            partition_indexes: (0..partitions as i32).collect(),
            ..Default::default()
        };
        let request = OffsetFetchRequest {
            group_id: KafkaString::from(self.name.as_str()),
            topics: Some(vec![topic]),
            ..Default::default()
        };
        let response = retry(|| self.session.call(7, &request), |response| response.error_code)?;
        if response.error_code != ErrorCode::None.code() {
            return Err(refused(&self.name, response.error_code));
        }
        let mut offsets = vec![None; partitions];
        for found in response.topics.iter().flat_map(|topic| &topic.partitions) {
            if let Some(offset) = offsets.get_mut(found.partition_index as usize) {
                *offset = Some(found.committed_offset).filter(|offset| *offset >= 0);
            }
        }
        Ok(offsets)
    }

    pub fn commit(&mut self, topic: &str, offsets: &[(i32, i64)]) -> Result<(), PerfError> {
        let partitions = offsets.iter().map(|(partition, offset)| OffsetCommitRequestPartition {
            partition_index: *partition,
            committed_offset: *offset,
            ..Default::default()
        });
        let topic = OffsetCommitRequestTopic {
            name: KafkaString::from(topic),
            partitions: partitions.collect(),
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: KafkaString::from(self.name.as_str()),
            topics: vec![topic],
            ..Default::default()
        };
        let response = self.session.call(9, &request)?;
        let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
        match codes.filter(|code| *code != ErrorCode::None.code()).max() {
            None => Ok(()),
            Some(code) => Err(refused(&self.name, code)),
        }
    }
}

fn refused(group: &str, code: i16) -> PerfError {
    PerfError::Cluster(format!("the offsets of the group {group}: {}", ErrorCode::name_of(code)))
}

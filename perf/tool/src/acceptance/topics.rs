//! The topics of a run. Only this file changes topics, and only those that it has created.

use crate::brokers::admin::{Admin, NewTopic};
use crate::error::{PerfError, refused};
use std::time::{Duration, Instant};
use wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::messages::delete_topics_request::DeleteTopicState;
use wire::messages::{DeleteRecordsRequest, DeleteTopicsRequest};
use wire::{ErrorCode, KafkaString};

pub(super) const REPLICAS: u16 = 3;
const BETWEEN_ATTEMPTS: Duration = Duration::from_millis(100);
/// How long a broker may wait for other nodes before it answers a deletion.
const DELETION_WAIT_MS: i32 = 5000;
/// In DeleteRecords, this offset stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;

/// Dropping it deletes the topics that are left, so a panic leaves none either.
pub(super) struct OwnTopics {
    admin: Admin,
    names: Vec<String>,
}

impl OwnTopics {
    pub fn new(admin: Admin) -> OwnTopics {
        OwnTopics { admin, names: Vec::new() }
    }

    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Creates a topic with a fresh name.
    pub fn create(&mut self, prefix: &str, partitions: u16, configs: &[(String, String)]) -> Result<(), PerfError> {
        let random = getrandom::u64().map_err(|error| refused("random bytes")(error.into()))?;
        let name = format!("{prefix}{random:016x}");
        let topic = NewTopic { partitions: partitions.into(), replication_factor: REPLICAS as i16, configs };
        match self.admin.create_topic(&name, topic) {
            Ok(true) => {
                self.names.push(name);
                Ok(())
            }
            Ok(false) => Err(PerfError::Cluster(format!("the topic {name} exists already: start the run again"))),
            Err(error) => {
                // The cluster may have created the topic although its answer was lost. Nobody else knows the name.
                let _unknown = delete(&mut self.admin, &name);
                Err(error)
            }
        }
    }

    /// The partitions that have fewer replicas in sync than they should.
    pub fn under_replicated(&mut self) -> Result<usize, PerfError> {
        let names: Vec<&str> = self.names.iter().map(String::as_str).collect();
        let response = self.admin.metadata(&names)?;
        if let Some(topic) = response.topics.iter().find(|topic| topic.partitions.is_empty()) {
            return Err(PerfError::Cluster(format!(
                "the metadata of a topic: {}",
                ErrorCode::name_of(topic.error_code)
            )));
        }
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        Ok(partitions.filter(|partition| partition.isr_nodes.len() < usize::from(REPLICAS)).count())
    }

    /// Lets the cluster delete all records, so that the steps need not fit on its drives together.
    pub fn trim(&mut self) -> Result<(), PerfError> {
        for name in &self.names {
            let cluster = self.admin.cluster(name)?;
            for broker in &cluster.brokers {
                let led = (0..).zip(&cluster.leaders).filter(|(_, leader)| **leader == Some(broker.id));
                let partitions = led.map(|(partition_index, _)| DeleteRecordsPartition {
                    partition_index,
                    offset: HIGH_WATERMARK,
                    ..Default::default()
                });
                let name = KafkaString::from(name.as_str());
                let topic = DeleteRecordsTopic { name, partitions: partitions.collect(), ..Default::default() };
                if topic.partitions.is_empty() {
                    continue;
                }
                let request =
                    DeleteRecordsRequest { topics: vec![topic], timeout_ms: DELETION_WAIT_MS, ..Default::default() };
                let response = self.admin.connect_to(broker)?.call(2, &request)?;
                let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
                if let Some(result) = results.find(|result| result.error_code != ErrorCode::None.code()) {
                    return Err(PerfError::Cluster(ErrorCode::name_of(result.error_code)));
                }
            }
        }
        Ok(())
    }

    /// Deletes the topics, and tries again for at most `patience`. The error names those that are left.
    pub fn delete_all(&mut self, patience: Duration) -> Result<(), PerfError> {
        let until = Instant::now() + patience;
        let mut left = std::mem::take(&mut self.names);
        while let Some(name) = left.last() {
            match delete(&mut self.admin, name) {
                Ok(()) => drop(left.pop()),
                Err(failure) if failure.may_pass && Instant::now() < until => std::thread::sleep(BETWEEN_ATTEMPTS),
                Err(failure) => {
                    let left = left.join(" ");
                    let text = format!("the run could not delete its topics ({}). Delete them: {left}", failure.reason);
                    return Err(PerfError::Cluster(text));
                }
            }
        }
        Ok(())
    }
}

impl Drop for OwnTopics {
    fn drop(&mut self) {
        if let Err(error) = self.delete_all(Duration::ZERO) {
            tracing::error!("{error}");
        }
    }
}

struct FailedDeletion {
    reason: String,
    may_pass: bool,
}

fn delete(admin: &mut Admin, name: &str) -> Result<(), FailedDeletion> {
    let name = KafkaString::from(name);
    let mut request = DeleteTopicsRequest { timeout_ms: DELETION_WAIT_MS, ..Default::default() };
    let unanswered = |error: PerfError| FailedDeletion { reason: error.to_string(), may_pass: true };
    let version = admin.version(wire::ApiKey::DeleteTopics, 6).map_err(unanswered)?;
    if version >= 6 {
        request.topics = vec![DeleteTopicState { name: Some(name), ..Default::default() }];
    } else {
        request.topic_names = vec![name];
    }
    let response = admin.call(version, &request).map_err(unanswered)?;
    let code = response.responses.first().map_or(-1, |result| result.error_code);
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None | ErrorCode::UnknownTopicOrPartition) => Ok(()),
        error => Err(FailedDeletion {
            reason: ErrorCode::name_of(code),
            may_pass: error.is_some_and(ErrorCode::is_retriable),
        }),
    }
}

//! Creates, enlarges, trims and deletes topics.

use crate::settings::{Effect, SettingsOwner};
use crate::spreading::await_spreading;
use base::SortedMap;
use client::{
    ClientError, ClientResult as Result, Cluster, ErrorKind, LedPartitions, PerPartition, Subject, Target,
    TopicPartition, ask_leaders, check, only_entry,
};
use serde::Serialize;
use wire::ErrorCode;
use wire::messages::create_partitions_request::CreatePartitionsTopic;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::create_topics_response::CreatableTopicResult;
use wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteRecordsResponse, DeleteTopicsRequest,
};

/// A controller writes a record for each topic, partition and setting, and its other requests wait meanwhile.
const RECORDS_PER_REQUEST_MAX: usize = 2000;

/// `None` stands for the default of the cluster.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    pub name: String,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    pub settings: Vec<(String, String)>,
}

/// A broker tells its defaults only to users who may read the topic's settings.
#[derive(Clone, Debug, Default, Serialize)]
pub struct CreatedTopic {
    pub partition_count: Option<i32>,
    pub replication_factor: Option<i16>,
}

pub fn create_topic(cluster: &mut Cluster, topic: &NewTopic) -> Result<CreatedTopic> {
    let created = request_topic(cluster, topic, Effect::Apply)?;
    await_partitions(cluster, &topic.name, &|count| count > 0);
    Ok(created)
}

/// Fails as `create_topic` would, and changes nothing.
pub fn validate_topic(cluster: &mut Cluster, topic: &NewTopic) -> Result<()> {
    request_topic(cluster, topic, Effect::Validate).map(drop)
}

/// Takes few requests for many topics. Returns the outcome for each topic, in their order.
pub fn create_many_topics(
    cluster: &mut Cluster,
    topics: &[&NewTopic],
    effect: Effect,
) -> Result<Vec<Result<CreatedTopic>>> {
    let mut outcomes = Vec::new();
    while outcomes.len() < topics.len() {
        let rest = &topics[outcomes.len()..];
        outcomes.extend(request_topics(cluster, &rest[..count_for_one_request(rest)], effect)?);
    }
    // A broker learns of the topics in their order.
    let last = topics.iter().zip(&outcomes).rfind(|(_, outcome)| outcome.is_ok());
    if let Some((topic, _)) = last.filter(|_| effect == Effect::Apply) {
        await_partitions(cluster, &topic.name, &|count| count > 0);
    }
    Ok(outcomes)
}

fn count_for_one_request(topics: &[&NewTopic]) -> usize {
    let mut records = 0;
    let fits = |topic: &&&NewTopic| {
        records += 1 + topic.partitions.unwrap_or(1).max(1) as usize + topic.settings.len();
        records <= RECORDS_PER_REQUEST_MAX
    };
    topics.iter().take_while(fits).count().max(1)
}

fn request_topic(cluster: &mut Cluster, topic: &NewTopic, effect: Effect) -> Result<CreatedTopic> {
    only_entry(request_topics(cluster, &[topic], effect)?, Subject::Topic(&topic.name))?
}

/// A further attempt has only the topics that were refused for the moment.
fn request_topics(cluster: &mut Cluster, topics: &[&NewTopic], effect: Effect) -> Result<Vec<Result<CreatedTopic>>> {
    let timeout_ms = cluster.timeout_ms();
    let validate_only = effect == Effect::Validate;
    let mut outcomes: Vec<Option<Result<CreatedTopic>>> = vec![None; topics.len()];
    cluster.retry_change(|cluster| {
        let open: Vec<_> = topics.iter().zip(&mut outcomes).filter(|(_, outcome)| outcome.is_none()).collect();
        let topics = open.iter().map(|(topic, _)| topic.creatable()).collect();
        let request = CreateTopicsRequest { topics, timeout_ms, validate_only, ..Default::default() };
        let results = cluster.call(Target::Controller, 7, &request)?.topics;
        let results: SortedMap<&str, _> = results.iter().map(|result| (&*result.name, result)).collect();
        let mut attempt = Ok(());
        for (topic, outcome) in open {
            let result = results.get(topic.name.as_str());
            match topic.outcome(result.ok_or_else(|| ClientError::unanswered(Subject::Topic(&topic.name)))?) {
                Err(error) if error.is_outcome_unknown() => return Err(error),
                Err(error) if error.is_retriable() => attempt = Err(error),
                settled => *outcome = Some(settled),
            }
        }
        attempt
    })?;
    Ok(outcomes.into_iter().flatten().collect())
}

impl NewTopic {
    fn creatable(&self) -> CreatableTopic {
        let configs = self.settings.iter().map(|(name, value)| CreatableTopicConfig {
            name: name.as_str().into(),
            value: Some(value.as_str().into()),
            ..Default::default()
        });
        CreatableTopic {
            name: self.name.as_str().into(),
            num_partitions: self.partitions.unwrap_or(-1),
            replication_factor: self.replication_factor.unwrap_or(-1),
            configs: configs.collect(),
            ..Default::default()
        }
    }

    fn outcome(&self, result: &CreatableTopicResult) -> Result<CreatedTopic> {
        let names = self.settings.iter().map(|(name, _)| name.as_str());
        check(result.error_code, result.error_message.as_deref(), Subject::Topic(&self.name))
            .map_err(|error| SettingsOwner::Topic(&self.name).suggest_setting(advise_on_size(error), names))?;
        Ok(CreatedTopic {
            partition_count: Some(result.num_partitions).filter(|count| *count > 0).or(self.partitions),
            replication_factor: Some(result.replication_factor).filter(|count| *count > 0).or(self.replication_factor),
        })
    }
}

/// Adds partitions until the topic has `count`.
pub fn raise_partition_count(cluster: &mut Cluster, topic: &str, count: i32, effect: Effect) -> Result<()> {
    let request = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic { name: topic.into(), count, assignments: None, ..Default::default() }],
        timeout_ms: cluster.timeout_ms(),
        validate_only: effect == Effect::Validate,
        ..Default::default()
    };
    cluster.retry_change(|cluster| {
        let result = only_entry(cluster.call(Target::Controller, 3, &request)?.results, Subject::Topic(topic))?;
        check(result.error_code, result.error_message.as_deref(), Subject::Topic(topic)).map_err(advise_on_size)
    })?;
    if effect == Effect::Apply {
        await_partitions(cluster, topic, &|found| found >= count as usize);
    }
    Ok(())
}

pub fn remove_topic(cluster: &mut Cluster, topic: &str) -> Result<()> {
    let timeout_ms = cluster.timeout_ms();
    let request = DeleteTopicsRequest { topic_names: vec![topic.into()], timeout_ms, ..Default::default() };
    cluster.retry_change(|cluster| {
        let result = only_entry(cluster.call(Target::Controller, 5, &request)?.responses, Subject::Topic(topic))?;
        check(result.error_code, result.error_message.as_deref(), Subject::Topic(topic))
    })?;
    await_partitions(cluster, topic, &|count| count == 0);
    Ok(())
}

/// Deletes the records before each offset. Returns the new start offsets.
pub fn trim_partitions(cluster: &mut Cluster, offsets: &SortedMap<TopicPartition, i64>) -> PerPartition<i64> {
    let timeout_ms = cluster.timeout_ms();
    let request = |led: &LedPartitions<'_>| {
        let topics = led.iter().map(|(name, indexes)| {
            let partitions = indexes.iter().map(|index| DeleteRecordsPartition {
                partition_index: *index,
                // For the broker, -1 stands for all records.
                offset: offsets[&TopicPartition::new(name, *index)].max(0),
                ..Default::default()
            });
            DeleteRecordsTopic { name: (*name).into(), partitions: partitions.collect(), ..Default::default() }
        });
        DeleteRecordsRequest { topics: topics.collect(), timeout_ms, ..Default::default() }
    };
    ask_leaders(cluster, &offsets.keys().cloned().collect::<Vec<_>>(), 2, &request, read_start_offsets)
}

/// A controller writes at most 10,000 records for one request. Only the text tells this limit from a real policy.
fn advise_on_size(error: ClientError) -> ClientError {
    let is_too_large = error.code() == Some(ErrorCode::PolicyViolation)
        && error.to_string().to_lowercase().contains("excessively large");
    match is_too_large {
        true => error.with_advice(
            "add up to 9,000 partitions at a time, and the rest with `pollux topic alter --partitions TOTAL`",
        ),
        false => error,
    }
}

/// A topic that does not exist counts as one without partitions.
fn await_partitions(cluster: &mut Cluster, topic: &str, is_expected: &dyn Fn(usize) -> bool) {
    await_spreading(cluster, &|cluster, broker| match cluster.metadata_from(broker, Some(&[topic]))?.topic(topic) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(is_expected(0)),
        found => Ok(is_expected(found?.partitions.len())),
    });
}

fn read_start_offsets(response: DeleteRecordsResponse) -> PerPartition<i64> {
    let advise = |error: ClientError| match error.code() {
        Some(ErrorCode::PolicyViolation) => error.with_advice("trimming needs `delete` in the topic's cleanup.policy"),
        _ => error,
    };
    let results = response.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |result| (topic, result)));
    let starts = results.map(|(topic, result)| {
        let outcome = check(result.error_code, None, Subject::Partition(&topic.name, result.partition_index));
        (
            TopicPartition::new(&topic.name, result.partition_index),
            outcome.map_err(advise).and(Ok(result.low_watermark)),
        )
    });
    starts.collect()
}

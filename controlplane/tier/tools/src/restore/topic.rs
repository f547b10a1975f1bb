//! Creates the new topic closed to producers, and opens it when its leaders serve the restored records.

use super::report::RestoredPartition;
use super::target::START_AGAIN;
use admin_client::{NewTopic, SettingChange, SettingsOwner, change_settings, create_topic, describe_settings};
use client::records::{Reader, ReaderOptions};
use client::{
    ClientError, ClientResult, Cluster, ErrorKind, OffsetSpec, TopicMetadata, TopicPartition, partition_offsets,
};
use std::time::{Duration, Instant};

/// With the value 0, a leader refuses every batch. That also marks a restore as unfinished.
const GATE: &str = "max.message.bytes";
const SETTINGS: [(&str, &str); 5] = [
    (GATE, "0"),
    ("remote.storage.enable", "true"),
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
];
const FETCH_WAIT: Duration = Duration::from_millis(100);

/// Returns the topic of an interrupted restore. Fails if any other topic has the name.
pub(super) fn find_unfinished(cluster: &mut Cluster, name: &str) -> ClientResult<Option<TopicMetadata>> {
    let topic = match cluster.topic(name) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        result => result?,
    };
    let settings = describe_settings(cluster, SettingsOwner::Topic(name))?;
    let has = |(name, value)| settings.iter().any(|it| it.name == name && it.value.as_deref() == Some(value));
    if !SETTINGS.into_iter().all(has) {
        let text = format!("the topic {name} exists, and is no unfinished restore; choose another name with --as");
        return Err(ClientError::new(ErrorKind::Refused, text));
    }
    Ok(Some(topic))
}

pub(super) fn create_closed(cluster: &mut Cluster, mut topic: NewTopic) -> ClientResult<TopicMetadata> {
    topic.settings = SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    create_topic(cluster, &topic)?;
    cluster.topic(&topic.name)
}

pub(super) fn open_when_readable(cluster: &mut Cluster, name: &str, all: &[RestoredPartition]) -> ClientResult<()> {
    let advice = format!("if --config and --set do not name the store of this cluster, {START_AGAIN}");
    for restored in all.iter().filter(|restored| restored.segments > 0) {
        let partition = TopicPartition::new(name, restored.partition);
        cluster.retry(|cluster| ensure_adopted(cluster, &partition, restored))?;
        read_first_batch(cluster, &partition, restored.start).map_err(|error| error.with_advice(&advice))?;
    }
    change_settings(cluster, SettingsOwner::Topic(name), &[SettingChange { name: GATE.to_owned(), value: None }])
}

fn ensure_adopted(cluster: &mut Cluster, partition: &TopicPartition, restored: &RestoredPartition) -> ClientResult<()> {
    let expected = restored.end + restored.aborted_transactions.len() as i64;
    let end = partition_offsets(cluster, std::slice::from_ref(partition), OffsetSpec::End)?[partition];
    if end == expected {
        return Ok(());
    }
    let text = format!(
        "{} ends at {end} instead of {expected}; check that its replicas are running brokers of Pollux",
        partition.subject()
    );
    Err(ClientError::new(ErrorKind::Refused, text).retriable(true))
}

fn read_first_batch(cluster: &mut Cluster, partition: &TopicPartition, start: i64) -> ClientResult<()> {
    let mut reader = Reader::new(ReaderOptions { read_committed: false, partition_bytes_max: 1, ..Default::default() });
    reader.assign(&partition.topic, partition.partition, start, Some(start + 1));
    let began = Instant::now();
    while !reader.is_done() && began.elapsed() < cluster.config().timeout() {
        reader.fetch(cluster, FETCH_WAIT)?;
        while reader.take()?.is_some() {}
    }
    if !reader.is_done() || !reader.take_jumps().is_empty() {
        let text = format!("the leader of {} does not serve the offset {start}", partition.subject());
        return Err(ClientError::new(ErrorKind::Refused, text));
    }
    reader.settle(cluster, FETCH_WAIT)
}

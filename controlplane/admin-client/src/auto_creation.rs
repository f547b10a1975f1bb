//! Lets a broker create a missing topic, as Kafka's producer does.

use super::settings::node_setting;
use crate::spreading::await_spreading;
use client::{ClientError, ClientResult as Result, Cluster, ErrorKind, Subject, Target, check};
use wire::messages::MetadataRequest;
use wire::messages::metadata_request::MetadataRequestTopic;

/// Returns false if the topic exists already. Fails if the brokers do not create topics on demand.
pub fn auto_create_topic(cluster: &mut Cluster, name: &str) -> Result<bool> {
    let missing = match cluster.topic(name) {
        Err(error) if error.kind() == ErrorKind::NotFound => error,
        found => return found.map(|_| false),
    };
    // A broker gives the same answer while it creates a topic, and if it never will.
    let time = match creates_topics(cluster) {
        Some(false) => return Err(missing),
        Some(true) => cluster.config().timeout(),
        None => cluster.detail_time(),
    };
    let topics = Some(vec![MetadataRequestTopic { name: Some(name.into()), ..Default::default() }]);
    let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
    let attempt = |cluster: &mut Cluster| {
        let topic = cluster.call(Target::Any, 12, &request)?.topics.pop();
        let topic = topic.ok_or_else(|| ClientError::unanswered(Subject::Topic(name)))?;
        check(topic.error_code, None, Subject::Topic(name)).map_err(|error| match error.kind() {
            ErrorKind::NotFound => error.retriable(true),
            ErrorKind::Denied => missing.clone(),
            _ => error,
        })
    };
    cluster.within(time, |cluster| cluster.retry(attempt))?;
    await_spreading(cluster, &|cluster, target| Ok(cluster.metadata_from(target, Some(&[name]))?.topic(name).is_ok()));
    Ok(true)
}

/// `None` if the user may not read the settings of a broker.
fn creates_topics(cluster: &mut Cluster) -> Option<bool> {
    let node = cluster.metadata(Some(&[])).ok()?.brokers.first()?.id;
    node_setting(cluster, node, "auto.create.topics.enable")?.parse().ok()
}

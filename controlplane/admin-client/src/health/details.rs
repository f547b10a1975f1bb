//! What a check of health asks about single topics, with requests that Apache Kafka answers too.
//!
//! It avoids requests for which the user lacks the right, because each check would leave a denial in the audit log.

use crate::acls::AclAction;
use crate::nodes::{NodeState, Survey};
use crate::settings::min_isrs;
use crate::transactions::{PartitionProducer, describe_producers, match_with_coordinators};
use base::{SortedMap, SortedSet, TRANSACTION_TOPIC};
use client::{
    ClientError, ClientResult as Result, Cluster, ErrorKind, OffsetSpec, PartitionMetadata, Target, TopicPartition,
    available_offsets,
};
use std::time::Duration;
use wire::messages::MetadataRequest;
use wire::messages::metadata_request::MetadataRequestTopic;

/// A coordinator that has just been replaced may still answer with old transactions.
const BEFORE_SECOND_LOOK: Duration = Duration::from_millis(500);
const RIGHTS_ADVICE: &str = "that needs the rights to read their topics, and to describe all transactional ids and the \
                             topic __transaction_state";

#[derive(Default)]
pub(super) struct PartitionDetails {
    /// Of the topics that have a replica out of sync.
    pub min_isrs: SortedMap<String, usize>,
    /// None of those topics is missing.
    pub knows_min_isrs: bool,
    /// The partitions of each topic in which a transaction hangs.
    pub hanging: SortedMap<String, SortedSet<i32>>,
    /// Why some open transactions may hang unnoticed.
    pub unchecked_transactions: Option<String>,
}

impl PartitionDetails {
    pub fn read(cluster: &mut Cluster, survey: &Survey) -> PartitionDetails {
        let mut details = PartitionDetails::default();
        let time = cluster.detail_time();
        details.knows_min_isrs = cluster.within(time, |it| details.read_min_isrs(it, survey)).unwrap_or(false);
        if let Err(error) = cluster.within(time, |it| details.find_hanging(it, survey)) {
            details.unchecked_transactions = Some(error.to_string());
        }
        details
    }

    /// Returns whether it has read all.
    fn read_min_isrs(&mut self, cluster: &mut Cluster, survey: &Survey) -> Result<bool> {
        let may_refuse = |found: &PartitionMetadata| found.leader.is_some() && found.is_under_replicated();
        let topics = survey.metadata.topics.values().flatten().filter(|it| it.partitions.iter().any(may_refuse));
        let names: SortedSet<&str> = topics.map(|topic| topic.name.as_str()).collect();
        let readable = permitted(cluster, &names, AclAction::DescribeConfigs)?;
        let found = min_isrs(cluster, &Vec::from_iter(readable.iter().copied()))?;
        self.min_isrs = found.into_iter().map(|(name, min_isr)| (name.to_owned(), min_isr)).collect();
        Ok(readable.len() == names.len())
    }

    fn find_hanging(&mut self, cluster: &mut Cluster, survey: &Survey) -> Result<()> {
        let mut open = self.holding_transactions(cluster, survey)?;
        if open.is_empty() {
            return Ok(());
        }
        let denied = ClientError::new(ErrorKind::Denied, RIGHTS_ADVICE);
        // For an administrator, a missing topic is one that does not exist.
        if !survey.metadata.topics.contains_key(TRANSACTION_TOPIC) && !survey.may_read_settings {
            return Err(denied);
        }
        let names: SortedSet<String> = open.iter().map(|it| it.topic.clone()).collect();
        let readable = permitted(cluster, &names.iter().map(String::as_str).collect(), AclAction::Read)?;
        open.retain(|it| readable.contains(it.topic.as_str()));
        let mut outcome = if readable.len() == names.len() { Ok(()) } else { Err(denied) };
        let mut producers = Vec::new();
        for answer in describe_producers(cluster, &open).into_values() {
            match answer {
                Ok(found) => producers.extend(found),
                Err(error) => outcome = Err(error),
            }
        }
        let suspects = keep_hanging(cluster, producers)?;
        if !suspects.is_empty() {
            std::thread::sleep(BEFORE_SECOND_LOOK);
        }
        for producer in keep_hanging(cluster, suspects)? {
            let TopicPartition { topic, partition } = producer.partition;
            self.hanging.entry(topic).or_default().insert(partition);
        }
        outcome
    }

    /// Two offsets cost a leader much less than the list of all its producers.
    fn holding_transactions(&mut self, cluster: &mut Cluster, survey: &Survey) -> Result<Vec<TopicPartition>> {
        // The others would only be asked again and again.
        let has_suspect =
            |id| survey.portraits.get(&id).is_some_and(|it| it.report.defects.iter().any(|it| it.is_suspect));
        let running = survey.nodes().into_iter().filter(|node| node.state == NodeState::Up).map(|node| node.id);
        let serving: SortedSet<i32> = running.filter(|id| !has_suspect(*id)).collect();
        let mut partitions = Vec::new();
        for topic in survey.metadata.topics.values().flatten() {
            let led = topic.partitions.iter().filter(|found| found.leader.is_some_and(|id| serving.contains(&id)));
            partitions.extend(led.map(|found| TopicPartition::new(&topic.name, found.partition)));
        }
        // In the other order, any new record would look like an open transaction.
        let time = cluster.detail_time() / 3;
        let ends = cluster.within(time, |it| available_offsets(it, &partitions, OffsetSpec::End))?;
        let told: Vec<TopicPartition> = ends.keys().cloned().collect();
        let stable = cluster.within(time, |it| available_offsets(it, &told, OffsetSpec::StableEnd))?;
        if stable.len() < partitions.len() {
            let silent = partitions.len() - stable.len();
            self.unchecked_transactions =
                Some(format!("{silent} of the partitions did not tell their offsets in time"));
        }
        Ok(stable.into_iter().filter(|(partition, offset)| *offset < ends[partition]).map(|(it, _)| it).collect())
    }
}

fn keep_hanging(cluster: &mut Cluster, producers: Vec<PartitionProducer>) -> Result<Vec<PartitionProducer>> {
    Ok(match_with_coordinators(cluster, producers)?.into_iter().filter(|it| it.hanging).map(|it| it.producer).collect())
}

/// The topics on which the user has this right. A topic that has just been deleted counts as one of them.
fn permitted<'a>(cluster: &mut Cluster, topics: &SortedSet<&'a str>, action: AclAction) -> Result<SortedSet<&'a str>> {
    let mut permitted = topics.clone();
    if topics.is_empty() {
        return Ok(permitted);
    }
    let entry = |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(topics.iter().map(entry).collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    for topic in cluster.retry(|cluster| cluster.call(Target::Any, 12, &request))?.topics {
        if topic.error_code == 0 && topic.topic_authorized_operations & (1 << action as i32) == 0 {
            permitted.remove(topic.name.as_deref().unwrap_or_default());
        }
    }
    Ok(permitted)
}

//! Asks the controller to elect the leaders of partitions.

use super::spreading::await_spreading;
use base::SortedSet;
use client::{
    ClientError, ClientResult as Result, Cluster, ErrorKind, PartitionMetadata, PerPartition, Subject, Target,
    TopicPartition, check,
};
use wire::ErrorCode;
use wire::messages::ElectLeadersRequest;
use wire::messages::elect_leaders_request::TopicPartitions;
use wire::messages::elect_leaders_response::PartitionResult;

/// A controller refuses a request that makes more than 10,000 records.
const PARTITIONS_PER_REQUEST_MAX: usize = 2_000;

/// The numbers are the election types of ElectLeaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderElection {
    /// The first replica leads, if it is in sync.
    Preferred = 0,
    /// A partition without a leader gets any running replica, and loses the records that this replica lacks.
    Unclean = 1,
}

impl LeaderElection {
    pub fn is_needed(self, partition: &PartitionMetadata) -> bool {
        match self {
            LeaderElection::Preferred => partition.leader != partition.replicas.first().copied(),
            LeaderElection::Unclean => partition.leader.is_none(),
        }
    }
}

/// Tells for each partition whether it has got a new leader, or has needed none. Waits until the brokers show the new
/// leaders. It does not wait for a replica that cannot lead yet: that is the error of its partition.
pub fn elect_leaders(
    cluster: &mut Cluster,
    election: LeaderElection,
    partitions: &[TopicPartition],
) -> Result<PerPartition<bool>> {
    let partitions = Vec::from_iter(SortedSet::from_iter(partitions));
    let mut results = PerPartition::new();
    for part in partitions.chunks(PARTITIONS_PER_REQUEST_MAX) {
        let answers = match cluster.retry(|cluster| ask_controller(cluster, election, part)) {
            Err(error) if results.is_empty() => return Err(error),
            answers => answers,
        };
        for asked in part {
            let answer = answers.as_ref().map_err(ClientError::clone).and_then(|answers| {
                answers.get(*asked).cloned().unwrap_or_else(|| Err(ClientError::unanswered(asked.subject())))
            });
            results.insert((*asked).clone(), answer);
        }
    }
    await_leaders(cluster, election, &results);
    Ok(results)
}

/// `partitions` are sorted.
fn ask_controller(
    cluster: &mut Cluster,
    election: LeaderElection,
    partitions: &[&TopicPartition],
) -> Result<PerPartition<bool>> {
    let topics = partitions.chunk_by(|one, next| one.topic == next.topic).map(|run| TopicPartitions {
        topic: run[0].topic.as_str().into(),
        partitions: run.iter().map(|it| it.partition).collect(),
        ..Default::default()
    });
    let request = ElectLeadersRequest {
        election_type: election as i8,
        topic_partitions: Some(topics.collect()),
        timeout_ms: cluster.timeout_ms(),
        ..Default::default()
    };
    let response = cluster.call(Target::Controller, 2, &request)?;
    check(response.error_code, None, Subject::Cluster)?;
    let mut results = PerPartition::new();
    for topic in &response.replica_election_results {
        for result in &topic.partition_result {
            let partition = TopicPartition::new(&topic.topic, result.partition_id);
            let outcome = outcome_of(result, partition.subject());
            results.insert(partition, outcome);
        }
    }
    Ok(results)
}

fn outcome_of(result: &PartitionResult, subject: Subject<'_>) -> Result<bool> {
    let refusal = |reason: &str| Err(ClientError::new(ErrorKind::Refused, format!("{subject}: {reason}")));
    match ErrorCode::from_code(result.error_code) {
        Some(ErrorCode::ElectionNotNeeded) => Ok(false),
        Some(ErrorCode::PreferredLeaderNotAvailable) => {
            refusal("its first replica cannot lead now; see `pollux cluster health`")
        }
        Some(ErrorCode::EligibleLeadersNotAvailable) => refusal("none of its replicas runs; start one"),
        _ => check(result.error_code, result.error_message.as_deref(), subject).map(|()| true),
    }
}

fn await_leaders(cluster: &mut Cluster, election: LeaderElection, results: &PerPartition<bool>) {
    let elected: SortedSet<(&str, i32)> =
        results.iter().filter(|(_, result)| **result == Ok(true)).map(|(it, _)| (&*it.topic, it.partition)).collect();
    let names = Vec::from_iter(elected.iter().map(|(topic, _)| *topic).collect::<SortedSet<_>>());
    if names.is_empty() {
        return;
    }
    await_spreading(cluster, &|cluster, broker| {
        let metadata = cluster.metadata_from(broker, Some(&names))?;
        Ok(metadata.topics.values().flatten().all(|topic| {
            let mut open = topic.partitions.iter().filter(|partition| election.is_needed(partition));
            open.all(|partition| !elected.contains(&(&*topic.name, partition.partition)))
        }))
    });
}

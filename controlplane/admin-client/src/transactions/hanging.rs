//! Finds and aborts the transactions that a partition has open, although no coordinator will end them there.
//!
//! A coordinator knows a partition before the first record, and until the marker is written. So a transaction hangs if
//! it is open both before and after a moment at which its coordinator does not know the partition. This needs no clock.

use super::coordinators::{Transaction, describe_each, list_transactions};
use super::producers::{PartitionProducer, describe_producers};
use base::{SortedMap, SortedSet, TRANSACTION_TOPIC};
use client::{ClientError, ClientResult as Result, Cluster, ErrorKind, Target, TopicPartition, check, only_entry};
use serde::Serialize;
use wire::messages::WriteTxnMarkersRequest;
use wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};

/// Ids that differ only in a last character from here on have consecutive hashes, and so consecutive coordinators.
const FIRST_PROBE: char = '\u{100}';
const RIGHTS_ADVICE: &str = "to tell whether a transaction hangs, you must be allowed to describe all transactional ids \
                             and the topic __transaction_state";

/// A transaction that is open in one partition.
#[derive(Clone, Debug, Serialize)]
pub struct PartitionTransaction {
    #[serde(flatten)]
    pub producer: PartitionProducer,
    /// `None` if no coordinator knows the producer id.
    pub transactional_id: Option<String>,
    pub hanging: bool,
}

/// Tells which of the producers' open transactions hang. It leaves out those that have ended meanwhile.
pub fn match_with_coordinators(
    cluster: &mut Cluster,
    mut producers: Vec<PartitionProducer>,
) -> Result<Vec<PartitionTransaction>> {
    producers.retain(|producer| producer.start_offset.is_some());
    if producers.is_empty() {
        return Ok(Vec::new());
    }
    let ids = Vec::from_iter(producers.iter().map(|it| it.producer_id).collect::<SortedSet<_>>());
    let known = cluster.retry(|cluster| transactions_of(cluster, &ids))?;
    let partitions = Vec::from_iter(producers.iter().map(|it| it.partition.clone()).collect::<SortedSet<_>>());
    let later = describe_producers(cluster, &partitions);
    let mut open = Vec::new();
    for earlier in producers {
        let now = later[&earlier.partition].as_ref().map_err(ClientError::clone)?;
        let Some(producer) = same_transaction(now, &earlier) else { continue };
        let transaction = known.get(&producer.producer_id);
        open.push(PartitionTransaction {
            producer: producer.clone(),
            transactional_id: transaction.map(|it| it.transactional_id.clone()),
            hanging: transaction.is_none_or(|it| !it.partitions.contains(&producer.partition)),
        });
    }
    Ok(open)
}

fn same_transaction<'a>(now: &'a [PartitionProducer], earlier: &PartitionProducer) -> Option<&'a PartitionProducer> {
    now.iter().find(|it| it.producer_id == earlier.producer_id && it.start_offset == earlier.start_offset)
}

/// By producer id. A list silently lacks what the user may not see, and what has no coordinator at the moment. So an
/// id counts as unknown only if all coordinators have served throughout.
fn transactions_of(cluster: &mut Cluster, ids: &[i64]) -> Result<SortedMap<i64, Transaction>> {
    let list = |cluster: &mut Cluster| -> Result<SortedMap<i64, Transaction>> {
        Ok(list_transactions(cluster, &[], ids)?.into_iter().map(|it| (it.producer_id, it)).collect())
    };
    let known = list(cluster)?;
    if ids.iter().all(|id| known.contains_key(id)) {
        return Ok(known);
    }
    let before = coordinator_epochs(cluster)?;
    ensure_coordinators_answer(cluster, before.len())?;
    let known = list(cluster)?;
    match coordinator_epochs(cluster)? == before {
        true => Ok(known),
        false => {
            Err(ClientError::new(ErrorKind::Refused, "the transaction coordinators keep changing").retriable(true))
        }
    }
}

fn explain_denial(error: ClientError) -> ClientError {
    if error.kind() == ErrorKind::Denied { ClientError::new(ErrorKind::Denied, RIGHTS_ADVICE) } else { error }
}

/// The leader epoch of each partition of the coordinators' topic.
fn coordinator_epochs(cluster: &mut Cluster) -> Result<Vec<i32>> {
    match cluster.metadata(Some(&[TRANSACTION_TOPIC]))?.topic(TRANSACTION_TOPIC) {
        Ok(topic) => Ok(topic.partitions.iter().map(|partition| partition.leader_epoch).collect()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(explain_denial(error)),
    }
}

/// Asks each coordinator for an id that nobody uses. Only a user who may describe all ids learns that it is missing.
fn ensure_coordinators_answer(cluster: &mut Cluster, count: usize) -> Result<()> {
    let probes: Vec<String> = (FIRST_PROBE..).take(count).map(|last| format!("pollux-probe-{last}")).collect();
    let answers = describe_each(cluster, &Vec::from_iter(probes.iter().map(String::as_str)));
    match answers.into_values().filter_map(Result::err).find(|error| error.kind() != ErrorKind::NotFound) {
        Some(error) => {
            Err(explain_denial(error.with_advice("without all coordinators, any transaction may seem to hang")))
        }
        None => Ok(()),
    }
}

/// Writes an abort marker into the producer's partition, and into no other. Returns false if the transaction has ended
/// before.
pub fn abort_in_partition(cluster: &mut Cluster, producer: &PartitionProducer) -> Result<bool> {
    let partition = &producer.partition;
    let mut has_asked = false;
    // Each attempt looks first, because a second marker could abort the producer's next transaction.
    cluster.retry(|cluster| {
        let now = describe_producers(cluster, std::slice::from_ref(partition)).remove(partition);
        let now = now.expect("each partition has a result")?;
        let Some(open) = same_transaction(&now, producer) else { return Ok(has_asked) };
        let leader = cluster.topic(&partition.topic)?.leader(partition.partition)?;
        has_asked = true;
        let response = cluster.call(Target::Node(leader), 1, &abort_request(partition, open))?;
        let subject = partition.subject();
        let topic = only_entry(only_entry(response.markers, subject)?.topics, subject)?;
        check(only_entry(topic.partitions, subject)?.error_code, None, subject).map(|()| true)
    })
}

fn abort_request(partition: &TopicPartition, open: &PartitionProducer) -> WriteTxnMarkersRequest {
    let topic = WritableTxnMarkerTopic {
        name: partition.topic.as_str().into(),
        partition_indexes: vec![partition.partition],
        ..Default::default()
    };
    let marker = WritableTxnMarker {
        producer_id: open.producer_id,
        producer_epoch: open.producer_epoch,
        transaction_result: false,
        topics: vec![topic],
        // A higher epoch would fence the real coordinator.
        coordinator_epoch: open.coordinator_epoch.unwrap_or(0),
        ..Default::default()
    };
    WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() }
}

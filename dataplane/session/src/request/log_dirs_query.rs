//! DescribeLogDirs: collects the sizes of the drives and of their replicas from all cores.

use crate::context::NodeContext;
use crate::request::entry_queue::{EntryQueue, send_batch};
use access::{AclOperation, AclResource, Rights};
use base::{ColdSort, CoreId, Offset, PartitionId, PartitionIndex, SortedMap};
use handoff::{Command, DescribeLogs, DriveFacts, LogFacts, PendingRequestId};
use std::collections::{HashMap, HashSet};
use wire::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use wire::{ErrorCode, EvictableBytes, KafkaString, UnknownTags};

#[derive(Debug)]
pub struct LogDirsQuery {
    /// `None` asks for all partitions.
    partitions: Option<HashSet<PartitionId>>,
    unsent: EntryQueue<PartitionId>,
    /// The number of cores, until the first commands are sent. Those go to every core, for its drive and its future
    /// replicas.
    unasked_cores: u16,
    /// By `DriveIndex`.
    drives: Vec<DescribedDrive>,
    asks_for_evictable: bool,
}

#[derive(Clone, Debug, Default)]
struct DescribedDrive {
    facts: DriveFacts,
    logs: Vec<LogFacts>,
}

impl LogDirsQuery {
    /// `None` if the client may not describe the cluster.
    pub(crate) fn new(node: &NodeContext, rights: &Rights, request: &DescribeLogDirsRequest) -> Option<LogDirsQuery> {
        if !rights.allows(AclOperation::Describe, AclResource::Cluster) {
            return None;
        }
        let view = &node.view;
        let partitions = request.topics.as_ref().map(|topics| {
            let mut partitions = HashSet::new();
            for topic in topics {
                let Some(known) = view.topic(&topic.topic) else { continue };
                let id = |index: &i32| PartitionId { topic: known.id, index: PartitionIndex(*index) };
                partitions.extend(topic.partitions.iter().map(id));
            }
            partitions
        });
        let mut unsent = EntryQueue::default();
        // A partition whose topic the view does not have would be left out of the response, since its name is not known.
        for topic in view.topics() {
            for partition in topic.partitions.iter().filter(|partition| partition.replicas.contains(&node.facts.node)) {
                let id = PartitionId { topic: topic.id, index: partition.index };
                if partitions.as_ref().is_some_and(|partitions| !partitions.contains(&id)) {
                    continue;
                }
                match view.core_of(id) {
                    Some(core) => unsent.push(core, id),
                    // The view does not name the core yet. One of them may have the partition already.
                    None => (0..node.cores).for_each(|core| unsent.push(CoreId(core), id)),
                }
            }
        }
        Some(LogDirsQuery {
            partitions,
            unsent,
            unasked_cores: node.cores,
            drives: vec![DescribedDrive::default(); node.facts.drives.len()],
            asks_for_evictable: EvictableBytes::from_tags(&request.unknown_tags).is_some(),
        })
    }

    /// Returns the number of commands.
    pub(crate) fn send_commands(
        &mut self,
        request_id: PendingRequestId,
        commands: &mut Vec<(CoreId, Command)>,
    ) -> usize {
        let lists_futures = self.unasked_cores > 0;
        let mut batch = self.unsent.next_batch(|partition| partition);
        for core in (0..std::mem::take(&mut self.unasked_cores)).map(CoreId) {
            if !batch.iter().any(|(known, _)| *known == core) {
                batch.push((core, Vec::new()));
            }
        }
        let command = |partitions| Command::DescribeLogs(DescribeLogs { request_id, lists_futures, partitions });
        send_batch(batch, commands, command)
    }

    pub(crate) fn partition_count(&self) -> usize {
        let described: usize = self.drives.iter().map(|drive| drive.logs.len()).sum();
        described.max(self.partitions.as_ref().map_or(0, HashSet::len))
    }

    pub(crate) fn on_described(&mut self, facts: DriveFacts, logs: Vec<LogFacts>) {
        let drive = &mut self.drives[usize::from(facts.index.0)];
        drive.logs.extend(logs);
        drive.facts.has_failed |= facts.has_failed;
        drive.facts.total = drive.facts.total.max(facts.total);
        drive.facts.usable = drive.facts.usable.max(facts.usable);
    }

    pub(crate) fn response(&self, node: &NodeContext) -> DescribeLogDirsResponse {
        let ends = self.current_ends();
        let results =
            node.facts.drives.iter().zip(&self.drives).map(|(name, drive)| self.result(node, name, drive, &ends));
        DescribeLogDirsResponse { results: results.collect(), ..Default::default() }
    }

    /// The log ends of the replicas that have a future one.
    fn current_ends(&self) -> HashMap<PartitionId, Offset> {
        let logs = || self.drives.iter().flat_map(|drive| &drive.logs);
        let mut ends: HashMap<_, _> = logs().filter(|log| log.future).map(|log| (log.partition, log.end)).collect();
        for log in logs().filter(|log| !log.future) {
            ends.entry(log.partition).and_modify(|end| *end = log.end.max(*end));
        }
        ends
    }

    fn result(
        &self,
        node: &NodeContext,
        name: &str,
        drive: &DescribedDrive,
        ends: &HashMap<PartitionId, Offset>,
    ) -> DescribeLogDirsResult {
        let log_dir = KafkaString::from(name);
        if drive.facts.has_failed {
            let error_code = ErrorCode::KafkaStorageError.code();
            return DescribeLogDirsResult {
                log_dir,
                error_code,
                total_bytes: -1,
                usable_bytes: -1,
                ..Default::default()
            };
        }
        let tells_evictable = self.asks_for_evictable && node.settings.typed().remote_log_storage_system_enable;
        let evictable = |bytes: u64| if tells_evictable { EvictableBytes(bytes).to_tags() } else { UnknownTags::NONE };
        let mut topics: SortedMap<&str, Vec<DescribeLogDirsPartition>> = SortedMap::new();
        for log in &drive.logs {
            if self.partitions.as_ref().is_some_and(|partitions| !partitions.contains(&log.partition)) {
                continue;
            }
            let Some(topic) = node.view.topic_by_id(log.partition.topic) else { continue };
            topics.entry(&*topic.name).or_default().push(DescribeLogDirsPartition {
                partition_index: log.partition.index.0,
                partition_size: log.size as i64,
                offset_lag: if log.future { ends[&log.partition].0 - log.end.0 } else { log.lag as i64 },
                is_future_key: log.future,
                unknown_tags: evictable(log.evictable),
            });
        }
        let topics = topics.into_iter().map(|(name, mut partitions)| {
            // A replica whose move ends during the request may be described twice.
            partitions.cold_sort_by_key(|partition| (partition.partition_index, partition.is_future_key));
            partitions.dedup_by_key(|partition| partition.partition_index);
            DescribeLogDirsTopic { name: KafkaString::from(name), partitions, ..Default::default() }
        });
        DescribeLogDirsResult {
            log_dir,
            is_cordoned: node.settings.is_drive_cordoned(name),
            topics: topics.collect(),
            total_bytes: drive.facts.total as i64,
            usable_bytes: drive.facts.usable as i64,
            unknown_tags: evictable(drive.logs.iter().map(|log| log.evictable).sum()),
            ..Default::default()
        }
    }
}

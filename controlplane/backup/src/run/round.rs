//! One round of a backup, from a look at the cluster to a restore point.

use super::administration::{read_administration, read_topic_settings};
use super::chain::Chain;
use super::copying::{Copying, Outcome, again};
use super::cut::{Cut, LogParts};
use super::group_offsets::{ask_coordinators, follow_offsets_topic};
use super::metrics::Metrics;
use super::renewal::renew_wasteful;
use super::snapshots::{Snapshots, final_ends};
use super::sources::{Obstacles, Source, follow_logs};
use super::topics::{
    Selection, ensure_same_cluster, follow_topics, keep_earlier_copy, partition_of, without_unfinished_restores,
};
use crate::error::{BackupError, Result};
use crate::format::finding::FindingKind;
use crate::format::log::{Part, Settled};
use crate::format::point::Point;
use crate::list::PointSummary;
use crate::now_ms;
use crate::pace::Pace;
use base::{GROUP_TOPIC, SortedSet};
use client::{ClientError, Cluster, ErrorKind, Metadata, TopicMetadata, TopicPartition};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A round that was disturbed is repeated so often. After that, its point reports the disturbance.
const REPEATS_MAX: usize = 4;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Rounds {
    selection: Selection,
    pace: Pace,
    metrics: Arc<Metrics>,
    is_offsets_topic_denied: bool,
    /// The partitions that were not readable a moment ago. No round waits for them.
    unreadable: SortedSet<TopicPartition>,
}

/// An attempt that has read all readable logs to their ends.
struct Copied {
    time_ms: i64,
    sources: Vec<Source>,
    obstacles: Obstacles,
    snapshots: Snapshots,
    /// A topic or a partition was added before the last snapshot, and transactions may have written to it.
    has_missed_partitions: bool,
}

impl Rounds {
    pub fn new(selection: Selection, pace: Pace, metrics: Arc<Metrics>) -> Rounds {
        Rounds { selection, pace, metrics, is_offsets_topic_denied: false, unreadable: SortedSet::new() }
    }

    /// Each attempt keeps what the earlier ones have copied, and takes new ends.
    pub fn make_point(&mut self, cluster: &mut Cluster, chain: &mut Chain<'_>) -> Result<PointSummary> {
        chain.begin_round();
        renew_wasteful(&mut chain.point);
        let timeout = cluster.config().timeout();
        let mut repeats = 0;
        let mut advanced_at = Instant::now();
        let mut last_obstacles = Obstacles::new();
        let mut given_up = Obstacles::new();
        loop {
            let mut outcome = Outcome::default();
            let began = Instant::now();
            let attempt = self.attempt(cluster, chain, &given_up, &mut outcome);
            self.is_offsets_topic_denied |= outcome.is_offsets_topic_denied;
            // The other partitions advance in each attempt, also while one stays unreadable.
            let is_stuck = outcome.obstacles.keys().any(|name| last_obstacles.contains_key(name));
            if outcome.has_advanced && (!is_stuck || began.elapsed() > timeout) {
                advanced_at = Instant::now();
            }
            last_obstacles = std::mem::take(&mut outcome.obstacles);
            match attempt {
                Ok(copied)
                    if repeats < REPEATS_MAX && (copied.has_missed_partitions || outcome.compacted_topic.is_some()) =>
                {
                    repeats += 1;
                }
                Ok(copied) => {
                    self.unreadable = copied.obstacles.keys().cloned().collect();
                    report_disturbances(&mut chain.point, &copied, &outcome);
                    settle_transactions(&mut chain.point, &copied);
                    complete_copies(&mut chain.point, &copied);
                    return chain.conclude(copied.time_ms, PointSummary::of);
                }
                // Before the first restore point, a missing right is a mistake in the setup, and shows at once.
                Err(BackupError::Cluster(error))
                    if error.kind() != ErrorKind::Denied || error.is_retriable() || chain.point.whole.is_some() =>
                {
                    let has_time = advanced_at.elapsed() < timeout;
                    let may_pass =
                        |error: &ClientError| has_time && (error.is_retriable() || error.kind() == ErrorKind::NotFound);
                    let before = given_up.len();
                    let lasting =
                        last_obstacles.iter().filter(|(name, it)| !may_pass(it) || self.unreadable.contains(*name));
                    given_up.extend(lasting.map(|(name, error)| (name.clone(), error.clone())));
                    if given_up.len() > before {
                        advanced_at = Instant::now();
                    } else if !may_pass(&error) {
                        return Err(error.into());
                    }
                    cluster.forget_routes();
                    std::thread::sleep(RETRY_PAUSE);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// The metadata, and a time before it. Waits half the timeout for a partition that has just lost its leader.
    fn metadata_after_elections(&mut self, cluster: &mut Cluster) -> Result<(Metadata, i64)> {
        let began = Instant::now();
        loop {
            let time_ms = now_ms();
            let metadata = cluster.metadata(None)?;
            let leaderless: SortedSet<TopicPartition> = self.selection.leaderless(&metadata).collect();
            if leaderless.is_subset(&self.unreadable) || began.elapsed() >= cluster.config().timeout() / 2 {
                self.unreadable.extend(leaderless);
                return Ok((metadata, time_ms));
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    /// The order matters. The starts come before the offsets of groups, and those before the ends. So each offset lies
    /// within its log, also if an application deletes the records that it has processed.
    fn attempt(
        &mut self,
        cluster: &mut Cluster,
        chain: &mut Chain<'_>,
        given_up: &Obstacles,
        outcome: &mut Outcome,
    ) -> Result<Copied> {
        let point = &mut chain.point;
        let (metadata, time_ms) = self.metadata_after_elections(cluster)?;
        ensure_same_cluster(point, &metadata)?;
        point.findings.forget(FindingKind::Unreadable);
        point.findings.forget(FindingKind::Missing);
        self.selection.ensure_not_all_deleted(cluster, &metadata, point)?;
        let chosen = self.selection.topics(&metadata)?;
        let topics = without_unfinished_restores(cluster, point, &chosen)?;
        self.selection.ensure_any(&topics)?;
        self.selection.warn_of_idle_exclusions(&metadata);
        follow_topics(point, &self.selection, &topics);
        read_topic_settings(cluster, point)?;
        let offsets_topic = metadata.topics.get(GROUP_TOPIC).filter(|_| !self.is_offsets_topic_denied);
        let offsets_topic = offsets_topic.map(|topic| topic.as_ref().map_err(Clone::clone)).transpose()?;
        follow_offsets_topic(point, offsets_topic);
        let (sources, obstacles) = Source::readable(&[offsets_topic.as_slice(), &topics].concat(), given_up)?;
        follow_logs(cluster, point, &sources)?;
        ask_coordinators(cluster, point, &metadata)?;
        let snapshots = Snapshots::take(cluster, &sources)?;
        let has_missed_partitions = {
            let now = cluster.metadata(None)?;
            let shape =
                |topics: &[&TopicMetadata]| topics.iter().map(|it| (it.id, it.partitions.len())).collect::<Vec<_>>();
            shape(&self.selection.topics(&now)?) != shape(&chosen)
                || now.topics.contains_key(GROUP_TOPIC) != metadata.topics.contains_key(GROUP_TOPIC)
        };
        let ends = final_ends(cluster, &sources)?;
        for (source, end) in sources.iter().zip(&ends) {
            if *end < source.log(point).end {
                source.on_truncation(point, *end);
                return Err(again(format!("{} keeps getting shorter", source.name.subject())).into());
            }
        }
        point.administration = read_administration(cluster, &mut point.findings)?;
        self.selection.report_hidden(cluster, &metadata, point)?;
        let copying = Copying { chain, sources: &sources, horizons: snapshots.horizon(), ends: &ends, outcome };
        copying.run(cluster, &mut self.pace, &self.metrics)?;
        chain.finish_packs()?;
        if let Some(source) = sources.iter().find(|source| source.is_damaged(&mut chain.point)) {
            outcome.has_advanced = true;
            return Err(again(format!("the store keeps losing the packs of {}", source.name.subject())).into());
        }
        Ok(Copied { time_ms, sources, obstacles, snapshots, has_missed_partitions })
    }
}

fn report_disturbances(point: &mut Point, copied: &Copied, outcome: &Outcome) {
    if let Some(topic) = &outcome.compacted_topic {
        let text = format!(
            "the topic {topic} was compacted while it was copied, so this point may lack keys that were written just \
             after it; raise the topic's min.compaction.lag.ms"
        );
        point.findings.add(FindingKind::Compacted, text);
    }
    let has_open_parts = point.partitions().any(|partition| !partition.log.parts.is_empty());
    let has_transactions = has_open_parts || !copied.snapshots.visible.is_empty() || !point.settled.0.is_empty();
    if copied.has_missed_partitions && has_transactions {
        let text = "topics were created all the time, so this point may lack what its last transactions wrote to them";
        point.findings.add(FindingKind::PartialTransactions, text.to_owned());
    }
    if !copied.obstacles.is_empty() && has_transactions {
        let text = "some partitions could not be read, so transactions may lack what they wrote to those";
        point.findings.add(FindingKind::PartialTransactions, text.to_owned());
    }
    if point.offsets_topic.is_none() && !point.groups.0.is_empty() && has_transactions {
        let text = format!(
            "this user may not read {GROUP_TOPIC}, so the offsets of groups may be older than the last transactions, \
             and an application then repeats those"
        );
        point.findings.add(FindingKind::PartialTransactions, text);
    }
}

/// Decides on the listed parts. Those that are left out stay listed, and a later point includes them.
fn settle_transactions(point: &mut Point, Copied { sources, snapshots, .. }: &Copied) {
    let mut settled: Settled = std::mem::take(&mut point.settled);
    let mut included: Vec<Part> = Vec::new();
    let mut listed = Vec::new();
    for (source, horizon) in sources.iter().zip(snapshots.horizon()) {
        let log = source.log(point);
        included.extend(log.settle(*horizon, &mut settled));
        listed.push(std::mem::take(&mut log.parts));
    }
    let logs: Vec<_> =
        sources.iter().zip(&listed).map(|(source, parts)| LogParts { name: &source.name, parts }).collect();
    let cut = Cut::find(&logs, snapshots, &settled);
    for (index, (source, parts)) in sources.iter().zip(listed).enumerate() {
        for mut part in parts {
            part.included = cut.includes(index, &part);
            if part.included {
                included.push(Part { commits: std::mem::take(&mut part.commits), ..part });
            }
            if !part.included || part.marker.is_none() {
                source.log(point).parts.push(part);
            }
        }
    }
    included.into_iter().flat_map(|part| part.commits).for_each(|commit| point.groups.commit(commit));
    for producer in &cut.doubtful {
        // The next point has the same doubt for as long as a marker is missing.
        point.settled.0.entry(*producer).or_default().shares_epochs = true;
        let text = format!(
            "the last transactions of the producer {producer} may be whole in some partitions and absent in others; \
             see \"Transactions\" in the manual's page on backups"
        );
        point.findings.add(FindingKind::PartialTransactions, text);
    }
}

fn complete_copies(point: &mut Point, Copied { sources, obstacles, .. }: &Copied) {
    for source in sources.iter().filter(|source| !source.has_group_offsets()) {
        let partition = partition_of(point, &source.name);
        partition.first_bytes = partition.first_bytes.or(Some(partition.bytes()));
        partition.began_ms = None;
        partition.read_ms = None;
        partition.former = None;
    }
    obstacles.iter().for_each(|(name, reason)| keep_earlier_copy(point, name, reason));
    point.offsets_topic.iter_mut().for_each(|topic| topic.first_reader = None);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::log::{Log, Marker};
    use crate::format::point::{Partition, Topic};
    use crate::run::snapshots::Window;

    /// Settles a round in which both logs stand still, and returns whether its point reports a partial transaction.
    fn has_doubt(point: &mut Point) -> bool {
        let source = |partition| Source {
            name: TopicPartition::new("t", partition),
            topic_id: base::Uuid(1),
            leader: 1,
            leader_epoch: 0,
        };
        let ends: Vec<i64> = point.partitions().map(|partition| partition.log.end).collect();
        let window = Window { before: ends.clone(), ending: Default::default(), after: ends };
        let snapshots = Snapshots { windows: vec![window], visible: Default::default() };
        let copied = Copied {
            time_ms: 0,
            sources: vec![source(0), source(1)],
            obstacles: Obstacles::new(),
            snapshots,
            has_missed_partitions: false,
        };
        settle_transactions(point, &copied);
        std::mem::take(&mut point.findings).all().iter().any(|it| it.kind == FindingKind::PartialTransactions)
    }

    fn commit(point: &mut Point, partition: usize) {
        let log = &mut point.topics.get_mut("t").unwrap().partitions[partition].log;
        log.parts[0].marker = Some(Marker { offset: 1, epoch: 0 });
        log.end = 2;
    }

    #[test]
    fn each_point_reports_a_transaction_for_as_long_as_one_of_its_markers_is_missing() {
        let part = Part { producer: 7, epoch: 0, first: 0, marker: None, included: false, commits: Vec::new() };
        let partition = Partition { log: Log { parts: vec![part], ..Log::at(1) }, ..Partition::default() };
        let mut point = Point::default();
        point.topics.insert("t".to_owned(), Topic { partitions: vec![partition; 2], ..Topic::default() });
        assert!(!has_doubt(&mut point));
        commit(&mut point, 0);
        assert_eq!([(); 3].map(|()| has_doubt(&mut point)), [true; 3]);
        commit(&mut point, 1);
        assert!(!has_doubt(&mut point));
    }
}

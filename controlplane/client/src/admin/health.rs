//! Judges whether a cluster is healthy.

use super::insight::warnings;
use super::nodes::{Node, NodeState, Survey};
use super::quorum::ControllerQuorum;
use crate::admin::nodes::survey;
use crate::cluster::Cluster;
use crate::cluster::metadata::PartitionMetadata;
use crate::error::{ErrorKind, Result};
use base::health::IllNode;
use serde::Serialize;
use std::time::UNIX_EPOCH;

/// A problem names so many of its partitions.
const NAMED_PARTITIONS_MAX: usize = 5;
const LOW_SPACE_PERCENT: i64 = 10;
/// A node that refuses records still reports a little free space.
const FULL_PERCENT: i64 = 1;
/// Kafka's default for its internal topics.
const INTERNAL_REPLICAS: usize = 3;

#[derive(Clone, Debug, Default, Serialize)]
pub struct Health {
    /// There are no problems.
    pub healthy: bool,
    pub problems: Vec<String>,
    /// What may become a problem, and what could not be checked.
    pub warnings: Vec<String>,
    pub cluster_id: Option<String>,
    pub nodes: Vec<Node>,
    pub quorum: Option<ControllerQuorum>,
    pub topic_count: usize,
    pub partition_count: usize,
    pub offline_partitions: usize,
    pub under_replicated_partitions: usize,
    pub ill_nodes: Vec<NamedIllness>,
}

#[derive(Clone, Debug, Serialize)]
pub struct NamedIllness {
    pub id: i32,
    pub cause: &'static str,
    /// The cause is gone, and the node returns soon.
    pub recovering: bool,
}

/// Fails only if no broker answers.
pub fn check_health(cluster: &mut Cluster) -> Result<Health> {
    Ok(Health::of(&survey(cluster)?))
}

/// As `check_health`, but also connects to the nodes that are only controllers, for their software and certificates.
/// That may take seconds if a firewall hides them.
pub fn check_all_nodes(cluster: &mut Cluster) -> Result<Health> {
    let mut survey = survey(cluster)?;
    survey.visit_controllers(cluster);
    Ok(Health::of(&survey))
}

impl Health {
    fn of(survey: &Survey) -> Health {
        let topics = &survey.metadata.topics;
        let mut health = Health {
            cluster_id: survey.metadata.cluster_id.clone(),
            nodes: survey.nodes(),
            quorum: survey.quorum.clone().ok(),
            topic_count: topics.len(),
            partition_count: topics.values().flatten().map(|topic| topic.partitions.len()).sum(),
            ..Health::default()
        };
        health.check_nodes(survey);
        health.check_illnesses(survey);
        health.check_broker_count(survey);
        health.check_storage(survey);
        health.check_quorum(survey);
        health.offline_partitions = health.check_partitions(survey, "without a leader", |found| found.leader.is_none());
        health.under_replicated_partitions =
            health.check_partitions(survey, "with a replica out of sync", PartitionMetadata::is_under_replicated);
        health.check_repairs(survey);
        health.check_internal_topics(survey);
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        health.warnings.extend(warnings::of_portraits(&survey.portraits, now));
        health.healthy = health.problems.is_empty();
        health
    }

    fn check_nodes(&mut self, survey: &Survey) {
        if survey.metadata.brokers.is_empty() {
            self.problems.push("no broker is ready; look at the logs of the nodes".to_owned());
        }
        // A fenced node may still run. `check_illnesses` then says what to do.
        let runs = |id: i32| {
            let mut cases = survey.quorum.iter().flat_map(|quorum| &quorum.ill_nodes);
            cases.any(|case| case.node.0 == id && !case.illness.is_absence())
        };
        for Node { id, state, .. } in &self.nodes {
            match (state, survey.storage.get(id)) {
                (NodeState::Up, _) => {}
                _ if runs(*id) => {}
                (_, Some(Err(error))) => self.problems.push(format!("node {id} is unreachable: {error}")),
                _ => self.problems.push(format!("node {id} is down; start it, or look at its log")),
            }
        }
    }

    fn check_illnesses(&mut self, survey: &Survey) {
        for IllNode { node, illness, is_recovering } in
            survey.quorum.iter().flat_map(|quorum| quorum.ill_nodes.iter().copied())
        {
            let cause = illness.name();
            self.ill_nodes.push(NamedIllness { id: node.0, cause, recovering: is_recovering });
            self.problems.push(match is_recovering {
                true => format!("node {node} was ill ({cause}), and returns if it stays healthy"),
                false => format!("node {node} is ill ({cause}): {}", illness.description()),
            });
        }
    }

    /// A replica that is offline although its broker is up. It is out of sync too, which is a problem of its own.
    fn check_repairs(&mut self, survey: &Survey) {
        for Node { id, .. } in self.nodes.iter().filter(|node| node.state == NodeState::Up) {
            let partitions = survey.metadata.topics.values().flatten().flat_map(|topic| &topic.partitions);
            let count = partitions.filter(|found| found.offline_replicas.contains(id)).count();
            if count > 0 {
                self.warnings
                    .push(format!("replicas of node {id} that are under repair or lost: {count}; its log names them"));
            }
        }
    }

    fn check_broker_count(&mut self, survey: &Survey) {
        let brokers = self.nodes.iter().filter(|node| node.broker).count();
        let Some(needed) = survey.default_replication_factor.filter(|needed| brokers < *needed) else { return };
        // A new voter that has not registered its broker yet looks like one that is only a controller.
        let may_be_starting = self.partition_count == 0 && self.nodes.len() >= needed;
        let findings = if may_be_starting { &mut self.problems } else { &mut self.warnings };
        let cure = "start more brokers, or lower default.replication.factor";
        findings.push(format!("a new topic needs {needed} brokers, but the cluster has {brokers}; {cure}"));
    }

    /// Such a topic is left from the time when the cluster had one broker.
    fn check_internal_topics(&mut self, survey: &Survey) {
        let brokers = self.nodes.iter().filter(|node| node.broker).count();
        let internal = survey.metadata.topics.values().flatten().filter(|topic| topic.is_internal);
        let lone = internal.filter(|topic| topic.partitions.iter().any(|found| found.replicas.len() == 1));
        for name in lone.map(|topic| &topic.name).filter(|_| brokers > 1) {
            self.warnings.push(format!(
                "the internal topic {name} has only one replica, so clients fail while one broker is down; run \
                 `pollux cluster replicate {name} --replicas {} --execute`",
                brokers.min(INTERNAL_REPLICAS)
            ));
        }
    }

    fn check_storage(&mut self, survey: &Survey) {
        for (id, directories) in &survey.storage {
            for directory in directories.iter().flatten() {
                let place = format!("{} of node {id}", directory.log_dir);
                let cure = match directories.iter().flatten().count() {
                    1 => "add space, or lower the retention of topics",
                    _ => "run `pollux cluster balance`, add space, or lower the retention of topics",
                };
                let has_less = |percent| (0..directory.total_bytes / 100 * percent).contains(&directory.usable_bytes);
                if directory.error_code != 0 {
                    self.problems
                        .push(format!("{place} is offline, because the drive has failed; see the log of the node"));
                } else if has_less(FULL_PERCENT) {
                    self.problems.push(format!("{place} is full, with less than {FULL_PERCENT}% free; {cure}"));
                } else if has_less(LOW_SPACE_PERCENT) {
                    self.warnings.push(format!("{place} has less than {LOW_SPACE_PERCENT}% free; {cure}"));
                }
            }
        }
    }

    fn check_quorum(&mut self, survey: &Survey) {
        if survey.is_deletion_paused {
            self.warnings.push(format!(
                "deletion is paused, as after `pollux recover-quorum`, so the drives fill; check the retention of the \
                 topics, and run `pollux cluster settings reset {}`",
                settings::DELETION_PAUSED
            ));
        }
        match &survey.quorum {
            Ok(quorum) => {
                for id in quorum.in_maintenance.iter().flatten() {
                    self.warnings
                        .push(format!("node {id} is in maintenance; `pollux cluster maintenance end {id}` ends that"));
                }
                let is_up = |id| self.nodes.iter().any(|node| node.id == id && node.state == NodeState::Up);
                for voter in quorum.voters.iter().filter(|voter| !voter.in_contact && is_up(voter.id)) {
                    self.problems
                        .push(format!("controller {} does not follow the active one; look at its log", voter.id));
                }
            }
            Err(error) if error.kind() == ErrorKind::Denied => {
                let text = "controllers and space were not checked; that needs the right to describe the cluster";
                self.warnings.push(text.to_owned());
            }
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                self.warnings.push("controllers were not checked, because the brokers lack DescribeQuorum".to_owned());
            }
            Err(_) => {
                self.problems.push("no active controller answers; start a majority of the controllers".to_owned())
            }
        }
    }

    /// Returns the number of partitions that have the fault.
    fn check_partitions(&mut self, survey: &Survey, fault: &str, has_fault: fn(&PartitionMetadata) -> bool) -> usize {
        let mut names = Vec::new();
        for topic in survey.metadata.topics.values().flatten() {
            let faulty = topic.partitions.iter().filter(|found| has_fault(found));
            names.extend(faulty.map(|found| format!("{}/{}", topic.name, found.partition)));
        }
        let (named, others) = names.split_at(names.len().min(NAMED_PARTITIONS_MAX));
        let rest = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        if !named.is_empty() {
            self.problems.push(format!("partitions {fault}: {}{rest}", named.join(", ")));
        }
        names.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::quorum::ControllerVoter;
    use crate::cluster::metadata::{Broker, Metadata, TopicMetadata};
    use crate::config::address::Address;
    use crate::error::ClientError;
    use base::NodeId;
    use base::health::Illness;
    use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;

    fn broker(id: i32) -> Broker {
        Broker { id, address: Address::advertised("localhost", 9092), rack: None }
    }

    /// The brokers 1 and 2, and the controllers 1 to 3.
    fn healthy() -> Survey {
        let partitions = vec![PartitionMetadata {
            partition: 0,
            leader: Some(1),
            leader_epoch: 0,
            replicas: vec![1, 2],
            in_sync_replicas: vec![1, 2],
            offline_replicas: Vec::new(),
        }];
        let topic = TopicMetadata { name: "t".to_owned(), id: Default::default(), is_internal: false, partitions };
        let topics = [("t".to_owned(), Ok(topic))].into();
        let directory = DescribeLogDirsResult { total_bytes: 1000, usable_bytes: 100, ..Default::default() };
        let voters = [1, 2, 3].map(|id| ControllerVoter { id, lag: 0, in_contact: true }).into();
        Survey {
            metadata: Metadata { cluster_id: None, brokers: vec![broker(1), broker(2)], topics },
            fenced: Vec::new(),
            storage: [1, 2].map(|id| (id, Ok(vec![directory.clone()]))).into(),
            quorum: Ok(ControllerQuorum { leader: 1, epoch: 1, voters, ill_nodes: Vec::new(), in_maintenance: None }),
            default_replication_factor: Some(2),
            is_deletion_paused: false,
            may_read_settings: true,
            portraits: Default::default(),
        }
    }

    fn partition(survey: &mut Survey) -> &mut PartitionMetadata {
        &mut survey.metadata.topics.values_mut().flatten().next().expect("a topic").partitions[0]
    }

    fn directory(survey: &mut Survey) -> &mut DescribeLogDirsResult {
        survey.storage.values_mut().flatten().flatten().next().expect("a directory")
    }

    #[track_caller]
    fn expect_finding(is_healthy: bool, text: &str, damage: fn(&mut Survey)) {
        let mut survey = healthy();
        damage(&mut survey);
        let health = Health::of(&survey);
        assert_eq!(health.healthy, is_healthy);
        let findings = [health.problems, health.warnings].concat();
        assert!(matches!(&findings[..], [only] if only.contains(text)), "{findings:?}");
    }

    #[test]
    fn each_fault_gives_one_finding() {
        fn failure<T>(kind: ErrorKind) -> Result<T> {
            Err(ClientError::new(kind, "reason"))
        }
        fn silence(survey: &mut Survey, index: usize) {
            survey.quorum.as_mut().expect("a quorum").voters[index].in_contact = false;
        }
        expect_finding(false, "node 4 is down", |survey| survey.fenced.push(broker(4)));
        expect_finding(false, "node 4 is ill (hung_core)", |survey| {
            let case = IllNode { node: NodeId(4), illness: Illness::HungCore, is_recovering: false };
            survey.fenced.push(broker(4));
            survey.quorum.as_mut().expect("a quorum").ill_nodes.push(case);
        });
        expect_finding(false, "needs 3 brokers", |survey| {
            survey.default_replication_factor = Some(3);
            survey.metadata.topics.clear();
        });
        expect_finding(false, "node 3 is down", |survey| silence(survey, 2));
        expect_finding(false, "controller 2 does not follow", |survey| silence(survey, 1));
        expect_finding(false, "2 is unreachable", |survey| survey.storage.extend([(2, failure(ErrorKind::Tls))]));
        expect_finding(false, "no active controller", |survey| survey.quorum = failure(ErrorKind::NoResponse));
        expect_finding(false, "without a leader: t/0", |survey| partition(survey).leader = None);
        expect_finding(false, "out of sync: t/0", |survey| partition(survey).in_sync_replicas.truncate(1));
        expect_finding(false, "is offline", |survey| directory(survey).error_code = 56);
        expect_finding(false, "is full", |survey| directory(survey).usable_bytes = 9);
        expect_finding(true, "node 2 that are under repair", |survey| partition(survey).offline_replicas.push(2));
        expect_finding(true, "needs 3 brokers", |survey| survey.default_replication_factor = Some(3));
        expect_finding(true, "replicate t --replicas 2", |survey| {
            partition(survey).replicas.truncate(1);
            partition(survey).in_sync_replicas.truncate(1);
            survey.metadata.topics.values_mut().flatten().for_each(|topic| topic.is_internal = true);
        });
        expect_finding(true, "node 2 is in maintenance", |survey| {
            survey.quorum.as_mut().expect("a quorum").in_maintenance = Some(vec![2]);
        });
        expect_finding(true, "less than 10% free", |survey| directory(survey).usable_bytes = 99);
        expect_finding(true, "not checked", |survey| survey.quorum = failure(ErrorKind::Denied));
    }
}

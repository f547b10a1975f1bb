//! Judges whether a cluster is healthy.

mod details;
mod partition_list;
#[cfg(test)]
mod tests;

use super::insight::portraits::Portrait;
use super::insight::warnings;
use super::nodes::{Node, NodeState, Survey};
use super::quorum::ControllerQuorum;
use crate::nodes::survey;
use base::health::IllNode;
use client::{ClientResult as Result, Cluster, ErrorKind};
use details::PartitionDetails;
use partition_list::PartitionList;
use serde::Serialize;
use std::time::UNIX_EPOCH;
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;

/// A drive with so much free space can relieve another one. Balancing keeps 15% free.
const ROOMY_PERCENT: i64 = 20;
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
    /// They have a leader, and refuse acks=all. `None` if the user may not read the settings that tell it.
    pub under_min_isr_partitions: Option<usize>,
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
    let survey = survey(cluster)?;
    Ok(Health::of(&survey, &PartitionDetails::read(cluster, &survey)))
}

/// As `check_health`, but also connects to the nodes that are only controllers, for their software and certificates.
/// That may take seconds if a firewall hides them.
pub fn check_all_nodes(cluster: &mut Cluster) -> Result<Health> {
    let mut survey = survey(cluster)?;
    survey.visit_controllers(cluster);
    Ok(Health::of(&survey, &PartitionDetails::read(cluster, &survey)))
}

impl Health {
    fn of(survey: &Survey, details: &PartitionDetails) -> Health {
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
        health.check_reports(survey);
        health.check_partitions(survey, details);
        health.check_transactions(survey, details);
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
            let refusing = survey.portraits.get(id).map_or(&[][..], |portrait| &portrait.report.full_drives);
            let takes_replicas =
                |it: &DescribeLogDirsResult| it.error_code == 0 && !it.is_cordoned && !has_less_free(it, ROOMY_PERCENT);
            for directory in directories.iter().flatten() {
                let place = format!("{} of node {id}", directory.log_dir);
                let cure = match !directory.is_cordoned && directories.iter().flatten().any(takes_replicas) {
                    true => "run `pollux cluster balance --execute`, add space, or lower the retention of topics",
                    false => "add space, or lower the retention of topics",
                };
                if directory.error_code != 0 {
                    self.problems
                        .push(format!("{place} is offline, because the drive has failed; see the log of the node"));
                } else if has_less_free(directory, FULL_PERCENT) {
                    self.problems.push(format!("{place} is full, with less than {FULL_PERCENT}% free; {cure}"));
                } else if refusing.iter().any(|name| *name == *directory.log_dir) {
                    self.problems.push(format!("{place} is full, and refuses records; {cure}"));
                } else if has_less_free(directory, LOW_SPACE_PERCENT) {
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

    fn check_partitions(&mut self, survey: &Survey, details: &PartitionDetails) {
        let offline = PartitionList::of(survey, |_, found| found.leader.is_none());
        self.offline_partitions = offline.count();
        self.problems.extend(offline.problem("without a leader", ""));

        // A leader demands no more replicas than its partition has.
        let refusing = PartitionList::of(survey, |topic, found| {
            let min_isr = details.min_isrs.get(&topic.name).map_or(0, |min_isr| found.replicas.len().min(*min_isr));
            found.leader.is_some() && found.in_sync_replicas.len() < min_isr
        });
        self.under_min_isr_partitions = details.knows_min_isrs.then_some(refusing.count());
        let cure = "; they refuse acks=all until further replicas are back";
        self.problems.extend(refusing.problem("with fewer replicas in sync than min.insync.replicas", cure));

        let lagging = PartitionList::of(survey, |_, found| found.is_under_replicated());
        self.under_replicated_partitions = lagging.count();
        self.problems.extend(lagging.problem("with a replica out of sync", ""));
        if !details.knows_min_isrs {
            let text = "min.insync.replicas was not checked; that needs the right to read the settings of the cluster \
                        and its topics";
            self.warnings.push(text.to_owned());
        }
    }

    fn check_transactions(&mut self, survey: &Survey, details: &PartitionDetails) {
        let hanging = PartitionList::of(survey, |topic, found| {
            details.hanging.get(&topic.name).is_some_and(|indexes| indexes.contains(&found.partition))
        });
        let cure = "; read_committed consumers stop there. `pollux transaction hanging` lists each, and `pollux \
                    transaction abort` ends it";
        self.problems.extend(hanging.problem("with a hanging transaction", cure));
        let unchecked = details.unchecked_transactions.iter();
        self.warnings.extend(unchecked.map(|reason| format!("open transactions were not checked: {reason}")));
    }

    /// What a node of Pollux knows of itself. The metadata shows none of it if no other node can take over.
    fn check_reports(&mut self, survey: &Survey) {
        for (id, Portrait { report, .. }) in &survey.portraits {
            if let Some(path) = &report.full_directory {
                self.problems.push(format!(
                    "the file system with {path} of node {id} is full, so the node soon cannot store metadata; \
                     make room there"
                ));
            }
            if !self.is_ill(*id) {
                let hung = report.hung_drives.iter();
                self.problems
                    .extend(hung.map(|it| format!("{it} of node {id} does not complete writes; check the drive")));
                self.problems.extend(report.symptom.iter().map(|text| format!("node {id} is ill: {text}")));
            }
            let on_node = |is_suspect: bool| PartitionList::of_defects(survey, &report.defects, is_suspect);
            let cure = |options: &str| {
                format!(
                    "; a replica in sync on another node repairs that. Without one, stop the node and give the records \
                     up with `pollux repair DIR {options}`"
                )
            };
            let fault = format!("with damaged records on their leader, node {id}");
            self.problems.extend(on_node(false).problem(&fault, &cure("--extents --accept-loss")));
            let fault = format!("that refuse clients, because their leader, node {id}, may have lost records");
            self.problems.extend(on_node(true).problem(&fault, &cure("--accept-loss")));
        }
        self.problems.extend(warnings::of_stores(&survey.portraits, true));
    }

    fn is_ill(&self, node: i32) -> bool {
        self.ill_nodes.iter().any(|case| case.id == node)
    }
}

/// False if the broker does not tell its space.
fn has_less_free(directory: &DescribeLogDirsResult, percent: i64) -> bool {
    (0..directory.total_bytes / 100 * percent).contains(&directory.usable_bytes)
}

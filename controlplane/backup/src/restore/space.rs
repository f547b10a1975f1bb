//! Checks that the brokers have the space for the restored records.

use super::report::{Doubt, Report};
use super::topics::TopicPlan;
use crate::origin::TopicState;
use admin_client::{list_drives, list_topics};
use base::SortedMap;
use client::{ClientResult, Cluster};
use terminal::format_size;

const TIERED: &str = "remote.storage.enable";

/// What one partition still needs.
#[derive(Clone, Copy)]
struct Need {
    bytes: u64,
    replicas: u64,
}

/// The free bytes of each drive that takes new replicas, by node.
struct Space(SortedMap<i32, Vec<u64>>);

pub(super) fn check_space(
    cluster: &mut Cluster,
    topics: &[TopicPlan<'_>],
    report: &mut Report,
) -> ClientResult<Option<Doubt>> {
    let needs = needs(cluster, topics)?;
    report.needed_bytes = total(&needs);
    let list = list_drives(cluster, None)?;
    if let Some((node, error)) = list.silent.first() {
        let fact = format!("node {node} does not tell its free space ({error})");
        return Ok((report.needed_bytes > 0).then_some(Doubt { fact, cure: "try again" }));
    }
    let mut space = Space(SortedMap::new());
    for drive in list.drives.iter().filter(|drive| drive.cordoned == Some(false)) {
        space.0.entry(drive.node).or_default().extend(drive.free_bytes);
    }
    report.free_bytes = space.of_nodes().sum();
    let share = report.needed_bytes / space.0.len().max(1) as u64;
    if let Some((node, _)) = space.0.keys().zip(space.of_nodes()).find(|(_, free)| *free < share) {
        report.notes.push(format!("node {node} has less free space than an even share of {}", format_size(share)));
    }
    Ok(space.lack(&needs).map(|fact| Doubt { fact, cure: "add space, restore fewer topics or replicas" }))
}

/// A tiered topic needs none, because it makes room by its uploads.
fn needs(cluster: &mut Cluster, topics: &[TopicPlan<'_>]) -> ClientResult<Vec<Need>> {
    let is_resumed = topics.iter().any(|topic| topic.state == TopicState::Interrupted);
    let existing = if is_resumed { list_topics(cluster)? } else { Vec::new() };
    let sizes: SortedMap<_, _> = existing.iter().filter_map(|it| Some((it.name.as_str(), it.size_bytes?))).collect();
    let mut needs = Vec::new();
    for topic in topics.iter().filter(|topic| !topic.is_finished()) {
        let is_kept = topic.state == TopicState::Interrupted || topic.settings().iter().any(|(name, _)| name == TIERED);
        if is_kept && topic.stored.setting(TIERED).is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            continue;
        }
        // What an interrupted topic still lacks counts evenly for its partitions.
        let count = topic.stored.partitions.len().max(1) as u64;
        let rest = sizes.get(topic.new.name.as_str()).map(|size| topic.stored.bytes().saturating_sub(*size) / count);
        for partition in &topic.stored.partitions {
            let bytes = rest.unwrap_or_else(|| partition.bytes());
            needs.push(Need { bytes, replicas: topic.replicas().unsigned_abs().into() });
        }
    }
    Ok(needs)
}

fn total(needs: &[Need]) -> u64 {
    needs.iter().fold(0, |sum, need| need.bytes.saturating_mul(need.replicas).saturating_add(sum))
}

impl Space {
    fn of_nodes(&self) -> impl Iterator<Item = u64> {
        self.0.values().map(|drives| drives.iter().sum())
    }

    /// Says why no placement of the replicas can fit.
    fn lack(&self, needs: &[Need]) -> Option<String> {
        // A node holds at most one replica of each partition.
        let one_of_each = needs.iter().fold(0, |sum, need| need.bytes.saturating_add(sum));
        let usable: u64 = self.of_nodes().map(|free| free.min(one_of_each)).sum();
        if usable < total(needs) {
            let needed = format_size(total(needs));
            return Some(format!("the replicas need {needed}, and the brokers have space for {}", format_size(usable)));
        }
        let nodes_for = |bytes| self.0.values().filter(|drives| drives.iter().any(|free| *free >= bytes)).count();
        let too_large = needs.iter().find(|need| need.bytes > 0 && (nodes_for(need.bytes) as u64) < need.replicas)?;
        Some(format!("too few brokers have a drive with space for a partition of {}", format_size(too_large.bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_replica_needs_one_drive_of_another_node() {
        let space = Space([(1, vec![60, 60]), (2, vec![1000]), (3, vec![30])].into());
        let fits = |count, bytes, replicas| space.lack(&vec![Need { bytes, replicas }; count]).is_none();
        assert!(fits(1, 1000, 1) && fits(2, 60, 2) && fits(3, 10, 3) && fits(0, 0, 3));
        assert!(!fits(12, 100, 1) && !fits(1, 100, 2) && !fits(4, 10, 3));
    }
}

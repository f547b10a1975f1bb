//! Compares `__remote_log_metadata` with the logs and with the store, when the cluster is at rest.

use crate::multi_node::{LogMarks, World};
use base::{PartitionId, SortedSet};
use batch::Batches;
use tier_format::{Layout, ObjectKind};
use tier_manager::{SegmentState, TIER_TOPIC, TierCatalog};
use workloads::records::RecordTopic;
use workloads::tier::AGED;
use workloads::{Checked, Violation};

/// Reads each partition of the topic from the device of its leader.
pub fn read_catalog(world: &World) -> Checked<TierCatalog> {
    let metadata = world.observer.metadata();
    let mut catalog = TierCatalog::default();
    for node in &world.scenario.brokers {
        let led = metadata.newest_states().filter(|(_, state)| state.leader == Some(*node));
        let ids: Vec<_> = led.map(|(id, _)| id).filter(|id| metadata.topic_name(*id) == TIER_TOPIC).collect();
        if ids.is_empty() {
            continue;
        }
        let logs = world.export(*node)?;
        for batch in ids.iter().filter_map(|id| logs.get(id)).flat_map(|log| Batches::new(log).flatten()) {
            for record in batch.records().into_iter().flatten().flatten() {
                catalog.apply_value(record.value.unwrap_or_default());
            }
        }
    }
    Ok(catalog)
}

/// The tiered partitions with the offsets of their leaders.
pub fn tiered_logs(world: &World, topics: &[&str]) -> Vec<(PartitionId, LogMarks)> {
    let metadata = world.observer.metadata();
    let tiered = metadata.newest_states().filter(|(id, _)| topics.contains(&metadata.topic_name(*id)));
    tiered.filter_map(|(id, state)| Some((id, world.observer.marks_of(id, state.leader?)?))).collect()
}

/// Describes a copy or a deletion that is still due.
pub fn unfinished_work(world: &World, topics: &[&str], catalog: &TierCatalog) -> Option<String> {
    let logs = tiered_logs(world, topics);
    for (segment, state) in catalog.partitions().flat_map(|(_, partition)| partition.segments()) {
        let is_in_log = logs.iter().any(|(id, marks)| *id == segment.partition && segment.end > marks.start);
        // No finished copy ever replaces one of a lost line of epochs.
        let may_stay = state == SegmentState::CopyStarted && segment.topic_name == RecordTopic::Unclean.name();
        if !is_in_log || (state != SegmentState::CopyFinished && !may_stay) {
            return Some(format!("this segment stays in the state {state:?}: {segment:?}"));
        }
    }
    let metadata = world.observer.metadata();
    if let Some((_, marks)) =
        logs.iter().find(|(id, marks)| metadata.topic_name(*id) == AGED && marks.start < marks.end)
    {
        return Some(format!("retention leaves these records of {AGED}: {marks}"));
    }
    let mut topics = world.machines.iter().filter_map(|one| one.tier_status(world.time())).flat_map(|one| one.topics);
    topics.find(|(_, topic)| topic.copy_lag_segments > 0).map(|(name, _)| format!("a segment of {name} is not copied"))
}

/// Each finished segment has its batches in the store. Each other object belongs to a segment that the metadata knows,
/// so `pollux tier check` can remove it.
pub fn audit_store(world: &mut World, catalog: &TierCatalog) -> Checked<()> {
    let situations = world.observer.situations();
    let mut stored = SortedSet::new();
    for (key, bytes) in world.objects.borrow().iter() {
        let stranger = || Violation(format!("the metadata does not know the object {key}"));
        let (name, kind) =
            [Layout::Aiven, Layout::Local].iter().find_map(|layout| layout.parse_key(key)).ok_or_else(stranger)?;
        let state = catalog.partition(name.partition).and_then(|one| one.state(name.id)).ok_or_else(stranger)?;
        situations.count_if(state == SegmentState::DeleteFinished, "orphans in the store");
        stored.extend((kind == ObjectKind::Log).then_some((name.id, bytes.len())));
    }
    let segments = catalog.partitions().flat_map(|(_, partition)| partition.segments());
    for (segment, _) in segments.filter(|(_, state)| *state == SegmentState::CopyFinished) {
        if !stored.contains(&(segment.id, segment.bytes as usize)) {
            return Err(Violation(format!("the store lacks the batches of {segment:?}")));
        }
        situations.count("finished segments found in the store");
    }
    Ok(())
}

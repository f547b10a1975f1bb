//! Finds a topic in the source, and plans each of its partitions.

use super::candidates::read_candidate;
use super::plan::{Candidate, Plan};
use super::report::{LeftOut, Omission};
use crate::inventory::{Inventory, StoredSegment};
use crate::store::{OpenStore, REQUESTS_MAX, failed};
use base::{PartitionIndex, SortedMap, TopicId};
use commands::counted;
use futures_util::{StreamExt, TryFutureExt, TryStreamExt, stream};
use terminal::{CommandError, CommandResult, Progress, format_time};
use tier_format::{Layout, ObjectKind, SegmentName};
use tier_link::SegmentId;
use tier_service::SegmentError;

type Segments = SortedMap<SegmentName, StoredSegment>;

pub(super) struct SourceTopic {
    pub partition_count: i32,
    /// Only for partitions with a complete segment.
    pub plans: SortedMap<PartitionIndex, Plan>,
    pub left_out: Vec<LeftOut>,
}

impl SourceTopic {
    /// Gives `store` the layout in which it has the topic.
    pub async fn find(
        store: &mut OpenStore,
        topic_name: &str,
        is_wanted: &dyn Fn(&SegmentName) -> bool,
    ) -> CommandResult<SourceTopic> {
        let other = if store.layout == Layout::Aiven { Layout::Local } else { Layout::Aiven };
        for layout in [store.layout, other] {
            store.layout = layout;
            let mut segments = list_segments(store, topic_name).await?;
            segments.retain(|name, _| name.topic_name == topic_name && is_wanted(name));
            if let Some(topic) = only_topic(layout, &segments)? {
                segments.retain(|name, _| name.partition.topic == topic);
                return SourceTopic::plan(store, &segments).await;
            }
        }
        let location = &store.location;
        let advice = "check the name, and give the store as the old cluster's settings did";
        Err(failed(format!("{location} has no complete segment of the topic {topic_name}; {advice}")))
    }

    pub fn ensure_no_gaps(&self) -> CommandResult {
        let mut gaps = self.plans.iter().flat_map(|(index, plan)| plan.gaps().map(move |gap| (index, gap)));
        let Some((index, gap)) = gaps.next() else { return Ok(()) };
        let more = match gaps.count() {
            0 => String::new(),
            count => format!(", and has {}", counted(count, "more gap")),
        };
        Err(failed(format!(
            "the source lacks the offsets {} to {} of partition {index}{more}; bring the objects back, or restore \
             all other records with --accept-gaps",
            gap.start,
            gap.end.0 - 1
        )))
    }

    async fn plan(store: &OpenStore, segments: &Segments) -> CommandResult<SourceTopic> {
        let progress = Progress::counting("Reading the segments' epochs");
        progress.set(0, segments.len() as u64);
        let mut reading = stream::iter(segments.iter().filter(|(_, stored)| stored.is_complete(store.layout)))
            .map(|(name, stored)| read_candidate(store, name, stored).map_err(|error| source_error(name.id, error)))
            .buffered(REQUESTS_MAX);
        let mut partition_count = segments.keys().map(|name| name.partition.index.0.saturating_add(1)).max();
        let mut candidates: SortedMap<_, Vec<Candidate>> = SortedMap::new();
        while let Some(candidate) = reading.try_next().await? {
            progress.advance(1);
            partition_count = partition_count.max(candidate.partition_count.and_then(|count| count.try_into().ok()));
            candidates.entry(candidate.segment.partition.index).or_default().push(candidate);
        }
        let ends: SortedMap<_, _> = candidates.values().flatten().map(|it| (it.segment.id, it.segment.end)).collect();
        let plans: SortedMap<_, _> = candidates.into_iter().map(|(index, all)| (index, Plan::new(all))).collect();
        let no_plan = Plan::default();
        let lacking = |plan: &Plan| Vec::from_iter(plan.gaps().chain(std::iter::once(plan.deleted_before..plan.start)));
        let lacking: SortedMap<_, _> = plans.iter().map(|(index, plan)| (*index, lacking(plan))).collect();
        let omission = |name: &SegmentName| {
            let plan = plans.get(&name.partition.index).unwrap_or(&no_plan);
            let mut lost = lacking.get(&name.partition.index).into_iter().flatten();
            let reason = match ends.get(&name.id) {
                None if lost.any(|it| it.contains(&name.base)) || name.base >= plan.end() => Omission::Incomplete,
                Some(end) if lost.any(|it| name.base.max(it.start) < it.end.min(*end)) => Omission::Diverged,
                Some(end) if *end > plan.end() => Omission::Diverged,
                _ => return None,
            };
            let segment_id = name.id.0.to_string();
            Some(LeftOut { partition: name.partition.index.0, segment_id, start: name.base.0, reason })
        };
        let with_records = segments.iter().filter(|(_, stored)| stored.object(ObjectKind::Log).is_some());
        let left_out = with_records.filter_map(|(name, _)| omission(name)).collect();
        Ok(SourceTopic { partition_count: partition_count.expect("the topic has a segment"), plans, left_out })
    }
}

async fn list_segments(store: &OpenStore, topic_name: &str) -> CommandResult<Segments> {
    let _progress = Progress::waiting("Listing the source");
    let mut listing = Vec::new();
    for prefix in store.layout.topic_prefixes(topic_name) {
        listing.extend(store.list(&prefix).await?);
    }
    Ok(Inventory::new(store.layout, listing).segments)
}

/// A name has several ids if its topic was created again, or if clusters share the store.
fn only_topic(layout: Layout, segments: &Segments) -> CommandResult<Option<TopicId>> {
    let mut last_writes = SortedMap::new();
    for (name, stored) in segments.iter().filter(|(_, stored)| stored.is_complete(layout)) {
        let last_write = last_writes.entry(name.partition.topic).or_insert(0);
        *last_write = stored.all(layout).iter().map(|object| object.modified).fold(*last_write, i64::max);
    }
    if last_writes.len() > 1 {
        let ids: Vec<_> =
            last_writes.iter().map(|(id, at)| format!("{id} (last upload {})", format_time(*at))).collect();
        return Err(failed(format!("several topics have this name; choose one with --topic-id: {}", ids.join(", "))));
    }
    Ok(last_writes.into_keys().next())
}

pub(super) fn source_error(id: SegmentId, error: SegmentError) -> CommandError {
    match error {
        SegmentError::Damaged { .. } => {
            failed(format!("{error}; repair it, or restore all other records with --skip-segment={}", id.0))
        }
        _ => failed(error),
    }
}

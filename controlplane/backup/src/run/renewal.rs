//! Copies partitions again from their start. That is how a backup follows compaction, and lets go of packs in which few
//! records still count.

use crate::format::log::Log;
use crate::format::point::{Partition, Point, Topic};

/// A series may hold twice the bytes that count, and so many more.
const SLACK_BYTES: u64 = 256 << 20;
/// One round copies about so much again, and at least one partition.
const BYTES_PER_ROUND: u64 = 256 << 20;
/// A series may have one final pack for so many of its bytes, and so many packs more. Merges keep it below that, but the
/// packs of format 1 may have any size.
const BYTES_PER_PACK_MIN: u64 = 128 << 10;
const SLACK_PACKS: u64 = 64;
const DAY_MS: u64 = 24 * 3600 * 1000;

/// Earlier points keep the earlier copy. So does the next one, if the partition cannot be read.
pub(super) fn copy_again(partition: &mut Partition, next_copy: &mut u64) {
    let due_from = partition.due_from.or(partition.copied_to());
    let earlier = std::mem::take(partition);
    let former = if earlier.first_bytes.is_some() { Some(Box::new(earlier)) } else { earlier.former };
    *partition = Partition { copy: *next_copy, log: Log::at(0), due_from, former, ..Partition::default() };
    *next_copy += 1;
}

pub(super) fn renew_all(point: &mut Point) {
    for partition in point.topics.values_mut().flat_map(|topic| &mut topic.partitions) {
        copy_again(partition, &mut point.next_copy);
    }
}

/// In each wasteful series, renews the partitions that hold on to the oldest packs.
pub(super) fn renew_wasteful(point: &mut Point) {
    for (name, series) in &point.series {
        let mut members = Vec::new();
        for topic in point.topics.values_mut() {
            let is_compacted = topic.is_compacted();
            // Renewing the others would not free the packs of a partition that cannot be read.
            for partition in topic.partitions.iter_mut().filter(|it| it.series == *name && it.read_ms.is_none()) {
                // The size of a compacted log is known only from its last whole copy.
                let bound = partition.first_bytes.filter(|_| is_compacted).unwrap_or(u64::MAX);
                let bytes = partition.bytes().min(bound);
                members.extend(partition.marks.first_pack().map(|first| (first, bytes, partition)));
            }
        }
        members.sort_unstable_by_key(|(first, ..)| *first);
        let Some(first) = members.first().map(|(first, ..)| *first) else { continue };
        let held = series.marks.bytes_from(first as i64);
        let is_scattered = series.next_pack.saturating_sub(first) > held / BYTES_PER_PACK_MIN + SLACK_PACKS;
        if !is_scattered && held <= 2 * members.iter().map(|(_, bytes, _)| bytes).sum::<u64>() + SLACK_BYTES {
            continue;
        }
        let mut renewed = 0;
        // A new copy would not know that a point has already included an open part.
        let is_free = |partition: &Partition| !partition.log.parts.iter().any(|part| part.included);
        for (_, _, partition) in members.into_iter().filter(|(.., it)| it.first_bytes.is_some() && is_free(it)) {
            if renewed < BYTES_PER_ROUND {
                renewed += partition.bytes();
                copy_again(partition, &mut point.next_copy);
            }
        }
    }
}

/// Records that live about equally long share their packs, so that those become useless as a whole.
pub(super) fn series_of(topic: &Topic) -> String {
    match topic.setting("retention.ms").and_then(|retention| retention.parse::<u64>().ok()) {
        _ if topic.is_compacted() => "compacted".to_owned(),
        Some(retention) if retention <= 1024 * DAY_MS => {
            let days = [1, 4, 16, 64, 256, 1024].into_iter().find(|days| retention <= days * DAY_MS);
            format!("days-{}", days.expect("the last bound is that of the guard"))
        }
        _ => "forever".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::keys::RunId;

    /// Adds 100 MiB to the only partition of a topic, and returns whether that has made the backup copy it again.
    fn grow(point: &mut Point, name: &str) -> bool {
        let topic = point.topics.get_mut(name).unwrap();
        let series = series_of(topic);
        let partition = &mut topic.partitions[0];
        let pack = point.series.entry(series.clone()).or_default().add_pack(RunId(1), 100 << 20);
        partition.series = series;
        partition.marks.add(partition.log.end, pack, 100 << 20);
        partition.log.end += 1;
        partition.first_bytes.get_or_insert(100 << 20);
        let copy = partition.copy;
        renew_wasteful(point);
        point.topics[name].partitions[0].copy != copy
    }

    fn point_with(topics: &[(&str, &str)]) -> Point {
        let topic = |policy: &str| Topic {
            settings: [("cleanup.policy".to_owned(), policy.to_owned())].into(),
            partitions: vec![Partition::default()],
            ..Topic::default()
        };
        let topics = topics.iter().map(|(name, policy)| (name.to_string(), topic(policy))).collect();
        Point { topics, next_copy: 1, ..Point::default() }
    }

    #[test]
    fn a_compacted_log_is_copied_again_when_it_has_doubled_and_a_growing_one_never() {
        let mut point = point_with(&[("state", "compact"), ("events", "delete")]);
        assert_eq!([(); 5].map(|()| grow(&mut point, "state")), [false, false, false, false, true]);
        assert!((0..100).all(|_| !grow(&mut point, "events")));
    }

    #[test]
    fn a_small_topic_does_not_hold_on_to_the_packs_of_a_deleted_one() {
        let mut point = point_with(&[("small", "delete"), ("large", "delete")]);
        assert!(!grow(&mut point, "small") && (0..10).all(|_| !grow(&mut point, "large")));
        point.topics.remove("large");
        assert_eq!(point.first_packs()["forever"], 0);
        renew_wasteful(&mut point);
        assert_eq!(point.first_packs()["forever"], 0, "the earlier copy stays until the new one is complete");
        point.topics.get_mut("small").unwrap().partitions[0].former = None;
        assert_eq!(point.first_packs()["forever"], 11);
    }

    #[test]
    fn a_partition_in_many_tiny_packs_of_format_1_is_copied_again() {
        let mut point = point_with(&[("slow", "delete")]);
        let series = r#"{"next_pack":500,"runs":[[0,1]],"marks":{"marks":[[0,0,0]],"last_pack":499,"bytes":35000}}"#;
        point.series.insert("forever".to_owned(), serde_json::from_str(series).unwrap());
        let partition = &mut point.topics.get_mut("slow").unwrap().partitions[0];
        partition.series = "forever".to_owned();
        partition.marks.add(0, 0, 35_000);
        partition.first_bytes = Some(70);
        renew_wasteful(&mut point);
        assert_eq!(point.topics["slow"].partitions[0].copy, 1);
    }
}

//! Decides which objects are orphans, and removes them. controlplane/tier/README.md#finding-orphans has the reasons.

use crate::inventory::Inventory;
use crate::metadata::SegmentRecords;
use crate::store::{OpenStore, REQUESTS_MAX, failed};
use base::{SortedSet, TopicId};
use client::Metadata;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::cell::Cell;
use terminal::{CommandResult, Progress};
use tier_format::SegmentName;
use tier_manager::SegmentState;
use tier_process::ListedObject;
use tier_service::SegmentError;
use tier_service::bucket::Bucket;

#[derive(Default)]
pub(super) struct Orphans<'a> {
    /// The orphans, grouped by segment. Each group lists its objects in the order in which they must be deleted.
    groups: Vec<Vec<&'a ListedObject>>,
    pub recent_objects: usize,
    pub foreign_objects: usize,
}

impl<'a> Orphans<'a> {
    /// `records` were read after the listing.
    pub async fn find(
        store: &OpenStore,
        inventory: &'a Inventory,
        records: &SegmentRecords,
        cluster: &Metadata,
        modified_max: i64,
    ) -> CommandResult<Orphans<'a>> {
        let _progress = Progress::waiting("Looking for orphans");
        let living = cluster.topics.values().flatten().map(|topic| TopicId(topic.id));
        let topics: SortedSet<_> = living.chain(records.catalog.partitions().map(|(id, _)| id.topic)).collect();
        let mut orphans = Orphans::default();
        for (name, stored) in &inventory.segments {
            let all = stored.all(store.layout);
            let unused = match records.state(name.partition, name.id) {
                Some(SegmentState::CopyStarted) => continue,
                Some(SegmentState::CopyFinished) => stored.staged.iter().collect(),
                Some(SegmentState::DeleteStarted | SegmentState::DeleteFinished) => all,
                None if topics.contains(&name.partition.topic)
                    && !names_other_cluster(store, name, cluster).await? =>
                {
                    all
                }
                None => {
                    orphans.foreign_objects += all.len();
                    continue;
                }
            };
            if unused.iter().any(|object| object.modified > modified_max) {
                orphans.recent_objects += unused.len();
            } else if !unused.is_empty() {
                orphans.groups.push(unused);
            }
        }
        Ok(orphans)
    }

    pub fn objects(&self) -> impl Iterator<Item = &'a ListedObject> {
        self.groups.iter().flatten().copied()
    }

    /// Stops at the first error.
    pub async fn remove(&self, store: &OpenStore, removed: &mut usize) -> CommandResult {
        let progress = Progress::counting("Removing orphans");
        progress.set(0, self.objects().count() as u64);
        let removed = Cell::from_mut(removed);
        let remove_group = async |group: &Vec<&ListedObject>| {
            for ListedObject { key, .. } in group {
                store.bucket.delete(key).await.map_err(|error| failed(format!("deleting {key}: {error}")))?;
                removed.update(|count| count + 1);
                progress.advance(1);
            }
            Ok(())
        };
        stream::iter(&self.groups).map(Ok).try_for_each_concurrent(REQUESTS_MAX, &remove_group).await
    }
}

async fn names_other_cluster(store: &OpenStore, name: &SegmentName, cluster: &Metadata) -> CommandResult<bool> {
    match store.checksums(name).await {
        Ok(checksums) => Ok(cluster.cluster_id != Some(checksums.provenance.cluster_id)),
        Err(SegmentError::Damaged { .. }) => Ok(false),
        Err(error) => Err(failed(error)),
    }
}

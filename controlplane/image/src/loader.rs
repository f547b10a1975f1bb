//! Builds images from committed batches. An image is published only with whole batches and whole metadata transactions
//! (KIP-866), so records are applied to copies first. Copying an image costs a few reference counts.

use crate::delta::{MetadataDelta, RemovedTopic};
use crate::image::{MetadataImage, MetadataProvenance};
use crate::record::MetadataRecord;
use crate::replay::{ReplayError, replay};
use std::collections::VecDeque;
use wire::{DecodeError, MetadataRecordKind};

/// A new image, the image before it, and the difference.
#[derive(Clone, Debug)]
pub struct Publication {
    pub before: MetadataImage,
    pub image: MetadataImage,
    pub delta: MetadataDelta,
}

/// A record cannot be read or applied. The node has to stop, because it no longer knows the state of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataLoadError {
    #[error("metadata record at offset {offset}: {error}")]
    Decode { offset: i64, error: DecodeError },
    #[error("metadata record at offset {offset}: {error}")]
    Replay { offset: i64, error: ReplayError },
}

/// An image that is not published yet, and its difference from the published one.
#[derive(Clone, Debug, Default)]
struct Draft {
    image: MetadataImage,
    delta: MetadataDelta,
}

#[derive(Debug, Default)]
pub struct MetadataLoader {
    published: MetadataImage,
    /// All committed records, without those of an open transaction.
    stable: Draft,
    /// The same with the records of the open transaction, if there is one.
    open: Option<Draft>,
    /// Removed topics that the data plane may not know of yet.
    removed: VecDeque<RemovedTopic>,
}

impl MetadataLoader {
    /// The last published image.
    pub fn image(&self) -> &MetadataImage {
        &self.published
    }

    /// Replaces the image by a snapshot that contains all records up to `provenance`.
    pub fn load_snapshot<V: AsRef<[u8]>>(
        &mut self,
        provenance: MetadataProvenance,
        records: impl IntoIterator<Item = V>,
    ) -> Result<(), MetadataLoadError> {
        let mut image = MetadataImage::default();
        let mut ignored = MetadataDelta::default();
        for record in records {
            let record = decode(record.as_ref(), provenance.offset)?;
            replay(&mut image, &mut ignored, &record, provenance.offset)
                .map_err(|error| MetadataLoadError::Replay { offset: provenance.offset, error })?;
        }
        image.provenance = provenance;
        let delta = MetadataDelta::between(&self.published, &image);
        self.stable = Draft { image, delta };
        self.open = None;
        Ok(())
    }

    /// Applies a committed batch. `end` is the position of its last record. A batch of the quorum's control records has
    /// offsets, but no metadata records.
    pub fn load_batch<V: AsRef<[u8]>>(
        &mut self,
        base_offset: i64,
        end: MetadataProvenance,
        records: &[V],
    ) -> Result<(), MetadataLoadError> {
        for (offset, value) in (base_offset..).zip(records) {
            let record = decode(value.as_ref(), offset)?;
            self.apply(&record, offset).map_err(|error| MetadataLoadError::Replay { offset, error })?;
            self.draft().image.provenance = MetadataProvenance { offset, ..end };
        }
        self.draft().image.provenance = end;
        Ok(())
    }

    /// The image that takes the next record.
    fn draft(&mut self) -> &mut Draft {
        self.open.as_mut().unwrap_or(&mut self.stable)
    }

    fn apply(&mut self, record: &MetadataRecordKind, offset: i64) -> Result<(), ReplayError> {
        match (record, &self.open) {
            (MetadataRecordKind::BeginTransaction(_), None) => self.open = Some(self.stable.clone()),
            (MetadataRecordKind::EndTransaction(_), Some(_)) => {
                self.stable = self.open.take().expect("the match found an open transaction");
            }
            (MetadataRecordKind::AbortTransaction(_), Some(_)) => self.open = None,
            _ => {
                let Draft { image, delta } = self.draft();
                replay(image, delta, record, offset)?;
            }
        }
        Ok(())
    }

    /// Publishes the newest image. `None` if nothing has changed.
    pub fn poll_publication(&mut self) -> Option<Publication> {
        if self.stable.image.provenance == self.published.provenance {
            return None;
        }
        let delta = std::mem::take(&mut self.stable.delta);
        if let Some(open) = &mut self.open {
            // The publication after the transaction must not repeat these changes.
            open.delta = subtract(std::mem::take(&mut open.delta), &delta);
        }
        self.removed.extend(delta.removed_topics.iter().cloned());
        let before = std::mem::replace(&mut self.published, self.stable.image.clone());
        Some(Publication { before, image: self.published.clone(), delta })
    }

    /// Whether a metadata transaction is open, so that the log has records that are not published.
    pub fn in_transaction(&self) -> bool {
        self.open.is_some()
    }

    /// Topics that published records removed after `offset`. A data plane that was disconnected then still has to
    /// delete them.
    pub fn removed_since(&self, offset: i64) -> impl Iterator<Item = &RemovedTopic> {
        self.removed.iter().filter(move |removed| removed.removed_at > offset)
    }

    /// Forgets topics removed up to `offset`, because the data plane has deleted them.
    pub fn forget_removed_until(&mut self, offset: i64) {
        while self.removed.front().is_some_and(|removed| removed.removed_at <= offset) {
            self.removed.pop_front();
        }
    }
}

fn decode(value: &[u8], offset: i64) -> Result<MetadataRecordKind, MetadataLoadError> {
    let record = MetadataRecord::decode(value).map_err(|error| MetadataLoadError::Decode { offset, error })?;
    Ok(record.kind)
}

/// Takes the created and removed topics of `published` out of a delta. Other changes may be repeated, because a delta
/// only says which values to read again.
fn subtract(mut delta: MetadataDelta, published: &MetadataDelta) -> MetadataDelta {
    let known: base::SortedSet<i64> = published.removed_topics.iter().map(|r| r.removed_at).collect();
    delta.removed_topics.retain(|removed| !known.contains(&removed.removed_at));
    for id in published.created_topics.keys() {
        delta.created_topics.remove(id);
    }
    delta
}

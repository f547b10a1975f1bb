//! The metadata of a stopped node, for tools.

use crate::metadata::start_error::ControlPlaneStartError;
use image::{MetadataImage, MetadataLoader, MetadataProvenance};
use quorum::{DirectoryReader, StoredRecords};

/// Returns the image of all stored records, and changes no file. With several voters, the last may be uncommitted.
pub fn stored_image(directory: &dyn DirectoryReader) -> Result<MetadataImage, ControlPlaneStartError> {
    let mut loader = MetadataLoader::default();
    quorum::read_stored_records(directory, |stored| {
        let loaded = match stored {
            StoredRecords::Snapshot(id, records) => {
                let end = MetadataProvenance { offset: id.offset.0 - 1, epoch: id.epoch.0, append_time: -1 };
                loader.load_snapshot(end, &records)
            }
            StoredRecords::Batch(batch) => {
                let offset = batch.last_offset.0;
                let end = MetadataProvenance { offset, epoch: batch.epoch.0, append_time: batch.appended_at.0 };
                loader.load_batch(batch.base_offset.0, end, &batch.records)
            }
        };
        loaded.map_err(ControlPlaneStartError::Records)
    })?;
    loader.poll_publication();
    Ok(loader.image().clone())
}

//! Snapshots of the published image. Another thread encodes them, because that visits every partition.

use bytes::Bytes;
use image::MetadataImage;
use quorum::SnapshotFile;

/// Records that are encoded at a time.
const SNAPSHOT_PART: usize = 5_000;

#[derive(Clone, Debug)]
pub struct SnapshotJob {
    image: MetadataImage,
    file: SnapshotFile,
}

impl SnapshotJob {
    pub(super) fn new(image: MetadataImage, file: SnapshotFile) -> SnapshotJob {
        SnapshotJob { image, file }
    }

    pub(crate) fn run(mut self) -> SnapshotFile {
        let mut records = image::snapshot_records(&self.image).map(|record| record.encode()).peekable();
        while records.peek().is_some() {
            self.file.append(&records.by_ref().take(SNAPSHOT_PART).collect::<Vec<Bytes>>());
        }
        self.file
    }
}

//! A checkpoint as it is on the medium, read in the same way as by an opening.

use crate::access::overlay::Overlay;
use nvme_format::blob::PartitionBlob;
use nvme_format::checkpoint::{Checkpoint, CheckpointReader, Unusable, state_of};
use nvme_format::decisions::CheckpointState;
use nvme_format::directory::DirectoryEntry;
use nvme_format::place::BlobPlace;
use nvme_format::region::RegionMap;
use nvme_format::root::Root;

pub(crate) struct CheckpointImage(Result<Checkpoint, Unusable>);

impl CheckpointImage {
    pub fn load(source: &mut Overlay, root: &Root, map: RegionMap) -> CheckpointImage {
        let mut reader = CheckpointReader::new(root, map, source.blocks());
        while reader.next_reads().next().is_some() {
            // Blocks that the device cannot read count as a damaged copy.
            reader.take(|place| source.read_map(&place.blocks).unwrap_or_default());
        }
        CheckpointImage(reader.finish())
    }

    pub fn state(&self) -> CheckpointState {
        state_of(&self.0)
    }

    /// Fails if the directory cannot be used.
    pub fn contents(&self) -> Result<&Checkpoint, Unusable> {
        self.0.as_ref().map_err(|why| *why)
    }

    /// The entries of the directory, each with its blob.
    pub fn entries(&self) -> impl Iterator<Item = (&DirectoryEntry, &Result<PartitionBlob, Unusable>)> {
        self.0.iter().flat_map(|checkpoint| checkpoint.directory.entries.iter().zip(&checkpoint.blobs))
    }

    pub fn partitions(&self) -> impl Iterator<Item = &PartitionBlob> {
        self.entries().filter_map(|(_, blob)| blob.as_ref().ok())
    }
}

/// Returns the bytes of one copy, or what is wrong with it.
pub(crate) fn read_copy(source: &mut Overlay, place: &BlobPlace) -> Result<Vec<u8>, String> {
    let blocks = source.read_map(&place.blocks).map_err(|unread| unread.to_string())?;
    place.find_in(&blocks).map(<[u8]>::to_vec).ok_or_else(|| Unusable::Checksum.to_string())
}

//! The structures of media formats 1 to 3 can be read. The code of format 3 has encoded the files in `older_formats` from the
//! values in `samples.rs`. Never change these files.

use crate::samples::{self, blob, blocks, cleaned_log, place, root};
use base::*;
use pollux_nvme_format::blob::PartitionBlob;
use pollux_nvme_format::checkpoint::decode_blob;
use pollux_nvme_format::contents::DeviceContents;
use pollux_nvme_format::directory::{Directory, DirectoryEntry, ViewPlace};
use pollux_nvme_format::journal::JournalRecords;
use pollux_nvme_format::place::PagePlace;
use pollux_nvme_format::record::{Cleaned, ExtentTaken, JournalChange, JournalRecord};
use pollux_nvme_format::root::{Root, RootReading};
use pollux_nvme_format::*;

pub const BLOBS: [&[u8]; 5] = [
    include_bytes!("older_formats/blob-1"),
    include_bytes!("older_formats/blob-2"),
    include_bytes!("older_formats/blob-3"),
    include_bytes!("older_formats/blob-4"),
    include_bytes!("older_formats/blob-4-cleaned"),
];
pub const DIRECTORY: &[u8] = include_bytes!("older_formats/directory");
pub const RECORDS: &[u8] = include_bytes!("older_formats/records");

#[test]
fn blobs_of_each_layout_are_read() {
    let (mut plain, mut begun) = (blob(), blob());
    plain.extents[0].given_up.clear();
    begun.producers[0].began = Some(WallMillis(6));
    let cleaned = |blob| PartitionBlob { cleaned: vec![cleaned_log()], cleaned_end: Position(1000), ..blob };
    for (bytes, expected) in BLOBS.into_iter().zip([plain, blob(), cleaned(blob()), begun.clone(), cleaned(begun)]) {
        assert_eq!(decode_blob(bytes), Ok(expected));
        assert!((0..bytes.len()).all(|cut| decode_blob(&bytes[..cut]).is_err()));
    }
}

#[test]
fn a_directory_and_a_root_are_read() {
    let pages = vec![PagePlace { copies: [place(), place()] }];
    let expected = Directory {
        shard: ShardId(3),
        entries: vec![DirectoryEntry { id: PartitionId::default(), copies: vec![place()] }],
        view: Some(ViewPlace { metadata_offset: 77, skipped: 8, pages }),
        ..Directory::default()
    };
    assert_eq!(Directory::decode(DIRECTORY, ShardId(3)), Ok(expected));
    assert!((0..DIRECTORY.len()).all(|cut| Directory::decode(&DIRECTORY[..cut], ShardId(3)).is_err()));
    assert_eq!(Root::read(include_bytes!("older_formats/root"), Uuid(1), ShardId(2), 1), RootReading::Present(root()));
}

#[test]
fn a_superblock_is_read_and_has_all_its_shards() {
    // The file has the copy for block 1.
    let start = [&[0; BLOCK_SIZE][..], include_bytes!("older_formats/superblock")].concat();
    let DeviceContents::Namespace(found) = DeviceContents::identify(&start, &[]) else { panic!("no superblock") };
    assert_eq!(*found, Superblock { map: found.map, ring_blocks_max: 0, ..samples::superblock() });
    assert!(found.is_of_older_format() && !samples::superblock().is_of_older_format());
    assert_eq!((found.shards(), samples::superblock().shards()), (found.map.shards, 2));
}

#[test]
fn the_records_of_an_extent_and_of_a_pass_are_read() {
    let change = |record| match record {
        JournalRecord::Partition(_, change) => change,
        other => panic!("{other:?}"),
    };
    let changes: Vec<_> = JournalRecords::new(RECORDS).map(|view| change(view.expect("a record").record)).collect();
    let blocks = blocks(&[(64, 16)]);
    let taken = ExtentTaken { blocks, tenancy: Tenancy(3), position: Position(4), base_offset: Offset(5) };
    let cleaned = Cleaned { log: cleaned_log(), dirty_offset: Offset(8), aborted_kept: vec![Offset(3)] };
    assert_eq!(changes, [JournalChange::ExtentTaken(taken), JournalChange::Cleaned(cleaned)]);
}

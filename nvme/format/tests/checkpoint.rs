//! `CheckpointReader` puts a checkpoint together from its parts, and takes the other copy where one is damaged.

use crate::samples::{blob, blocks, root, superblock};
use base::*;
use pollux_nvme_format::blob::{EpochStart, PartitionBlob};
use pollux_nvme_format::checkpoint::{Checkpoint, CheckpointReader, Unusable, state_of};
use pollux_nvme_format::crc;
use pollux_nvme_format::decisions::CheckpointState;
use pollux_nvme_format::directory::{Directory, DirectoryEntry, ViewPlace};
use pollux_nvme_format::pages::{PageItems, StateList, StatePage, encode_page};
use pollux_nvme_format::place::{BlobPlace, PagePlace};
use pollux_nvme_format::root::Root;
use std::sync::Arc;

const BLOCKS: u64 = 1 << 18;
const FIRST_BLOCK: u64 = 100_000;
/// The parts of the checkpoint that `stored` makes, in the order of their blocks.
const PAGE: [usize; 2] = [0, 1];
const BLOB: [usize; 2] = [2, 3];
const DIRECTORY_PART: usize = 4;
const VIEW: [usize; 2] = [5, 6];
const DIRECTORY: usize = 7;

/// The contents of the blocks from `FIRST_BLOCK` on.
#[derive(Default)]
struct Medium(Vec<Vec<u8>>);

impl Medium {
    fn put(&mut self, bytes: &[u8]) -> BlobPlace {
        let blocks = blocks(&[(FIRST_BLOCK + self.0.len() as u64, 1)]);
        self.0.push([bytes, &vec![0; BLOCK_SIZE - bytes.len()]].concat());
        BlobPlace { blocks, at: 0, len: bytes.len() as u32, crc: crc::crc32c(bytes) }
    }

    fn put_twice(&mut self, bytes: &[u8]) -> PagePlace {
        PagePlace { copies: [self.put(bytes), self.put(bytes)] }
    }

    fn read(&self, root: &Root) -> Result<Checkpoint, Unusable> {
        let mut reader = CheckpointReader::new(root, superblock().map, BLOCKS);
        while reader.next_reads().next().is_some() {
            reader.take(|place| self.0[(place.blocks.start().0 - FIRST_BLOCK) as usize].clone());
        }
        reader.finish()
    }
}

fn epochs(numbers: &[i32]) -> Vec<EpochStart> {
    numbers.iter().map(|number| EpochStart { epoch: LeaderEpoch(*number), offset: Offset((*number).into()) }).collect()
}

/// A checkpoint with one partition. Its leader epochs 1 and 5 are in the blob, and 3 and 4 in a page.
fn stored(change: impl FnOnce(&mut PartitionBlob)) -> (Medium, Root) {
    let mut medium = Medium::default();
    let place = Arc::new(medium.put_twice(&encode_page::<EpochStart>(epochs(&[2, 3, 4, 9]).iter())));
    let items = PageItems::Counted { skipped: 1, count: 2 };
    let pages = vec![StatePage { list: StateList::Epochs, inline_before: 1, items, place }];
    let mut changed = PartitionBlob { epochs: epochs(&[1, 5]), pages, ..blob() };
    change(&mut changed);
    let entry = DirectoryEntry { id: blob().id, copies: medium.put_twice(&changed.encode()).copies.into() };
    let parts = vec![medium.put(&encode_page::<DirectoryEntry>([entry].iter()))];
    let view = Some(ViewPlace { metadata_offset: 7, skipped: 2, pages: vec![medium.put_twice(b"..view")] });
    let directory = Some(medium.put(&Directory { shard: root().shard, parts, view, ..Directory::default() }.encode()));
    (medium, Root { directory, ..root() })
}

fn read_with_damage(parts: &[usize]) -> Result<Checkpoint, Unusable> {
    let (mut medium, root) = stored(|_| {});
    parts.iter().for_each(|part| medium.0[*part][1] ^= 1);
    medium.read(&root)
}

#[test]
fn one_copy_of_each_blob_and_page_is_enough() {
    for damaged in [&[][..], &[PAGE[0], BLOB[0], VIEW[0]], &[PAGE[1], BLOB[1], VIEW[1]]] {
        let checkpoint = read_with_damage(damaged).expect("a directory");
        assert_eq!(checkpoint.blobs[0].as_ref().map(|blob| &blob.epochs), Ok(&epochs(&[1, 3, 4, 5])));
        assert_eq!(checkpoint.view.as_deref(), Some(&b"view"[..]));
        let mut places: Vec<u64> = checkpoint.places().map(|place| place.blocks.start().0 - FIRST_BLOCK).collect();
        places.sort_unstable();
        assert!(places.into_iter().eq(0..DIRECTORY as u64));
    }
}

#[test]
fn a_part_without_an_intact_copy_costs_only_what_depends_on_it() {
    for (damaged, why) in [(PAGE, Unusable::Page), (BLOB, Unusable::Checksum)] {
        let checkpoint = read_with_damage(&damaged);
        assert_eq!(state_of(&checkpoint), CheckpointState::Partial);
        assert!(checkpoint.is_ok_and(|checkpoint| checkpoint.blobs == [Err(why)] && checkpoint.view.is_some()));
    }
    let without_view = read_with_damage(&VIEW);
    assert_eq!(state_of(&without_view), CheckpointState::Complete);
    assert!(without_view.is_ok_and(|checkpoint| checkpoint.view.is_none()));
    for part in [DIRECTORY, DIRECTORY_PART] {
        assert_eq!(read_with_damage(&[part]).err(), Some(Unusable::Checksum));
    }
}

#[test]
fn a_blob_that_does_not_match_its_entry_or_its_pages_is_malformed() {
    let changes: [fn(&mut PartitionBlob); 6] = [
        |blob| blob.id = PartitionId::default(),
        |blob| blob.pages[0].inline_before = 3,
        |blob| blob.pages[0].items = PageItems::Counted { skipped: 3, count: 2 },
        |blob| blob.pages[0].items = PageItems::Counted { skipped: 0, count: 0 },
        |blob| blob.pages[0].list = StateList::Segments,
        |blob| blob.pages[0].list = StateList::CleanedExtents(0),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let (medium, root) = stored(change);
        assert_eq!(medium.read(&root).expect("a directory").blobs, [Err(Unusable::Malformed)], "change {number}");
    }
}

#[test]
fn a_copy_in_an_impossible_place_is_not_read() {
    for block in [0, superblock().map.rings.0, superblock().map.roots.0, BLOCKS] {
        let (medium, root) =
            stored(|blob| Arc::make_mut(&mut blob.pages[0].place).copies[0].blocks = blocks(&[(block, 1)]));
        assert_eq!(state_of(&medium.read(&root)), CheckpointState::Complete);
    }
}

#[test]
fn a_root_without_a_directory_has_an_empty_checkpoint() {
    let checkpoint = Medium::default().read(&Root { directory: None, ..root() }).expect("nothing is missing");
    assert_eq!(checkpoint.directory, Directory { shard: root().shard, ..Directory::default() });
}

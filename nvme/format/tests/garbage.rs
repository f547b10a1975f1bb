//! Decoders never panic on wrong bytes, structures are the same after encoding and decoding, and their layout never
//! changes.

use crate::older;
use crate::samples::{self, blob, blocks, directory, full_blob, place, root};
use base::*;
use pollux_nvme_format::blob::*;
use pollux_nvme_format::checkpoint::decode_blob;
use pollux_nvme_format::directory::{Directory, DirectoryEntry};
use pollux_nvme_format::index::{decode_blocks, encode_blocks};
use pollux_nvme_format::journal::{COMMIT_HEADER_SIZE, CommitHeader, CommitKind, JournalRecords};
use pollux_nvme_format::pages::{decode_page, encode_page};
use pollux_nvme_format::place::BlobPlace;
use pollux_nvme_format::record::JournalRecordView;
use pollux_nvme_format::region::RegionMap;
use pollux_nvme_format::root::Root;
use pollux_nvme_format::superblock::{self, SuperblockReading};
use pollux_nvme_format::*;

#[test]
fn partitions_and_directories_round_trip_and_truncated_ones_are_refused() {
    let (blob, directory) = (full_blob(), directory());
    let bytes = blob.encode();
    assert_eq!(decode_blob(&bytes), Ok(blob));
    assert!((0..bytes.len()).all(|cut| decode_blob(&bytes[..cut]).is_err()));
    let bytes = directory.encode();
    assert_eq!(Directory::decode(&bytes, ShardId(3)), Ok(directory));
    assert_eq!(Directory::decode(&bytes, ShardId(2)), Err(Malformed));
    assert!((0..bytes.len()).all(|cut| Directory::decode(&bytes[..cut], ShardId(3)).is_err()));
}

#[test]
fn a_page_round_trips_and_one_of_another_length_is_refused() {
    let extents = [blob().extents, full_blob().extents].concat();
    let mut bytes = encode_page::<ExtentState>(extents.iter());
    assert_eq!(decode_page(&bytes), Ok(extents));
    bytes.push(0);
    let read = (0..=bytes.len()).filter(|len| decode_page::<ExtentState>(&bytes[..*len]).is_ok());
    assert!(read.eq([bytes.len() - 1]));
}

#[test]
fn the_batches_of_a_tail_are_found_by_their_headers() {
    let mut blob = blob();
    for (base, delta, len) in [(9i64, 2i32, 70u32), (12, 0, 61)] {
        let mut batch = vec![0; len as usize];
        batch[..8].copy_from_slice(&base.to_be_bytes());
        batch[8..12].copy_from_slice(&(len - 12).to_be_bytes());
        batch[23..27].copy_from_slice(&delta.to_be_bytes());
        let (position, last) = (blob.end_position, Offset(base + i64::from(delta)));
        blob.tail.push(TailPart { position, base: Offset(base), last, is_rest: false, len });
        blob.tail_bytes.extend(batch);
        blob.end_position.0 += u64::from(len);
    }
    assert_eq!(decode_blob(&blob.encode()).as_ref(), Ok(&blob));
    blob.tail_bytes[100 + 70 + 11] += 1;
    assert_eq!(decode_blob(&blob.encode()), Err(Malformed), "the last batch is longer than the tail");
}

#[test]
fn impossible_block_maps_and_places_are_refused() {
    let decoded = |ranges: &[(u64, u32)]| {
        let mut bytes = Vec::new();
        ranges.to_vec().encode(&mut bytes);
        BlockMap::decode(&mut FieldReader::new(&bytes))
    };
    assert_eq!(decoded(&[(9, 2), (3, 1)]), Ok(blocks(&[(9, 2), (3, 1)])));
    for ranges in [&[][..], &[(9, 0)], &[(9, 2), (11, 1)], &[(1 << 48, 1)], &[(9, 1 << 20), (3, 1)]] {
        assert_eq!(decoded(ranges), Err(Malformed), "{ranges:?}");
    }
    let two_blocks = BlobPlace { blocks: blocks(&[(70, 2)]), ..place() };
    let places = [
        BlobPlace { len: 0, ..place() },
        BlobPlace { len: 4090, ..place() },
        BlobPlace { at: 4096, ..two_blocks.clone() },
        two_blocks,
    ];
    for copies in places.map(|place| vec![place]).into_iter().chain([Vec::new(), vec![place(); 3]]) {
        let directory = Directory { entries: vec![DirectoryEntry { id: blob().id, copies }], ..directory() };
        assert_eq!(Directory::decode(&directory.encode(), ShardId(3)), Err(Malformed), "{:?}", directory.entries);
    }
}

#[test]
fn only_a_blob_with_remote_records_stores_its_local_start() {
    let plain = full_blob();
    let tiered = PartitionBlob { local_start: plain.log_start.plus(1), ..full_blob() };
    assert_eq!(tiered.encode().len(), plain.encode().len() + 8);
    assert_eq!(decode_blob(&tiered.encode()), Ok(tiered));
}

#[test]
fn impossible_blobs_are_refused() {
    let changes: [fn(&mut PartitionBlob); 6] = [
        |blob| blob.pages.swap(0, 1),
        |blob| blob.extents[0].len = blob.extents[0].blocks.bytes() + 1,
        |blob| blob.extents[0].index = Some(IndexPlace { block: 5, entries: 1 }),
        |blob| blob.log_start = blob.end.plus(1),
        |blob| blob.local_start = blob.end.plus(1),
        |blob| blob.tail[0].position.0 += 1,
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut blob = full_blob();
        change(&mut blob);
        assert_eq!(decode_blob(&blob.encode()), Err(Malformed), "change {number}");
    }
}

/// Namespaces outlive the software that wrote them. If a checksum here changes, existing ones cannot be read any more.
#[test]
fn the_layout_of_stored_structures_never_changes() {
    let header = CommitHeader {
        kind: CommitKind::Marker,
        namespace: Uuid(1),
        lane: LaneId(2),
        generation: Generation(3),
        sequence: 4,
        position: 5,
        blocks: 2,
        payload_len: 4000,
        payload_crc: 7,
        previous: 8,
        flushed: 3,
    };
    let (mut commit, mut index) = (vec![0; COMMIT_HEADER_SIZE], vec![0; BLOCK_SIZE]);
    header.encode(&mut commit);
    encode_blocks(Block(5), Tenancy(6), &blob().extents[0].entries, &mut index);
    // The last four bytes of these are a checksum already.
    let sealed = [samples::superblock().encode(2), root().encode(), commit, index];
    assert_eq!(
        sealed.map(|block| crc::crc32c(&block[..block.len() - 4])),
        [1327906962, 3902637628, 3522807803, 371420051]
    );
    let others = [directory().encode(), full_blob().encode(), page()];
    assert_eq!(others.map(|bytes| crc::crc32c(&bytes)), [119289715, 4139312588, 4049291780]);
}

fn page() -> Vec<u8> {
    encode_page::<DirectoryEntry>(directory().entries.iter())
}

/// Decodes random bytes, and valid bytes with a few changes.
#[test]
fn garbage_never_panics() {
    let mut random = Random::from_seed(1);
    let mut good = vec![full_blob().encode(), directory().encode(), page()];
    good.extend(older::BLOBS.into_iter().chain([older::DIRECTORY, older::RECORDS]).map(<[u8]>::to_vec));
    for round in 0..20_000 {
        let mut bytes = if round % 3 == 2 { vec![0; 4096] } else { good[round / 3 % good.len()].clone() };
        if round % 3 == 2 {
            let used = random.below(4096) as usize;
            random.fill(&mut bytes[..used]);
        }
        for _ in 0..random.below(4) {
            let at = random.below(bytes.len() as u64) as usize;
            bytes[at] = random.next_u64() as u8;
        }
        if let Ok(mut blob) = decode_blob(&bytes) {
            let _ = blob.fill_lists(&vec![bytes.clone(); blob.pages_to_read().count()]);
        }
        let _ = decode_page::<DirectoryEntry>(&bytes);
        let _ = Directory::decode(&bytes, ShardId(3));
        let _ = CommitHeader::decode(&bytes);
        let _ = RegionMap::decode(&mut FieldReader::new(&bytes));
        let _ = JournalRecordView::decode(&mut FieldReader::new(&bytes));
        let _ = decode_blocks(Block(1), Tenancy(1), &bytes);
        let _ = Root::read(&bytes, Uuid(1), ShardId(1), 0);
        assert!(JournalRecords::new(&bytes).count() <= bytes.len());
        assert!(!matches!(superblock::read([&bytes; 4]), SuperblockReading::Present { .. }));
        // A record of any kind, with a plausible length.
        bytes[0] = (round % 40) as u8;
        bytes[1] = 0;
        bytes[4..8].copy_from_slice(&(random.below(200) as u32).to_le_bytes());
        let _ = JournalRecordView::decode(&mut FieldReader::new(&bytes));
    }
}

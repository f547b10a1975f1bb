//! Compares our objects with those in `tests/golden/tier`, and gives the parsers damaged ones.

use crate::*;
use base::{LeaderEpoch, NodeId, Offset, SortedMap, WallMillis};
use batch::{BatchBuilder, Batches};
use bytes::Bytes;
use serde_json::{Value, json};
use tier_link::{EpochOffset, RemoteSegment, SegmentOrigin};

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/golden/tier");
const FOLDER: &str = "kafka-tiered-storage/txn-0-I72ji2wpQD6L7RtdnPz0MA";
const INTERVAL: u32 = 200;

type Objects = SortedMap<ObjectKind, Bytes>;

struct Sample {
    segment: RemoteSegment,
    objects: Objects,
}

fn samples() -> Vec<Sample> {
    let mut segments: SortedMap<SegmentName, Objects> = SortedMap::new();
    for file in std::fs::read_dir(format!("{GOLDEN}/kafka/{FOLDER}")).unwrap().map(Result::unwrap) {
        let (name, kind) = Layout::Local.parse_key(&format!("{FOLDER}/{}", file.file_name().display())).unwrap();
        segments.entry(name).or_default().insert(kind, std::fs::read(file.path()).unwrap().into());
    }
    assert_eq!(segments.len(), 3);
    segments.into_iter().map(|(name, objects)| Sample::new(name, objects)).collect()
}

impl Sample {
    fn new(name: SegmentName, objects: Objects) -> Sample {
        let log = &objects[&ObjectKind::Log];
        let segment = RemoteSegment {
            id: name.id,
            topic_name: name.topic_name,
            partition: name.partition,
            base: name.base,
            end: Batches::new(log).last().unwrap().unwrap().next_offset(),
            bytes: log.len() as u32,
            largest_timestamp: 5000,
            epochs: vec![EpochOffset { epoch: LeaderEpoch(0), offset: name.base }],
            may_have_aborts: true,
            broker: NodeId(2),
            copied_at: 6000,
            origin: SegmentOrigin::Pollux,
        };
        Sample { segment, objects }
    }

    fn index(&self, kind: IndexKind) -> Bytes {
        self.objects.get(&ObjectKind::Index(kind)).cloned().unwrap_or_default()
    }

    fn provenance(&self, layout: Layout) -> SegmentProvenance {
        let segment = self.segment.clone();
        SegmentProvenance {
            layout,
            cluster_id: "cluster".into(),
            segment,
            partition_count: 3,
            leader_epoch: LeaderEpoch(4),
        }
    }

    fn rewritten(&self, layout: Layout, piece_bytes: usize) -> Objects {
        let state = PartitionHistory {
            producers: parse_producers(&self.index(IndexKind::Producers)).unwrap(),
            epochs: parse_epochs(&self.index(IndexKind::Epochs)).unwrap(),
            aborted: parse_aborted(&self.index(IndexKind::Transactions)).unwrap(),
        };
        let log = indexed(&self.segment, &self.objects[&ObjectKind::Log], piece_bytes).unwrap();
        side_objects(&self.provenance(layout), log, &state).into_iter().collect()
    }
}

fn indexed(segment: &RemoteSegment, log: &[u8], piece_bytes: usize) -> Result<IndexedLog, ObjectError> {
    let mut indexer = Indexer::new(segment, INTERVAL);
    log.chunks(piece_bytes).try_for_each(|piece| indexer.push(piece))?;
    indexer.finish()
}

/// Each shorter prefix, and two changes of each byte.
fn damages(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    (0..bytes.len()).flat_map(|at| {
        let changed = |bits: u8| [&bytes[..at], &[bytes[at] ^ bits], &bytes[at + 1..]].concat();
        [bytes[..at].to_vec(), changed(1), changed(0xFF)]
    })
}

#[test]
fn all_indexes_equal_those_of_kafka_however_the_log_is_cut() {
    for sample in samples() {
        for piece_bytes in [1, 60, 61, 62, 100, 5000] {
            let ours = sample.rewritten(Layout::Local, piece_bytes);
            for kind in IndexKind::ALL.map(ObjectKind::Index) {
                assert_eq!(ours.get(&kind), sample.objects.get(&kind), "{kind:?} at {}", sample.segment.base);
            }
        }
    }
}

#[test]
fn a_search_begins_shortly_before_its_batch_also_in_a_padded_index() {
    for sample in samples() {
        let padded = |kind| Bytes::from([&sample.index(kind)[..], &[0; 48]].concat());
        let offsets = OffsetIndex::parse(padded(IndexKind::Offset), sample.segment.base).unwrap();
        let times = TimeIndex::parse(padded(IndexKind::Time), sample.segment.base).unwrap();
        let mut position = 0;
        let mut largest = None;
        for batch in Batches::new(&sample.objects[&ObjectKind::Log]).map(Result::unwrap) {
            assert!(position - offsets.position_before(batch.base_offset()) <= INTERVAL);
            assert!(times.offset_before(batch.max_timestamp().0) <= batch.last_offset());
            position += batch.size() as u32;
            largest = largest.max(Some(batch.max_timestamp().0));
        }
        assert_eq!(times.largest_timestamp(), largest);
        assert!(times.offset_before(i64::MAX) > sample.segment.base);
    }
}

#[test]
fn keys_lead_back_to_their_segments_and_other_keys_do_not() {
    let mut name = SegmentName::of(&samples()[1].segment);
    let key = "txn-I72ji2wpQD6L7RtdnPz0MA/0/00000000000000000012-AnyJqHXiQdKha6iYxbIXJA.rsm-manifest";
    assert_eq!(Layout::Aiven.key_of(&name, ObjectKind::Manifest), key);
    for other in [format!("a/{key}"), format!("{key}.bak"), key.replace("/0/", "/00/"), key.replace("-I", "ä")] {
        assert_eq!(Layout::Aiven.parse_key(&other), None, "{other}");
    }
    name.id.0 = "-_-_-_-_-_-_-_-_-_-_-A".parse().unwrap();
    name.partition.topic.0 = name.id.0;
    for topic_name in ["a.b-1-", "pollux-checksums", &"x".repeat(249)] {
        name.topic_name = topic_name.into();
        for layout in [Layout::Aiven, Layout::Local] {
            for &kind in layout.objects() {
                let key = layout.key_of(&name, kind);
                assert_eq!(layout.parse_key(&key), Some((name.clone(), kind)));
                assert!(layout.topic_prefixes(topic_name).iter().any(|prefix| key.starts_with(prefix)));
                assert!(layout == Layout::Aiven || key.split('/').all(|file_name| file_name.len() <= 255));
            }
        }
    }
}

#[test]
fn the_manifest_locates_each_index_and_transformed_segments_are_refused_by_name() {
    for sample in samples() {
        let objects = sample.rewritten(Layout::Aiven, 100);
        let manifest = Manifest::parse(&objects[&ObjectKind::Manifest]).unwrap();
        let checksums = Checksums::parse(&objects[&ObjectKind::Checksums], sample.segment.id).unwrap();
        assert_eq!((manifest.log_bytes, manifest.end), (sample.segment.bytes, Some(sample.segment.end)));
        for kind in IndexKind::ALL {
            assert_eq!(manifest.index_place(kind), checksums.index_place(kind));
            let range = manifest.index_place(kind).and_then(|place| place.range).unwrap_or_default();
            assert_eq!(objects[&ObjectKind::Indexes][range.start as usize..range.end as usize], sample.index(kind));
        }
        let refusals = [
            ("compression", json!(true), "compressed"),
            ("encryption", json!({"aad": ""}), "encrypted"),
            ("version", json!("2"), "version"),
        ];
        for (field, value, word) in refusals {
            let mut changed: Value = serde_json::from_slice(&objects[&ObjectKind::Manifest]).unwrap();
            changed[field] = value;
            let parsed = Manifest::parse(changed.to_string().as_bytes());
            assert!(matches!(parsed, Err(ObjectError::Unsupported(why)) if why.contains(word)), "{field}");
        }
    }
}

#[test]
fn stored_checksums_of_version_1_notice_each_changed_byte() {
    let samples = samples();
    let sample = &samples[1];
    let stored = std::fs::read(format!("{GOLDEN}/version-1.checksums")).unwrap();
    let checksums = Checksums::parse(&stored, sample.segment.id).unwrap();
    assert_eq!(checksums.provenance, sample.provenance(Layout::Aiven));
    assert!(Checksums::parse(&stored, samples[0].segment.id).is_err());
    let accepts_only = |intact: &[u8], verify: &dyn Fn(&[u8]) -> bool| {
        assert!(verify(intact));
        assert!(damages(intact).all(|bytes| !verify(&bytes)));
    };
    accepts_only(&stored, &|bytes| Checksums::parse(bytes, sample.segment.id).is_ok());
    accepts_only(&sample.objects[&ObjectKind::Log], &|log| !log.is_empty() && checksums.verify_log(0, log).is_ok());
    for kind in IndexKind::ALL {
        accepts_only(&sample.index(kind), &|bytes| checksums.verify_index(kind, bytes).is_ok());
    }
    let objects = sample.rewritten(Layout::Aiven, 100);
    let checksums = Checksums::parse(&objects[&ObjectKind::Checksums], sample.segment.id).unwrap();
    accepts_only(&objects[&ObjectKind::Manifest], &|bytes| checksums.verify_manifest(bytes).is_ok());
}

#[test]
fn each_block_of_a_long_log_is_verified_by_itself() {
    let mut sample = samples().remove(0);
    let value: Vec<u8> = (0..3 * BLOCK_BYTES).map(|at| (at % 251) as u8).collect();
    let log = BatchBuilder::new().append(WallMillis(1), None, Some(&value), &[]).build();
    sample.segment.bytes = log.len() as u32;
    sample.objects.insert(ObjectKind::Log, log.clone().into());
    let objects = sample.rewritten(Layout::Local, 100_003);
    let checksums = Checksums::parse(&objects[&ObjectKind::Checksums], sample.segment.id).unwrap();
    for (number, block) in (0..).zip(log.chunks(BLOCK_BYTES as usize)) {
        assert_eq!(checksums.verify_log(number * BLOCK_BYTES, block), Ok(()));
        assert!(checksums.verify_log((number + 1) * BLOCK_BYTES, block).is_err());
    }
}

#[test]
fn the_indexer_refuses_each_wrong_offset_and_length() {
    let Sample { segment, objects } = samples().remove(1);
    let log = &objects[&ObjectKind::Log];
    let shape = |log: &[u8]| -> Vec<_> {
        Batches::new(log).flatten().map(|batch| (batch.base_offset(), batch.last_offset_delta())).collect()
    };
    for bytes in damages(log) {
        assert_eq!(indexed(&segment, &bytes, 100).is_ok(), shape(&bytes) == shape(log) && is_whole(&bytes));
    }
    assert!(indexed(&segment, &[&log[..], &[0]].concat(), 100).is_err());
}

fn is_whole(log: &[u8]) -> bool {
    Batches::new(log).flatten().map(|batch| batch.size()).sum::<usize>() == log.len()
}

#[test]
fn no_damaged_object_makes_a_parser_panic() {
    let sample = samples().remove(1);
    let objects = [Layout::Local, Layout::Aiven].map(|layout| sample.rewritten(layout, 100));
    for bytes in objects.iter().flat_map(Objects::values).flat_map(|bytes| damages(bytes)) {
        assert!(parse_producers(&bytes).is_err());
        let _ = parse_aborted(&bytes);
        let _ = parse_epochs(&bytes);
        let _ = Manifest::parse(&bytes);
        let _ = OffsetIndex::parse(bytes.clone().into(), Offset(i64::MAX)).map(|all| all.position_before(Offset(20)));
        let _ = TimeIndex::parse(bytes.clone().into(), Offset(i64::MAX)).map(|all| all.offset_before(i64::MAX));
        // A valid CRC lets the damage reach the fields.
        let sealed = [&bytes[..], &base::crc32c::crc32c(&bytes).to_be_bytes()].concat();
        let _ = Checksums::parse(&sealed, sample.segment.id);
    }
}

//! A damaged object gives an error or the right answer.

use super::rig::{Answer, Rig, all_rigs, change, plain_rig};
use super::segments::Draft;
use crate::{SegmentError, SegmentReader};
use base::{LeaderEpoch, Offset, ProducerId};
use bytes::Bytes;
use futures_util::FutureExt;
use std::pin::pin;
use std::time::Duration;
use tier_format::{BLOCK_BYTES, IndexKind, ObjectKind, parse_epochs};
use tier_link::*;

fn flipped(bytes: &[u8], position: usize, mask: u8) -> Option<Bytes> {
    let mut bytes = bytes.to_vec();
    bytes[position] ^= mask;
    Some(bytes.into())
}

/// The object is missing, is cut off, or has one wrong bit in any byte.
fn variants(bytes: &Bytes) -> Vec<Option<Bytes>> {
    let cuts = [0, bytes.len() / 2, bytes.len() - 1].map(|length| Some(bytes.slice(..length)));
    let flips = (0..bytes.len()).map(|position| flipped(bytes, position, 1 << (position % 3)));
    [None].into_iter().chain(cuts).chain(flips).collect()
}

/// Requests that need every object, on empty caches.
fn probe(rig: &mut Rig, segment: SegmentId) -> Vec<Answer> {
    rig.pass(Duration::from_secs(3600));
    let requests = [
        RemoteRequest::Records(rig.request(5, 1)),
        RemoteRequest::Records(rig.request(3, 1)),
        RemoteRequest::Records(RecordsRequest { lists_aborted: true, ..rig.request(0, 9999) }),
        RemoteRequest::Bytes { segment, position: 250, length: 100 },
        RemoteRequest::OffsetAt { lineage: rig.lineage(0), timestamp: 1003 },
        RemoteRequest::LargestTimestamp { lineage: rig.lineage(0) },
        RemoteRequest::StateBefore { offset: rig.end, epoch: LeaderEpoch(0) },
        RemoteRequest::Producers { segment, from: ProducerId(0) },
    ];
    requests.map(|request| rig.ask(request)).into()
}

fn is_right(answer: &Answer, intact: &Answer) -> bool {
    match (answer, intact) {
        (Ok((RemoteAnswer::Records(records), bytes)), Ok((RemoteAnswer::Records(whole), all))) => {
            let hidden = |it: &RemoteRecords| Vec::from_iter(it.aborted.iter().map(|it| (it.producer, it.first)));
            !bytes.is_empty() && all.starts_with(bytes) && hidden(records) == hidden(whole)
        }
        _ => answer == intact || *answer == Err(RemoteError::Damaged),
    }
}

#[test]
fn no_damage_of_any_object_gives_a_wrong_answer() {
    let draft = Draft::at(0).begin(1).abort(1).batches(5, 1);
    for mut rig in all_rigs(1 << 20) {
        let segment = rig.add(&draft);
        let intact = probe(&mut rig, segment.id);
        assert!(intact.iter().all(Result::is_ok));
        for &kind in rig.layout.objects() {
            let Some(original) = rig.replace(&segment, kind, None) else { continue };
            let is_ours = rig.origin == SegmentOrigin::Pollux;
            let is_spare = matches!(kind, ObjectKind::Index(IndexKind::Offset | IndexKind::Time))
                || (is_ours && kind == ObjectKind::Manifest);
            let is_covered = kind == ObjectKind::Log || (is_ours && kind != ObjectKind::Indexes);
            for (number, variant) in variants(&original).into_iter().enumerate() {
                let case = format!("{:?} {:?} {kind:?}, variant {number}", rig.layout, rig.origin);
                let must_show = is_covered || variant.is_none();
                rig.replace(&segment, kind, variant);
                let answers = probe(&mut rig, segment.id);
                for (answer, intact) in answers.iter().zip(&intact) {
                    assert!(is_right(answer, intact), "{case}: {answer:?}");
                }
                assert!(if is_spare { answers == intact } else { !must_show || answers != intact }, "{case}");
            }
            rig.replace(&segment, kind, Some(original));
        }
    }
}

#[test]
fn damage_hides_only_its_own_records_until_a_repair_or_another_copy() {
    const DAMAGE: usize = 400_000;
    let draft = Draft::at(0).batches(100, 8000);
    for mut rig in all_rigs(64 << 20) {
        let segment = rig.add(&draft);
        let original = rig.replace(&segment, ObjectKind::Log, flipped(&draft.log, DAMAGE, 1));
        let (bytes, error) = rig.consume(0, 1 << 20);
        assert_eq!(error, Some(RemoteError::Damaged));
        assert!(draft.log[..DAMAGE].starts_with(&bytes) && bytes.len() > DAMAGE - BLOCK_BYTES as usize);
        assert_eq!(rig.statistics().failing_partitions, 1);
        assert_eq!(rig.consume(57, 1 << 20).1, None);
        assert_eq!(rig.statistics().failing_partitions, 0);
        assert_eq!(rig.statistics().damaged_objects, 1);

        let other = rig.add(&draft);
        assert!(rig.consume(0, 1 << 20) == (draft.log.clone(), None));
        rig.control(ControlToTier::Segments(change(&[], &[other.id])));
        rig.replace(&segment, ObjectKind::Log, original);
        rig.pass(Duration::from_secs(1));
        assert!(rig.consume(0, 1 << 20) == (draft.log.clone(), None));
    }
}

#[test]
fn a_deletion_during_a_read_and_an_outage_are_no_damage() {
    let mut rig = plain_rig();
    let segment = rig.add(&Draft::at(0).batches(1, 1));
    rig.add(&Draft::at(1).batches(1, 1));
    rig.bucket.is_down.set(true);
    assert_eq!(rig.consume(1, 1).1, Some(RemoteError::Unavailable));
    rig.bucket.is_down.set(false);
    assert_eq!(rig.consume(1, 1).1, None);

    rig.replace(&segment, ObjectKind::Log, None);
    rig.bucket.is_slow.set(true);
    let id = rig.send_read(0, 1);
    rig.control(ControlToTier::Segments(change(&[], &[segment.id])));
    rig.settle();
    assert_eq!(rig.answer(id), Some(Err(RemoteError::NotReady)));
    assert_eq!(rig.statistics().damaged_objects, 0);
}

fn finish<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    (0..100).find_map(|_| work.as_mut().now_or_never()).expect("the bucket answers at once")
}

#[test]
fn a_tool_reads_a_whole_segment_or_learns_the_damaged_key() {
    let draft = Draft::at(0).batches(50, 100_000);
    for mut rig in all_rigs(0) {
        let segment = RemoteSegment { epochs: Vec::new(), end: Offset(i64::MAX), ..rig.add(&draft) };
        let read = || {
            let mut reader = SegmentReader::new(rig.bucket.clone(), rig.layout, segment.clone());
            assert_eq!(parse_epochs(&finish(reader.index(IndexKind::Epochs, Ok))?).unwrap(), draft.state.epochs);
            std::iter::from_fn(|| finish(reader.next_batches()).transpose()).collect::<Result<Vec<_>, _>>()
        };
        assert!(read().unwrap().concat() == draft.log);
        rig.replace(&segment, ObjectKind::Log, flipped(&draft.log, draft.log.len() - 1, 1));
        assert!(matches!(read(), Err(SegmentError::Damaged { key, .. }) if key.ends_with(".log")));
    }
}

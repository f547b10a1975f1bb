//! What the requests return from intact objects.

use super::rig::{Rig, all_rigs, change, plain_rig};
use super::segments::{Draft, epochs};
use base::{LeaderEpoch, Offset, ProducerId};
use tier_link::*;

#[test]
fn every_size_of_answer_gives_the_whole_log() {
    let first = Draft::at(0).batches(3000, 10).batches(2, 300_000).batches(50, 3000);
    let second = first.roll().batches(10, 40_000);
    let log = [&first.log[..], &second.log].concat();
    for mut rig in all_rigs(64 << 20) {
        rig.add(&first);
        rig.add(&second);
        for bytes_max in [5000, 70_000, u32::MAX] {
            assert!(rig.consume(0, bytes_max) == (log.clone(), None));
        }
        let (one, _) = rig.fetch(rig.request(1500, 1)).unwrap();
        assert_eq!((one.position, one.length, one.next), (1500 * one.first_batch, one.first_batch, Offset(1501)));
        let (none, _) = rig.fetch(RecordsRequest { at_least_one: false, ..rig.request(1500, 1) }).unwrap();
        assert_eq!((none.length, none.first_batch, none.next), (0, one.first_batch, Offset(1500)));
        for visible_end in [7, 2000, 2001].map(Offset) {
            let (visible, _) = rig.fetch(RecordsRequest { visible_end, ..rig.request(7, 1 << 20) }).unwrap();
            assert_eq!((visible.next, visible.length), (visible_end, (visible_end.0 as u32 - 7) * one.length));
        }
        assert_eq!(rig.statistics().damaged_objects, 0);
    }
}

#[test]
fn only_records_of_the_replicas_epochs_are_read() {
    for mut rig in all_rigs(1 << 20) {
        rig.add(&Draft::at(0).batches(20, 1));
        rig.add(&Draft::at(5).epoch(1).batches(100, 2));
        rig.add(&Draft::at(3).batches(2, 1).epoch(2).batches(5, 3));
        rig.add(&Draft::at(8).epoch(2).batches(6, 3));
        rig.epochs = epochs(&[(0, 0), (2, 5)]);
        rig.end = Offset(12);
        let expected = Draft::at(0).batches(5, 1).epoch(2).batches(7, 3).log;
        assert_eq!(rig.consume(0, 1 << 20), (expected, None));
        rig.end = Offset(30);
        assert_eq!(rig.consume(0, 1 << 20).1, Some(RemoteError::NotReady));
    }
}

#[test]
fn gaps_of_compaction_are_passed() {
    for mut rig in all_rigs(1 << 20) {
        rig.add(&Draft::at(0).gap(2).batches(1, 200).gap(3).batches(1, 200).gap(3));
        rig.add(&Draft::at(10).gap(10));
        rig.add(&Draft::at(20).gap(1).batches(1, 200).gap(8));
        for (from, next) in [(9, 22), (4, 7), (0, 3), (3, 7), (7, 22)] {
            assert_eq!(rig.fetch(rig.request(from, 1)).unwrap().0.next, Offset(next));
        }
        assert_eq!(rig.ask(RemoteRequest::Records(rig.request(22, 1))).unwrap().0, RemoteAnswer::Gap);
    }
}

#[test]
fn lists_outlive_the_control_plane_but_then_prove_no_absence() {
    let mut rig = plain_rig();
    let first = rig.add(&Draft::at(0).batches(5, 1));
    let second = rig.add(&Draft::at(5).batches(5, 1));
    let errors = |rig: &mut Rig| [0, 5].map(|from| rig.fetch(rig.request(from, 1)).err());
    rig.control(ControlToTier::Segments(change(&[], &[first.id])));
    assert_eq!(errors(&mut rig), [Some(RemoteError::NoSegment), None]);
    rig.service.control_lost();
    assert_eq!(errors(&mut rig), [Some(RemoteError::NotReady), None]);
    rig.connect_control();
    rig.control(ControlToTier::Segments(SegmentsPart { is_whole: true, last: false, ..change(&[&first], &[]) }));
    assert_eq!(errors(&mut rig), [Some(RemoteError::NotReady), None]);
    rig.control(ControlToTier::Segments(SegmentsPart { is_whole: true, ..change(&[&second], &[]) }));
    rig.control(ControlToTier::AllListed);
    assert_eq!(errors(&mut rig), [None, None]);
    rig.connect_control();
    rig.control(ControlToTier::AllListed);
    assert_eq!(errors(&mut rig), [Some(RemoteError::NotReady); 2]);
}

/// The markers of the aborted transactions, and whether the local log may have more.
fn aborted(rig: &mut Rig, from: i64, bytes_max: u32) -> (Vec<i64>, bool) {
    let (records, _) = rig.fetch(RecordsRequest { lists_aborted: true, ..rig.request(from, bytes_max) }).unwrap();
    (records.aborted.iter().map(|it| it.marker.0).collect(), records.may_end_locally)
}

#[test]
fn aborted_transactions_come_from_as_few_indexes_as_needed() {
    let first = Draft::at(0).begin(1).commit(1).begin(1).abort(1).begin(2).begin(3);
    let second = first.roll().batches(2, 1);
    let third = second.roll().abort(2).begin(1).abort(1);
    let fourth = third.roll().abort(3).begin(4).commit(4);
    let fifth = fourth.roll().begin(5).abort(5).begin(6);
    for mut rig in all_rigs(1 << 20) {
        for draft in [&first, &second, &third, &fourth] {
            rig.add(draft);
        }
        let last = rig.add(&fifth);
        assert_eq!(aborted(&mut rig, 0, 1), (vec![], false));
        assert_eq!(aborted(&mut rig, 2, 1), (vec![3], false));
        assert_eq!(aborted(&mut rig, 4, 1), (vec![8], false));
        assert_eq!(aborted(&mut rig, 0, 9999), (vec![3, 8, 11], false));
        assert_eq!(aborted(&mut rig, 12, 1), (vec![], false));
        assert!(!rig.bucket.gets.borrow().iter().any(|key| key.contains(&last.id.0.to_string())));
        assert_eq!(aborted(&mut rig, 14, 9999), (vec![15], true));
        rig.end = Offset(10);
        assert_eq!(aborted(&mut rig, 0, 9999), (vec![3, 8], true));
    }
}

fn search(rig: &mut Rig, request: RemoteRequest) -> Option<(i64, i64)> {
    let RemoteAnswer::Offset(found) = rig.ask(request).unwrap().0 else { panic!() };
    found.map(|found| (found.offset.0, found.timestamp))
}

#[test]
fn searches_by_time_agree_with_a_scan_for_each_log_start() {
    let times = [3, 1, 4, 4, 9, 2, 6, 5, 3, 5, 8, 9, 2, 2, 2, 3, 1, 3, 4, 7, 4, 6, 7, 1];
    for mut rig in all_rigs(1 << 20) {
        for (base, segment) in (0..).step_by(12).zip(times.chunks(12)) {
            rig.add(&segment.chunks(3).fold(Draft::at(base), Draft::compressed));
        }
        for (from, end) in [3, 18, 24].into_iter().flat_map(|end| (0..end).map(move |from| (from, end))) {
            rig.end = Offset(end);
            let records = || (from..end).map(|offset| (offset, times[offset as usize]));
            for timestamp in 0..=10 {
                let request = RemoteRequest::OffsetAt { lineage: rig.lineage(from), timestamp };
                assert_eq!(search(&mut rig, request), records().find(|(_, time)| *time >= timestamp));
            }
            let request = RemoteRequest::LargestTimestamp { lineage: rig.lineage(from) };
            assert_eq!(search(&mut rig, request), records().rev().max_by_key(|(_, time)| *time));
        }
        assert_eq!(rig.statistics().damaged_objects, 0);
    }
}

#[test]
fn a_follower_gets_the_state_of_the_shortest_copy_in_pages() {
    let draft = (0..600).fold(Draft::at(0).batches(2, 1).epoch(3).batches(3, 1), |draft, id| draft.producer(id, None));
    for mut rig in all_rigs(1 << 20) {
        rig.add(&draft.clone().batches(5, 1));
        let segment = rig.add(&draft).id;
        let before = |epoch| RemoteRequest::StateBefore { offset: Offset(4), epoch: LeaderEpoch(epoch) };
        let state = RemoteAnswer::State { segment, end: Offset(5), epochs: epochs(&[(0, 0), (3, 2)]) };
        assert_eq!(rig.ask(before(3)).unwrap().0, state);
        assert_eq!(rig.ask(before(2)), Err(RemoteError::NotReady));
        for (producers, next) in draft.state.producers.chunks(PAGE_ITEMS_MAX).zip([Some(ProducerId(512)), None]) {
            let (page, _) = rig.ask(RemoteRequest::Producers { segment, from: producers[0].id }).unwrap();
            assert_eq!(page, RemoteAnswer::Producers(ProducersPage { producers: producers.to_vec(), next }));
        }
    }
}

//! The manager with a metadata topic that lags, fails or is large.

use crate::records::ORDERS;
use crate::rig::{Health, Rig, segment};
use pollux_tier_manager::{SegmentState, TierEvent};

#[test]
fn nothing_is_listed_or_decided_before_the_catalog_has_caught_up() {
    let mut rig = Rig::new(0..35);
    rig.finish(&[(0, 10), (10, 20)], 0);
    rig.models.append(b"garbage".to_vec());
    rig.models.visible = Some(2);
    rig.follow();
    rig.pass(60);
    assert!(rig.models.lists.is_empty() && !rig.models.is_all_listed);
    assert_eq!(rig.status().loading_partitions, 1);
    rig.models.visible = Some(5);
    rig.pass(5);
    assert!(rig.models.is_all_listed);
    assert_eq!(rig.status().ignored_records, 1);
    rig.finish(&[(20, 30)], 0);
    rig.lead(&[]);
    rig.pass(60);
    rig.models.visible = None;
    rig.pass(5);
    assert_eq!(rig.log().tiered_end, Some(30));
    assert_eq!(rig.models.copies, [], "the new leader has waited for the last copy of the old one");
}

#[test]
fn a_copy_counts_only_when_its_record_is_read_back() {
    let mut rig = Rig::new(0..15);
    rig.models.appends = Health::Fails;
    rig.models.store = Health::LosesAnswers;
    rig.lead(&[]);
    rig.pass(10);
    assert_eq!(rig.models.copies, []);
    rig.models.appends = Health::Works;
    rig.pass(30);
    rig.answer(rig.models.unanswered[0], Ok(()));
    rig.models.visible = Some(1);
    for health in [Health::Fails, Health::LosesAnswers, Health::Works] {
        rig.models.appends = health;
        rig.pass(10);
        assert_eq!(rig.log().tiered_end, None);
    }
    rig.models.visible = None;
    rig.pass(5);
    assert_eq!(rig.log().tiered_end, Some(10));
    assert_eq!(rig.stored(), "0..10");
}

#[test]
fn after_lost_records_local_segments_are_copied_again_and_the_log_start_stays() {
    let mut rig = Rig::new(0..35);
    rig.lead(&[]);
    rig.log().bases = vec![20, 30];
    rig.models.values.clear();
    rig.models.catalog = Default::default();
    rig.pass(60);
    assert_eq!(rig.stored(), "20..30");
    assert_eq!(rig.log().log_start, 0);
    assert_eq!(rig.models.lists[&ORDERS].len(), 1);
}

#[test]
fn a_long_list_takes_several_events_and_misses_no_change() {
    let mut rig = Rig::new(10_000..10_000);
    (0..10_000).for_each(|base| rig.finish(&[(base, base + 1)], 0));
    rig.follow();
    rig.manager.on_process(TierEvent::Connected, rig.now);
    rig.step();
    rig.record(&segment(0..1, 0), SegmentState::DeleteStarted);
    rig.record(&segment(9000..9001, 0), SegmentState::DeleteStarted);
    rig.finish(&[(5, 7), (9005, 9007)], 0);
    rig.now.monotonic.0 += 1_000_000_000;
    rig.step();
    assert!(!rig.models.is_all_listed);
    rig.pass(0);
    let segments = rig.models.catalog.partition(ORDERS).unwrap().segments();
    let finished = segments.filter(|(_, state)| *state == SegmentState::CopyFinished).map(|(segment, _)| segment.id);
    assert!(rig.models.lists[&ORDERS] == finished.collect());
}

#[test]
fn ten_thousand_partitions_make_short_events_and_little_idle_work() {
    let mut rig = Rig::new(0..5).with_partitions(10_000);
    rig.assign(&rig.role(&[]));
    while let outputs @ 1.. = rig.step() {
        assert!(outputs < 2200, "{outputs}");
    }
    assert_eq!(rig.models.lists.len(), 10_000);
    rig.pass(30);
    rig.models.surveys = 0;
    rig.models.reads = 0;
    rig.pass(30);
    assert_eq!([rig.models.surveys, rig.models.reads], [10_000, 6]);
}

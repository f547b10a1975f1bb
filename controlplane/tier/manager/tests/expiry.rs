//! What is deleted from the store, and what must stay.

use crate::model_log::ModelLog;
use crate::records::ORDERS;
use crate::rig::{Health, Rig, START, segment};
use base::{TopicId, Uuid};
use pollux_tier_manager::SegmentState::{CopyFinished, CopyStarted, DeleteFinished, DeleteStarted};
use tier_link::{RemoteSegment, SegmentOrigin};

const OFF: &[&str] = &["remote.storage.enable=false", "remote.log.delete.on.disable=true"];
const ALL: &str = "0..10 10..20 20..30";

fn copied_rig(local_start: i64) -> Rig {
    let mut rig = Rig::new(local_start..35);
    rig.finish(&[(0, 10), (10, 20), (20, 30)], 0);
    rig
}

#[test]
fn the_log_start_moves_before_objects_go_and_needs_no_store() {
    let mut rig = copied_rig(30);
    rig.models.store = Health::Fails;
    rig.log().bases.push(35);
    rig.log().refuses_moves = true;
    rig.lead(&["retention.ms=1000", "cleanup.policy="]);
    rig.pass(60);
    assert!(rig.stored().starts_with("0..10 10..20 20..30 30..35-"));
    rig.log().refuses_moves = false;
    rig.pass(32);
    assert_eq!(rig.log().log_start, 30, "what is not copied stays");
    let failed_copies = rig.stored().matches("30..35-").count() as u64;
    assert_eq!(rig.status().topics["orders"].delete_lag_bytes, 3000 + 500 * failed_copies);
    rig.models.store = Health::Works;
    rig.pass(64);
    assert_eq!(rig.stored(), "");
}

#[test]
fn a_restore_stops_retention_and_ages_count_from_its_end() {
    let mut rig = copied_rig(30);
    rig.lead(&["retention.ms=1000", "retention.bytes=0", "restore.source=point"]);
    rig.pass(600);
    assert_eq!(rig.log().log_start, 0);
    let finished = format!("restore.finished.ms={}", rig.now.wall.0);
    rig.lead(&["retention.ms=300000", "restore.source=point", &finished]);
    rig.pass(290);
    assert_eq!(rig.log().log_start, 0);
    rig.pass(60);
    assert_eq!(rig.log().log_start, 30);
}

#[test]
fn nothing_expires_while_deletion_is_paused() {
    let mut rig = copied_rig(30);
    for (is_paused, log_start) in [("true", 0), ("false", 30)] {
        let defaults = [(settings::DELETION_PAUSED.to_owned(), is_paused.to_owned())].into();
        rig.broker = rig.broker.with_dynamic(&defaults, &Default::default()).0;
        rig.lead(&["retention.ms=1000", "retention.bytes=0"]);
        rig.pass(600);
        assert_eq!(rig.log().log_start, log_start);
    }
}

#[test]
fn retention_by_size_counts_each_record_once() {
    for local_start in [0, 20, 30] {
        for (limit, log_start) in [(2501, 0), (2500, 10), (1501, 10), (1500, 20), (0, 30)] {
            let mut rig = copied_rig(local_start);
            rig.finish(&[(15, 25)], 0);
            rig.finish(&[(20, 30)], 1);
            rig.lead(&[&format!("retention.bytes={limit}")]);
            assert_eq!(rig.log().log_start, log_start, "{local_start} {limit}");
        }
    }
}

#[test]
fn retention_by_size_counts_the_copied_part_of_the_active_segment_once() {
    for (limit, log_start) in [(2701, 0), (2500, 8)] {
        let mut rig = Rig::new(10..35);
        rig.log().bases = vec![10, 20];
        rig.finish(&[(0, 8), (8, 18), (18, 32)], 0);
        rig.lead(&[&format!("retention.bytes={limit}")]);
        assert_eq!(rig.log().log_start, log_start, "{limit}");
    }
}

#[test]
fn retention_by_time_skips_no_newer_record() {
    let mut rig = Rig::new(30..35);
    for (offsets, largest_timestamp) in [(0..5, 1), (5..20, START), (10..15, 1), (20..30, 1)] {
        rig.record(&RemoteSegment { largest_timestamp, ..segment(offsets, 0) }, CopyFinished);
    }
    rig.lead(&[]);
    assert_eq!(rig.stored(), "5..20 10..15 20..30");
    rig.now.wall.0 *= 2;
    rig.pass(3500);
    assert_eq!(rig.log().log_start, 5, "a clock that was set forward counts after an hour");
    rig.pass(200);
    assert_eq!(rig.stored(), "");
}

#[test]
fn invalid_settings_delete_nothing() {
    let mut rig = copied_rig(30);
    rig.lead(&["retention.bytes=0", "retention.ms=for ever"]);
    rig.lead(&["retention.bytes=0", "cleanup.policy=compact"]);
    rig.lead(&["remote.storage.enable=yes", "remote.log.delete.on.disable=true"]);
    rig.pass(60);
    assert_eq!(rig.stored(), ALL);
    assert_eq!(rig.log().log_start, 0);
}

#[test]
fn a_new_leader_finishes_the_work_of_a_dead_one() {
    let mut rig = Rig::new(30..45);
    for (offsets, state) in [(0..10, DeleteFinished), (10..20, DeleteStarted), (20..30, CopyFinished)] {
        rig.record(&segment(offsets, 0), state);
    }
    rig.record(&segment(30..37, 0), CopyStarted);
    rig.record(&segment(30..43, 0), CopyStarted);
    rig.lead(&[]);
    assert_eq!(rig.log().log_start, 20);
    assert_eq!(rig.stored(), "20..30 30..40 30..43+", "its leader may still finish the copy that is not covered");
}

#[test]
fn segments_of_a_lost_line_go_when_the_log_has_passed_them() {
    let mut rig = copied_rig(30);
    rig.log().epochs = vec![(0, 0), (3, 30)];
    rig.finish(&[(30, 90)], 1);
    rig.finish(&[(0, 5)], 9);
    rig.log().log_start = 15;
    rig.lead(&[]);
    assert_eq!(rig.stored(), "0..5 10..20 20..30 30..90");
    rig.log().log_start = 30;
    rig.pass(1);
    assert_eq!(rig.stored(), "0..5", "a deposed leader keeps the segments of later epochs");
}

fn confirm_roles(rig: &mut Rig) {
    assert_eq!(rig.models.role_checks.len(), 1);
    rig.manager.on_role_checked(rig.models.role_checks.remove(0), rig.now);
    rig.pass(0);
}

#[test]
fn switching_off_deletes_all_objects_and_switching_on_copies_again() {
    let mut rig = copied_rig(20);
    rig.lead(&[]);
    rig.models.store = Health::Fails;
    rig.lead(OFF);
    assert_eq!(rig.log().log_start, 20);
    assert!(rig.models.lists.is_empty());
    rig.finish(&[(30, 33)], 0);
    rig.pass(1);
    confirm_roles(&mut rig);
    assert_eq!(rig.stored(), "0..10- 10..20- 20..30 30..33", "the image may be older than the last segment");
    confirm_roles(&mut rig);
    rig.lead(&[]);
    assert_eq!(rig.log().tiered_end, None);
    rig.models.store = Health::Works;
    rig.pass(30);
    assert_eq!(rig.stored(), "20..30");
    assert_eq!(rig.status().totals.copied_bytes, 1000);
}

#[test]
fn some_node_removes_the_objects_of_a_deleted_topic_but_none_after_a_reassignment() {
    for (was_leader, leads_records, seconds) in [(true, false, 0), (false, true, 10), (false, false, 300)] {
        let mut rig = copied_rig(30);
        rig.manager.set_metadata_topic(Some(TopicId(Uuid(9))), &|_| leads_records, rig.now);
        rig.lead(&[]);
        if !was_leader {
            rig.manager.remove_replica(ORDERS);
            rig.pass(1000);
        }
        rig.manager.on_topic_deleted(ORDERS.topic, rig.now);
        for _ in 0..seconds {
            assert_eq!(rig.stored(), ALL);
            rig.pass(1);
        }
        rig.pass(0);
        assert_eq!(rig.stored(), "");
        rig.record(&segment(30..35, 0), CopyStarted);
        rig.pass(320);
        assert_eq!(rig.stored(), "", "a late copy goes too");
    }
}

fn restored(base: i64, is_last: bool) -> RemoteSegment {
    RemoteSegment { origin: SegmentOrigin::Restored { is_last }, ..segment(base..base + 10, 0) }
}

#[test]
fn an_empty_leader_adopts_a_restore_when_it_is_complete() {
    let mut rig = Rig::new(0..0);
    rig.log().epochs = vec![(5, 0)];
    rig.record(&restored(50, false), CopyFinished);
    rig.record(&restored(60, true), CopyStarted);
    rig.lead(&["retention.ms=1", "retention.bytes=0"]);
    rig.pass(100);
    assert_eq!(rig.stored(), "50..60 60..70+");
    rig.lead(&[]);
    rig.record(&restored(60, true), CopyFinished);
    rig.pass(1);
    assert_eq!(rig.log().log_start..rig.log().end, 50..70);
    assert_eq!(rig.log().tiered_end, Some(70));
    rig.lead(&["retention.bytes=1000"]);
    assert_eq!(rig.stored(), "60..70");
}

#[test]
fn restored_segments_never_stand_in_for_a_producers_records() {
    let mut rig = Rig::new(0..15);
    rig.record(&restored(0, true), CopyFinished);
    rig.lead(&["remote.log.copy.disable=true"]);
    assert_eq!(rig.log().tiered_end, None);
    rig.lead(&[]);
    *rig.log() = ModelLog::new(10, 15, START);
    rig.pass(60);
    assert_eq!(rig.models.lists[&ORDERS], [rig.models.copies[0].id].into());
}

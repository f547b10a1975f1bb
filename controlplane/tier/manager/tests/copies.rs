//! What is copied and when, and what a replica may delete afterwards.

use crate::records::{ORDERS, epochs};
use crate::rig::{Health, Rig, START, partition, segment};
use pollux_tier_manager::{SegmentState, TierEvent};

#[test]
fn stable_segments_are_copied_in_order_without_a_pause() {
    let mut rig = Rig::new(0..35);
    rig.log().log_start = 3;
    rig.log().epochs = vec![(0, 0), (2, 15), (3, 20)];
    rig.log().open_transaction = Some(29);
    rig.lead(&[]);
    assert_eq!(rig.stored(), "0..10 10..20");
    assert_eq!(rig.log().tiered_end, Some(20));
    rig.log().open_transaction = Some(30);
    rig.pass(1);
    let copied: Vec<_> = rig.models.copies.iter().map(|segment| segment.epochs.clone()).collect();
    assert_eq!(copied, [epochs(&[(0, 3)]), epochs(&[(0, 10), (2, 15)]), epochs(&[(3, 20)])]);
    assert_eq!(rig.models.lists[&ORDERS].len(), 3);
    let status = rig.status().topics["orders"];
    assert_eq!([status.remote_bytes, status.counters.copied_bytes, status.copy_lag_bytes], [3000, 3000, 0]);
}

#[test]
fn either_copy_lag_suffices() {
    let cases: [(&[&str], i64, [usize; 2]); 6] = [
        (&["remote.copy.lag.ms=60000"], 0, [0, 3]),
        (&["remote.copy.lag.ms=60000"], 1, [3, 3]),
        (&["remote.copy.lag.ms=60000", "remote.copy.lag.bytes=0"], 0, [3, 3]),
        (&["remote.copy.lag.ms=60000", "remote.copy.lag.bytes=1500"], 0, [2, 3]),
        (&["remote.copy.lag.ms=-1", "local.retention.bytes=1501"], 0, [1, 1]),
        (&["remote.log.copy.disable=true"], 0, [0, 0]),
    ];
    for (config, ahead, expected) in cases {
        let mut rig = Rig::new(0..35);
        rig.log().timestamp = START + ahead;
        rig.lead(config);
        for (seconds, copies) in [59, 3].into_iter().zip(expected) {
            rig.pass(seconds);
            assert_eq!(rig.models.copies.len(), copies, "{config:?}");
            assert!(rig.status().oldest_pending_age.is_zero(), "{config:?}");
        }
    }
}

#[test]
fn a_copy_lag_ends_when_space_is_short() {
    let mut rig = Rig::new(0..35);
    rig.log().timestamp = START;
    rig.lead(&["remote.copy.lag.ms=60000"]);
    rig.pass(5);
    assert_eq!(rig.models.copies.len(), 0);
    rig.log().is_space_short = true;
    rig.pass(5);
    assert_eq!(rig.models.copies.len(), 3);
}

#[test]
fn the_quota_limits_the_rate_and_can_be_lifted() {
    let mut rig = Rig::new(0..1000);
    rig.configure(|settings| settings.copy_quota.bytes_per_second = Some(100));
    rig.lead(&[]);
    assert_eq!(rig.models.copies.len(), 2, "the past ten windows pay for the first");
    rig.pass(100);
    assert_eq!(rig.models.copies.len(), 12);
    assert_eq!(rig.status().copy_throttled.as_secs(), 100);
    rig.configure(|settings| settings.copy_quota.bytes_per_second = None);
    rig.pass(0);
    assert_eq!(rig.log().tiered_end, Some(1000));
}

#[test]
fn partitions_take_turns_and_hanging_copies_hold_up_no_deletion() {
    let mut rig = Rig::new(0..35).with_partitions(4);
    rig.configure(|settings| settings.copies = 1);
    rig.lead(&[]);
    let bases: Vec<i64> = rig.models.copies.iter().map(|segment| segment.base.0).collect();
    assert!(bases.len() == 12 && bases.is_sorted(), "{bases:?}");
    rig.models.store = Health::LosesAnswers;
    for log in rig.models.logs.values_mut() {
        log.bases.push(35);
        log.log_start = 10;
    }
    for (copies, deletions) in [(1, 2), (3, 4)] {
        rig.configure(|settings| settings.copies = copies);
        rig.configure(|settings| settings.deletions = deletions);
        rig.pass(1);
        assert_eq!(rig.status().running_copies, copies.into());
        assert_eq!(rig.status().running_deletions, deletions.into());
    }
}

#[test]
fn a_dead_store_costs_few_records_and_copying_catches_up() {
    let mut rig = Rig::new(0..25).with_partitions(100);
    rig.models.store = Health::Fails;
    rig.lead(&[]);
    rig.pass(600);
    assert!((220..260).contains(&rig.models.values.len()), "{}", rig.models.values.len());
    assert_eq!(rig.log().tiered_end, None);
    assert_eq!(rig.status().oldest_pending_age.as_secs(), 600);
    assert_eq!(rig.status().topics["orders"].copy_lag_segments, 200);
    rig.models.store = Health::Works;
    rig.pass(30);
    assert!(rig.models.logs.values().all(|log| log.tiered_end == Some(20)));
    assert_eq!(rig.stored(), "0..10 10..20", "the failed attempts are removed");
    assert!(rig.status().oldest_pending_age.is_zero());
}

#[test]
fn failed_attempts_do_not_pile_up_in_the_store() {
    let mut rig = Rig::new(0..15);
    rig.models.damaged = rig.models.logs.keys().next().copied();
    rig.lead(&[]);
    rig.pass(100);
    assert!(rig.status().totals.copy_errors > 3);
    assert_eq!(rig.stored(), "");
}

#[test]
fn a_damaged_segment_holds_up_no_other_partition() {
    let mut rig = Rig::new(0..15).with_partitions(4);
    rig.models.damaged = Some(partition(0));
    rig.lead(&[]);
    rig.pass(100);
    rig.log().bases.push(15);
    rig.pass(2);
    assert_eq!(rig.log().tiered_end, Some(15));
}

#[test]
fn the_age_counts_from_the_roll_also_without_a_tier_process() {
    let mut rig = Rig::new(0..5);
    rig.manager.on_process(TierEvent::Lost, rig.now);
    rig.lead(&[]);
    rig.pass(100);
    rig.log().bases.push(5);
    rig.pass(50);
    assert!((50..=52).contains(&rig.status().oldest_pending_age.as_secs()));
    assert_eq!(rig.stored(), "");
}

#[test]
fn a_copy_ends_with_its_connection_or_its_leader_epoch() {
    let mut rig = Rig::new(0..15);
    rig.models.store = Health::LosesAnswers;
    rig.lead(&[]);
    rig.manager.on_process(TierEvent::Connected, rig.now);
    rig.pass(1);
    rig.follow();
    assert_eq!(rig.models.cancelled, rig.models.unanswered[2..], "after the first copy and its deletion");
    std::mem::take(&mut rig.models.unanswered).into_iter().for_each(|task| rig.answer(task, Ok(())));
    rig.pass(60);
    assert_eq!(rig.stored(), "0..10+");
    assert_eq!(rig.log().tiered_end, None);
}

#[test]
fn only_a_gapless_run_of_finished_segments_with_the_same_epochs_counts() {
    let mut rig = Rig::new(0..65);
    rig.log().epochs = vec![(0, 0), (2, 40)];
    rig.finish(&[(0, 12), (8, 20), (30, 38), (38, 50)], 0);
    rig.record(&segment(20..30, 0), SegmentState::CopyStarted);
    rig.follow();
    assert_eq!(rig.log().tiered_end, Some(20));
    rig.finish(&[(20, 30)], 0);
    rig.pass(1);
    assert_eq!(rig.log().tiered_end, Some(38), "the next segment has other records from 40 on");
    for (deleted, tiered_end) in [(20..30, Some(20)), (0..12, None)] {
        rig.record(&segment(deleted, 0), SegmentState::DeleteStarted);
        rig.pass(5);
        assert_eq!(rig.log().tiered_end, tiered_end);
    }
    assert_eq!(rig.status().totals, Default::default(), "a follower neither copies nor deletes");
    rig.lead(&[]);
    assert_eq!(rig.stored(), "0..10 8..20 20..30 30..38 30..40 38..50 40..50 50..60");
}

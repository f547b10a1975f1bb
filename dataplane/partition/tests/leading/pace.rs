//! How fast follower 3 catches up. Follower 2 is in sync.

use super::*;
use settings::SettingTexts;

const THROTTLED: [(&str, &str); 1] = [("leader.replication.throttled.replicas", "0:1")];

/// The first is `P`.
fn of_topic(topic: u32) -> PartitionId {
    PartitionId { topic: TopicId(Uuid(u128::from(topic) + 1)), ..P }
}

fn lagging(topic: u32, config: &[(&str, &str)]) -> ReplicaAssignment {
    let alone = assignment(of_topic(topic), 0, config);
    ReplicaAssignment { replicas: nodes(&[1, 2, 3]), isr: nodes(&[1, 2]), ..alone }
}

/// Four partitions of 1.5 MB, with one record in each batch.
fn filled(config: &[(&str, &str)]) -> Node {
    let mut node = leader(&[1, 2]);
    for topic in 0..4 {
        node.assign(lagging(topic, config));
        for _ in 0..100 {
            node.produce(Acks::Leader, of_topic(topic), batch(1, 15_000)).unwrap();
        }
        node.copy_with(2, entry(of_topic(topic), 100, 1)).unwrap();
    }
    node.seconds(1);
    node
}

impl Node {
    fn set_rate(&mut self, rate: u32) {
        let own = SettingTexts::from([("leader.replication.throttled.rate".to_owned(), rate.to_string())]);
        self.partitions.set_broker_settings(broker(&[]).with_dynamic(&SettingTexts::new(), &own).0);
        self.turn();
    }

    /// One round of follower 3. Moves the offsets, and returns the bytes.
    fn catch_up(&mut self, offsets: &mut [i64; 4]) -> u32 {
        let asked = |index: u32| FetchEntry {
            index: EntryIndex(index),
            ..entry(of_topic(index), offsets[index as usize], 1 << 20)
        };
        let command = Fetch { entries: (0..4).map(asked).collect(), ..self.follower_command(3, asked(0)) };
        let request_id = command.request_id;
        self.send(Command::Fetch(command));
        let mut bytes = 0;
        for FetchedPartition { index, result } in self.fetched(request_id) {
            let records = result.unwrap();
            offsets[index.0 as usize] += i64::from(records.bytes / records.first_batch.max(1));
            bytes += records.bytes;
        }
        bytes
    }
}

#[test]
fn throttled_partitions_share_the_rate_and_others_do_not_wait() {
    let mut node = filled(&THROTTLED);
    node.set_rate(400_000);
    let end = node.now.monotonic + Duration::from_secs(10);
    let mut offsets = [0; 4];
    let mut bytes = node.catch_up(&mut offsets);
    assert!(bytes <= 40_000, "no burst: {bytes}");
    while node.now.monotonic < end {
        node.pass(Duration::from_millis(7));
        // An assignment takes neither a place nor a portion.
        node.assign(lagging(0, &THROTTLED));
        if !node.news_for(3).is_empty() {
            let portion = node.catch_up(&mut offsets);
            assert!(portion > 0, "the follower is not woken in vain");
            bytes += portion;
            bytes += node.catch_up(&mut offsets);
        }
    }
    assert!(bytes.abs_diff(4_000_000) <= 60_000, "{bytes}");
    assert!(offsets.iter().all(|offset| offset.abs_diff(offsets[0]) <= 2), "{offsets:?}");

    node.catch_up(&mut offsets);
    let in_sync = node.copy(2, 0).bytes + node.copy(2, 1).bytes;
    assert!(in_sync > 2_000_000, "a follower in sync is never held");
    node.seconds(4);
    assert_eq!(node.catch_up(&mut offsets), 0, "but its bytes count");
    node.assign(lagging(1, &[("leader.replication.throttled.replicas", "0:3,1:1")]));
    assert_eq!(node.news_for(3), [FollowerNews::AskAgain]);
    node.catch_up(&mut offsets);
    assert_eq!(offsets.map(|offset| offset == 100), [false, true, false, false]);
}

#[test]
fn a_held_fetch_without_a_session_waits_until_the_rate_rises() {
    let mut node = filled(&THROTTLED);
    node.set_rate(0);
    assert!(node.copy(3, 0).bytes < 20_000);
    let command = Fetch { follower: None, wait: true, ..node.follower_command(3, entry(P, 1, 1 << 20)) };
    let held = node.run_fetch(command).unwrap();
    node.seconds(20);
    assert!(held.bytes == 0 && !held.ends_wait && !node.has_answered());
    node.set_rate(1_000_000);
    node.seconds(1);
    assert!(node.has_answered());
    assert!(node.copy(3, 1).bytes > 80_000);
}

#[test]
fn a_late_request_of_an_abandoned_session_does_not_take_the_news_of_a_held_follower() {
    let mut node = filled(&THROTTLED);
    node.set_rate(10_000);
    node.copy(3, 0);
    let same_request = node.follower_command(3, entry(P, 1, 1));
    assert!(node.copy(3, 1).is_watched);
    let late = Fetch { reader: ReaderKind::Follower(NodeId(3)), ..node.follower_command(9, entry(P, 1, 1)) };
    node.run_fetch(late).unwrap();
    assert_eq!(node.news_for(3), [FollowerNews::AskAgain]);
    assert!(!node.run_fetch(same_request).unwrap().is_watched);
    node.pass(Duration::from_millis(10));
    assert!(node.copy(3, 1).is_watched);
    node.seconds(2);
    assert_eq!(node.news_for(3), [FollowerNews::AskAgain]);
}

#[test]
fn giving_way_does_not_keep_a_move_below_its_throttle() {
    let mut node = filled(&THROTTLED);
    node.set_rate(4_000_000);
    let mut offsets = [0; 4];
    let slow_round = |_| {
        node.pass(Duration::from_millis(200));
        node.committed();
        node.catch_up(&mut offsets)
    };
    let bytes: u32 = (0..6).map(slow_round).sum();
    assert!(bytes > 3_000_000, "{bytes}");
}

#[test]
fn a_follower_gives_way_to_clients_only_while_it_gains_on_the_producers() {
    let mut node = filled(&[]);
    assert!(node.catch_up(&mut [0; 4]) > 4_000_000);
    node.committed();
    let mut offsets = [0; 4];
    let beside_a_consumer = node.catch_up(&mut offsets);
    assert!((200_000..300_000).contains(&beside_a_consumer), "{beside_a_consumer}");
    assert!(node.copy(2, 0).bytes > 1_000_000, "a follower in sync does not give way");
    node.append(10);
    assert!(node.copy(3, offsets[0]).bytes > 1_000_000);
}

//! The settings of the group, the topic and the broker.

use super::*;

/// Two calls succeed without a letter, and the log has one warning with this advice.
#[track_caller]
fn assert_drops(world: &mut World, advice: &str) {
    let before = world.status().dead_letters;
    let lines = logged(|| (0..2).for_each(|_| assert_eq!(call(world, &[rejected(0..=2)]), DONE)));
    assert!(matches!(&lines[..], [line] if line.contains("WARN") && line.contains(advice)), "{lines:?}");
    assert_eq!(world.status().dead_letters.dropped, before.dropped + 6);
    assert_eq!(world.status().dead_letters.written, before.written);
    assert!(take_letters(world).is_empty());
}

#[track_caller]
fn assert_writes(world: &mut World, topic: &str) {
    assert_eq!(call(world, &[rejected(0..=2)]), DONE);
    assert_eq!(take_batches(world, topic).iter().flat_map(decode).count(), 3);
}

#[test]
fn letters_go_to_the_topic_that_the_group_names() {
    let mut world = node_with(&[]);
    assert_writes(&mut world, QUEUE);
    world.ask(7, &topic("dlq.other", 2));
    set(&mut world, TOPIC, "dlq.other", ENABLE, "true");
    set(&mut world, GROUP, "g", NAME, "dlq.other");
    assert_writes(&mut world, "dlq.other");
    set(&mut world, GROUP, "g", NAME, "");
    assert_drops(&mut world, NAME);
}

#[test]
fn the_topic_needs_the_brokers_prefix() {
    let mut world = node_with(&["errors.deadletterqueue.topic.name.prefix=dead-"]);
    assert_drops(&mut world, "errors.deadletterqueue.topic.name.prefix");
    set(&mut world, BROKER, "", "errors.deadletterqueue.topic.name.prefix", "");
    assert_writes(&mut world, QUEUE);
}

#[test]
fn the_topic_has_to_accept_dead_letters() {
    let mut world = node_with(&[]);
    set(&mut world, TOPIC, QUEUE, ENABLE, "false");
    assert_drops(&mut world, ENABLE);
    set(&mut world, TOPIC, QUEUE, ENABLE, "true");
    assert_writes(&mut world, QUEUE);
}

#[test]
fn a_missing_topic_is_created_only_if_the_broker_allows_it() {
    let mut world = node_with(&["num.partitions=2", "log.message.timestamp.type=LogAppendTime"]);
    set(&mut world, GROUP, "g", NAME, "dlq.new");
    assert_drops(&mut world, AUTO_CREATE);
    set(&mut world, BROKER, "", "errors.deadletterqueue.auto.create.topics.enable", "true");
    let calls = (0..3).map(|id| new_call(&mut world, id, &[rejected(0..=0)])).collect();
    send_calls(&mut world, calls);
    assert_eq!(take_answers(&mut world), [0, 1, 2].map(|id| ShareAnswer { id, result: ShareResult::Done }));
    assert_eq!(take_batches(&mut world, "dlq.new").len(), 3);
    assert!(format!("{:?}", world.plane().assignment("dlq.new", 1)).contains("CreateTime"));
}

#[test]
fn a_topic_that_can_never_be_created_stops_no_share_partition() {
    for (name, setting) in [("dlq.no spaces", "num.partitions=1"), ("dlq.new", "default.replication.factor=3")] {
        let mut world = node_with(&[AUTO_CREATE, setting]);
        set(&mut world, GROUP, "g", NAME, name);
        assert_drops(&mut world, "create it yourself");
    }
}

#[test]
fn key_and_value_are_copied_only_if_the_group_asks_for_it() {
    let mut world = node_with(&[]);
    store(&mut world, 0, Codec::None, &["a"]);
    for copies in [false, true] {
        set(&mut world, GROUP, "g", COPY, &copies.to_string());
        assert_eq!(call(&mut world, &[rejected(0..=0)]), DONE);
        let letter = take_letters(&mut world).remove(0);
        assert_eq!(letter.key.as_deref(), copies.then_some("k"));
        assert_eq!(letter.value.as_deref(), copies.then_some("a"));
        assert_eq!(letter.headers.len(), 6, "the record's own header is not copied");
        assert_eq!(crate::common::count_downs(&world.plane().heard).contains_key("read"), copies);
    }
}

#[test]
fn no_batch_exceeds_max_message_bytes() {
    let mut world = copying_node();
    let large = "x".repeat(1000);
    store(&mut world, 0, Codec::None, &["a", &large, "b", "c", "d", "e", "f", "g"]);
    assert_eq!(call(&mut world, &[rejected(1..=1)]), DONE);
    let needed = take_batches(&mut world, QUEUE)[0].len();
    for limit in [needed, needed - 1] {
        set(&mut world, TOPIC, QUEUE, "max.message.bytes", &limit.to_string());
        assert_eq!(call(&mut world, &[rejected(0..=7)]), DONE);
        let batches = take_batches(&mut world, QUEUE);
        assert!(batches.iter().all(|batch| batch.len() <= limit));
        let copied = batches.iter().flat_map(decode).map(|letter| letter.value.is_some());
        assert!(copied.eq((0..8).map(|offset| offset != 1 || limit == needed)));
    }
    assert_eq!(world.status().dead_letters.without_copy, 1);
    set(&mut world, TOPIC, QUEUE, "max.message.bytes", "100");
    assert_drops(&mut world, "max.message.bytes");
}

#[test]
fn a_compacted_topic_gets_the_letters_that_have_keys() {
    let mut world = copying_node();
    set(&mut world, TOPIC, QUEUE, "cleanup.policy", "compact");
    store(&mut world, 3, Codec::None, &["a"]);
    assert_drops(&mut world, "cleanup.policy");
    assert_eq!(call(&mut world, &[rejected(2..=3)]), DONE);
    assert_eq!(take_values(&mut world), ["3a"]);
}

//! The expected values are results of `Utils.computeTopicHash` and `Utils.computeGroupHash` in Kafka 4.4.0.

use base::{TopicId, Uuid};
use pollux_assignors::{group_hash, topic_hash};

#[test]
fn a_topic_has_the_hash_that_kafka_gives_it() {
    let id = TopicId(Uuid(0xfedc_ba98_7654_3210_0123_4567_89ab_cdef));
    let hash = |partitions, racks| topic_hash(id, "orders", std::iter::repeat_n(racks, partitions));
    assert_eq!(hash(1, vec![]), -4776379790096398356);
    assert_eq!(hash(3, vec!["b", "a", "b"]), -7654204079181738414);
    // UTF-8 and UTF-16 order the first two racks differently.
    assert_eq!(hash(1000, vec!["\u{ff21}", "\u{1f600}", "zürich", ""]), 5141868761810732652);
}

#[test]
fn a_group_has_the_hash_that_kafka_gives_it() {
    assert_eq!(group_hash([].into_iter()), 0);
    assert_eq!(group_hash([0].into_iter()), -4072596861322023719);
    assert_eq!(group_hash([7, -1, i64::MIN].into_iter()), 6180859162419884052);
}

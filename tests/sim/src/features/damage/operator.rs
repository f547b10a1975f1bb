//! The requests of an operator who throttles replication, moves replicas and deletes a topic.

use crate::multi_node::ClusterScenario;
use base::Random;
use workloads::records::RecordTopic;
use workloads::requests::{configure_brokers, configure_topic, move_leaders, topic_creation, topic_deletion};
use workloads::tier::DOOMED;
use workloads::{PLAIN_TOPIC, VersionedRequest, pick};

const PLAIN_PARTITIONS: u32 = 2;
/// The throttle in bytes a second, for each `THROTTLED_BROKERS`. Unfinished reassignments can make each broker a follower, and
/// the followers of one leader catch up only if the rate covers the new records for all of them.
const THROTTLE_RATE: usize = 50_000;
const THROTTLED_BROKERS: usize = 4;

pub fn setup(scenario: &ClusterScenario, random: &mut Random) -> Vec<VersionedRequest> {
    let mut requests = vec![topic_creation(DOOMED, 1)];
    let transactional = scenario.has_transactions().then_some(PLAIN_TOPIC);
    for topic in [RecordTopic::Kept.name(), RecordTopic::Staged.name()].into_iter().chain(transactional) {
        requests.push(configure_topic(topic, &[("segment.ms", pick(random, &["300", "3000"]))]));
    }
    let rate = (THROTTLE_RATE * (scenario.brokers.len() / THROTTLED_BROKERS).max(1)).to_string();
    for side in ["leader", "follower"].into_iter().filter(|_| random.chance(1, 3)) {
        let replicas = format!("{side}.replication.throttled.replicas");
        requests.push(configure_topic(RecordTopic::Kept.name(), &[(&replicas, "*")]));
        requests.push(configure_brokers(&[(&format!("{side}.replication.throttled.rate"), &rate)]));
    }
    requests
}

/// What the operator does during the faults, in any order. The other workloads move their own topics.
pub fn changes(scenario: &ClusterScenario, random: &mut Random) -> Vec<Vec<VersionedRequest>> {
    let mut changes = vec![vec![topic_deletion(DOOMED)]];
    if scenario.has_transactions() {
        changes.push(move_leaders(PLAIN_TOPIC, PLAIN_PARTITIONS, &scenario.brokers, random));
    }
    changes
}

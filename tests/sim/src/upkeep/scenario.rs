//! What a seed decides before it runs: who may vote, how fast the scrub is, and the operator's requests.

use crate::groups::{TOPIC_RESOURCE, configure, create_topic, delete_topic, move_leaders};
use crate::multi_node::{ClusterScenario, DOOMED, FLEETING, REPLICAS, Topic, node_ids};
use crate::scenario::pick;
use base::{NodeId, Random};
use std::time::Duration;
use workloads::{PLAIN_TOPIC, VersionedRequest};

const BROKER_RESOURCE: i8 = 4;
const BROKERS: [i32; 4] = [1, 2, 3, 4];
/// `delete.retention.ms` of the topic `FLEETING`.
pub const TOMBSTONE_TIME: Duration = Duration::from_secs(2);

/// Who votes in a seed.
#[derive(Debug)]
pub struct Electorate {
    first_voters: &'static [i32],
    spares: &'static [i32],
    pub is_static: bool,
    /// This node may lose all its data.
    pub wipeable: Option<NodeId>,
    /// These stay voters. A removal may take effect late, and the quorum must still outvote a wiped node then.
    pub steady: &'static [i32],
}

const ELECTORATES: [Electorate; 5] = [
    Electorate { first_voters: &[1, 2, 3], spares: &[4], is_static: false, wipeable: None, steady: &[] },
    Electorate { first_voters: &[1, 2, 3], spares: &[4], is_static: false, wipeable: Some(NodeId(3)), steady: &[1, 2] },
    Electorate { first_voters: &[1], spares: &[2, 3, 5], is_static: false, wipeable: Some(NodeId(4)), steady: &[] },
    Electorate { first_voters: &[1, 2, 3], spares: &[], is_static: true, wipeable: Some(NodeId(4)), steady: &[] },
    Electorate { first_voters: &[3, 4, 5], spares: &[], is_static: false, wipeable: Some(NodeId(4)), steady: &[3, 5] },
];

impl Electorate {
    pub fn of(seed: u64) -> &'static Electorate {
        &ELECTORATES[seed as usize % ELECTORATES.len()]
    }
}

pub fn changing_cluster(seed: u64, random: &mut Random) -> ClusterScenario {
    let mut scenario = ClusterScenario::of(seed, random);
    let electorate = Electorate::of(seed);
    scenario.brokers = node_ids(&BROKERS);
    scenario.voters = node_ids(electorate.first_voters);
    scenario.spare_controllers = node_ids(electorate.spares);
    scenario.has_static_voters = electorate.is_static;
    scenario.joins_automatically = !electorate.is_static && random.chance(1, 3);
    scenario.store.scrub_interval = Duration::from_secs(pick(random, &[12, 24]));
    scenario.settings.retain(|setting| !setting.starts_with("log.cleaner.backoff.ms"));
    scenario.settings.push("log.cleaner.backoff.ms=500".to_owned());
    if random.chance(1, 4) {
        scenario.settings.extend(["balance.auto=true", "balance.absence.ms=3000"].map(str::to_owned));
    }
    scenario
}

/// The requests that create and configure the topics. Send them after `set_up_cluster`.
pub fn setup(random: &mut Random) -> Vec<VersionedRequest> {
    let fleeting = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "500"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("delete.retention.ms", &TOMBSTONE_TIME.as_millis().to_string()),
    ];
    let mut requests = Vec::from([FLEETING, DOOMED].map(|topic| create_topic(topic, 1)));
    requests.push(configure(TOPIC_RESOURCE, FLEETING, &fleeting));
    for topic in [Topic::Kept.name(), Topic::Staged.name(), PLAIN_TOPIC] {
        requests.push(configure(TOPIC_RESOURCE, topic, &[("segment.ms", pick(random, &["300", "3000"]))]));
    }
    for side in ["leader", "follower"].into_iter().filter(|_| random.chance(1, 3)) {
        let replicas = format!("{side}.replication.throttled.replicas");
        requests.push(configure(TOPIC_RESOURCE, Topic::Kept.name(), &[(&replicas, "*")]));
        requests.push(configure(BROKER_RESOURCE, "", &[(&format!("{side}.replication.throttled.rate"), "50000")]));
    }
    requests
}

/// What the operator does during the faults, in any order. The admin of `multi_node` moves the other topics.
pub fn changes(random: &mut Random) -> Vec<Vec<VersionedRequest>> {
    let mut changes = vec![vec![delete_topic(DOOMED)]];
    for (topic, partitions) in [(FLEETING, 1), (PLAIN_TOPIC, 2)] {
        let first = random.below(2) as usize;
        changes.push(move_leaders(topic, partitions, &node_ids(&BROKERS[first..first + REPLICAS]), random));
    }
    changes
}

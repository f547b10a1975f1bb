//! Groups. Members of the consumer, the classic and the streams protocol come and go, while topics appear and grow.

mod checks;
mod embedded;
mod members;
mod scenario;
mod surveyor;
mod terms;
mod topics;
mod topology;

pub use checks::SharedLedger;
pub use terms::ModelGroup;

use crate::dialect::Dialect;
use crate::requests::{TIMEOUT_MS, configure_group, configure_topic, find_group_coordinator, topic_creation};
use crate::vocabulary::fork;
use crate::{History, Operator, Participant, Situations, VersionedRequest, Workload, WorkloadSite, pick};
use base::{GROUP_TOPIC, Random};
use scenario::Habits;
use terms::Seat;
use topics::{FIRST_TOPICS, LATE_TOPICS};
use wire::messages::CreatePartitionsRequest;
use wire::messages::create_partitions_request::CreatePartitionsTopic;

const FIRST_PARTITIONS: i32 = 3;
const COORDINATOR_MOVES: usize = 4;

pub struct GroupWorkload {
    site: WorkloadSite,
    habits: Habits,
    settings: Vec<String>,
    /// The setting of the streams group when the operator has finished.
    standby_replicas: usize,
    ledger: SharedLedger,
    random: Random,
}

impl GroupWorkload {
    pub fn new(site: &WorkloadSite, mut random: Random) -> GroupWorkload {
        let habits = Habits::some(&mut random);
        let settings = scenario::some_settings(&habits, &mut random);
        let standby_replicas = pick(&mut random, &[0, 1, 2, 2]);
        tracing::info!(?habits, standby_replicas);
        GroupWorkload {
            site: site.clone(),
            habits,
            settings,
            standby_replicas,
            ledger: SharedLedger::default(),
            random,
        }
    }

    /// A coordinator of Pollux 0.1 may wait for a streams member to report tasks that have not changed.
    pub fn for_older_coordinators(mut self, has_older: bool) -> GroupWorkload {
        self.habits.repeats_tasks = has_older;
        self
    }

    pub fn for_kafka(mut self, has_kafka: bool) -> GroupWorkload {
        self.habits.meets_kafka = has_kafka;
        self
    }

    /// The caller promises to tell the ledger of each downgrade. The checks are stricter then.
    pub fn watched_ledger(&self) -> SharedLedger {
        self.ledger.lock().is_watched = true;
        self.ledger.clone()
    }

    fn operator(&mut self) -> Operator {
        let singles = LATE_TOPICS.map(create).into_iter().chain(FIRST_TOPICS.map(grow));
        let mut changes: Vec<_> =
            singles.chain([set_standby_replicas(self.standby_replicas)]).map(|one| vec![one]).collect();
        for _ in 0..COORDINATOR_MOVES {
            changes.extend(self.site.some_move(GROUP_TOPIC, self.site.coordinator_partitions, &mut self.random));
        }
        Operator::spreading(changes, self.site.time_with_faults, &mut self.random)
    }
}

impl Workload for GroupWorkload {
    fn name(&self) -> &'static str {
        "groups"
    }

    fn broker_settings(&self) -> Vec<String> {
        self.settings.clone()
    }

    fn setup(&mut self) -> Vec<Participant> {
        let mut requests = Vec::from(FIRST_TOPICS.map(create));
        requests.push(find_group_coordinator(ModelGroup::Consumers.id()));
        requests.push(set_standby_replicas(1));
        if self.random.chance(3, 4) {
            let segment_ms = pick(&mut self.random, &["1000", "4000"]);
            requests.push(configure_topic(
                GROUP_TOPIC,
                &[("segment.ms", segment_ms), ("min.cleanable.dirty.ratio", "0.2")],
            ));
        }
        // A follower that is away for longer than this time would miss tombstones, as in Kafka.
        if self.site.brokers.len() == 1 {
            requests.push(configure_topic(GROUP_TOPIC, &[("delete.retention.ms", "8000")]));
        }
        vec![Participant::new("the setup of groups", Operator::without_pauses(requests))]
    }

    fn clients(&mut self) -> Vec<Participant> {
        let surveyor = surveyor::Surveyor::new(self.ledger.clone(), fork(&mut self.random));
        let mut clients = vec![Participant::new("the metadata of the groups", surveyor).staying()];
        for group in ModelGroup::ALL {
            for index in 0..pick(&mut self.random, &[2, 3, 4]) {
                let seat = Seat { group, index };
                let dialect =
                    if group == ModelGroup::Streams { Dialect::Java } else { Dialect::some(&mut self.random) };
                let instance =
                    members::Instance::new(seat, self.habits, dialect, self.ledger.clone(), fork(&mut self.random));
                clients.push(Participant::new(format!("the member {seat}"), instance).speaking(dialect).staying());
            }
        }
        clients.push(
            Participant::new("the operator of groups", self.operator()).speaking(Dialect::some(&mut self.random)),
        );
        clients
    }

    fn has_recovered(&self, history: &History) -> bool {
        self.ledger.lock().strays_until <= history.true_time()
    }

    fn audit(&mut self) -> Vec<Participant> {
        let audit = checks::Audit::new(self.habits.application, self.standby_replicas, self.ledger.clone());
        vec![Participant::new("the audit of groups", audit)]
    }

    fn situations(&self) -> Situations {
        self.ledger.lock().situations.clone()
    }
}

fn create(topic: &str) -> VersionedRequest {
    topic_creation(topic, FIRST_PARTITIONS)
}

fn grow(topic: &str) -> VersionedRequest {
    let count = FIRST_PARTITIONS + 2;
    let topics = vec![CreatePartitionsTopic { name: topic.into(), count, assignments: None, ..Default::default() }];
    VersionedRequest::new(3, CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() })
}

fn set_standby_replicas(count: usize) -> VersionedRequest {
    configure_group(ModelGroup::Streams.id(), &[("streams.num.standby.replicas", &count.to_string())])
}

//! The controller's state equals a replay of the log after random requests, commits, lost leaderships and snapshots.
//! Events stay small, however many partitions a broker has.

use crate::common;

use base::{NodeId, Random, Uuid};
use common::{CLUSTER, now, options};
use image::{MetadataProvenance, MetadataRecord};
use pollux_controller::{Controller, ControllerOptions, ControllerOutcome, RECORDS_MAX, RequestContext};
use wire::messages::*;
use wire::{RequestKind, ResponseKind};

struct World {
    controller: Controller,
    /// The log. A record's index is its offset.
    log: Vec<MetadataRecord>,
    committed: usize,
    /// The ends of all batches. The log is committed and cut only there.
    ends: Vec<usize>,
    millis: u64,
    random: Random,
}

impl World {
    fn new(seed: u64) -> World {
        let mut world = World {
            controller: Controller::new(options()),
            log: Vec::new(),
            committed: 0,
            ends: vec![0],
            millis: 1_000,
            random: Random::from_seed(seed),
        };
        let append = world.controller.claim(0, now(world.millis)).unwrap();
        world.append(&append);
        world
    }

    fn append(&mut self, append: &pollux_controller::MetadataAppend) {
        assert_eq!(append.base_offset, self.log.len() as i64);
        for batch in &append.batches {
            assert!(!batch.is_empty() && batch.len() <= RECORDS_MAX);
            self.log.extend(batch.iter().cloned());
            self.ends.push(self.log.len());
        }
    }

    fn handle(&mut self, request: &RequestKind) -> ControllerOutcome {
        let version = request.api().stable_versions().max;
        let context = RequestContext {
            now: now(self.millis),
            version,
            choices: &mut self.random,
            kraft_version: 1,
            requester: None,
        };
        let outcome = self.controller.handle(context, request);
        self.append(outcome.append());
        outcome
    }

    /// The response, and the largest number of records that one event made.
    fn ask(&mut self, request: impl Into<RequestKind>) -> (ResponseKind, usize) {
        let request = request.into();
        let mut largest = 0;
        loop {
            let outcome = self.handle(&request);
            largest = largest.max(outcome.append().records().count());
            if let ControllerOutcome::Done { response, answer_at, .. } = outcome {
                assert_eq!(answer_at, self.log.len() as i64 - 1);
                return (response, largest);
            }
        }
    }

    fn pass(&mut self, millis: u64) {
        self.millis += millis;
        while let Some(append) = self.controller.poll(now(self.millis)) {
            self.append(&append);
        }
    }

    fn commit(&mut self, to: usize) {
        self.committed = self.committed.max(to);
        self.controller.on_committed(self.committed as i64 - 1);
    }

    /// The end of a random batch after the committed ones, or the end of the last committed one.
    fn some_end(&mut self) -> usize {
        let from = self.ends.partition_point(|end| *end < self.committed);
        self.ends[from + self.random.below((self.ends.len() - from) as u64) as usize]
    }

    fn check(&self) {
        assert!(self.controller.state().is_consistent());
        let read = |records: &[MetadataRecord]| {
            let mut follower = Controller::new(options());
            follower.load_batch(0, records).unwrap();
            follower
        };
        assert!(read(&self.log).image().has_same_content(self.controller.image()));
        assert!(read(&self.log[..self.committed]).image().has_same_content(self.controller.committed_image()));
    }

    fn register(&mut self, id: i32) -> i64 {
        let range = |name: &str, min, max| broker_registration_request::Feature {
            name: name.into(),
            min_supported_version: min,
            max_supported_version: max,
            ..Default::default()
        };
        let (response, _) = self.ask(BrokerRegistrationRequest {
            broker_id: id,
            cluster_id: CLUSTER.into(),
            incarnation_id: Uuid::random(&mut self.random.clone()),
            features: vec![
                range("metadata.version", 7, 33),
                range("kraft.version", 0, 1),
                range("eligible.leader.replicas.version", 0, 1),
            ],
            rack: None,
            log_dirs: vec![Uuid(1000 + id as u128)],
            previous_broker_epoch: -1,
            ..Default::default()
        });
        self.random.next_u64();
        let ResponseKind::BrokerRegistration(response) = response else { panic!("{response:?}") };
        response.broker_epoch
    }

    fn with_two_brokers() -> World {
        let mut world = World::new(3);
        for id in [1, 2] {
            world.register(id);
            world.heartbeat(id, false);
        }
        world
    }

    fn plain_heartbeat(&self, id: i32) -> BrokerHeartbeatRequest {
        let broker = self.controller.image().cluster.broker(NodeId(id));
        BrokerHeartbeatRequest {
            broker_id: id,
            broker_epoch: broker.map_or(0, |broker| broker.epoch.0),
            current_metadata_offset: self.log.len() as i64,
            want_fence: false,
            ..Default::default()
        }
    }

    fn heartbeat(&mut self, id: i32, want_fence: bool) -> (BrokerHeartbeatResponse, usize) {
        let (response, largest) = self.ask(BrokerHeartbeatRequest { want_fence, ..self.plain_heartbeat(id) });
        let ResponseKind::BrokerHeartbeat(response) = response else { panic!("{response:?}") };
        (response, largest)
    }

    fn create(&mut self, name: &str, partitions: i32, replicas: i16) {
        let topic = create_topics_request::CreatableTopic {
            name: name.into(),
            num_partitions: partitions,
            replication_factor: replicas,
            ..Default::default()
        };
        self.ask(CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    }

    fn step(&mut self) {
        let id = self.random.below(4) as i32;
        let name = format!("t{}", self.random.below(8));
        match self.random.below(14) {
            0 => drop(self.register(id)),
            1..=4 => drop(self.heartbeat(id, self.log.len().is_multiple_of(7))),
            5..=7 => self.create(&name, 1 + id, 1 + (id as i16 % 3)),
            8 => drop(self.ask(DeleteTopicsRequest {
                topics: vec![delete_topics_request::DeleteTopicState {
                    name: Some(name.as_str().into()),
                    ..Default::default()
                }],
                ..Default::default()
            })),
            9 => {
                let config = incremental_alter_configs_request::AlterableConfig {
                    name: if id < 2 { "min.insync.replicas" } else { "retention.ms" }.into(),
                    value: Some((1 + id).to_string().as_str().into()),
                    ..Default::default()
                };
                let resource = incremental_alter_configs_request::AlterConfigsResource {
                    resource_type: 2,
                    resource_name: name.as_str().into(),
                    configs: vec![config],
                    ..Default::default()
                };
                self.ask(IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() });
            }
            10 => drop(self.ask(UnregisterBrokerRequest { broker_id: id, ..Default::default() })),
            11 => drop(self.ask(ElectLeadersRequest { topic_partitions: None, ..Default::default() })),
            _ => self.pass(self.millis % 2500),
        }
    }
}

#[test]
fn the_state_equals_a_replay_after_commits_and_lost_leaderships() {
    for seed in 0..5 {
        let mut world = World::new(seed);
        for step in 0..300 {
            world.step();
            if world.random.chance(1, 3) {
                let to = world.some_end();
                world.commit(to);
            }
            if step % 25 == 0 {
                world.check();
            }
            if world.random.chance(1, 30) {
                // Another node leads for a while. It keeps some of the uncommitted records and cuts the rest.
                world.controller.renounce();
                assert!(!world.controller.is_active());
                let kept = world.some_end();
                world.log.truncate(kept);
                world.ends.retain(|end| *end <= kept);
                let late = world.log[world.committed..].to_vec();
                world.controller.load_batch(world.committed as i64, &late).unwrap();
                world.committed = world.log.len();
                world.check();
                if world.random.chance(1, 2) {
                    let mut image = world.controller.image().clone();
                    image.provenance =
                        MetadataProvenance { offset: world.log.len() as i64 - 1, epoch: 1, append_time: 0 };
                    world.controller = Controller::new(options());
                    world.controller.load_snapshot(image);
                }
                let append = world.controller.claim(world.log.len() as i64, now(world.millis)).unwrap();
                assert!(
                    append.is_empty()
                        || world.log.is_empty()
                        || world.controller.image().features.metadata_version.is_some()
                );
                world.append(&append);
            }
        }
        world.commit(world.log.len());
        world.check();
        assert!(world.log.len() > 100, "seed {seed} makes too few records");
    }
}

#[test]
fn an_incomplete_bootstrap_transaction_is_aborted_and_repeated() {
    let mut controller = Controller::new(options());
    let append = controller.claim(0, now(0)).unwrap();
    let records: Vec<MetadataRecord> = append.records().cloned().collect();
    // The last controller stopped after this many records.
    for kept in 0..records.len() {
        let mut next = Controller::new(options());
        next.load_batch(0, &records[..kept]).unwrap();
        let again = next.claim(kept as i64, now(0)).unwrap();
        assert_eq!(again.records().count(), records.len() + usize::from(kept > 0), "{kept}");
        assert!(next.image().has_same_content(controller.image()) && next.state().is_consistent());
    }
    let mut next = Controller::new(options());
    next.load_batch(0, &records).unwrap();
    assert!(next.claim(records.len() as i64, now(0)).unwrap().is_empty());
}

#[test]
fn bootstrap_records_are_those_of_kafka() {
    // The order and the levels of the bootstrap snapshot in tests/golden, which `kafka-storage format` of Kafka 4.4
    // wrote.
    let levels = [("transaction.version", 2), ("group.version", 1), ("share.version", 2), ("streams.version", 1)];
    let levels = levels.into_iter().chain([("eligible.leader.replicas.version", 1), ("kraft.version", 0)]);
    let levels = levels.map(|(name, level)| (name.to_owned(), level)).collect();
    let records = pollux_controller::bootstrap_records(image::MetadataVersion::LATEST, &levels);
    let names = |records: &[MetadataRecord]| -> Vec<(String, i16)> {
        let level = |record: &MetadataRecord| match &record.kind {
            wire::MetadataRecordKind::FeatureLevel(r) => (r.name.to_string(), r.feature_level),
            other => (other.name().to_owned(), 0),
        };
        records.iter().map(level).collect()
    };
    let named = |name: &str, level| (name.to_owned(), level);
    let expected = [
        named("metadata.version", 33),
        named("eligible.leader.replicas.version", 1),
        named("group.version", 1),
        named("share.version", 2),
        named("streams.version", 1),
        named("transaction.version", 2),
    ];
    assert_eq!(names(&records), expected);
    let mut controller = Controller::new(pollux_controller::ControllerOptions { bootstrap: records, ..options() });
    let append = controller.claim(0, now(0)).unwrap();
    assert_eq!(append.records().count(), 9);
    assert_eq!(controller.image().features.level("share.version"), 2);
    let empty = pollux_controller::ControllerOptions { bootstrap: Vec::new(), ..options() };
    assert!(Controller::new(empty).claim(0, now(0)).is_err());
}

#[test]
fn an_inactive_controller_answers_not_controller() {
    let mut controller = Controller::new(options());
    let request = AllocateProducerIdsRequest { broker_id: 1, ..Default::default() };
    let context = RequestContext {
        now: now(0),
        version: 0,
        choices: &mut Random::from_seed(1),
        kraft_version: 1,
        requester: None,
    };
    let outcome = controller.handle(context, &request.into());
    let ControllerOutcome::Done { response: ResponseKind::AllocateProducerIds(response), append, .. } = outcome else {
        panic!("{outcome:?}")
    };
    assert_eq!((response.error_code, append.is_empty()), (wire::ErrorCode::NotController.code(), true));
    assert_eq!((controller.poll(now(9_999_999)), controller.next_deadline()), (None, None));
}

#[test]
fn a_broker_with_many_partitions_is_fenced_and_unfenced_in_steps() {
    let mut world = World::with_two_brokers();
    for topic in 0..3 {
        world.create(&format!("t{topic}"), 8_000, 2);
    }
    let led = |world: &World, by: Option<NodeId>| {
        let partitions = world.controller.image().topics.iter().flat_map(|topic| topic.partitions.values());
        partitions.filter(|partition| partition.leader == by).count()
    };
    assert!(led(&world, Some(NodeId(1))) > 10_000);
    let (answer, largest) = world.heartbeat(1, true);
    assert!(answer.is_fenced && largest <= 129 && world.controller.state().is_consistent());
    assert_eq!((led(&world, Some(NodeId(1))), led(&world, Some(NodeId(2)))), (0, 24_000));

    // The session of broker 2 ends. Its partitions lose their leaders in steps.
    let before = world.log.len();
    world.millis += 9_001;
    let mut steps = 0;
    for _ in 0..3 {
        world.millis += 10;
        while let Some(append) = world.controller.poll(now(world.millis)) {
            assert!(append.records().count() <= 129);
            world.append(&append);
            steps += usize::from(!append.is_empty());
        }
    }
    // The session of broker 1 ends, too. As in Kafka, this fences the broker again.
    assert_eq!((steps, world.log.len() - before, led(&world, None)), (189, 24_002, 24_000));

    let (answer, largest) = world.heartbeat(2, false);
    assert!(!answer.is_fenced && largest <= 129);
    world.pass(0);
    assert_eq!(led(&world, Some(NodeId(2))), 24_000);
    world.commit(world.log.len());
    world.check();
}

#[test]
fn two_brokers_that_leave_in_turns_do_not_elect_each_other() {
    for want_fence in [false, true] {
        let mut world = World::with_two_brokers();
        let configs = vec![create_topics_request::CreatableTopicConfig {
            name: "min.insync.replicas".into(),
            value: Some("2".into()),
            ..Default::default()
        }];
        let topic = create_topics_request::CreatableTopic {
            name: "t".into(),
            num_partitions: 500,
            replication_factor: 2,
            configs,
            ..Default::default()
        };
        world.ask(CreateTopicsRequest { topics: vec![topic], ..Default::default() });
        let mut open = Vec::from([1, 2].map(|id| {
            let offline_log_dirs = Vec::from_iter((!want_fence).then_some(Uuid(1000 + id as u128)));
            RequestKind::from(BrokerHeartbeatRequest { want_fence, offline_log_dirs, ..world.plain_heartbeat(id) })
        }));
        for left in [2, 2, 2, 0] {
            open.retain(|request| matches!(world.handle(request), ControllerOutcome::Again { .. }));
            assert_eq!(open.len(), left);
        }
        world.check();
    }
}

#[test]
fn a_broker_with_many_last_replicas_is_unregistered() {
    let mut world = World::with_two_brokers();
    world.create("t", 600, 1);
    world.heartbeat(1, true);
    let request = RequestKind::from(UnregisterBrokerRequest { broker_id: 1, ..Default::default() });
    assert!((0..10).any(|_| matches!(world.handle(&request), ControllerOutcome::Done { .. })));
    assert!(world.controller.image().cluster.broker(NodeId(1)).is_none());
    world.check();
}

#[test]
fn a_shutdown_in_steps_waits_until_the_others_know_the_new_leader() {
    let mut world = World::with_two_brokers();
    // Broker 1 leads only the first partition.
    let assignment = |partition_index| create_topics_request::CreatableReplicaAssignment {
        partition_index,
        broker_ids: if partition_index == 0 { vec![1, 2] } else { vec![2, 1] },
        ..Default::default()
    };
    let topic = create_topics_request::CreatableTopic {
        name: "t".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: (0..500).map(assignment).collect(),
        ..Default::default()
    };
    world.ask(CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    for may_stop in [false, true] {
        let (response, _) = world.ask(BrokerHeartbeatRequest { want_shut_down: true, ..world.plain_heartbeat(1) });
        assert!(matches!(response, ResponseKind::BrokerHeartbeat(it) if it.should_shut_down == may_stop));
        world.heartbeat(2, false);
    }
}

#[test]
fn an_idle_controller_writes_records_only_for_other_nodes() {
    let mut world = World::new(4);
    let before = world.log.len();
    world.pass(5_000);
    assert_eq!(world.log.len(), before);

    let quorum = ControllerOptions { quorum_nodes: vec![NodeId(1), NodeId(2)], ..options() };
    let mut controller = Controller::new(quorum);
    controller.claim(0, now(0)).unwrap();
    for half_second in 1..=4 {
        let appends = std::iter::from_fn(|| controller.poll(now(500 * half_second)));
        assert_eq!(appends.map(|append| append.records().count()).sum::<usize>(), 1);
    }
}

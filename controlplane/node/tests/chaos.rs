//! Mixes requests at random with lost links, restarts of either process, stalled disks and silent data planes.
//! Acknowledged changes stay, leader epochs only grow, and the node works in the end.

use crate::common;

use base::{LeaderEpoch, PartitionId, Random, SortedMap, SortedSet};
use common::World;
use common::plane::Plane;
use std::time::Duration;
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::delete_topics_request::DeleteTopicState;
use wire::messages::{CreateTopicsRequest, DeleteTopicsRequest};
use wire::{ApiKey, ResponseKind};

const SEEDS: u64 = 40;
const STEPS: u32 = 120;

/// What clients know from the responses that they got.
#[derive(Default)]
struct Model {
    asked: SortedMap<u64, (ApiKey, String)>,
    /// Topics that were created, and that nobody has asked to delete.
    there: SortedSet<String>,
    /// Topics that were deleted.
    gone: SortedSet<String>,
    epochs: SortedMap<PartitionId, LeaderEpoch>,
    run: u128,
    names: u32,
}

impl Model {
    fn create(&mut self, world: &mut World) {
        self.names += 1;
        let name = format!("topic-{}", self.names);
        let topic = CreatableTopic {
            name: name.as_str().into(),
            num_partitions: 2,
            replication_factor: 1,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
        let id = world.forward(7, &request);
        self.asked.insert(id, (ApiKey::CreateTopics, name));
    }

    fn delete(&mut self, world: &mut World, random: &mut Random) {
        if self.there.is_empty() {
            return;
        }
        let at = random.below(self.there.len() as u64) as usize;
        let name = self.there.iter().nth(at).expect("the index is in range").clone();
        self.there.remove(&name);
        let topic = DeleteTopicState { name: Some(name.as_str().into()), ..Default::default() };
        let request = DeleteTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
        let id = world.forward(6, &request);
        self.asked.insert(id, (ApiKey::DeleteTopics, name));
    }

    /// Compares new responses with the metadata that the data plane has at this moment.
    fn check(&mut self, world: &mut World) {
        let Some(plane) = &mut world.plane else { return };
        for (id, bytes) in std::mem::take(&mut plane.answers) {
            let Some((api, name)) = self.asked.remove(&id) else { panic!("request {id} is unknown") };
            let Some(bytes) = bytes else { continue };
            let version = if api == ApiKey::CreateTopics { 7 } else { 6 };
            let mut decoder = wire::Decoder::shared(&bytes);
            wire::read_response_header(&mut decoder, api, version).expect("a header");
            match ResponseKind::decode(api, version, &mut decoder).expect("a response") {
                ResponseKind::CreateTopics(answer) if answer.topics[0].error_code == 0 => {
                    assert!(plane.topics.contains_key(&name), "{name} was acknowledged as created, but does not exist");
                    assert_eq!(
                        plane.assignments.values().filter(|assignment| assignment.topic_name == name).count(),
                        2
                    );
                    self.there.insert(name);
                }
                ResponseKind::DeleteTopics(answer) if answer.responses[0].error_code == 0 => {
                    assert!(!plane.topics.contains_key(&name), "{name} was acknowledged as deleted, but exists");
                    self.gone.insert(name);
                }
                _ => {}
            }
        }
        for assignment in plane.assignments.values() {
            let known = self.epochs.entry(assignment.partition).or_insert(assignment.leader_epoch);
            assert!(assignment.leader_epoch >= *known, "a leader epoch has fallen");
            *known = assignment.leader_epoch;
        }
    }

    fn connect(&mut self, world: &mut World, plane: Option<Plane>) {
        // Requests of the last connection are not answered.
        self.asked.clear();
        let plane = plane.unwrap_or_else(|| Plane::new(self.run));
        world.connect(plane);
    }
}

fn step(mut world: World, model: &mut Model, away: &mut Option<Plane>, random: &mut Random) -> World {
    match random.below(20) {
        0..=5 if world.plane.is_some() => model.create(&mut world),
        6..=7 if world.plane.is_some() => model.delete(&mut world, random),
        8 => world.disk_stalls = random.chance(1, 2),
        9 if world.plane.is_some() => world.plane().silent = random.chance(1, 2),
        10 if world.plane.is_some() => *away = Some(world.disconnect()),
        11..=12 if world.plane.is_none() => {
            let plane = away.take().map(|plane| match random.below(3) {
                0 => {
                    model.run += 1;
                    let mut plane = plane.restarted(model.run);
                    plane.hello.damaged = random.chance(1, 4);
                    plane
                }
                _ => plane.reconnected(),
            });
            model.connect(&mut world, plane);
        }
        13 => {
            // The process is killed. Its unfinished disk work is lost.
            if world.plane.is_some() {
                *away = world.plane.take();
            }
            world = world.restart_node();
        }
        14..=15 => world.pass(Duration::from_millis(random.below(6000))),
        _ => world.settle(),
    }
    world
}

#[test]
fn acknowledged_changes_survive_all_failures() {
    for seed in 0..SEEDS {
        let mut random = Random::from_seed(seed);
        let (mut model, mut away) = (Model { run: 1, ..Model::default() }, None);
        let mut world = World::served();
        for _ in 0..STEPS {
            world = step(world, &mut model, &mut away, &mut random);
            model.check(&mut world);
        }
        world.disk_stalls = false;
        if world.plane.is_none() {
            let plane = away.take().map(Plane::reconnected);
            model.connect(&mut world, plane);
        }
        world.plane().silent = false;
        world.settle();
        world.pass(Duration::from_secs(12));
        model.check(&mut world);
        assert!(world.status().ready, "seed {seed}: {:?}", world.status());
        for name in &model.there {
            assert!(world.plane().topics.contains_key(name), "seed {seed}: {name} is lost");
            for index in 0..2 {
                assert!(
                    world.plane().assignment(name, index).leader.is_some(),
                    "seed {seed}: {name}-{index} has no leader"
                );
            }
        }
        for name in &model.gone {
            assert!(!world.plane().topics.contains_key(name), "seed {seed}: {name} is back");
        }
        let held: SortedSet<&str> =
            world.plane().assignments.values().map(|assignment| assignment.topic_name.as_str()).collect();
        assert_eq!(
            held.len(),
            world.status().topics,
            "seed {seed}: the data plane has another number of topics than the metadata"
        );
    }
}

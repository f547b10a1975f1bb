//! The mover and the throttler, while requests get lost and the cluster changes beneath them.

use crate::planning::{BALANCE, grown, settled};
use balancer::{
    Initiator, Move, MoveFailure, Mover, Observation, PartitionName, ReplicaSizes, ReplicaState, StoredThrottles,
    ThrottleEdit, ThrottleHolder, Throttler, plan_moves, throttle_request,
};
use base::{Monotonic, Random, Uuid};
use std::time::Duration;
use wire::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};

const NEW: i32 = 3;

fn directory_with(name: &PartitionName, partition_size: i64) -> DescribeLogDirsResult {
    let partitions =
        vec![DescribeLogDirsPartition { partition_index: name.index, partition_size, ..Default::default() }];
    let topics = vec![DescribeLogDirsTopic { name: name.topic.clone(), partitions, ..Default::default() }];
    DescribeLogDirsResult { topics, ..Default::default() }
}

struct Model {
    planned: Vec<Move>,
    mover: Mover,
    seen: Observation,
    now: Monotonic,
    random: Random,
}

impl Model {
    /// A fourth broker has joined, and the first moves are running.
    fn started() -> Model {
        let inventory = grown(3, 1, 3, &[1 << 30; 40]);
        let mut planned = plan_moves(&inventory, BALANCE).moves;
        planned.retain(|it| it.copied_bytes() > 0);
        let partitions = inventory.partitions.into_iter().map(|it| (it.name, it.state)).collect();
        let mover = Mover::new(planned.clone(), 1 << 20, Duration::from_secs(30));
        let seen = Observation { partitions, up: (0..=NEW).collect(), may_lag: true, ..Observation::default() };
        let mut model = Model { planned, mover, seen, now: Monotonic::ZERO, random: Random::from_seed(1) };
        (0..10).for_each(|_| model.step(false));
        model
    }

    fn state(&mut self, planned: usize) -> &mut ReplicaState {
        self.seen.partitions.get_mut(&self.planned[planned].name).unwrap()
    }

    /// Every response is lost, and so is every third request.
    fn step(&mut self, copies: bool) {
        self.now = self.now + Duration::from_secs(1);
        for state in self.seen.partitions.values_mut().filter(|state| copies && state.is_moving()) {
            *state = ReplicaState { leader: state.target().last().copied(), ..settled(state.target()) };
        }
        let step = self.mover.advance(&self.seen, self.now);
        if self.random.chance(1, 3) {
            return;
        }
        for (name, target) in step.reassign {
            let state = self.seen.partitions.get_mut(&name).unwrap();
            let Some(target) = target else {
                *state = settled(state.in_sync.clone());
                continue;
            };
            state.adding = target.iter().copied().filter(|id| !state.replicas.contains(id)).collect();
            state.removing = state.replicas.iter().copied().filter(|id| !target.contains(id)).collect();
            state.replicas = [target, state.removing.clone()].concat();
        }
        for name in step.elect {
            self.seen.partitions.entry(name).and_modify(|state| state.leader = Some(state.replicas[0]));
        }
        assert!(self.seen.partitions.values().filter(|state| state.is_moving()).count() <= 4);
    }

    /// Lets time pass while the first move's new replica has this size. With `None`, its broker tells no sizes.
    fn stand_still(&mut self, seconds: u32, size: Option<i64>) {
        let mut sizes = ReplicaSizes::default();
        if let Some(size) = size {
            sizes.add(NEW, &[directory_with(&self.planned[0].name, size)]);
        }
        for _ in 0..seconds {
            self.mover.on_measured(&sizes, self.now);
            self.step(false);
        }
    }

    fn finish(&mut self, copies: bool) -> Vec<MoveFailure> {
        (0..200).for_each(|_| self.step(copies));
        assert_eq!(self.mover.moves_left(), 0);
        self.mover.tally().failures.iter().map(|(_, failure)| failure.clone()).collect()
    }
}

#[test]
fn moves_end_with_their_leaders_and_leave_changed_partitions_alone() {
    let mut model = Model::started();
    model.seen.partitions.remove(&model.planned[0].name);
    model.state(20).topic_id = Uuid(7);
    *model.state(21) = settled(vec![1]);
    assert_eq!(model.finish(true), [MoveFailure::Superseded]);
    assert_eq!((model.mover.tally().moved, model.mover.tally().vanished), (27, 2));
    for (number, planned) in model.planned.clone().into_iter().enumerate().skip(1) {
        assert_eq!(*model.state(number) == settled(planned.to), ![20, 21].contains(&number));
    }
}

#[test]
fn only_a_target_that_stays_down_ends_its_moves() {
    let mut model = Model::started();
    model.seen.up.remove(&NEW);
    (0..25).for_each(|_| model.step(false));
    model.seen.up.insert(NEW);
    assert_eq!(model.finish(true), []);

    let mut model = Model::started();
    model.seen.up.remove(&NEW);
    assert_eq!(model.finish(false), vec![MoveFailure::TargetDown(NEW); 30]);
    assert!(model.seen.partitions.values().all(|state| !state.replicas.contains(&NEW)));
}

#[test]
fn moves_that_copy_nothing_make_room_for_the_others() {
    let mut model = Model::started();
    model.stand_still(400, None);
    (1..4).for_each(|size| model.stand_still(290, Some(size)));
    assert_eq!(model.mover.moves_left(), 30, "slow or unmeasured moves go on");
    model.stand_still(30, Some(3));
    assert_eq!(model.finish(true), vec![MoveFailure::Stalled; 4]);
    assert_eq!(model.mover.tally().moved, 26);
    assert!(!model.state(0).replicas.contains(&NEW));
}

#[test]
fn a_new_replica_that_is_in_sync_does_not_hide_one_that_stands_still() {
    let name = PartitionName { topic: "t".into(), index: 0 };
    let state = ReplicaState { replicas: vec![1, 2, 3], adding: vec![2, 3], ..settled(vec![1, 2]) };
    let mut mover = Mover::new(Vec::new(), 1 << 20, Duration::from_secs(30));
    mover.adopt(Move::running(name.clone(), &state, 0), Monotonic::ZERO);
    let seen =
        Observation { partitions: [(name.clone(), state)].into(), up: (1..=3).collect(), ..Observation::default() };
    let cancelled_at = (0..400).find(|second| {
        let now = Monotonic::ZERO + Duration::from_secs(*second);
        let step = mover.advance(&seen, now);
        let mut sizes = ReplicaSizes::default();
        sizes.add(2, &[directory_with(&name, 1000 + *second as i64)]);
        sizes.add(3, &[directory_with(&name, 500)]);
        mover.on_measured(&sizes, now);
        step.reassign == [(name.clone(), None)]
    });
    assert_eq!(cancelled_at, Some(301));
}

#[test]
fn a_move_that_somebody_cancels_stops_the_plan() {
    let mut model = Model::started();
    *model.state(0) = settled(model.planned[0].from.clone());
    assert_eq!(model.finish(true), vec![MoveFailure::Cancelled; 27]);
}

#[test]
fn metadata_from_the_middle_of_a_move_blames_nobody_else() {
    let lagging = |may_lag: bool| {
        let mut model = Model::started();
        model.seen.may_lag = may_lag;
        assert!(model.mover.in_doubt(&model.seen).is_empty());
        model.state(0).adding.clear();
        model.state(0).removing.clear();
        let Move { name, to, .. } = model.planned[0].clone();
        assert_eq!(model.mover.in_doubt(&model.seen), [(name, to)].into());
        model
    };
    let mut model = lagging(true);
    (0..25).for_each(|_| model.step(true));
    *model.state(0) = settled(model.planned[0].to.clone());
    assert_eq!(model.finish(true), []);
    assert_eq!(lagging(true).finish(true), [MoveFailure::Unconfirmed]);
    assert_eq!(lagging(false).finish(true), [MoveFailure::Superseded], "a controller knows the truth");
}

#[test]
fn cancelling_drops_no_copy_that_a_partition_needs() {
    let mut model = Model::started();
    model.state(0).in_sync = vec![0, NEW];
    model.mover.cancel(model.now);
    assert!(model.finish(false).contains(&MoveFailure::StillRunning));
    assert!(model.state(0).is_moving() && !model.state(1).is_moving());
}

fn described(edits: &[ThrottleEdit]) -> Vec<String> {
    let mut lines = Vec::new();
    for resource in throttle_request(edits).resources {
        for config in resource.configs {
            let verb = ["set", "delete", "append", "subtract"][config.config_operation as usize];
            let side = config.name.split('.').next().unwrap();
            lines.push(format!("{} {side} {verb} {}", resource.resource_name, config.value.unwrap_or_default()));
        }
    }
    lines
}

#[test]
fn a_later_process_removes_only_the_throttles_of_its_kind() {
    let stored = |rates: [&str; 2], lists: [&str; 2]| {
        let values = |texts: [&str; 2]| texts.map(|text| (!text.is_empty()).then(|| text.to_owned()));
        StoredThrottles::from([
            (ThrottleHolder::Node(1), values(rates)),
            (ThrottleHolder::Topic("t".into()), values(lists)),
        ])
    };
    let name = PartitionName { topic: "t".into(), index: 0 };
    let planned = Move { name: name.clone(), topic_id: Uuid(1), bytes: 1, from: vec![1], to: vec![2] };
    let mut first = Throttler::new(Initiator::Command, 500);
    first.cover(&mut [planned].iter());
    let additions = first.additions(&stored(["7", ""], ["*", "0:2,005:2"]));
    assert_eq!(described(&additions), ["1 follower set 0500", "t follower append 00:2"]);

    let during = stored(["7", "0500"], ["*", "0:2,005:2,00:2"]);
    assert_eq!(first.additions(&during), []);
    assert_eq!(first.removals(&during, &|_| false), [], "the move is about to start");
    assert_eq!(first.additions(&stored(["7", "0900"], ["*", "00:2"])), [], "a newer command has set the rate");
    assert_eq!(Initiator::Command.marked_replicas(&during), [(name, vec![2])].into());
    let mut later = Throttler::new(Initiator::Command, 1);
    assert_eq!(later.removals(&during, &|_| true), []);
    assert_eq!(described(&later.removals(&during, &|_| false)), ["t follower subtract 00:2", "1 follower delete "]);
}

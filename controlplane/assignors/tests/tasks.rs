//! The task assignor of streams groups.

use base::{Random, SortedMap, SortedSet};
use pollux_assignors::{AssignedTasks, StreamsWorker, SubtopologyTasks, TaskId, assign_tasks};

fn subtopology(id: u64, tasks: u32) -> SubtopologyTasks {
    SubtopologyTasks { id: id.to_string().into(), tasks, is_stateful: true }
}

fn task(subtopology: u64, partition: i32) -> TaskId {
    TaskId { subtopology: subtopology.to_string().into(), partition }
}

fn worker(process: u64) -> StreamsWorker {
    StreamsWorker { process: process.to_string().into(), ..Default::default() }
}

/// Some of these tasks do not exist.
fn random_tasks(random: &mut Random) -> Vec<TaskId> {
    (0..random.below(6)).map(|_| task(random.below(4), random.below(12) as i32 - 1)).collect()
}

/// Assigns, checks the copies and the balance, and makes the result the previous assignment.
fn rebalance(subtopologies: &[SubtopologyTasks], members: &mut [StreamsWorker], replicas: u32) -> Vec<AssignedTasks> {
    let assignment = assign_tasks(subtopologies, members, replicas);
    for (member, tasks) in members.iter_mut().zip(assignment.clone()) {
        assert!(tasks.active.is_sorted() && tasks.standby.is_sorted());
        member.active = tasks.active;
        member.standby = tasks.standby;
    }
    let mut active = SortedSet::new();
    let mut homes: SortedMap<&TaskId, SortedSet<&str>> = SortedMap::new();
    for member in members.iter() {
        assert!(member.active.iter().all(|task| active.insert(task)), "a task has two owners");
        for task in member.active.iter().chain(&member.standby) {
            assert!(homes.entry(task).or_default().insert(&member.process), "a process has two copies");
        }
    }
    let processes = members.iter().map(|member| &member.process).collect::<SortedSet<_>>().len();
    for SubtopologyTasks { id, tasks, is_stateful } in subtopologies {
        for task in (0..*tasks as i32).map(|partition| TaskId { subtopology: id.clone(), partition }) {
            assert!(active.remove(&task));
            assert_eq!(homes[&task].len(), if *is_stateful { processes.min(replicas as usize + 1) } else { 1 });
        }
    }
    assert_eq!(homes.len() as u32, subtopologies.iter().map(|subtopology| subtopology.tasks).sum());
    let load = |member: &StreamsWorker| member.active.len() + member.standby.len();
    for heavy in members.iter() {
        for light in members.iter() {
            assert!(heavy.active.len() <= light.active.len() + 1);
            let could_move = |task| heavy.process == light.process || !homes[task].contains(light.process.as_str());
            assert!(load(heavy) <= load(light) + 1 || !heavy.standby.iter().any(could_move));
        }
    }
    assignment
}

#[test]
fn random_groups_get_balanced_and_sticky_assignments() {
    for seed in 0..60 {
        println!("seed {seed}");
        let random = &mut Random::from_seed(seed);
        let mut subtopologies = [0, 1, 2].map(|id| subtopology(id, random.below(20) as u32));
        subtopologies[1].is_stateful = false;
        let tasks: usize = subtopologies.iter().map(|subtopology| subtopology.tasks as usize).sum();
        let claimant =
            |process| StreamsWorker { active: random_tasks(random), standby: random_tasks(random), ..worker(process) };
        let mut members = Vec::from([0, 0, 1].map(claimant));
        rebalance(&subtopologies, &mut members, 1);
        for _ in 0..8 {
            if members.len() > 1 && random.chance(1, 3) {
                members.remove(random.below(members.len() as u64) as usize);
            } else {
                let task_offsets = random_tasks(random).into_iter().zip(-2..).collect();
                members.push(StreamsWorker { warmup: random_tasks(random), task_offsets, ..worker(random.below(5)) });
            }
            let replicas = [0, 1, 1, 2, u32::MAX][random.below(5) as usize];
            let before: Vec<_> = members.iter().map(|member| member.active.clone()).collect();
            let after = rebalance(&subtopologies, &mut members, replicas);
            assert_eq!(assign_tasks(&subtopologies, &members, replicas), after);

            let quota = tasks / members.len();
            let within_quota: usize = before.iter().map(|active| active.len().min(quota)).sum();
            let above_quota = before.iter().filter(|active| active.len() > quota).count();
            let kept =
                before.iter().zip(&after).flat_map(|(old, new)| old.iter().filter(|task| new.active.contains(task)));
            assert_eq!(kept.count(), within_quota + above_quota.min(tasks % members.len()));
        }
    }
}

#[test]
fn a_task_goes_to_the_member_with_the_freshest_state() {
    let mut members = vec![
        worker(0),
        StreamsWorker { task_offsets: vec![(task(0, 0), 5)], ..worker(1) },
        StreamsWorker { task_offsets: vec![(task(0, 0), 9)], ..worker(2) },
        StreamsWorker { standby: vec![task(0, 0)], ..worker(3) },
        StreamsWorker { active: vec![task(0, 0)], ..worker(4) },
    ];
    while let [.., second, first] = &assign_tasks(&[subtopology(0, 1)], &members, 1)[..] {
        assert_eq!(first.active, [task(0, 0)]);
        assert_eq!(second.standby, [task(0, 0)]);
        members.pop();
    }
    assert_eq!(members.len(), 1);
}

#[test]
fn a_task_that_must_move_stays_in_its_process() {
    let mut members = [worker(0), StreamsWorker { active: vec![task(0, 0), task(0, 1)], ..worker(1) }, worker(1)];
    assert_eq!(rebalance(&[subtopology(0, 3)], &mut members, 0)[2].active, [task(0, 1)]);
}

#[test]
fn few_tasks_spread_over_the_processes() {
    let assignment = rebalance(&[subtopology(0, 2)], &mut [0, 0, 1, 1].map(worker), 0);
    assert_eq!(assignment.iter().map(|tasks| tasks.active.len()).collect::<Vec<_>>(), [1, 0, 1, 0]);
}

#[test]
fn a_new_member_gets_tasks_of_each_subtopology() {
    let subtopologies = [subtopology(0, 2), subtopology(1, 2)];
    let mut members = [0, 1].map(worker);
    rebalance(&subtopologies, &mut members[..1], 0);
    assert_eq!(rebalance(&subtopologies, &mut members, 0)[1].active, [task(0, 1), task(1, 1)]);
}

#[test]
fn a_group_may_have_no_members_or_no_tasks() {
    assert_eq!(assign_tasks(&[subtopology(0, 2)], &[], 1), []);
    assert_eq!(assign_tasks(&[], &[worker(0)], 1), [AssignedTasks::default()]);
}

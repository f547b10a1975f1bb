//! Fetches with so many entries that they come in several parts, and partitions with very many waiting fetches.

use crate::common;

use base::*;
use common::*;
use handoff::*;
use pollux_partition::ReplicaRemoval;

const P: fn(u128) -> PartitionId = partition;

/// Sends one part of a fetch. All its entries wait at the ends of their partitions.
fn run(node: &mut Node, request_id: PendingRequestId, first: u32, entries: Vec<FetchEntry>) {
    let mut command = node.fetch_command(entries, true);
    command.request_id = request_id;
    for (at, entry) in command.entries.iter_mut().enumerate() {
        entry.index = EntryIndex(first + at as u32);
    }
    node.send(Command::Fetch(command));
    node.fetched(request_id);
}

fn told(node: &mut Node, request_id: PendingRequestId) -> Vec<u32> {
    node.wait(
        "news",
        |outcome| matches!(outcome, Outcome::FetchProgress { request_id: its, .. } if *its == request_id),
        |outcome| match outcome {
            Outcome::FetchProgress { entries, .. } => entries.into_iter().map(|news| news.index.0).collect(),
            other => panic!("{other:?}"),
        },
    )
}

#[test]
fn the_parts_of_a_fetch_wait_together() {
    let mut node = Node::new(64, 21);
    (1..=3).for_each(|number| node.lead(P(number), 0, &[]));
    let request_id = node.request_id();
    run(&mut node, request_id, 0, vec![entry(P(1), 0, 1000), entry(P(2), 0, 1000)]);
    run(&mut node, request_id, 2, vec![entry(P(3), 0, 1000)]);
    assert_eq!(node.partitions.waiting_fetches(), 1, "both parts are one fetch");
    node.produce(Acks::All, P(2), batch(1, 10)).expect("appended");
    assert_eq!(told(&mut node, request_id), [1]);
    node.produce(Acks::All, P(3), batch(1, 10)).expect("appended");
    node.turns(5);
    assert!(node.outcomes.is_empty(), "the client knows of enough bytes");
    node.send(Command::Cancel(request_id));
    run(&mut node, request_id, 0, vec![entry(P(1), 0, 1000)]);
    node.produce(Acks::All, P(2), batch(1, 10)).expect("appended");
    node.turns(5);
    assert!(node.outcomes.is_empty(), "it waits only for the first partition");
    node.produce(Acks::All, P(1), batch(1, 10)).expect("appended");
    assert_eq!(told(&mut node, request_id), [0]);
    node.send(Command::Cancel(request_id));
    assert_eq!(node.partitions.waiting_fetches(), 0);
}

#[test]
fn a_cancelled_fetch_with_very_many_entries_leaves_its_lists_in_several_turns() {
    const WAITERS: u32 = 2000;
    let mut node = Node::new(64, 22);
    (1..=4).for_each(|number| node.lead(P(number), 0, &[]));
    let (many, other) = (node.request_id(), node.request_id());
    for first in (0..WAITERS).step_by(50) {
        let entries = (first..first + 50).map(|at| entry(P(1 + u128::from(at) % 4), 0, 1000));
        run(&mut node, many, first, entries.collect());
    }
    run(&mut node, other, 0, vec![entry(P(2), 0, 1000)]);
    assert_eq!(node.partitions.waiting_fetches(), 2);
    node.send(Command::Cancel(many));
    assert_eq!(node.partitions.waiting_fetches(), 1);
    assert_eq!(node.partitions.next_deadline(), Some(Monotonic::ZERO), "some entries are still in lists");
    node.produce(Acks::All, P(1), batch(1, 10)).expect("appended");
    node.turns(2);
    assert!(node.outcomes.is_empty(), "the fetch is cancelled");
    let mut turns = 0;
    while node.partitions.next_deadline() == Some(Monotonic::ZERO) {
        node.turns(1);
        turns += 1;
        assert!(turns < 100, "they never leave");
    }
    // The other fetch is still in its list, and gets news once.
    node.produce(Acks::All, P(2), batch(1, 10)).expect("appended");
    assert_eq!(told(&mut node, other), [0]);
    node.send(Command::Cancel(other));
    node.produce(Acks::All, P(2), batch(1, 10)).expect("appended");
    node.turns(5);
    assert!(node.outcomes.is_empty());
}

/// Begins so many fetches that wait at the end of one partition.
fn readers(node: &mut Node, count: usize) -> Vec<PendingRequestId> {
    let request_ids: Vec<PendingRequestId> = (0..count).map(|_| node.request_id()).collect();
    for request_id in &request_ids {
        run(node, *request_id, 0, vec![entry(P(1), 0, 1000)]);
    }
    request_ids
}

fn news(outcomes: &[Outcome]) -> Vec<(PendingRequestId, bool)> {
    let of = |outcome: &Outcome| match outcome {
        Outcome::FetchProgress { request_id, entries } => Some((*request_id, entries[0].urgent)),
        _ => None,
    };
    outcomes.iter().filter_map(of).collect()
}

#[test]
fn very_many_fetches_of_one_partition_get_news_in_several_turns() {
    const READERS: usize = 1000;
    for urgently in [false, true] {
        let mut node = Node::new(64, 24);
        node.lead(P(1), 0, &[]);
        let request_ids = readers(&mut node, READERS);
        if urgently {
            node.partitions
                .remove(node.now, &mut node.store, ReplicaRemoval { partition: P(1), removed_at: 10 })
                .expect("removed");
        } else {
            node.produce_async(Acks::All, P(1), batch(1, 10));
        }
        let (mut heard, mut turns) = (std::collections::HashSet::new(), 0);
        while heard.len() < READERS {
            // Some fetches are cancelled before all have news.
            if let Some(gone) = request_ids.get(turns * 7).filter(|_| turns < 2) {
                heard.insert(*gone);
                node.send(Command::Cancel(*gone));
            }
            node.turn();
            let told = news(&std::mem::take(&mut node.outcomes));
            assert!(told.len() <= 2 * 256, "{} in one turn", told.len());
            assert!(told.iter().all(|(_, its)| *its == urgently));
            heard.extend(told.into_iter().map(|(request_id, _)| request_id));
            turns += 1;
            assert!(turns < 50, "{} heard", heard.len());
        }
        assert!(turns >= READERS / 512, "{turns} turns");
    }
}

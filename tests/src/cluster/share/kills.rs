//! Kills processes while consumers acknowledge. Each node leads one queue.

use super::ledger::{DELIVERED_AGAIN, DELIVERIES_MAX, NEVER_DELIVERED, NO_LETTER};
use super::workers::{CYCLE, RECORDS_PER_REQUEST, Workers};
use crate::applications::share::queue::{DELIVERY_LIMIT, LETTERS_TOPIC, LOCK_DURATION, Queue};
use crate::cluster::leaders;
use crate::node::ProcessesToKill;
use crate::raw::RawConnection;
use crate::transactional::insist;
use crate::{Result, wait};
use base::Random;
use base::SHARE_TOPIC;
use harness::cluster::{Cluster, KILLED, Product, RECOVERY, eventually};
use std::collections::BTreeMap;
use wire::messages::AlterShareGroupOffsetsRequest;
use wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};

const LOCK_MS: &str = "2000";
const BATCH: [&str; CYCLE as usize] = ["key"; CYCLE as usize];
const BATCHES_PER_ROUND: usize = 6;
/// A kill follows at most so many confirmations. Most of the round's acknowledgements are then still to come.
const CONFIRMATIONS_BEFORE_KILL: usize = BATCHES_PER_ROUND * BATCH.len() / RECORDS_PER_REQUEST / 3;

/// A queue with its consumers.
struct WorkedQueue {
    queue: Queue,
    workers: Workers,
    /// All records before this offset are settled.
    settled: i64,
}

impl WorkedQueue {
    /// Waits until each record has an accept or a dead letter.
    fn settle(&mut self) -> Result<()> {
        let settled = eventually(|| {
            let letters = self.queue.new_letters()?;
            let mut ledger = self.workers.ledger();
            letters.iter().for_each(|letter| ledger.letter(letter));
            ledger.ensure_settled(self.settled..self.queue.end())
        });
        let outcome = self.workers.ledger().ensure_no_finding().and(settled);
        outcome.map_err(|fault| format!("{}: {fault}", self.queue.place().topic))?;
        self.settled = self.queue.end();
        Ok(())
    }

    /// Waits until the stored start offset has passed all records so far. Kafka stores it only with a later write.
    fn pass_end(&mut self) -> Result<()> {
        let end = self.queue.end();
        eventually(|| match self.queue.progress()?.start_offset {
            start if start >= end => Ok(()),
            start => {
                self.queue.write(&["key"])?;
                Err(format!("{} stays at offset {start} of {end}", self.queue.place().topic).into())
            }
        })
    }

    /// Another leader loads the state.
    fn reload(&self, cluster: &mut Cluster) -> Result<()> {
        leaders::move_on(cluster, &self.queue.place().topic)
    }

    /// Sets the start offset of the empty group, and starts the consumers.
    fn restart_at(&mut self, cluster: &mut Cluster, start_offset: i64) -> Result<()> {
        let place = self.queue.place();
        let partitions = vec![AlterShareGroupOffsetsRequestPartition { start_offset, ..Default::default() }];
        let topic_name = place.topic.as_str().into();
        let topics = vec![AlterShareGroupOffsetsRequestTopic { topic_name, partitions, ..Default::default() }];
        let group_id = place.group.as_str().into();
        let mut raw = RawConnection::new(place.leader_address(leaders::OFFSETS_TOPIC)?);
        insist(&mut raw, 0, AlterShareGroupOffsetsRequest { group_id, topics, ..Default::default() })?;
        self.reload(cluster)?;
        self.workers.start(place)
    }

    /// Shows that the checks can fail. An operator skips records, turns dead letters off, and rewinds the group.
    fn prove_checks(&mut self, cluster: &mut Cluster) -> Result<()> {
        let expect = |words: &str, check: Result<()>| -> Result<()> {
            match check {
                Err(fault) if fault.to_string().contains(words) => Ok(()),
                other => Err(format!("the checks should find a record that {words}, and say {other:?}").into()),
            }
        };
        self.queue.configure(&[(LETTERS_TOPIC, "")])?;
        let skipped = self.queue.write(&BATCH)?;
        let worked = self.queue.write(&BATCH)?;
        self.restart_at(cluster, worked.start)?;
        self.pass_end()?;
        self.workers.stop()?;
        self.queue.new_letters()?.iter().for_each(|letter| self.workers.ledger().letter(letter));
        expect(NEVER_DELIVERED, self.workers.ledger().ensure_settled(skipped))?;
        let rejected = worked.clone().find(|offset| offset % CYCLE == 0).expect("a batch is a whole cycle");
        expect(NO_LETTER, self.workers.ledger().ensure_settled(rejected..worked.end))?;
        self.workers.ledger().ensure_no_finding()?;
        self.restart_at(cluster, rejected)?;
        eventually(|| expect(DELIVERED_AGAIN, self.workers.ledger().ensure_no_finding()))?;
        self.workers.stop()
    }
}

pub(super) struct Kills<'a> {
    cluster: &'a mut Cluster,
    /// In the order of the nodes that lead them.
    queues: Vec<WorkedQueue>,
    random: Random,
    /// The rounds in which an acknowledgement got no confirmation.
    disturbed_rounds: usize,
}

impl<'a> Kills<'a> {
    pub(super) fn begin(cluster: &'a mut Cluster, seed: u64) -> Result<Kills<'a>> {
        let mut queues = Vec::new();
        for id in 1..=cluster.members.len() as i32 {
            let queue = Queue::create(&cluster.addresses(), &format!("jobs-{id}"), "delete")?;
            queue.configure(&[(LOCK_DURATION, LOCK_MS), (DELIVERY_LIMIT, &DELIVERIES_MAX.to_string())])?;
            leaders::move_to(cluster, &queue.place().topic, id)?;
            let mut workers = Workers::default();
            workers.start(queue.place())?;
            queues.push(WorkedQueue { queue, workers, settled: 0 });
        }
        leaders::move_to(cluster, SHARE_TOPIC, 1)?;
        Ok(Kills { cluster, queues, random: Random::from_seed(seed), disturbed_rounds: 0 })
    }

    fn failed_requests(&self) -> usize {
        self.queues.iter().map(|one| one.workers.ledger().failed_requests()).sum()
    }

    /// Gives each queue a backlog, and waits until the consumers of one node are in the middle of theirs.
    fn begin_work(&mut self, id: i32) -> Result<()> {
        let mut held_ledgers = Vec::new();
        for WorkedQueue { queue, workers, .. } in &mut self.queues {
            held_ledgers.push(workers.ledger());
            (0..BATCHES_PER_ROUND).try_for_each(|_| queue.write(&BATCH).map(drop))?;
        }
        let at = id as usize - 1;
        let goal = held_ledgers[at].confirmed_requests() + self.random.below(CONFIRMATIONS_BEFORE_KILL as u64) as usize;
        drop(held_ledgers);
        let workers = &self.queues[at].workers;
        wait::until("confirmations", RECOVERY, || Ok((workers.ledger().confirmed_requests() > goal).then_some(())))
    }

    /// Every second kill hits the share coordinator. Returns the kind of the round.
    pub(super) fn kill_next(&mut self, number: usize) -> Result<String> {
        let coordinator = leaders::current(self.cluster, SHARE_TOPIC)?;
        let id = if number.is_multiple_of(2) { coordinator } else { leaders::successor(self.cluster, coordinator) };
        self.begin_work(id)?;
        let failed_before = self.failed_requests();
        let victim = self.cluster.member(id);
        let processes = match victim.product {
            Product::Pollux => KILLED[number % KILLED.len()],
            Product::Kafka => ProcessesToKill::Everything,
        };
        victim.kill_processes(processes)?;
        let role = if id == coordinator { "a leader and the share coordinator" } else { "a leader" };
        let kind = format!("kill of {processes:?} of {:?}, {role}", victim.product);
        // Half of the nodes stay down until all records are settled. The supervisor restarts a single process.
        if self.random.below(2) == 0 {
            victim.launch()?;
        }
        self.queues.iter_mut().try_for_each(WorkedQueue::settle).map_err(|fault| format!("after a {kind}: {fault}"))?;
        self.disturbed_rounds += usize::from(self.failed_requests() > failed_before);
        // The coordinator moves on when both roles have had each kind of kill.
        let is_turn_over = (number + 1).is_multiple_of(2 * KILLED.len());
        leaders::move_to(self.cluster, SHARE_TOPIC, if is_turn_over { id } else { coordinator })?;
        self.cluster.ensure_no_crash()?;
        Ok(kind)
    }

    pub(super) fn finish(mut self) -> Result<()> {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for one in &mut self.queues {
            one.reload(self.cluster)?;
            one.pass_end()?;
            one.settle()?;
            one.workers.stop()?;
            let ledger = one.workers.ledger();
            ledger.ensure_no_finding()?;
            ledger.counts().iter().for_each(|(what, count)| *counts.entry(what.clone()).or_default() += count);
        }
        println!("{} x record", self.queues.iter().map(|one| one.settled).sum::<i64>());
        counts.iter().for_each(|(what, count)| println!("{count} x {what}"));
        println!("{} x round in which an acknowledgement got no confirmation", self.disturbed_rounds);
        if self.disturbed_rounds == 0 {
            return Err("no kill has hit an acknowledgement".into());
        }
        self.queues[0].prove_checks(self.cluster)
    }
}

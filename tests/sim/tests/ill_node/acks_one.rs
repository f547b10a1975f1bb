//! A producer with acks=1 loses nothing in a short fault, and waits only briefly for a follower that cannot go on.

use super::clients::TOPIC;
use super::{SECOND, Ward};
use base::{Monotonic, NodeId, Offset, PartitionIndex};
use pollux_sim::cluster_parts::{Call, ClusterScenario, Fault, Outcome, Probe, Sight, World, append, true_wall};
use std::time::Duration;
use wire::{RequestKind, ResponseKind};
use workloads::Checked;

/// Like a real client, it stays with its leader until that refuses it.
#[derive(Default)]
struct Producer {
    leader: Option<NodeId>,
    offsets: Vec<i64>,
    refusals: usize,
    sent_at: Monotonic,
    longest_wait: Duration,
    is_done: bool,
}

impl Probe for Producer {
    fn pause(&self) -> Duration {
        Duration::from_millis(20)
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        self.leader = self.leader.or(sight.leader(TOPIC, 0));
        self.sent_at = sight.time;
        let mut request = append(TOPIC, 0, b"value", true_wall(sight.time));
        let RequestKind::Produce(body) = &mut request.body else { unreachable!() };
        body.acks = 1;
        Some(Call { timeout: 30 * SECOND, ..Call::new(self.leader.filter(|_| !self.is_done)?, None, request) })
    }

    fn on_outcome(&mut self, _: &Call, outcome: Outcome, sight: &mut Sight<'_>) -> Checked<()> {
        self.longest_wait = self.longest_wait.max(sight.time.since(self.sent_at));
        if let Outcome::Served(response) = outcome
            && let ResponseKind::Produce(response) = *response
        {
            self.offsets.push(response.responses[0].partition_responses[0].base_offset);
        } else {
            self.refusals += 1;
            self.leader = None;
        }
        Ok(())
    }
}

/// Hits the leader or a follower under load, and checks that no acknowledged record is lost.
fn produce_through(scenario: ClusterScenario, fault: Fault, hits_leader: bool, lasts: Duration) -> Checked<Producer> {
    let mut ward = Ward::start(scenario, 1)?;
    let producer = ward.world.add_probe(Producer::default());
    ward.world.run_for(SECOND)?;
    let state = ward.state(TOPIC, 0);
    let victim = *state.isr.iter().find(|node| (Some(**node) == state.leader) == hits_leader).unwrap();
    ward.hit(fault, victim, lasts)?;
    ward.world.run_for(lasts + SECOND)?;
    producer.borrow_mut().is_done = true;
    ward.world.run_until("the return of the node", World::is_healthy)?;
    ward.world.run_for(SECOND)?;

    let producer = producer.take();
    assert!(producer.offsets.len() > 50, "{fault:?}: {:?}", producer.offsets);
    assert!(
        producer.offsets.is_sorted_by(|one, next| one < next),
        "{fault:?} has cost records: {:?}",
        producer.offsets
    );
    let partition = ward.world.observer.metadata().find(TOPIC, PartitionIndex(0)).unwrap();
    let end = ward.world.observer.marks_of(partition, victim).unwrap().high_watermark;
    assert!(end > Offset(*producer.offsets.last().unwrap()), "{fault:?} has cost the last records");
    Ok(producer)
}

#[test]
fn a_short_fault_of_the_leader_costs_no_acknowledged_record() -> Checked<()> {
    use Fault::*;
    for fault in [MachinePaused, DataPlanePaused, Isolated, FollowersBlocked, DriveHangs, NodeKilled] {
        produce_through(ClusterScenario::plain(), fault, true, 4 * SECOND)?;
    }
    Ok(())
}

#[test]
fn a_follower_that_the_isr_needs_costs_a_short_wait_and_no_refusal() -> Checked<()> {
    for (fault, wait_max) in [(Fault::MachinePaused, 2), (Fault::DriveHangs, 2), (Fault::ReplicationCut, 5)] {
        let mut scenario = ClusterScenario::plain();
        // The controller stays out of the fault.
        scenario.voters = vec![NodeId(4)];
        scenario.settings.push("min.insync.replicas=3".to_owned());
        let producer = produce_through(scenario, fault, false, 6 * SECOND)?;
        println!("{fault:?}: {:.2?}", producer.longest_wait);
        assert_eq!(producer.refusals, 0, "{fault:?}");
        assert!(producer.longest_wait <= wait_max * SECOND, "{fault:?}: {:?}", producer.longest_wait);
    }
    Ok(())
}

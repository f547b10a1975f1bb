//! A producer with acks=1 that looks into the nodes. With early steps, each member of the ISR may take over after a short
//! fault. So it must have each acknowledged record, also if it joins later (dataplane/REPLICATION.md#acks1).

use crate::multi_node::probe::{Call, Outcome, Probe, Sight, Steered};
use crate::multi_node::{World, true_wall};
use base::{LeaderEpoch, Monotonic, Offset, PartitionId, PartitionIndex};
use sasl::SaslClient;
use std::time::Duration;
use wire::ResponseKind;
use workloads::Checked;
use workloads::records::{Log, RecordTopic, SharedLedger, leader_append};

pub const CHECKED: &str = "batches with acks=1 that the whole ISR had";
const LOG: Log = Log { topic: RecordTopic::Kept, index: 0 };
const PAUSE: Duration = Duration::from_millis(200);
/// A leader gives a follower up after 4 s and a session timeout. Its clock may run fast.
const WAIT_MIN: Duration = Duration::from_millis(3500);

#[derive(Clone, Copy)]
struct Sent {
    at: Monotonic,
    partition: PartitionId,
    epoch: LeaderEpoch,
}

pub struct AcksOneProducer {
    ledger: SharedLedger,
    login: Option<SaslClient>,
    session_timeout: Duration,
    sent: Option<Sent>,
    /// The last acknowledged batch, and its end.
    acknowledged: Option<(Sent, Offset)>,
    /// When that batch was sent.
    quiet_since: Monotonic,
    /// Up to this epoch, the leader may have given up waiting for a follower.
    excused_epoch: Option<LeaderEpoch>,
}

impl AcksOneProducer {
    pub fn start(world: &mut World) -> Steered<AcksOneProducer> {
        world.add_probe(AcksOneProducer {
            ledger: world.records.clone(),
            login: world.scenario.security.operator_login(),
            session_timeout: world.scenario.session_timeout,
            sent: None,
            acknowledged: None,
            quiet_since: world.time(),
            excused_epoch: None,
        })
    }

    /// Returns whether the rule applies: the leader epoch of the last acknowledged batch still lasts.
    fn check(&self, sight: &Sight<'_>) -> Checked<bool> {
        let Some((Sent { partition, epoch, .. }, end)) = self.acknowledged else { return Ok(false) };
        let observer = &*sight.observer;
        let state = observer.metadata().newest_state(partition);
        let Some(state) = state.filter(|state| state.leader_epoch == epoch && self.excused_epoch < Some(epoch)) else {
            return Ok(false);
        };
        // The answer to an AlterPartition may be newer than the state.
        for &node in state.isr.iter().filter(|node| observer.metadata().electable(partition).contains(node)) {
            let has_batch = observer.marks_of(partition, node).is_some_and(|marks| marks.durable_end >= end);
            if !has_batch && !observer.may_lack_records(partition, node) {
                let what =
                    format!("node {node} is in sync, but lacks the batch before {end} that acks=1 has confirmed");
                return Err(observer.violation(partition, &what));
            }
        }
        Ok(true)
    }
}

impl Probe for AcksOneProducer {
    fn pause(&self) -> Duration {
        PAUSE
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        let metadata = sight.observer.metadata();
        let partition = metadata.find(LOG.topic.name(), PartitionIndex(LOG.index))?;
        let state = metadata.newest_state(partition)?;
        self.sent = Some(Sent { at: sight.time, partition, epoch: state.leader_epoch });
        Some(Call::new(state.leader?, self.login.clone(), leader_append(LOG, 1, true_wall(sight.time), &self.ledger)))
    }

    fn on_outcome(&mut self, _: &Call, outcome: Outcome, sight: &mut Sight<'_>) -> Checked<()> {
        let Outcome::Served(response) = outcome else { return self.check(sight).map(drop) };
        let ResponseKind::Produce(response) = *response else { unreachable!("the producer has sent a batch") };
        let sent = self.sent.expect("a call comes first");
        // A batch that waits holds up all later ones. So a long wait shows as a long time without an answer.
        if sight.time.since(std::mem::replace(&mut self.quiet_since, sent.at)) >= WAIT_MIN + self.session_timeout {
            self.excused_epoch = sight.observer.metadata().newest_state(sent.partition).map(|state| state.leader_epoch);
        }
        self.acknowledged = Some((sent, Offset(response.responses[0].partition_responses[0].base_offset + 1)));
        let applies = self.check(sight)?;
        sight.observer.situations().count_if(applies, CHECKED);
        Ok(())
    }
}

//! The exact variant of the workload, for faults that are aimed at acknowledgements. Records come in backlogs. No record
//! gets both an accept and a reject, and no consumer keeps a record beyond its session. So the checks need fewer excuses.

use super::checks::{Drain, NO_DEAD_LETTER, SharedLedger, audit_leaders};
use super::clients::Producer;
use super::terms::{DEAD_LETTER_PATIENCE, DEAD_LETTER_TOPIC, PARTITIONS, TOPIC};
use crate::share::scenario::Removal;
use crate::tools::LogAudit;
use crate::{Checked, Participant, Violation};
use base::{NodeId, Random};

/// A backlog has at least so many records in each partition.
const BACKLOG_RECORDS: i64 = 120;

/// With this, a campaign feeds the consumers and checks their work.
pub struct ExactQueues {
    pub(super) ledger: SharedLedger,
}

impl ExactQueues {
    /// Held consumers send only heartbeats.
    pub fn hold_consumers(&self, are_held: bool) {
        self.ledger.lock().are_consumers_held = are_held;
    }

    /// The offset after the last record of each partition.
    pub fn ends(&self) -> [i64; PARTITIONS as usize] {
        std::array::from_fn(|partition| self.ledger.lock().records.known_end(partition as i32))
    }

    /// All earlier records must be finished. From now on, the stored start offsets have to pass them.
    pub fn backlog(&self, random: Random) -> Participant {
        let ends = self.ends();
        self.ledger.lock().least_starts = ends;
        let producer = Producer::new(Removal::Nothing, self.ledger.clone(), random);
        Participant::new("the producer of a backlog", producer.up_to(ends.map(|end| end + BACKLOG_RECORDS)))
    }

    /// How often a node has confirmed the acknowledgements of a partition.
    pub fn confirmations(&self, node: NodeId) -> u64 {
        self.ledger.lock().confirmations.get(&node).copied().unwrap_or_default()
    }

    /// How often acknowledgements have got no confirmation. An expired lock needs no fault, and does not count.
    pub fn failed_acknowledgements(&self) -> u64 {
        self.ledger.lock().failed_acknowledgements
    }

    /// Clients that wait until each record has an accept or a dead letter.
    pub fn settlement(&self) -> [Participant; 2] {
        self.audit_with(|verdict| verdict)
    }

    /// Clients that wait until the audit finds a violation with these words.
    pub fn objection(&self, words: &'static str) -> [Participant; 2] {
        self.audit_with(move |verdict| match verdict {
            Err(Violation(found)) if found.contains(words) => Ok(()),
            other => Err(Violation(format!("the audit should find a record that {words}, and says {other:?}"))),
        })
    }

    fn audit_with(&self, judge: impl Fn(Checked<()>) -> Checked<()> + Send + 'static) -> [Participant; 2] {
        let ledger = self.ledger.clone();
        let audit = LogAudit::new(vec![TOPIC, DEAD_LETTER_TOPIC], move |logs, _| {
            let ledger = &mut *ledger.lock();
            // Only the workload's last audit counts the records.
            let situations = std::mem::take(&mut ledger.situations);
            let verdict = audit_leaders(ledger, Removal::Nothing, logs);
            ledger.situations = situations;
            judge(verdict)
        });
        [
            Participant::new("the delivery of a backlog", Drain::new(self.ledger.clone())),
            Participant::new("the audit of a backlog", audit.with_patience(DEAD_LETTER_PATIENCE, NO_DEAD_LETTER)),
        ]
    }
}

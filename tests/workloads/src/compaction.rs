//! Compaction with tombstones. A producer writes each key once, and soon afterwards its tombstone. A replica that misses
//! a tombstone keeps that key for ever.

use crate::dialect::Dialect;
use crate::requests::{ACKS_ALL, produce_to, topic_creation_with};
use crate::tools::LogAudit;
use crate::vocabulary::fork;
use crate::{
    Checked, ClientAction, ClientProgress, Excuse, History, ModelClient, Operator, Pace, Participant, Shared,
    Violation, Workload, WorkloadSite, all_succeed, error_codes,
};
use base::{Random, SortedSet};
use batch::{BatchBuilder, Batches};
use std::time::Duration;
use wire::{ErrorCode, ResponseKind};

/// The topic. It has one partition.
pub const FLEETING: &str = "fleeting";
/// Its `delete.retention.ms`.
pub const TOMBSTONE_TIME: Duration = Duration::from_secs(2);
const OUTLIVES_TOMBSTONE: &str = "outlives its tombstone";
/// A key lives for so many batches.
const LIFE: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_millis(800);

pub struct CompactionWorkload {
    site: WorkloadSite,
    keys: Shared<Keys>,
    random: Random,
}

impl CompactionWorkload {
    pub fn new(site: &WorkloadSite, random: Random) -> CompactionWorkload {
        let keys = Shared::new(Keys { next: LIFE, unanswered: SortedSet::new() });
        CompactionWorkload { site: site.clone(), keys, random }
    }
}

impl Workload for CompactionWorkload {
    fn name(&self) -> &'static str {
        "compaction"
    }

    fn broker_settings(&self) -> Vec<String> {
        vec!["log.cleaner.backoff.ms=500".to_owned()]
    }

    fn setup(&mut self) -> Vec<Participant> {
        let settings = [
            ("cleanup.policy", "compact"),
            ("segment.ms", "500"),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("delete.retention.ms", &TOMBSTONE_TIME.as_millis().to_string()),
        ];
        let operator = Operator::without_pauses(vec![topic_creation_with(FLEETING, 1, &settings)]);
        vec![Participant::new("the setup of compaction", operator)]
    }

    fn clients(&mut self) -> Vec<Participant> {
        let random = &mut self.random;
        let eraser = Eraser { pace: Pace::new(PAUSE_MAX, fork(random)), keys: self.keys.clone(), has_failed: false };
        let moves = Vec::from_iter(self.site.some_move(FLEETING, 1, random));
        vec![
            Participant::new("the producer of tombstones", eraser).speaking(Dialect::some(random)),
            Participant::new(
                "the operator of compaction",
                Operator::spreading(moves, self.site.time_with_faults / 2, random),
            ),
        ]
    }

    fn audit(&mut self) -> Vec<Participant> {
        let keys = self.keys.clone();
        let audit =
            LogAudit::new(vec![FLEETING], move |logs, history| keys.lock().audit(live_keys(&logs[0].batches), history));
        // A slow reader may see a key, and reach the place of its tombstone after the cleaner.
        vec![Participant::new("the audit of compaction", audit.with_patience(TOMBSTONE_TIME, OUTLIVES_TOMBSTONE))]
    }
}

struct Keys {
    /// The batches of all earlier keys are acknowledged.
    next: u32,
    /// An attempt to write each of these has got no response.
    unanswered: SortedSet<u32>,
}

impl Keys {
    fn audit(&self, mut live: SortedSet<Vec<u8>>, history: &mut History) -> Checked<()> {
        for key in LIFE..self.next {
            let is_alive = live.remove(&key.to_be_bytes()[..]);
            let is_deleted = key + LIFE < self.next;
            match (is_alive, is_deleted) {
                (true, true) if self.unanswered.contains(&key) => history.excuse(Excuse::REVIVED_KEY),
                (true, true) => return Err(Violation(format!("the key {key} of {FLEETING} {OUTLIVES_TOMBSTONE}"))),
                (false, false) => return Err(Violation(format!("the key {key} of {FLEETING} is lost"))),
                _ => history.count("keys audited after compaction"),
            }
        }
        live.first().map_or(Ok(()), |key| Err(Violation(format!("nobody has written the key {key:?} of {FLEETING}"))))
    }
}

/// The keys whose last record in these batches is no tombstone.
pub fn live_keys(log: &[u8]) -> SortedSet<Vec<u8>> {
    let mut keys = SortedSet::new();
    for batch in Batches::new(log).map_while(Result::ok) {
        for record in batch.records().into_iter().flatten().flatten() {
            let key = record.key.unwrap_or_default();
            if record.value.is_some() {
                keys.insert(key.to_vec());
            } else {
                keys.remove(key);
            }
        }
    }
    keys
}

#[derive(Debug)]
struct Eraser {
    pace: Pace,
    keys: Shared<Keys>,
    has_failed: bool,
}

impl ModelClient for Eraser {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        if history.is_ending() && !self.has_failed {
            return ClientAction::Done;
        }
        self.pace.pause().unwrap_or_else(|| {
            let key = self.keys.lock().next;
            let mut builder = BatchBuilder::new();
            builder.append(history.now().wall, Some(&key.to_be_bytes()), Some(b"alive"), &[]);
            builder.append(history.now().wall, Some(&(key - LIFE).to_be_bytes()), None, &[]);
            ClientAction::Send(vec![produce_to(FLEETING, 0, ACKS_ALL, builder.build().into())])
        })
    }

    fn on_responses(&mut self, responses: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        let keys = &mut *self.keys.lock();
        let unanswered = ErrorCode::NetworkException.code();
        let code = responses.first().map_or(unanswered, |response| error_codes(response)[0]);
        keys.unanswered.extend((code == unanswered).then_some(keys.next));
        self.has_failed = !all_succeed("Produce with a tombstone", [code])?;
        if self.has_failed {
            return Ok(ClientProgress::Retry);
        }
        keys.next += 1;
        Ok(ClientProgress::Made)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_keys_and_unanswered_ones_may_live() {
        let keys = Keys { next: 9, unanswered: [4].into() };
        let accepts = |live: &[u32]| {
            keys.audit(live.iter().map(|key| key.to_be_bytes().into()).collect(), &mut History::default()).is_ok()
        };
        assert!(accepts(&[6, 7, 8]) && accepts(&[4, 6, 7, 8]));
        assert!(!accepts(&[7, 8]) && !accepts(&[5, 6, 7, 8]) && !accepts(&[6, 7, 8, 9]));
    }
}

//! The records that a consumer has got from one broker, and what it decides about them.

use crate::share::terms::Verdict;
use base::{Random, SortedMap};

/// No consumer can process a record whose offset is a multiple of this number, so it reaches its limit.
const POISON_INTERVAL: i64 = 61;
/// The exact verdicts repeat after so many offsets.
const EXACT_CYCLE: i64 = 20;
const EXACT_VERDICTS_MAX: usize = 3;

/// For each partition, offsets in ascending order with their verdicts.
pub type Verdicts = SortedMap<i32, Vec<(i64, Verdict)>>;

#[derive(Clone, Copy)]
enum Decision {
    Say(Verdict),
    /// The consumer keeps the record, and decides again for its next request.
    Postpone,
    /// The consumer never acknowledges the record, so its lock expires.
    Forget,
}

/// For each partition and acquired offset, whether the response had a record there.
#[derive(Debug, Default)]
pub struct Hand(SortedMap<(i32, i64), bool>);

impl Hand {
    pub fn insert(&mut self, partition: i32, offset: i64, has_record: bool) {
        self.0.insert((partition, offset), has_record);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    pub fn accept_all(&mut self) -> Verdicts {
        self.decide(|_| Decision::Say(Verdict::Accept))
    }

    /// Picks a random decision for each record. Neighbouring records often get the same one.
    pub fn judge(&mut self, can_renew: bool, random: &mut Random) -> Verdicts {
        let varies = random.chance(2, 3);
        let mut decision = some_decision(can_renew, random);
        self.decide(|offset| {
            if varies && random.chance(1, 3) {
                decision = some_decision(can_renew, random);
            }
            if offset % POISON_INTERVAL == 0 { Decision::Say(Verdict::Release) } else { decision }
        })
    }

    /// Of 20 records, two are rejected, two are released at random, and one is released until its limit.
    pub fn judge_exactly(&mut self, random: &mut Random) -> Verdicts {
        let mut later = self.0.len();
        self.decide(|offset| {
            later -= 1;
            match offset % EXACT_CYCLE {
                // The last records go first, so that the start offset does not cover a state that the broker has lost.
                _ if later >= EXACT_VERDICTS_MAX => Decision::Postpone,
                0 | 11 => Decision::Say(Verdict::Reject),
                4 | 15 if random.chance(1, 2) => Decision::Say(Verdict::Release),
                7 => Decision::Say(Verdict::Release),
                _ => Decision::Say(Verdict::Accept),
            }
        })
    }

    fn decide(&mut self, mut decision_for: impl FnMut(i64) -> Decision) -> Verdicts {
        let mut verdicts = Verdicts::new();
        self.0.retain(|&(partition, offset), has_record| {
            let decision = if *has_record { decision_for(offset) } else { Decision::Say(Verdict::Gap) };
            if let Decision::Say(verdict) = decision {
                verdicts.entry(partition).or_default().push((offset, verdict));
            }
            matches!(decision, Decision::Postpone | Decision::Say(Verdict::Renew))
        });
        verdicts
    }
}

fn some_decision(can_renew: bool, random: &mut Random) -> Decision {
    match random.below(16) {
        0 => Decision::Forget,
        1 => Decision::Postpone,
        2 if can_renew => Decision::Say(Verdict::Renew),
        3 | 4 => Decision::Say(Verdict::Release),
        5 | 6 => Decision::Say(Verdict::Reject),
        _ => Decision::Say(Verdict::Accept),
    }
}

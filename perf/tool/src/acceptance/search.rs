//! Chooses the rate of each step: it doubles the rate until a step misses the goal, and then bisects.

/// If the first rate misses the goal, the search halves it at most so often.
const HALVINGS_MAX: u32 = 4;

/// Rates are records per second.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    Search {
        start: u64,
        most: u64,
        refinements: u32,
    },
    /// These rates, whatever their results are.
    Listed(Vec<u64>),
}

#[derive(Debug)]
pub(super) struct Search {
    plan: Plan,
    /// A rate counts as missed after so many steps.
    attempts_max: u32,
    failed_attempts: u32,
    /// The rates whose result is known.
    decided: usize,
    highest_kept: Option<u64>,
    lowest_missed: Option<u64>,
    refined: u32,
}

impl Search {
    pub fn new(plan: Plan, attempts_max: u32) -> Search {
        Search {
            plan,
            attempts_max,
            failed_attempts: 0,
            decided: 0,
            highest_kept: None,
            lowest_missed: None,
            refined: 0,
        }
    }

    /// The rate of the next step. `None` when the search is complete.
    pub fn rate(&self) -> Option<u64> {
        let (start, most, refinements) = match &self.plan {
            Plan::Listed(rates) => return rates.get(self.decided).copied(),
            Plan::Search { start, most, refinements } => (*start, *most, *refinements),
        };
        match (self.highest_kept, self.lowest_missed) {
            (None, None) => Some(start),
            (Some(kept), None) => (kept < most).then_some((kept * 2).min(most)),
            (None, Some(missed)) => Some(missed / 2).filter(|rate| *rate >= (start >> HALVINGS_MAX).max(1)),
            (Some(kept), Some(missed)) => {
                Some(kept.midpoint(missed)).filter(|rate| *rate > kept && self.refined < refinements)
            }
        }
    }

    /// Takes the result of a step at `rate()`.
    pub fn note(&mut self, has_kept_goal: bool) {
        let rate = self.rate().expect("a step has run");
        if !has_kept_goal && self.failed_attempts + 1 < self.attempts_max {
            self.failed_attempts += 1;
            return;
        }
        self.failed_attempts = 0;
        self.decided += 1;
        self.refined += u32::from(self.highest_kept.is_some() && self.lowest_missed.is_some());
        if has_kept_goal {
            self.highest_kept = Some(rate);
        } else {
            self.lowest_missed = Some(rate);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAN: Plan = Plan::Search { start: 1000, most: 100_000, refinements: 3 };

    fn rates(plan: Plan, attempts: u32, mut keeps: impl FnMut(u64) -> bool) -> Vec<u64> {
        let mut search = Search::new(plan, attempts);
        std::iter::from_fn(|| search.rate().inspect(|rate| search.note(keeps(*rate)))).take(100).collect()
    }

    #[test]
    fn the_rate_doubles_and_then_closes_in_on_the_limit() {
        assert_eq!(rates(PLAN, 1, |rate| rate <= 5600), [1000, 2000, 4000, 8000, 6000, 5000, 5500]);
        for limit in (100..100_000).step_by(317) {
            let found = rates(PLAN, 1, |rate| rate <= limit).into_iter().filter(|rate| *rate <= limit).max().unwrap();
            assert!(found * 9 >= limit * 8 - 16, "{found} is more than an eighth below {limit}");
        }
    }

    #[test]
    fn the_search_ends_at_both_ends() {
        assert_eq!(rates(PLAN, 1, |_| true)[5..], [32_000, 64_000, 100_000]);
        assert_eq!(rates(PLAN, 1, |_| false), [1000, 500, 250, 125, 62]);
        let tiny = Plan::Search { start: 2, most: 9, refinements: 9 };
        assert_eq!(rates(tiny.clone(), 1, |_| false), [2, 1]);
        assert_eq!(rates(tiny, 1, |rate| rate <= 2), [2, 4, 3]);
    }

    #[test]
    fn a_further_attempt_gets_past_one_disturbed_step() {
        let mut steps = 0;
        let found = rates(Plan::Search { start: 10, most: 100, refinements: 1 }, 2, |rate| {
            steps += 1;
            steps != 2 && rate < 40
        });
        assert_eq!(found, [10, 20, 20, 40, 40, 30]);
    }

    #[test]
    fn listed_rates_all_run() {
        assert_eq!(rates(Plan::Listed(vec![30, 10, 20]), 1, |rate| rate < 15), [30, 10, 20]);
    }
}

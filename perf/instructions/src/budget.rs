//! The budget file: what each case may cost, by the names of its costs.

use crate::costs::{ALL, Cost, Costs, is_stage, names};
use base::SortedMap;
use std::fmt::Write;

/// A cost may exceed its budget by this share.
const TOLERANCE: f64 = 0.1;
/// Small stages vary by more than that. What is less than this share of all instructions of a case is no excess, and
/// less than this number of allocations or system calls neither.
const NOISE: f64 = 0.01;
const NOISE_CALLS: f64 = 0.2;
/// Scales `NOISE_CALLS` up for a case of many requests: about two calls for a MB, which takes a million instructions.
const NOISE_CALLS_PER_INSTRUCTION: f64 = 2e-6;
/// For large batches, the loop sleeps while the device works. How often it is woken depends on the device, and changes
/// the number of system calls for each MB by up to this share.
const NOISE_OF_MANY_CALLS: f64 = 0.3;
/// The largest number of extra runs for a case that exceeds its budget.
const REPEATS_MAX: usize = 2;

/// The key of a limit is this text and the name of a cost, or `all`.
const LIMIT: &str = "limit of ";

const HEADER: &str = "\
# What one request, batch or MB may cost in the data plane. `.ci/run budget` fails when something takes 10 % more.
# tests/README.md#measuring explains the cases. If a change is worth its cost, `instructions --update` writes this file again.
# A limit has no tolerance, and an update keeps it. Examples: \"limit of all\" = 5000, \"limit of memory allocations\" = 0.
";

#[derive(Debug, Default, PartialEq)]
pub struct Budget {
    cases: SortedMap<String, SortedMap<String, f64>>,
}

impl Budget {
    pub fn parse(text: &str) -> harness::Result<Budget> {
        let budget = Budget { cases: toml::from_str(text)? };
        let mut limits = budget.cases.values().flat_map(SortedMap::keys).filter(|key| key.starts_with("limit"));
        match limits.find(|key| !limit_keys().any(|known| known == **key)) {
            Some(key) => Err(format!("`{key}` is no limit: write `{LIMIT}{ALL}`, or the name of a cost").into()),
            None => Ok(budget),
        }
    }

    /// Takes over what was measured. Other cases keep their budget, and all keep their limits.
    pub fn update(&mut self, measured: &[Costs]) {
        for costs in measured {
            let figures = costs.lines.iter().map(|cost| (cost.name.to_owned(), rounded(cost.name, cost.amount)));
            let budgets = self.cases.entry(costs.case.clone()).or_default();
            budgets.retain(|key, _| key.starts_with(LIMIT));
            budgets.extend(figures);
        }
    }

    /// The text of the file, with the costs in the order in which they are printed.
    pub fn text(&self) -> String {
        let mut text = HEADER.to_owned();
        for (case, budgets) in &self.cases {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "\n[\"{case}\"]");
            let keys = names().map(str::to_owned).chain(limit_keys());
            for (key, budget) in keys.filter_map(|key| budgets.get_key_value(&key)) {
                let _ = writeln!(text, "\"{key}\" = {budget}");
            }
        }
        text
    }

    /// The budget of a cost. `None` if the file does not name it.
    pub fn of(&self, case: &str, cost: &str) -> Option<f64> {
        self.cases.get(case)?.get(cost).copied()
    }

    /// One sentence for each cost that exceeds its budget or its limit, or has no budget.
    pub fn excesses(&self, measured: &Costs) -> Vec<String> {
        let case = &measured.case;
        let excess = |cost: &Cost| {
            let (name, amount) = (cost.name, rounded(cost.name, cost.amount));
            let Some(budget) = self.of(case, name) else {
                return Some(format!("In the case `{case}`, `{name}` has no budget."));
            };
            let unit = if is_stage(name) { " instructions" } else { "" };
            let exceeds = self.is_more(case, name, amount, budget);
            exceeds.then(|| format!("In the case `{case}`, `{name}` takes {amount}{unit}, and its budget is {budget}."))
        };
        measured.lines.iter().filter_map(excess).chain(self.broken_limits(measured)).collect()
    }

    fn broken_limits(&self, measured: &Costs) -> impl Iterator<Item = String> {
        let case = &measured.case;
        let amounts = measured.lines.iter().map(|cost| (cost.name, cost.amount)).chain([(ALL, measured.total())]);
        amounts.filter_map(move |(name, amount)| {
            let limit = self.of(case, &format!("{LIMIT}{name}")).filter(|limit| amount > *limit)?;
            Some(format!("In the case `{case}`, `{name}` takes {amount:.4}, and its limit is {limit}."))
        })
    }

    /// Measures the cases that exceed their budget again, and returns the lowest costs of all runs. A stall of the
    /// machine raises the costs of one run only. More expensive code raises them in every run.
    pub fn confirm(
        &self,
        mut measured: Vec<Costs>,
        mut measure: impl FnMut(&[&str]) -> harness::Result<Vec<Costs>>,
    ) -> harness::Result<Vec<Costs>> {
        for _ in 0..REPEATS_MAX {
            let exceeding = measured.iter().filter(|costs| !self.excesses(costs).is_empty());
            let cases: Vec<&str> = exceeding.map(|costs| &*costs.case).collect();
            if cases.is_empty() {
                break;
            }
            measured.iter().flat_map(|costs| self.excesses(costs)).for_each(|excess| println!("{excess}"));
            for again in measure(&cases)? {
                let at = measured.iter().position(|costs| costs.case == again.case).expect("the case was asked for");
                let lowest = measured.remove(at).lowest(again);
                measured.insert(at, lowest);
            }
        }
        Ok(measured)
    }

    /// Whether some cost is so far below its budget that it could grow unnoticed.
    pub fn is_generous(&self, measured: &Costs) -> bool {
        let case = &measured.case;
        let is_low = |cost: &Cost| {
            self.of(case, cost.name).is_some_and(|budget| self.is_more(case, cost.name, budget, cost.amount))
        };
        measured.lines.iter().any(is_low)
    }

    /// Whether `one` is more than `other` by more than the tolerance and the noise.
    fn is_more(&self, case: &str, name: &str, one: f64, other: f64) -> bool {
        let all: f64 = names().filter(|name| is_stage(name)).filter_map(|name| self.of(case, name)).sum();
        let calls = NOISE_CALLS.max(all * NOISE_CALLS_PER_INSTRUCTION);
        let noise = if is_stage(name) { all * NOISE } else { calls.max((other - 10.0) * NOISE_OF_MANY_CALLS) };
        one > other * (1.0 + TOLERANCE) && one > other + noise
    }
}

fn limit_keys() -> impl Iterator<Item = String> {
    [ALL].into_iter().chain(names()).map(|name| format!("{LIMIT}{name}"))
}

/// Whole instructions, and tenths of calls.
fn rounded(name: &str, amount: f64) -> f64 {
    if is_stage(name) { amount.round() } else { (amount * 10.0).round() / 10.0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::costs::{ALLOCATIONS, SYSTEM_CALLS};
    use crate::stages::{OTHER, STAGES};

    fn costs(case: &str, amounts: &[(&'static str, f64)]) -> Costs {
        let cost = |(name, amount): &(&'static str, f64)| Cost { name, amount: *amount, functions: Vec::new() };
        Costs { case: case.to_owned(), lines: amounts.iter().map(cost).collect(), ranking: None }
    }

    #[test]
    fn a_tenth_more_is_allowed() {
        let first = STAGES[0].name;
        let mut budget = Budget::default();
        budget.update(&[costs("alone", &[(first, 10_000.0), (OTHER, 20.0), (ALLOCATIONS, 0.0), (SYSTEM_CALLS, 4.0)])]);
        let exceeded = |amounts: &[(&'static str, f64)]| budget.excesses(&costs("alone", amounts)).len();
        assert_eq!(exceeded(&[(first, 10_990.0), (OTHER, 110.0), (ALLOCATIONS, 0.1), (SYSTEM_CALLS, 4.4)]), 0);
        assert_eq!(exceeded(&[(first, 11_010.0), (OTHER, 130.0), (ALLOCATIONS, 0.3), (SYSTEM_CALLS, 4.5)]), 4);
        budget.update(&[costs("large", &[(first, 1e6), (ALLOCATIONS, 0.0), (SYSTEM_CALLS, 60.0)])]);
        assert_eq!([1.9, 2.1].map(|count| budget.excesses(&costs("large", &[(ALLOCATIONS, count)])).len()), [0, 1]);
        let calls = [75.0, 76.0].map(|calls| budget.excesses(&costs("large", &[(SYSTEM_CALLS, calls)])).len());
        assert_eq!(calls, [0, 1]);
        assert!(!budget.is_generous(&costs("alone", &[(first, 9_200.0), (SYSTEM_CALLS, 3.7)])));
        assert!(budget.is_generous(&costs("alone", &[(first, 9_000.0)])));
        let sentence = &budget.excesses(&costs("alone", &[(first, 12_345.0)]))[0];
        assert!(sentence.contains("12345 instructions") && sentence.contains("10000"), "{sentence}");
    }

    #[test]
    fn a_limit_has_no_tolerance_and_survives_an_update() {
        let first = STAGES[0].name;
        let run = |other, allocations| costs("many", &[(first, 4000.0), (OTHER, other), (ALLOCATIONS, allocations)]);
        let text = "[many]\n\"limit of all\" = 5000\n\"limit of memory allocations\" = 0\n";
        let mut budget = Budget::parse(text).expect("both are limits");
        budget.update(&[run(1000.0, 0.0)]);
        let budget = Budget::parse(&budget.text()).expect("it is TOML");
        let runs = [run(1000.0, 0.0), run(1001.0, 0.0), run(1000.0, 0.001), run(1001.0, 0.001)];
        assert_eq!(runs.map(|run| budget.excesses(&run).len()), [0, 1, 1, 2]);
        assert!(Budget::parse("[many]\n\"limit of allocations\" = 0\n").is_err());
    }

    #[test]
    fn what_the_file_does_not_name_has_no_budget() {
        let budget = Budget::default();
        assert_eq!(budget.excesses(&costs("alone", &[(OTHER, 0.0)])).len(), 1);
    }

    #[test]
    fn an_update_is_read_again_and_keeps_other_cases() {
        let mut budget = Budget::default();
        budget.update(&[costs("alone", &[(OTHER, 12.4), (SYSTEM_CALLS, 4.04)]), costs("many", &[(OTHER, 7.0)])]);
        budget.update(&[costs("many", &[(OTHER, 6.0)])]);
        let read = Budget::parse(&budget.text()).expect("it is TOML");
        assert_eq!(read, budget);
        let figures = ["alone", "many"].map(|case| (read.of(case, OTHER), read.of(case, SYSTEM_CALLS)));
        assert_eq!(figures, [(Some(12.0), Some(4.0)), (Some(6.0), None)]);
    }

    #[test]
    fn an_excess_counts_only_if_every_run_shows_it() {
        let run = |amount| vec![costs("alone", &[(OTHER, amount)]), costs("many", &[(OTHER, 100.0)])];
        let mut budget = Budget::default();
        budget.update(&run(100.0));
        for (amounts, excesses) in [(&[100.0][..], 0), (&[130.0, 100.0], 0), (&[130.0, 112.0, 120.0], 1)] {
            let mut later = amounts[1..].iter();
            let confirmed = budget.confirm(run(amounts[0]), |cases| {
                assert_eq!(cases, ["alone"]);
                Ok(vec![costs("alone", &[(OTHER, *later.next().ok_or("the case ran more often than expected")?)])])
            });
            let confirmed = confirmed.expect("the runs suffice");
            assert_eq!((budget.excesses(&confirmed[0]).len(), later.len()), (excesses, 0), "{amounts:?}");
        }
    }
}

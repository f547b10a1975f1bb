//! Prints costs as text.

use crate::costs::{ALL, Cost, Costs, is_stage, names};
use crate::ranking::RankedFunction;
use std::fmt::Write;

/// A helper is named behind a function if it did at least this share of the function's work.
const HELPER_SHARE: f64 = 0.1;
const WIDTH: usize = 14;
/// The assumed speed of a core: 3 GHz, and 1.5 instructions in a cycle.
const INSTRUCTIONS_PER_SECOND: f64 = 4.5e9;
const LINK_GIGABITS: f64 = 100.0;

/// A line for each cost and a column for each case.
pub fn table(measured: &[Costs]) -> String {
    let mut text = String::new();
    let mut line = |name: &str, cells: &mut dyn Iterator<Item = String>| {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{name:28}{}", cells.map(|cell| format!("{cell:>WIDTH$}")).collect::<String>());
    };
    let heads = measured.iter().map(|costs| costs.case.split_once(", ").unwrap_or((&costs.case, "")));
    line("", &mut heads.clone().map(|(load, _)| load.to_owned()));
    line("instructions", &mut heads.map(|(_, durability)| durability.to_owned()));
    let amount = |costs: &Costs, name: &str| {
        costs.lines.iter().find(|cost| cost.name == name).map_or_else(String::new, |cost| shown(name, cost.amount))
    };
    for name in names().filter(|name| is_stage(name)) {
        line(name, &mut measured.iter().map(|costs| amount(costs, name)));
    }
    line(ALL, &mut measured.iter().map(|costs| grouped(costs.total())));
    for name in names().filter(|name| !is_stage(name)) {
        line(name, &mut measured.iter().map(|costs| amount(costs, name)));
    }
    text
}

/// What one core would serve if only its instructions limited it. `unit_bytes` are the bytes of records for which the
/// costs were counted.
pub fn capacity(costs: &Costs, unit_bytes: f64) -> String {
    let per_second = INSTRUCTIONS_PER_SECOND / costs.total();
    let gigabits = per_second * unit_bytes * 8e-9;
    let (case, rate, cores) = (costs.case.replace(',', ""), grouped(per_second), LINK_GIGABITS / gigabits);
    format!(
        "{case}: {rate} a second on one core, or {gigabits:.1} Gbit/s; {LINK_GIGABITS} Gbit/s take {cores:.2} cores"
    )
}

/// The cores that each of three nodes needs if producers send them 100 Gbit/s together. A node leads a third of that, and
/// follows the rest.
pub fn cluster_capacity(name: &str, leader: &Costs, follower: &Costs, unit_bytes: f64) -> String {
    let units = LINK_GIGABITS / 8e-9 / unit_bytes;
    let cores = units * (leader.total() + 2.0 * follower.total()) / 3.0 / INSTRUCTIONS_PER_SECOND;
    format!("{name}: {LINK_GIGABITS} Gbit/s with three replicas take {cores:.1} cores on each of three nodes")
}

/// The `count` most expensive functions behind each cost of a case.
pub fn functions(costs: &Costs, count: usize) -> String {
    let mut text = String::new();
    for Cost { name, amount, functions } in &costs.lines {
        let _ = writeln!(text, "\n{}: {name}: {}", costs.case, shown(name, *amount));
        for function in functions.iter().take(count) {
            let large = function.helpers.iter().filter(|(_, part)| *part >= function.amount * HELPER_SHARE);
            let helpers: Vec<String> = large.map(|(helper, part)| format!("{} {helper}", shown(name, *part))).collect();
            let helpers = if helpers.is_empty() { String::new() } else { format!(" ({})", helpers.join(", ")) };
            let _ = writeln!(text, "{:>10}  {}{helpers}", shown(name, function.amount), function.name);
        }
    }
    text
}

/// The `count` most expensive functions of a case: by their own instructions, and with all that they call.
pub fn top(costs: &Costs, unit: &str, count: usize) -> String {
    let mut text = String::new();
    let Some(ranking) = &costs.ranking else { return text };
    let mut list = |order: &str, amount: fn(&RankedFunction) -> f64| {
        let total = grouped(ranking.total);
        let _ = writeln!(text, "\n{}: {total} instructions for each {unit} in the cheapest window", costs.case);
        let _ = writeln!(text, "{:>11}{:>11}  function, ordered by {order}", "self", "inclusive");
        for RankedFunction { name, own, inclusive } in ranking.highest(count, amount) {
            let _ = writeln!(text, "{:>11}{:>11}  {name}", grouped(*own), grouped(*inclusive));
        }
    };
    list("self", |function| function.own);
    list("inclusive", |function| function.inclusive);
    text
}

fn shown(cost: &str, amount: f64) -> String {
    match amount {
        _ if is_stage(cost) => grouped(amount),
        // One allocation in a request of many batches must not look like none.
        _ if amount > 0.0 && amount < 0.1 => format!("{amount:.4}"),
        _ => format!("{amount:.1}"),
    }
}

/// A whole number with a comma after each three digits.
fn grouped(amount: f64) -> String {
    let digits = format!("{amount:.0}");
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_capacity_follows_from_the_instructions() {
        let lines = vec![Cost { name: "TCP", amount: 900_000.0, functions: Vec::new() }];
        let text = capacity(&Costs { case: "MB, consumed".to_owned(), lines, ranking: None }, 1e6);
        assert_eq!(text, "MB consumed: 5,000 a second on one core, or 40.0 Gbit/s; 100 Gbit/s take 2.50 cores");
    }

    #[test]
    fn digits_are_grouped() {
        assert_eq!([0.4, 999.0, 1_000.0, 1_234_567.0].map(grouped), ["0", "999", "1,000", "1,234,567"]);
    }
}

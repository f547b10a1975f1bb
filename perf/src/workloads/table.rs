//! Turns the windows of a workload into rows of Markdown tables, and judges them.

use super::catalog::Workload;
use super::figures::{Figure, Figures, Limit, Side};
use crate::compare::{Spread, spread};
use base::SortedMap;

pub(super) const RATIOS_HEADER: &str = "\
    | workload | figure | of Kafka | ratio of `cache` | ratio of `flush` | required of `cache` |\n\
    |---|---|--:|---|---|---|";
pub(super) const COUNTERS_HEADER: &str = "\
    | workload | turns above 1 ms per second, `cache` | `flush` | bytes written per byte of records, `cache` | `flush` |\n\
    |---|---|---|---|---|";
pub(super) const MINIMAL_HEADER: &str = "\
    | workload | figure | minimal broker / Kafka | required | Pollux / minimal broker |\n\
    |---|---|---|---|---|";
pub(super) const OLD_HEADER: &str = "\
    | workload | figure | new / old, `cache` | new / old, `flush` | old, `cache` | new, `cache` |\n\
    |---|---|---|---|--:|--:|";

/// The windows of one workload. Those with the same index belong to one round.
#[derive(Default)]
pub(super) struct Rounds(SortedMap<Side, Vec<Figures>>);

/// One figure against Kafka.
pub(super) struct RatioRow {
    pub text: String,
    /// How many of its requirements are missed.
    pub missed: usize,
}

impl Rounds {
    pub fn add(&mut self, side: Side, window: Figures) {
        self.0.entry(side).or_default().push(window);
    }

    /// A row for each figure that Kafka has.
    pub fn ratio_rows(&self, workload: &Workload) -> Vec<RatioRow> {
        let figures = self.0.get(&Side::Kafka).and_then(|windows| windows.first()).into_iter().flat_map(Figures::keys);
        let row = |(index, figure): (usize, &Figure)| {
            let name = if index == 0 { format!("`{}` ", workload.name) } else { String::new() };
            self.ratio_row(workload, *figure, &name)
        };
        figures.enumerate().filter_map(row).collect()
    }

    fn ratio_row(&self, workload: &Workload, figure: Figure, first_cell: &str) -> Option<RatioRow> {
        let kafka = self.values(Side::Kafka, figure);
        let mut text = format!("| {first_cell}| {} | {} |", figure.name(), number(spread(&kafka)?.median));
        let mut required = Vec::new();
        let mut missed = 0;
        for (side, whose) in [(Side::Cache, ""), (Side::Flush, "of `flush`: ")] {
            let ratios = self.ratios(side, Side::Kafka, figure)?;
            let limit = workload.limit(side, figure);
            let missed_limit = limit.filter(|limit| !limit.allows(ratios.median));
            text += &format!(" {} |", ratio_cell(ratios, missed_limit));
            required.extend(limit.map(|limit| format!("{whose}{limit}")));
            missed += usize::from(missed_limit.is_some());
        }
        Some(RatioRow { text: format!("{text} {} |", required.join("; ")), missed })
    }

    /// The figures that only Pollux has. A cell is empty if the workload lacks its figure.
    pub fn counters_row(&self, workload: &Workload) -> String {
        let cell = |side, figure, digits: usize| {
            spread(&self.values(side, figure)).map_or(String::new(), |values| format!("{values:.digits$}"))
        };
        let cells = [
            cell(Side::Cache, Figure::SlowTurns, 1),
            cell(Side::Flush, Figure::SlowTurns, 1),
            cell(Side::Cache, Figure::WrittenBytes, 2),
            cell(Side::Flush, Figure::WrittenBytes, 2),
        ];
        format!("| `{}` | {} |", workload.name, cells.join(" | "))
    }

    /// A row for each main requirement, if the minimal broker has run. Its ratio is bold if it misses the requirement.
    pub fn minimal_rows(&self, workload: &Workload) -> Vec<String> {
        let row = |&(side, figure, limit): &(Side, Figure, Limit)| {
            let to_kafka = self.ratios(side.minimal(), Side::Kafka, figure)?;
            let to_kafka = ratio_cell(to_kafka, Some(limit).filter(|limit| !limit.allows(to_kafka.median)));
            let of_pollux = self.ratios(side, side.minimal(), figure)?;
            let subject = format!("`{}`, `{}` | {}", workload.name, side.name(), figure.name());
            Some(format!("| {subject} | {to_kafka} | {limit} | {of_pollux:.2} |"))
        };
        workload.limits.iter().filter_map(row).collect()
    }

    /// A row for each figure except the counters, if the executable of `--against` has run.
    pub fn old_rows(&self, workload: &Workload) -> Vec<String> {
        let row = |figure: Figure| {
            let cache = self.ratios(Side::Cache, Side::OldCache, figure)?;
            let flush = self.ratios(Side::Flush, Side::OldFlush, figure)?;
            let old = number(spread(&self.values(Side::OldCache, figure))?.median);
            let new = number(spread(&self.values(Side::Cache, figure))?.median);
            Some(format!("| `{}` | {} | {cache:.2} | {flush:.2} | {old} | {new} |", workload.name, figure.name()))
        };
        [Figure::Cpu, Figure::Rate, Figure::P50, Figure::P99, Figure::CatchUp].into_iter().filter_map(row).collect()
    }

    /// The values of `side` divided by those of `reference`, round by round.
    fn ratios(&self, side: Side, reference: Side, figure: Figure) -> Option<Spread> {
        let pairs = self.values(side, figure).into_iter().zip(self.values(reference, figure));
        spread(&pairs.map(|(value, reference)| ratio(value, reference)).collect::<Vec<_>>())
    }

    fn values(&self, side: Side, figure: Figure) -> Vec<f64> {
        self.0.get(&side).into_iter().flatten().filter_map(|window| window.get(&figure).copied()).collect()
    }
}

/// Kafka's tool prints whole milliseconds, so both latencies may be zero.
fn ratio(value: f64, reference: f64) -> f64 {
    if value == reference { 1.0 } else { value / reference }
}

fn ratio_cell(ratios: Spread, missed_limit: Option<Limit>) -> String {
    let Some(limit) = missed_limit else { return format!("{ratios:.2}") };
    // With two digits, a close miss would look as if it held.
    let digits = if limit.allows((ratios.median * 100.0).round() / 100.0) { 3 } else { 2 };
    format!("**{:.digits$}** ({:.2} to {:.2})", ratios.median, ratios.min, ratios.max)
}

/// A value with at least three significant digits, and with commas between thousands.
pub(super) fn number(value: f64) -> String {
    let digits = [100.0, 10.0, 1.0].iter().take_while(|bound| value < **bound).count();
    let mut text = format!("{value:.digits$}");
    if digits == 0 {
        for at in (1..text.len().saturating_sub(2)).rev().step_by(3) {
            text.insert(at, ',');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::catalog::choose;
    use super::*;

    /// Rounds with one figure. Each has the values of Kafka, `cache` and `flush`.
    fn rounds(figure: Figure, values: &[[f64; 3]]) -> Rounds {
        let mut rounds = Rounds::default();
        for round in values {
            for (side, value) in [Side::Kafka, Side::Cache, Side::Flush].into_iter().zip(round) {
                rounds.add(side, Figures::from([(figure, *value)]));
            }
        }
        rounds
    }

    fn workload(name: &str) -> &'static Workload {
        choose(&[name.to_owned()], false).expect("it exists")[0]
    }

    fn row(name: &str, figure: Figure, values: &[[f64; 3]]) -> RatioRow {
        rounds(figure, values).ratio_rows(workload(name)).pop().expect("a row")
    }

    #[test]
    fn the_median_of_the_ratios_of_the_rounds_decides() {
        // The ratio of the medians would be 0.5.
        let row = row("keys-100", Figure::Cpu, &[[10.0, 3.0, 20.0], [20.0, 10.0, 40.0], [40.0, 16.0, 80.0]]);
        let ratios = "0.40 (0.30 to 0.50) | 2.00 (2.00 to 2.00)";
        assert_eq!(row.text, format!("| `keys-100` | CPU time of a record in us | 20.0 | {ratios} | at most 0.4 |"));
        assert_eq!(row.missed, 0);
    }

    #[test]
    fn a_miss_is_bold_and_counted() {
        let both = row("end-to-end", Figure::P50, &[[1.0, 0.352, 0.9]]);
        let cells = "| **0.352** (0.35 to 0.35) | **0.90** (0.90 to 0.90) | at most 0.35; of `flush`: at most 0.7 |";
        assert!(both.text.ends_with(cells), "{}", both.text);
        assert_eq!(both.missed, 2);
        assert_eq!(row("backlog", Figure::Rate, &[[100.0, 99.0, 1.0]]).missed, 1);
        assert_eq!(row("keys-100", Figure::Rate, &[[100.0, 99.0, 1.0]]).missed, 0);
    }

    #[test]
    fn the_minimal_broker_is_compared_with_both_others() {
        let mut rounds = rounds(Figure::Cpu, &[[10.0, 6.0, 9.0]]);
        assert!(rounds.minimal_rows(workload("keys-100")).is_empty());
        rounds.add(Side::MinimalCache, Figures::from([(Figure::Cpu, 5.0)]));
        let row = rounds.minimal_rows(workload("keys-100")).concat();
        assert!(row.ends_with("| **0.50** (0.50 to 0.50) | at most 0.4 | 1.20 (1.20 to 1.20) |"), "{row}");
    }

    #[test]
    fn each_durability_is_compared_with_the_same_of_the_old_executable() {
        let mut rounds = rounds(Figure::P99, &[[10.0, 6.0, 9.0]]);
        assert!(rounds.old_rows(workload("keys-100")).is_empty());
        rounds.add(Side::OldCache, Figures::from([(Figure::P99, 12.0)]));
        rounds.add(Side::OldFlush, Figures::from([(Figure::P99, 3.0)]));
        let row = "| `keys-100` | p99 in ms | 0.50 (0.50 to 0.50) | 3.00 (3.00 to 3.00) | 12.0 | 6.00 |";
        assert_eq!(rounds.old_rows(workload("keys-100")), [row]);
    }

    #[test]
    fn a_latency_of_zero_is_judged() {
        assert_eq!(row("java-producer", Figure::P50, &[[0.0, 0.0, 0.0]]).missed, 0);
        assert_eq!(row("java-producer", Figure::P50, &[[0.0, 1.0, 0.0]]).missed, 1);
    }

    #[test]
    fn a_consumer_has_no_written_bytes() {
        let row = rounds(Figure::SlowTurns, &[[0.0, 1.0, 2.0]]).counters_row(workload("backlog"));
        assert_eq!(row, "| `backlog` | 1.0 (1.0 to 1.0) | 2.0 (2.0 to 2.0) |  |  |");
    }

    #[test]
    fn numbers_have_three_digits_or_commas() {
        let values = [0.1234, 1.234, 12.34, 123.4, 1234.0, 123_456.0, 1_234_567.0];
        assert_eq!(values.map(number), ["0.123", "1.23", "12.3", "123", "1,234", "123,456", "1,234,567"]);
    }
}

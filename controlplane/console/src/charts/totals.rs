//! The few counters of a metrics page that the charts need, and the rates and percentiles that follow from them.

use base::SortedMap;
use serde_json::{Value, json};
use std::time::Duration;

/// A node has 72. This bounds the memory that another server at its address can take.
const SERIES_MAX: usize = 1024;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Api {
    Produce,
    Fetch,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Series {
    Bytes(Api),
    /// Requests that took at most so long.
    Requests(Api, Duration),
}

#[derive(Default)]
pub(super) struct Totals(SortedMap<Series, f64>);

impl Totals {
    /// Takes one line of a page. The values of all cores add up.
    pub fn add_line(&mut self, line: &str) {
        if let Some((series, value)) = parse(line).filter(|_| self.0.len() < SERIES_MAX) {
            *self.0.entry(series).or_default() += value;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the growth per second of one node. A node whose counters have fallen has restarted, and counts from zero.
    pub fn add_rates(&mut self, old: &Totals, new: &Totals, elapsed: Duration) {
        let has_restarted = old.0.iter().any(|(series, value)| new.get(*series) < *value);
        for (series, value) in &new.0 {
            let before = if has_restarted { 0.0 } else { old.get(*series) };
            *self.0.entry(*series).or_default() += (value - before) / elapsed.as_secs_f64();
        }
    }

    /// Makes a point of the charts from rates.
    pub fn point(&self, unix_millis: u64) -> Value {
        json!({
            "time": unix_millis,
            "produce_bytes": self.get(Series::Bytes(Api::Produce)),
            "fetch_bytes": self.get(Series::Bytes(Api::Fetch)),
            "produce": self.calls(Api::Produce),
            "fetch": self.calls(Api::Fetch),
        })
    }

    fn get(&self, series: Series) -> f64 {
        self.0.get(&series).copied().unwrap_or(0.0)
    }

    fn calls(&self, api: Api) -> Value {
        let rate = self.get(Series::Requests(api, Duration::MAX));
        let [p50, p99, p999] = [0.5, 0.99, 0.999].map(|share| self.latency_at(api, share * rate));
        json!({ "rate": rate, "p50": p50, "p99": p99, "p999": p999 })
    }

    /// Interpolates within a bucket, as `histogram_quantile` of Prometheus does.
    fn latency_at(&self, api: Api, rank: f64) -> Option<f64> {
        let mut lower = 0.0;
        let mut faster = 0.0;
        for (series, count) in self.0.range(Series::Requests(api, Duration::ZERO)..).filter(|_| rank > 0.0) {
            let upper = match series {
                Series::Requests(_, bound) if *bound < Duration::MAX => bound.as_secs_f64(),
                _ => return Some(lower),
            };
            if *count >= rank {
                return Some(lower + (upper - lower) * (rank - faster) / (count - faster));
            }
            lower = upper;
            faster = *count;
        }
        None
    }
}

fn parse(line: &str) -> Option<(Series, f64)> {
    let (name, rest) = line.split_once(['{', ' '])?;
    let label = |start: &str| rest.split_once(start)?.1.split('"').next();
    let series = match name {
        "pollux_produce_bytes_total" => Series::Bytes(Api::Produce),
        "pollux_fetch_bytes_total" => Series::Bytes(Api::Fetch),
        "pollux_request_seconds_bucket" => {
            let api = match label("api=\"")? {
                "Produce" => Api::Produce,
                "Fetch" => Api::Fetch,
                _ => return None,
            };
            Series::Requests(api, Duration::try_from_secs_f64(label("le=\"")?.parse().ok()?).unwrap_or(Duration::MAX))
        }
        _ => return None,
    };
    Some((series, rest.split_whitespace().next_back()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(bytes_per_core: u64, buckets: [u64; 3]) -> Totals {
        let mut totals = Totals::default();
        for core in 0..2 {
            totals.add_line(&format!("pollux_produce_bytes_total{{core=\"{core}\"}} {bytes_per_core}\n"));
        }
        for (bound, count) in ["1", "2", "+Inf"].into_iter().zip(buckets) {
            totals.add_line(&format!("pollux_request_seconds_bucket{{api=\"Produce\",le=\"{bound}\"}} {count}"));
            totals.add_line(&format!("pollux_request_seconds_bucket{{api=\"ShareFetch\",le=\"{bound}\"}} {count}"));
        }
        totals
    }

    #[test]
    fn a_point_covers_only_its_interval_also_after_a_restart() {
        let old = page(1000, [9000, 9000, 9000]);
        for new in [page(1300, [9000, 9080, 9100]), page(300, [0, 80, 100])] {
            let mut rates = Totals::default();
            rates.add_rates(&old, &new, Duration::from_secs(2));
            let point = rates.point(0);
            assert_eq!(point["produce_bytes"], 300.0);
            assert_eq!(point["produce"], json!({ "rate": 50.0, "p50": 1.625, "p99": 2.0, "p999": 2.0 }));
            assert_eq!(point["fetch"], json!({ "rate": 0.0, "p50": null, "p99": null, "p999": null }));
        }
    }
}

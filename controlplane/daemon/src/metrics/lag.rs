//! The lag of the groups that this node coordinates.

use crate::prometheus::{Page, escaped};
use base::Monotonic;
use node::LagReport;
use std::sync::Arc;
use std::time::Duration;

/// The least time between the beginnings of two measurements, however many scrapes come.
const MEASUREMENT_INTERVAL_MIN: Duration = Duration::from_secs(1);

pub(crate) struct LagMetrics {
    /// Without a report, the metrics have no samples.
    report: Option<Arc<LagReport>>,
    now: Monotonic,
}

impl LagMetrics {
    pub fn new(report: Option<Arc<LagReport>>, now: Monotonic) -> LagMetrics {
        LagMetrics { report, now }
    }

    /// Whether a scrape needs no new measurement.
    pub fn is_fresh(&self) -> bool {
        self.report.as_ref().is_some_and(|report| self.now.since(report.began) < MEASUREMENT_INTERVAL_MIN)
    }

    pub async fn into_text(self) -> std::io::Result<String> {
        if self.report.as_ref().is_none_or(|report| report.lags.is_empty()) {
            return Ok(self.text());
        }
        // Many series would hold up the main loop.
        Ok(tokio::task::spawn_blocking(move || self.text()).await?)
    }

    fn text(&self) -> String {
        let report = self.report.as_deref();
        let mut page = Page::default();
        let help = "Records of a topic that a group has not finished, from its coordinator. No sample while unknown.";
        page.begin("group_lag_records", "gauge", help);
        let mut times = Page::default();
        let help = "Time for which the oldest of a group's unfinished records has waited, as far as scrapes have seen.";
        times.begin("group_lag_seconds", "gauge", help);
        let mut unknown = 0;
        for (series, lag) in report.iter().flat_map(|report| &report.lags) {
            let labels = format!("group=\"{}\",topic=\"{}\"", escaped(&series.group), escaped(&series.topic));
            match lag {
                Some(lag) => {
                    page.sample("group_lag_records", &labels, lag.records);
                    times.sample("group_lag_seconds", &labels, lag.time.as_secs_f64());
                }
                None => unknown += 1,
            }
        }
        let mut gauge = |name: &str, help: &str, value: Option<f64>| match value {
            Some(value) => page.gauge(name, help, value),
            None => page.begin(name, "gauge", help),
        };
        let help =
            "Series of group_lag_records that are missing because a leader or a share coordinator gave no offset.";
        gauge("group_lag_unknown_series", help, report.map(|_| f64::from(unknown)));
        let help =
            "Series of group_lag_records that are missing because of metrics_series_max, or a very long group id.";
        gauge("group_lag_omitted_series", help, report.map(|it| it.omitted as f64));
        let help = "Time since the measurement of group_lag_records began. No sample without a measurement.";
        gauge("group_lag_age_seconds", help, report.map(|it| self.now.since(it.began).as_secs_f64()));
        page.into_text() + &times.into_text()
    }
}

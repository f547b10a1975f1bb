//! The plots of the page.

use crate::acceptance::report::{Report, Step};
use crate::acceptance::verdict::{grouped, millis, step_result};
use crate::results::plot::{Area, Axis, Plot, Point, decade_of, decades_of, escaped};
use base::ColdSort;

const WIDTH: f64 = 600.0;
const OVERVIEW_HEIGHT: f64 = 340.0;
const TIMELINE_HEIGHT: f64 = 230.0;

fn area(height: f64) -> Area {
    Area { left: 68.0, right: WIDTH - 26.0, top: 24.0, bottom: height - 50.0 }
}

fn svg(name: &str, height: f64, plot: Plot) -> String {
    let name = escaped(name);
    format!("<svg viewBox=\"0 0 {WIDTH} {height}\" role=\"img\" aria-label=\"{name}\">\n{}</svg>\n", plot.finish())
}

/// `shape` is `line` or `box`. Each entry is a class and what it stands for.
pub(super) fn legend(shape: &str, entries: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> String {
    let mut out = "<p class=\"legend\">".to_owned();
    for (class, text) in entries {
        out += &format!("<span><i class=\"{shape} {}\"></i>{}</span> ", class.as_ref(), escaped(text.as_ref()));
    }
    out + "</p>\n"
}

/// An axis that has room for all these latencies. Zero stands for no latency.
fn axis_for(values: impl Iterator<Item = f64>) -> Axis {
    let values: Vec<f64> = values.filter(|value| *value > 0.0).collect();
    let least = values.iter().copied().reduce(f64::min).unwrap_or(1.0);
    Axis::millis(least, values.iter().copied().fold(least, f64::max))
}

fn goals(reports: &[Report]) -> impl Iterator<Item = f64> {
    reports.iter().map(|report| report.settings.p99_ms)
}

fn overview(title: &str, mut plot: Plot, reports: &[Report], mut entries: Vec<(String, String)>) -> String {
    goals(reports).for_each(|goal| plot.level("curve goal", goal));
    entries.push(("goal".to_owned(), "goal for the p99".to_owned()));
    let picture = svg(title, OVERVIEW_HEIGHT, plot);
    format!("<figure class=\"card\"><figcaption>{title}</figcaption>\n{picture}{}</figure>\n", legend("line", entries))
}

/// The steps that have latencies, by rate.
fn measured(report: &Report) -> Vec<&Step> {
    let mut steps: Vec<&Step> = report.steps.iter().filter(|step| step.produce_ms.count > 0).collect();
    steps.cold_sort_by_key(|step| step.rate);
    steps
}

pub(super) fn latency_by_rate(reports: &[Report]) -> String {
    let steps = || reports.iter().flat_map(measured);
    let rates = || steps().map(|step| step.rate);
    let horizontal = Axis::rates(rates().min().unwrap_or(1) as f64, rates().max().unwrap_or(1) as f64);
    let latencies = steps().flat_map(|step| [step.produce_ms.p50, step.produce_ms.p99]);
    let mut plot = Plot::new(area(OVERVIEW_HEIGHT), horizontal, axis_for(latencies.chain(goals(reports))));
    let mut entries = Vec::new();
    for (run, report) in reports.iter().enumerate() {
        let steps = measured(report);
        let p99 = |step: &&Step| (step.rate as f64, step.produce_ms.p99);
        plot.line(&format!("curve run{run} dashed"), steps.iter().map(|step| (step.rate as f64, step.produce_ms.p50)));
        plot.line(&format!("curve run{run}"), steps.iter().map(p99));
        for step in &steps {
            let median = (step.rate as f64, step.produce_ms.p50);
            plot.dot(&format!("dot run{run} small"), median, &format!("p50: {} ms", millis(median.1)));
            let class = format!("dot run{run}{}", if step.has_kept_goal() { "" } else { " hollow" });
            let latency = millis(step.produce_ms.p99);
            plot.dot(
                &class,
                p99(step),
                &format!("{} records/s: {latency} ms, {}", grouped(step.rate), step_result(step)),
            );
        }
        entries.push((format!("run{run}"), format!("{}: p99", report.label)));
        entries.push((format!("run{run} dashed"), "p50".to_owned()));
    }
    overview("Acknowledgements by rate (a hollow dot has missed the goal)", plot, reports, entries)
}

pub(super) fn percentiles(reports: &[Report]) -> String {
    let shown: Vec<Option<&Step>> =
        reports.iter().map(|report| report.best_step().or(measured(report).first().copied())).collect();
    let steps = || shown.iter().flatten();
    let decades = decades_of(steps().map(|step| step.produce_ms.count).max().unwrap_or(0));
    let points = steps().flat_map(|step| step.produce_ms.curve.iter().chain(&step.end_to_end_ms.curve));
    let vertical = axis_for(points.map(|(_, millis)| *millis).chain(goals(reports)));
    let mut plot = Plot::new(area(OVERVIEW_HEIGHT), Axis::percentiles(decades), vertical);
    let mut entries = Vec::new();
    for (run, (report, step)) in reports.iter().zip(&shown).enumerate() {
        let Some(step) = step else { continue };
        let point = |(percent, millis): &(f64, f64)| (decade_of(*percent), *millis);
        plot.line(&format!("curve run{run} dashed"), step.end_to_end_ms.curve.iter().map(point));
        plot.line(&format!("curve run{run}"), step.produce_ms.curve.iter().map(point));
        let miss = if step.has_kept_goal() { String::new() } else { format!(" ({})", step_result(step)) };
        entries.push((format!("run{run}"), format!("{} at {} records/s{miss}", report.label, grouped(step.rate))));
        entries.push((format!("run{run} dashed"), "end to end".to_owned()));
    }
    let title = match steps().all(|step| step.has_kept_goal()) {
        true => "Percentiles at the best rate",
        false => "Percentiles (a run that has kept no rate shows its lowest)",
    };
    overview(title, plot, reports, entries)
}

/// All timelines share one axis, so that their heights can be compared.
pub(super) fn timeline_axis(reports: &[Report]) -> Axis {
    let timelines = reports.iter().flat_map(|report| &report.steps).map(|step| &step.timeline);
    let series = timelines.flat_map(|it| [&it.produce_mean_ms, &it.produce_max_ms, &it.end_to_end_max_ms]);
    axis_for(series.flatten().flatten().copied().chain(goals(reports)))
}

pub(super) fn timeline(name: &str, step: &Step, goal: f64, axis: &Axis) -> String {
    let timeline = &step.timeline;
    let points = |series: &[Option<f64>]| -> Vec<Point> {
        let point =
            |(slice, millis): (usize, &Option<f64>)| Some(((slice as f64 + 0.5) * timeline.slice_seconds, (*millis)?));
        series.iter().enumerate().filter_map(point).collect()
    };
    let seconds = Axis::seconds(timeline.slice_seconds * timeline.produce_max_ms.len() as f64);
    let mut plot = Plot::new(area(TIMELINE_HEIGHT), seconds, axis.clone());
    plot.line("curve thin lag", points(&timeline.client_lag_max_ms).into_iter());
    plot.line("curve thin read", points(&timeline.end_to_end_max_ms).into_iter());
    plot.line("curve thin mean", points(&timeline.produce_mean_ms).into_iter());
    let worst = points(&timeline.produce_max_ms);
    plot.line("curve thin worst", worst.iter().copied());
    plot.level("curve goal", goal);
    if let Some(peak) = worst.into_iter().max_by(|one, other| one.1.total_cmp(&other.1)) {
        plot.dot("dot worst", peak, &format!("at {:.2} s", peak.0));
        plot.label(peak, 0.0, &format!("{} ms", millis(peak.1)));
    }
    svg(name, TIMELINE_HEIGHT, plot)
}

//! The tables of the page.

use crate::acceptance::report::{Report, Stage, Stages, Step};
use crate::acceptance::verdict::{grouped, millis, step_result};
use crate::results::plot::escaped;
use base::ColdSort;

/// Headings and cells are HTML.
fn row(tag: &str, cells: &[impl AsRef<str>]) -> String {
    cells.iter().map(|cell| format!("<{tag}>{}</{tag}>", cell.as_ref())).collect()
}

fn table(class: &str, headings: &[impl AsRef<str>], rows: &str) -> String {
    format!("<div class=\"scroll\"><table class=\"{class}\">\n<tr>{}</tr>\n{rows}</table></div>\n", row("th", headings))
}

pub(super) fn result_class(step: &Step) -> &'static str {
    match (step.has_kept_goal(), step.client_is_limit) {
        (true, _) => "good",
        (false, true) => "warn",
        (false, false) => "bad",
    }
}

/// The steps by rate, each with its number. `cells` gives those after the rate.
fn step_rows(report: &Report, cells: impl Fn(&Step) -> Option<Vec<String>>) -> String {
    let mut steps: Vec<(usize, &Step)> = (1..).zip(&report.steps).collect();
    steps.cold_sort_by_key(|(_, step)| step.rate);
    let line = |(number, step): (usize, &Step)| {
        let is_best = report.best_step().is_some_and(|best| std::ptr::eq(best, step));
        let start = row("td", &[number.to_string(), grouped(step.rate)]);
        Some(format!("<tr{}>{start}{}</tr>\n", if is_best { " class=\"best\"" } else { "" }, row("td", &cells(step)?)))
    };
    steps.into_iter().filter_map(line).collect()
}

pub(super) fn step_table(report: &Report) -> String {
    let headings =
        ["step", "records/s", "p50", "p99", "max", "end to<br>end p99", "client<br>busy", "lag<br>p99", "result"];
    let rows = step_rows(report, |step| {
        Some(vec![
            millis(step.produce_ms.p50),
            millis(step.produce_ms.p99),
            millis(step.produce_ms.max),
            millis(step.end_to_end_ms.p99),
            format!("{:.0} %", step.client_busy * 100.0),
            millis(step.client_lag_ms.p99),
            format!("<span class=\"tag {}\">{}</span>", result_class(step), step_result(step)),
        ])
    });
    table("figures", &headings, &rows)
}

fn stage_cells(stages: &Stages) -> Vec<String> {
    let cell = |stage: &Stage| match (stage.requests, stage.p99_ms) {
        (0, _) => "none".to_owned(),
        (_, Some(p99)) => format!("{} <small>≤ {}</small>", millis(stage.mean_ms), millis(p99)),
        (_, None) => format!("{} <small>no bound</small>", millis(stage.mean_ms)),
    };
    [&stages.wait, &stages.commit, &stages.followers].map(cell).into()
}

pub(super) fn stage_table(report: &Report) -> String {
    let rows = step_rows(report, |step| {
        let stages = step.stages.as_ref()?;
        let [wait, commit, followers] = [&stages.wait, &stages.commit, &stages.followers].map(|it| it.mean_ms.max(0.0));
        let rest = (step.produce_ms.mean - wait - commit - followers).max(0.0);
        let sum = (wait + commit + followers + rest).max(f64::MIN_POSITIVE);
        let parts = [("wait", wait), ("commit", commit), ("followers", followers), ("rest", rest)];
        let parts =
            parts.map(|(class, part)| format!("<i class=\"{class}\" style=\"width:{:.1}%\"></i>", part / sum * 100.0));
        let bar = format!("<div class=\"bar\">{}</div>", parts.concat());
        Some([stage_cells(stages), vec![millis(rest), bar]].concat())
    });
    table("figures", &["step", "records/s", "wait", "commit", "followers", "rest", "shares"], &rows)
}

/// Each node in the best step, where a slow drive or link stands out.
pub(super) fn node_table(report: &Report) -> String {
    let Some(step) = report.best_step().filter(|step| !step.nodes.is_empty()) else { return String::new() };
    let mut rows = String::new();
    for node in &step.nodes {
        let address = node.url.trim_start_matches("http://").split('/').next().unwrap_or_default();
        let stages = node.stages.clone().unwrap_or_default();
        let start = row("td", &[escaped(address), grouped(stages.commit.requests)]);
        rows += &format!("<tr>{start}{}</tr>\n", row("td", &stage_cells(&stages)));
    }
    let node = format!("node, at {} records/s", grouped(step.rate));
    table("figures", &[node.as_str(), "requests", "wait", "commit", "followers"], &rows)
}

/// Names and values of what two runs should have in common.
fn settings(report: &Report) -> Vec<(String, String)> {
    let settings = &report.settings;
    let yes_or_no = |flag: bool| if flag { "yes" } else { "no" }.to_owned();
    let own = [
        ("goal for the p99", format!("{} ms", settings.p99_ms)),
        ("goal for the end-to-end p99", format!("{} ms", settings.end_to_end_p99_ms)),
        ("length of a step", format!("{} s", settings.step_seconds)),
        ("attempts at each rate", settings.attempts.to_string()),
        ("size of a value", format!("{} bytes", grouped(settings.record_bytes))),
        ("brokers", report.brokers.to_string()),
        ("replicas", settings.replicas.to_string()),
        ("threads, each with a topic", settings.threads.to_string()),
        ("partitions of a topic", settings.partitions_per_thread.to_string()),
        ("consumers of each record", settings.consumers.to_string()),
        ("the client spins", yes_or_no(settings.spin)),
        ("TLS", yes_or_no(settings.tls)),
        ("SASL", yes_or_no(settings.sasl)),
    ];
    let properties = settings.client_properties.iter().chain(&settings.topic_configs);
    let properties = properties.map(|(name, value)| (name.clone(), value.clone()));
    own.into_iter().map(|(name, value)| (name.to_owned(), value)).chain(properties).collect()
}

/// Also returns whether the runs differ in a setting.
pub(super) fn settings_table(reports: &[Report]) -> (String, bool) {
    let line = |class: &str, name: &str, values: &[String]| {
        let values: Vec<String> = values.iter().map(|value| escaped(value)).collect();
        format!("<tr class=\"{class}\"><td>{}</td>{}</tr>\n", escaped(name), row("td", &values))
    };
    let fact = |name, value: fn(&Report) -> String| line("", name, &reports.iter().map(value).collect::<Vec<_>>());
    let mut rows = fact("start", |report| report.started.clone());
    rows += &fact("bootstrap servers", |report| report.bootstrap_servers.replace(',', ", "));
    rows += &fact("version of the client", |report| report.client_version.clone());
    rows += &fact("warm-up", |report| format!("{} s", report.settings.warm_up_seconds));
    let lists: Vec<Vec<(String, String)>> = reports.iter().map(settings).collect();
    let mut seen = base::SortedSet::new();
    let mut any_differs = false;
    for (name, _) in lists.iter().flatten().filter(|(name, _)| seen.insert(name)) {
        let value = |list: &Vec<(String, String)>| {
            list.iter().find(|(other, _)| other == name).map_or("not set", |(_, value)| value).to_owned()
        };
        let values: Vec<String> = lists.iter().map(value).collect();
        let differs = values.iter().any(|value| *value != values[0]);
        any_differs |= differs;
        rows += &line(if differs { "differs" } else { "" }, name, &values);
    }
    let labels = reports.iter().map(|report| escaped(&report.label));
    (table("settings", &["run".to_owned()].into_iter().chain(labels).collect::<Vec<_>>(), &rows), any_differs)
}

//! Shows one or two runs as a page of HTML. The page has no script, and loads nothing.

mod charts;
mod tables;
#[cfg(test)]
mod tests;

use super::report::{Limit, Report, Step};
use super::verdict::{grouped, limit_sentence, millis, rate_sentence, step_result, verification_sentence};
use crate::results::plot::{Axis, escaped};
use charts::{latency_by_rate, legend, percentiles, timeline, timeline_axis};
use tables::{node_table, result_class, settings_table, stage_table, step_table};

const STYLE: &str = include_str!("style.css");

pub(super) fn page(reports: &[Report]) -> String {
    let labels: Vec<String> = reports.iter().map(|report| escaped(&report.label)).collect();
    let title = format!("Acceptance run: {}", labels.join(" and "));
    let (settings, differ) = settings_table(reports);
    let mut body = format!(
        "<h1>{title}</h1>\n<p class=\"quiet\">The load has three replicas, acks=all and consumers. Each latency counts \
         from the time at which its record was scheduled, so a stall delays every record that was due in it.</p>\n"
    );
    if differ {
        body += "<p class=\"notice warn\">The runs have different settings. <a href=\"#settings\">The last table</a> \
                 marks them.</p>\n";
    }
    body += &columns(reports, summary);
    if reports.iter().any(|report| !report.steps.is_empty()) {
        body += &format!("<div class=\"pair\">{}{}</div>\n", latency_by_rate(reports), percentiles(reports));
        body += "<h2>Steps</h2>\n<p class=\"quiet\">Times are in ms. p50, p99 and max end at the acknowledgement, and \
                 end to end at a consumer. Lag is how late the client sent through its own fault.</p>\n";
        body += &columns(reports, step_table);
        body += &stages(reports);
        body += &timelines(reports);
    }
    format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <title>{title}</title>\n<style>\n{STYLE}</style>\n</head>\n<body>\n<main>\n{body}\
         <h2 id=\"settings\">Settings</h2>\n<div class=\"card\">{settings}</div>\n</main>\n</body>\n</html>\n"
    )
}

/// One card for each run, side by side.
fn columns(reports: &[Report], content: impl Fn(&Report) -> String) -> String {
    let card = |(run, report): (usize, &Report)| {
        format!(
            "<section class=\"card run run{run}\"><h3>{}</h3>\n{}</section>\n",
            escaped(&report.label),
            content(report)
        )
    };
    let cards: String = reports.iter().enumerate().map(card).collect();
    if reports.len() > 1 { format!("<div class=\"pair\">{cards}</div>\n") } else { cards }
}

fn summary(report: &Report) -> String {
    let notice = |class: &str, text: &str| format!("<p class=\"notice {class}\">{}</p>\n", escaped(text));
    let mut out = match report.best_step() {
        Some(step) => format!(
            "<p class=\"headline\"><b>{}</b> records/s <span>at a p99 of</span> <b>{}</b> ms</p>\n",
            grouped(step.rate),
            millis(step.produce_ms.p99)
        ),
        None => "<p class=\"headline\"><b>No rate</b></p>\n".to_owned(),
    };
    out += &format!("<p>{}</p>\n", rate_sentence(report));
    if let Some(problem) = &report.problem {
        out += &notice("bad", &format!("The run has failed: {problem}."));
    }
    let found = &report.verification;
    let class = match (found.has_faults(), found.unread == 0 && found.acknowledged > 0) {
        (true, _) => "bad",
        (false, true) => "good",
        (false, false) => "warn",
    };
    out += &notice(class, &verification_sentence(found));
    out + &notice(if report.limit == Limit::Client { "warn" } else { "plain" }, &limit_sentence(report))
}

fn stages(reports: &[Report]) -> String {
    let parts = [
        ("wait", "wait in the node"),
        ("commit", "commit"),
        ("followers", "followers"),
        ("rest", "client, network and queues"),
    ];
    let has_stages = |report: &Report| report.steps.iter().any(|step| step.stages.is_some());
    let none = "<p class=\"quiet\">The run has no samples. Nodes of Pollux supply them if <code>--metrics</code> names \
                their addresses.</p>\n";
    let content = |report: &Report| match has_stages(report) {
        true => legend("box", parts) + &stage_table(report) + &node_table(report),
        false => none.to_owned(),
    };
    let mut out = "<h2>Where the time goes</h2>\n".to_owned();
    if reports.iter().any(has_stages) {
        out += "<p class=\"quiet\">The nodes time a sample of the produce requests. Each cell has the mean in ms, and \
                then a bound for the p99. The rest of the client's mean is spent in the client, in the network, and behind \
                earlier requests of the connection.</p>\n";
    }
    out + "<div class=\"wide\">" + &columns(reports, content) + "</div>\n"
}

fn timelines(reports: &[Report]) -> String {
    let lines = [
        ("worst", "slowest acknowledgement"),
        ("mean", "mean acknowledgement"),
        ("read", "slowest read"),
        ("lag", "lag of the client"),
        ("goal", "goal for the p99"),
    ];
    let axis = timeline_axis(reports);
    let content = |report: &Report| {
        let figures: String =
            (1..).zip(&report.steps).map(|(number, step)| figure(number, step, report, &axis)).collect();
        if reports.len() > 1 { figures } else { format!("<div class=\"pair\">{figures}</div>\n") }
    };
    format!("<h2>Latency over time</h2>\n{}{}", legend("line", lines), columns(reports, content))
}

fn figure(number: usize, step: &Step, report: &Report, axis: &Axis) -> String {
    let name = format!("Step {number}: {} records/s", grouped(step.rate));
    format!(
        "<figure><figcaption>{name} <span class=\"tag {}\">{}</span></figcaption>\n{}</figure>\n",
        result_class(step),
        step_result(step),
        timeline(&name, step, report.settings.p99_ms, axis)
    )
}

//! Tests of the page, and of the files from which it is made.

use super::page;
use crate::acceptance::report::{FORMAT, NodeStages, Report, Settings, Stage, Stages, Step, VERSION};
use crate::acceptance::schedule::Load;
use crate::acceptance::tally::Tally;
use crate::acceptance::verdict::{conclude, judge};
use base::Monotonic;
use serde_json::{Value, json};
use std::time::Duration;

/// Each record takes 2 ms. With `stalls`, the cluster stands still for 200 ms in the middle.
fn step(rate: u64, stalls: bool, settings: &Settings) -> Step {
    let at = |millis: u64| Monotonic(millis * 1_000_000);
    let mut tally = Tally::new(Load { start: at(0), length: Duration::from_secs(2), rate, threads: 1 });
    for due in 0..2000 {
        let answered = if stalls && (1000..1200).contains(&due) { 1200 } else { due + 2 };
        tally.acknowledged(at(due), at(answered));
        tally.read(at(due), at(answered + 1));
    }
    let stage = |mean_ms| Stage { requests: 9, mean_ms, p50_ms: Some(1.0), p99_ms: None };
    let stages = Some(Stages { wait: stage(0.25), commit: stage(0.5), followers: stage(1.0) });
    let mut step =
        Step { nodes: vec![NodeStages { url: "one".into(), stages: stages.clone() }], stages, ..tally.step() };
    judge(&mut step, settings, false);
    step
}

fn report(label: &str) -> Report {
    let settings = Settings { p99_ms: 5.0, end_to_end_p99_ms: 105.0, record_bytes: 1024, ..Settings::default() };
    let steps = vec![step(1000, false, &settings), step(2000, true, &settings)];
    let mut report =
        Report { format: FORMAT.into(), version: VERSION, label: label.into(), settings, steps, ..Report::default() };
    conclude(&mut report);
    report
}

#[test]
fn the_page_has_the_result_the_stall_and_the_stages() {
    let page = page(&[report("Pollux")]);
    assert!(page.contains("<b>1,000</b> records/s") && page.contains("The cluster is the limit: p99 missed at 2,000"));
    let (calm, stalled) = page.split_once("<figcaption>Step 1:").unwrap().1.split_once("<figcaption>Step 2:").unwrap();
    assert!(calm.contains(">2.00 ms</text>") && stalled.contains(">200 ms</text>"));
    assert!(page.contains("\"followers\" style=\"width:50.0%\"") && page.contains("\"rest\" style=\"width:12.5%\""));
    for outside in ["<script", "src=", "url(", "@import", "http:", "https:"] {
        assert!(!page.contains(outside), "{outside}");
    }
}

#[test]
fn two_runs_stand_side_by_side_and_their_differences_are_marked() {
    let mut reports = [report("Pollux"), report("Kafka")];
    assert!(!page(&reports).contains("different settings"));
    reports[1].settings.topic_configs.insert("flush.messages".into(), "1".into());
    reports[1].verification.lost = 3;
    let page = page(&reports);
    assert!(page.contains("different settings") && page.contains("FAILED: 3 lost"));
    assert!(page.contains("<tr class=\"differs\"><td>flush.messages</td><td>not set</td><td>1</td>"));
    assert_eq!(page.matches("<figcaption>Step ").count(), 4);
    assert!(page.contains("class=\"curve run0\"") && page.contains("class=\"curve run1\""));
}

#[test]
fn text_from_a_user_or_a_cluster_stays_text() {
    let text = || "\"><blink>&".to_owned();
    let mut report = report(&text());
    report.started = text();
    report.client_version = text();
    report.bootstrap_servers = text();
    report.problem = Some(text());
    report.verification.lost = 1;
    report.verification.first_fault = Some(text());
    report.settings.client_properties.insert(text(), text());
    report.steps[0].nodes[0].url = text();
    let page = page(&[report]);
    assert!(!page.contains("<blink") && page.contains("&quot;&gt;&lt;blink&gt;&amp;"));
}

fn replace_fractions(value: &mut Value, new: f64) {
    match value {
        Value::Number(number) if number.is_f64() => *value = json!(new),
        Value::Array(values) => values.iter_mut().for_each(|value| replace_fractions(value, new)),
        Value::Object(values) => values.values_mut().for_each(|value| replace_fractions(value, new)),
        _ => {}
    }
}

#[test]
fn empty_runs_and_absurd_numbers_give_a_page_too() {
    let mut reports = vec![Report::default(), Report { steps: vec![Step::default()], ..Report::default() }];
    for number in [0.0, -1.0, 1e300] {
        let mut value = json!(report("odd"));
        replace_fractions(&mut value, number);
        reports.push(Report::from_json(&value.to_string(), "odd").unwrap());
    }
    for report in reports {
        let page = page(&[report]);
        assert!(page.ends_with("</html>\n") && !page.contains("NaN") && !page.contains("inf"));
    }
}

#[test]
fn a_file_is_read_back_or_refused_with_its_name() {
    let mut value = json!(report("Pollux"));
    value["of_a_later_release"] = json!(1);
    let text = value.to_string();
    assert!(page(&[Report::from_json(&text, "a.json").unwrap()]) == page(&[report("Pollux")]));
    for (wrong, expected) in [
        (&text[..100], "EOF while parsing"),
        ("[]", "its \"format\" is not"),
        (&text.replace("\"steps\"", "\"stops\""), "missing field `steps`"),
        (&text.replace("\"version\":1", "\"version\":2"), "use a newer pollux"),
    ] {
        let error = Report::from_json(wrong, "a.json").unwrap_err().to_string();
        assert!(error.starts_with("a.json ") && error.contains(expected), "{error}");
    }
}

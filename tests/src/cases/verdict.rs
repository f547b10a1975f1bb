//! Compares the results of one case, and tells a timeout from a wrong answer.

use super::case::{KafkaCannotRun, skipped};
use super::known::KnownDifferences;
use crate::differential::MAY_CLOSE;
use crate::raw::SILENT;
use crate::wait::is_timeout;
use crate::{Fault, Result};
use base::SortedSet;
use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Passed,
    /// Something was wrong, whatever else has timed out.
    Failed(String),
    /// A deadline has passed, and nothing was wrong.
    TimedOut {
        text: String,
        late_brokers: SortedSet<String>,
    },
    Skipped(String),
}

/// What a case has returned for one broker.
pub(super) struct BrokerResult {
    pub broker: String,
    pub result: Result<Value>,
}

/// The first result is the reference. The verdict shows `shown` differences at most.
pub(super) fn judge(case: &str, results: &[BrokerResult], known: &KnownDifferences, shown: usize) -> Verdict {
    let mut faults = Vec::new();
    for (index, BrokerResult { broker, result }) in results.iter().enumerate() {
        let Err(fault) = result else { continue };
        let is_excused = index + 1 < results.len() && fault.is::<KafkaCannotRun>();
        if skipped(fault).is_none() && !is_excused {
            faults.push((broker, fault));
        }
    }
    if !faults.is_empty() {
        let report = faults.iter().map(|(broker, fault)| format!("{broker}: {}", first_lines(fault))).collect();
        let late_brokers = faults.iter().map(|(broker, fault)| is_timeout(fault).then_some(*broker)).collect();
        return failure(report, late_brokers);
    }
    if let Some(reason) = results.iter().find_map(|one| skipped(one.result.as_ref().err()?)) {
        return Verdict::Skipped(reason.to_owned());
    }
    let mut values = results.iter().filter_map(|one| Some((&one.broker, one.result.as_ref().ok()?)));
    let Some((first_broker, reference)) = values.next() else { return Verdict::Failed("no broker".to_owned()) };
    let mut report = Vec::new();
    let mut late_brokers = Vec::new();
    for (broker, value) in values {
        let mut found = Vec::new();
        differences("", reference, value, &mut found);
        found.retain(|difference| difference.silent.is_some() || !known.covers(case, &difference.path));
        // A reference that has missed a step is in another state, so its later answers prove nothing.
        if let Some(missed) = found.iter().position(|difference| difference.silent == Some(Side::Reference)) {
            found.truncate(missed + 1);
        }
        let broker_of = |side| if side == Side::Reference { first_broker } else { broker };
        late_brokers.extend(found.iter().map(|difference| difference.silent.map(broker_of)));
        report.extend(found.iter().take(shown).map(|found| format!("{broker}: {}: {}", found.path, found.text)));
        if found.len() > shown {
            report.push(format!("and {} more differences", found.len() - shown));
        }
    }
    if report.is_empty() { Verdict::Passed } else { failure(report, late_brokers) }
}

/// For each fault or difference, `late_brokers` has the broker that was late, or `None` if something was wrong.
fn failure(report: Vec<String>, late_brokers: Vec<Option<&String>>) -> Verdict {
    let text = report.join("\n");
    match late_brokers.into_iter().map(Option::<&String>::cloned).collect() {
        Some(late_brokers) => Verdict::TimedOut { text, late_brokers },
        None => Verdict::Failed(text),
    }
}

fn first_lines(fault: &Fault) -> String {
    const LINES: usize = 20;
    fault.to_string().lines().take(LINES).collect::<Vec<_>>().join("\n")
}

/// A place where two results differ.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Difference {
    path: String,
    text: String,
    /// The broker that has not answered in time.
    silent: Option<Side>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Reference,
    Subject,
}

fn differences(path: &str, reference: &Value, subject: &Value, found: &mut Vec<Difference>) {
    match (reference, subject) {
        (Value::Object(a), Value::Object(b)) => {
            let mut names: Vec<&String> = a.keys().chain(b.keys()).collect();
            names.sort();
            names.dedup();
            for name in names {
                let inner = format!("{path}/{name}");
                let one = |map: &serde_json::Map<String, Value>| map.get(name).cloned();
                if name == MAY_CLOSE && b.get(name).is_some_and(|value| value == "closed") {
                    continue;
                }
                match (one(a), one(b)) {
                    (Some(x), Some(y)) => differences(&inner, &x, &y, found),
                    (Some(x), None) => {
                        found.push(Difference { path: inner, text: format!("{} is missing", short(&x)), silent: None })
                    }
                    (None, Some(y)) => {
                        found.push(Difference {
                            path: inner,
                            text: format!("{} is not in the reference", short(&y)),
                            silent: None,
                        });
                    }
                    (None, None) => {}
                }
            }
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            for (index, (x, y)) in a.iter().zip(b).enumerate() {
                differences(&format!("{path}/{index}"), x, y, found);
            }
        }
        (a, b) if a == b => {}
        (a, b) => {
            let text = format!("{} instead of {}", short(b), short(a));
            let silent = if a == SILENT { Some(Side::Reference) } else { (b == SILENT).then_some(Side::Subject) };
            found.push(Difference { path: path.to_owned(), text, silent });
        }
    }
}

fn short(value: &Value) -> String {
    const LENGTH: usize = 300;
    let text = value.to_string();
    if text.chars().count() <= LENGTH { text } else { text.chars().take(LENGTH).collect::<String>() + ".." }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cases::Skip;
    use crate::wait::TimedOut;
    use serde_json::json;

    fn verdict(kafka: Result<Value>, pollux: Result<Value>) -> Verdict {
        let results = [("kafka", kafka), ("pollux", pollux)];
        let results = results.map(|(broker, result)| BrokerResult { broker: broker.to_owned(), result });
        judge("case", &results, &KnownDifferences::default(), 1)
    }

    #[test]
    fn a_case_has_timed_out_only_if_nothing_else_was_wrong() {
        let late = || Err(TimedOut("late".to_owned()).into());
        let answers = || Ok(json!({ "a": { "answer": 1 }, "b": 2 }));
        assert_eq!(verdict(answers(), answers()), Verdict::Passed);
        for (broker, timed_out) in [
            ("kafka", verdict(late(), answers())),
            ("kafka", verdict(Ok(json!({ "a": SILENT, "b": 3 })), answers())),
            ("pollux", verdict(answers(), late())),
            ("pollux", verdict(answers(), Ok(json!({ "a": SILENT, "b": 2 })))),
        ] {
            let Verdict::TimedOut { late_brokers, .. } = timed_out else { panic!("{timed_out:?}") };
            assert_eq!(Vec::from_iter(late_brokers), [broker]);
        }
        for failed in [
            verdict(answers(), Ok(json!({ "a": "closed", "b": 2 }))),
            verdict(answers(), Ok(json!({ "a": SILENT, "b": 3 }))),
            verdict(answers(), Err("waited in vain: a timeout".into())),
            verdict(late(), Err("wrong".into())),
            verdict(Ok(json!({ "a": "closed", "b": SILENT })), answers()),
            verdict(Err(Skip("no tool".to_owned()).into()), Err("wrong".into())),
        ] {
            assert!(matches!(failed, Verdict::Failed(_)), "{failed:?}");
        }
    }

    #[test]
    fn differences_name_the_path_and_both_values() {
        let mut found = Vec::new();
        let reference = json!({ "a": [1, { "b": 2 }], "gone": 1, "same": null });
        let subject = json!({ "a": [1, { "b": 3 }], "new": 1, "same": null });
        differences("", &reference, &subject, &mut found);
        let lines: Vec<String> = found.iter().map(|found| format!("{}: {}", found.path, found.text)).collect();
        assert_eq!(lines, ["/a/1/b: 3 instead of 2", "/gone: 1 is missing", "/new: 1 is not in the reference"]);
        found.clear();
        differences("", &json!({ MAY_CLOSE: { "answer": 1 } }), &json!({ MAY_CLOSE: "closed" }), &mut found);
        assert_eq!(found.len(), 0, "{found:?}");
        differences("", &json!([1, 2]), &json!([1]), &mut found);
        assert_eq!(found, [Difference { path: String::new(), text: "[1] instead of [1,2]".to_owned(), silent: None }]);
    }
}

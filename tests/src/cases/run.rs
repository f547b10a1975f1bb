//! Runs each case against Apache Kafka and Pollux, and compares the results.

use super::case::{Case, CaseContext, KafkaCannotRun, skipped};
use super::known::KnownDifferences;
use crate::differential::MAY_CLOSE;
use crate::jvm::Runner;
use crate::node::BrokerProcess;
use crate::{Fault, Result};
use perf::client::{Connection, api_versions_request};
use serde_json::Value;
use std::cell::RefCell;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use wire::ApiKey;

/// Values under this name differ from run to run, such as times. They are printed and not compared.
const ASIDE: &str = "aside";

/// How much the run prints, and the size of its cases.
#[derive(Clone, Copy, Debug)]
pub struct Detail {
    /// Run cases about size at full size.
    pub long: bool,
    /// Print the answers of the first broker.
    pub answers: bool,
    /// How many differences to print for each case.
    pub differences: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Passed,
    Failed(String),
    Skipped(String),
}

/// Names of the cases by result.
#[derive(Debug, Default)]
pub struct Summary {
    pub passed: Vec<String>,
    pub failed: Vec<String>,
    pub skipped: Vec<String>,
}

impl Summary {
    fn of(cases: &[Case], mut verdicts: Vec<(usize, Verdict)>) -> Summary {
        verdicts.sort_by_key(|(number, _)| *number);
        let mut summary = Summary::default();
        for (number, verdict) in verdicts {
            let name = cases[number].name.clone();
            match verdict {
                Verdict::Passed => summary.passed.push(name),
                Verdict::Failed(_) => summary.failed.push(name),
                Verdict::Skipped(reason) => summary.skipped.push(format!("{name}: {reason}")),
            }
        }
        summary
    }

    pub fn print(&self) {
        for name in &self.skipped {
            println!("skipped: {name}");
        }
        for name in &self.failed {
            println!("failed: {name}");
        }
        println!("{} passed, {} failed, {} skipped", self.passed.len(), self.failed.len(), self.skipped.len());
    }
}

/// The brokers that are compared, and the JVM for Kafka's clients and tools.
pub struct ComparedBrokers {
    pub brokers: Vec<Box<dyn BrokerProcess>>,
    pub java: RefCell<Runner>,
}

impl ComparedBrokers {
    pub fn stop(self) -> Result<()> {
        for mut broker in self.brokers {
            broker.stop()?;
        }
        self.java.into_inner().finish()
    }
}

/// The cases of a run. Several sets of brokers may take cases from it at the same time.
pub struct Queue<'a> {
    pub cases: &'a [Case],
    pub served: &'a [ApiKey],
    pub known: &'a KnownDifferences,
    pub detail: Detail,
}

impl Queue<'_> {
    /// Runs all cases on `first` and on `more` further sets of brokers, each on its own thread. Cases that must run
    /// alone follow at the end. With a single broker, a case passes when it completes.
    pub fn run(
        &self,
        mut first: ComparedBrokers,
        more: usize,
        another: impl Fn() -> Result<ComparedBrokers> + Sync,
    ) -> Result<Summary> {
        let (alone, beside): (Vec<usize>, Vec<usize>) =
            (0..self.cases.len()).partition(|number| self.cases[*number].runs_alone());
        let next = AtomicUsize::new(0);
        let mut verdicts = std::thread::scope(|scope| {
            let work = || {
                let mut stand = another()?;
                let verdicts = self.work(&mut stand, &beside, &next)?;
                stand.stop()?;
                Ok::<_, Fault>(verdicts)
            };
            let others: Vec<_> = (0..more).map(|_| scope.spawn(work)).collect();
            let mut verdicts = self.work(&mut first, &beside, &next)?;
            for other in others {
                verdicts.extend(other.join().map_err(|_| "a thread that ran cases panicked")??);
            }
            Ok::<_, Fault>(verdicts)
        })?;
        verdicts.extend(self.work(&mut first, &alone, &AtomicUsize::new(0))?);
        first.stop()?;
        Ok(Summary::of(self.cases, verdicts))
    }

    /// Takes cases until none is left.
    fn work(
        &self,
        stand: &mut ComparedBrokers,
        numbers: &[usize],
        next: &AtomicUsize,
    ) -> Result<Vec<(usize, Verdict)>> {
        let mut verdicts = Vec::new();
        while let Some(number) = numbers.get(next.fetch_add(1, Ordering::Relaxed)) {
            verdicts.push((*number, self.play(&self.cases[*number], *number, stand)?));
        }
        Ok(verdicts)
    }

    /// Runs one case against each broker in turn, and compares the results.
    fn play(&self, case: &Case, number: usize, stand: &mut ComparedBrokers) -> Result<Verdict> {
        let start = Instant::now();
        let mut results = Vec::new();
        for broker in &mut stand.brokers {
            let before = broker.pids()?;
            let around = CaseEnvironment {
                broker: broker.as_mut(),
                java: &stand.java,
                served: self.served,
                long: self.detail.long,
            };
            let result = run_one(case, number, around);
            let lived = revive(broker.as_mut(), &before)?;
            results.push(if lived { result } else { Err("a process of the node ended, see above".into()) });
        }
        let mut report = Vec::new();
        if self.detail.answers
            && let Some(Ok(value)) = results.first()
        {
            report.push(indented(&format!("{value:#}")));
        }
        self.known.begin(&case.name);
        let verdict = judge(&case.name, &results, &stand.brokers, self.known, self.detail.differences);
        report.push(format!("{} {} ({:.1} s)", mark(&verdict), case.name, start.elapsed().as_secs_f64()));
        if let Verdict::Failed(text) | Verdict::Skipped(text) = &verdict {
            report.push(indented(text));
        }
        // One call, since other threads print as well.
        println!("{}", report.join("\n"));
        Ok(verdict)
    }
}

fn mark(verdict: &Verdict) -> &'static str {
    match verdict {
        Verdict::Passed => "ok  ",
        Verdict::Failed(_) => "FAIL",
        Verdict::Skipped(_) => "skip",
    }
}

fn indented(text: &str) -> String {
    text.lines().map(|line| format!("     {line}")).collect::<Vec<_>>().join("\n")
}

struct CaseEnvironment<'a> {
    broker: &'a mut dyn BrokerProcess,
    java: &'a RefCell<Runner>,
    served: &'a [ApiKey],
    long: bool,
}

fn run_one(case: &Case, number: usize, around: CaseEnvironment<'_>) -> Result<Value> {
    // The process id makes the names unique for a node that was kept from another run.
    let prefix = format!("c{number:03}-");
    let CaseEnvironment { broker, java, served, long } = around;
    let mut context = CaseContext { broker, java, prefix: prefix.clone(), served, long };
    let mut value = (case.run)(&mut context)?;
    if let Some(aside) = value.as_object_mut().and_then(|told| told.remove(ASIDE)) {
        println!("     {} beside {}: {aside}", context.broker.name(), case.name);
    }
    let mut plain = value.to_string().replace(&prefix, "");
    // Behind a link, the node and its clients have other addresses than Apache Kafka and its clients.
    for address in [context.address().ip(), context.broker.clients_address()] {
        plain = plain.replace(&address.to_string(), "127.0.0.1");
    }
    Ok(serde_json::from_str(&plain)?)
}

/// Starts the node again if the case has killed it, so that the next case is not affected. Returns whether the node
/// still has its old processes: a restart by the supervisor counts as a crash.
fn revive(broker: &mut dyn BrokerProcess, before: &[u32]) -> Result<bool> {
    let serves = Connection::open(broker.address(), Duration::from_secs(20))
        .and_then(|mut connection| connection.call(3, &api_versions_request()));
    if serves.is_ok() && broker.pids()? == before {
        return Ok(true);
    }
    println!("     {} lost a process; it said last:", broker.name());
    println!("{}", indented(&broker.log_tail()));
    broker.kill(crate::node::ProcessesToKill::Everything)?;
    broker.start()?;
    Ok(false)
}

fn judge(
    case: &str,
    results: &[Result<Value>],
    brokers: &[Box<dyn BrokerProcess>],
    known: &KnownDifferences,
    shown: usize,
) -> Verdict {
    let mut faults = Vec::new();
    let alone = |(index, result): &(usize, &Result<Value>)| {
        index + 1 < results.len()
            && result.as_ref().is_err_and(|fault| fault.downcast_ref::<KafkaCannotRun>().is_some())
    };
    for (index, result) in results.iter().enumerate().filter(|found| !alone(found)) {
        let broker = &brokers[index];
        match result {
            Err(fault) if skipped(fault).is_some() => {
                return Verdict::Skipped(skipped(fault).unwrap_or_default().to_owned());
            }
            Err(fault) => faults.push(format!("{}: {}", broker.name(), first_lines(fault))),
            Ok(_) => {}
        }
    }
    if !faults.is_empty() {
        return Verdict::Failed(faults.join("\n"));
    }
    let mut values = results.iter().flatten();
    let Some(reference) = values.next() else { return Verdict::Failed("no broker".to_owned()) };
    let mut report = Vec::new();
    for (value, broker) in values.zip(brokers.iter().skip(1)) {
        let mut found = Vec::new();
        differences("", reference, value, &mut found);
        found.retain(|difference| !known.covers(case, &difference.path));
        let more = found.len().saturating_sub(shown);
        report.extend(
            found.into_iter().take(shown).map(|found| format!("{}: {}: {}", broker.name(), found.path, found.text)),
        );
        if more > 0 {
            report.push(format!("and {more} more differences"));
        }
    }
    if report.is_empty() { Verdict::Passed } else { Verdict::Failed(report.join("\n")) }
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
                        found.push(Difference { path: inner, text: format!("{} is missing", short(&x)) })
                    }
                    (None, Some(y)) => {
                        found.push(Difference { path: inner, text: format!("{} is not in the reference", short(&y)) });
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
            found.push(Difference { path: path.to_owned(), text });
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
    use serde_json::json;

    #[test]
    fn the_summary_keeps_the_order_of_the_cases() {
        let cases: Vec<Case> = ["a", "b", "c"].map(|name| Case::new(name, |_| Ok(json!(1)))).into();
        let failed = Verdict::Failed("why".to_owned());
        let summary = Summary::of(&cases, vec![(2, Verdict::Passed), (1, failed), (0, Verdict::Passed)]);
        assert_eq!((summary.passed, summary.failed), (vec!["a".to_owned(), "c".to_owned()], vec!["b".to_owned()]));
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
        assert_eq!(found, [Difference { path: String::new(), text: "[1] instead of [1,2]".to_owned() }]);
    }
}

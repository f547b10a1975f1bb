//! Runs each case against Apache Kafka and Pollux, and compares the results.

use super::answers::KafkaAnswers;
use super::case::{Case, CaseContext};
use super::isolation;
use super::known::KnownDifferences;
use super::stand::ComparedBrokers;
use super::verdict::{BrokerResult, Verdict, judge};
use crate::node::BrokerProcess;
use crate::{Fault, Result};
use base::SortedMap;
use perf::client::{Connection, api_versions_request};
use serde_json::Value;
use std::mem::take;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use wire::ApiKey;

/// Values under this name differ from run to run, such as times. They are printed and not compared.
const ASIDE: &str = "aside";
/// If more cases time out, the cause is no stall of the machine, and none is repeated.
const REPEATS_MAX: usize = 12;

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

/// The verdicts by the numbers of their cases.
type Verdicts = SortedMap<usize, Verdict>;

/// Names of the cases by result.
#[derive(Debug, Default)]
pub struct Summary {
    pub passed: Vec<String>,
    pub failed: Vec<String>,
    pub skipped: Vec<String>,
}

impl Summary {
    fn of(cases: &[Case], verdicts: Verdicts) -> Summary {
        let mut summary = Summary::default();
        for (number, verdict) in verdicts {
            summary.add(&cases[number].name, verdict);
        }
        summary
    }

    pub(super) fn add(&mut self, name: &str, verdict: Verdict) {
        match verdict {
            Verdict::Passed => self.passed.push(name.to_owned()),
            Verdict::Failed(_) | Verdict::TimedOut { .. } => self.failed.push(name.to_owned()),
            Verdict::Skipped(reason) => self.skipped.push(format!("{name}: {reason}")),
        }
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

/// The numbers of cases, which several threads take in turn.
struct Backlog {
    numbers: Vec<usize>,
    next: AtomicUsize,
}

impl Backlog {
    fn new(numbers: Vec<usize>) -> Backlog {
        Backlog { numbers, next: AtomicUsize::new(0) }
    }

    fn take(&self) -> Option<usize> {
        self.numbers.get(self.next.fetch_add(1, Ordering::Relaxed)).copied()
    }
}

/// The cases of a run. Several sets of brokers may take cases from it at the same time.
pub struct Queue<'a> {
    pub cases: &'a [Case],
    /// The numbers of the cases to run. A case has the same number, and so the same names, in each choice.
    pub chosen: &'a [usize],
    pub answers: Option<&'a KafkaAnswers>,
    pub served: &'a [ApiKey],
    pub known: &'a KnownDifferences,
    pub detail: Detail,
    /// A case that has timed out runs once more, alone and on new brokers.
    pub repeats_timeouts: bool,
}

impl Queue<'_> {
    /// Runs all cases on `first` and on `more` further sets of brokers, each on its own thread. Cases that must run
    /// alone follow on new brokers. With a single broker, a case passes when it completes.
    pub fn run(
        &self,
        mut first: ComparedBrokers,
        more: usize,
        another: impl Fn() -> Result<ComparedBrokers> + Sync,
    ) -> Result<Summary> {
        let rank = |number: &usize| isolation::rank(&self.cases[*number].name);
        let (mut alone, beside): (Vec<usize>, Vec<usize>) =
            self.chosen.iter().partition(|number| rank(number).is_some());
        alone.sort_by_key(rank);
        let on_new_brokers = |backlogs: &[&Backlog]| {
            let mut stand = another()?;
            let verdicts = self.work(&mut stand, backlogs)?;
            stand.stop()?;
            Ok::<_, Fault>(verdicts)
        };
        // The first set begins with the cases that need Apache Kafka, so that the other sets seldom start one.
        let is_stored = |number: &&usize| self.answers.is_some_and(|answers| answers.has(&self.cases[**number].name));
        let (stored, live) = beside.iter().partition(is_stored);
        let stored = Backlog::new(stored);
        let live = Backlog::new(live);
        let mut verdicts = std::thread::scope(|scope| {
            let more = more.min(beside.len().saturating_sub(1));
            let others: Vec<_> = (0..more).map(|_| scope.spawn(|| on_new_brokers(&[&stored, &live]))).collect();
            let mut verdicts = self.work(&mut first, &[&live, &stored])?;
            for other in others {
                verdicts.extend(other.join().map_err(|_| "a thread that ran cases panicked")??);
            }
            Ok::<_, Fault>(verdicts)
        })?;
        if beside.is_empty() {
            verdicts.extend(self.work(&mut first, &[&Backlog::new(take(&mut alone))])?);
        }
        first.stop()?;
        if !alone.is_empty() {
            verdicts.extend(on_new_brokers(&[&Backlog::new(alone)])?);
        }
        for number in if self.repeats_timeouts { to_repeat(&verdicts) } else { Vec::new() } {
            let first_try = verdicts[&number].clone();
            verdicts.extend(on_new_brokers(&[&Backlog::new(vec![number])])?);
            print!("{}", second_tries(&self.cases[number].name, &first_try, &verdicts[&number]));
        }
        Ok(Summary::of(self.cases, verdicts))
    }

    /// Takes cases until none is left.
    fn work(&self, stand: &mut ComparedBrokers, backlogs: &[&Backlog]) -> Result<Verdicts> {
        stand.wait_for_coordinators()?;
        let mut verdicts = Verdicts::new();
        while let Some(number) = backlogs.iter().find_map(|backlog| backlog.take()) {
            verdicts.insert(number, self.play(number, stand)?);
        }
        Ok(verdicts)
    }

    /// Runs one case against each broker in turn, and compares the results. A stored answer stands in for Apache Kafka.
    fn play(&self, number: usize, stand: &mut ComparedBrokers) -> Result<Verdict> {
        let name = &self.cases[number].name;
        let start = Instant::now();
        let mut results = Vec::new();
        if let Some(stored) = self.answers.and_then(|answers| answers.get(name)) {
            results = vec![stored, self.ask(number, stand, stand.brokers.len() - 1)?];
            let differs =
                results[1].result.is_ok() && matches!(judge(name, &results, self.known, 1), Verdict::Failed(_));
            if !differs {
                return Ok(report(name, &results, self.known, self.detail, start));
            }
            // Only the real Kafka proves a difference. The answer of Pollux stands.
            println!("     {name} differs from the stored answer, so Kafka runs it");
            stand.start_kafka()?;
            results[0] = self.ask(number, stand, 0)?;
        } else {
            stand.start_kafka()?;
            for index in 0..stand.brokers.len() {
                results.push(self.ask(number, stand, index)?);
            }
        }
        let verdict = report(name, &results, self.known, self.detail, start);
        if let Some(answers) = self.answers.filter(|_| verdict == Verdict::Passed) {
            answers.renew(name, &results[0].result);
        }
        Ok(verdict)
    }

    /// Runs one case against the broker with this index.
    fn ask(&self, number: usize, stand: &mut ComparedBrokers, index: usize) -> Result<BrokerResult> {
        let broker = stand.brokers[index].as_mut();
        let before = broker.pids()?;
        let prefix = isolation::prefix(number);
        let mut context =
            CaseContext { broker, java: &stand.java, prefix, served: self.served, long: self.detail.long };
        let result = run_one(&self.cases[number], &mut context);
        let lived = revive(context.broker, &before)?;
        let result = if lived { result } else { Err("a process of the node ended, see above".into()) };
        Ok(BrokerResult { broker: context.broker.name().to_owned(), result })
    }
}

/// A line for each broker that was late at the first try. `.ci/run` counts these lines.
fn second_tries(case: &str, first: &Verdict, second: &Verdict) -> String {
    let Verdict::TimedOut { late_brokers, .. } = first else { return String::new() };
    let outcome = if *second == Verdict::Passed { "passed" } else { "did not pass" };
    late_brokers.iter().map(|broker| format!("second try: {broker}: {case} timed out, and then {outcome}\n")).collect()
}

/// Compares the results of a case, and prints the verdict.
pub(super) fn report(
    name: &str,
    results: &[BrokerResult],
    known: &KnownDifferences,
    detail: Detail,
    start: Instant,
) -> Verdict {
    let mut report = Vec::new();
    if detail.answers
        && let Some(BrokerResult { result: Ok(value), .. }) = results.first()
    {
        report.push(indented(&format!("{value:#}")));
    }
    known.begin(name);
    let verdict = judge(name, results, known, detail.differences);
    report.push(format!("{} {name} ({:.1} s)", mark(&verdict), start.elapsed().as_secs_f64()));
    if let Verdict::Failed(text) | Verdict::TimedOut { text, .. } | Verdict::Skipped(text) = &verdict {
        report.push(indented(text));
    }
    // One call, since other threads print as well.
    println!("{}", report.join("\n"));
    verdict
}

/// The cases that get a second try. A wrong answer never gets one.
fn to_repeat(verdicts: &Verdicts) -> Vec<usize> {
    let timed_out = verdicts.iter().filter(|(_, verdict)| matches!(verdict, Verdict::TimedOut { .. }));
    let numbers: Vec<usize> = timed_out.map(|(number, _)| *number).collect();
    if numbers.len() <= REPEATS_MAX { numbers } else { Vec::new() }
}

fn mark(verdict: &Verdict) -> &'static str {
    match verdict {
        Verdict::Passed => "ok  ",
        Verdict::Failed(_) => "FAIL",
        Verdict::TimedOut { .. } => "LATE",
        Verdict::Skipped(_) => "skip",
    }
}

fn indented(text: &str) -> String {
    text.lines().map(|line| format!("     {line}")).collect::<Vec<_>>().join("\n")
}

fn run_one(case: &Case, context: &mut CaseContext<'_>) -> Result<Value> {
    let prefix = context.prefix.clone();
    let mut value = (case.run)(context)?;
    if let Some(aside) = value.as_object_mut().and_then(|told| told.remove(ASIDE)) {
        println!("     {} beside {}: {aside}", context.broker.name(), case.name);
    }
    let mut plain = value.to_string().replace(&prefix, "");
    if let Some(foreign) = isolation::foreign_prefix(&plain).filter(|_| isolation::rank(&case.name).is_none()) {
        return Err(format!("the result has a name of another case ({foreign}): add this case to isolation.rs").into());
    }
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
    if serves.is_ok() && broker.pids()? == before && broker.ensure_no_crash().is_ok() {
        return Ok(true);
    }
    println!("     {} lost a process; it said last:", broker.name());
    println!("{}", indented(&broker.log_tail()));
    // After a crash, the kill works and returns the crash as its error.
    if let Err(crash) = broker.kill(harness::ProcessesToKill::Everything) {
        println!("{}", indented(&crash.to_string()));
    }
    broker.start()?;
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn late() -> Verdict {
        Verdict::TimedOut { text: String::new(), late_brokers: ["pollux".to_owned()].into() }
    }

    #[test]
    fn a_second_try_names_the_late_broker() {
        assert_eq!(second_tries("a", &late(), &Verdict::Passed), "second try: pollux: a timed out, and then passed\n");
    }

    #[test]
    fn the_summary_keeps_the_order_of_the_cases() {
        let cases: Vec<Case> = ["a", "b", "c", "d"].map(|name| Case::new(name, |_| Ok(json!(1)))).into();
        let failed = Verdict::Failed("why".to_owned());
        let summary =
            Summary::of(&cases, [(3, late()), (2, Verdict::Passed), (1, failed), (0, Verdict::Passed)].into());
        assert_eq!(summary.passed, ["a", "c"]);
        assert_eq!(summary.failed, ["b", "d"]);
    }

    #[test]
    fn only_a_few_timeouts_are_repeated() {
        let why = String::new;
        let verdicts = [Verdict::Passed, Verdict::Failed(why()), late(), Verdict::Skipped(why())];
        assert_eq!(to_repeat(&verdicts.into_iter().enumerate().collect()), [2]);
        let many = (0..=REPEATS_MAX).map(|number| (number, late())).collect();
        assert_eq!(to_repeat(&many), [0; 0]);
    }
}

//! Runs each case against Apache Kafka and Pollux, and compares the results.

use super::case::{Case, CaseContext};
use super::isolation;
use super::known::KnownDifferences;
use super::traps_groups::coordinated;
use super::verdict::{BrokerResult, Verdict, judge};
use crate::jvm::Runner;
use crate::node::BrokerProcess;
use crate::raw::RawConnection;
use crate::transactional::wait_for_coordinators;
use crate::{Fault, Result, raw_share};
use perf::client::{Connection, api_versions_request};
use serde_json::Value;
use std::cell::RefCell;
use std::collections::BTreeMap;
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
type Verdicts = BTreeMap<usize, Verdict>;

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
            Verdict::Failed(_) | Verdict::TimedOut(_) => self.failed.push(name.to_owned()),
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

/// The brokers that are compared, and the JVM for Kafka's clients and tools.
pub struct ComparedBrokers {
    pub brokers: Vec<Box<dyn BrokerProcess>>,
    pub java: RefCell<Runner>,
}

impl ComparedBrokers {
    /// Waits until each broker has its internal topics, and has loaded all their partitions. Otherwise a result would
    /// depend on the cases before it, and on how fast a broker loads.
    fn wait_for_coordinators(&self) -> Result<()> {
        for broker in &self.brokers {
            let mut raw = RawConnection::new(broker.address());
            wait_for_coordinators(&mut raw)?;
            raw_share::wait_for_coordinators(&mut raw)?;
            // Consecutive characters have consecutive hashes, so these groups cover every partition.
            ('0'..='z').try_for_each(|group| coordinated(&mut raw, &group.to_string()))?;
        }
        Ok(())
    }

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
            (0..self.cases.len()).partition(|number| rank(number).is_some());
        alone.sort_by_key(rank);
        let on_new_brokers = |numbers: &[usize], next: &AtomicUsize| {
            let mut stand = another()?;
            let verdicts = self.work(&mut stand, numbers, next)?;
            stand.stop()?;
            Ok::<_, Fault>(verdicts)
        };
        let next = AtomicUsize::new(0);
        let mut verdicts = std::thread::scope(|scope| {
            let more = more.min(beside.len().saturating_sub(1));
            let others: Vec<_> = (0..more).map(|_| scope.spawn(|| on_new_brokers(&beside, &next))).collect();
            let mut verdicts = self.work(&mut first, &beside, &next)?;
            for other in others {
                verdicts.extend(other.join().map_err(|_| "a thread that ran cases panicked")??);
            }
            Ok::<_, Fault>(verdicts)
        })?;
        if beside.is_empty() {
            verdicts.extend(self.work(&mut first, &take(&mut alone), &AtomicUsize::new(0))?);
        }
        first.stop()?;
        if !alone.is_empty() {
            verdicts.extend(on_new_brokers(&alone, &AtomicUsize::new(0))?);
        }
        for number in if self.repeats_timeouts { to_repeat(&verdicts) } else { Vec::new() } {
            println!("once more after a timeout: {}", self.cases[number].name);
            verdicts.extend(on_new_brokers(&[number], &AtomicUsize::new(0))?);
        }
        Ok(Summary::of(self.cases, verdicts))
    }

    /// Takes cases until none is left.
    fn work(&self, stand: &mut ComparedBrokers, numbers: &[usize], next: &AtomicUsize) -> Result<Verdicts> {
        stand.wait_for_coordinators()?;
        let mut verdicts = Verdicts::new();
        while let Some(number) = numbers.get(next.fetch_add(1, Ordering::Relaxed)) {
            verdicts.insert(*number, self.play(&self.cases[*number], *number, stand)?);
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
            let result = if lived { result } else { Err("a process of the node ended, see above".into()) };
            results.push(BrokerResult { broker: broker.name().to_owned(), result });
        }
        Ok(report(&case.name, &results, self.known, self.detail, start))
    }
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
    if let Verdict::Failed(text) | Verdict::TimedOut(text) | Verdict::Skipped(text) = &verdict {
        report.push(indented(text));
    }
    // One call, since other threads print as well.
    println!("{}", report.join("\n"));
    verdict
}

/// The cases that get a second try. A wrong answer never gets one.
fn to_repeat(verdicts: &Verdicts) -> Vec<usize> {
    let timed_out = verdicts.iter().filter(|(_, verdict)| matches!(verdict, Verdict::TimedOut(_)));
    let numbers: Vec<usize> = timed_out.map(|(number, _)| *number).collect();
    if numbers.len() <= REPEATS_MAX { numbers } else { Vec::new() }
}

fn mark(verdict: &Verdict) -> &'static str {
    match verdict {
        Verdict::Passed => "ok  ",
        Verdict::Failed(_) => "FAIL",
        Verdict::TimedOut(_) => "LATE",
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
    let prefix = isolation::prefix(number);
    let CaseEnvironment { broker, java, served, long } = around;
    let mut context = CaseContext { broker, java, prefix: prefix.clone(), served, long };
    let mut value = (case.run)(&mut context)?;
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
    if serves.is_ok() && broker.pids()? == before {
        return Ok(true);
    }
    println!("     {} lost a process; it said last:", broker.name());
    println!("{}", indented(&broker.log_tail()));
    broker.kill(crate::node::ProcessesToKill::Everything)?;
    broker.start()?;
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_summary_keeps_the_order_of_the_cases() {
        let cases: Vec<Case> = ["a", "b", "c", "d"].map(|name| Case::new(name, |_| Ok(json!(1)))).into();
        let (failed, late) = (Verdict::Failed("why".to_owned()), Verdict::TimedOut("why".to_owned()));
        let summary = Summary::of(&cases, [(3, late), (2, Verdict::Passed), (1, failed), (0, Verdict::Passed)].into());
        assert_eq!(summary.passed, ["a", "c"]);
        assert_eq!(summary.failed, ["b", "d"]);
    }

    #[test]
    fn only_a_few_timeouts_are_repeated() {
        let why = String::new;
        let verdicts = [Verdict::Passed, Verdict::Failed(why()), Verdict::TimedOut(why()), Verdict::Skipped(why())];
        assert_eq!(to_repeat(&verdicts.into_iter().enumerate().collect()), [2]);
        let many = (0..=REPEATS_MAX).map(|number| (number, Verdict::TimedOut(why()))).collect();
        assert_eq!(to_repeat(&many), [0; 0]);
    }
}

//! Leads the threads through the warm-up and the steps, and keeps the report up to date.

use super::options::Setup;
use super::page::page;
use super::report::{Report, Step, Verification};
use super::schedule::Load;
use super::search::Search;
use super::stages::Snapshot;
use super::tally::Tally;
use super::topics::{OwnTopics, REPLICAS};
use super::verdict::{conclude, grouped, judge, millis, step_result};
use super::worker::Worker;
use crate::clock::Clock;
use crate::error::{PerfError, refused};
use crate::results::files::write_file;
use crate::results::report::print_line;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The threads get so long to start before the first record of a step is due.
const HEAD_START: Duration = Duration::from_millis(50);
const BETWEEN_LOOKS: Duration = Duration::from_millis(100);

/// Writes the JSON and the page. It tries the page also if the JSON fails.
pub(super) fn save(report: &Report, setup: &Setup) -> Result<(), PerfError> {
    let json = write_file(&setup.json, &(serde_json::to_string(report).expect("all keys are text") + "\n"));
    json.and(write_file(&setup.html, &page(std::slice::from_ref(report))))
}

pub(super) struct Steps<'a> {
    setup: &'a Setup,
    topics: &'a mut OwnTopics,
    report: &'a mut Report,
    stop: &'a AtomicBool,
    clock: Clock,
    workers: Vec<Worker<'a>>,
}

impl<'a> Steps<'a> {
    pub fn new(setup: &'a Setup, topics: &'a mut OwnTopics, report: &'a mut Report, stop: &'a AtomicBool) -> Steps<'a> {
        Steps { setup, topics, report, stop, clock: Clock::start(), workers: Vec::new() }
    }

    /// An error says why the run is not complete. The report then has what was measured before.
    pub fn run(mut self, out: &mut dyn Write) -> Result<(), PerfError> {
        let settings = &self.setup.settings;
        let mut search = Search::new(self.setup.plan.clone(), settings.attempts);
        self.prepare(out)?;
        if let Some(rate) = search.rate().filter(|_| settings.warm_up_seconds > 0.0) {
            self.await_replicas()?;
            print_line(out, &format!("Warming up for {} s", settings.warm_up_seconds))?;
            self.apply(rate, settings.warm_up_seconds).1?;
        }
        while let Some(rate) = search.rate() {
            self.await_replicas()?;
            if let Err(error) = self.topics.trim() {
                tracing::warn!("the records of earlier steps stay on the drives until the run ends: {error}");
            }
            search.note(self.measure(rate, out)?);
            if self.report.has_measured_step()
                && let Err(error) = save(self.report, self.setup)
            {
                tracing::warn!("the run goes on, and tries again to write its results later: {error}");
            }
        }
        Ok(())
    }

    fn ensure_not_stopped(&self) -> Result<(), PerfError> {
        match self.stop.load(Ordering::Relaxed) {
            true => Err(PerfError::Cluster("a signal has interrupted the run".to_owned())),
            false => Ok(()),
        }
    }

    fn prepare(&mut self, out: &mut dyn Write) -> Result<(), PerfError> {
        let Setup { clients, settings, topic_prefix, .. } = self.setup;
        let configs: Vec<(String, String)> = settings.topic_configs.clone().into_iter().collect();
        for thread in 0..settings.threads {
            self.ensure_not_stopped()?;
            self.topics.create(topic_prefix, settings.partitions_per_thread, &configs)?;
            let topic = &self.topics.names()[usize::from(thread)];
            print_line(out, &format!("Created the topic {topic}"))?;
            self.workers.push(Worker::connect(clients, topic, thread.into(), self.clock, self.stop)?);
        }
        Ok(())
    }

    /// Repeats `look` until it succeeds, for at most the timeout.
    fn patiently<T>(&mut self, look: impl Fn(&mut OwnTopics) -> Result<T, PerfError>) -> Result<T, PerfError> {
        let until = Instant::now() + self.setup.clients.timeout;
        loop {
            self.ensure_not_stopped()?;
            match look(self.topics) {
                Err(_) if Instant::now() < until => std::thread::sleep(BETWEEN_LOOKS),
                result => return result,
            }
        }
    }

    /// A step with fewer replicas would measure an easier task.
    fn await_replicas(&mut self) -> Result<(), PerfError> {
        let seconds = self.setup.clients.timeout.as_secs_f64();
        self.patiently(|topics| match topics.under_replicated()? {
            0 => Ok(()),
            count => Err(PerfError::Cluster(format!(
                "{count} partitions have had fewer than {REPLICAS} replicas in sync for {seconds} s (--timeout): \
                 check that all brokers run"
            ))),
        })
    }

    /// Runs all threads at one rate, and verifies their records. There are figures even after an error.
    fn apply(&mut self, rate: u64, seconds: f64) -> (Step, Result<(), PerfError>) {
        let load = Load {
            start: self.clock.now().monotonic + HEAD_START,
            length: Duration::from_secs_f64(seconds),
            rate,
            threads: self.workers.len() as u64,
        };
        let result = std::thread::scope(|scope| {
            let mut threads = Vec::new();
            for worker in &mut self.workers {
                let thread = std::thread::Builder::new().name("load".to_owned());
                threads.push(thread.spawn_scoped(scope, move || worker.run(load)).map_err(refused("a thread"))?);
            }
            threads.into_iter().try_for_each(|it| it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        let mut tally = Tally::new(load);
        self.workers.iter().for_each(|worker| tally.add(worker.tally()));
        let found = self.workers.iter().map(Worker::verification).fold(Verification::default(), Verification::plus);
        let result = match found.has_faults() {
            true => Err(PerfError::Cluster("the consumers have not read what the producers have sent".to_owned())),
            false => result.and(self.ensure_not_stopped()),
        };
        self.report.verification = found;
        (tally.step(), result)
    }

    /// Runs one step. Returns whether it has kept the goal.
    fn measure(&mut self, rate: u64, out: &mut dyn Write) -> Result<bool, PerfError> {
        let setup = self.setup;
        let before = Snapshot::take(&setup.metrics);
        print_line(out, &format!("Step {}: {} records/s", self.report.steps.len() + 1, grouped(rate)))?;
        let (mut step, result) = self.apply(rate, setup.settings.step_seconds);
        let under_replicated = result.and_then(|()| self.patiently(OwnTopics::under_replicated));
        step.under_replicated_partitions = *under_replicated.as_ref().unwrap_or(&0);
        let (stages, nodes) = Snapshot::take(&setup.metrics).since(&before);
        step.stages = stages;
        step.nodes = nodes;
        judge(&mut step, &setup.settings, under_replicated.is_err());
        let has_kept_goal = step.has_kept_goal();
        let line = step_line(&step);
        self.report.steps.push(step);
        conclude(self.report);
        print_line(out, &line)?;
        under_replicated.map(|_| has_kept_goal)
    }
}

fn step_line(step: &Step) -> String {
    if !step.has_acknowledgements() {
        return format!("  {}: no record was acknowledged", step_result(step));
    }
    let waiting = match step.unanswered {
        0 => String::new(),
        count => format!("; {} records still waited for an acknowledgement", grouped(count)),
    };
    format!(
        "  {}: p50 {} ms, p99 {} ms, max {} ms, end-to-end p99 {} ms, client {:.0} % busy and {} ms late (p99){waiting}",
        step_result(step),
        millis(step.produce_ms.p50),
        millis(step.produce_ms.p99),
        millis(step.produce_ms.max),
        millis(step.end_to_end_ms.p99),
        step.client_busy * 100.0,
        millis(step.client_lag_ms.p99),
    )
}

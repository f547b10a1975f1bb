//! Two instances of a Kafka Streams application count words, and join orders with payments.

use super::campaign::{Application, Campaign, RunningApplication};
use super::groups::ensure_type;
use super::instance::JavaProgram;
use super::records::{Input, Order, Output, Values, count};
use crate::Result;
use crate::cases::case::CaseContext;
use base::Random;
use harness::scratch_folder;
use serde_json::Value;
use std::net::SocketAddr;
use std::ops::Range;
use std::process::Command;

const PARTITIONS: i32 = 2;
const WORDS: u64 = 500;
const WORDS_PER_LINE: usize = 2;

pub(super) struct CountAndJoin {
    program: JavaProgram,
    broker: SocketAddr,
    prefix: String,
    protocol: &'static str,
    scratch: tempfile::TempDir,
    random: Random,
    lines: Input,
    orders: Input,
    payments: Input,
}

/// `protocol` is the value of `group.protocol`.
pub(super) fn start(context: &CaseContext<'_>, protocol: &'static str) -> Result<Campaign<CountAndJoin>> {
    let scratch = scratch_folder("streams")?;
    let application = CountAndJoin {
        program: JavaProgram::compile("streams", scratch.path())?,
        broker: context.address(),
        prefix: context.prefix.clone(),
        protocol,
        scratch,
        random: Random::from_seed(19),
        lines: Input::create(context, "lines", PARTITIONS)?,
        orders: Input::create(context, "orders", PARTITIONS)?,
        payments: Input::create(context, "payments", PARTITIONS)?,
    };
    let counts = Output::create(context, "counts", PARTITIONS, Order::Fixed)?;
    let pairs = Output::create(context, "pairs", PARTITIONS, Order::Any)?;
    Campaign::start(context, application, vec![counts, pairs])
}

/// The application in a cluster that is destroyed and restored. The first broker leads all of `topics`.
pub(crate) struct RestorableStreams(Campaign<CountAndJoin>);

impl RestorableStreams {
    pub(crate) fn start(context: &CaseContext<'_>, protocol: &'static str) -> Result<RestorableStreams> {
        start(context, protocol).map(RestorableStreams)
    }

    /// Those of the input and the output.
    pub(crate) fn topics(&self) -> Vec<String> {
        let CountAndJoin { lines, orders, payments, .. } = self.0.application();
        let inputs = [lines, orders, payments].map(Input::topic);
        inputs.into_iter().chain(self.0.output_topics()).map(str::to_owned).collect()
    }

    pub(crate) fn work(&mut self) -> Result<()> {
        self.0.work()
    }

    pub(crate) fn stop(&mut self) {
        self.0.stop();
    }

    /// Starts the instances, whose stores were only in memory. The expected output then follows from the restored input.
    pub(crate) fn resume_at(&mut self, broker: SocketAddr) -> Result<()> {
        self.0.move_to(broker, |application| {
            application.broker = broker;
            let CountAndJoin { lines, orders, payments, .. } = application;
            [&mut *lines, orders, payments].into_iter().try_for_each(|input| input.move_to(broker))?;
            Ok(count(lines.written()) as u64)
        })
    }

    /// Waits until the output is complete and right. Returns some counts.
    pub(crate) fn finish(&mut self) -> Result<Value> {
        self.0.finish()
    }
}

impl Application for CountAndJoin {
    const INSTANCES: usize = 2;
    const KILLS: usize = 2;
    const RECORDS_PER_STEP: u64 = WORDS_PER_LINE as u64;

    fn command(&self, instance: usize) -> Result<Command> {
        let mut command = self.program.command("CountAndJoin")?;
        command.args([&self.broker.to_string(), &self.prefix]).arg(self.scratch.path().join(instance.to_string()));
        command.arg(self.protocol);
        Ok(command)
    }

    fn transactional_id(&self, _: usize, log: &str) -> Option<String> {
        log.lines().rev().find_map(|line| line.strip_prefix("transactional.id=")).map(str::to_owned)
    }

    fn feed(&mut self, steps: Range<u64>) -> Result<()> {
        let random = &mut self.random;
        let mut line = || [(); WORDS_PER_LINE].map(|()| format!("w{}", random.below(WORDS))).join(" ");
        self.lines.write(steps.clone().map(|step| (step, line())))?;
        // A key may be as old as the run. So many pairs need state from before a kill.
        self.orders.write(steps.clone().map(|step| (random.below(step + 1), format!("o{step}"))))?;
        self.payments.write(steps.map(|step| (random.below(step + 1), format!("p{step}"))))
    }

    fn check_group(&self) -> Result<()> {
        ensure_type(self.broker, &format!("{}streams", self.prefix), self.protocol)
    }

    fn expected(&self) -> Vec<Values> {
        let mut counts = Values::new();
        for word in self.lines.written().values().flatten().flat_map(|line| line.split(' ')) {
            let updates = counts.entry(word.to_owned()).or_default();
            updates.push((updates.len() + 1).to_string());
        }
        let mut pairs = Values::new();
        for (key, orders) in self.orders.written() {
            for payment in self.payments.written().get(key).into_iter().flatten() {
                pairs.entry(key.clone()).or_default().extend(orders.iter().map(|order| format!("{order}+{payment}")));
            }
        }
        vec![counts, pairs]
    }
}

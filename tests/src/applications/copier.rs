//! Kafka's TransactionalMessageCopier copies one topic to another. It aborts a third of its transactions at random.

use super::campaign::{Application, Campaign};
use super::records::{Input, Order, Output, Values};
use crate::cases::case::CaseContext;
use crate::{Result, jvm};
use std::net::SocketAddr;
use std::ops::Range;
use std::process::Command;

/// One for each copier.
const PARTITIONS: i32 = 2;
/// A new copier asks for stable offsets before it fences the old one. So it may wait for this timeout.
const TRANSACTION_TIMEOUT_MS: &str = "6000";

/// How a copier gets its partitions.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Assignment {
    Fixed,
    /// The copiers are members of a group, and commit offsets with its generation (KIP-447).
    ByGroup,
}

pub(super) struct Copiers {
    broker: SocketAddr,
    prefix: String,
    assignment: Assignment,
    input: Input,
}

pub(super) fn start(context: &CaseContext<'_>, assignment: Assignment) -> Result<Campaign<Copiers>> {
    let input = Input::create(context, "input", PARTITIONS)?;
    let output = Output::create(context, "output", PARTITIONS, Order::Fixed)?;
    let copiers = Copiers { broker: context.address(), prefix: context.prefix.clone(), assignment, input };
    Campaign::start(context, copiers, vec![output])
}

impl Copiers {
    fn id(&self, instance: usize) -> String {
        format!("{}copier-{instance}", self.prefix)
    }
}

impl Application for Copiers {
    const INSTANCES: usize = PARTITIONS as usize;
    const KILLS: usize = 2;

    fn command(&self, instance: usize) -> Result<Command> {
        let mut command = jvm::java(&jvm::quick_options(), &[])?;
        command.arg("org.apache.kafka.tools.TransactionalMessageCopier");
        command.args(["--broker-list", &self.broker.to_string(), "--transactional-id", &self.id(instance)]);
        for (option, name) in [("--input-topic", "input"), ("--output-topic", "output"), ("--consumer-group", "group")]
        {
            command.args([option, &format!("{}{name}", self.prefix)]);
        }
        command.args(["--input-partition", &instance.to_string(), "--enable-random-aborts"]);
        command.args(["--transaction-size", "10", "--transaction-timeout", TRANSACTION_TIMEOUT_MS]);
        if self.assignment == Assignment::ByGroup {
            command.args(["--group-mode", "--use-group-metadata"]);
        }
        Ok(command)
    }

    fn transactional_id(&self, instance: usize, _: &str) -> Option<String> {
        Some(self.id(instance))
    }

    /// Each partition has one key, so the check covers the order of all its records.
    fn feed(&mut self, steps: Range<u64>) -> Result<()> {
        self.input.write(steps.map(|step| (step % PARTITIONS as u64, step.to_string())))
    }

    fn expected(&self) -> Vec<Values> {
        vec![self.input.written().clone()]
    }
}

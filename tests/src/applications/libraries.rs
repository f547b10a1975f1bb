//! Transactions with the libraries of Python (confluent-kafka) and Go (franz-go). Both programs do the same:
//!
//! 1. A producer writes a letter to both partitions of a topic in each transaction. It commits `a`, aborts `b`, commits
//!    `c`, and leaves `d` open. Consumers read with both isolation levels.
//! 2. A second producer takes the transactional id. The first tries to commit, and the second commits `e`.
//! 3. A member of a group copies three records, with its offsets in the transaction. It aborts, and then commits.

use super::instance::sources;
use super::records::{Input, Order, Output};
use crate::cases::case::{CaseContext, Skip};
use crate::topics::create;
use crate::{Result, wait};
use harness::NODE_PATIENCE;
use harness::java::workspace;
use harness::process::{self, prefixed};
use serde_json::{Value, json};
use std::process::Command;
use std::time::Duration;

const PROGRAM_PATIENCE: Duration = Duration::from_secs(120);
const INPUT_RECORDS: u64 = 3;

pub(super) fn python(context: &mut CaseContext<'_>) -> Result<Value> {
    // librdkafka has a code of its own for a fenced producer.
    run(context, python_program("transactions.py")?, "_FENCED")
}

pub(crate) fn python_program(name: &str) -> Result<Command> {
    let mut command = installed("python/bin/python")?;
    command.arg(sources("python").join(name));
    Ok(command)
}

pub(super) fn go(context: &mut CaseContext<'_>) -> Result<Value> {
    run(context, installed("franz-go")?, "PRODUCER_FENCED")
}

pub(super) fn installed(program: &str) -> Result<Command> {
    let path = workspace().join("target/applications").join(program);
    if !path.is_file() {
        return Err(Skip(format!("target/applications/{program} is missing: run .ci/run client-libraries")).into());
    }
    Ok(prefixed(&[], path.as_os_str()))
}

/// Runs a program with the address and the prefix as its last arguments. Returns the JSON that it has printed.
pub(super) fn printed(context: &CaseContext<'_>, mut command: Command) -> Result<Value> {
    command.args([&context.address().to_string(), &context.prefix]);
    let finished = process::run(command, "the program", b"", PROGRAM_PATIENCE)?;
    if !finished.success {
        return Err(format!("the program failed:\n{}", finished.err).into());
    }
    Ok(serde_json::from_str(&finished.out)?)
}

fn run(context: &CaseContext<'_>, command: Command, fenced: &str) -> Result<Value> {
    create(&mut context.raw(), &context.name("letters"), 2, &[])?;
    let mut input = Input::create(context, "input", 1)?;
    input.write((0..INPUT_RECORDS).map(|number| (0, number.to_string())))?;
    let mut copy = Output::create(context, "copy", 1, Order::Fixed)?;
    let seen = printed(context, command)?;
    let expected = json!({
        "committed while open": ["ac", "ac"],
        "uncommitted while open": ["abcd", "abcd"],
        "commit of the old producer": fenced,
        "committed at the end": ["ace", "ace"],
        "offset after the abort": -1,
        "offset after the commit": INPUT_RECORDS,
    });
    if seen != expected {
        return Err(format!("the program saw {seen} instead of {expected}").into());
    }
    wait::until("the copy", NODE_PATIENCE, || {
        copy.read()?;
        Ok(copy.is_complete(input.written())?.then_some(()))
    })?;
    Ok(json!({ "seen": seen, "aborted copies": copy.aborted_records() }))
}

//! Commands the share consumers of `CommandedConsumer.java` or `share.py`. Each command and each answer is a line of
//! JSON. A command has the number of its `consumer`, and a `verb`. The program ends if the library throws an error.
//!
//! | verb | further fields | answer |
//! |---|---|---|
//! | `open` | `topic`, `settings` | |
//! | `poll` | `wait_ms` | offset, delivery count and value of each record. An unreadable one has the count 0 |
//! | `acknowledge`, `acknowledge-offset` | `offset`, `type` | |
//! | `commit-sync` | | the error codes |
//! | `commit-async`, `close` | | |
//! | `results` | | the last code that the commit callback got for each offset |
//!
//! `share.go` accepts every record. It obeys only `open`, `poll`, `commit-sync` and `close`.

use super::delivery::{Acknowledgement, Delivery, ensure_equal, value_at};
use super::queue::Queue;
use crate::{Result, jvm, wait};
use harness::NODE_PATIENCE;
use harness::process::Process;
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

pub(super) const MODE: &str = "share.acknowledgement.mode";
/// If a poll of Java begins just as records arrive, the library fetches ahead. It then acquires records that a scene
/// means for another consumer.
const LONG_POLL: Duration = NODE_PATIENCE;

pub(super) struct Program {
    process: RefCell<Process>,
    answers: Receiver<String>,
    opened: Cell<u32>,
}

impl Program {
    pub(super) fn start(command: Command, log: &Path) -> Result<Program> {
        let mut process = Process::start(command, "the share consumers", log, true)?;
        let answers = jvm::lines(process.child().stdout.take().ok_or("the output is piped")?);
        Ok(Program { process: RefCell::new(process), answers, opened: Cell::new(0) })
    }

    /// The consumer acknowledges explicitly, unless `more` says otherwise.
    pub(super) fn open(&self, queue: &Queue, more: &[(&str, &str)]) -> Result<Consumer<'_>> {
        let place = queue.place();
        let bootstrap = place.bootstrap[0].to_string();
        let mut settings = json!({ "bootstrap.servers": bootstrap, "group.id": place.group, MODE: "explicit" });
        for (name, value) in more {
            settings[name] = json!(value);
        }
        self.opened.set(self.opened.get() + 1);
        let consumer = Consumer { program: self, number: self.opened.get() };
        consumer.ask(json!({ "verb": "open", "topic": place.topic, "settings": settings }))?;
        Ok(consumer)
    }

    pub(super) fn kill(&self) -> Result<()> {
        self.process.borrow_mut().kill().map(drop)
    }

    pub(super) fn log_tail(&self) -> String {
        self.process.borrow().tail()
    }
}

pub(super) struct Consumer<'a> {
    program: &'a Program,
    number: u32,
}

impl Consumer<'_> {
    fn ask(&self, mut command: Value) -> Result<Value> {
        command["consumer"] = json!(self.number);
        let mut process = self.program.process.borrow_mut();
        process.child().stdin.as_mut().ok_or("the input is piped")?.write_all(format!("{command}\n").as_bytes())?;
        match self.program.answers.recv_timeout(2 * NODE_PATIENCE) {
            Ok(line) => Ok(serde_json::from_str(&line)?),
            Err(RecvTimeoutError::Timeout) => Err(wait::TimedOut(format!("{command} got no answer")).into()),
            Err(RecvTimeoutError::Disconnected) => Err(format!("the program has ended at {command}").into()),
        }
    }

    pub(super) fn call(&self, verb: &str) -> Result<Value> {
        self.ask(json!({ "verb": verb }))
    }

    pub(super) fn poll_values(&self, wait: Duration) -> Result<Vec<(Delivery, String)>> {
        let answer = self.ask(json!({ "verb": "poll", "wait_ms": wait.as_millis() }))?;
        let records: Vec<(i64, i16, String)> = serde_json::from_value(answer)?;
        Ok(records.into_iter().map(|(offset, count, value)| (Delivery { offset, count }, value)).collect())
    }

    pub(super) fn poll(&self, wait: Duration) -> Result<Vec<Delivery>> {
        let checked = self.poll_values(wait)?.into_iter().map(|(delivery, value)| {
            ensure_equal("the value of a record", value, value_at(delivery.offset))?;
            Ok(delivery)
        });
        checked.collect()
    }

    pub(super) fn next_records(&self, poll: Duration) -> Result<Vec<Delivery>> {
        wait::until("records", NODE_PATIENCE, || Ok(Some(self.poll(poll)?).filter(|records| !records.is_empty())))
    }

    /// The next poll that has records must have these.
    pub(super) fn take(&self, expected: &[Delivery]) -> Result<()> {
        let found =
            self.next_records(LONG_POLL).map_err(|fault| wait::reworded(&fault, format!("{fault}: {expected:?}")))?;
        ensure_equal("a poll", found.as_slice(), expected)
    }

    /// The next deliveries must be these, in any order and in any number of polls. `decide` acknowledges each.
    pub(super) fn work(&self, expected: &[Delivery], decide: fn(Delivery) -> Acknowledgement) -> Result<()> {
        let mut missing = expected.to_vec();
        while !missing.is_empty() {
            let records = self.next_records(LONG_POLL);
            for delivery in records.map_err(|fault| wait::reworded(&fault, format!("{fault}: {missing:?}")))? {
                let at = missing.iter().position(|one| *one == delivery);
                missing.remove(at.ok_or_else(|| format!("{delivery:?} came instead of {missing:?}"))?);
                self.acknowledge(delivery.offset, decide(delivery))?;
            }
            self.commit()?;
        }
        Ok(())
    }

    pub(super) fn accept(&self, expected: &[Delivery]) -> Result<()> {
        self.work(expected, |_| Acknowledgement::Accept)
    }

    pub(super) fn acknowledge(&self, offset: i64, kind: Acknowledgement) -> Result<()> {
        self.ask(json!({ "verb": "acknowledge", "offset": offset, "type": kind as i8 })).map(drop)
    }

    pub(super) fn acknowledge_offset(&self, offset: i64, kind: Acknowledgement) -> Result<()> {
        self.ask(json!({ "verb": "acknowledge-offset", "offset": offset, "type": kind as i8 })).map(drop)
    }

    pub(super) fn commit(&self) -> Result<()> {
        ensure_equal("the errors of a commit", self.call("commit-sync")?, json!([]))
    }

    pub(super) fn close(&self) -> Result<()> {
        self.call("close").map(drop)
    }

    /// The callback must have reported a success for each of these offsets.
    pub(super) fn ensure_confirmed(&self, mut offsets: impl Iterator<Item = i64>) -> Result<()> {
        let results = self.call("results")?;
        let missing = offsets.find(|offset| results[offset.to_string()] != 0);
        missing.map_or(Ok(()), |offset| Err(format!("the callback lacks a success of {offset}: {results}").into()))
    }
}

//! Topics, kcat, and commands that run while a case goes on.

use crate::cases::case::CaseContext;
use crate::commands::invocation::{PATIENCE, expect_text, pollux};
use crate::{Result, tools, topics, wait};
use harness::process::{self, Process};
use harness::scratch_folder;
use rustix::process::Signal;
use serde_json::Value;
use std::io::Write;
use std::process::{ChildStdout, Command};
use tempfile::TempDir;

pub(super) fn create(context: &CaseContext<'_>, name: &str, partitions: i32) -> Result<()> {
    topics::create(&mut context.raw(), &context.name(name), partitions, &[]).map(drop)
}

pub(super) fn kcat(context: &CaseContext<'_>, line: &str, input: &str) -> Result<String> {
    let line = line.replace('~', &context.prefix);
    let words: Vec<&str> = line.split(' ').chain(["-X", "fetch.wait.max.ms=10", "-X", "check.crcs=true"]).collect();
    Ok(tools::need(tools::kcat(context, &words, input)?, "kcat")?.out)
}

pub(super) fn sorted_lines(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

pub(super) fn json_lines(records: impl IntoIterator<Item = Value>) -> String {
    records.into_iter().map(|record| format!("{record}\n")).collect()
}

pub(super) struct Running {
    process: Process,
    _folder: TempDir,
}

impl Running {
    pub fn pollux(context: &CaseContext<'_>, line: &str) -> Result<Running> {
        Running::start(pollux(context, line).command()?, false)
    }

    /// The command blocks when the caller does not read its output.
    pub fn piped(context: &CaseContext<'_>, line: &str) -> Result<(Running, ChildStdout)> {
        let mut running = Running::start(pollux(context, line).command()?, true)?;
        let out = running.process.child().stdout.take().ok_or("the output is a pipe")?;
        wait::until("the first output", PATIENCE, || Ok((rustix::io::ioctl_fionread(&out)? > 0).then_some(())))?;
        Ok((running, out))
    }

    pub fn start(command: Command, is_piped: bool) -> Result<Running> {
        let folder = scratch_folder("records")?;
        let process = Process::start(command, "a command", &folder.path().join("output"), is_piped)?;
        Ok(Running { process, _folder: folder })
    }

    pub fn write(&mut self, text: &str) -> Result<()> {
        Ok(self.process.child().stdin.as_mut().ok_or("the input is a pipe")?.write_all(text.as_bytes())?)
    }

    /// Its standard error, and its standard output unless that is piped.
    pub fn output(&self) -> Result<String> {
        Ok(std::fs::read_to_string(self.process.log())?)
    }

    pub fn wait_for(&self, text: &str) -> Result<()> {
        wait::until_success(text, PATIENCE, || expect_text(&self.output()?, text))
    }

    pub fn stop(self, signal: Signal, code: i32) -> Result<String> {
        process::signal(self.process.id(), signal)?;
        self.ends_with(code)
    }

    pub fn ends_with(mut self, code: i32) -> Result<String> {
        match wait::until("the end of a command", PATIENCE, || self.process.ended())? {
            status if status.code() == Some(code) => self.output(),
            status => Err(format!("expected the exit code {code}, found {status}: {}", self.process.tail()).into()),
        }
    }
}

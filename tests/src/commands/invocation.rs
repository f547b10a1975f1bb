//! Runs one command of the executable, with pipes or on a terminal, and checks what it prints.

use crate::cases::case::CaseContext;
use crate::{Result, subject, wait};
use harness::process::{self, FinishedProcess, Process};
use harness::scratch_folder;
use harness::secured_run::tool_arguments;
use serde_json::Value;
use std::fmt::Debug;
use std::io::Write;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

pub const PATIENCE: Duration = Duration::from_secs(120);

/// A command for the broker of a case. Spaces separate the words of `line`, and `~` is the prefix of the case's names.
pub fn pollux(context: &CaseContext<'_>, line: &str) -> Invocation {
    let mut invocation = Invocation::at(context.address(), &line.replace('~', &context.prefix));
    invocation.words.extend(tool_arguments());
    invocation.prefix.clone_from(&context.prefix);
    invocation
}

pub struct Invocation {
    words: Vec<String>,
    variables: Vec<(String, String)>,
    input: Vec<u8>,
    /// What begins the names of the case, if it shares its broker.
    prefix: String,
}

impl Invocation {
    /// A command for any listener. It gets no options for TLS.
    pub fn at(address: SocketAddr, line: &str) -> Invocation {
        let words = line.split_whitespace().map(str::to_owned).collect();
        let invocation = Invocation { words, variables: Vec::new(), input: Vec::new(), prefix: String::new() };
        invocation.env("POLLUX_BOOTSTRAP_SERVER", &address.to_string()).env("TZ", "UTC")
    }

    /// Adds one word as it is.
    pub fn arg(mut self, word: &str) -> Invocation {
        self.words.push(word.to_owned());
        self
    }

    pub fn env(mut self, name: &str, value: &str) -> Invocation {
        self.variables.push((name.to_owned(), value.to_owned()));
        self
    }

    pub fn input(mut self, input: impl Into<Vec<u8>>) -> Invocation {
        self.input = input.into();
        self
    }

    /// For a case that starts and ends the process itself.
    pub fn command(&self) -> Result<Command> {
        let mut command = self.in_environment(Command::new(subject::program()?));
        command.args(&self.words);
        Ok(command)
    }

    pub fn run(&self) -> Result<FinishedProcess> {
        let finished = process::run(self.command()?, &self.name(), &self.input, PATIENCE)?;
        Ok(FinishedProcess { err: self.without_foreign_suggestion(&finished.err), ..finished })
    }

    /// The names of two cases may differ in one digit. Whether the other one exists at the moment is chance.
    fn without_foreign_suggestion(&self, error: &str) -> String {
        let parts =
            error.split_once("did you mean ").and_then(|(fact, rest)| Some((fact, rest.split_once("? If not, ")?)));
        match parts {
            Some((fact, (name, advice))) if !name.starts_with(&self.prefix) => format!("{fact}{advice}"),
            _ => error.to_owned(),
        }
    }

    /// The standard output of a command that must succeed.
    pub fn text(&self) -> Result<String> {
        Ok(self.ending_with(0)?.out)
    }

    /// Adds `--json`, and reads the one value that the command prints.
    pub fn json(self) -> Result<Value> {
        Ok(serde_json::from_str(&self.arg("--json").text()?)?)
    }

    /// The standard error of a command that must end with this code, and must give this reason.
    pub fn fails(&self, code: i32, reason: &str) -> Result<String> {
        let error = self.ending_with(code)?.err;
        expect_text(&error, reason)?;
        Ok(error)
    }

    /// Runs the command on a pseudo-terminal of `script`. For each pair of `dialog`, it waits for the first text, and
    /// then types the second. `out` has all that the terminal got, with plain line ends.
    pub fn on_terminal(&self, dialog: &[(&str, &str)]) -> Result<FinishedProcess> {
        let program = subject::program()?.display().to_string();
        let words = [&program].into_iter().chain(&self.words);
        let quoted: String = words.map(|word| format!(" '{}'", word.replace('\'', r"'\''"))).collect();
        let mut command = self.in_environment(Command::new("script"));
        command.args(["--quiet", "--return", "--command", &format!("exec{quoted}"), "/dev/null"]);
        command.env("SHELL", "/bin/sh").env("TERM", "xterm");
        let folder = scratch_folder("terminal")?;
        let log = folder.path().join("screen");
        let screen = || String::from_utf8_lossy(&std::fs::read(&log).unwrap_or_default()).replace("\r\n", "\n");
        let with_screen = |fault| wait::reworded(&fault, format!("{fault}: {:?}", screen()));
        let mut terminal = Process::start(command, &self.name(), &log, false)?;
        let mut seen = 0;
        for (awaited, typed) in dialog {
            let find = || Ok(screen()[seen..].find(awaited));
            seen += wait::until(awaited, PATIENCE, find).map_err(with_screen)? + awaited.len();
            terminal.child().stdin.as_mut().ok_or("the input is a pipe")?.write_all(typed.as_bytes())?;
        }
        let status = wait::until(&self.name(), PATIENCE, || terminal.ended()).map_err(with_screen)?;
        Ok(FinishedProcess { success: status.success(), code: status.code(), out: screen(), err: String::new() })
    }

    fn ending_with(&self, code: i32) -> Result<FinishedProcess> {
        match self.run()? {
            finished if finished.code == Some(code) => Ok(finished),
            finished => Err(format!("{} should end with {code}: {finished:?}", self.name()).into()),
        }
    }

    /// Progress would appear or not with the speed of the machine, so it is off unless a case asks for it.
    fn in_environment(&self, mut command: Command) -> Command {
        command.env_remove("POLLUX_COMMAND_CONFIG").env("POLLUX_PROGRESS_DELAY", "1h");
        command.envs(self.variables.iter().cloned());
        command
    }

    fn name(&self) -> String {
        format!("`pollux {}`", self.words.join(" ").escape_debug())
    }
}

/// Fails the case, and not the whole run as `assert_eq` would.
#[track_caller]
pub fn expect_equal<A: PartialEq<B> + Debug, B: Debug>(found: A, expected: B) -> Result<()> {
    match found == expected {
        true => Ok(()),
        false => Err(format!("{}: found {found:?}, expected {expected:?}", std::panic::Location::caller()).into()),
    }
}

/// Looks for a part of a text. Several spaces count as one, so the widths of a table do not matter.
#[track_caller]
pub fn expect_text(text: &str, part: &str) -> Result<()> {
    let squeezed = |text: &str| text.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
    match squeezed(text).contains(&squeezed(part)) {
        true => Ok(()),
        false => Err(format!("{}: {part:?} is missing in {text:?}", std::panic::Location::caller()).into()),
    }
}

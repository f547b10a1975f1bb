//! A JVM that runs the Java cases and Kafka's tools for the whole run.

use crate::{Result, wait};
use harness::java::{compile, java_with_classes};
pub use harness::java::{jars, java, kafka_options, quick_options};
use harness::process::{FinishedProcess, Process};
use harness::scratch_folder;
use harness::secured_run::{java_options, tool_arguments};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, Command};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

const CASE: Duration = Duration::from_secs(240);

/// The folder of this crate.
pub fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// The command for `TransactionLoop.java`. Without a count, it runs transactions until its input ends.
pub(crate) fn transaction_loop(bootstrap: SocketAddr, topic: &str, count: Option<u32>) -> Result<Command> {
    let mut command = java(&[quick_options(), java_options()].concat(), &[])?;
    command.arg(folder().join("conformance/java/TransactionLoop.java")).args([&bootstrap.to_string(), topic]);
    command.args(count.map(|count| count.to_string()));
    Ok(command)
}

/// The compiled Java cases.
#[derive(Debug)]
pub struct Classes(tempfile::TempDir);

impl Classes {
    pub fn compile() -> Result<Classes> {
        let classes = scratch_folder("classes")?;
        compile(&folder().join("conformance/java"), classes.path())?;
        Ok(Classes(classes))
    }
}

/// The JVM and its input and output.
pub struct Runner {
    process: Process,
    answers: Receiver<String>,
    // The compiled classes must stay on disk while the JVM runs.
    _classes: Arc<Classes>,
}

impl Runner {
    pub fn start(classes: &Arc<Classes>, log: &Path) -> Result<Runner> {
        Runner::start_with(&java_options(), classes, log)
    }

    /// The same with further options of the JVM.
    pub(crate) fn start_with(options: &[String], classes: &Arc<Classes>, log: &Path) -> Result<Runner> {
        let mut command = java_with_classes(&[&quick_options(), options].concat(), &[], &[classes.0.path()])?;
        command.arg("Runner");
        let mut process = Process::start(command, "the Java runner", log, true)?;
        let out = process.child().stdout.take().ok_or("the runner's output is piped")?;
        let answers = lines(out);
        Ok(Runner { process, answers, _classes: Arc::clone(classes) })
    }

    fn ask(&mut self, command: &Value) -> Result<Value> {
        let stdin = self.process.child().stdin.as_mut().ok_or("the runner's input is piped")?;
        writeln!(stdin, "{command}")?;
        stdin.flush()?;
        // This is no timeout that a second try could mend: the runner stays busy with this case.
        let line = self
            .answers
            .recv_timeout(CASE)
            .map_err(|_| format!("the Java runner gives no answer:\n{}", self.process.tail()))?;
        Ok(serde_json::from_str(&line)?)
    }

    /// Returns the names of all Java cases.
    pub fn cases(&mut self) -> Result<Vec<String>> {
        let answer = self.ask(&json!({ "list": true }))?;
        let names = answer["cases"].as_array().ok_or("the runner lists its cases")?;
        Ok(names.iter().filter_map(Value::as_str).map(str::to_owned).collect())
    }

    /// Runs a case and returns its result.
    pub fn run(&mut self, case: &str, bootstrap: SocketAddr, prefix: &str) -> Result<Value> {
        let answer = self.ask(&json!({ "case": case, "bootstrap": bootstrap.to_string(), "prefix": prefix }))?;
        if answer["ok"] == json!(true) {
            return Ok(answer["result"].clone());
        }
        let error = answer["error"].as_str().unwrap_or("the runner names no error").to_owned();
        Err(if answer["timeout"] == true { wait::TimedOut(error).into() } else { error.into() })
    }

    /// Runs a command-line tool inside the JVM. That takes a tenth of the time of a new process.
    pub fn tool(&mut self, class: &str, words: &[&str], input: &str) -> Result<FinishedProcess> {
        let mut words: Vec<String> = words.iter().map(ToString::to_string).collect();
        let position = |option: &str| words.iter().position(|word| word == option);
        if let (Some(at), None) = (position("--bootstrap-server"), position("--command-config")) {
            words.splice(at..at, tool_arguments());
        }
        let answer = self.ask(&json!({ "tool": class, "words": words, "input": input }))?;
        let text = |name: &str| answer[name].as_str().unwrap_or_default().to_owned();
        let code = answer["code"].as_i64().and_then(|code| i32::try_from(code).ok());
        Ok(FinishedProcess { success: code == Some(0), code, out: text("out"), err: text("err") })
    }

    /// Closes the input of the JVM and waits until it ends.
    pub fn finish(mut self) -> Result<()> {
        drop(self.process.child().stdin.take());
        let process = &mut self.process;
        wait::until("the end of the Java runner", Duration::from_secs(30), || process.ended())?;
        Ok(())
    }
}

pub(crate) fn lines(out: ChildStdout) -> Receiver<String> {
    let (sender, receiver) = channel();
    // The thread ends when the process closes the pipe.
    std::thread::spawn(move || {
        for line in BufReader::new(out).lines().map_while(std::result::Result::ok) {
            if sender.send(line).is_err() {
                break;
            }
        }
    });
    receiver
}

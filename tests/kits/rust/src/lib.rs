//! Starts Pollux, a broker that is compatible with Apache Kafka, in memory and on a free port.
//!
//! ```no_run
//! let pollux = pollux_testkit::Pollux::start().unwrap();
//! println!("bootstrap.servers={}", pollux.bootstrap_servers());
//! ```
//!
//! The executable is the one that the variable `POLLUX_BIN` names, or else `pollux` on the `PATH`.
#![forbid(unsafe_code)]

use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A running broker. Dropping it stops the broker, and so does the end of this process.
#[derive(Debug)]
pub struct Pollux {
    process: Child,
    log: File,
    bootstrap_servers: String,
}

impl Pollux {
    /// Starts one node, and returns when it serves clients.
    pub fn start() -> Result<Pollux, Error> {
        Pollux::builder().start()
    }

    /// For a broker with other settings, or with several nodes.
    pub fn builder() -> Builder {
        let named = std::env::var_os("POLLUX_BIN").filter(|path| !path.is_empty());
        let executable = named.unwrap_or_else(|| "pollux".into()).into();
        let builder =
            Builder { executable, nodes: 1, settings: BTreeMap::new(), arguments: Vec::new(), timeout: START_TIMEOUT };
        // Otherwise the first member of each group waits for three seconds.
        builder.set("group.initial.rebalance.delay.ms", 0).set("group.streams.initial.rebalance.delay.ms", 0)
    }

    /// The value for `bootstrap.servers` of a client.
    pub fn bootstrap_servers(&self) -> &str {
        &self.bootstrap_servers
    }

    /// What the broker has logged so far.
    pub fn log(&self) -> String {
        self.read_log().unwrap_or_else(|error| format!("cannot read the log: {error}"))
    }

    fn describe_log(&self) -> String {
        match self.log().as_str() {
            "" => "Its log is empty, which a full TMPDIR can cause".to_owned(),
            log => format!("Its log:\n{log}"),
        }
    }

    fn read_log(&self) -> io::Result<String> {
        let mut bytes = vec![0; self.log.metadata()?.len() as usize];
        // The broker shares the position of this file, so a read must not move it.
        self.log.read_exact_at(&mut bytes, 0)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    fn read_address(&mut self, timeout: Duration) -> Result<String, String> {
        let output = self.process.stdout.take().expect("the output is a pipe");
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || sender.send(BufReader::new(output).lines().next()));
        let line = receiver.recv_timeout(timeout).map_err(|_| format!("was not ready after {timeout:?}"))?;
        let line = line.and_then(Result::ok).ok_or("has ended before it was ready")?;
        let report: serde_json::Value = serde_json::from_str(&line).unwrap_or_default();
        report["bootstrap"].as_str().map(str::to_owned).ok_or(format!("has printed {line:?} instead of its address"))
    }
}

impl Drop for Pollux {
    fn drop(&mut self) {
        // A broker that has started limits the time of its own stop.
        let has_started = !self.bootstrap_servers.is_empty();
        let _ = kill_process(Pid::from_child(&self.process), if has_started { Signal::TERM } else { Signal::KILL });
        let _ = self.process.wait();
        if std::thread::panicking() {
            eprintln!("The log of Pollux:\n{}", self.log());
        }
    }
}

/// The options of a broker that has not started yet.
#[derive(Debug, Clone)]
#[must_use]
pub struct Builder {
    executable: PathBuf,
    nodes: u16,
    settings: BTreeMap<String, String>,
    arguments: Vec<OsString>,
    timeout: Duration,
}

impl Builder {
    /// Changes a setting of Kafka or Pollux, such as `num.partitions`.
    pub fn set(mut self, name: &str, value: impl fmt::Display) -> Builder {
        self.settings.insert(name.to_owned(), value.to_string());
        self
    }

    /// Runs a cluster of so many nodes.
    pub fn nodes(self, nodes: u16) -> Builder {
        Builder { nodes, ..self }
    }

    /// Adds an argument of `pollux start`.
    pub fn argument(mut self, argument: impl Into<OsString>) -> Builder {
        self.arguments.push(argument.into());
        self
    }

    /// Runs this executable, whatever `POLLUX_BIN` names.
    pub fn executable(self, path: impl Into<PathBuf>) -> Builder {
        Builder { executable: path.into(), ..self }
    }

    /// How long the start may take. The default is a minute.
    pub fn timeout(self, timeout: Duration) -> Builder {
        Builder { timeout, ..self }
    }

    /// Starts the broker, and returns when it serves clients.
    pub fn start(self) -> Result<Pollux, Error> {
        let no_log = |error| Error(format!("cannot create a file for the log of Pollux: {error}; check TMPDIR"));
        let log = tempfile::tempfile().map_err(no_log)?;
        let mut command = Command::new(&self.executable);
        command.args(["start", "--ephemeral", &format!("--nodes={}", self.nodes)]);
        command.args(self.settings.iter().map(|(name, value)| format!("--set={name}={value}")));
        command.args(&self.arguments);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log.try_clone().map_err(no_log)?);
        let name = self.executable.display();
        let advice = "put pollux on the PATH, or set POLLUX_BIN to its path";
        let process = command.spawn().map_err(|error| Error(format!("cannot run {name}: {error}; {advice}")))?;
        let mut pollux = Pollux { process, log, bootstrap_servers: String::new() };
        match pollux.read_address(self.timeout) {
            Ok(address) => pollux.bootstrap_servers = address,
            Err(fault) => return Err(Error(format!("{name} {fault}. {}", pollux.describe_log()))),
        }
        Ok(pollux)
    }
}

/// Why a broker has not started. The text includes the broker's log.
pub struct Error(String);

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// The same as `Display`, so that `unwrap` prints the log in lines.
impl fmt::Debug for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

impl std::error::Error for Error {}

//! Runs the executable as a node in a temporary folder.

pub mod records;

pub use harness::process::is_alive;

use harness::cluster::Product;
use harness::topics::prepare_topic;
use harness::{NodeProcess, scratch_folder};
use perf::client::Connection;
use perf::producer_test::produce_one_by_one;
use rustix::process::Signal;
use std::borrow::BorrowMut;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;

pub const PATIENCE: Duration = Duration::from_secs(60);
/// `docker stop` kills a node that takes longer.
pub const STOP_TIME_MAX: Duration = Duration::from_secs(10);
pub const DEFAULT_METRICS_PORT: u16 = 9644;

/// Waits until `look` returns a value. After a timeout, the test fails and names `what`.
#[track_caller]
pub fn until<T>(what: &str, look: impl FnMut() -> Option<T>) -> T {
    until_within(PATIENCE, what, look)
}

/// Like `until`, with another timeout.
#[track_caller]
pub fn until_within<T>(patience: Duration, what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    passed(harness::wait::until(what, patience, || Ok(look())))
}

pub fn ports() -> (u16, u16) {
    let ports = harness::free_ports(2).expect("free ports");
    (ports[0], ports[1])
}

/// A whole HTTP response from a port of this host.
pub fn http_get(port: u16, path: &str) -> Option<String> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).ok()?;
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: node\r\n\r\n").as_bytes()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    Some(answer)
}

/// A node of the harness with its ports. Its methods panic where the harness returns an error.
pub struct Running {
    pub process: NodeProcess,
    pub port: u16,
    pub metrics: u16,
    _log_folder: tempfile::TempDir,
}

impl Running {
    pub fn start(data: &Path, set: &[&str]) -> Running {
        let (port, metrics) = ports();
        Running::start_on(data, port, metrics, set)
    }

    pub fn start_on(data: &Path, port: u16, metrics: u16, set: &[&str]) -> Running {
        Running::launch(&[], &[], data, port, metrics, set)
    }

    /// Starts the node through another command, such as `nohup`.
    pub fn start_under(data: &Path, prefix: &[&str]) -> Running {
        let (port, metrics) = ports();
        Running::launch(prefix, &[], data, port, metrics, &[])
    }

    /// Starts the node with the default port for metrics.
    pub fn start_with_default_metrics(data: &Path) -> Running {
        Running::launch(&[], &[], data, ports().0, DEFAULT_METRICS_PORT, &[])
    }

    /// Starts the node with more arguments of `pollux start`.
    pub fn start_with_flags(data: &Path, flags: &[&str], set: &[&str]) -> Running {
        let (port, metrics) = ports();
        Running::launch(&[], flags, data, port, metrics, set)
    }

    fn launch(prefix: &[&str], flags: &[&str], data: &Path, port: u16, metrics: u16, set: &[&str]) -> Running {
        let words: Vec<&str> = prefix.iter().copied().chain([env!("CARGO_BIN_EXE_pollux")]).collect();
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).arg("start").args(flags).arg("--data").arg(data);
        if !set.iter().any(|setting| setting.starts_with("listen=") || setting.starts_with("listeners=")) {
            command.arg("--listen").arg(format!("127.0.0.1:{port}"));
        }
        if !set.iter().any(|setting| setting.starts_with("size=")) {
            command.args(["--set", "size=\"256MiB\""]);
        }
        command.args(["--set", "lane_ring=\"8MiB\""]);
        if metrics != DEFAULT_METRICS_PORT {
            command.args(["--set", &format!("metrics=\"127.0.0.1:{metrics}\"")]);
        }
        command.args(set.iter().flat_map(|setting| ["--set", setting]));
        Running::spawn(command, port, metrics)
    }

    /// Runs a whole command line, which names these ports.
    pub fn spawn(mut command: impl BorrowMut<Command>, port: u16, metrics: u16) -> Running {
        let folder = passed(scratch_folder("log"));
        let process = passed(NodeProcess::launch(command.borrow_mut(), Product::Pollux, &folder.path().join("log")));
        Running { process, port, metrics, _log_folder: folder }
    }

    /// Like `until`, but fails at once if the node ends.
    #[track_caller]
    pub fn wait_for<T>(&self, what: &str, look: impl FnMut() -> Option<T>) -> T {
        passed(self.process.wait_for(what, PATIENCE, look))
    }

    pub fn ready(self) -> Running {
        self.wait_ready();
        self
    }

    /// Waits until an ephemeral node has printed its address.
    pub fn wait_for_address(&self) {
        self.wait_for("the address", || self.log().find("{\"bootstrap\""));
    }

    pub fn wait_ready(&self) {
        self.wait_for("the node to be ready", || {
            self.http("/ready").filter(|answer| answer.starts_with("HTTP/1.1 200"))
        });
    }

    pub fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }

    pub fn client(&self) -> Connection {
        Connection::open(self.address(), PATIENCE).expect("it accepts")
    }

    /// A whole HTTP response of the metrics port.
    pub fn http(&self, path: &str) -> Option<String> {
        http_get(self.metrics, path)
    }

    pub fn metrics(&self) -> String {
        let answer = until("metrics", || self.http("/metrics"));
        answer.split_once("\r\n\r\n").expect("a body").1.to_owned()
    }

    /// The sum of a metric over all cores.
    pub fn metric(&self, name: &str) -> u64 {
        let (page, start) = (self.metrics(), format!("pollux_{name}"));
        let samples = page.lines().filter(|line| line.split(['{', ' ']).next() == Some(&start));
        samples.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
    }

    pub fn log(&self) -> String {
        self.process.logged().unwrap_or_default()
    }

    /// The process id of the child that runs this subcommand.
    pub fn part(&self, subcommand: &str) -> Option<u32> {
        self.process.child(subcommand).ok()
    }

    /// Produces and consumes records of 1 KiB for a moment.
    pub fn produce(&self, topic: &str, rate: f64, seconds: f64) {
        prepare_topic(self.address(), topic, 1, &[]).expect("the topic is there");
        let (rate, seconds) = (rate.to_string(), seconds.to_string());
        let words = ["--topic", topic, "--connections", "2", "--throughput", &rate, "--duration", &seconds];
        produce_one_by_one(self.address(), &words).expect("the load runs");
    }

    /// Kills a supervised process, which then restarts. Returns its id.
    #[track_caller]
    pub fn kill_part(&self, subcommand: &str) -> u32 {
        passed(self.process.kill_child(subcommand))
    }

    /// Waits for an end that the test has begun through `process`.
    #[track_caller]
    pub fn wait_end(&mut self) {
        passed(self.process.wait_for_end());
    }

    /// Waits until the node ends by itself with an error, and returns its exit code.
    #[track_caller]
    pub fn wait_for_failure(&mut self) -> i32 {
        passed(self.process.wait_for_failure())
    }

    /// Sends SIGTERM, and waits for a clean end.
    #[track_caller]
    pub fn stop(&mut self) -> ExitStatus {
        passed(self.process.stop())
    }

    /// Sends SIGKILL to all processes, and waits for their end.
    #[track_caller]
    pub fn kill(&mut self) {
        passed(self.process.kill());
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.log());
        }
    }
}

/// Unlike `unwrap`, this keeps the lines of a log readable.
#[track_caller]
fn passed<T>(result: harness::Result<T>) -> T {
    match result {
        Ok(value) => value,
        Err(fault) => panic!("{fault}"),
    }
}

pub fn signal(pid: u32, signal: Signal) {
    harness::process::signal(pid, signal).expect("the process belongs to this user");
}

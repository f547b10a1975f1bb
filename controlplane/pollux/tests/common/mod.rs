//! Runs the executable as a node in a temporary folder.

pub mod records;

use harness::topics::prepare_topic;
use perf::client::Connection;
use perf::producer_test::produce_one_by_one;
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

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
    let start = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(start.elapsed() < patience, "waited too long for {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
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

/// A running `pollux start`.
pub struct Running {
    pub child: Child,
    pub port: u16,
    pub metrics: u16,
    log: PathBuf,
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
        Running::spawn(command, data, port, metrics)
    }

    /// Runs a whole command line. The log goes to a folder above `data`.
    pub fn spawn(mut command: Command, data: &Path, port: u16, metrics: u16) -> Running {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let folder = data.ancestors().skip(1).find(|path| path.is_dir()).expect("the test's folder");
        let log = folder.join(format!("log-{}", NEXT.fetch_add(1, Ordering::Relaxed)));
        let file = fs::File::create(&log).expect("a log");
        command.stdin(Stdio::null()).stdout(file.try_clone().expect("a log")).stderr(file);
        Running { child: command.spawn().expect("it starts"), port, metrics, log }
    }

    pub fn ready(self) -> Running {
        self.wait_ready();
        self
    }

    /// Waits until an ephemeral node has printed its address.
    pub fn wait_for_address(&self) {
        until("the address", || self.log().find("{\"bootstrap\""));
    }

    pub fn wait_ready(&self) {
        until("the node to be ready", || self.http("/ready").filter(|answer| answer.starts_with("HTTP/1.1 200")));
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
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// The process id of the child that runs this subcommand.
    pub fn part(&self, subcommand: &str) -> Option<u32> {
        children(self.child.id()).into_iter().find(|pid| {
            let words = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            words.split(|byte| *byte == 0).nth(1) == Some(subcommand.as_bytes())
        })
    }

    /// Produces and consumes records of 1 KiB for a moment.
    pub fn produce(&self, topic: &str, rate: f64, seconds: f64) {
        prepare_topic(self.address(), topic, 1, &[]).expect("the topic is there");
        let (rate, seconds) = (rate.to_string(), seconds.to_string());
        let words = ["--topic", topic, "--connections", "2", "--throughput", &rate, "--duration", &seconds];
        produce_one_by_one(self.address(), &words).expect("the load runs");
    }

    pub fn wait_end(&mut self) -> ExitStatus {
        until("the end of the node", || self.child.try_wait().expect("the exit status of a child"))
    }

    /// Stops the node with SIGTERM and waits for its end.
    pub fn stop(&mut self) -> ExitStatus {
        signal(self.child.id(), Signal::TERM);
        self.wait_end()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Ok(None) = self.child.try_wait() {
            // Its children end with it.
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
        if std::thread::panicking() {
            eprintln!("{}", self.log());
        }
    }
}

pub fn signal(pid: u32, signal: Signal) {
    let pid = Pid::from_raw(pid as i32).expect("a process id");
    kill_process(pid, signal).expect("the process belongs to this user");
}

pub fn is_alive(pid: u32) -> bool {
    let state = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    state.rsplit_once(')').is_some_and(|(_, rest)| !rest.trim_start().starts_with('Z'))
}

fn children(pid: u32) -> Vec<u32> {
    let mut found = Vec::new();
    for task in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
        let text = fs::read_to_string(task.path().join("children")).unwrap_or_default();
        found.extend(text.split_whitespace().filter_map(|word| word.parse::<u32>().ok()));
    }
    found
}

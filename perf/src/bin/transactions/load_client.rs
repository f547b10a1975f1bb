//! The programs in `clients`, which run transactions with a client library. One process serves the whole run, so the
//! Java client is equally warm for all brokers.
//!
//! A line of input is one load: the bootstrap address, the topic, its partitions, the producers, the records of a
//! transaction, the bytes of a value, and the milliseconds of the lead-in and of the window. Each producer has a
//! thread, and commits one transaction. When all have done so, the lead-in begins, and the window follows it.
//!
//! A line of output is the result: the number of all committed transactions, and then the nanoseconds of each commit
//! call that returned within the window. Any failure ends the process.

use harness::process::{self, Process, prefixed};
use harness::{NODE_PATIENCE, Result, java, scratch_folder};
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, Command};
use std::time::Duration;

pub const TOPIC: &str = "transactions";
pub const PARTITIONS: i32 = 10;
const VALUE_BYTES: usize = 100;
/// The producers run so long before the window, which lets them fall out of step.
const LEAD_IN: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
pub enum Library {
    Java,
    Librdkafka,
}

/// What a client has done in one load.
pub struct Commits {
    transactions: u64,
    window: Duration,
    /// Of the commits within the window, sorted.
    nanos: Vec<u64>,
}

impl Commits {
    /// All committed transactions, also those outside the window.
    pub fn transactions(&self) -> u64 {
        self.transactions
    }

    pub fn per_second(&self) -> f64 {
        self.nanos.len() as f64 / self.window.as_secs_f64()
    }

    pub fn percentile_ms(&self, percent: usize) -> f64 {
        self.nanos[(self.nanos.len() * percent).div_ceil(100) - 1] as f64 / 1e6
    }
}

pub struct LoadClient {
    library: Library,
    process: Process,
    results: BufReader<ChildStdout>,
    _scratch: tempfile::TempDir,
}

impl LoadClient {
    /// Compiles the program, and starts it with the words of `prefix` before it.
    pub fn start(library: Library, prefix: &[String]) -> Result<LoadClient> {
        let scratch = scratch_folder("client")?;
        let sources = java::workspace().join("perf/src/bin/transactions/clients");
        let command = match library {
            Library::Java => {
                java::compile(&sources, scratch.path())?;
                let options = ["-Xms1G", "-Xmx1G", "-XX:+UseParallelGC"].map(str::to_owned);
                let mut command = java::java_with_classes(&options, prefix, &[scratch.path()])?;
                command.arg("Load");
                command
            }
            Library::Librdkafka => prefixed(prefix, compile_c(&sources, scratch.path())?.as_os_str()),
        };
        let mut process = Process::start(command, "the client", &scratch.path().join("log"), true)?;
        let results = BufReader::new(process.child().stdout.take().ok_or("the client's output is piped")?);
        Ok(LoadClient { library, process, results, _scratch: scratch })
    }

    pub fn library(&self) -> Library {
        self.library
    }

    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Runs one load. The calls of both libraries have deadlines, so it ends.
    pub fn run(&mut self, broker: SocketAddr, producers: u32, records: u32, window: Duration) -> Result<Commits> {
        let input = self.process.child().stdin.as_mut().ok_or("the client's input is piped")?;
        let times = format!("{} {}", LEAD_IN.as_millis(), window.as_millis());
        writeln!(input, "{broker} {TOPIC} {PARTITIONS} {producers} {records} {VALUE_BYTES} {times}")?;
        let mut line = String::new();
        self.results.read_line(&mut line)?;
        let mut numbers = line.split_whitespace().map(str::parse::<u64>);
        let transactions =
            numbers.next().ok_or_else(|| format!("the client has failed:\n{}", self.process.tail()))??;
        let mut nanos = numbers.collect::<std::result::Result<Vec<_>, _>>()?;
        if nanos.is_empty() {
            return Err(format!("no commit returned within {window:?}").into());
        }
        nanos.sort_unstable();
        Ok(Commits { transactions, window, nanos })
    }
}

/// Compiles the C program into a folder. Returns the path of the executable.
fn compile_c(sources: &Path, folder: &Path) -> Result<PathBuf> {
    let (program, library, mut cc) = (folder.join("load"), librdkafka()?, Command::new("cc"));
    cc.args(["-std=gnu23", "-O2", "-pthread", "-o"]).arg(&program).arg(sources.join("load.c")).arg(&library);
    cc.arg(format!("-Wl,-rpath,{}", library.parent().ok_or("a library is in a folder")?.display()));
    let compiled = process::run(cc, "cc", b"", NODE_PATIENCE)?;
    if compiled.success {
        return Ok(program);
    }
    Err(format!("load.c needs the header of the package librdkafka-dev:\n{}", compiled.err).into())
}

/// The librdkafka that comes with the Python package confluent-kafka. Debian's version 2.0.2 needs three times the CPU
/// time for a transaction, so the client would limit the rate.
fn librdkafka() -> Result<PathBuf> {
    let entries = |folder: PathBuf| std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let pythons = entries(java::workspace().join("target/applications/python/lib"));
    let mut libraries = pythons.flat_map(|python| entries(python.join("site-packages/confluent_kafka.libs")));
    let found =
        libraries.find(|path| path.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"librdkafka")));
    Ok(found.ok_or("librdkafka is missing: run .ci/run client-libraries")?)
}

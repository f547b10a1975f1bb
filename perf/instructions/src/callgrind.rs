//! Runs the data plane under Valgrind's tool callgrind, which counts instructions in user space. The count hardly
//! depends on other processes, so it can compare two builds on a busy machine.

use crate::profile::Profile;
use harness::Result;
use harness::{process, wait};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// How long a process under Valgrind may take to write its counts.
const DUMP: Duration = Duration::from_secs(60);

/// Above 2 KiB, glibc copies with `rep movsb`. That is one instruction, but callgrind counts one for each byte. With
/// this setting, glibc uses vector instructions instead, and callgrind counts what is executed.
const COPIES: &str = "GLIBC_TUNABLES=glibc.cpu.x86_rep_movsb_threshold=0x7fffffff";

/// Returns the beginning of a command line that runs `pollux start` under callgrind. Callgrind counts the instructions
/// of the data plane, and writes the counts to `folder`.
pub fn prefix(folder: &Path) -> Vec<String> {
    let out = format!("--callgrind-out-file={}/out.%p", folder.display());
    [
        "env",
        COPIES,
        "valgrind",
        "--tool=callgrind",
        "--quiet",
        "--trace-children=yes",
        // The control plane runs as it is, which is faster.
        "--trace-children-skip-by-arg=controlplane",
        // Until `Counter::switch_on`, the node runs several times faster.
        "--instr-atstart=no",
        "--dump-instr=yes",
        "--separate-threads=yes",
        &out,
    ]
    .map(str::to_owned)
    .into()
}

/// Counts the instructions of a process that was started with [`prefix`]. Core 0 runs on its first thread.
#[derive(Debug)]
pub struct Counter {
    pid: u32,
    folder: PathBuf,
    dumps: u32,
}

impl Counter {
    pub fn new(pid: u32, folder: &Path) -> Counter {
        Counter { pid, folder: folder.to_owned(), dumps: 0 }
    }

    /// Nothing is counted before this call.
    pub fn switch_on(&self) -> Result<()> {
        self.control("instrumentation on")
    }

    pub fn switch_off(&self) -> Result<()> {
        self.control("instrumentation off")
    }

    /// Begins to count anew.
    pub fn reset(&self) -> Result<()> {
        self.control("zero")
    }

    /// Returns the counts of the first thread since the last call, or since `reset`.
    pub fn take(&mut self) -> Result<Profile> {
        self.control("dump")?;
        self.read_dump()
    }

    /// The same while the process works. Also returns what `progress` says when the counts end. That is when their file
    /// appears, because the process stands still while Valgrind writes it.
    pub fn take_while_busy<T>(&mut self, progress: impl Fn() -> T) -> Result<(Profile, T)> {
        let path = self.next_dump();
        let at_end = std::thread::scope(|scope| {
            let order = scope.spawn(|| self.control("dump"));
            let at_end = wait::until("the counts of callgrind", DUMP, || Ok(path.exists().then(&progress)));
            order.join().map_err(|_| "a thread panicked")?.and(at_end)
        })?;
        Ok((self.read_dump()?, at_end))
    }

    /// Like `take`, for each thread that has run.
    pub fn take_all_threads(&mut self) -> Result<Vec<Profile>> {
        self.control("dump")?;
        self.dumps += 1;
        let prefix = format!("out.{}.{}-", self.pid, self.dumps);
        let mut threads = Vec::new();
        for entry in std::fs::read_dir(&self.folder)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(&prefix) {
                threads.push(read_profile(&entry.path())?);
            }
        }
        threads.retain(|thread| thread.total > 0);
        if threads.is_empty() { Err("callgrind has counted nothing".into()) } else { Ok(threads) }
    }

    fn next_dump(&self) -> PathBuf {
        self.folder.join(format!("out.{}.{}-01", self.pid, self.dumps + 1))
    }

    fn read_dump(&mut self) -> Result<Profile> {
        let path = self.next_dump();
        self.dumps += 1;
        let profile = read_profile(&path)?;
        if profile.total == 0 { Err("callgrind has counted nothing".into()) } else { Ok(profile) }
    }

    fn control(&self, order: &str) -> Result<()> {
        let mut command = Command::new("vgdb");
        // By default, vgdb waits 100 ms before it interrupts a process that sleeps.
        command.arg(format!("--pid={}", self.pid)).arg("--max-invoke-ms=10").args(order.split(' '));
        let finished = process::run(command, "vgdb", b"", DUMP)?;
        if !finished.success {
            return Err(format!("vgdb failed:\n{}{}", finished.out, finished.err).into());
        }
        Ok(())
    }
}

fn read_profile(path: &Path) -> Result<Profile> {
    let text = std::fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(Profile::parse(&text).map_err(|reason| format!("{}: {reason}", path.display()))?)
}

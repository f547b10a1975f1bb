//! Counts the instructions of chosen turns with Valgrind's tool callgrind. A workload makes the same turns in every run,
//! so an earlier run can choose them. Callgrind counts only around those turns, because counting is slow.

use base::SortedSet;
use std::path::PathBuf;
use std::process::Command;

/// For the process under callgrind: the number of all turns, and then those of the chosen ones.
const TURNS: &str = "POLLUX_SCALE_TURNS";
/// Callgrind goes on counting if the next chosen turn is so near, because a new start takes longer.
const NEAR: usize = 16;
/// Callgrind counts one instruction for each byte of `rep movsb` and `rep stosb`. So glibc must not use them.
const NO_REP: &str = "glibc.cpu.x86_rep_movsb_threshold=0x7fffffff:glibc.cpu.x86_rep_stosb_threshold=0x7fffffff";

/// The client requests of `callgrind.h`.
#[derive(Clone, Copy)]
enum Request {
    Dump = 0x4354_0000,
    Zero = 0x4354_0001,
    StartCounting = 0x4354_0004,
    StopCounting = 0x4354_0005,
}

pub struct Callgrind {
    workload: &'static str,
    turns: usize,
    chosen: SortedSet<usize>,
    /// Callgrind numbers its files.
    dumps: u64,
}

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("longest-turns")
}

#[cfg(target_arch = "x86_64")]
fn send(request: Request) {
    let words = [request as u64, 0, 0, 0, 0, 0];
    // SAFETY: the rotations add up to 128 bits and the exchange has one register twice, so only the flags change. Valgrind
    // takes this sequence for a request: it reads the six words and writes rdx.
    unsafe {
        std::arch::asm!(
            "rol rdi, 3", "rol rdi, 13", "rol rdi, 61", "rol rdi, 51", "xchg rbx, rbx",
            in("rax") words.as_ptr(),
            inout("rdx") 0u64 => _,
        );
    }
}

#[cfg(not(target_arch = "x86_64"))]
fn send(request: Request) {
    panic!("the request {:#x} to callgrind needs x86-64", request as u64);
}

/// Runs a test of this executable under callgrind, for a workload of so many turns. Returns whether it has passed.
pub fn run_test(name: &str, workload: &str, turns: usize, chosen: &[usize]) -> bool {
    std::fs::create_dir_all(folder()).expect("a folder for the counts");
    let numbers: Vec<String> = [turns].iter().chain(chosen).map(usize::to_string).collect();
    let status = Command::new("valgrind")
        .args(["--tool=callgrind", "--quiet", "--instr-atstart=no"])
        .arg(format!("--callgrind-out-file={}", folder().join(workload).display()))
        .arg(std::env::current_exe().expect("the path of this test"))
        .args([name, "--exact", "--ignored", "--nocapture"])
        .env("POLLUX_SCALE_ONLY", workload)
        .env(TURNS, numbers.join(","))
        .env("GLIBC_TUNABLES", NO_REP)
        .status()
        .expect("Valgrind must be installed");
    println!("{} has the longest turn of each phase, for callgrind_annotate\n", folder().display());
    status.success()
}

impl Callgrind {
    /// Returns `None` unless `run_test` has started this process.
    pub fn find(workload: &'static str) -> Option<Callgrind> {
        let text = std::env::var(TURNS).ok()?;
        let mut numbers = text.split(',').map(|number| number.parse().expect("the number of a turn"));
        Some(Callgrind { workload, turns: numbers.next()?, chosen: numbers.collect(), dumps: 0 })
    }

    /// The number of turns of the run that has chosen.
    pub fn turns(&self) -> usize {
        self.turns
    }

    pub fn before_turn(&self, turn: usize) {
        if self.chosen.contains(&turn) {
            send(Request::StartCounting);
            send(Request::Zero);
        }
    }

    /// Returns the instructions of a chosen turn. Keeps their file if they are more than the phase's `most` so far.
    pub fn after_turn(&mut self, turn: usize, phase: &str, most: u64) -> Option<u64> {
        self.chosen.get(&turn)?;
        send(Request::Dump);
        if self.chosen.range(turn + 1..=turn + NEAR).next().is_none() {
            send(Request::StopCounting);
        }
        self.dumps += 1;
        let path = folder().join(format!("{}.{}", self.workload, self.dumps));
        let text = std::fs::read_to_string(&path).expect("callgrind has written its counts");
        let total = text.lines().rev().find_map(|line| line.strip_prefix("totals: ")?.trim().parse().ok());
        let total = total.filter(|total| *total > 0).expect("the counts end with their total");
        let kept = folder().join(format!("{}-{}", self.workload, phase.replace(' ', "-")));
        if total > most { std::fs::rename(path, kept) } else { std::fs::remove_file(path) }.expect("it is there");
        Some(total)
    }
}

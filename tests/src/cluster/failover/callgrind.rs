//! Counts the instructions of whole processes in user space, with Valgrind's tool callgrind.

use crate::Result;
use harness::NODE_PATIENCE;
use harness::process::{self, need};
use std::path::Path;
use std::process::Command;

/// Callgrind would count each byte of `rep movsb` as an instruction, so glibc must copy in another way.
const COPIES: &str = "GLIBC_TUNABLES=glibc.cpu.x86_rep_movsb_threshold=0x7fffffff";

/// The words before the command of a node. The counts go to `folder`.
pub(super) fn prefix(folder: &Path) -> Vec<String> {
    let out = format!("--callgrind-out-file={}/callgrind.%p", folder.display());
    let valgrind = ["valgrind", "--tool=callgrind", "--quiet", "--trace-children=yes", "--instr-atstart=no"];
    ["env", COPIES].into_iter().chain(valgrind).map(str::to_owned).chain([out, pipes(folder)]).collect()
}

/// A killed process leaves its pipes behind, so they lie in the folder too.
fn pipes(folder: &Path) -> String {
    format!("--vgdb-prefix={}/vgdb", folder.display())
}

pub(super) fn begin(pid: u32, folder: &Path) -> Result<()> {
    control(pid, folder, &["instrumentation", "on"])
}

/// Returns the instructions since `begin`. It works once for each process.
pub(super) fn end(pid: u32, folder: &Path) -> Result<u64> {
    control(pid, folder, &["dump"])?;
    control(pid, folder, &["instrumentation", "off"])?;
    let dump = std::fs::read_to_string(folder.join(format!("callgrind.{pid}.1")))?;
    let total = dump.lines().rev().find_map(|line| line.strip_prefix("totals:"));
    Ok(total.ok_or("callgrind has written no total")?.trim().parse()?)
}

fn control(pid: u32, folder: &Path, order: &[&str]) -> Result<()> {
    let mut command = Command::new("vgdb");
    command.arg(format!("--pid={pid}")).arg(pipes(folder)).arg("--max-invoke-ms=10").args(order);
    need(process::run(command, "vgdb", b"", NODE_PATIENCE)?, "vgdb").map(drop)
}

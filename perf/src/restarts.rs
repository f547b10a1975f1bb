//! Compares the start of a fresh node with that of a node whose compacted logs were used and cleaned.

use crate::compare::{judge, spread};
use harness::subject::Pollux;
use harness::{BrokerProcess, NODE_PATIENCE, ProcessesToKill, Result, process, wait};
use std::time::{Duration, Instant};

/// The deadline for the cleaning of all logs of a node.
pub const CLEANING_TIME_MAX: Duration = Duration::from_secs(900);
/// How many seconds longer than a fresh node the used one may take.
const DELAY_MAX: f64 = 1.0;
/// The cleaner has nothing left to do if it begins no pass for this long after its backoff.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// What the coordinators of the used node must load.
pub trait CoordinatorState {
    /// Changes all of the state once more, through the coordinators.
    fn change(&mut self) -> Result<()>;
    /// Waits until the node serves all of the state. Fails if it serves something else.
    fn wait_until_served(&self) -> Result<()>;
}

/// Ends both nodes and starts them again, `pairs` times with `kill -9` and as often with a clean stop. Prints the
/// times, and returns whether the used node starts soon enough.
pub fn compare_starts(
    fresh: &mut Pollux,
    used: &mut Pollux,
    state: &mut impl CoordinatorState,
    pairs: u16,
) -> Result<bool> {
    let mut holds = true;
    // The first kill finds the journal as the load has left it.
    for (ending, end) in [("kill -9", kill as fn(&mut Pollux) -> Result<()>), ("a clean stop", Pollux::stop)] {
        let mut delays = Vec::new();
        for _ in 0..pairs {
            end(used)?;
            end(fresh)?;
            let reference = seconds(|| fresh.start())?;
            let subject = seconds(|| used.start().and_then(|()| state.wait_until_served()))?;
            println!("  after {ending}: fresh node {reference:.3} s, used node {subject:.3} s");
            delays.push(subject - reference);
            state.change()?;
        }
        let delay = spread(&delays).ok_or("no start was measured")?;
        holds &= judge(&format!("the delay in seconds after {ending}"), delay.median, DELAY_MAX);
    }
    Ok(holds)
}

fn seconds(work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let began = Instant::now();
    work().map(|()| began.elapsed().as_secs_f64())
}

/// Kills all processes of the node, and waits until they have released their files.
pub fn kill<Node: BrokerProcess + ?Sized>(node: &mut Node) -> Result<()> {
    let pids = node.pids()?;
    node.kill(ProcessesToKill::Everything)?;
    let have_ended = || Ok((!pids.iter().any(|pid| process::is_alive(*pid))).then_some(()));
    wait::until("the end of the node", NODE_PATIENCE, have_ended)
}

/// Waits until the cleaner has nothing left to do. Returns the number of its passes.
pub fn wait_until_cleaned(node: &Pollux, backoff: Duration) -> Result<f64> {
    let (mut passes, mut since) = (0.0, Instant::now());
    wait::until("the cleaner to become idle", CLEANING_TIME_MAX, || {
        let now = node.metric("pollux_cleaner_passes_total")?;
        if now != passes || node.metric("pollux_cleaner_running_passes")? > 0.0 {
            (passes, since) = (now, Instant::now());
        }
        Ok((since.elapsed() > backoff + QUIET_TIME).then_some(passes))
    })
}

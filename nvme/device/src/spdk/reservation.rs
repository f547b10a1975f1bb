//! Shuts earlier runs out of a namespace over fabrics (nvme/SPDK.md rule 3; NVMe Base Specification 2.0, 8.19).
//!
//! A target may carry out the writes of a process long after its death. So a run preempts all other hosts, and waits
//! until their commands have ended. SPDK's target gives up that wait after 10 s, with Command Interrupted. By then it
//! has removed the key, so the same command would succeed at once and wait for nothing. Therefore a run's key names the
//! run that it waits for. The next attempt, also that of another process, registers that run again and preempts it.
#![allow(unsafe_code)]

use crate::spdk_options::{COMMAND_TIMEOUT, NvmeOpenError};
use base::{BLOCK_SIZE, ColdSort, Random};
use nvme_plan::NvmeStatus;
use spdk_sys::{NvmeCommand, NvmeController, QueuePair};
use std::sync::Arc;
use std::time::Instant;

/// The host ids of Pollux begin with this, and end with the number of the run.
const HOST_ID_PREFIX: &[u8; 12] = b"pollux run: ";
/// Bytes of the report's header, and of each registrant in it.
const ENTRY_BYTES: usize = 64;
/// A report has room for so many registrants at most. SPDK's target takes 16.
const REGISTRANTS_MAX: usize = 255;

/// A run as the target sees it: the random number in a host id. Never 0. Each attempt to take the namespace draws a new
/// one, so the target cannot tell a repeated attempt from a new process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Run(u32);

impl Run {
    pub(super) fn new(random: &mut Random) -> Run {
        Run((random.next_u64() as u32).max(1))
    }

    pub(super) fn host_id(self) -> [u8; 16] {
        [&HOST_ID_PREFIX[..], &self.0.to_be_bytes()].concat().try_into().expect("12 and 4 bytes")
    }

    /// The upper half is this run. The lower half is the earlier run whose writes may not have ended, or 0.
    fn key(self, awaited: Option<Run>) -> u64 {
        u64::from(self.0) << 32 | awaited.map_or(0, |run| run.0.into())
    }
}

struct Registrant {
    key: u64,
    is_holder: bool,
    is_pollux: bool,
}

impl Registrant {
    fn decode(entry: &[u8]) -> Registrant {
        let key = u64::from_le_bytes(entry[8..16].try_into().expect("8 bytes"));
        Registrant { key, is_holder: entry[2] & 1 == 1, is_pollux: entry[16..].starts_with(HOST_ID_PREFIX) }
    }

    fn run(&self) -> Option<Run> {
        self.is_pollux.then_some(Run((self.key >> 32) as u32))
    }

    fn awaited(&self) -> Option<Run> {
        Some(Run(self.key as u32)).filter(|run| self.is_pollux && run.0 != 0)
    }
}

/// Returns a controller that holds the Write Exclusive reservation, when no write of an earlier run is left.
pub(super) fn take_over(
    random: &mut Random,
    mut connect: impl FnMut(Run) -> Result<Arc<NvmeController>, NvmeOpenError>,
) -> Result<Arc<NvmeController>, NvmeOpenError> {
    loop {
        let run = Run::new(random);
        let mut commands = Commands::new(connect(run)?)?;
        let found = commands.report()?;
        let is_registered = |run| found.iter().any(|other| other.run() == Some(run));
        // Only a holder writes. If it still waits, it has written nothing, and the last writer is the one it waits for.
        let writer = found.iter().find(|other| other.is_holder).and_then(|holder| holder.awaited().or(holder.run()));
        let is_stale = |other: &&Registrant| !other.is_holder && other.run() != writer;
        let stale: Vec<_> = found.iter().filter(is_stale).filter_map(|other| Some((other.run()?, other.key))).collect();
        // Attempts that died after their registration would fill the target's list. One of them can remove the others.
        if let [(first, key), (_, other), ..] = stale[..] {
            drop(commands);
            Commands::new(connect(first)?)?.run("Acquire", NvmeCommand::Acquire { key, preempted: Some(other) })?;
            continue;
        }
        match writer {
            Some(writer) if !is_registered(writer) => {
                // An interrupted abort has removed its key. Register it with its own host id, to preempt it again.
                drop(commands);
                Commands::new(connect(writer)?)?.change_key(None, writer.key(None))?;
            }
            // This number is taken. Draw another.
            _ if is_registered(run) => {}
            _ => match commands.preempt_all(run, writer) {
                Err(NvmeOpenError::Reservation { status: NvmeStatus::COMMAND_INTERRUPTED, .. }) => {
                    tracing::warn!("the target has not finished the commands of an earlier process; waiting for them");
                }
                result => return result.map(|()| commands.controller),
            },
        }
    }
}

/// Carries out one reservation command at a time, on a queue pair of its own.
struct Commands {
    queue: QueuePair,
    controller: Arc<NvmeController>,
}

impl Commands {
    fn new(controller: Arc<NvmeController>) -> Result<Commands, NvmeOpenError> {
        let queue = QueuePair::create(&controller, 1, 1).map_err(|error| lost(&controller, error))?;
        Ok(Commands { queue, controller })
    }

    fn preempt_all(&mut self, run: Run, writer: Option<Run>) -> Result<(), NvmeOpenError> {
        let key = run.key(writer);
        self.change_key(None, key)?;
        let mut others = self.report()?;
        // The writer comes last, so that interrupted attempts do not leave more and more keys.
        others.cold_sort_by_key(|other| (other.run() == writer, other.key));
        others.dedup_by_key(|other| other.key);
        for other in others.iter().filter(|other| other.key != key) {
            self.run("Acquire", NvmeCommand::Acquire { key, preempted: Some(other.key) })?;
        }
        self.run("Acquire", NvmeCommand::Acquire { key, preempted: None })?;
        self.change_key(Some(key), run.key(None))
    }

    fn change_key(&mut self, from: Option<u64>, to: u64) -> Result<(), NvmeOpenError> {
        self.run("Register", NvmeCommand::ChangeKey { from, to })
    }

    fn report(&mut self) -> Result<Vec<Registrant>, NvmeOpenError> {
        // SPDK does not split this command. The lowest limit of a controller, 4 KiB, has room for 63 registrants.
        let transfer_max = (self.controller.identity().transfer_bytes as usize).max(BLOCK_SIZE);
        let mut report = vec![0; transfer_max.min((1 + REGISTRANTS_MAX) * ENTRY_BYTES)];
        if let Err(error) = self.run("Report", NvmeCommand::Report { into: &mut report }) {
            // The command may still own the buffer.
            report.leak();
            return Err(error);
        }
        let count = u16::from_le_bytes([report[5], report[6]]);
        Ok(report
            .as_chunks::<ENTRY_BYTES>()
            .0
            .iter()
            .skip(1)
            .take(count.into())
            .map(|entry| Registrant::decode(entry))
            .collect())
    }

    fn run(&mut self, name: &'static str, command: NvmeCommand<'_>) -> Result<(), NvmeOpenError> {
        let (controller, began) = (&self.controller, Instant::now());
        // SAFETY: only a report has a buffer. This function waits for the completion, or fails, and then `report` never
        // frees the buffer.
        unsafe { self.queue.submit(0, command) }.map_err(|error| lost(controller, error))?;
        while began.elapsed() < COMMAND_TIMEOUT {
            if controller.poll_admin().map_err(|error| lost(controller, error))?.removed {
                return Err(lost(controller, "the namespace was removed"));
            }
            let completions = self.queue.poll().map_err(|error| lost(controller, error))?;
            match completions.first().map(|completion| NvmeStatus(completion.status)) {
                None => std::thread::yield_now(),
                Some(NvmeStatus(0)) => return Ok(()),
                Some(status) if status.is_loss_of_device() => return Err(lost(controller, status)),
                Some(status) => return Err(NvmeOpenError::Reservation { command: name, status }),
            }
        }
        Err(lost(controller, format_args!("Reservation {name} got no answer in {COMMAND_TIMEOUT:?}")))
    }
}

fn lost(controller: &NvmeController, why: impl ToString) -> NvmeOpenError {
    controller.abandon();
    NvmeOpenError::Lost(why.to_string())
}

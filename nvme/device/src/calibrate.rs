//! Measures which way to make a commit durable is faster: one durable write (RWF_DSYNC), or a write and a flush.

use crate::device::Device;
use crate::file::{NamespaceFile, offset};
use crate::sys;
use base::{BLOCK_SIZE, BlockRange, Work};
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time for all measurements together.
const TRIAL: Duration = Duration::from_millis(200);

/// Durable writes are chosen only if they are faster by a fifth.
const DECISIVE: (u32, u32) = (5, 4);

/// Median times of a small write that is made durable in either way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Calibrated {
    pub durable_write: Duration,
    pub write_and_flush: Duration,
    /// Number of measurements of each way.
    pub samples: usize,
}

impl Calibrated {
    /// Returns whether commits should use durable writes. If the difference is small, a write and a flush are the safer
    /// choice.
    pub fn prefers_durable_writes(&self) -> bool {
        self.durable_write * DECISIVE.0 < self.write_and_flush * DECISIVE.1
    }
}

/// The measurement as a job for the `offload` thread. Each run measures one pair of writes, so other jobs do not wait
/// long. It overwrites the scratch blocks.
pub struct Calibration {
    file: Arc<NamespaceFile>,
    scratch: BlockRange,
    durable: Vec<Duration>,
    flushed: Vec<Duration>,
    spent: Duration,
    /// `None` until both ways were tried for long enough.
    outcome: Option<io::Result<Calibrated>>,
}

impl Calibration {
    /// Returns `None` if there is no choice: in memory, or on a device without durable writes.
    pub fn new(device: &Device, scratch: BlockRange) -> Option<Calibration> {
        let file = device.file()?;
        let geometry = file.geometry();
        let fits = scratch.count > 0 && scratch.end().0 <= geometry.blocks;
        assert!(fits, "the scratch {scratch} lies inside the namespace");
        geometry.durable_writes.then(|| Calibration {
            file: file.clone(),
            scratch,
            durable: Vec::new(),
            flushed: Vec::new(),
            spent: Duration::ZERO,
            outcome: None,
        })
    }

    /// Takes the result. `None` means that the job has to run again.
    pub fn take_outcome(&mut self) -> Option<io::Result<Calibrated>> {
        self.outcome.take()
    }

    fn measure(&mut self) -> io::Result<Option<Calibrated>> {
        let space = vec![0x5au8; self.scratch.bytes() as usize + BLOCK_SIZE];
        let start = space.as_ptr().align_offset(BLOCK_SIZE);
        let piece = &space[start..start + self.scratch.bytes() as usize];
        let at = offset(self.scratch);
        let file = self.file.descriptor();
        if self.spent == Duration::ZERO {
            // Only the first write may have to allocate space, so it is not measured.
            sys::write_pieces(file, &mut [IoSlice::new(piece)], at, false)?;
            file.sync_data()?;
        }
        let start = Instant::now();
        sys::write_pieces(file, &mut [IoSlice::new(piece)], at, true)?;
        let middle = Instant::now();
        sys::write_pieces(file, &mut [IoSlice::new(piece)], at, false)?;
        file.sync_data()?;
        self.durable.push(middle - start);
        self.flushed.push(middle.elapsed());
        self.spent += start.elapsed();
        Ok((self.spent >= TRIAL).then(|| Calibrated {
            durable_write: median(&mut self.durable),
            write_and_flush: median(&mut self.flushed),
            samples: self.durable.len(),
        }))
    }
}

fn median(times: &mut [Duration]) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

impl Work for Calibration {
    fn run(&mut self) {
        self.outcome = self.measure().transpose();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_durable_write_is_chosen_where_it_is_faster_by_a_fifth() {
        for (durable, flushed, chosen) in [(79, 100, true), (80, 100, false), (100, 104, false), (120, 100, false)] {
            let micros = Duration::from_micros;
            let measured = Calibrated { durable_write: micros(durable), write_and_flush: micros(flushed), samples: 9 };
            assert_eq!(measured.prefers_durable_writes(), chosen, "{durable} against {flushed}");
        }
    }
}

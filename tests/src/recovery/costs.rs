//! The memory that a start takes, and the bytes that it reads.

use crate::Result;
use harness::{BrokerProcess, usage};
use perf::compare::judge;

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct CostLimits {
    /// Fail if the peak of memory exceeds that of the first start by more MiB
    #[arg(long)]
    memory_max: Option<u64>,
    /// Fail if a start reads more MiB from the device
    #[arg(long)]
    read_max: Option<u64>,
}

/// What all processes of a node have used since their start.
#[derive(Clone, Copy, Debug)]
pub(super) struct Costs {
    peak_bytes: u64,
    read_bytes: u64,
}

impl Costs {
    pub fn of(broker: &dyn BrokerProcess) -> Result<Costs> {
        let pids = broker.pids()?;
        Ok(Costs { peak_bytes: usage::resident_peak(&pids)?, read_bytes: usage::device_bytes_read(&pids)? })
    }

    /// Fails above a limit. The memory counts beyond that of `first`, the start of the empty node.
    pub fn check(self, first: Costs, limits: CostLimits) -> Result<()> {
        let figures = [
            (
                "the further memory of the start in MiB",
                self.peak_bytes.saturating_sub(first.peak_bytes),
                limits.memory_max,
            ),
            ("what the start has read in MiB", self.read_bytes, limits.read_max),
        ];
        if limits.read_max.is_some() && self.read_bytes == 0 {
            println!("notice: the kernel has counted no reads, so --read-max shows nothing; put TMPDIR on a disk");
        }
        let mut holds = true;
        for (what, bytes, limit) in figures {
            holds &= limit.is_none_or(|limit| judge(what, (bytes >> 20) as f64, limit as f64));
        }
        if holds { Ok(()) } else { Err("a requirement was missed".into()) }
    }
}

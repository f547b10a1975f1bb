//! Drives fail and return, and nodes are killed while replicas move between their drives (tests/CLUSTERS.md#drives).

mod placement;
mod rounds;
mod witness;

use super::faults::MixedRun;
use super::mixture::{Mixture, WorkloadKind};
use crate::Result;
use crate::cluster::Prepared;
use harness::cluster::{ClusterOptions, DriveKind};
use harness::loop_disk::LoopDisk;
use rounds::DriveRounds;

/// Some drives return before their replicas are filled again, and some later.
const QUICK_REFILL: &str = "refill_after_s=6";

#[derive(Clone, clap::Args)]
pub struct FailingDrives {
    /// The drives of each node
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(2..=8))]
    drives: u8,
    /// How often a drive fails and returns. A kill during moves comes before each failure
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    failures: u32,
    /// Node 1 runs in QEMU, and takes all faults. Its controllers are unplugged. Needs root
    #[arg(long)]
    pub guest: bool,
    /// In so many failures, the healthy drives may lose leaders. A machine that is short of CPU time causes that
    #[arg(long, default_value_t = 0)]
    false_alarms: u32,
    /// Leave out these workloads
    #[arg(long, value_enum, value_delimiter = ',')]
    without: Vec<WorkloadKind>,
}

impl FailingDrives {
    pub fn prepare(self, options: &mut ClusterOptions, seed: u64) -> Result<Prepared> {
        let mut without = self.without.clone();
        options.drives = self.drives.into();
        if self.guest {
            options.first_drive_kind = Some(DriveKind::Guest);
            // The guest cannot reach the directory that stands in for the object store.
            without.push(WorkloadKind::Tier);
        } else if options.drive_kind == DriveKind::Folder {
            match LoopDisk::mount(16 << 20) {
                Ok(_) => options.drive_kind = DriveKind::LoopDisk,
                Err(_) => println!("skipped: no loop device can be mounted, so replicas move, but no drive fails"),
            }
        }
        options.settings.push(QUICK_REFILL.to_owned());
        let mixture = Mixture::draw(options, &without, 2 * self.failures, seed)?;
        Ok(Box::new(move |shared| {
            shared.cluster.create_topic(witness::TOPIC, witness::PARTITIONS, &[])?;
            let mut rounds = DriveRounds::new(MixedRun::start(shared, mixture)?, seed, self.false_alarms)?;
            for _ in 0..self.failures {
                rounds.play(self.guest.then_some(1))?;
            }
            rounds.finish()
        }))
    }
}

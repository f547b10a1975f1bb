//! All workloads share one cluster with the Java load, while faults hit it or its nodes are upgraded (tests/CLUSTERS.md).

mod drives;
mod faults;
mod mixture;
mod old_release;
mod upgrade;

pub use drives::FailingDrives;
pub use upgrade::Upgrade;

use super::Prepared;
use crate::Result;
use faults::MixedRun;
use harness::cluster::{ClusterOptions, VOTERS};
use mixture::{Mixture, WorkloadKind};

#[derive(Clone, clap::Args)]
pub struct Mixed {
    /// Each eight faults have one of every kind
    #[arg(long, default_value_t = 48, value_parser = clap::value_parser!(u32).range(..=10_000))]
    faults: u32,
    /// Leave out these workloads
    #[arg(long, value_enum, value_delimiter = ',')]
    without: Vec<WorkloadKind>,
}

impl Mixed {
    pub fn prepare(self, options: &mut ClusterOptions, seed: u64) -> Result<Prepared> {
        let mixture = Mixture::draw(options, &self.without, self.faults, seed)?;
        let has_kafka_broker = options.kafka_broker;
        Ok(Box::new(move |shared| {
            let mut run = MixedRun::start(shared, mixture)?;
            let voters = Vec::from_iter(1..=VOTERS);
            for number in 0..self.faults {
                run.cause_fault(if has_kafka_broker && number % 2 == 1 { &[VOTERS + 1] } else { &voters })?;
            }
            run.finish()
        }))
    }
}

//! One cluster and one Java load for several campaigns, which run one after the other.

use super::faults::LoadedCluster;
use super::load::Load;
use super::replicas::{ListedPartitions, StoredPartition};
use crate::Result;
use harness::cluster::{Cluster, ClusterOptions};
use harness::tier_directory::TierDirectory;

/// Looks at the stored replicas of all partitions.
type LastCheck = fn(&[StoredPartition]) -> Result<()>;

/// Runs a campaign on the cluster whose options it has shaped.
pub type Prepared = Box<dyn FnOnce(&mut SharedCluster) -> Result<()>>;

pub struct SharedCluster {
    load: Option<Load>,
    pub cluster: Cluster,
    /// The remote segments have to outlast the nodes.
    pub(super) store: Option<TierDirectory>,
    /// Records per second of the load.
    rate: u32,
    last_checks: Vec<LastCheck>,
}

impl SharedCluster {
    /// Starts a cluster, runs the campaigns, and then checks the load's records and the replicas.
    pub fn run(
        options: &ClusterOptions,
        rate: u32,
        campaigns: impl FnOnce(&mut SharedCluster) -> Result<()>,
    ) -> Result<()> {
        let cluster = Cluster::start_new(options)?;
        let mut shared = SharedCluster { load: None, cluster, store: None, rate, last_checks: Vec::new() };
        campaigns(&mut shared).and_then(|()| shared.finish()).map_err(|fault| shared.cluster.explain(&fault))
    }

    /// The first call starts the load. It goes on until the last campaign has ended.
    pub fn under_load(&mut self) -> Result<LoadedCluster<'_>> {
        let load = self.load.take().map_or_else(|| Load::start_with_transactions(&mut self.cluster, self.rate), Ok)?;
        Ok(LoadedCluster { cluster: &mut self.cluster, load: self.load.insert(load) })
    }

    pub(super) fn check_at_the_end(&mut self, check: LastCheck) {
        self.last_checks.push(check);
    }

    fn finish(&mut self) -> Result<()> {
        self.load.iter_mut().try_for_each(Load::finish)?;
        let listed = (!self.last_checks.is_empty()).then(|| ListedPartitions::of(&mut self.cluster)).transpose()?;
        match &self.load {
            Some(load) => load.compare_replicas(&mut self.cluster)?,
            None => self.cluster.kill_all()?,
        }
        let Some(listed) = listed else { return Ok(()) };
        let stored = listed.read(&self.cluster)?;
        self.last_checks.iter().try_for_each(|check| check(&stored))
    }
}

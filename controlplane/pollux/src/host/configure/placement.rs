//! Chooses the CPUs, the budgets and the hugepages of a node (controlplane/pollux/docs/bare-metal.md#what-the-command-chooses).

use crate::host::checks::{HUGEPAGE, hugepages_to_reserve};
use crate::host::configure::devices::Devices;
use crate::host::files::HostFiles;
use crate::host::layout::MEMORY_PART;
use base::{CORES_MAX, SortedMap, SortedSet};
use settings::{NetworkOptions, NodeConfig};
use startup::Topology;

/// Hugepages take at most this part of a NUMA node's memory. The control plane and the kernel cannot use them.
const HUGEPAGE_PART: u64 = 2;

pub(super) struct Placement {
    /// The CPUs of the data cores, in ascending order.
    pub(super) cores: Vec<usize>,
    /// Those, and the other CPUs of their physical cores.
    pub(super) isolated: Vec<usize>,
    /// The CPUs that the node's processes may use.
    pub(super) affinity: Vec<usize>,
    pub(super) budgets: NetworkOptions,
    /// By NUMA node.
    pub(super) hugepages: SortedMap<usize, u64>,
}

impl Placement {
    /// `draft` is the configuration without cores and budgets. `wanted` is the number of data cores, if it is given.
    pub(super) fn choose(
        host: &HostFiles,
        devices: &Devices,
        draft: &NodeConfig,
        wanted: Option<u16>,
    ) -> Result<Placement, String> {
        // The affinity mask of this process does not count, because it lacks the CPUs that are isolated already.
        let online = host.online_cpus();
        let placer = Placer { host, draft, topology: Topology::read(host.root(), &online), online };
        let near: SortedSet<usize> = devices.all().filter_map(|(address, _)| host.pci_numa_node(address)).collect();
        let is_near = |cpu: &usize| near.contains(&placer.topology.numa_node(*cpu));
        let mut candidates = placer.candidates()?;
        candidates.sort_by_key(|cpu| !is_near(cpu));
        placer.put_first_for_drives(&mut candidates, devices);
        candidates.truncate(CORES_MAX);
        let least = devices.drives.len().min(candidates.len());
        let count = match (wanted.map(usize::from), candidates.iter().filter(|cpu| is_near(cpu)).count()) {
            (Some(count), _) if count > candidates.len() => {
                return Err(format!("this host has physical cores for {} data cores; lower --cores", candidates.len()));
            }
            (Some(count), _) if count < least => {
                return Err(format!("each of the {} drives needs a data core; raise --cores", devices.drives.len()));
            }
            (Some(count), _) => count,
            (None, 0) => candidates.len(),
            (None, near) => near.max(least),
        };
        let mut placements = (1..=count).rev().map(|count| placer.on(&candidates[..count]));
        let limit = "hugepages may take half of a NUMA node's memory";
        match placements.find(|placement| placer.fits(placement)) {
            Some(placement) if wanted.is_none() || placement.cores.len() == count => Ok(placement),
            Some(placement) => {
                Err(format!("{limit}, which is enough for {} data cores; lower --cores", placement.cores.len()))
            }
            None => Err(format!("{limit}, which is too little for one data core; use a host with more memory")),
        }
    }
}

struct Placer<'a> {
    host: &'a HostFiles,
    draft: &'a NodeConfig,
    online: Vec<usize>,
    topology: Topology,
}

impl Placer<'_> {
    /// The CPUs that may get a data core, the best first.
    fn candidates(&self) -> Result<Vec<usize>, String> {
        let mut cpus = self.topology.one_for_each_core(&self.online);
        cpus.retain(|cpu| self.memory(self.topology.numa_node(*cpu)) > 0);
        if cpus.is_empty() {
            let reason = "a data core polls, and so needs a physical core beside that of the kernel";
            return Err(format!("{reason}; use a host that has two on a NUMA node with memory"));
        }
        Ok(cpus)
    }

    /// Moves one CPU on the NUMA node of each drive to the front, so that even the fewest cores give each drive one.
    fn put_first_for_drives(&self, candidates: &mut [usize], devices: &Devices) {
        if devices.drives.len() <= 1 {
            return;
        }
        for (first, drive) in devices.drives.iter().enumerate().take(candidates.len()) {
            let node = self.host.pci_numa_node(&drive.address);
            let near = candidates[first..].iter().position(|cpu| Some(self.topology.numa_node(*cpu)) == node);
            candidates[first..=first + near.unwrap_or(0)].rotate_right(1);
        }
    }

    /// The bytes of a NUMA node. A kernel without NUMA tells only those of the host.
    fn memory(&self, node: usize) -> u64 {
        let text = self.host.text(&format!("sys/devices/system/node/node{node}/meminfo"));
        let text = text.or_else(|| self.host.text("proc/meminfo")).unwrap_or_default();
        let kibibytes = text.split_whitespace().skip_while(|word| *word != "MemTotal:").nth(1);
        kibibytes.and_then(|count| count.parse::<u64>().ok()).unwrap_or(0).saturating_mul(1024)
    }

    fn on(&self, cpus: &[usize]) -> Placement {
        let mut cores = cpus.to_vec();
        cores.sort_unstable();
        let mut cores_by_node: SortedMap<usize, u64> = SortedMap::new();
        for cpu in &cores {
            *cores_by_node.entry(self.topology.numa_node(*cpu)).or_default() += 1;
        }
        let room = cores_by_node.keys().map(|node| self.memory(*node) / MEMORY_PART).sum();
        let mut config = self.draft.clone();
        config.network = config.network.for_cores(cores.len(), room);
        let pages = hugepages_to_reserve(self.host, &config, cores.len().max(config.data.drives.used.len()));
        let share = |(node, count): (usize, u64)| (node, (pages * count).div_ceil(cores.len() as u64));
        let hugepages = cores_by_node.into_iter().map(share).collect();

        let has_data_core = |cpu: &usize| cores.iter().any(|core| self.topology.share_a_core(*cpu, *core));
        let (isolated, mut others): (Vec<usize>, Vec<usize>) = self.online.iter().copied().partition(has_data_core);
        // If the kernel's options can stay as they are, their further CPUs stay isolated. A thread would be stuck there.
        let present: Vec<usize> = self.host.isolated_cpus().into_iter().map(usize::from).collect();
        if isolated.iter().all(|cpu| present.contains(cpu)) {
            others.retain(|cpu| !present.contains(cpu));
        }
        let affinity = [others, cores.clone()].concat();
        Placement { cores, isolated, affinity, budgets: config.network, hugepages }
    }

    fn fits(&self, placement: &Placement) -> bool {
        placement.hugepages.iter().all(|(node, pages)| pages * HUGEPAGE <= self.memory(*node) / HUGEPAGE_PART)
    }
}

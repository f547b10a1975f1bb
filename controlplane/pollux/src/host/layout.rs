//! The CPUs and the memory that a node gets on this host (controlplane/pollux/docs/large-hosts.md).

use crate::host::files::HostFiles;
use crate::host::finding::{Severity, Verdict};
use base::SortedMap;
use settings::{Cores, NetworkOptions};
use startup::{CpuPlan, Topology};

/// Budgets that are not set may add this part of the memory that the node may use.
pub(super) const MEMORY_PART: u64 = 8;

pub(super) struct Layout {
    pub(super) plan: CpuPlan,
    topology: Topology,
}

impl Layout {
    /// The layout on a host without other nodes. `None` if the host does not have the CPUs that `cores` names.
    pub(super) fn new(host: &HostFiles, cores: &Cores) -> Option<Layout> {
        let cpus = host.usable_cpus(cores);
        let topology = Topology::read(host.root(), &cpus);
        let plan = (!cpus.is_empty()).then(|| startup::plan_cpus(cores, cpus, topology.clone()).ok())??;
        Some(Layout { plan, topology })
    }

    pub(super) fn describe_cpus(&self) -> Verdict {
        let mut by_node: SortedMap<usize, Vec<usize>> = SortedMap::new();
        self.plan.data.iter().for_each(|cpu| by_node.entry(self.topology.numa_node(*cpu)).or_default().push(*cpu));
        let on_node = |(node, cpus): (usize, Vec<usize>)| format!("{} of NUMA node {node}", ranges(cpus));
        let data = by_node.into_iter().map(on_node).collect::<Vec<_>>().join(" and ");
        let others = match &self.plan.others[..] {
            [] => "share them".to_owned(),
            cpus => format!("get the CPUs {}", ranges(cpus.to_vec())),
        };
        let cores = match self.plan.data.len() {
            1 => "1 data core on the CPU".to_owned(),
            count => format!("{count} data cores on the CPUs"),
        };
        (Severity::Fine, format!("{cores} {data}; the control plane and the helpers {others}"))
    }
}

pub(super) fn describe_budgets(network: &NetworkOptions) -> Verdict {
    let budgets = [
        ("receive_budget", network.receive_budget),
        ("copy_out_window", network.copy_out_window),
        ("tail_cache", network.tail_cache),
        ("read_cache", network.read_cache),
        ("index_budget", network.index_budget),
    ];
    (Severity::Fine, budgets.map(|(name, bytes)| format!("{name} {} MiB", bytes >> 20)).join(", "))
}

/// The bytes by which the budgets may grow outside hugepages.
pub(super) fn room_in_memory() -> u64 {
    data_core::usable_memory().unwrap_or(0) / MEMORY_PART
}

/// Such as "0-3,8".
pub(super) fn ranges(mut cpus: Vec<usize>) -> String {
    cpus.sort_unstable();
    cpus.dedup();
    let range = |run: &[usize]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    cpus.chunk_by(|one, next| one + 1 == *next).map(range).collect::<Vec<_>>().join(",")
}

//! Which CPUs share a physical core, and which NUMA node has them, as Linux tells in /sys. On a large host, that decides
//! which CPUs the data cores get.

use base::{SortedMap, SortedSet};
use std::path::Path;

/// A host with fewer physical cores counts each CPU as one.
const LARGE_FROM: usize = 16;
/// This part of each NUMA node's physical cores stays free for the control plane, the helpers and the kernel.
const FREE_PART: usize = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    /// By CPU: its NUMA node, and the first CPU of its physical core.
    places: SortedMap<usize, (usize, usize)>,
}

impl Topology {
    /// `root` is the folder that has `sys`. A CPU of which it says nothing is a physical core on NUMA node 0.
    pub fn read(root: &Path, cpus: &[usize]) -> Topology {
        let place = |cpu: &usize| {
            let folder = root.join(format!("sys/devices/system/cpu/cpu{cpu}"));
            let siblings = std::fs::read_to_string(folder.join("topology/thread_siblings_list")).unwrap_or_default();
            let first = siblings.trim().split([',', '-']).next().and_then(|first| first.parse().ok());
            let mut names = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.file_name());
            let node = names.find_map(|name| name.to_str()?.strip_prefix("node")?.parse().ok());
            (*cpu, (node.unwrap_or(0), first.unwrap_or(*cpu)))
        };
        Topology { places: cpus.iter().map(place).collect() }
    }

    fn place(&self, cpu: usize) -> (usize, usize) {
        self.places.get(&cpu).copied().unwrap_or((0, cpu))
    }

    pub fn numa_node(&self, cpu: usize) -> usize {
        self.place(cpu).0
    }

    pub fn share_a_core(&self, one: usize, other: usize) -> bool {
        self.place(one) == self.place(other)
    }

    /// As `one_for_each_core`. `None` if the CPUs are too few for a large host.
    pub fn data_cpus(&self, cpus: &[usize]) -> Option<Vec<usize>> {
        let cores: SortedSet<(usize, usize)> = cpus.iter().map(|cpu| self.place(*cpu)).collect();
        (cores.len() >= LARGE_FROM).then(|| self.one_for_each_core(cpus))
    }

    /// The CPUs among these that should have a data core, in the order in which they get one: one CPU of each physical
    /// core, NUMA node by NUMA node. The first cores of each node stay free, because they serve more interrupts.
    pub fn one_for_each_core(&self, cpus: &[usize]) -> Vec<usize> {
        let mut by_node: SortedMap<usize, SortedMap<usize, usize>> = SortedMap::new();
        for cpu in cpus {
            let (node, core) = self.place(*cpu);
            by_node.entry(node).or_default().entry(core).or_insert(*cpu);
        }
        let of_node = |cores: &SortedMap<usize, usize>| {
            cores.values().skip(cores.len().div_ceil(FREE_PART)).copied().collect::<Vec<_>>()
        };
        by_node.values().flat_map(of_node).rev().collect()
    }
}

/// How many data cores a CPU quota allows on a large host.
pub(crate) fn within_quota(quota: usize) -> usize {
    quota - if quota < LARGE_FROM { 1 } else { quota.div_ceil(FREE_PART) }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A copy of /sys for a host with two threads on each core. As on Intel's hosts, the second threads come last.
    pub(crate) fn host(nodes: usize, cores_a_node: usize) -> (Vec<usize>, Topology) {
        let (root, cores) = (tempfile::tempdir().unwrap(), nodes * cores_a_node);
        let cpus: Vec<usize> = (0..2 * cores).collect();
        for cpu in &cpus {
            let (folder, core) = (root.path().join(format!("sys/devices/system/cpu/cpu{cpu}")), cpu % cores);
            std::fs::create_dir_all(folder.join(format!("node{}", core / cores_a_node))).unwrap();
            std::fs::create_dir_all(folder.join("topology")).unwrap();
            std::fs::write(folder.join("topology/thread_siblings_list"), format!("{core},{}\n", core + cores)).unwrap();
        }
        let topology = Topology::read(root.path(), &cpus);
        (cpus, topology)
    }

    #[test]
    fn a_large_host_leaves_an_eighth_of_each_numa_node_free() {
        let (cpus, topology) = host(2, 28);
        assert_eq!(topology.data_cpus(&cpus), Some((4..28).chain(32..56).rev().collect()));
        assert_eq!([27, 28, 83, 84].map(|cpu| topology.numa_node(cpu)), [0, 1, 0, 1]);
        assert_eq!(
            topology.data_cpus(&cpus[56..84]),
            Some((60..84).rev().collect()),
            "only second threads are allowed"
        );
    }

    #[test]
    fn a_laptop_is_not_large() {
        let (cpus, topology) = host(1, 14);
        assert_eq!(topology.data_cpus(&cpus), None);
    }
}

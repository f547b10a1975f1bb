//! How much memory this process may use, and how much of that is left: on the host, and within the limit of its cgroup.

use std::path::Path;
use sysinfo::{Pid, ProcessRefreshKind, ProcessesToUpdate, System};

/// Where systemd and the runtimes of containers mount version 2 of cgroups.
const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// The bytes of memory that this process may use. `None` if the system does not tell.
pub fn usable_memory() -> Option<u64> {
    HostMemory::look().map(|memory| memory.total)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostMemory {
    pub total: u64,
    /// Memory that is free, or that the system can take from its page cache.
    pub(crate) available: u64,
}

impl HostMemory {
    /// Asks the system, which takes too long for a loop. `None` if it does not tell, for example because the process has
    /// no free descriptor.
    pub fn look() -> Option<HostMemory> {
        let mut system = System::new().ok()?;
        system.refresh_memory();
        let host = HostMemory { total: system.total_memory(), available: system.available_memory() };
        let pid = Pid::from_u32(std::process::id());
        let nothing = ProcessRefreshKind::nothing().without_tasks();
        system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, nothing);
        let cgroup = system.process(pid)?.cgroup_limits();
        let memory = cgroup.map_or(host, |cgroup| {
            let membership = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
            let limit = memory_high(Path::new(CGROUP_ROOT), &membership).unwrap_or(u64::MAX).min(cgroup.total_memory);
            HostMemory { total: host.total.min(limit), available: host.available.min(limit.saturating_sub(cgroup.rss)) }
        });
        (memory.total > 0).then_some(memory)
    }
}

/// The lowest `memory.high` of a cgroup and of those above it, which is `MemoryHigh=` in systemd. Beyond it, the kernel
/// slows the processes down. sysinfo reads only `memory.max`.
fn memory_high(root: &Path, membership: &str) -> Option<u64> {
    let own = Path::new(membership.lines().find_map(|line| line.strip_prefix("0::/"))?);
    let texts = own.ancestors().filter_map(|group| std::fs::read_to_string(root.join(group).join("memory.high")).ok());
    texts.filter_map(|text| text.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_memory_high_on_the_way_to_the_root_counts() {
        let root = tempfile::tempdir().unwrap();
        for (group, high) in [("", "900\n"), ("slice", "700\n"), ("slice/a", "max\n"), ("slice/b", "500\n")] {
            std::fs::create_dir_all(root.path().join(group)).unwrap();
            std::fs::write(root.path().join(group).join("memory.high"), high).unwrap();
        }
        for (membership, expected) in [
            ("0::/\n", Some(900)),
            ("1:cpu:/slice/b\n0::/slice/a\n", Some(700)),
            ("0::/slice/b\n", Some(500)),
            ("4:memory:/slice/b\n", None),
        ] {
            assert_eq!(memory_high(root.path(), membership), expected, "{membership}");
        }
    }
}

//! How much memory this process may use, and how much of that is left: on the host, and within the limit of its cgroup.

use sysinfo::{Pid, ProcessRefreshKind, ProcessesToUpdate, System};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HostMemory {
    pub(crate) total: u64,
    /// Memory that is free, or that the system can take from its page cache.
    pub(crate) available: u64,
}

impl HostMemory {
    /// Asks the system, which takes too long for a loop. `None` if it does not tell, for example because the process has
    /// no free descriptor.
    pub(crate) fn look() -> Option<HostMemory> {
        let mut system = System::new().ok()?;
        system.refresh_memory();
        let host = HostMemory { total: system.total_memory(), available: system.available_memory() };
        let pid = Pid::from_u32(std::process::id());
        let nothing = ProcessRefreshKind::nothing().without_tasks();
        system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, nothing);
        let cgroup = system.process(pid)?.cgroup_limits();
        let memory = cgroup.map_or(host, |cgroup| HostMemory {
            total: host.total.min(cgroup.total_memory),
            available: host.available.min(cgroup.total_memory.saturating_sub(cgroup.rss)),
        });
        (memory.total > 0).then_some(memory)
    }
}

//! The system calls that restrict threads to CPUs. Only Linux has them. Elsewhere a thread may run on every CPU, and
//! restricting it does nothing.

pub(crate) use system::{ThreadId, lower_priority, other_threads, restrict};
pub use system::{allowed_cpus, restrict_this_thread};

#[cfg(target_os = "linux")]
mod system {
    use rustix::thread::CpuSet;
    use std::io;

    pub(crate) type ThreadId = rustix::process::Pid;

    /// The CPUs on which the calling thread may run.
    pub fn allowed_cpus() -> io::Result<Vec<usize>> {
        let set = rustix::thread::sched_getaffinity(None)?;
        Ok((0..CpuSet::MAX_CPU).filter(|cpu| set.is_set(*cpu)).collect())
    }

    pub fn restrict_this_thread(cpus: &[usize]) -> io::Result<()> {
        restrict(None, cpus)
    }

    /// `None` is the calling thread.
    pub(crate) fn restrict(thread: Option<ThreadId>, cpus: &[usize]) -> io::Result<()> {
        let mut set = CpuSet::new();
        cpus.iter().for_each(|cpu| set.set(*cpu));
        unless_ended(rustix::thread::sched_setaffinity(thread, &set))
    }

    pub(crate) fn lower_priority(thread: Option<ThreadId>, nice: i32) -> io::Result<()> {
        unless_ended(rustix::process::setpriority_process(thread, nice))
    }

    fn unless_ended(result: rustix::io::Result<()>) -> io::Result<()> {
        match result {
            Err(rustix::io::Errno::SRCH) => Ok(()),
            other => Ok(other?),
        }
    }

    /// The threads of this process, except the calling one.
    pub(crate) fn other_threads() -> io::Result<Vec<ThreadId>> {
        let mut threads = Vec::new();
        for entry in std::fs::read_dir("/proc/self/task")? {
            let name = entry?.file_name();
            let thread = name.to_str().and_then(|name| name.parse().ok()).and_then(ThreadId::from_raw);
            threads.extend(thread.filter(|thread| *thread != rustix::thread::gettid()));
        }
        Ok(threads)
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::io;

    /// These systems do not list their threads.
    pub(crate) type ThreadId = ();

    pub fn allowed_cpus() -> io::Result<Vec<usize>> {
        Ok((0..std::thread::available_parallelism()?.get()).collect())
    }

    pub fn restrict_this_thread(cpus: &[usize]) -> io::Result<()> {
        restrict(None, cpus)
    }

    pub(crate) fn restrict(_thread: Option<ThreadId>, _cpus: &[usize]) -> io::Result<()> {
        Ok(())
    }

    /// The nice value belongs to the whole process here, so it would slow the data cores down too.
    pub(crate) fn lower_priority(_thread: Option<ThreadId>, _nice: i32) -> io::Result<()> {
        Ok(())
    }

    pub(crate) fn other_threads() -> io::Result<Vec<ThreadId>> {
        Ok(Vec::new())
    }
}

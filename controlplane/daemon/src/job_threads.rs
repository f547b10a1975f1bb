//! Runs jobs beside the main loop: assignors, regular expressions, batches of dead letters and plans for balancing.
//!
//! A thread starts when a job finds no idle one, and ends when it stays idle. It inherits the CPUs of the main loop.

use crate::error::{DaemonError, system};
use node::JobPool;
use settings::BrokerSettings;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::{JoinError, JoinSet};

/// One pool of threads for each kind of job. Of each runtime, only the pool for blocking work is used. In the main
/// runtime, name lookups would wait for jobs.
pub(crate) struct JobPools {
    assignors: Runtime,
    patterns: Runtime,
    dead_letters: Runtime,
    balancing: Runtime,
    snapshots: Runtime,
}

impl JobPools {
    pub fn new(settings: &BrokerSettings) -> Result<JobPools, DaemonError> {
        let threads = settings.typed().group_coordinator_background_threads as usize;
        let pool = |name: &str| {
            let runtime = Builder::new_current_thread().max_blocking_threads(threads).thread_name(name).build();
            runtime.map_err(system("a runtime for jobs"))
        };
        Ok(JobPools {
            assignors: pool("assignors")?,
            patterns: pool("patterns")?,
            dead_letters: pool("dead-letters")?,
            balancing: pool("balancing")?,
            snapshots: pool("snapshots")?,
        })
    }

    /// Does not wait for running jobs.
    pub fn shut_down(self) {
        self.assignors.shutdown_background();
        self.patterns.shutdown_background();
        self.dead_letters.shutdown_background();
        self.balancing.shutdown_background();
        self.snapshots.shutdown_background();
    }
}

/// Jobs of one kind start in the order of their arrival. The panic of a job goes on in the thread that takes its result.
pub(crate) struct JobThreads<T> {
    assignors: Handle,
    patterns: Handle,
    dead_letters: Handle,
    balancing: Handle,
    snapshots: Handle,
    jobs: JoinSet<T>,
}

impl<T: Send + 'static> JobThreads<T> {
    pub fn on(pools: &JobPools) -> JobThreads<T> {
        JobThreads {
            assignors: pools.assignors.handle().clone(),
            patterns: pools.patterns.handle().clone(),
            dead_letters: pools.dead_letters.handle().clone(),
            balancing: pools.balancing.handle().clone(),
            snapshots: pools.snapshots.handle().clone(),
            jobs: JoinSet::new(),
        }
    }

    pub fn submit(&mut self, pool: JobPool, job: impl FnOnce() -> T + Send + 'static) {
        let pool = match pool {
            JobPool::Assignors => &self.assignors,
            JobPool::Patterns => &self.patterns,
            JobPool::DeadLetters => &self.dead_letters,
            JobPool::Balancing => &self.balancing,
            JobPool::Snapshots => &self.snapshots,
        };
        self.jobs.spawn_blocking_on(job, pool);
    }

    /// Waits for a result. `None` if there is no job. Dropping the future loses no result.
    pub async fn next(&mut self) -> Option<T> {
        self.jobs.join_next().await.map(result_or_panic)
    }

    /// A result that is ready.
    pub fn try_next(&mut self) -> Option<T> {
        self.jobs.try_join_next().map(result_or_panic)
    }

    /// The jobs whose results have not been taken.
    pub fn pending(&self) -> usize {
        self.jobs.len()
    }
}

fn result_or_panic<T>(result: Result<T, JoinError>) -> T {
    result.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;
    use std::sync::{Arc, RwLock, mpsc};
    use std::time::Duration;

    fn pools(threads: usize) -> JobPools {
        let config = settings::NodeConfig::laptop(&[format!("group.coordinator.background.threads={threads}")]);
        JobPools::new(&config.unwrap().broker).unwrap()
    }

    #[test]
    fn as_many_jobs_run_at_once_as_the_setting_says() {
        let pools = pools(3);
        let mut jobs = JobThreads::on(&pools);
        let gate = Arc::new(RwLock::new(()));
        let closed = gate.write().unwrap();
        let (started, starts) = mpsc::channel();
        for _ in 0..10 {
            let gate = gate.clone();
            let started = started.clone();
            jobs.submit(JobPool::Patterns, move || {
                started.send(()).unwrap();
                drop(gate.read());
                std::thread::current().id()
            });
        }
        (0..3).for_each(|_| starts.recv_timeout(Duration::from_secs(60)).unwrap());
        assert_eq!(jobs.try_next(), None);
        assert_eq!(jobs.pending(), 10);
        let (done, assigned) = mpsc::channel();
        let mut others = JobThreads::on(&pools);
        others.submit(JobPool::Assignors, move || done.send(()));
        assigned.recv_timeout(Duration::from_secs(60)).expect("an assignor does not wait for patterns");
        drop(closed);
        let threads: Vec<_> = std::iter::from_fn(|| pools.assignors.block_on(jobs.next())).collect();
        assert_eq!(threads.len(), 10);
        assert_eq!(threads.iter().collect::<HashSet<_>>().len(), 3);
    }

    #[test]
    #[should_panic(expected = "a bug in a job")]
    fn the_panic_of_a_job_reaches_the_main_loop() {
        let pools = pools(1);
        let mut jobs = JobThreads::<()>::on(&pools);
        jobs.submit(JobPool::Assignors, || panic!("a bug in a job"));
        pools.assignors.block_on(jobs.next());
    }
}

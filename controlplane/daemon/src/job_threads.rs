//! Runs the coordinators' jobs beside the main loop: assignors and regular expressions.
//!
//! A thread starts when a job finds no idle one, and ends when it stays idle. It inherits the CPUs of the main loop.

use crate::error::{DaemonError, system};
use settings::BrokerSettings;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinError, JoinSet};

/// Only the pool for blocking work is used of this runtime. In the main runtime, name lookups would wait for jobs.
pub(crate) fn job_runtime(settings: &BrokerSettings) -> Result<Runtime, DaemonError> {
    let threads = settings.typed().group_coordinator_background_threads as usize;
    let runtime = Builder::new_current_thread().max_blocking_threads(threads).thread_name("group-jobs").build();
    runtime.map_err(system("a runtime for jobs"))
}

/// Jobs start in the order of their arrival. The panic of a job goes on in the thread that takes its result.
pub(crate) struct JobThreads<T> {
    runtime: tokio::runtime::Handle,
    jobs: JoinSet<T>,
}

impl<T: Send + 'static> JobThreads<T> {
    pub fn on(runtime: &Runtime) -> JobThreads<T> {
        JobThreads { runtime: runtime.handle().clone(), jobs: JoinSet::new() }
    }

    pub fn submit(&mut self, job: impl FnOnce() -> T + Send + 'static) {
        self.jobs.spawn_blocking_on(job, &self.runtime);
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

    fn runtime(threads: usize) -> Runtime {
        let config = settings::NodeConfig::laptop(&[format!("group.coordinator.background.threads={threads}")]);
        job_runtime(&config.unwrap().broker).unwrap()
    }

    #[test]
    fn as_many_jobs_run_at_once_as_the_setting_says() {
        let runtime = runtime(3);
        let mut jobs = JobThreads::on(&runtime);
        let gate = Arc::new(RwLock::new(()));
        let closed = gate.write().unwrap();
        let (started, starts) = mpsc::channel();
        for _ in 0..10 {
            let gate = gate.clone();
            let started = started.clone();
            jobs.submit(move || {
                started.send(()).unwrap();
                drop(gate.read());
                std::thread::current().id()
            });
        }
        (0..3).for_each(|_| starts.recv_timeout(Duration::from_secs(60)).unwrap());
        assert_eq!(jobs.try_next(), None);
        assert_eq!(jobs.pending(), 10);
        drop(closed);
        let threads: Vec<_> = std::iter::from_fn(|| runtime.block_on(jobs.next())).collect();
        assert_eq!(threads.len(), 10);
        assert_eq!(threads.iter().collect::<HashSet<_>>().len(), 3);
    }

    #[test]
    #[should_panic(expected = "a bug in a job")]
    fn the_panic_of_a_job_reaches_the_main_loop() {
        let runtime = runtime(1);
        let mut jobs = JobThreads::<()>::on(&runtime);
        jobs.submit(|| panic!("a bug in a job"));
        runtime.block_on(jobs.next());
    }
}

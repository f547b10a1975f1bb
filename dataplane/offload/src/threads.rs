//! The helper threads and the queues between them and the cores.

use crate::placement::place_current_thread;
use crate::{Job, JobClass, JobToken, Offload};
use base::{Sleeper, Work};
use crossbeam_queue::ArrayQueue;
use std::any::Any;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle, Thread};

#[derive(Clone, Debug)]
pub struct HelperThreadsOptions {
    /// Threads for `JobClass::Request` and `JobClass::Image`.
    pub threads: usize,
    /// Added to the nice value of these threads, so that data cores have priority.
    pub nice: i32,
    /// Threads for `JobClass::Background`.
    pub background_threads: usize,
    pub background_nice: i32,
    /// Threads for `JobClass::Handshake`, with the nice value `nice`. A node without TLS needs none.
    pub handshake_threads: usize,
    /// The same for `JobClass::TicketCheck` and `JobClass::TicketRequest`. A node without Kerberos needs none.
    pub ticket_check_threads: usize,
    pub ticket_request_threads: usize,
    /// Jobs that one core can have at the helpers.
    pub capacity: usize,
    /// The CPUs of the threads. Empty for all CPUs that the process can use.
    pub cpus: Vec<usize>,
}

const FOREGROUND: &[JobClass] = &[JobClass::Request, JobClass::Image];
const BACKGROUND: &[JobClass] = &[JobClass::Background];
const HANDSHAKES: &[JobClass] = &[JobClass::Handshake];
const TICKET_CHECKS: &[JobClass] = &[JobClass::TicketCheck];
const TICKET_REQUESTS: &[JobClass] = &[JobClass::TicketRequest];

/// The finished job, or the panic that ended it.
type Outcome = Result<Job, Box<dyn Any + Send>>;

/// The queues of one core. Each has room for all jobs that the core can submit, so a push never fails.
struct CoreQueues {
    submitted: [ArrayQueue<Job>; JobClass::ALL.len()],
    finished: ArrayQueue<Outcome>,
    /// Wakes the core when a job is finished.
    core: Arc<Sleeper>,
}

struct Helper {
    /// The classes whose jobs the helper runs, the highest first.
    classes: &'static [JobClass],
    sleeper: Sleeper,
    thread: Arc<OnceLock<Thread>>,
}

struct Shared {
    cores: Vec<CoreQueues>,
    helpers: Vec<Helper>,
    stopping: AtomicBool,
}

/// The running threads. Dropping this waits for the running jobs, drops the others, and ends the threads.
pub struct HelperThreads {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

/// One core's access to the helper threads.
pub struct ThreadedOffload {
    shared: Arc<Shared>,
    core: usize,
    capacity: usize,
    in_flight: usize,
}

impl HelperThreads {
    /// Starts the threads, and returns the access for each core. `cores` wake the cores when jobs are finished.
    pub fn start(
        options: &HelperThreadsOptions,
        cores: Vec<Arc<Sleeper>>,
    ) -> io::Result<(HelperThreads, Vec<ThreadedOffload>)> {
        assert!(options.threads > 0 && options.background_threads > 0, "each class of jobs has a thread");
        assert!(options.capacity > 0, "there is room for a job");
        let mut helpers = Vec::new();
        for (classes, count, nice, name) in [
            (FOREGROUND, options.threads, options.nice, "helper"),
            (BACKGROUND, options.background_threads, options.background_nice, "background"),
            (HANDSHAKES, options.handshake_threads, options.nice, "handshake"),
            (TICKET_CHECKS, options.ticket_check_threads, options.nice, "ticket-check"),
            (TICKET_REQUESTS, options.ticket_request_threads, options.nice, "ticket-wait"),
        ] {
            helpers.extend((0..count).map(|number| (classes, nice, format!("{name}-{number}"))));
        }
        let capacity = options.capacity;
        let queues = |core| CoreQueues {
            submitted: std::array::from_fn(|_| ArrayQueue::new(capacity)),
            finished: ArrayQueue::new(capacity),
            core,
        };
        let shared = Arc::new(Shared {
            cores: cores.into_iter().map(queues).collect(),
            helpers: helpers.iter().map(|(classes, ..)| Helper::new(classes)).collect(),
            stopping: AtomicBool::new(false),
        });
        let mut started = HelperThreads { shared: shared.clone(), threads: Vec::new() };
        for (index, (classes, nice, name)) in helpers.into_iter().enumerate() {
            let (shared, cpus) = (shared.clone(), options.cpus.clone());
            let thread = thread::Builder::new().name(name).spawn(move || {
                place_current_thread(nice, &cpus);
                if classes == BACKGROUND {
                    base::give_way_on_this_thread();
                }
                shared.help(index);
            })?;
            started.threads.push(thread);
        }
        let ends = (0..shared.cores.len())
            .map(|core| ThreadedOffload { shared: shared.clone(), core, capacity, in_flight: 0 })
            .collect();
        Ok((started, ends))
    }
}

impl Drop for HelperThreads {
    fn drop(&mut self) {
        self.shared.stopping.store(true, Ordering::SeqCst);
        for thread in &self.threads {
            thread.thread().unpark();
        }
        for thread in self.threads.drain(..) {
            // The panics of jobs are caught. A panic of the helper itself was printed already.
            let _ = thread.join();
        }
    }
}

impl Helper {
    fn new(classes: &'static [JobClass]) -> Helper {
        let thread = Arc::new(OnceLock::<Thread>::new());
        let sleeping = thread.clone();
        let sleeper = Sleeper::new(move || {
            if let Some(thread) = sleeping.get() {
                thread.unpark();
            }
        });
        Helper { classes, sleeper, thread }
    }
}

impl Shared {
    /// Runs jobs until the threads stop.
    fn help(&self, index: usize) {
        let helper = &self.helpers[index];
        helper.thread.set(thread::current()).expect("a helper starts once");
        let mut first = index;
        while !self.stopping.load(Ordering::SeqCst) {
            if let Some((core, job)) = self.take(helper.classes, &mut first) {
                self.run(core, job);
                continue;
            }
            helper.sleeper.announce();
            match self.take(helper.classes, &mut first) {
                Some((core, job)) => {
                    if !helper.sleeper.retract() {
                        // Another core has woken this helper for a job, which must not wait for the job taken here.
                        self.wake_one(helper.classes[0]);
                    }
                    self.run(core, job);
                    continue;
                }
                None if !self.stopping.load(Ordering::SeqCst) => thread::park(),
                None => {}
            }
            helper.sleeper.retract();
        }
    }

    /// The next job: of the highest of these classes that waits, and from the cores in turn.
    fn take(&self, classes: &[JobClass], first: &mut usize) -> Option<(usize, Job)> {
        let count = self.cores.len();
        for &class in classes {
            for step in 0..count {
                let core = (*first + step) % count;
                if let Some(job) = self.cores[core].submitted[class as usize].pop() {
                    *first = core + 1;
                    return Some((core, job));
                }
            }
        }
        None
    }

    /// Wakes one sleeping helper for a job of this class, if there is one.
    fn wake_one(&self, class: JobClass) {
        let _ = self.helpers.iter().any(|helper| helper.classes.contains(&class) && helper.sleeper.notify());
    }

    fn run(&self, core: usize, mut job: Job) {
        // After a panic the job is dropped, and its core continues the panic.
        let outcome = catch_unwind(AssertUnwindSafe(move || {
            job.work.run();
            job
        }));
        let queues = &self.cores[core];
        assert!(queues.finished.push(outcome).is_ok(), "the queue has room for all jobs of its core");
        queues.core.notify();
    }
}

impl Offload for ThreadedOffload {
    fn submit(&mut self, class: JobClass, token: JobToken, work: Box<dyn Work>) -> Result<(), Box<dyn Work>> {
        if self.in_flight == self.capacity {
            return Err(work);
        }
        self.in_flight += 1;
        let pushed = self.shared.cores[self.core].submitted[class as usize].push(Job { token, work });
        assert!(pushed.is_ok(), "the queue has room for all jobs of its core");
        self.shared.wake_one(class);
        Ok(())
    }

    fn poll(&mut self, budget: usize, finished: &mut Vec<Job>) -> usize {
        let queue = &self.shared.cores[self.core].finished;
        for done in 0..budget {
            match queue.pop() {
                None => return done,
                Some(Ok(job)) => finished.push(job),
                Some(Err(panic)) => resume_unwind(panic),
            }
            self.in_flight -= 1;
        }
        budget
    }

    fn in_flight(&self) -> usize {
        self.in_flight
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Call;
    use std::sync::mpsc;
    use std::time::{Duration, Instant};

    fn call(function: impl FnOnce() -> u64 + Send + 'static) -> Box<dyn Work> {
        Call::boxed(function)
    }

    fn result(job: Job) -> u64 {
        Call::result(job.work)
    }

    fn options(threads: usize, capacity: usize) -> HelperThreadsOptions {
        HelperThreadsOptions {
            threads,
            nice: 5,
            background_threads: 2,
            background_nice: 5,
            handshake_threads: 1,
            ticket_check_threads: 1,
            ticket_request_threads: 1,
            capacity,
            cpus: vec![],
        }
    }

    fn start(threads: usize, cores: usize, capacity: usize) -> (HelperThreads, Vec<ThreadedOffload>) {
        let current = thread::current();
        let sleeper = Arc::new(Sleeper::new(move || current.unpark()));
        HelperThreads::start(&options(threads, capacity), vec![sleeper; cores]).unwrap()
    }

    fn drain(end: &mut ThreadedOffload, count: usize) -> Vec<Job> {
        let deadline = Instant::now() + Duration::from_secs(20);
        let mut finished = Vec::new();
        while finished.len() < count {
            assert!(Instant::now() < deadline, "{} of {count} jobs came back", finished.len());
            end.poll(3, &mut finished);
            thread::yield_now();
        }
        finished
    }

    #[test]
    fn every_job_comes_back_to_its_core() {
        let (_threads, mut ends) = start(2, 3, 64);
        for (core, end) in ends.iter_mut().enumerate() {
            for i in 0..64 {
                let answer = core as u64 * 1000 + i;
                assert!(
                    end.submit(JobClass::ALL[i as usize % JobClass::ALL.len()], JobToken(i), call(move || answer))
                        .is_ok()
                );
            }
            assert!(end.submit(JobClass::Request, JobToken(99), call(|| 0)).is_err());
        }
        for (core, end) in ends.iter_mut().enumerate() {
            for job in drain(end, 64) {
                let token = job.token.0;
                assert_eq!(result(job), core as u64 * 1000 + token);
            }
            assert_eq!(end.in_flight(), 0);
        }
    }

    #[test]
    fn a_lower_class_waits_for_a_higher_one() {
        let (_threads, mut ends) = start(1, 2, 8);
        let (go, gate) = mpsc::channel::<()>();
        let (note, order) = mpsc::channel::<u64>();
        assert!(ends[0].submit(JobClass::Request, JobToken(0), call(move || gate.recv().map_or(1, |()| 0))).is_ok());
        for (class, token, core) in [(JobClass::Image, 2, 1), (JobClass::Request, 1, 1)] {
            let note = note.clone();
            let body = call(move || note.send(token).map_or(1, |()| 0));
            assert!(ends[core].submit(class, JobToken(token), body).is_ok());
        }
        go.send(()).unwrap();
        drain(&mut ends[0], 1);
        drain(&mut ends[1], 2);
        assert_eq!(order.try_iter().collect::<Vec<_>>(), [1, 2]);
    }

    #[test]
    fn background_jobs_run_side_by_side_and_delay_no_other_job() {
        let (_threads, mut ends) = start(1, 3, 8);
        let (entered, running) = mpsc::channel::<()>();
        let mut gates = Vec::new();
        for end in &mut ends {
            let (entered, (go, gate)) = (entered.clone(), mpsc::channel::<()>());
            let body = call(move || {
                let _ = entered.send(());
                gate.recv().map_or(1, |()| 0)
            });
            assert!(end.submit(JobClass::Background, JobToken(0), body).is_ok());
            gates.push(go);
        }
        // Both background threads are busy, and the third job waits for them.
        (0..2).for_each(|_| running.recv_timeout(Duration::from_secs(20)).unwrap());
        for class in FOREGROUND {
            assert!(ends[0].submit(*class, JobToken(1), call(|| 7)).is_ok());
            assert_eq!(result(drain(&mut ends[0], 1).remove(0)), 7);
        }
        assert!(running.try_recv().is_err());
        drop(gates);
        ends.iter_mut().for_each(|end| assert_eq!(drain(end, 1)[0].token, JobToken(0)));
    }

    #[test]
    fn a_job_that_waits_for_kerberos_delays_no_job_of_another_class() {
        for stuck in [JobClass::TicketCheck, JobClass::TicketRequest] {
            let (_threads, mut ends) = start(1, 1, 8);
            let (go, gate) = mpsc::channel::<()>();
            assert!(ends[0].submit(stuck, JobToken(0), call(move || gate.recv().map_or(1, |()| 0))).is_ok());
            for class in JobClass::ALL.into_iter().filter(|class| *class != stuck) {
                assert!(ends[0].submit(class, JobToken(1), call(|| 7)).is_ok());
                assert_eq!(result(drain(&mut ends[0], 1).remove(0)), 7);
            }
            drop(go);
        }
    }

    /// The core and the helpers sleep when they have nothing to do. If a wake is lost, the test times out.
    #[test]
    fn sleeping_helpers_and_cores_are_woken() {
        let current = thread::current();
        let sleeper = Arc::new(Sleeper::new(move || current.unpark()));
        let options = HelperThreadsOptions { nice: 0, background_nice: 0, cpus: vec![0], ..options(2, 4) };
        let (_threads, mut ends) = HelperThreads::start(&options, vec![sleeper.clone()]).unwrap();
        let end = &mut ends[0];
        let mut finished = Vec::new();
        for i in 0..2000 {
            assert!(end.submit(JobClass::ALL[i as usize % JobClass::ALL.len()], JobToken(i), call(move || i)).is_ok());
            loop {
                sleeper.announce();
                if end.poll(4, &mut finished) > 0 {
                    sleeper.retract();
                    break;
                }
                let before = Instant::now();
                thread::park_timeout(Duration::from_secs(10));
                assert!(before.elapsed() < Duration::from_secs(9), "a wake was lost");
                sleeper.retract();
            }
        }
        assert_eq!(finished.len(), 2000);
    }

    #[test]
    fn a_panic_continues_in_the_core() {
        let (_threads, mut ends) = start(1, 1, 2);
        assert!(ends[0].submit(JobClass::Request, JobToken(0), call(|| panic!("a bug in a job"))).is_ok());
        let panicked = catch_unwind(AssertUnwindSafe(|| drain(&mut ends[0], 1).len())).unwrap_err();
        assert_eq!(panicked.downcast_ref::<&str>(), Some(&"a bug in a job"));
    }

    #[test]
    fn stopping_waits_only_for_the_running_job() {
        let (threads, mut ends) = start(1, 1, 8);
        let (entered, running) = mpsc::channel::<()>();
        let (go, gate) = mpsc::channel::<()>();
        let body = call(move || {
            let _ = entered.send(());
            gate.recv().map_or(1, |()| 7)
        });
        assert!(ends[0].submit(JobClass::Request, JobToken(0), body).is_ok());
        running.recv().unwrap();
        assert!(ends[0].submit(JobClass::Request, JobToken(1), call(|| unreachable!("never begun"))).is_ok());
        threads.shared.stopping.store(true, Ordering::SeqCst);
        go.send(()).unwrap();
        drop(threads);
        let mut finished = Vec::new();
        assert_eq!(ends[0].poll(8, &mut finished), 1);
        assert_eq!(result(finished.remove(0)), 7);
    }
}

//! Runs the workloads of `tests/workloads` against real nodes. One thread carries the requests of all clients, so the
//! campaign is free to cause its faults.

mod clients;
mod sockets;

pub(crate) use clients::wall_time;
pub(crate) use sockets::STALE_TIME_MAX;

use crate::{Result, wait};
use base::{Monotonic, NodeId, Random};
use client::connection::ClientSecurity;
use clients::Clients;
use harness::secured_run::SecuredRun;
use mio::Waker;
use sasl::SaslClient;
use settings::SecurityProperties;
use sockets::Sockets;
use std::net::SocketAddr;
use std::thread::JoinHandle;
use std::time::Duration;
use workloads::{Carrier, CarrierOptions, History, Participant, Shared, Situations, Workload};

/// The time limit of an audit. It is long, because a campaign may have written records for hours.
const AUDIT_TIME_MAX: Duration = Duration::from_secs(600);
const LONE_RETRY_PAUSE: Duration = Duration::from_millis(5);
/// Adding up all situations takes time from the nodes.
const BETWEEN_COUNTS: Duration = Duration::from_millis(50);

/// The options for brokers with the ids from 1 on. The timeouts allow for a busy machine.
pub(crate) fn carrier_options(brokers: &[SocketAddr], coordinator_partitions: u32) -> CarrierOptions {
    let addresses = brokers.iter().map(|address| (address.ip().to_string(), address.port()));
    CarrierOptions {
        request_timeout: Duration::from_secs(8),
        lookup_timeout: Duration::from_secs(4),
        ..CarrierOptions::new((1..).map(NodeId).zip(addresses).collect(), coordinator_partitions)
    }
}

/// The clients of a lone broker look nothing up, and retry soon.
pub(crate) fn lone_carrier_options(
    broker: SocketAddr,
    coordinator_partitions: u32,
    request_timeout: Duration,
) -> CarrierOptions {
    CarrierOptions {
        is_direct: true,
        request_timeout,
        backoff_min: LONE_RETRY_PAUSE,
        backoff_max: 4 * LONE_RETRY_PAUSE,
        idle_interval: LONE_RETRY_PAUSE,
        ..carrier_options(&[broker], coordinator_partitions)
    }
}

pub(crate) struct Driver {
    workloads: Vec<Box<dyn Workload>>,
    options: CarrierOptions,
    /// The deadline of each wait.
    patience: Duration,
    expects_answers: bool,
    random: Random,
    clients: Shared<Clients>,
    waker: Waker,
    /// Ends at the first violation.
    thread: Option<JoinHandle<std::result::Result<(), String>>>,
}

impl Driver {
    /// Runs the setups, and starts the clients. In a secured run, they use TLS and log in.
    pub fn start(
        mut workloads: Vec<Box<dyn Workload>>,
        mut options: CarrierOptions,
        patience: Duration,
        random: Random,
    ) -> Result<Driver> {
        let properties = SecuredRun::of_program().map(SecuredRun::client_properties).unwrap_or_default();
        let properties = SecurityProperties::of_client(properties)?;
        options.login = properties.protocol().has_sasl().then(|| SaslClient::new(&properties)).transpose()?;
        let (sockets, waker) = Sockets::new(ClientSecurity::new(&properties)?)?;
        let clients = Shared::new(Clients::new());
        let carried = clients.clone();
        let carry = move || clients::carry(&carried, sockets).map_err(|fault| fault.to_string());
        let thread = Some(std::thread::Builder::new().name("workloads".into()).spawn(carry)?);
        let setups = Vec::from_iter(workloads.iter_mut().flat_map(|workload| workload.setup()));
        let participants = Vec::from_iter(workloads.iter_mut().flat_map(|workload| workload.clients()));
        let mut driver =
            Driver { workloads, options, patience, expects_answers: false, random, clients, waker, thread };
        setups.into_iter().try_for_each(|setup| driver.run_to_its_end(setup))?;
        participants.into_iter().try_for_each(|participant| driver.add(participant).map(drop))?;
        Ok(driver)
    }

    /// Returns the index of the new carrier.
    fn add(&mut self, participant: Participant) -> Result<usize> {
        let mut carrier = Carrier::new(participant, &self.options, Random::from_seed(self.random.next_u64()));
        if self.expects_answers {
            carrier.expect_answers(Monotonic::ZERO);
        }
        let carriers = &mut self.clients.lock().carriers;
        carriers.push(carrier);
        self.waker.wake()?;
        Ok(carriers.len() - 1)
    }

    /// Each success renews the deadline, up to `AUDIT_TIME_MAX`.
    pub fn run_to_its_end(&mut self, participant: Participant) -> Result<()> {
        let index = self.add(participant)?;
        let began = self.clients.lock().time();
        while !self.clients.lock().carriers[index].is_done() {
            let now = self.clients.lock().time();
            let is_in_time = now.since(began) < AUDIT_TIME_MAX;
            let has_advanced = |one: &Carrier| one.is_done() || (is_in_time && one.has_advanced_since(now));
            self.wait_for_all("progress", |at, one| at != index || has_advanced(one))?;
        }
        // A carrier also ends at a violation.
        self.ensure_no_violation()
    }

    pub fn ensure_no_violation(&mut self) -> Result<()> {
        let has_failed = self.clients.lock().must_stop;
        match self.thread.take_if(|thread| has_failed || thread.is_finished()) {
            Some(thread) => Ok(thread.join().map_err(|_| "a client has panicked")??),
            None => Ok(()),
        }
    }

    /// Fails as soon as a client has found a violation.
    pub fn wait_until(&mut self, what: &str, mut holds: impl FnMut(&Driver) -> bool) -> Result<()> {
        wait::until(what, self.patience, || {
            let has_held = holds(self);
            self.ensure_no_violation().map(|()| has_held.then_some(()))
        })
    }

    /// The condition gets each carrier with its index.
    fn wait_for_all(&mut self, what: &str, holds: impl Fn(usize, &Carrier) -> bool) -> Result<()> {
        let late = |clients: &Clients| (0..clients.carriers.len()).find(|at| !holds(*at, &clients.carriers[*at]));
        self.wait_until(what, |driver| late(&driver.clients.lock()).is_none()).map_err(|fault| {
            let clients = self.clients.lock();
            let Some(at) = late(&clients).filter(|_| wait::is_timeout(&fault)) else { return fault };
            wait::reworded(&fault, format!("{:?}\n{fault} of {}", clients.carriers[at], clients.carriers[at].name()))
        })
    }

    /// Waits until each client has had a success with a new request, and each of these transactional ids has committed
    /// a new transaction.
    pub fn wait_for_progress(&mut self, ids: &[usize]) -> Result<()> {
        let since = self.clients.lock().time();
        let commits = self.read(|history| history.commits().to_vec());
        self.wait_for_all("a success", |_, one| one.has_advanced_since(since) || one.is_operator())?;
        self.wait_until("a new transaction of every id", |driver| {
            driver.read(|history| ids.iter().all(|id| history.has_committed_since(*id, &commits)))
        })
    }

    pub fn wait_for_more(&mut self, situation: &str, before: &Situations) -> Result<()> {
        self.wait_until(&format!("more {situation:?}"), |driver| {
            std::thread::sleep(BETWEEN_COUNTS);
            driver.situations().get(situation) > before.get(situation)
        })
    }

    pub fn read<T>(&self, look: impl FnOnce(&History) -> T) -> T {
        look(&self.clients.lock().history)
    }

    pub fn situations(&self) -> Situations {
        let mut situations = self.read(|history| history.situations().clone());
        self.workloads.iter().for_each(|workload| situations.add(&workload.situations()));
        situations
    }

    /// The longest gap between the successes of any client whose name `counts`, since the last call.
    pub fn take_longest_gap(&self, counts: impl Fn(&str) -> bool) -> Duration {
        let carriers = &mut self.clients.lock().carriers;
        let counted = carriers.iter_mut().filter(|one| !one.is_done() && counts(one.name()));
        counted.map(Carrier::take_longest_gap).max().unwrap_or_default()
    }

    /// From now on, a request that times out on an open connection is a violation.
    pub fn expect_answers(&mut self) {
        self.expects_answers = true;
        let now = self.clients.lock().time();
        self.clients.lock().carriers.iter_mut().for_each(|carrier| carrier.expect_answers(now));
    }

    /// Names a node that may have lost its roles without knowing it, and that may read its requests late.
    pub fn set_stale_node(&self, node: Option<i32>) {
        self.clients.lock().stale_node = node.map(NodeId);
    }

    /// Causes one fault of the clients of each workload.
    pub fn disturb(&mut self) -> Result<()> {
        let _between_turns = self.clients.lock();
        self.workloads.iter_mut().for_each(|workload| workload.disturb());
        Ok(self.waker.wake()?)
    }

    /// Call this after the last fault. Waits until each workload has recovered.
    pub fn calm(&mut self) -> Result<()> {
        self.workloads.iter_mut().for_each(|workload| workload.calm(&self.clients.lock().history));
        (0..self.workloads.len()).try_for_each(|at| {
            let what = format!("the recovery of {}", self.workloads[at].name());
            self.wait_until(&what, |driver| driver.read(|history| driver.workloads[at].has_recovered(history)))
        })
    }

    /// Ends the clients that the audits do not need.
    pub fn end_clients(&mut self) -> Result<()> {
        self.clients.lock().history.end_workload();
        self.wait_for_all("the end", |_, carrier| carrier.is_at_rest())
    }

    pub fn audit(&mut self) -> Result<()> {
        let audits = Vec::from_iter(self.workloads.iter_mut().flat_map(|workload| workload.audit()));
        audits.into_iter().try_for_each(|audit| self.run_to_its_end(audit))
    }

    /// Prints all situations, and fails unless these have occurred.
    pub fn report(&self, required: &[&str]) -> Result<()> {
        let situations = self.situations();
        print!("{situations}");
        match required.iter().find(|name| situations.get(name) == 0) {
            Some(missing) => Err(format!("the run has no {missing}").into()),
            None => Ok(()),
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let Some(thread) = self.thread.take().filter(|_| !std::thread::panicking()) else { return };
        self.clients.lock().must_stop = true;
        // The campaign has failed in another wait. The violation may be the cause.
        if let Ok(Ok(Err(violation))) = self.waker.wake().map(|()| thread.join()) {
            println!("{violation}");
        }
    }
}

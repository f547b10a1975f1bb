//! Kills a node again and again while producers commit transactions over several partitions and offsets. The clients
//! and their checks are those of `tests/workloads`. After each kill, every transactional id must commit a new
//! transaction within a deadline.

use super::interruptions::StateLogReader;
use crate::node::{BrokerProcess, ProcessesToKill};
use crate::{Result, wait};
use base::{Monotonic, Now, Random, WallMillis};
use perf::client::{CallError, Connection};
use std::net::SocketAddr;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};
use wire::ResponseKind;
use workloads::{
    Audit, ClientAction, ClientProgress, History, ModelClient, Setup, TransactionProtocol, TransactionalIdOptions,
    VersionedRequest, WorkloadOptions, workload_clients,
};

/// The partitions of each topic of the coordinators.
const INTERNAL_PARTITIONS: i32 = 3;
/// The deadline for the next transactions after a kill, for a response, and for the end of all transactions.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(5);
/// Rounds that may be added until each victim was killed between PREPARE and COMPLETE.
const EXTRA_ROUNDS_MAX: u32 = 150;
const SHORT_TIMEOUT: Duration = Duration::from_millis(500);
const LONG_TIMEOUT: Duration = Duration::from_secs(600);

/// What a run must have seen at least once.
const SITUATIONS: [&str; 3] = [
    "commits with the old protocol",
    "commits with the new protocol",
    "last stable offsets held by an open transaction",
];

#[derive(Clone, Debug)]
pub struct TransactionPlan {
    /// Rounds, at least.
    pub rounds: u32,
    /// How long the producers run before each kill, at most.
    pub load: Duration,
    pub victims: Vec<ProcessesToKill>,
    pub seed: u64,
}

/// The settings that the broker needs.
pub fn broker_settings(is_kafka: bool) -> Vec<(String, String)> {
    let mut settings = vec![
        ("offsets.topic.num.partitions", INTERNAL_PARTITIONS),
        ("transaction.state.log.num.partitions", INTERNAL_PARTITIONS),
    ];
    if is_kafka {
        // The session of the killed broker should end before the new one loads its coordinators. Otherwise the
        // partitions lose their leader while markers wait for them, and Kafka may drop these markers.
        settings.extend([("broker.session.timeout.ms", 1500), ("broker.heartbeat.interval.ms", 200)]);
    }
    settings.into_iter().map(|(name, value)| (name.to_owned(), value.to_string())).collect()
}

fn workload() -> WorkloadOptions {
    let ids_of = |protocol| {
        let short = TransactionalIdOptions { protocol, timeout: SHORT_TIMEOUT, lets_time_out: true };
        let long = TransactionalIdOptions { protocol, timeout: LONG_TIMEOUT, lets_time_out: false };
        [long, long, long, short]
    };
    WorkloadOptions {
        ids: [TransactionProtocol::Old, TransactionProtocol::New].map(ids_of).concat(),
        level: 2,
        pause_max: Duration::from_millis(5),
        takeover_max: Duration::from_secs(10),
        id_expiration: None,
        stores_last_epoch: false,
        // The cleaner would remove the records from which the kills between PREPARE and COMPLETE are counted.
        internal_topic_settings: Vec::new(),
    }
}

pub fn run(broker: &mut dyn BrokerProcess, plan: &TransactionPlan) -> Result<()> {
    let options = WorkloadOptions { stores_last_epoch: broker.name() != "kafka", ..workload() };
    let mut random = Random::from_seed(plan.seed);
    let mut clients = Clients::new(broker.address(), History::new(&options));
    clients.start(Box::new(Setup::new(&options)))?;
    clients.wait_for_end("the setup")?;
    workload_clients(&options, &mut random).into_iter().try_for_each(|client| clients.start(client))?;
    clients.wait_for_new_commits()?;

    let mut state_log = StateLogReader::new(broker.address(), INTERNAL_PARTITIONS);
    // For each victim: its kills, and how many of them fell between PREPARE and COMPLETE.
    let (mut kills, mut longest) = (vec![(0, 0); plan.victims.len()], Duration::ZERO);
    for round in 0.. {
        let missed = kills.iter().position(|(_, between)| *between == 0);
        let Some(turn) = (if round < plan.rounds { Some(round as usize % kills.len()) } else { missed }) else { break };
        let victim = plan.victims[turn];
        if round >= plan.rounds + EXTRA_ROUNDS_MAX {
            return Err(format!("no kill of {victim:?} fell between PREPARE and COMPLETE").into());
        }
        let load = plan.load.mul_f64(random.below(1000) as f64 / 1000.0);
        let (killed, took) = kill_under_load(broker, victim, load, &mut clients)
            .map_err(|fault| format!("round {round}, {victim:?}: {fault}\n{}", broker.log_tail()))?;
        let interrupted = state_log.interrupted_at(killed)?;
        kills[turn] = (kills[turn].0 + 1, kills[turn].1 + u32::from(interrupted > 0));
        longest = longest.max(took);
        println!("round {round}: {victim:?} killed with {interrupted} prepared; all ids commit again after {took:?}");
    }

    clients.history().end_workload();
    clients.wait_for_end("the end of the clients")?;
    clients.start(Box::new(Audit::new(INTERNAL_PARTITIONS, random)))?;
    clients.wait_for_end("the end of all transactions")?;
    let history = clients.history();
    print!("{}", history.situations());
    if let Some(missing) = SITUATIONS.into_iter().find(|name| history.situations().get(name) == 0) {
        return Err(format!("the run has no {missing}").into());
    }
    for (victim, (all, between)) in plan.victims.iter().zip(kills) {
        println!("{victim:?}: {all} kills, {between} of them between PREPARE and COMPLETE");
    }
    println!("after a kill, every id had committed a new transaction within {longest:?}");
    println!("{} commits acknowledged, all whole, with their offsets", history.commits().iter().sum::<u64>());
    Ok(())
}

/// Returns the time of the kill, and how long it took until every id had committed again.
fn kill_under_load(
    broker: &mut dyn BrokerProcess,
    victim: ProcessesToKill,
    load: Duration,
    clients: &mut Clients,
) -> Result<(WallMillis, Duration)> {
    let end = Instant::now() + load;
    clients.wait_until("the load", |_| Instant::now() >= end)?;
    broker.kill(victim)?;
    let (killed, began) = (wall_time(), Instant::now());
    if victim == ProcessesToKill::Everything {
        broker.start()?;
    }
    clients.wait_for_new_commits()?;
    Ok((killed, began.elapsed()))
}

fn wall_time() -> WallMillis {
    WallMillis(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64)
}

/// The history of all threads. Each takes the time while it holds the lock.
#[derive(Clone)]
struct SharedHistory {
    history: Arc<Mutex<History>>,
    began: Instant,
}

impl SharedHistory {
    fn lock(&self) -> MutexGuard<'_, History> {
        // The panic of a thread is reported when the thread is joined.
        let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        history.set_time(Now { monotonic: Monotonic::ZERO + self.began.elapsed(), wall: wall_time() });
        history
    }
}

struct ClientThread {
    /// The thread ends when this is dropped.
    _running: mpsc::Sender<()>,
    handle: JoinHandle<std::result::Result<(), String>>,
}

/// Runs each client on a thread of its own.
struct Clients {
    address: SocketAddr,
    history: SharedHistory,
    threads: Vec<ClientThread>,
}

impl Clients {
    fn new(address: SocketAddr, history: History) -> Clients {
        let history = SharedHistory { history: Arc::new(Mutex::new(history)), began: Instant::now() };
        Clients { address, history, threads: Vec::new() }
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }

    fn start(&mut self, client: Box<dyn ModelClient>) -> Result<()> {
        let (address, history, (_running, stop)) = (self.address, self.history.clone(), mpsc::channel());
        let run = move || carry(client, address, &history, &stop).map_err(|fault| fault.to_string());
        let handle = std::thread::Builder::new().name("transactions".into()).spawn(run)?;
        self.threads.push(ClientThread { _running, handle });
        Ok(())
    }

    /// Fails as soon as a client has failed.
    fn wait_until(&mut self, what: &str, is_reached: impl Fn(&Clients) -> bool) -> Result<()> {
        wait::until(what, PATIENCE, || {
            for thread in self.threads.extract_if(.., |thread| thread.handle.is_finished()) {
                thread.handle.join().map_err(|_| "a client has panicked")??;
            }
            Ok(is_reached(self).then_some(()))
        })
    }

    fn wait_for_end(&mut self, what: &str) -> Result<()> {
        self.wait_until(what, |clients| clients.threads.is_empty())
    }

    /// Leaves out the ids with a short timeout. On a busy machine, most of their transactions time out.
    fn wait_for_new_commits(&mut self) -> Result<()> {
        let (before, ids) = (self.history().commits().to_vec(), workload().ids);
        self.wait_until("a new transaction of every id", |clients| {
            let history = clients.history();
            (0..ids.len()).all(|id| ids[id].lets_time_out || history.has_committed_since(id, &before))
        })
    }
}

/// Carries the requests of a client until it is done.
fn carry(
    mut client: Box<dyn ModelClient>,
    address: SocketAddr,
    history: &SharedHistory,
    stop: &mpsc::Receiver<()>,
) -> Result<()> {
    let (mut connection, mut pause) = (None, Duration::ZERO);
    while stop.recv_timeout(pause) != Err(RecvTimeoutError::Disconnected) {
        pause = RETRY_PAUSE;
        connection = connection.or_else(|| Connection::open(address, PATIENCE).ok());
        let Some(open) = &mut connection else { continue };
        let action = client.next_action(&mut history.lock());
        match action {
            ClientAction::Send(requests) => {
                let mut responses = Vec::new();
                match exchange(open, &requests, &mut responses) {
                    Ok(()) => {}
                    Err(CallError::Closed | CallError::Io(_)) => connection = None,
                    Err(error) => return Err(format!("{}: {error}", requests[0].body.api()).into()),
                }
                if client.on_responses(&responses, &mut history.lock())? == ClientProgress::Made {
                    pause = Duration::ZERO;
                }
            }
            ClientAction::Wait(time) => pause = time,
            ClientAction::Idle => {}
            ClientAction::Done => break,
        }
    }
    Ok(())
}

fn exchange(
    connection: &mut Connection,
    requests: &[VersionedRequest],
    responses: &mut Vec<ResponseKind>,
) -> std::result::Result<(), CallError> {
    let mut correlations = Vec::new();
    for request in requests {
        correlations.push(connection.send_kind(request.version, &request.body)?);
    }
    for (request, correlation) in requests.iter().zip(correlations) {
        responses.push(connection.receive_kind(request.body.api(), request.version, correlation)?);
    }
    Ok(())
}

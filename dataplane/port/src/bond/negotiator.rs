//! The thread that speaks LACP for a bond until the cores take its queues.
//!
//! Ports open before the recovery, and no core polls them meanwhile. The switch would suspend the links, and clients
//! would have to wait for a negotiation after the node is ready.

use crate::bond::queue::{BondSeed, Bonded};
use crate::device_queue::QueueSeed;
use crate::interface::{MemberState, Port};
use base::Monotonic;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The pause between two looks at the queues.
const INTERVAL: Duration = Duration::from_millis(5);
/// A start waits for a first member until this long after the port has opened. The standard lets a switch wait for 2 s.
const NEGOTIATION_MAX: Duration = Duration::from_secs(5);
/// One look empties a receive ring of 1,024 frames, so that clients who knock early do not crowd the LACPDUs out.
const BURSTS: usize = 16;
const BURST: usize = 64;

/// One core's queue pair of each member.
#[derive(Debug)]
pub(crate) struct BondQueues {
    pub(crate) members: Vec<QueueSeed>,
    pub(crate) bond: BondSeed,
}

#[derive(Debug)]
pub(crate) struct Negotiator {
    handover: Mutex<Handover>,
    began: Instant,
    /// No member carries yet, but one negotiates.
    is_pending: Arc<AtomicBool>,
}

#[derive(Debug)]
struct Handover {
    /// The thread ends when the sender is dropped.
    thread: Option<(Sender<()>, JoinHandle<Vec<BondQueues>>)>,
    /// By core, after the thread has ended.
    queues: Vec<Option<BondQueues>>,
}

impl Negotiator {
    /// `queues` has an entry for each core. An error says what to do.
    pub(crate) fn start(queues: Vec<BondQueues>) -> Result<Arc<Negotiator>, String> {
        let (stop, stopped) = mpsc::channel();
        let is_pending = Arc::new(AtomicBool::new(true));
        let published = Arc::clone(&is_pending);
        let thread = std::thread::Builder::new().name("port-lacp".to_owned());
        let thread = thread.spawn(move || run(queues, &stopped, &published));
        let thread = thread.map_err(|error| format!("its thread did not start: {error}; raise `ulimit -u`"))?;
        let handover = Handover { thread: Some((stop, thread)), queues: Vec::new() };
        Ok(Arc::new(Negotiator { handover: Mutex::new(handover), began: Instant::now(), is_pending }))
    }

    /// Waits for a negotiation under way. The thread goes on.
    pub(crate) fn await_agreement(&self) {
        while self.is_pending.load(Relaxed) && self.began.elapsed() < NEGOTIATION_MAX {
            std::thread::sleep(INTERVAL);
        }
    }

    /// Returns the queues of a core. The first call ends the thread, and may wait for a negotiation under way.
    pub(crate) fn take(&self, core: usize) -> BondQueues {
        let mut handover = self.handover.lock().expect("nothing panics with this lock");
        if let Some((stop, thread)) = handover.thread.take() {
            self.await_agreement();
            drop(stop);
            handover.queues = thread.join().expect("the thread does not panic").into_iter().map(Some).collect();
        }
        handover.queues[core].take().expect("each core takes its queues once")
    }
}

/// Drops all frames but those of LACP. No stack exists yet that could answer them.
fn run(queues: Vec<BondQueues>, stopped: &Receiver<()>, is_pending: &AtomicBool) -> Vec<BondQueues> {
    let bond = |BondQueues { members, bond }| Bonded::new(members.into_iter().map(QueueSeed::lend).collect(), bond);
    let mut bonds: Vec<_> = queues.into_iter().map(bond).collect();
    let began = Instant::now();
    while stopped.try_recv() == Err(TryRecvError::Empty) {
        let now = Monotonic::ZERO + began.elapsed();
        for bond in &mut bonds {
            for _ in 0..BURSTS {
                bond.receive(now, BURST);
                bond.release();
                if !bond.has_received() {
                    break;
                }
            }
            bond.flush(now);
        }
        let is_negotiating = bonds[0].counts().members.contains(&Some(MemberState::Negotiating));
        is_pending.store(is_negotiating && !bonds[0].is_link_up(), Relaxed);
        std::thread::sleep(INTERVAL);
    }
    let parts = bonds.into_iter().map(Bonded::into_parts);
    parts
        .map(|(members, bond)| BondQueues {
            members: members.into_iter().map(|member| member.into_seed()).collect(),
            bond,
        })
        .collect()
}

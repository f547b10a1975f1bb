//! The thread that speaks LACP for a bond until the cores take its queues.
//!
//! Ports open before the recovery, and no core polls them meanwhile. The switch would suspend the links, and clients
//! would have to wait for a negotiation after the node is ready.

use crate::bond::queue::{BondSeed, Bonded};
use crate::device_queue::QueueSeed;
use crate::interface::{MemberState, Port};
use base::Monotonic;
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
        let thread = std::thread::Builder::new().name("port-lacp".to_owned()).spawn(move || run(queues, &stopped));
        let thread = thread.map_err(|error| format!("its thread did not start: {error}; raise `ulimit -u`"))?;
        let handover = Handover { thread: Some((stop, thread)), queues: Vec::new() };
        Ok(Arc::new(Negotiator { handover: Mutex::new(handover) }))
    }

    /// Returns the queues of a core. The first call ends the thread, and may wait for a negotiation under way.
    pub(crate) fn take(&self, core: usize) -> BondQueues {
        let mut handover = self.handover.lock().expect("nothing panics with this lock");
        if let Some((stop, thread)) = handover.thread.take() {
            drop(stop);
            handover.queues = thread.join().expect("the thread does not panic").into_iter().map(Some).collect();
        }
        handover.queues[core].take().expect("each core takes its queues once")
    }
}

/// Drops all frames but those of LACP. No stack exists yet that could answer them.
fn run(queues: Vec<BondQueues>, stopped: &Receiver<()>) -> Vec<BondQueues> {
    let bond = |BondQueues { members, bond }| Bonded::new(members.into_iter().map(QueueSeed::lend).collect(), bond);
    let mut bonds: Vec<_> = queues.into_iter().map(bond).collect();
    let began = Instant::now();
    let is_awaited = |first: &mut dyn Port| {
        let is_negotiating = first.counts().members.contains(&Some(MemberState::Negotiating));
        is_negotiating && !first.is_link_up() && began.elapsed() < NEGOTIATION_MAX
    };
    while stopped.try_recv() == Err(TryRecvError::Empty) || is_awaited(&mut bonds[0]) {
        let now = Monotonic::ZERO + began.elapsed();
        for bond in &mut bonds {
            for _ in 0..BURSTS {
                let count = bond.receive(now, BURST);
                bond.release();
                if count == 0 {
                    break;
                }
            }
            bond.flush(now);
        }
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

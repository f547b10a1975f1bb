//! Two consumers of one queue, each on a thread. They acknowledge a few records in each request, and keep a ledger.

use super::ledger::Ledger;
use super::membership::Membership;
use super::session::{AcquireMode, Decision, Fetched, Session};
use crate::Result;
use crate::applications::share::delivery::{Acknowledgement, Delivery};
use crate::applications::share::place::Place;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

pub(super) const RECORDS_PER_REQUEST: usize = 3;
/// The decisions repeat after so many offsets.
pub(super) const CYCLE: i64 = 20;
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// A broker confirms any acknowledgement below the start offset. So no record may get both an accept and a reject:
/// nobody could tell which of them holds.
fn decide(delivery: Delivery) -> Decision {
    let kind = match delivery.offset % CYCLE {
        0 | 11 => Acknowledgement::Reject,
        4 | 15 if delivery.count == 1 => Acknowledgement::Release,
        7 => Acknowledgement::Release,
        _ => Acknowledgement::Accept,
    };
    Decision { delivery, kind }
}

#[derive(Default)]
struct Shared {
    ledger: Mutex<Ledger>,
    is_ending: AtomicBool,
}

impl Shared {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("no consumer panics")
    }
}

#[derive(Default)]
pub(super) struct Workers {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Membership>>,
}

impl Workers {
    pub(super) fn start(&mut self, place: &Place) -> Result<()> {
        assert!(self.threads.is_empty());
        self.shared.is_ending.store(false, Ordering::Relaxed);
        for mode in [AcquireMode::BatchOptimized, AcquireMode::RecordLimit] {
            let member = Membership::join(place)?;
            let shared = Arc::clone(&self.shared);
            let worker = Worker { shared, place: place.clone(), member, mode, last_heartbeat: Instant::now() };
            self.threads.push(std::thread::spawn(|| worker.run()));
        }
        Ok(())
    }

    /// Leaves the group empty, and keeps the ledger.
    pub(super) fn stop(&mut self) -> Result<()> {
        self.shared.is_ending.store(true, Ordering::Relaxed);
        self.threads.drain(..).try_for_each(|thread| thread.join().map_err(|_| "a consumer has panicked")?.leave())
    }

    /// The consumers wait while the caller has the ledger.
    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.shared.ledger()
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        self.shared.is_ending.store(true, Ordering::Relaxed);
    }
}

struct Worker {
    shared: Arc<Shared>,
    place: Place,
    member: Membership,
    mode: AcquireMode,
    last_heartbeat: Instant,
}

impl Worker {
    fn run(mut self) -> Membership {
        while !self.shared.is_ending.load(Ordering::Relaxed) {
            // Kills cause errors. One that lasts leaves records unsettled, and that fails the run.
            if self.run_session().is_err() {
                std::thread::sleep(RETRY_BACKOFF);
            }
        }
        self.member
    }

    /// Ends at the first error. Then the connection closes, and the records in hand are given up.
    fn run_session(&mut self) -> Result<()> {
        let mut session = Session::connect(&self.place, &self.member, self.mode)?;
        let mut held: Vec<Decision> = Vec::new();
        while !self.shared.is_ending.load(Ordering::Relaxed) {
            if self.last_heartbeat.elapsed() > HEARTBEAT_INTERVAL {
                // `Membership::leave` finds a member that the group has lost.
                let _ = self.member.heartbeat();
                self.last_heartbeat = Instant::now();
            }
            // The later records go first, so that the start offset does not cover a state that the broker has lost.
            let decisions = held.split_off(held.len().saturating_sub(RECORDS_PER_REQUEST));
            self.shared.ledger().sending(&decisions);
            if held.is_empty() {
                held = self.fetch(&mut session, &decisions)?;
            } else {
                self.note(&decisions, session.acknowledge(&decisions))?;
            }
        }
        Ok(())
    }

    fn fetch(&self, session: &mut Session, decisions: &[Decision]) -> Result<Vec<Decision>> {
        let asked = Instant::now();
        let failed = |fault| Fetched { confirmation: Err(fault), records: Err("the request has failed".into()) };
        let Fetched { confirmation, records } = session.fetch(decisions).unwrap_or_else(failed);
        let confirmation = if decisions.is_empty() { Ok(()) } else { self.note(decisions, confirmation) };
        let records = records?;
        records.iter().for_each(|record| self.shared.ledger().delivered(record, asked));
        confirmation.map(|()| records.iter().map(|record| decide(record.delivery)).collect())
    }

    fn note(&self, decisions: &[Decision], outcome: Result<()>) -> Result<()> {
        let mut ledger = self.shared.ledger();
        match &outcome {
            Ok(()) => ledger.confirmed(decisions, Instant::now()),
            Err(fault) => ledger.failed(&fault.to_string()),
        }
        outcome
    }
}

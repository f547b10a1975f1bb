//! Opens a namespace with one core, and runs its store without the node's loop.

use crate::error::{ToolError, system};
use arena::{Arena, ArenaSize};
use base::{CoreId, Now, Random, Uuid};
use nvme_format::{Generation, Superblock};
use nvme_log::{LogEvent, OpenError, OpenOptions, Opened, Opening, PageSubstitute, RecoveryReport, SlabPool, Store};
use nvme_log::{StoreOptions, StoreSeed};
use nvme_plan::{Completion, Namespace, Plan};

/// Memory for commits and checkpoints.
const ARENA_BYTES: usize = 256 << 20;
/// After this many turns in which nothing happens, something waits for ever.
const IDLE_TURNS_MAX: u32 = 50_000;

/// Returns the time. It is not real while an opening is only tried.
pub(crate) type Clock<'a> = &'a mut dyn FnMut() -> Now;

fn arena(queue: &mut impl Namespace, clock: Clock<'_>) -> Result<Arena, ToolError> {
    let size = ArenaSize { bytes: ARENA_BYTES, oversized_max: nvme_log::OVERSIZED_MAX };
    Ok(nvme_device::arena_for(queue, clock, CoreId(0), size)?)
}

fn store_options() -> StoreOptions {
    StoreOptions { zero_ahead: false, clearing: None, ..StoreOptions::default() }
}

/// Returns a generation for a real device. All its bits come from the operating system.
pub(crate) fn new_generation() -> Result<Generation, ToolError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| system("random numbers")(std::io::Error::other(error.to_string())))?;
    Ok(Generation(u128::from_le_bytes(bytes)))
}

/// Logs what the opening of a real device has changed beside the tool's own work.
pub(crate) fn log_opening(report: &RecoveryReport) {
    if let Some(warning) = report.upgrade_warning() {
        tracing::warn!("{warning}");
    }
    for partition in &report.undone_imports {
        tracing::warn!(%partition, "an earlier import into this partition did not end, so its records were removed");
    }
}

/// What an opening does about state that it cannot read.
#[derive(Clone, Copy)]
pub(crate) enum LostState<'a> {
    Refuse,
    /// Gives it up. These take the place of lost pages.
    Accept(&'a [PageSubstitute]),
}

/// Opens the namespace for a run with this generation.
pub(crate) fn open<N: Namespace>(
    queue: &mut N,
    clock: Clock<'_>,
    lost: LostState<'_>,
    generation: Generation,
) -> Result<Opened, ToolError> {
    let geometry = queue.geometry().clone();
    let (accept_loss, substitutes) = match lost {
        LostState::Refuse => (false, Vec::new()),
        LostState::Accept(substitutes) => (true, substitutes.to_vec()),
    };
    // Without a boot id, the next start knows that another process has written to the namespace.
    let options = OpenOptions { cores: 1, store: store_options(), boot: Uuid::ZERO, accept_loss };
    let mut opening =
        Opening::with_generation(options, &geometry, arena(queue, clock)?, generation).with_substitutes(substitutes);
    let mut plan = Plan::new();
    let mut completions: Vec<Completion> = Vec::new();
    let mut idle = IdleTurns::default();
    loop {
        let now = clock();
        match opening.poll(now, &mut plan) {
            Some(Ok(opened)) => return Ok(opened),
            Some(Err(OpenError::NotFormatted)) => return Err(ToolError::NotFormatted),
            Some(Err(OpenError::Unreadable)) => return Err(ToolError::Unreadable),
            Some(Err(OpenError::Newer(newer))) => return Err(ToolError::Newer(newer)),
            Some(Err(error)) => return Err(ToolError::Refused(error)),
            None => {}
        }
        let submitted = queue.submit_plan(now, &mut plan);
        let completed = queue.poll(now, usize::MAX, &mut completions);
        for completion in completions.drain(..) {
            opening.on_completion(now, completion);
        }
        idle.count(submitted + completed + queue.in_flight())?;
    }
}

/// Counts turns in which nothing happens.
#[derive(Default)]
struct IdleTurns(u32);

impl IdleTurns {
    fn count(&mut self, activity: usize) -> Result<(), ToolError> {
        self.0 = if activity > 0 { 0 } else { self.0 + 1 };
        if self.is_stuck() { Err(ToolError::Bug("it waits for ever".into())) } else { Ok(()) }
    }

    fn is_stuck(&self) -> bool {
        self.0 > IDLE_TURNS_MAX
    }
}

/// An open namespace and its only store.
pub(crate) struct Session<'a, N> {
    queue: &'a mut N,
    clock: Clock<'a>,
    superblock: Superblock,
    store: Store,
    slab_pool: SlabPool,
    plan: Plan,
    completions: Vec<Completion>,
    events: Vec<LogEvent>,
    idle: IdleTurns,
}

impl<'a, N: Namespace> Session<'a, N> {
    pub fn open(
        queue: &'a mut N,
        clock: Clock<'a>,
        lost: LostState<'_>,
        generation: Generation,
    ) -> Result<(Session<'a, N>, RecoveryReport), ToolError> {
        let Opened { seeds, slab_pool, report, superblock, .. } = open(queue, &mut *clock, lost, generation)?;
        let [store_seed]: [StoreSeed; 1] = seeds.try_into().expect("an opening for one core makes one store");
        let random = Random::from_seed(generation.0 as u64);
        let store = Store::from_seed(store_seed, store_options(), arena(queue, clock)?, random);
        let (plan, completions, events) = (Plan::new(), Vec::new(), Vec::new());
        Ok((
            Session {
                queue,
                clock,
                superblock,
                store,
                slab_pool,
                plan,
                completions,
                events,
                idle: IdleTurns::default(),
            },
            report,
        ))
    }

    pub fn superblock(&self) -> &Superblock {
        &self.superblock
    }

    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Repeats a change until the store has room for it. `no_room` is the error that says so.
    pub fn change<T, E: PartialEq>(
        &mut self,
        no_room: E,
        mut change: impl FnMut(&mut Store, Now) -> Result<T, E>,
    ) -> Result<Result<T, E>, ToolError> {
        loop {
            let now = (self.clock)();
            match change(&mut self.store, now) {
                Err(error) if error == no_room => self.turn()?,
                result => return Ok(result),
            }
        }
    }

    /// Runs the store until the condition holds.
    pub fn run_until(&mut self, condition: impl Fn(&Store) -> bool) -> Result<(), ToolError> {
        while !condition(&self.store) {
            self.turn()?;
        }
        Ok(())
    }

    /// Runs the store until `find` returns something for an event.
    pub fn wait_for<T>(&mut self, mut find: impl FnMut(LogEvent) -> Option<T>) -> Result<T, ToolError> {
        loop {
            if let Some(found) = self.events.drain(..).find_map(&mut find) {
                return Ok(found);
            }
            self.turn()?;
        }
    }

    /// Forgets the events so far. A tool that only appends would collect them without end.
    pub fn discard_events(&mut self) {
        self.events.clear();
    }

    /// Ends without a checkpoint, when the device has completed all requests.
    pub fn abandon(mut self) -> Result<(), ToolError> {
        while self.queue.in_flight() > 0 {
            self.turn()?;
        }
        Ok(())
    }

    /// Writes a checkpoint. If it makes no progress, the namespace has no space for it.
    pub fn write_checkpoint(&mut self) -> Result<(), ToolError> {
        self.store.checkpoint();
        let written = self.run_until(|store| !store.is_checkpointing());
        written.map_err(|error| if self.idle.is_stuck() { ToolError::Full } else { error })
    }

    /// Writes a checkpoint, and a commit that says that the stop was clean.
    pub fn stop(mut self) -> Result<(), ToolError> {
        self.store.stop();
        self.wait_for(|event| matches!(event, LogEvent::Stopped).then_some(()))
    }

    fn turn(&mut self) -> Result<(), ToolError> {
        let now = (self.clock)();
        let Session { queue, store, slab_pool, plan, completions, events, .. } = self;
        store.poll(now, plan, events);
        store.poll_background(now, plan, events);
        while let Some(request) = store.take_slab_request() {
            slab_pool.on_request(now, request);
        }
        while let Some((_, reply)) = slab_pool.take_reply() {
            store.on_slab_reply(now, reply);
        }
        slab_pool.poll(now, plan);
        let submitted = queue.submit_plan(now, plan);
        let completed = queue.poll(now, usize::MAX, completions);
        for completion in completions.drain(..) {
            if SlabPool::owns(completion.token) {
                slab_pool.on_completion(now, &completion);
            } else {
                store.on_completion(now, completion, events);
            }
        }
        if let Some(reason) = store.stop_reason() {
            return Err(ToolError::Stopped(reason));
        }
        self.idle.count(submitted + completed + self.queue.in_flight())
    }
}

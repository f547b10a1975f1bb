//! The cores of a node whose turns take time. A turn sees what has arrived at its beginning. Its frames, its requests
//! to the device and its messages leave at its end.

use super::costs::{CountedWork, HOP, Unit};
use crate::port_network::segment_in;
use base::{CoreId, Monotonic, Now, Sleeper};
use counters::{CoreReadings, Counter};
use data_core::{Core, Mesh, meshes};
use net::Streams;
use net::sim::SimStreams;
use nvme_plan::Namespace;
use offload::Offload;
use port::{SimSegment, TurnFrames};
use std::cell::Cell;
use std::collections::VecDeque;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

type SimMesh = Mesh<<SimStreams as Streams>::Detached>;

/// The work that a core counts itself.
const COUNTED: [(Counter, Unit); 5] = [
    (Counter::ProduceBatches, Unit::LeaderBatch),
    (Counter::FetchBytes, Unit::ByteServed),
    (Counter::FollowerFetches, Unit::FetchSent),
    (Counter::FollowerBytes, Unit::ByteCopied),
    (Counter::HandoffSent, Unit::Message),
];

/// The messages of one turn to one core.
struct Hop {
    arrives_at: Monotonic,
    to: usize,
    /// Puts them into the ring of their receiver.
    deliver: Box<dyn FnOnce(&mut SimMesh)>,
}

struct PollingCore {
    /// The end of its last turn.
    free_at: Monotonic,
    /// They leave at `free_at`.
    frames: Option<TurnFrames>,
    submitted: Rc<Cell<u64>>,
    /// The far ends of its rings, by the other core. The messages between two cores wait in `hops` on their way.
    far_ends: Vec<Option<SimMesh>>,
    hops: VecDeque<Hop>,
}

#[derive(Clone)]
pub struct Polling {
    /// That of the cores' card.
    pub segment: SimSegment,
    pub instructions_per_us: u64,
    /// The address from which the Produce requests come.
    pub producers: IpAddr,
    /// The TCP port of the node's listener.
    pub listener_port: u16,
}

pub struct PollingCores {
    options: Polling,
    cores: Vec<PollingCore>,
    total: CountedWork,
}

impl PollingCores {
    /// Replaces the mesh of each core by one whose rings end here.
    pub fn new(now: Now, options: Polling, of_cores: &mut [SimMesh]) -> PollingCores {
        let sleepers = Vec::from_iter(of_cores.iter().map(|_| Arc::new(Sleeper::new(|| {}))));
        let core = |(index, mesh): (usize, &mut SimMesh)| {
            let mut far_ends = Vec::from_iter(meshes(&sleepers).into_iter().map(Some));
            *mesh = far_ends[index].take().expect("each core has a mesh");
            PollingCore {
                free_at: now.monotonic,
                frames: None,
                submitted: Rc::default(),
                far_ends,
                hops: VecDeque::new(),
            }
        };
        PollingCores {
            options,
            cores: of_cores.iter_mut().enumerate().map(core).collect(),
            total: CountedWork::default(),
        }
    }

    /// For the `LateQueue` of a core.
    pub fn submitted(&self, core: CoreId) -> Rc<Cell<u64>> {
        Rc::clone(&self.cores[usize::from(core.0)].submitted)
    }

    /// The work of all turns, apart from the empty ones of an idle core.
    pub fn total(&self) -> CountedWork {
        self.total
    }

    pub fn next_deadline<N: Namespace, O: Offload>(
        &self,
        now: Now,
        cores: &[Core<SimStreams, N, O>],
    ) -> Option<Monotonic> {
        let deadlines = self.cores.iter().zip(cores).flat_map(|(polling, core)| {
            let own = if polling.free_at > now.monotonic { Some(polling.free_at) } else { core.next_deadline(now) };
            [own, polling.hops.front().map(|hop| hop.arrives_at)]
        });
        deadlines.flatten().min()
    }

    /// Ends and begins the turns that are due. Returns their work.
    pub fn turn<N: Namespace, O: Offload>(
        &mut self,
        now: Now,
        cores: &mut [Core<SimStreams, N, O>],
        readings: &[CoreReadings],
    ) -> usize {
        self.deliver_messages(now.monotonic);
        let mut work = 0;
        for (index, core) in cores.iter_mut().enumerate() {
            let polling = &mut self.cores[index];
            if now.monotonic < polling.free_at {
                continue;
            }
            polling.frames.take().into_iter().for_each(|frames| self.options.segment.end_turn(now.monotonic, frames));
            if !core.has_arrivals(now) {
                continue;
            }
            // An idle core runs one empty turn after the other, and finishes the present one first.
            let empty_turn = CountedWork::of_empty_turn().time(self.options.instructions_per_us).as_nanos() as u64;
            polling.free_at.0 += (now.monotonic.0 - polling.free_at.0).next_multiple_of(empty_turn);
            if polling.free_at == now.monotonic {
                let (done, counted) = polling.run(now.monotonic, &self.options, &readings[index], || core.turn(now));
                work += done;
                self.total = self.total.plus(counted);
            }
        }
        work
    }

    fn deliver_messages(&mut self, now: Monotonic) {
        for from in 0..self.cores.len() {
            while let Some(hop) = self.cores[from].hops.pop_front_if(|hop| hop.arrives_at <= now) {
                let mesh = self.cores[hop.to].far_ends[from].as_mut().expect("it is another core");
                (hop.deliver)(mesh);
                mesh.flush();
                assert!(!mesh.has_unsent(), "the load of the model fills no ring");
            }
        }
    }
}

impl PollingCore {
    fn run(
        &mut self,
        now: Monotonic,
        options: &Polling,
        readings: &CoreReadings,
        turn: impl FnOnce() -> usize,
    ) -> (usize, CountedWork) {
        let before = COUNTED.map(|(counter, _)| readings.get(counter));
        let (done, frames) = options.segment.record_turn(turn);
        let mut work = CountedWork::of_empty_turn();
        for ((counter, unit), before) in COUNTED.into_iter().zip(before) {
            work.add(unit, readings.get(counter) - before);
        }
        work.add(Unit::DeviceRequest, self.submitted.take());
        count_frames(&frames, options, &mut work);
        self.free_at = now + work.time(options.instructions_per_us);
        self.frames = Some(frames);
        self.take_messages();
        (done, work)
    }

    fn take_messages(&mut self) {
        for (to, mesh) in self.far_ends.iter_mut().enumerate() {
            let Some(mesh) = mesh.as_mut().filter(|mesh| !mesh.is_empty()) else { continue };
            let mut budget = usize::MAX;
            let messages = Vec::from_iter(std::iter::from_fn(|| mesh.receive_within(&mut budget)));
            let deliver =
                move |mesh: &mut SimMesh| messages.into_iter().for_each(|it| mesh.send(CoreId(to as u16), it));
            self.hops.push_back(Hop { arrives_at: self.free_at + HOP, to, deliver: Box::new(deliver) });
        }
    }
}

/// A request of a broker fits one frame, and nearly each is a Fetch.
fn count_frames(frames: &TurnFrames, options: &Polling, work: &mut CountedWork) {
    work.add(Unit::Frame, (frames.received.len() + frames.sent_count()) as u64);
    for (sender, segment) in frames.received.iter().filter_map(|frame| segment_in(frame)) {
        if sender == options.producers {
            work.add(Unit::RequestByte, segment.payload.len() as u64);
        } else if segment.header.destination_port == options.listener_port && !segment.payload.is_empty() {
            work.add(Unit::FetchServed, 1);
        }
    }
}

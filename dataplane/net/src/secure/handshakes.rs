//! The open handshakes of one core: their limits, and the order in which their steps run.

use crate::StreamId;
use base::{SortedMap, SortedSet, Work};
use std::cmp::Reverse;
use std::time::Duration;
use tls::{Established, Handshake, TlsError};

/// Kafka's clients give up after this time too (`socket.connection.setup.timeout.max.ms`).
pub(crate) const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(30);
/// Beyond this, the oldest handshake ends, so that a new client gets in.
const OPEN_MAX: usize = 16_384;
/// Beyond this, the oldest of the largest handshakes ends.
const HELD_BYTES_MAX: usize = 64 << 20;
/// Sizes are rounded down to multiples of this, so that ordinary handshakes count as equally large.
const SIZE_CLASS: usize = 16 << 10;
/// Steps at the handshake threads. The other jobs of the core keep most of its room at the helpers.
const RUNNING_MAX: usize = 16;
/// The most steps that an ordinary handshake takes. Up to this number, a handshake that has begun goes before new ones.
/// Otherwise a burst of clients would leave every handshake half done.
const PREFERRED_STEPS: u32 = 6;

/// A job for a handshake thread.
pub struct HandshakeStep {
    pub(crate) stream: StreamId,
    pub(crate) handshake: Handshake,
    pub(crate) flight: Vec<u8>,
    pub(crate) result: Result<Option<Established>, TlsError>,
}

impl Work for HandshakeStep {
    fn run(&mut self) {
        self.result = self.handshake.step(&mut self.flight);
    }
}

impl std::fmt::Debug for HandshakeStep {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HandshakeStep").field("stream", &self.stream).finish_non_exhaustive()
    }
}

/// The lowest goes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Preferred(u64),
    Ordinary(u64),
}

struct OpenHandshake {
    stream: StreamId,
    /// This node has opened the connection. Clients can neither delay it nor crowd it out.
    is_own: bool,
    steps: u32,
    held_bytes: usize,
    /// Of its last step.
    place: Option<Place>,
}

#[derive(Default)]
pub(crate) struct Handshakes {
    /// The oldest has the lowest number.
    open: SortedMap<u64, OpenHandshake>,
    waiting: SortedMap<Place, (StreamId, Handshake)>,
    /// The size classes and numbers of the clients' handshakes that hold memory.
    by_size: SortedSet<(Reverse<usize>, u64)>,
    last_number: u64,
    running: usize,
    held_bytes: usize,
}

impl Handshakes {
    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Returns the number of the handshake.
    pub(crate) fn begin(&mut self, stream: StreamId, is_own: bool) -> u64 {
        self.last_number += 1;
        self.open.insert(self.last_number, OpenHandshake { stream, is_own, steps: 0, held_bytes: 0, place: None });
        self.last_number
    }

    pub(crate) fn end(&mut self, number: u64) {
        let open = self.open.remove(&number).expect("a handshake ends once");
        self.held_bytes -= open.held_bytes;
        self.by_size.remove(&(Reverse(open.held_bytes / SIZE_CLASS), number));
        if let Some(place) = open.place {
            self.waiting.remove(&place);
        }
    }

    /// Counts the memory of the handshake. Takes it if a step is due, and returns it if it needs more bytes.
    pub(crate) fn offer(&mut self, number: u64, handshake: Handshake) -> Option<Handshake> {
        let open = self.open.get_mut(&number).expect("the handshake is open");
        self.held_bytes = self.held_bytes - open.held_bytes + handshake.held_bytes();
        self.by_size.remove(&(Reverse(open.held_bytes / SIZE_CLASS), number));
        open.held_bytes = handshake.held_bytes();
        if open.held_bytes > 0 && !open.is_own {
            self.by_size.insert((Reverse(open.held_bytes / SIZE_CLASS), number));
        }
        if !handshake.is_due() {
            return Some(handshake);
        }
        self.last_number += 1;
        let is_preferred = open.is_own || (1..PREFERRED_STEPS).contains(&open.steps);
        let place = if is_preferred { Place::Preferred(self.last_number) } else { Place::Ordinary(self.last_number) };
        open.steps += 1;
        open.place = Some(place);
        self.waiting.insert(place, (open.stream, handshake));
        None
    }

    pub(crate) fn awaits_first_step(&self, number: u64) -> bool {
        let open = &self.open[&number];
        open.steps == 1 && !open.is_own && open.place.is_some_and(|place| self.waiting.contains_key(&place))
    }

    /// The next step, if the threads have room for it.
    pub(crate) fn next_step(&mut self) -> Option<Box<HandshakeStep>> {
        if self.running == RUNNING_MAX {
            return None;
        }
        let (_, (stream, handshake)) = self.waiting.pop_first()?;
        self.running += 1;
        Some(Box::new(HandshakeStep { stream, handshake, flight: Vec::new(), result: Ok(None) }))
    }

    pub(crate) fn on_step_done(&mut self) {
        self.running -= 1;
    }

    /// The stream that has to end because a limit is exceeded.
    pub(crate) fn surplus(&self) -> Option<StreamId> {
        if self.held_bytes > HELD_BYTES_MAX {
            return self.by_size.first().map(|(_, number)| self.open[number].stream);
        }
        if self.open.len() <= OPEN_MAX {
            return None;
        }
        self.open.values().find(|open| !open.is_own).map(|open| open.stream)
    }
}

//! A loop around `Streams` for tests. It collects events, and waits for conditions with a time limit.

use arena::Arena;
use base::{CoreId, ListenerId, Monotonic, Now, SortedMap, SortedSet, WallMillis, Work};
use pollux_net::kernel_socket::{KernelStreams, Poller, SocketOptions, Waker};
use pollux_net::{CloseReason, StreamEvent, StreamId, Streams, TlsNews};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

pub const LISTENER: ListenerId = ListenerId(3);
pub const PATIENCE: Duration = Duration::from_secs(20);

/// A node with one core, and the events of its streams.
pub struct Node<S> {
    pub streams: S,
    pub arena: Arena,
    start: Instant,
    pub opened: Vec<(StreamId, SocketAddr)>,
    pub local: Vec<StreamId>,
    pub received: SortedMap<StreamId, Vec<u8>>,
    pub filled: Vec<(StreamId, arena::Buffer)>,
    pub finished: SortedSet<StreamId>,
    pub finishing: SortedSet<StreamId>,
    pub writable: Vec<(StreamId, usize)>,
    pub closed: SortedMap<StreamId, CloseReason>,
    pub accept_failures: usize,
    pub turns: usize,
    /// Each new client gets a handshake with this. Its steps run at once.
    pub tls: Option<tls::Side>,
    pub secured: SortedMap<StreamId, base::Principal>,
    pub tls_failures: SortedMap<StreamId, String>,
}

pub fn kernel_streams(arena: &Arena) -> (KernelStreams, Waker) {
    let poller = Poller::new().unwrap();
    let waker = poller.waker();
    (KernelStreams::new(poller, arena.clone(), SocketOptions::default(), Now::default()), waker)
}

pub fn kernel_node(arena_bytes: usize) -> (Node<KernelStreams>, SocketAddr) {
    let arena = Arena::heap(CoreId(0), arena_bytes);
    let mut node = Node::new(kernel_streams(&arena).0, arena);
    let address = node.streams.listen(LISTENER, SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    (node, address)
}

impl<S: Streams> Node<S> {
    pub fn new(streams: S, arena: Arena) -> Node<S> {
        Node {
            streams,
            arena,
            start: Instant::now(),
            opened: Vec::new(),
            local: Vec::new(),
            received: SortedMap::new(),
            filled: Vec::new(),
            finished: SortedSet::new(),
            finishing: SortedSet::new(),
            writable: Vec::new(),
            closed: SortedMap::new(),
            accept_failures: 0,
            turns: 0,
            tls: None,
            secured: SortedMap::new(),
            tls_failures: SortedMap::new(),
        }
    }

    pub fn now(&self) -> Now {
        let nanos = self.start.elapsed().as_nanos() as u64;
        Now { monotonic: Monotonic(nanos), wall: WallMillis(nanos as i64 / 1_000_000) }
    }

    /// One turn without sleeping.
    pub fn turn(&mut self) -> usize {
        self.turn_at(self.now(), 64)
    }

    pub fn turn_at(&mut self, now: Now, budget: usize) -> usize {
        let mut events = Vec::new();
        self.turns += 1;
        let done = self.streams.poll(now, budget, &mut events);
        assert!(done <= budget, "{done} operations of {budget}");
        for event in events {
            self.on_event(event);
        }
        self.streams.flush(now);
        done
    }

    fn on_event(&mut self, event: StreamEvent) {
        match event {
            StreamEvent::Opened { stream, listener, peer } => {
                let Some(peer) = peer else { return self.local.push(stream) };
                assert_eq!(listener, LISTENER);
                self.opened.push((stream, peer));
                if let Some(side) = self.tls.clone() {
                    self.streams.start_tls(stream, side);
                }
            }
            StreamEvent::Tls { stream, news } => match *news {
                TlsNews::Step(mut step) => {
                    step.run();
                    self.secured.extend(self.streams.on_handshake_step(*step));
                }
                TlsNews::Failed { cause, .. } => {
                    assert!(!self.closed.contains_key(&stream));
                    assert!(self.tls_failures.insert(stream, cause.to_string()).is_none());
                }
            },
            StreamEvent::Received { stream, bytes } => {
                assert!(!bytes.is_empty() && !self.closed.contains_key(&stream));
                self.received.entry(stream).or_default().extend_from_slice(&bytes);
            }
            StreamEvent::Readable { stream } => {
                let mut room = [0; 4096];
                let count = self.streams.receive(stream, &mut room);
                self.received.entry(stream).or_default().extend_from_slice(&room[..count]);
            }
            StreamEvent::Filled { stream, buffer } => self.filled.push((stream, buffer)),
            StreamEvent::PeerFinished { stream } => assert!(self.finished.insert(stream), "reported once"),
            StreamEvent::PeerFinishing { stream } => {
                assert!(!self.finished.contains(&stream), "reported before the end is read");
                self.finishing.insert(stream);
            }
            StreamEvent::Writable { stream, queued } => self.writable.push((stream, queued)),
            StreamEvent::Closed { stream, reason } => {
                assert!(self.closed.insert(stream, reason).is_none(), "closed once");
            }
            StreamEvent::AcceptFailed { .. } => self.accept_failures += 1,
        }
    }

    pub fn received(&self, stream: StreamId) -> &[u8] {
        self.received.get(&stream).map_or(&[], |bytes| bytes)
    }
}

impl Node<KernelStreams> {
    /// Runs the loop until the condition holds.
    pub fn until(&mut self, what: &str, mut condition: impl FnMut(&mut Node<KernelStreams>) -> bool) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            self.turn();
            if condition(self) {
                return;
            }
            assert!(Instant::now() < deadline, "timed out waiting for: {what}");
            self.wait(Duration::from_millis(5));
        }
    }

    /// Sleeps as a loop without other work does, but not longer than `most`.
    pub fn wait(&mut self, most: Duration) {
        let now = self.now().monotonic;
        let until = self.streams.next_deadline().into_iter().chain([now + most]).min();
        self.streams.wait(now, until);
    }

    /// Runs the loop for a while, to see that something does not happen.
    pub fn for_a_while(&mut self) {
        let end = Instant::now() + Duration::from_millis(60);
        while Instant::now() < end {
            self.turn();
            self.wait(Duration::from_millis(5));
        }
    }

    pub fn next_stream(&mut self) -> StreamId {
        let before = self.opened.len();
        self.until("a client", |node| node.opened.len() > before);
        self.opened[before].0
    }
}

/// Bytes that change with every shift or swap.
pub fn pattern(seed: u64, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    base::Random::from_seed(seed).fill(&mut bytes);
    bytes
}

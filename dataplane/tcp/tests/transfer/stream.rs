//! The application at one end of a connection. It checks every byte, and acts only after the stack has told it to.

use arena::Arena;
use base::{Monotonic, Random};
use packet::Burst;
use pollux_tcp::{ConnectionId, ConnectionNews, Stack};
use std::io::ErrorKind;
use std::sync::LazyLock;
use std::time::Duration;

/// A prime, so that no size of a segment or a page is in step with it.
const PERIOD: usize = 1_000_003;
pub const CALL_MAX: usize = 256 << 10;

static PATTERN: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut bytes = vec![0; PERIOD];
    Random::from_seed(0).fill(&mut bytes);
    bytes.extend_from_within(..CALL_MAX);
    bytes
});

/// How an application reads or writes: at most so many bytes at a time, and then it pauses for at most so long.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    pub bytes_max: usize,
    pub pause_max: Duration,
}

impl Pace {
    pub const PROMPT: Pace = Pace { bytes_max: CALL_MAX, pause_max: Duration::ZERO };

    fn bytes(self, random: &mut Random) -> usize {
        1 + random.below(self.bytes_max as u64) as usize
    }

    fn pause(self, random: &mut Random) -> Duration {
        Duration::from_nanos(random.below(self.pause_max.as_nanos() as u64 + 1))
    }
}

/// One direction of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Direction {
    pub bytes: usize,
    pub writer: Pace,
    pub reader: Pace,
    /// The writer begins and the reader pauses until then.
    pub writes_from: Monotonic,
    pub reads_from: Monotonic,
    /// Where the content begins in the pattern.
    pub origin: usize,
}

impl Direction {
    pub fn prompt(bytes: usize) -> Direction {
        let (writer, reader, zero) = (Pace::PROMPT, Pace::PROMPT, Monotonic::ZERO);
        Direction { bytes, writer, reader, writes_from: zero, reads_from: zero, origin: bytes }
    }

    fn content(&self, position: usize, len: usize) -> &'static [u8] {
        &PATTERN[(self.origin + position) % PERIOD..][..len]
    }
}

#[derive(Debug)]
pub struct Stream {
    id: ConnectionId,
    outgoing: Direction,
    incoming: Direction,
    /// Bytes that the application has written, and those of them that the stack has taken.
    written: usize,
    taken: usize,
    received: usize,
    is_readable: bool,
    is_writable: bool,
    has_finished: bool,
    has_read_end: bool,
}

impl Stream {
    pub fn new(id: ConnectionId, outgoing: Direction, incoming: Direction, is_writable: bool) -> Stream {
        let (is_readable, has_finished, has_read_end) = Default::default();
        let (written, taken, received) = Default::default();
        Stream {
            id,
            outgoing,
            incoming,
            written,
            taken,
            received,
            is_readable,
            is_writable,
            has_finished,
            has_read_end,
        }
    }

    pub fn on_news(&mut self, news: ConnectionNews) {
        self.is_readable |= news.readable;
        self.is_writable |= news.writable;
    }

    /// When the application wants to act without further news.
    pub fn deadline(&self) -> Option<Monotonic> {
        let reads = (self.is_readable && !self.has_read_end).then_some(self.incoming.reads_from);
        let writes = (self.is_writable && !self.has_finished).then_some(self.outgoing.writes_from);
        reads.into_iter().chain(writes).min()
    }

    pub fn read(
        &mut self,
        now: Monotonic,
        stack: &mut Stack,
        burst: &dyn Burst,
        space: &mut [u8],
        random: &mut Random,
    ) {
        while self.is_readable && !self.has_read_end && now >= self.incoming.reads_from {
            let space = &mut space[..self.incoming.reader.bytes(random)];
            match stack.receive(self.id, burst, space) {
                Ok(0) => {
                    assert_eq!(self.received, self.incoming.bytes, "the stream ends after its last byte");
                    self.has_read_end = true;
                }
                Ok(count) => {
                    assert!(space[..count] == *self.incoming.content(self.received, count), "wrong bytes: {self:?}");
                    self.received += count;
                    self.incoming.reads_from = now + self.incoming.reader.pause(random);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_readable = false,
                Err(error) => panic!("{error} at {now:?}: {self:?}"),
            }
        }
    }

    pub fn write(&mut self, now: Monotonic, stack: &mut Stack, memory: &Arena, random: &mut Random) {
        while self.is_writable && !self.has_finished && now >= self.outgoing.writes_from {
            if self.taken == self.outgoing.bytes {
                stack.finish(self.id);
                self.has_finished = true;
                return;
            }
            if self.taken == self.written {
                self.written = self.outgoing.bytes.min(self.written + self.outgoing.writer.bytes(random));
            }
            let room = stack.send_room(self.id, self.written - self.taken);
            let end = self.taken + room.unwrap_or_else(|error| panic!("{error} at {now:?}: {self:?}"));
            // Some writes have more pieces than a frame can have.
            let piece_max = if random.chance(1, 20) { 600 } else { CALL_MAX as u64 };
            while self.taken < end {
                let bytes =
                    self.outgoing.content(self.taken, (end - self.taken).min(1 + random.below(piece_max) as usize));
                if random.chance(1, 4) {
                    stack.send_copied(self.id, bytes);
                } else {
                    stack.send(self.id, memory.copy(bytes).expect("the send budget is below the memory"));
                }
                self.taken += bytes.len();
            }
            self.is_writable = self.taken == self.written;
            if self.is_writable {
                self.outgoing.writes_from = now + self.outgoing.writer.pause(random);
            }
        }
    }

    /// Closes the connection if both directions are done, and returns whether they are.
    pub fn close_if_done(&self, stack: &mut Stack) -> bool {
        let is_done = self.has_finished && self.has_read_end;
        if is_done {
            stack.close(self.id);
        }
        is_done
    }
}

//! The connection of one core to the tier process (dataplane/TIERED.md).

mod frame_reader;

use crate::context::CoreContext;
use base::{CoreId, Monotonic};
use frame_reader::FrameReader;
use net::{Close, StreamEvent, StreamId, Streams};
use nvme_log::Store;
use offload::Offload;
use partition::{Partitions, TierFrame};
use std::path::PathBuf;
use std::time::Duration;
use tier_link::frame::{PAYLOAD_BYTES_MAX, encode_head};
use tier_link::{CoreToTier, LOCAL_READS_MAX, TIER_PROTOCOL_VERSION};

const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
/// The socket has room for all records that the tier process may ask for at once.
const SEND_BUFFER_BYTES: usize = LOCAL_READS_MAX * PAYLOAD_BYTES_MAX;
/// With more unsent bytes, the tier process has stopped reading, and the connection ends.
const UNSENT_BYTES_MAX: usize = 8 << 20;
/// Unsent records keep memory of the log for this long. Then they are copied to the heap.
const LENDING_TIME_MAX: Duration = Duration::from_millis(50);
/// Enough for the head of a frame and for its payload.
const RECEIVES_A_TURN: usize = 2;

pub(crate) struct TierConnection {
    path: PathBuf,
    state: State,
    reader: FrameReader,
    /// Set while the send queue may keep memory of the log.
    lends_until: Option<Monotonic>,
    /// Holds the head of one frame. The memory is reused.
    head: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    ConnectsAt(Monotonic),
    Connected(StreamId),
}

impl TierConnection {
    pub(crate) fn new(core: CoreId, path: PathBuf) -> TierConnection {
        TierConnection {
            path,
            state: State::ConnectsAt(Monotonic::ZERO),
            reader: FrameReader::new(core),
            lends_until: None,
            head: Vec::new(),
        }
    }

    /// Returns whether the event is about this connection.
    #[inline(never)]
    pub(crate) fn takes(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        partitions: &mut Partitions,
        store: &mut Store,
        event: &StreamEvent,
    ) -> bool {
        let State::Connected(own) = self.state else { return false };
        match *event {
            StreamEvent::Readable { stream } if stream == own => {
                for _ in 0..RECEIVES_A_TURN {
                    let received =
                        self.reader.receive(&mut |into| core.net.receive(own, into), &mut |message, payload| {
                            partitions.on_tier_message(core.now, store, message, payload);
                        });
                    if let Err(error) = &received {
                        tracing::warn!(%error, "cannot read a message of the tier process; connecting again");
                        core.net.close(own, Close::Now);
                    }
                    if received != Ok(true) {
                        break;
                    }
                }
            }
            StreamEvent::Closed { stream, reason } if stream == own => {
                tracing::debug!(core = core.id.0, ?reason, "the connection to the tier process has ended");
                self.state = State::ConnectsAt(core.now.monotonic + RECONNECT_PAUSE);
                self.lends_until = None;
                self.reader.clear();
                partitions.on_tier_connection(core.now, false);
            }
            StreamEvent::Writable { stream, .. } if stream == own => {}
            _ => return false,
        }
        true
    }

    /// Connects if that is due, and queues the messages of the partitions. The turn's flush sends them together.
    #[inline(never)]
    pub(crate) fn send(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, partitions: &mut Partitions) {
        let now = core.now.monotonic;
        let stream = match self.state {
            State::Connected(stream) => stream,
            State::ConnectsAt(at) if at <= now => return self.connect(core, partitions),
            State::ConnectsAt(_) => return,
        };
        let unsent = core.net.queued(stream);
        if unsent > UNSENT_BYTES_MAX {
            tracing::warn!(core = core.id.0, "the tier process does not read its socket; connecting again");
            return core.net.close(stream, Close::Now);
        }
        if self.lends_until.take_if(|until| unsent == 0 || *until <= now).is_some() && unsent > 0 {
            core.net.truncate_queue(stream, unsent);
        }
        while let Some(frame) = partitions.take_tier_frame() {
            if !frame.payload.is_empty() {
                self.lends_until.get_or_insert(now + LENDING_TIME_MAX);
            }
            self.queue(&mut core.net, stream, frame);
        }
    }

    fn connect(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, partitions: &mut Partitions) {
        match core.net.connect_local(&self.path, SEND_BUFFER_BYTES) {
            Ok(stream) => {
                self.state = State::Connected(stream);
                let message = CoreToTier::Hello { protocol_version: TIER_PROTOCOL_VERSION, core: core.id };
                self.queue(&mut core.net, stream, TierFrame { message, payload: Vec::new() });
                partitions.on_tier_connection(core.now, true);
            }
            Err(error) => {
                tracing::trace!(core = core.id.0, %error, "cannot connect to the tier process");
                self.state = State::ConnectsAt(core.now.monotonic + RECONNECT_PAUSE);
            }
        }
    }

    fn queue(&mut self, net: &mut impl Streams, stream: StreamId, frame: TierFrame) {
        self.head.clear();
        encode_head(&frame.message, frame.payload.iter().map(|piece| piece.len()).sum(), &mut self.head);
        net.send_copied(stream, &self.head);
        frame.payload.into_iter().for_each(|piece| net.send(stream, piece));
    }

    /// When `send` has work without a new message.
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        match self.state {
            State::ConnectsAt(at) => Some(at),
            State::Connected(_) => self.lends_until,
        }
    }
}

//! Which sockets are ready, and the order in which their streams are served.

use crate::StreamId;
use crate::socket::Socket;
use crate::stream::Stream;
use std::collections::VecDeque;

/// News about a socket. `false` means no news.
#[derive(Clone, Copy, Debug, Default)]
pub struct Readiness {
    pub(crate) readable: bool,
    pub(crate) writable: bool,
    pub(crate) peer_finished: bool,
    /// The connection has ended in both directions. There may be unread bytes.
    pub(crate) over: bool,
}

/// Streams that are ready, in the order in which they are served.
#[derive(Default)]
pub(crate) struct ReadyStreams {
    /// They may have unread bytes.
    pub(crate) receiving: VecDeque<StreamId>,
    /// They have bytes to send, and their sockets may have room.
    pub(crate) sending: VecDeque<StreamId>,
}

impl ReadyStreams {
    /// Adds the stream to each list where it belongs and is not yet.
    #[inline(always)]
    pub(crate) fn add<S: Socket>(&mut self, id: StreamId, stream: &mut Stream<S>) {
        if stream.joins_receiving() {
            self.receiving.push_back(id);
        }
        if stream.joins_sending() {
            self.sending.push_back(id);
        }
    }
}

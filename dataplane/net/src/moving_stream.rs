//! A stream on its way from the table of one core to that of another.

use crate::receive_memory::ReceiveMemory;
use crate::secure::Channel;
use crate::secure_streams::SecureStreams;
use crate::socket::Socket;
use crate::stream::Stream;
use arena::{BufferRef, Parcel};

#[derive(Debug)]
pub struct MovingStream<S> {
    socket: S,
    channel: Option<Box<Channel>>,
    unsent: Vec<Parcel>,
    paused: bool,
    essential: bool,
}

impl<S> MovingStream<S> {
    pub(crate) fn map_socket<T>(self, map: impl FnOnce(S) -> T) -> MovingStream<T> {
        let MovingStream { socket, channel, unsent, paused, essential } = self;
        MovingStream { socket: map(socket), channel, unsent, paused, essential }
    }
}

impl<S: Socket> MovingStream<S> {
    pub(crate) fn pack(stream: Stream<S>, secure: &mut SecureStreams) -> MovingStream<S> {
        let Stream { socket, mut channel, queue, paused, essential, .. } = stream;
        if let Some(channel) = &mut channel {
            secure.on_detached(channel);
        }
        let unsent = queue.into_buffers().into_iter().map(BufferRef::into_parcel).collect();
        MovingStream { socket, channel, unsent, paused, essential }
    }

    pub(crate) fn unpack(self, secure: &mut SecureStreams, memory: &mut ReceiveMemory) -> Stream<S> {
        let mut stream = Stream::new(self.socket);
        stream.paused = self.paused;
        stream.set_essential(self.essential);
        stream.channel = self.channel;
        if let Some(channel) = &mut stream.channel {
            secure.on_attached(channel);
            // The socket does not report records that the last core has read.
            stream.readable = true;
        }
        for parcel in self.unsent {
            stream.queue.push(memory.open(parcel));
        }
        // The last core may not have sent everything. Its owner here learns of the progress.
        stream.left_behind = stream.can_send();
        stream
    }
}

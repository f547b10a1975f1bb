//! One connection of the control plane or of a data core: a task that reads frames, and writes those that it is given.

use crate::buffers::BufferPool;
use bytes::{Buf, Bytes};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice, Write};
use std::os::unix::net::UnixStream;
use tier_link::frame::{PREFIX_BYTES, decode_prefix};
use tokio::io::{AsyncReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::sync::mpsc::{Sender, UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::AbortHandle;

/// The system may grant less. On Linux, `net.core.wmem_max` is the limit.
const SEND_BUFFER_BYTES: usize = 4 << 20;
/// Only this much of a payload is copied twice. The rest goes from the socket into its own buffer.
const READ_BUFFER_BYTES: usize = 4 << 10;
const PIECES_PER_WRITE: usize = 64;

pub(crate) struct Frame {
    pub message: Vec<u8>,
    pub payload: Bytes,
}

pub(crate) struct Received {
    pub connection: u64,
    /// An error ends the connection.
    pub frame: io::Result<Frame>,
}

/// Dropping it closes the socket.
pub(crate) struct Connection {
    /// The queue needs no limit, because each side limits its open requests.
    pieces: UnboundedSender<Bytes>,
    task: AbortHandle,
}

impl Connection {
    pub fn start(id: u64, socket: UnixStream, buffers: BufferPool, inbox: Sender<Received>) -> Connection {
        // A smaller buffer only takes more calls.
        let _refused = rustix::net::sockopt::set_socket_send_buffer_size(&socket, SEND_BUFFER_BYTES);
        let (pieces, outbox) = unbounded_channel();
        let task = tokio::spawn(async move {
            if let Err(error) = tokio::try_join!(write(&socket, outbox), read(id, &socket, &buffers, &inbox)) {
                let _process_ends = inbox.send(Received { connection: id, frame: Err(error) }).await;
            }
        });
        Connection { pieces, task: task.abort_handle() }
    }

    pub fn send(&self, head: Vec<u8>, payload: Vec<Bytes>) {
        for piece in [head.into()].into_iter().chain(payload) {
            let _reported_by_task = self.pieces.send(piece);
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn read(id: u64, socket: &UnixStream, buffers: &BufferPool, inbox: &Sender<Received>) -> io::Result<()> {
    // Unlike Tokio's socket, this is not registered for writing. So a read by the peer does not wake this process.
    let socket = pipe::Receiver::from_owned_fd_unchecked(socket.try_clone()?.into())?;
    let mut socket = BufReader::with_capacity(READ_BUFFER_BYTES, socket);
    loop {
        let mut prefix = [0; PREFIX_BYTES];
        socket.read_exact(&mut prefix).await?;
        let lengths = decode_prefix(prefix).map_err(io::Error::other)?;
        let mut message = vec![0; lengths.message];
        socket.read_exact(&mut message).await?;
        let mut payload = buffers.take(lengths.payload);
        socket.read_exact(payload.as_mut()).await?;
        let frame = Ok(Frame { message, payload: payload.freeze() });
        if inbox.send(Received { connection: id, frame }).await.is_err() {
            return Ok(());
        }
    }
}

async fn write(mut socket: &UnixStream, mut outbox: UnboundedReceiver<Bytes>) -> io::Result<()> {
    let mut received = Vec::new();
    let mut unsent = VecDeque::new();
    while outbox.recv_many(&mut received, PIECES_PER_WRITE).await > 0 {
        unsent.extend(received.drain(..));
        while !unsent.is_empty() {
            let slices: Vec<IoSlice<'_>> = unsent.iter().map(|piece: &Bytes| IoSlice::new(piece)).collect();
            match socket.write_vectored(&slices) {
                Ok(written) => advance(&mut unsent, written),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    pipe::Sender::from_owned_fd_unchecked(socket.try_clone()?.into())?.writable().await?;
                }
                Err(error) => return Err(error),
            }
        }
    }
    Ok(())
}

fn advance(unsent: &mut VecDeque<Bytes>, mut written: usize) {
    while let Some(sent) = unsent.pop_front_if(|piece| piece.len() <= written) {
        written -= sent.len();
    }
    if let Some(first) = unsent.front_mut() {
        first.advance(written);
    }
}

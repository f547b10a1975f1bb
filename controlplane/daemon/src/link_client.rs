//! The connection to the data plane's Unix socket. The client connects again when the connection is lost.

use link::{Framer, ToControlPlane, ToDataplane, frame};
use std::io::{self, ErrorKind, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::sync::mpsc::{Receiver, Sender, UnboundedReceiver, UnboundedSender, channel, unbounded_channel};
use tokio::sync::watch;

/// Received messages that the main loop has not handled. At this limit, the client stops reading.
const MESSAGES_MAX: usize = 256;
const READ_BYTES: usize = 64 << 10;
/// The first and the longest pause between attempts to connect. They are short, because clients wait for the node to be
/// ready.
const PAUSE_FIRST: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(20);
/// The pause after the control plane has refused the data plane. It would refuse it again.
const PAUSE_REFUSED: Duration = Duration::from_secs(1);
/// Deadline for sending the queued messages when the control plane closes the connection.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// Bytes that may wait until the data plane reads them. Above this limit, the control plane closes the connection.
const QUEUED_BYTES_MAX: usize = 512 << 20;

#[derive(Debug)]
pub(crate) enum LinkEvent {
    Connected(Writer),
    Message(ToControlPlane),
    Lost,
}

/// The sending end of one connection.
#[derive(Debug)]
pub(crate) struct Writer {
    bytes: UnboundedSender<Vec<u8>>,
    queued: Arc<AtomicUsize>,
    /// Set to true to close the connection. Dropping the sender closes it too.
    close: watch::Sender<bool>,
}

impl Writer {
    /// Queues messages. Returns false if too many bytes wait, and the connection should be closed.
    #[must_use]
    pub fn send(&self, messages: &[ToDataplane]) -> bool {
        let mut bytes = Vec::new();
        for message in messages {
            frame::encode(message, &mut bytes);
        }
        let queued = self.queued.fetch_add(bytes.len(), Ordering::Relaxed) + bytes.len();
        // If the connection is lost, its reader reports that.
        let _result = self.bytes.send(bytes);
        queued <= QUEUED_BYTES_MAX
    }

    /// Closes the connection after the queued messages are sent.
    pub fn close(self) {
        self.close.send_replace(true);
    }
}

/// Starts the client on the current runtime.
pub(crate) fn start(path: PathBuf) -> Receiver<LinkEvent> {
    let (events, inbox) = channel(MESSAGES_MAX);
    tokio::spawn(async move { keep_connected(&path, events).await });
    inbox
}

async fn keep_connected(path: &Path, events: Sender<LinkEvent>) {
    let mut pause = PAUSE_FIRST;
    // At a start, it is usual that the data plane does not listen yet. So only a wait after a lost link is reported.
    let mut must_report = false;
    loop {
        match connect(path).await {
            Ok((reader, writer)) => {
                pause = PAUSE_FIRST;
                must_report = true;
                let Ok(refused) = serve_connection(reader, writer, &events).await else { return };
                if refused {
                    tokio::time::sleep(PAUSE_REFUSED).await;
                }
            }
            Err(error) => {
                if std::mem::take(&mut must_report) {
                    tracing::info!(path = %path.display(), %error, "waiting for the data plane to listen");
                } else if pause == PAUSE_FIRST {
                    tracing::debug!(path = %path.display(), %error, "waiting for the data plane to listen");
                }
                tokio::time::sleep(pause).await;
                pause = (pause + pause / 32).min(PAUSE_MAX);
            }
        }
    }
}

/// Returns the socket twice: for reading, and for writing.
///
/// Tokio registers each socket for writing too, and Linux reports a Unix socket as writable whenever the peer has read
/// a message. So each message to the data plane would wake this process again. `pipe::Receiver` registers for reading
/// only. It works with any stream that does not block, but its check would refuse a socket.
async fn connect(path: &Path) -> io::Result<(pipe::Receiver, UnixStream)> {
    let socket = tokio::net::UnixStream::connect(path).await?.into_std()?;
    Ok((pipe::Receiver::from_owned_fd_unchecked(socket.try_clone()?.into())?, socket))
}

/// The main loop has ended and takes no more events.
struct Ended;

/// Serves a connection until it ends. Returns true if the control plane has closed it.
async fn serve_connection(
    reader: pipe::Receiver,
    writer: UnixStream,
    events: &Sender<LinkEvent>,
) -> Result<bool, Ended> {
    let (bytes, outbox) = unbounded_channel();
    let (close, mut closed) = watch::channel(false);
    let queued = Arc::new(AtomicUsize::new(0));
    let mut writing = tokio::spawn(write(writer, outbox, Arc::clone(&queued)));
    send(events, LinkEvent::Connected(Writer { bytes, queued, close })).await?;
    let refused = tokio::select! {
        outcome = read(reader, events) => { outcome?; false }
        // This is an error if the `Writer` was dropped.
        outcome = closed.wait_for(|closed| *closed) => outcome.is_ok(),
    };
    let reported = send(events, LinkEvent::Lost).await;
    // The deadline frees the queue and the socket if the data plane does not read.
    if !refused || tokio::time::timeout(FLUSH_TIMEOUT, &mut writing).await.is_err() {
        writing.abort();
    }
    reported.map(|()| refused)
}

async fn send(events: &Sender<LinkEvent>, event: LinkEvent) -> Result<(), Ended> {
    events.send(event).await.map_err(|_| Ended)
}

async fn write(socket: UnixStream, mut outbox: UnboundedReceiver<Vec<u8>>, queued: Arc<AtomicUsize>) {
    while let Some(bytes) = outbox.recv().await {
        if let Err(error) = write_all(&socket, &bytes).await {
            if !matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) {
                tracing::warn!(%error, "cannot write to the data plane's socket; connecting again");
            }
            // The reader passes on what has arrived, and then reports the end of the connection.
            let _result = socket.shutdown(Shutdown::Both);
            return;
        }
        queued.fetch_sub(bytes.len(), Ordering::Relaxed);
    }
}

/// The socket is registered for writing only while it is full (see `connect`).
async fn write_all(mut socket: &UnixStream, bytes: &[u8]) -> io::Result<()> {
    let written = match socket.write(bytes) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
        result => result?,
    };
    if written < bytes.len() {
        tokio::net::UnixStream::from_std(socket.try_clone()?)?.write_all(&bytes[written..]).await?;
    }
    Ok(())
}

/// Passes messages to the main loop until the connection ends.
async fn read(mut socket: pipe::Receiver, events: &Sender<LinkEvent>) -> Result<(), Ended> {
    let mut framer = Framer::default();
    let mut buffer = vec![0; READ_BYTES];
    loop {
        match socket.read(&mut buffer).await {
            Ok(0) => return Ok(()),
            Ok(count) => framer.push(&buffer[..count]),
            Err(error) => {
                tracing::warn!(%error, "cannot read from the data plane's socket; connecting again");
                return Ok(());
            }
        }
        loop {
            match framer.poll_message::<ToControlPlane>() {
                Ok(Some(message)) => send(events, LinkEvent::Message(message)).await?,
                Ok(None) => break,
                Err(error) => {
                    tracing::error!(%error, "the data plane sent an invalid message; connecting again");
                    return Ok(());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::os::unix::net::UnixListener;

    const PATIENCE: Duration = Duration::from_secs(20);
    /// These take far more bytes than a socket's buffer has.
    const PARTS: u64 = 100;

    fn part(id: u64) -> ToDataplane {
        ToDataplane::AnswerPart { id, bytes: vec![id as u8; link::PART_BYTES].into() }
    }

    /// A connection with many queued messages that the data plane has not read.
    async fn connection_with_backlog() -> (Receiver<LinkEvent>, Writer, UnixStream) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("link");
        let listener = UnixListener::bind(&path).unwrap();
        let mut events = start(path);
        let Some(LinkEvent::Connected(writer)) = events.recv().await else { panic!("it connects") };
        let (dataplane, _) = listener.accept().unwrap();
        assert!(writer.send(&(0..PARTS).map(part).collect::<Vec<_>>()));
        (events, writer, dataplane)
    }

    async fn is_lost(events: &mut Receiver<LinkEvent>) -> bool {
        let event = tokio::time::timeout(PATIENCE, events.recv()).await.expect("an event");
        matches!(event, Some(LinkEvent::Lost))
    }

    fn runtime() -> tokio::runtime::Runtime {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
    }

    #[test]
    fn messages_that_do_not_fit_into_the_socket_arrive_whole_and_in_order() {
        runtime().block_on(async {
            let (_events, writer, dataplane) = connection_with_backlog().await;
            (PARTS..2 * PARTS).for_each(|id| assert!(writer.send(&[part(id)])));
            let mut expected = Vec::new();
            (0..2 * PARTS).for_each(|id| frame::encode(&part(id), &mut expected));
            dataplane.set_nonblocking(true).unwrap();
            let (mut dataplane, mut read) = (tokio::net::UnixStream::from_std(dataplane).unwrap(), expected.clone());
            read.fill(0);
            tokio::time::timeout(PATIENCE, dataplane.read_exact(&mut read)).await.expect("all bytes").unwrap();
            assert!(read == expected);
        });
    }

    #[test]
    fn a_lost_connection_is_noticed_while_messages_are_queued() {
        runtime().block_on(async {
            let (mut events, writer, dataplane) = connection_with_backlog().await;
            // Now the socket's buffer is full, and the writing task waits.
            tokio::task::yield_now().await;
            drop(dataplane);
            assert!(is_lost(&mut events).await);
            tokio::time::timeout(PATIENCE, writer.bytes.closed()).await.expect("the queue is dropped");
        });
    }

    #[test]
    fn a_closed_connection_ends_although_the_data_plane_does_not_read() {
        runtime().block_on(async {
            let (mut events, writer, mut dataplane) = connection_with_backlog().await;
            let queue = writer.bytes.clone();
            writer.close();
            assert!(is_lost(&mut events).await);
            tokio::time::timeout(PATIENCE, queue.closed()).await.expect("the queue is dropped");
            // The rest of the socket's buffer, and then the end of the stream.
            let mut read = Vec::new();
            dataplane.read_to_end(&mut read).unwrap();
            assert!(read.len() < PARTS as usize * link::PART_BYTES);
        });
    }
}

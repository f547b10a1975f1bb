//! The connection to the tier process. The client connects again when the connection is lost.

use node::TierEvent;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::Duration;
use tier_link::frame::{PREFIX_BYTES, decode_message, decode_prefix, encode_head};
use tier_link::{ControlToTier, ReadStatistics, TierToControl};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{ReadHalf, WriteHalf};
use tokio::sync::mpsc::{Receiver, Sender, UnboundedReceiver, UnboundedSender, channel, unbounded_channel};
use tokio::sync::watch;

/// Received messages that the main loop has not handled. At this limit, the client stops reading.
const MESSAGES_MAX: usize = 256;
const CONNECT_PAUSE: Duration = Duration::from_millis(50);
/// After so many attempts in a row, the log says that the tier process is missing.
const ATTEMPTS_BEFORE_WARNING: u64 = 200;
/// A tier process that reads nothing for this long loses its connection. That bounds the queue of messages.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

enum Incoming {
    Connected(UnboundedSender<Vec<u8>>),
    Message(TierToControl),
    Lost,
}

/// Without tiered storage, it is never started and has no events.
#[derive(Default)]
pub(crate) struct TierClient {
    inbox: Option<Receiver<Incoming>>,
    /// Belongs to the connection that the control plane knows, so no message reaches a later one.
    outbox: Option<UnboundedSender<Vec<u8>>>,
    statistics: watch::Sender<ReadStatistics>,
    /// Why the last probe of the store has failed.
    probed: watch::Sender<Option<String>>,
}

impl TierClient {
    /// Starts the client on the current runtime.
    pub fn start(&mut self, socket: PathBuf) {
        let (events, inbox) = channel(MESSAGES_MAX);
        tokio::spawn(keep_connected(socket, events));
        self.inbox = Some(inbox);
    }

    pub async fn next(&mut self) -> Option<TierEvent> {
        loop {
            match self.inbox.as_mut()?.recv().await? {
                Incoming::Connected(outbox) => {
                    self.outbox = Some(outbox);
                    return Some(TierEvent::Connected);
                }
                Incoming::Message(TierToControl::Statistics(latest)) => _ = self.statistics.send_replace(latest),
                Incoming::Message(TierToControl::Probed(result)) => _ = self.probed.send_replace(result.err()),
                Incoming::Message(message) => return Some(TierEvent::Message(message)),
                Incoming::Lost => {
                    self.outbox = None;
                    return Some(TierEvent::Lost);
                }
            }
        }
    }

    pub fn send(&self, messages: &[ControlToTier]) {
        if let Some(outbox) = self.outbox.as_ref().filter(|_| !messages.is_empty()) {
            let mut bytes = Vec::new();
            messages.iter().for_each(|message| encode_head(message, 0, &mut bytes));
            let _reported_as_lost = outbox.send(bytes);
        }
    }

    /// The receiver changes when the probe has ended. `None` while the tier process is not connected.
    pub fn probe_store(&self) -> Option<watch::Receiver<Option<String>>> {
        self.send(&[ControlToTier::Probe]);
        self.outbox.is_some().then(|| self.probed.subscribe())
    }

    /// The receiver has the last statistics, and changes when the new ones come.
    pub fn ask_for_statistics(&self) -> watch::Receiver<ReadStatistics> {
        self.send(&[ControlToTier::ReadStatistics]);
        self.statistics.subscribe()
    }
}

/// Ends with the runtime.
async fn keep_connected(path: PathBuf, events: Sender<Incoming>) {
    let mut attempts = 0;
    loop {
        attempts += 1;
        match UnixStream::connect(&path).await {
            Ok(socket) => {
                attempts = 0;
                serve_connection(socket, &events).await;
            }
            Err(error) if attempts == ATTEMPTS_BEFORE_WARNING => {
                tracing::warn!(path = %path.display(), %error, "no segment is copied until `pollux tier-process` runs");
            }
            Err(_) => {}
        }
        tokio::time::sleep(CONNECT_PAUSE).await;
    }
}

async fn serve_connection(mut socket: UnixStream, events: &Sender<Incoming>) {
    let (outbox, queued) = unbounded_channel();
    let _loop_has_ended = events.send(Incoming::Connected(outbox)).await;
    let (reader, writer) = socket.split();
    if let Err(error) = tokio::try_join!(read(reader, events), write(writer, queued))
        && !matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe | ErrorKind::ConnectionReset)
    {
        tracing::warn!(%error, "the connection to the tier process has failed; connecting again");
    }
    let _loop_has_ended = events.send(Incoming::Lost).await;
}

async fn read(socket: ReadHalf<'_>, events: &Sender<Incoming>) -> io::Result<()> {
    let mut socket = BufReader::new(socket);
    let mut prefix = [0; PREFIX_BYTES];
    loop {
        socket.read_exact(&mut prefix).await?;
        let lengths = decode_prefix(prefix).map_err(io::Error::other)?;
        // These messages have no payload, so the decoder refuses one.
        let mut body = vec![0; lengths.message + lengths.payload];
        socket.read_exact(&mut body).await?;
        if events.send(Incoming::Message(decode_message(&body).map_err(io::Error::other)?)).await.is_err() {
            return Ok(());
        }
    }
}

async fn write(mut socket: WriteHalf<'_>, mut queued: UnboundedReceiver<Vec<u8>>) -> io::Result<()> {
    while let Some(bytes) = queued.recv().await {
        tokio::time::timeout(WRITE_TIMEOUT, socket.write_all(&bytes)).await??;
    }
    Ok(())
}

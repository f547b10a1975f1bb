//! What the task of a connection exchanges with the main loop.

use super::listener::Listener;
use base::{Monotonic, Now, WallMillis};
use bytes::Bytes;
use node::{NetworkEvent, SocketId};
use sasl::{Credential, CredentialQuery};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock};
use std::time::{Instant, SystemTime, UNIX_EPOCH};
use tokio::net::TcpStream;
use tokio::sync::mpsc::{Sender, UnboundedReceiver};
use tokio::sync::oneshot;

pub(super) enum Notice {
    Accepted {
        stream: TcpStream,
        listener: Arc<Listener>,
        peer: IpAddr,
    },
    LookUp(CredentialQuery, oneshot::Sender<Option<Credential>>),
    /// TLS or SASL has failed on a listener.
    Refused {
        listener: Arc<Listener>,
        peer: IpAddr,
        reason: String,
    },
    /// A dialed socket tries this address now.
    Dialing(SocketId, DialedAddress),
    Event(NetworkEvent),
}

/// One address of a name.
pub(super) struct DialedAddress {
    pub host: String,
    pub address: SocketAddr,
}

/// Each call fails if the main loop has closed the connection, or has ended.
pub(super) struct SocketTask {
    pub socket: SocketId,
    pub outgoing: UnboundedReceiver<Bytes>,
    pub sender: Sender<Notice>,
}

impl SocketTask {
    pub async fn notify(&self, notice: Notice) -> io::Result<()> {
        self.sender.send(notice).await.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    pub async fn deliver(&self, frame: Bytes) -> io::Result<()> {
        self.notify(Notice::Event(NetworkEvent::Frame { socket: self.socket, frame })).await
    }

    pub async fn next_to_send(&mut self) -> io::Result<Bytes> {
        Ok(self.outgoing.recv().await.ok_or(io::ErrorKind::BrokenPipe)?)
    }

    pub async fn look_up(&self, query: CredentialQuery) -> io::Result<Option<Credential>> {
        let (answer, found) = oneshot::channel();
        self.notify(Notice::LookUp(query, answer)).await?;
        found.await.map_err(io::Error::other)
    }
}

/// Unlike the clock of the main loop, this one counts pauses of the process, because a credential expires during them.
pub(super) fn now() -> Now {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Now { monotonic: Monotonic::ZERO + START.elapsed(), wall: WallMillis(since_epoch.as_millis() as i64) }
}

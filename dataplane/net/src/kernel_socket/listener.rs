//! A listening socket: TCP or Unix. After a failed accept it waits, so that the loop does not spin.

use crate::host::Accepted;
use base::{Monotonic, Now};
use socket2::{Domain, Protocol, Socket, Type};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Pause after a failed accept. The client stays in the system's queue, and an immediate attempt would fail again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// One call skips at most this many clients that have gone while they waited.
const GONE_CLIENTS_MAX: usize = 64;

/// Options for new sockets. `None` keeps the system's default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SocketOptions {
    /// Clients that may wait to be accepted.
    pub backlog: i32,
    pub send_buffer: Option<usize>,
    pub receive_buffer: Option<usize>,
}

impl Default for SocketOptions {
    fn default() -> SocketOptions {
        SocketOptions { backlog: 1024, send_buffer: None, receive_buffer: None }
    }
}

/// A listening socket from which several cores accept. It closes when the last of them has ended.
#[derive(Clone, Debug)]
pub struct SharedListener(Arc<Socket>);

/// What one core knows of a listening socket.
pub(crate) struct Listener {
    socket: Arc<Socket>,
    /// The path of a Unix socket. The listener deletes the path when it ends.
    path: Option<PathBuf>,
    /// Clients may be waiting in the system's queue.
    ready: bool,
    paused: bool,
    retry_at: Option<Monotonic>,
    last_accept: Monotonic,
}

impl Listener {
    pub(crate) fn bind(address: SocketAddr, options: &SocketOptions) -> io::Result<(Listener, SocketAddr)> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        // Without this, a restart would have to wait for TIME_WAIT of old connections.
        socket.set_reuse_address(true)?;
        if address.is_ipv6() {
            // Like Kafka on the JVM: the wildcard address accepts IPv4 clients, too.
            socket.set_only_v6(false)?;
        }
        // Accepted sockets inherit these options. TCP derives its window scale from the size of the receive buffer.
        socket.set_tcp_nodelay(true)?;
        socket.set_keepalive(true)?;
        options.send_buffer.map_or(Ok(()), |bytes| socket.set_send_buffer_size(bytes))?;
        options.receive_buffer.map_or(Ok(()), |bytes| socket.set_recv_buffer_size(bytes))?;
        socket.bind(&address.into())?;
        socket.listen(options.backlog)?;
        let address = socket.local_addr()?.as_socket().expect("the socket has an IP address");
        Ok((Listener::new(socket, None)?, address))
    }

    pub(crate) fn bind_local(path: &Path) -> io::Result<Listener> {
        let listener = match UnixListener::bind(path) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && is_abandoned(path) => {
                std::fs::remove_file(path)?;
                UnixListener::bind(path)
            }
            result => result,
        };
        let listener = Listener::new(listener?.into(), Some(path.to_owned()))?;
        // Only this user may connect: the node trusts every process that does.
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
        Ok(listener)
    }

    fn new(socket: Socket, path: Option<PathBuf>) -> io::Result<Listener> {
        socket.set_nonblocking(true)?;
        let mut listener = Listener::join(SharedListener(Arc::new(socket)));
        listener.path = path;
        Ok(listener)
    }

    pub(crate) fn join(SharedListener(socket): SharedListener) -> Listener {
        Listener { socket, path: None, ready: false, paused: false, retry_at: None, last_accept: Monotonic::ZERO }
    }

    pub(crate) fn share(&self) -> SharedListener {
        SharedListener(Arc::clone(&self.socket))
    }

    pub(crate) fn descriptor(&self) -> RawFd {
        self.socket.as_raw_fd()
    }

    /// The system said that a client waits.
    pub(crate) fn set_ready(&mut self) {
        self.ready = true;
    }

    /// Whether clients may be waiting, also while the listener is paused.
    pub(crate) fn is_ready(&self) -> bool {
        self.ready
    }

    pub(crate) fn set_paused(&mut self, paused: bool) {
        self.paused = paused;
    }

    /// The next client, with its address if it has one. None if no client waits, or the listener is paused.
    pub(crate) fn accept(&mut self, now: Now) -> Option<Accepted<OwnedFd>> {
        self.last_accept = now.monotonic;
        if self.retry_at.is_some_and(|at| at > now.monotonic) || self.paused || !self.ready {
            return None;
        }
        self.retry_at = None;
        for _ in 0..GONE_CLIENTS_MAX {
            let accepted = self.socket.accept().and_then(|(socket, peer)| {
                socket.set_nonblocking(true)?;
                Ok((socket.into(), peer.as_socket().map(unmapped)))
            });
            match accepted.as_ref().map_err(io::Error::kind) {
                Ok(_) => {}
                Err(ErrorKind::WouldBlock) => {
                    self.ready = false;
                    return None;
                }
                Err(ErrorKind::ConnectionAborted | ErrorKind::Interrupted) => continue,
                Err(_) => self.retry_at = Some(now.monotonic + RETRY_PAUSE),
            }
            return Some(accepted);
        }
        None
    }

    /// When to call `accept` though no new client has been reported.
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        (self.ready && !self.paused).then(|| self.retry_at.unwrap_or(self.last_accept))
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Some(path) = &self.path {
            // Somebody may have deleted the path.
            let _ = std::fs::remove_file(path);
        }
    }
}

/// A socket for both families reports a client of IPv4 as `::ffff:a.b.c.d`.
fn unmapped(mut peer: SocketAddr) -> SocketAddr {
    peer.set_ip(peer.ip().to_canonical());
    peer
}

/// Whether the path is a Unix socket on which no process listens.
fn is_abandoned(path: &Path) -> bool {
    let is_socket = std::fs::symlink_metadata(path).is_ok_and(|metadata| metadata.file_type().is_socket());
    is_socket && UnixStream::connect(path).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

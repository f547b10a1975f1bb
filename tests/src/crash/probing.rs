//! Connections that notice soon that their node has died.
//!
//! When a process dies, the kernel resets its connections, but nobody resets those on a port. A client that waits for
//! an answer sends nothing, so the next process cannot reset it either. It would wait for its whole deadline in every
//! round. Keep-alive probes get the reset earlier.

use perf::client::{CallError, Connection};
use rustix::net::sockopt;
use std::net::SocketAddr;
use std::time::Duration;

/// The shortest time that Linux accepts.
const BETWEEN_PROBES: Duration = Duration::from_secs(1);
/// The most that Linux accepts. A slow restart must not end the connection, because the reset is what is tested.
const PROBES_MAX: u32 = 127;

pub(super) fn connect(address: SocketAddr, patience: Duration) -> Result<Connection, CallError> {
    let connection = Connection::open(address, patience)?;
    let stream = connection.stream();
    sockopt::set_tcp_keepidle(stream, BETWEEN_PROBES)
        .and_then(|()| sockopt::set_tcp_keepintvl(stream, BETWEEN_PROBES))
        .and_then(|()| sockopt::set_tcp_keepcnt(stream, PROBES_MAX))
        .and_then(|()| sockopt::set_socket_keepalive(stream, true))
        .map_err(std::io::Error::from)?;
    Ok(connection)
}

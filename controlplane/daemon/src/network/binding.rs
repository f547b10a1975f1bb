//! Opens the socket of a controller listener.

use crate::error::DaemonError;
use settings::{BindAddresses, HostAndPort, Listener};
use std::io;
use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpSocket};

/// Connections that may wait in the kernel.
const BACKLOG: u32 = 1024;

/// Looks the host up, so only the start of the process calls this.
pub(super) fn bind(listener: &Listener) -> Result<TcpListener, DaemonError> {
    let failed = |error| {
        let address = HostAndPort { host: listener.host.clone(), port: listener.port }.to_string();
        DaemonError::ControllerListener { address, error }
    };
    let socket = BindAddresses::of(listener).map_err(failed)?.bind(listen).map_err(|(_, error)| failed(error))?;
    let address = BindAddresses::describe(listener, socket.local_addr().map_err(failed)?);
    tracing::info!(address, "the controller listens");
    Ok(socket)
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv6() { TcpSocket::new_v6()? } else { TcpSocket::new_v4()? };
    if address.is_ipv6() {
        // The default depends on a setting of the host.
        rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

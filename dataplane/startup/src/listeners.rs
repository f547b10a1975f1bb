//! The listeners for clients at the start of the data plane. Core 0 binds their sockets, and all cores accept from
//! them.

use crate::options::{DataplaneError, system};
use crate::shared::Shared;
use base::ListenerId;
use link::BoundListener;
use net::Streams;
use net::kernel_socket::{KernelStreams, SharedListener};
use settings::{BindAddresses, Listener};
use std::io;
use std::net::SocketAddr;

/// The sockets that core 0 has bound, for another core.
#[derive(Clone, Debug)]
pub(crate) struct ListeningSockets(Vec<(ListenerId, SharedListener)>);

impl ListeningSockets {
    pub(crate) fn of(shared: &Shared, net: &mut KernelStreams) -> ListeningSockets {
        let sockets = shared.options.client_listeners().filter_map(|(id, _)| Some((id, net.share_listener(id)?)));
        ListeningSockets(sockets.collect())
    }

    /// Lets a core accept from all of them.
    pub(crate) fn join(self, net: &mut KernelStreams) -> Result<(), DataplaneError> {
        let joined = self.0.into_iter().try_for_each(|(id, socket)| net.join_listener(id, socket));
        joined.map_err(system("watch a listening socket on every core"))
    }
}

/// Binds the listeners on core 0. Returns them as clients reach them.
pub(crate) fn bind_listeners(shared: &Shared, net: &mut KernelStreams) -> Result<Vec<BoundListener>, DataplaneError> {
    let mut bound = Vec::new();
    let mut shown = Vec::new();
    for (id, listener) in shared.options.client_listeners() {
        let addresses = bind(net, id, listener)?;
        shown.extend(addresses.iter().map(|address| BindAddresses::describe(listener, *address)));
        bound.push(as_advertised(shared, id, listener, addresses[0]));
    }
    tracing::info!(addresses = shown.join(","), "listening");
    Ok(bound)
}

/// Returns the addresses of the listener, at least one.
fn bind(net: &mut KernelStreams, id: ListenerId, listener: &Listener) -> Result<Vec<SocketAddr>, DataplaneError> {
    // Each core listens on its own queue of a port.
    if let Some(on_port) = &listener.on_port {
        return Ok(on_port.addresses.clone());
    }
    Ok(vec![bind_with(listener, |address| net.listen(id, address))?])
}

fn as_advertised(shared: &Shared, id: ListenerId, listener: &Listener, address: SocketAddr) -> BoundListener {
    let name = listener.name.clone();
    let advertised = shared.options.config.advertised.iter().find(|advertised| advertised.name == name);
    let (host, port) = advertised.map_or((listener.host.as_str(), 0), |to| (to.host.as_str(), to.port));
    // The name of the host leads to the kernel's addresses, and not to those of a port.
    let host_name = || match listener.on_port {
        Some(_) => address.ip().to_string(),
        None => rustix::system::uname().nodename().to_string_lossy().into_owned(),
    };
    BoundListener {
        id,
        name,
        advertised_host: if host.is_empty() { host_name() } else { host.to_owned() },
        advertised_port: if port == 0 { address.port() } else { port },
        security_protocol: shared.options.config.broker.security_protocol(&listener.name).id(),
    }
}

/// Resolves the host of a listener, and lets `bind` make its socket.
pub(crate) fn bind_with<T>(
    listener: &Listener,
    bind: impl FnMut(SocketAddr) -> io::Result<T>,
) -> Result<T, DataplaneError> {
    let addresses = BindAddresses::of(listener).map_err(|error| DataplaneError::Resolve {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
        error,
    })?;
    addresses.bind(bind).map_err(|(address, error)| DataplaneError::Listen {
        name: listener.name.clone(),
        address,
        error,
    })
}

//! The listeners for clients at the start of the data plane. Core 0 binds their sockets, and all cores accept from
//! them.

use crate::startup::open::Shared;
use crate::startup::options::{DataplaneError, system};
use base::ListenerId;
use link::BoundListener;
use net::Streams;
use net::kernel_socket::{KernelStreams, SharedListener};
use std::net::{SocketAddr, ToSocketAddrs};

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
    shared.options.client_listeners().map(|(id, listener)| bind(shared, net, id, listener)).collect()
}

fn bind(
    shared: &Shared,
    net: &mut KernelStreams,
    id: ListenerId,
    listener: &settings::Listener,
) -> Result<BoundListener, DataplaneError> {
    let name = listener.name.clone();
    let address = match &listener.on_port {
        // Each core listens on its own queue of the port.
        Some(on_port) => {
            let port = &shared.options.config.ports[on_port.port_index].name;
            on_port.addresses.iter().for_each(|address| tracing::info!(listener = name, port, %address, "listening"));
            on_port.addresses[0]
        }
        None => {
            let address = resolve(listener)?;
            let failed = |error| DataplaneError::Listen { name: name.clone(), address, error };
            let address = net.listen(id, address).map_err(failed)?;
            tracing::info!(listener = name, %address, "listening");
            address
        }
    };
    let advertised = shared.options.config.advertised.iter().find(|advertised| advertised.name == name);
    let (host, port) = advertised.map_or((listener.host.as_str(), 0), |to| (to.host.as_str(), to.port));
    // The name of the host leads to the kernel's addresses, and not to those of a port.
    let host_name = || match listener.on_port {
        Some(_) => address.ip().to_string(),
        None => rustix::system::uname().nodename().to_string_lossy().into_owned(),
    };
    Ok(BoundListener {
        id,
        name,
        advertised_host: if host.is_empty() { host_name() } else { host.to_owned() },
        advertised_port: if port == 0 { address.port() } else { port },
        security_protocol: 0,
    })
}

fn resolve(listener: &settings::Listener) -> Result<SocketAddr, DataplaneError> {
    let host = if listener.host.is_empty() { "0.0.0.0" } else { listener.host.as_str() };
    let failed = |error| DataplaneError::Resolve {
        name: listener.name.clone(),
        host: host.to_owned(),
        port: listener.port,
        error,
    };
    let mut addresses = (host, listener.port).to_socket_addrs().map_err(failed)?;
    addresses.next().ok_or_else(|| failed(std::io::ErrorKind::AddrNotAvailable.into()))
}

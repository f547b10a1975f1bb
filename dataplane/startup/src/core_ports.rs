//! Each core adds its queues of the open ports to its network.

use crate::options::{DataplaneError, DataplaneOptions, system};
use crate::shared::Shared;
use arena::Arena;
use base::{CoreId, FileError};
use data_core::{PortMonitor, clock};
use inspect::{CaptureHook, ConnectionLister, InspectionServer, InspectionSocket};
use names::tunnel::TUNNEL_SOCKET;
use net::Streams;
use net::kernel_socket::{KernelStreams, Lookout, Poller};
use port::{OpenPorts, PortFacts, PortSeed};
use settings::PortSettings;
use tcp::{PeerOptions, PortTransfers, StackOptions};

/// The largest buffers of a connection if the settings leave them to the system. Linux lets its buffers grow as far.
const RECEIVE_BUFFER_DEFAULT: usize = 6 << 20;
const SEND_BUFFER_DEFAULT: usize = 4 << 20;
/// A smaller setting counts as this, about as in Linux.
const RECEIVE_BUFFER_MIN: usize = 4 << 10;

/// One core's queue of each port, on its way to the thread of that core.
pub(crate) struct CorePorts {
    queues: Vec<(PortSeed, CaptureHook)>,
    lister: ConnectionLister,
    /// Those of the port with the inter-broker listener.
    transfers: PortTransfers,
}

/// A loop with ports never sleeps, so it needs a lookout for its kernel sockets.
pub(crate) fn start_lookout(shared: &Shared, pollers: &mut [Poller]) -> Result<Option<Lookout>, DataplaneError> {
    if shared.options.config.ports.is_empty() {
        return Ok(None);
    }
    let plan = shared.plan.clone();
    let place = move || {
        if let Err(error) = plan.place(None) {
            tracing::warn!(%error, "cannot move the thread that watches kernel sockets off the CPU of a data core");
        }
    };
    Poller::start_lookout(pollers, place).map(Some).map_err(system("start the thread that watches kernel sockets"))
}

/// Returns the ports of each core. If there are any, also starts to serve `pollux connections` and `pollux capture`.
pub(crate) fn share_out(
    shared: &Shared,
    ports: OpenPorts,
) -> Result<(Vec<CorePorts>, Option<InspectionSocket>), DataplaneError> {
    let DataplaneOptions { config, inspection: path, .. } = &shared.options;
    let mut server =
        InspectionServer::new(config.ports.iter().map(|port| port.name.clone()).collect(), clock::monotonic);
    let transfers = PortTransfers::default();
    let of_core = |seeds: Vec<PortSeed>| {
        let (lister, hooks) = server.add_core();
        CorePorts { queues: seeds.into_iter().zip(hooks).collect(), lister, transfers: transfers.clone() }
    };
    let cores = ports.into_seeds().into_iter().map(of_core).collect();
    if config.ports.is_empty() {
        return Ok((cores, None));
    }
    let plan = shared.plan.clone();
    let place = move || {
        if let Err(error) = plan.place(None) {
            tracing::warn!(%error, "cannot move the thread for `pollux capture` off the CPU of a data core");
        }
    };
    let socket = server.start(path, place).map_err(FileError::on("listening on", path))?;
    // The tools find a socket in the data directory by themselves.
    if !path.starts_with(&config.data.directory) {
        tracing::info!(socket = %path.display(), "`pollux connections` and `pollux capture` need this --socket");
    }
    Ok((cores, Some(socket)))
}

impl CorePorts {
    /// Keeps the cards from reading the only oversized buffer of the log's new arena in place.
    pub(crate) fn withhold_reserve(&self, arena: &Arena) {
        self.queues.iter().for_each(|(seed, _)| seed.withhold_reserve(arena));
    }

    /// Waits for the bonds that still negotiate with their switch.
    pub(crate) fn await_agreements(&self) {
        self.queues.iter().for_each(|(seed, _)| seed.await_agreement());
    }

    /// Adds the queues to the core's network, and listens on them. Runs on the core's pinned thread. `receive_memory`
    /// is the size of its arena. Returns `None` on a node without ports.
    pub(crate) fn start(
        self,
        shared: &Shared,
        core: CoreId,
        net: &mut KernelStreams,
        receive_memory: usize,
    ) -> Result<Option<PortMonitor>, DataplaneError> {
        let mut ports = Vec::new();
        for ((seed, hook), settings) in self.queues.into_iter().zip(&shared.options.config.ports) {
            let port = hook.around(seed.start()?);
            let options = stack_options(shared, core, settings, port.facts(), receive_memory)?;
            let id = net.add_port(clock::now(), port, options);
            let path = shared.options.ledgers.join(format!("connections-{}-{core}", ports.len()));
            if let Err(error) = net.ports().keep_ledger(id, &path) {
                tracing::warn!(path = %path.display(), %error, "cannot note the connections of a port; if this process dies, clients that wait for a response learn of it only by their timeout");
            }
            ports.push(id);
        }
        for (id, listener) in shared.options.client_listeners() {
            let Some(on_port) = &listener.on_port else { continue };
            for &address in &on_port.addresses {
                let failed = |error| DataplaneError::Listen { name: listener.name.clone(), address, error };
                net.listen_on_port(id, ports[on_port.port_index], address).map_err(failed)?;
            }
        }
        if let Some(index) = shared.options.config.inter_broker_port() {
            net.ports().reach_brokers_through(ports[index], peer_options(shared, self.transfers));
            if core == CoreId(0) {
                listen_for_tunnels(shared, net)?;
            }
        }
        let names = shared.options.config.ports.iter().map(|port| port.name.clone()).collect();
        Ok((!ports.is_empty()).then(|| PortMonitor::new(core, names, self.lister)))
    }
}

fn listen_for_tunnels(shared: &Shared, net: &mut KernelStreams) -> Result<(), DataplaneError> {
    let name = shared.options.config.broker.cluster().inter_broker_listener;
    let found = shared.options.client_listeners().find(|(_, listener)| listener.name == name);
    let (listener, _) = found.expect("the inter-broker listener is on a port");
    let path = shared.options.link.with_file_name(TUNNEL_SOCKET);
    Ok(net.listen_for_tunnels(&path, listener).map_err(FileError::on("listening on", &path))?)
}

/// Kafka's default buffers allow 128 KiB in flight, which is 10 Gbit/s at a round trip of 100 us. So only a size that the
/// operator has set limits a connection between brokers.
fn peer_options(shared: &Shared, transfers: PortTransfers) -> PeerOptions {
    let broker = &shared.options.config.broker;
    let doubled = |name: &str, bytes: i32| {
        usize::try_from(bytes)
            .ok()
            .filter(|bytes| *bytes > 0 && broker.file().contains_key(name))
            .map(|bytes| 2 * bytes)
    };
    let receive = doubled("replica.socket.receive.buffer.bytes", broker.typed().replica_socket_receive_buffer_bytes);
    let send = doubled("socket.send.buffer.bytes", broker.typed().socket_send_buffer_bytes);
    PeerOptions {
        receive_buffer: receive.map_or(RECEIVE_BUFFER_DEFAULT, |bytes| bytes.max(RECEIVE_BUFFER_MIN)),
        send_buffer: send.unwrap_or(SEND_BUFFER_DEFAULT),
        transfers,
    }
}

fn stack_options(
    shared: &Shared,
    core: CoreId,
    settings: &PortSettings,
    PortFacts { mac, mtu, offloads }: PortFacts,
    receive_memory: usize,
) -> Result<StackOptions, DataplaneError> {
    let (config, sockets) = (&shared.options.config, shared.socket_options());
    let mut secret = [0; 16];
    getrandom::fill(&mut secret).map_err(|error| system("get random numbers")(error.into()))?;
    Ok(StackOptions {
        mac,
        mtu,
        offloads,
        vlan: settings.vlan,
        addresses: settings.addresses.clone(),
        gateways: settings.gateways.clone(),
        allowed: settings.allow.clone(),
        speaks_for_port: core == CoreId(0),
        secret,
        congestion_control: settings.congestion_control,
        backlog: sockets.backlog as usize,
        // Linux doubles these sizes too (socket(7)), so a setting means about the same for both kinds of listener.
        receive_buffer: sockets
            .receive_buffer
            .map_or(RECEIVE_BUFFER_DEFAULT, |bytes| RECEIVE_BUFFER_MIN.max(2 * bytes)),
        send_buffer: sockets.send_buffer.map_or(SEND_BUFFER_DEFAULT, |bytes| 2 * bytes),
        // The sessions may keep half of the receive memory, and the requests of a turn need some, too.
        receive_budget: receive_memory / 4 / config.ports.len(),
        send_budget: shared.share(config.network.unacknowledged_budget) / config.ports.len(),
    })
}

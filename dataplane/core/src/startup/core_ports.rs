//! Each core adds its queues of the open ports to its network.

use crate::clients::port_monitor::PortMonitor;
use crate::driver::clock;
use crate::startup::open::Shared;
use crate::startup::options::{DataplaneError, DataplaneOptions, system};
use base::{CoreId, FileError};
use inspect::{CaptureHook, ConnectionLister, InspectionServer, InspectionSocket};
use net::Streams;
use net::kernel_socket::KernelStreams;
use port::{OpenPorts, PortFacts, PortSeed};
use settings::PortSettings;
use tcp::StackOptions;

/// The largest buffers of a connection if the settings leave them to the system. Linux lets its buffers grow as far.
const RECEIVE_BUFFER_DEFAULT: usize = 6 << 20;
const SEND_BUFFER_DEFAULT: usize = 4 << 20;
/// A smaller setting counts as this, about as in Linux.
const RECEIVE_BUFFER_MIN: usize = 4 << 10;

/// One core's queue of each port, on its way to the thread of that core.
pub(crate) struct CorePorts {
    queues: Vec<(PortSeed, CaptureHook)>,
    lister: ConnectionLister,
}

/// Returns the ports of each core. If there are any, also starts to serve `pollux connections` and `pollux capture`.
pub(crate) fn share_out(
    shared: &Shared,
    ports: OpenPorts,
) -> Result<(Vec<CorePorts>, Option<InspectionSocket>), DataplaneError> {
    let DataplaneOptions { config, inspection: path, .. } = &shared.options;
    let mut server =
        InspectionServer::new(config.ports.iter().map(|port| port.name.clone()).collect(), clock::monotonic);
    let of_core = |seeds: Vec<PortSeed>| {
        let (lister, hooks) = server.add_core();
        CorePorts { queues: seeds.into_iter().zip(hooks).collect(), lister }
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
        let names = shared.options.config.ports.iter().map(|port| port.name.clone()).collect();
        Ok((!ports.is_empty()).then(|| PortMonitor::new(core, names, self.lister)))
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

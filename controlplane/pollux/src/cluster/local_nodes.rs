//! The nodes of `pollux start --nodes`: their addresses, their settings and their directories.

use super::marks::{other_count, store_count, stored_count};
use super::membership::NewMember;
use crate::cli::NodeArgs;
use crate::directories::{controlplane_path, local_cluster_path, local_node_path, write_durably};
use crate::host_paths::contents;
use crate::processes::format_member_metadata;
use crate::security::listeners::has_secured_listener;
use crate::start_error::{StartError, system};
use crate::tier_store::create_store_directory;
use settings::{AuditLog, BrokerSettings, Cores, HostAndPort, NodeConfig, PathContents};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use tokio::net::TcpSocket;

const INTER_BROKER_LISTENER: &str = "inter.broker.listener.name";
/// In the directory of the cluster. The controllers keep their ports, because with kraft.version 1 the metadata log has them.
const PORTS_FILE: &str = "controller-ports";

/// Each node gets its own value of these settings, derived from the user's.
const DERIVED: [&str; 11] = [
    "id",
    "node.id",
    "directory",
    "data.directory",
    "listen",
    "network.listen",
    "listeners",
    "metrics",
    "node.metrics",
    "audit_log",
    "node.audit_log",
];

pub struct LocalNodes {
    /// The arguments of the nodes, whose ids count from 1.
    pub nodes: Vec<NodeArgs>,
    /// These sockets are bound and do not listen. Linux lets a controller listen on such a port, and gives it to no
    /// other program that asks for a free one.
    _controller_ports: Vec<TcpSocket>,
    controllers: Vec<SocketAddr>,
}

impl LocalNodes {
    /// `config` is what `args` would give a lone node.
    pub fn plan(args: &NodeArgs, config: &NodeConfig, count: u16) -> Result<LocalNodes, StartError> {
        ensure_shareable(config)?;
        let mut sockets = Vec::new();
        let mut voters = Vec::new();
        let mut controllers = Vec::new();
        let stored = std::fs::read_to_string(config.data.directory.join(PORTS_FILE)).unwrap_or_default();
        let mut last_ports = stored.lines().filter(|_| !args.ephemeral).filter_map(|line| line.parse().ok());
        for id in 1..=count {
            let reserved = reserve_port(last_ports.next().unwrap_or(0)).or_else(|_| reserve_port(0));
            let (socket, address) = reserved.map_err(system("a port for a controller"))?;
            sockets.push(socket);
            voters.push(format!("{id}@{address}"));
            controllers.push(address);
        }
        if !cfg!(target_os = "linux") {
            sockets.clear();
        }
        let mut shared = NodeArgs { config: args.config_file(), ..args.clone() };
        shared.set.retain(|set| set.split_once('=').is_none_or(|(key, _)| !DERIVED.contains(&key.trim())));
        shared.set.push(format!("controller.quorum.voters={}", voters.join(",")));
        if config.node.cores == Cores::Auto {
            let cpus = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
            shared.set.retain(|set| !set.trim_start_matches("node.").starts_with("cores"));
            shared.set.push(format!("cores={}", ((cpus - 1) / usize::from(count)).max(1)));
        }
        let is_set = |name: &str| config.broker.file().contains_key(name);
        if has_secured_listener(config) && !is_set(INTER_BROKER_LISTENER) && !is_set("security.inter.broker.protocol") {
            shared.set.push(format!("{INTER_BROKER_LISTENER}={}", config.advertised[0].name));
        }
        let given = node_args(&shared, config, 0, &controllers)?.config()?.broker;
        ensure_voters_are_super_users(&given)?;
        let missing = defaults(count).into_iter().filter(|(name, _)| !given.file().contains_key(*name));
        shared.set.extend(missing.map(|(name, value)| format!("{name}={value}")));
        let nodes =
            (0..count).map(|index| node_args(&shared, config, index, &controllers)).collect::<Result<_, _>>()?;
        config.tier.iter().try_for_each(create_store_directory)?;
        Ok(LocalNodes { nodes, _controller_ports: sockets, controllers })
    }

    /// The nodes also start on a full file system, so a failure is only logged.
    pub fn remember_ports(&self, data: &Path) {
        let path = data.join(PORTS_FILE);
        let ports: String = self.controllers.iter().map(|address| format!("{}\n", address.port())).collect();
        if !std::fs::read_to_string(&path).is_ok_and(|stored| stored == ports)
            && let Err(error) = write_durably(&path, &ports)
        {
            tracing::warn!(%error, "the controllers may get other ports at the next start");
        }
    }

    /// Formats all voters before the first one runs, and never again. `data` holds the directories of the nodes.
    pub fn found_once(&self, data: &Path, mut cluster_id: String) -> Result<(), StartError> {
        let count = self.nodes.len().to_string();
        if let Some(stored) = stored_count(data)? {
            return if stored == count { Ok(()) } else { Err(other_count(data, &stored)) };
        }
        if matches!(
            contents(data),
            PathContents::PolluxData | PathContents::LoneNodeData | PathContents::JoinedNodeData
        ) {
            return Err(other_count(data, "1"));
        }
        let mut new = Vec::new();
        for node in &self.nodes {
            let config = node.config()?;
            let metadata = controlplane_path(&config.data.directory);
            if daemon::has_run(&metadata) {
                return Err(StartError::Invalid(format!(
                    "{} is missing, but the nodes have run before; write their number into that file",
                    local_cluster_path(data).display()
                )));
            }
            // An earlier start may have ended half way.
            match daemon::formatted_ids(&metadata)? {
                Some((found, _)) => cluster_id = found,
                None => new.push(config),
            }
        }
        let users = &self.nodes[0].add_scram;
        new.iter().try_for_each(|config| format_member_metadata(config, NewMember::of_cluster(&cluster_id)?, users))?;
        store_count(data, &count)
    }
}

/// Refuses settings that can hold for only one of the nodes.
fn ensure_shareable(config: &NodeConfig) -> Result<(), StartError> {
    let cluster = config.broker.cluster();
    let conflicts = [
        (cluster.has_peers, "quorum settings that name other nodes"),
        (!cluster.is_broker || config.broker.list("process.roles").len() == 1, "a single role in process.roles"),
        (config.node.id != 1, "a node id, because it numbers the nodes from 1"),
        (!config.data.devices.is_empty(), "data.device"),
        (!config.ports.is_empty(), "a [[port]]"),
        (config.advertised.len() > 1, "several listeners for clients"),
        (!config.broker.list("advertised.listeners").is_empty(), "advertised.listeners"),
    ];
    match conflicts.into_iter().find(|(holds, _)| *holds) {
        Some((_, what)) => Err(StartError::Invalid(format!(
            "--nodes does not work with {what}; remove that, or start each node with its own configuration"
        ))),
        None => Ok(()),
    }
}

/// A controller serves only super users until its quorum has a leader. Other voters would wait for ever.
fn ensure_voters_are_super_users(settings: &BrokerSettings) -> Result<(), StartError> {
    const ANONYMOUS: &str = "User:ANONYMOUS";
    let Some(authorizer) = settings.authorizer() else { return Ok(()) };
    let listener = settings.cluster().controller_listener_name;
    let security = settings.security_properties(&listener);
    let asks_for_certificates = security.protocol().has_tls() && security.text("ssl.client.auth") == Some("requested");
    let has_logins = security.requires_authentication() || asks_for_certificates;
    let advice = if has_logins && authorizer.super_users.is_empty() {
        format!("add the user with which they log in at the listener {listener} to super.users")
    } else if !has_logins && !authorizer.super_users.iter().any(|user| user == ANONYMOUS) {
        format!("the listener {listener} has no logins, so give it some, or add {ANONYMOUS} to super.users")
    } else {
        return Ok(());
    };
    Err(StartError::Invalid(format!(
        "with an authorizer, the nodes must be super users to elect a controller; {advice}"
    )))
}

fn reserve_port(port: u16) -> io::Result<(TcpSocket, SocketAddr)> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
    let address = socket.local_addr()?;
    Ok((socket, address))
}

/// Settings of Kafka that the nodes get unless the user sets them.
fn defaults(count: u16) -> [(&'static str, String); 10] {
    let replicas = count.min(3);
    let in_sync = replicas - 1;
    [
        ("default.replication.factor", replicas.to_string()),
        ("min.insync.replicas", in_sync.to_string()),
        ("offsets.topic.replication.factor", replicas.to_string()),
        ("transaction.state.log.replication.factor", replicas.to_string()),
        ("transaction.state.log.min.isr", in_sync.to_string()),
        ("share.coordinator.state.topic.replication.factor", replicas.to_string()),
        ("share.coordinator.state.topic.min.isr", in_sync.to_string()),
        ("rlmm.config.remote.log.metadata.topic.replication.factor", replicas.to_string()),
        ("rlmm.config.remote.log.metadata.topic.min.isr", in_sync.to_string()),
        // The nodes stop together, so nobody could take over their partitions.
        ("controlled.shutdown.enable", false.to_string()),
    ]
}

fn node_args(
    shared: &NodeArgs,
    config: &NodeConfig,
    index: u16,
    controllers: &[SocketAddr],
) -> Result<NodeArgs, StartError> {
    let port_after = |first: u16| match first {
        0 => Ok(0),
        _ => first.checked_add(index).ok_or_else(|| {
            StartError::Invalid(format!("the nodes use consecutive ports, and {first} is too high for the first one"))
        }),
    };
    let id = index + 1;
    let mut args = shared.clone();
    args.data = Some(local_node_path(&config.data.directory, id));
    let first = &config.advertised[0];
    let address = HostAndPort { host: first.host.clone(), port: port_after(first.port)? };
    if has_secured_listener(config) {
        // The listeners keep their configured names, because the security settings refer to them.
        let controller =
            format!("{}://{}", config.broker.cluster().controller_listener_name, controllers[usize::from(index)]);
        args.listen = None;
        args.set.push(format!("listeners={}://{address},{controller}", first.name));
    } else {
        args.listen = Some(address.to_string());
    }
    let audit_log = match &config.node.audit_log {
        AuditLog::Auto => "auto".to_owned(),
        AuditLog::Off => "off".to_owned(),
        AuditLog::StandardError => "stderr".to_owned(),
        AuditLog::Directory(shared) => format!("{}/node-{id}", shared.display()),
    };
    args.set.push(format!("audit_log={audit_log}"));
    args.set.push(format!("id={id}"));
    let mut metrics = "off".to_owned();
    if let Some(mut address) = config.node.metrics {
        address.set_port(port_after(address.port())?);
        if config.node.metrics_required || std::net::TcpListener::bind(address).is_ok() {
            metrics = address.to_string();
        }
    }
    args.set.push(format!("metrics=\"{metrics}\""));
    Ok(args)
}

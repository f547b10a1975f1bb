//! The check of a data directory without the file `kafka-reading`. Its node has ignored `KAFKA_CFG_*`, has taken a
//! backslash in a variable as an ordinary character, and has bound one address family for each listener.

use crate::cli::NodeArgs;
use crate::device::is_formatted;
use crate::directories::controlplane_path;
use crate::host_paths::node_directory;
use crate::start_error::StartError;
use settings::{BITNAMI_PREFIX, JavaOptions, JavaProxy, Listener, NodeConfig, StoreRoot, process_variables};
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};

/// What the settings would change for the node in the data directory.
pub(super) fn changed_meanings(config: &NodeConfig) -> Result<Vec<String>, StartError> {
    if daemon::has_reading_mark(&controlplane_path(&config.data.directory)) || !is_formatted(config)? {
        return Ok(Vec::new());
    }
    let mut changes: Vec<String> = config.variables.iter().filter_map(|name| changed_variable(name)).collect();
    changes.extend(config.listeners.iter().filter_map(changed_listener));
    let java = JavaOptions::new(&process_variables(), None);
    let has_proxy = ["http", "https"].iter().any(|scheme| JavaProxy::of(scheme, &java) != Ok(None));
    if has_proxy && config.tier.as_ref().is_some_and(|store| !matches!(store.location.root, StoreRoot::Directory(_))) {
        changes.push("the proxy in Java's options also serves the object store".to_owned());
    }
    Ok(changes)
}

fn changed_variable(name: &str) -> Option<String> {
    if name.starts_with(BITNAMI_PREFIX) {
        return Some(format!("{name} takes effect"));
    }
    let has_backslash = std::env::var_os(name)?.to_string_lossy().contains('\\');
    has_backslash.then(|| format!("a backslash in {name} begins an escape"))
}

fn changed_listener(listener: &Listener) -> Option<String> {
    let name = &listener.name;
    match listener.host.as_str() {
        _ if !listener.binds_as_kafka => None,
        "" if listener.controller => None,
        "" | "0.0.0.0" => Some(format!("the listener {name} also takes IPv6")),
        host => {
            let found: Vec<SocketAddr> = (host, listener.port).to_socket_addrs().ok()?.collect();
            let moves = found.first()?.is_ipv6() && found.iter().any(SocketAddr::is_ipv4);
            moves.then(|| format!("the listener {name} takes the IPv4 address of {host} in place of its IPv6 address"))
        }
    }
}

/// Refuses a new node if its variables have led to another directory so far, which holds a node.
pub fn ensure_no_node_is_left_behind(args: &NodeArgs, config: &NodeConfig) -> Result<(), StartError> {
    let data = &config.data.directory;
    let has_changes = config.variables.iter().any(|name| changed_variable(name).is_some());
    if args.ephemeral || !has_changes || metadata_of_node(data).is_some() {
        return Ok(());
    }
    let variables = process_variables().into_iter().filter(|(name, _)| !name.starts_with(BITNAMI_PREFIX));
    let variables = variables.map(|(name, value)| (name, value.replace('\\', "\\\\"))).collect();
    // No node has run with settings that are refused.
    let Ok(earlier) = args.config_with_variables(variables) else { return Ok(()) };
    let earlier = earlier.data.directory;
    if metadata_of_node(&earlier).is_some_and(|metadata| !daemon::has_reading_mark(&metadata)) {
        return Err(StartError::Invalid(format!(
            "this node has its data in {0}, but the variables now name {1}. Add --data {0}, or move the data. For a new \
             node, add --data {1}",
            earlier.display(),
            data.display()
        )));
    }
    Ok(())
}

fn metadata_of_node(data: &Path) -> Option<PathBuf> {
    Some(controlplane_path(&node_directory(data))).filter(|metadata| metadata.is_dir())
}

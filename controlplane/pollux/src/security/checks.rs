//! What a start and `pollux doctor` check about the security of a configuration. Nothing is changed.

use crate::device;
use crate::directories::{controlplane_path, run_path};
use crate::security::audit_log::audit_directory;
use crate::security::listeners::open_listener;
use crate::start_error::StartError;
use base::DeviceName;
use settings::{Listener, NodeConfig};
use std::collections::BTreeSet;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// Logs the warnings, and fails if there are obstacles.
pub fn ensure_usable(config: &NodeConfig) -> Result<(), StartError> {
    for warning in security_warnings(config) {
        tracing::warn!("{warning}");
    }
    let obstacles = security_obstacles(config);
    if obstacles.is_empty() { Ok(()) } else { Err(StartError::Invalid(obstacles.join("\n"))) }
}

/// Why the stores or the settings for SASL cannot work.
pub fn security_obstacles(config: &NodeConfig) -> Vec<String> {
    let broker = &config.broker;
    let with_tls = |name: &str| Some(broker.security_properties(name)).filter(|one| one.protocol().has_tls());
    let as_server = |Listener { name, .. }: &Listener| {
        Some(format!("the listener {name} cannot use TLS: {}", tls::ServerTls::new(&with_tls(name)?).err()?))
    };
    let mut obstacles: Vec<String> = config.listeners.iter().filter_map(as_server).collect();
    let cluster = broker.cluster();
    if obstacles.is_empty() && cluster.has_peers {
        let as_client = |name: &String| {
            let error = tls::ClientTls::new(&with_tls(name)?).err()?;
            Some(format!("connections to the listener {name} of other nodes cannot use TLS: {error}"))
        };
        obstacles.extend(as_client(&cluster.controller_listener_name));
        obstacles.extend(cluster.is_broker.then_some(&cluster.inter_broker_listener).and_then(as_client));
    }
    obstacles.extend(sasl::check_settings(broker).err());
    obstacles
}

/// Where strangers can get in, or read.
pub fn security_warnings(config: &NodeConfig) -> Vec<String> {
    let mut warnings: Vec<String> = config.listeners.iter().filter_map(|one| open_listener(config, one)).collect();
    let exposed = private_paths(config).into_iter().filter(|path| others_can_read(path));
    let exposed: Vec<String> = exposed.map(|path| format!("{path:?}")).collect();
    if !exposed.is_empty() {
        let paths = exposed.join(" ");
        warnings
            .push(format!("other users can read data or secrets of this node; to end that, run: chmod go= {paths}"));
    }
    warnings
}

/// The files and directories with records or secrets.
fn private_paths(config: &NodeConfig) -> BTreeSet<PathBuf> {
    let data = &config.data.directory;
    let mut paths = BTreeSet::from([controlplane_path(data), run_path(data)]);
    paths.extend(audit_directory(config));
    paths.extend(config.secret_files.iter().cloned());
    if let Ok(DeviceName::Path(namespace)) = device::configured(config) {
        paths.insert(namespace);
    }
    for properties in config.listeners.iter().map(|listener| config.broker.security_properties(&listener.name)) {
        let protocol = properties.protocol();
        paths.extend(properties.text("ssl.keystore.location").filter(|_| protocol.has_tls()).map(PathBuf::from));
        paths.extend(properties.jaas_file().filter(|_| protocol.has_sasl()).map(PathBuf::from));
    }
    paths
}

/// Whether the modes of a path and of the directories above it let in anyone but the owners and this process's group.
fn others_can_read(path: &Path) -> bool {
    const READ: u32 = 0o4;
    const ENTER: u32 = 0o1;
    let own_group = rustix::process::getegid().as_raw();
    let lets_in = |path: &Path| {
        path.metadata().is_ok_and(|found| {
            let right = if found.is_dir() { ENTER } else { READ };
            // Every disk belongs to a group for administrators.
            let trusts_group = found.gid() == own_group || found.file_type().is_block_device();
            found.mode() & right != 0 || (!trusts_group && (found.mode() >> 3) & right != 0)
        })
    };
    path.canonicalize().is_ok_and(|path| path.ancestors().all(lets_in))
}

//! What a start and `pollux doctor` check about the security of a configuration. Nothing is changed.

use crate::cluster::marks::is_member;
use crate::directories::{controlplane_path, run_path};
use crate::drives::configured::with_devices;
use crate::security::audit_log::audit_directory;
use crate::security::initial_users::initial_users;
use crate::security::listeners::{open_controller, open_listener, public_authorities, unprotected_url};
use crate::start_error::StartError;
use base::{DeviceName, SortedSet};
use settings::{Listener, NodeConfig, StoreRoot};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use tls::rustls::pki_types::UnixTime;

/// Settings that may name a file with which this node logs in.
const OAUTH_FILES: [&str; 3] = [
    "sasl.oauthbearer.assertion.file",
    "sasl.oauthbearer.assertion.private.key.file",
    "sasl.oauthbearer.token.endpoint.url",
];

/// Logs the warnings, and fails if there are obstacles.
pub fn ensure_usable(config: &NodeConfig, add_scram: &[String]) -> Result<(), StartError> {
    initial_users(add_scram, config)?;
    warn_of_readable_passwords(config, add_scram);
    for warning in security_warnings(config) {
        tracing::warn!("{warning}");
    }
    if config.node.metrics.is_some() && !config.shows_names_in_metrics() && config.broker.cluster().is_broker {
        tracing::info!("the metrics page has no series of topics, groups and clients; metrics_names = true adds them");
    }
    let obstacles = security_obstacles(config);
    if obstacles.is_empty() { Ok(()) } else { Err(StartError::Invalid(obstacles.join("\n"))) }
}

/// Why the stores or the settings for SASL cannot work, and which demands for security the node cannot meet.
pub fn security_obstacles(config: &NodeConfig) -> Vec<String> {
    let broker = &config.broker;
    let with_tls = |name: &str| Some(broker.security_properties(name)).filter(|one| one.protocol().has_tls());
    let as_server = |Listener { name, .. }: &Listener| {
        Some(format!("the listener {name} cannot use TLS: {}", tls::ServerTls::new(&with_tls(name)?).err()?))
    };
    let mut obstacles: Vec<String> = config.listeners.iter().filter_map(as_server).collect();
    let cluster = broker.cluster();
    if obstacles.is_empty() {
        let as_client = |name: &String| {
            let error = tls::ClientTls::new(&with_tls(name)?).err()?;
            Some(format!("connections to the listener {name} of other nodes cannot use TLS: {error}"))
        };
        obstacles.extend(is_member(config).then_some(&cluster.controller_listener_name).and_then(as_client));
        obstacles.extend(cluster.is_broker.then_some(&cluster.inter_broker_listener).and_then(as_client));
    }
    obstacles.extend(sasl::check_settings(broker).err());
    obstacles.extend(limit_that_the_store_ignores(config));
    obstacles
}

/// Kafka's plugins reach their object store with the TLS of the JVM.
fn limit_that_the_store_ignores(config: &NodeConfig) -> Option<String> {
    let store = config.tier.as_ref().filter(|store| matches!(store.location.root, StoreRoot::Bucket(..)))?;
    if store.endpoint.as_ref().is_some_and(|url| url.starts_with("http://")) {
        return None;
    }
    let properties = config.broker.security_properties(&config.broker.cluster().inter_broker_listener);
    let limit = tls::client_limit_of_java(properties.java_options())?;
    Some(format!("connections to the object store cannot apply {limit}; remove it, if you can do without it"))
}

/// Where strangers can get in or read, and which certificates are not valid now.
pub fn security_warnings(config: &NodeConfig) -> Vec<String> {
    let mut warnings = Vec::new();
    for warning in [open_listener, open_controller, unprotected_url, public_authorities] {
        warnings.extend(config.listeners.iter().filter_map(|listener| warning(config, listener)));
    }
    warnings.extend(readable(private_paths(config)));
    warnings.extend(outdated_certificates(config));
    warnings
}

/// The node starts with them, because it takes a renewed store without a restart.
fn outdated_certificates(config: &NodeConfig) -> Vec<String> {
    let mut names: SortedSet<String> = config.listeners.iter().map(|listener| listener.name.clone()).collect();
    names.extend(is_member(config).then(|| config.broker.cluster().controller_listener_name));
    let mut warnings = Vec::new();
    for name in names.iter().filter(|name| config.broker.security_protocol(name).has_tls()) {
        let found = tls::date_warnings(&config.broker.security_properties(name), UnixTime::now());
        warnings.extend(found.iter().map(|warning| format!("listener {name}: {warning}")));
    }
    warnings
}

/// Looks at the files that the placeholders of `--add-scram` name.
pub fn warn_of_readable_passwords(config: &NodeConfig, add_scram: &[String]) {
    let files = add_scram.iter().flat_map(|user| config.broker.providers().files_for(user));
    if let Some(warning) = readable(files.collect()) {
        tracing::warn!("{warning}");
    }
}

fn readable(paths: SortedSet<PathBuf>) -> Option<String> {
    let paths: String = paths.iter().filter(|path| others_can_read(path)).map(|path| format!(" {path:?}")).collect();
    let warning = format!("other users can read data or secrets of this node; to end that, run: chmod go={paths}");
    (!paths.is_empty()).then_some(warning)
}

/// The files and directories with records or secrets.
fn private_paths(config: &NodeConfig) -> SortedSet<PathBuf> {
    let data = &config.data.directory;
    let mut paths = SortedSet::from([controlplane_path(data), run_path(data)]);
    paths.extend(audit_directory(config));
    paths.extend(config.secret_files.iter().cloned());
    paths.extend(config.tier.iter().filter_map(|store| store.credentials.file.clone()));
    for device in with_devices(config).data.devices {
        if let DeviceName::Path(namespace) = device {
            paths.insert(namespace);
        }
    }
    let of_controllers = config.broker.cluster().controller_listener_name;
    for name in config.listeners.iter().map(|listener| &listener.name).chain([&of_controllers]) {
        let properties = config.broker.security_properties(name).for_mechanism("OAUTHBEARER");
        let of_oauth = OAUTH_FILES.iter().filter_map(|setting| properties.text(setting));
        paths.extend(of_oauth.map(|file| PathBuf::from(file.trim_start_matches("file:"))));
        paths.extend(sasl::keytab_path(&config.broker, name));
        let protocol = properties.protocol();
        paths.extend(properties.text("ssl.keystore.location").filter(|_| protocol.has_tls()).map(PathBuf::from));
        paths.extend(properties.java_options().jaas_file().filter(|_| protocol.has_sasl()).map(PathBuf::from));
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

#[cfg(test)]
mod tests {
    use super::*;

    fn obstacles(set: &str, options: &str) -> String {
        let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden/tls");
        let set = format!("ssl.keystore.location=TLS/node.pem ssl.truststore.location=TLS/ca.pem {set}");
        let overrides: Vec<_> = set.split(' ').map(|text| text.replace("TLS/", &format!("{golden}/"))).collect();
        let variables = [("KAFKA_OPTS".to_owned(), options.to_owned())].into();
        let sources = settings::ConfigSources { variables, overrides: &overrides, ..Default::default() };
        security_obstacles(&NodeConfig::from_sources(&sources).unwrap()).join("\n")
    }

    #[test]
    fn a_demand_for_revocation_checks_stops_the_start_wherever_a_peer_would_go_unchecked() {
        let tiered = "remote.log.storage.system.enable=true tier.store=s3://bucket";
        for (set, obstacle) in [
            ("listeners=PLAINTEXT://:1,SSL://:2", ""),
            ("listeners=PLAINTEXT://:1,SSL://:2 ssl.client.auth=requested", "the listener SSL cannot use TLS"),
            ("listeners=SSL://:1 inter.broker.listener.name=SSL", "connections to the listener SSL"),
            ("listeners=SSL://:1 ssl.client.auth=required ssl.crl.location=TLS/revocation/root.crl", ""),
            (tiered, "connections to the object store"),
            (&format!("{tiered} tier.endpoint=http://127.0.0.1:1"), ""),
        ] {
            assert_eq!(obstacles(set, "-Dcom.sun.net.ssl.checkRevocation=false"), "", "{set}");
            let found = obstacles(set, "-Dcom.sun.net.ssl.checkRevocation=true");
            assert!(found.starts_with(obstacle) && found.is_empty() == obstacle.is_empty(), "{set}: {found}");
        }
    }
}

//! The file that says where the last start or format of a node had its settings from. It has names, and no values.

use crate::cli::NodeArgs;
use crate::directories::{real_path, write_durably};
use crate::host::container::mounted_config;
use crate::security::audit_log::audit_directory;
use crate::security::listeners::has_secured_listener;
use crate::start_error::StartError;
use crate::tier_store::has_used_store;
use base::FileError;
use serde::{Deserialize, Serialize};
use settings::{NodeConfig, Value};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;

/// In the data directory.
const FILE: &str = "last-start";

const LISTENERS: &str = "listeners";
const AUTHORIZER: &str = "authorizer.class.name";
const CLIENT_AUTH: &str = "ssl.client.auth";
const REVOCATION_LISTS: &str = "ssl.crl.location";
const CLEANUP_POLICY: &str = "log.cleanup.policy";
/// The names of the retention time, with the default of seven days in the unit of each.
const RETENTION_TIMES: [(&str, i64); 3] =
    [("log.retention.ms", 604_800_000), ("log.retention.minutes", 10_080), ("log.retention.hours", 168)];

#[derive(Serialize, Deserialize, PartialEq, Eq, Debug)]
pub(super) struct Sources {
    file: Option<SettingsFile>,
    /// The variables that gave a setting.
    variables: BTreeSet<String>,
    /// The keys of `--set` that kept records or kept strangers out, where the defaults would not.
    protections: BTreeSet<String>,
}

#[derive(Serialize, Deserialize, PartialEq, Eq, Debug)]
struct SettingsFile {
    path: String,
    /// False for a `pollux.toml` that the node has found by itself.
    is_named: bool,
}

impl Sources {
    pub(super) fn of(args: &NodeArgs, config: &NodeConfig) -> Sources {
        let is_named = args.config.is_some() || mounted_config().is_some();
        Sources {
            file: args
                .config_file()
                .map(|path| SettingsFile { path: real_path(&path).display().to_string(), is_named }),
            variables: config.variables.clone(),
            protections: protections(config).filter(|key| is_option(key, args, config)).map(str::to_owned).collect(),
        }
    }

    fn read(data: &Path) -> Result<Option<Sources>, StartError> {
        let path = data.join(FILE);
        let bytes = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(FileError::on("reading", &path))?,
        };
        serde_json::from_slice(&bytes).map(Some).map_err(|error| {
            StartError::Invalid(format!(
                "{} is damaged ({error}); check the options, and start once with --accept-new-settings",
                path.display()
            ))
        })
    }

    pub(super) fn store(&self, data: &Path) -> Result<(), FileError> {
        if Sources::read(data).is_ok_and(|stored| stored.as_ref() == Some(self)) {
            return Ok(());
        }
        let text = serde_json::to_string(self).expect("it has only texts and a truth value");
        write_durably(&data.join(FILE), &format!("{text}\n"))
    }
}

/// The keys of the settings that protect more than their defaults.
fn protections(config: &NodeConfig) -> impl Iterator<Item = &'static str> {
    let settings = &config.broker;
    let retention = RETENTION_TIMES.map(|(key, default)| {
        let time = settings.value(key).and_then(Value::as_integer);
        (key, time.is_some_and(|time| !(0..=default).contains(&time)))
    });
    let others = [
        (CLEANUP_POLICY, settings.list(CLEANUP_POLICY).iter().all(|policy| policy != "delete")),
        (AUTHORIZER, settings.authorizer().is_some()),
        (LISTENERS, has_secured_listener(config)),
        (CLIENT_AUTH, listener_values(CLIENT_AUTH, config).any(|value| value.eq_ignore_ascii_case("required"))),
        (REVOCATION_LISTS, listener_values(REVOCATION_LISTS, config).any(|value| !value.is_empty())),
    ];
    retention.into_iter().chain(others).filter(|(_, protects)| *protects).map(|(key, _)| key)
}

/// Whether `name` is that of this setting, with or without the prefix of a listener.
fn names_setting(name: &str, key: &str) -> bool {
    name == key || (name.starts_with("listener.name.") && name.ends_with(key))
}

fn listener_values<'a>(key: &'a str, config: &'a NodeConfig) -> impl Iterator<Item = &'a str> {
    config.broker.file().iter().filter(move |(name, _)| names_setting(name, key)).map(|(_, value)| value.trim())
}

/// Whether `--set` gives this setting.
fn is_option(key: &str, args: &NodeArgs, config: &NodeConfig) -> bool {
    args.sets(key) || config.broker.file().keys().any(|name| names_setting(name, key) && args.sets(name))
}

/// Whether any source decides on this protection.
fn is_decided(key: &str, args: &NodeArgs, config: &NodeConfig) -> bool {
    let is_given = |key: &str| config.broker.file().contains_key(key);
    match key {
        LISTENERS => args.sets(LISTENERS) || has_secured_listener(config),
        CLIENT_AUTH | REVOCATION_LISTS => listener_values(key, config).next().is_some(),
        AUTHORIZER | CLEANUP_POLICY => is_given(key),
        _ => RETENTION_TIMES.iter().any(|(key, _)| is_given(key)),
    }
}

/// What the last start had and this one lacks. Another file or other variables are no mistake, as in Kafka.
pub(super) fn missing_sources(args: &NodeArgs, config: &NodeConfig) -> Result<Vec<String>, StartError> {
    let now = Sources::of(args, config);
    let Some(last) = Sources::read(&config.data.directory)? else {
        let has_only_options = now.file.is_none() && now.variables.is_empty();
        return Ok(if has_only_options { traces(config) } else { Vec::new() });
    };
    let mut missing = Vec::new();
    if let Some(file) = last.file
        && now.file.is_none_or(|now| file.is_named && !now.is_named && now.path != file.path)
    {
        missing.push(format!("the file {} (--config)", file.path));
    }
    if now.variables.is_empty() && !last.variables.is_empty() {
        missing.push(format!("the variables {} (--env)", Vec::from_iter(last.variables).join(", ")));
    }
    let dropped = last.protections.iter().filter(|key| !is_decided(key, args, config));
    missing.extend(dropped.map(|key| format!("--set {key}")));
    Ok(missing)
}

/// A directory of a release before 0.4.0 has no note. Its other files show some of the settings that it had.
fn traces(config: &NodeConfig) -> Vec<String> {
    let data = &config.data.directory;
    let is_secured = has_secured_listener(config) || audit_directory(config).is_some();
    let mut missing = Vec::new();
    if !is_secured && data.join("audit").is_dir() {
        missing.push("TLS, logins or an authorizer, as its audit log shows".to_owned());
    }
    if config.tier.is_none() && has_used_store(data) {
        missing.push("tiered storage".to_owned());
    }
    missing
}

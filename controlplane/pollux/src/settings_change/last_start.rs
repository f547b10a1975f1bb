//! The file that says where the last start or format of a node had its settings from. It has no secret.

use crate::cli::NodeArgs;
use crate::directories::{controlplane_path, real_path, write_durably};
use crate::host::container::mounted_config;
use crate::security::audit_log::audit_directory;
use crate::security::listeners::has_secured_listener;
use crate::start_error::StartError;
use crate::tier_store::has_used_store;
use base::{FileError, SortedSet};
use serde::{Deserialize, Serialize};
use settings::{NodeConfig, is_loopback, read_settings_file};
use std::io::ErrorKind;
use std::path::Path;

/// In the data directory.
const FILE: &str = "last-start";

const LISTENERS: &str = "listeners";
const AUTHORIZER: &str = "authorizer.class.name";
const CLIENT_AUTH: &str = "ssl.client.auth";
const REVOCATION_LISTS: &str = "ssl.crl.location";
const CLEANUP_POLICY: &str = "log.cleanup.policy";
/// The names of the retention time, with the milliseconds of their units. The first one that is set counts.
const RETENTION_TIMES: [(&str, i64); 3] =
    [("log.retention.ms", 1), ("log.retention.minutes", 60_000), ("log.retention.hours", 3_600_000)];
const DEFAULT_RETENTION_MS: i64 = 7 * 24 * 3_600_000;

#[derive(Serialize, Deserialize, PartialEq, Eq, Debug)]
pub(super) struct Sources {
    file: Option<SettingsFile>,
    /// The variables that gave a setting.
    variables: SortedSet<String>,
    /// The keys of `--set` that kept records or kept strangers out, where the defaults would not.
    protections: SortedSet<String>,
    #[serde(default)]
    retention_ms: i64,
}

#[derive(Serialize, Deserialize, PartialEq, Eq, Debug)]
struct SettingsFile {
    path: String,
    /// False for a `pollux.toml` that the node has found by itself.
    is_named: bool,
    /// It has more than comments. A failed template or a full disk may leave an empty one.
    #[serde(default)]
    has_settings: bool,
}

impl SettingsFile {
    fn at(path: &Path, is_named: bool) -> SettingsFile {
        let is_setting = |line: &str| line.trim_start().starts_with(|first| !['#', '!'].contains(&first));
        let has_settings = read_settings_file("reading", path).is_ok_and(|text| text.lines().any(is_setting));
        SettingsFile { path: real_path(path).display().to_string(), is_named, has_settings }
    }
}

impl Sources {
    pub(super) fn of(args: &NodeArgs, config: &NodeConfig) -> Sources {
        let is_named = args.config.is_some() || mounted_config().is_some();
        let options = config.broker.file().keys().filter(|key| args.sets(key));
        Sources {
            file: args.config_file().map(|path| SettingsFile::at(&path, is_named)),
            variables: config.variables.clone(),
            protections: options.filter(|key| protects(key, config)).cloned().collect(),
            retention_ms: retention_ms(config),
        }
    }

    /// Whether this start has a protection that `--set` gave to the last one, or has changed it on purpose. A file that
    /// was there before says nothing new.
    fn decides(&self, key: &str, last: &Sources, args: &NodeArgs, config: &NodeConfig) -> bool {
        let has_other_file =
            self.file.as_ref().is_some_and(|now| last.file.as_ref().is_none_or(|it| it.path != now.path));
        let is_new = |key: &str| {
            args.sets(key) || (has_other_file && key != LISTENERS && config.broker.file().contains_key(key))
        };
        match is_retention_time(key) {
            true => {
                RETENTION_TIMES
                    .iter()
                    .any(|(name, _)| is_new(name) && (*name == key || !last.protections.contains(*name)))
                    || (protects(key, config) && self.retention_ms >= last.retention_ms)
            }
            false => is_new(key) || protects(key, config),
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
        let text = serde_json::to_string(self).expect("it has only texts, numbers and truth values");
        write_durably(&data.join(FILE), &format!("{text}\n"))
    }
}

/// The time after which a topic without a setting of its own deletes records.
fn retention_ms(config: &NodeConfig) -> i64 {
    let in_ms = |(key, unit): (&str, i64)| Some(config.broker.value(key)?.as_integer()?.saturating_mul(unit));
    RETENTION_TIMES.into_iter().find_map(in_ms).filter(|time| *time >= 0).unwrap_or(i64::MAX)
}

fn is_retention_time(key: &str) -> bool {
    RETENTION_TIMES.iter().any(|(name, _)| *name == key)
}

/// Whether this setting protects more than its default. The key may have the prefix of a listener.
fn protects(key: &str, config: &NodeConfig) -> bool {
    let settings = &config.broker;
    let plain =
        key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.')).map_or(key, |(_, plain)| plain);
    let text = || settings.file().get(key).or_else(|| settings.file().get(plain)).map_or("", |text| text.trim());
    match plain {
        CLEANUP_POLICY => settings.list(CLEANUP_POLICY).iter().all(|policy| policy != "delete"),
        AUTHORIZER => settings.authorizer().is_some(),
        LISTENERS => has_secured_listener(config),
        CLIENT_AUTH => text().eq_ignore_ascii_case("required"),
        REVOCATION_LISTS => !text().is_empty(),
        _ => is_retention_time(key) && retention_ms(config) > DEFAULT_RETENTION_MS,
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
    if let Some(file) = &last.file {
        match now.file.as_ref().filter(|now| !file.is_named || now.is_named || now.path == file.path) {
            None => missing.push(format!("the file {} (--config)", file.path)),
            Some(now) if file.has_settings && !now.has_settings => {
                missing.push(format!("settings in {}, which has none", now.path))
            }
            Some(_) => {}
        }
    }
    if now.variables.is_empty() && !last.variables.is_empty() {
        missing.push(format!("the variables {} (--env)", Vec::from_iter(last.variables.clone()).join(", ")));
    }
    let dropped = last.protections.iter().filter(|key| !now.decides(key, &last, args, config));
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
    if config.advertised.iter().all(|listener| is_loopback(&listener.host)) {
        // The start itself reports a metadata log that cannot be read.
        let hosts = daemon::registered_hosts(&controlplane_path(data)).unwrap_or_default();
        let public = hosts.into_iter().find(|host| !is_loopback(host));
        missing.extend(public.map(|host| format!("a listener that is advertised as {host:?}")));
    }
    missing
}

//! Changes `cordoned.log.dirs`. No new replica goes to a cordoned drive, or to a broker that has only such drives.

use super::log_dirs::describe_drives;
use crate::settings::{SettingChange, SettingEntry, SettingsOwner, change_settings, describe_settings};
use client::{ClientError, ClientResult as Result, Cluster, ErrorKind};

pub(super) const CORDON: &str = "cordoned.log.dirs";
pub(super) const ALL_DRIVES: &str = "*";

/// Sets or ends the cordon of all drives of a broker.
pub fn set_cordon(cluster: &mut Cluster, node: i32, is_cordoned: bool) -> Result<()> {
    let setting = read_cordon(cluster, node)?;
    write_cordon(cluster, node, &setting, if is_cordoned { ALL_DRIVES } else { "" })
}

/// The other drives keep what they have.
pub fn set_drive_cordons(cluster: &mut Cluster, node: i32, drives: &[String], is_cordoned: bool) -> Result<()> {
    let setting = read_cordon(cluster, node)?;
    let mut names: Vec<String> = match setting.value.as_deref().unwrap_or_default().trim() {
        ALL_DRIVES if is_cordoned => return Ok(()),
        ALL_DRIVES => {
            let all = cluster.retry(|cluster| describe_drives(cluster, node, Some(&[])))?;
            all.into_iter().map(|drive| drive.name).collect()
        }
        list => list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect(),
    };
    names.retain(|name| !drives.iter().any(|drive| drive.trim_end_matches('/') == name.trim_end_matches('/')));
    if is_cordoned {
        names.extend_from_slice(drives);
    }
    write_cordon(cluster, node, &setting, &names.join(","))
}

/// Lifts the cordons of these drives while `work` runs.
pub(super) fn without_cordons<T>(
    cluster: &mut Cluster,
    node: i32,
    drives: &[String],
    work: impl FnOnce(&mut Cluster) -> Result<T>,
) -> Result<T> {
    if drives.is_empty() {
        return work(cluster);
    }
    let before = read_cordon(cluster, node)?;
    let outcome = set_drive_cordons(cluster, node, drives, false).and_then(|()| work(cluster));
    let change = SettingChange { name: CORDON.to_owned(), value: before.value.filter(|_| before.source == "node") };
    change_settings(cluster, SettingsOwner::Node(node), &[change]).map_err(|error| {
        error.with_advice(&format!("{} may have lost its cordon", drives.join(", "))).retriable(false)
    })?;
    outcome
}

fn read_cordon(cluster: &mut Cluster, node: i32) -> Result<SettingEntry> {
    let settings = describe_settings(cluster, SettingsOwner::Node(node))?;
    let missing = || ClientError::new(ErrorKind::Unsupported, format!("node {node} is too old for {CORDON}"));
    settings.into_iter().find(|setting| setting.name == CORDON).ok_or_else(missing)
}

fn write_cordon(cluster: &mut Cluster, node: i32, before: &SettingEntry, list: &str) -> Result<()> {
    let configured = if before.source == "node" { &before.fallback } else { &before.value };
    // Only an empty value overrides a cordon in the broker's own file.
    let needs_value = !list.is_empty() || configured.as_deref().is_some_and(|list| !list.is_empty());
    let change = SettingChange { name: CORDON.to_owned(), value: needs_value.then(|| list.to_owned()) };
    change_settings(cluster, SettingsOwner::Node(node), &[change])
}

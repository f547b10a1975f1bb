//! Refuses a start that would give an existing node other settings than its operator means. With the defaults, a node
//! needs no login and deletes records after seven days, so such a start could do harm that no later one undoes.

mod last_start;
mod older_directory;

pub use older_directory::ensure_no_node_is_left_behind;

use crate::cli::{NodeArgs, SettingsConsent};
use crate::directories::controlplane_path;
use crate::start_error::StartError;
use last_start::Sources;
use settings::NodeConfig;
use std::time::Duration;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Changes nothing.
pub fn ensure_settings_are_meant(
    args: &NodeArgs,
    config: &NodeConfig,
    consent: SettingsConsent,
) -> Result<(), StartError> {
    let data = &config.data.directory;
    if args.ephemeral || consent.accept_new_settings || !controlplane_path(data).is_dir() {
        return Ok(());
    }
    let missing = last_start::missing_sources(args, config)?;
    if !missing.is_empty() {
        return Err(StartError::Invalid(format!(
            "this start lacks what the node in {} had last: {}. The defaults need no login, and delete records after \
             seven days. Give the same settings again. To change them on purpose, start once with --accept-new-settings",
            data.display(),
            missing.join("; ")
        )));
    }
    let changes = older_directory::changed_meanings(config)?;
    if !changes.is_empty() {
        return Err(StartError::Invalid(format!(
            "the node in {} has not read its settings as Kafka does, and now they would mean something else: {}. Check \
             them with controlplane/pollux/docs/upgrades.md, and then start once with --accept-new-settings",
            data.display(),
            changes.join("; ")
        )));
    }
    Ok(())
}

/// Notes the settings against which the next start is checked. Call it before the node runs with them.
pub fn note_sources(args: &NodeArgs, config: &NodeConfig, consent: SettingsConsent) -> Result<(), StartError> {
    if args.ephemeral {
        return Ok(());
    }
    let data = &config.data.directory;
    crate::directories::create(data)?;
    let metadata = controlplane_path(data);
    let sources = Sources::of(args, config);
    let marks_reading = consent.accept_new_settings && metadata.is_dir();
    let data = data.clone();
    let note = move || {
        sources.store(&data)?;
        if marks_reading { daemon::write_reading_mark(&metadata) } else { Ok(()) }
    };
    match note() {
        // A node also starts on a full file system.
        Err(error) if base::is_full(error.kind()) => {
            tracing::warn!(%error, "cannot note the sources of the settings, so the node tries that again when there is room");
            std::thread::spawn(move || {
                while note().is_err() {
                    std::thread::sleep(RETRY_PAUSE);
                }
            });
            Ok(())
        }
        other => Ok(other?),
    }
}

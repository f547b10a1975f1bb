//! `pollux drive list`.

use super::stopped_node::StoppedNode;
use crate::cli::DriveListArgs;
use crate::drives::survey::Survey;
use crate::standard_output::print_result;
use crate::start_error::StartError;
use serde::Serialize;
use std::process::ExitCode;

#[derive(Serialize)]
struct DriveRow {
    name: String,
    /// `working`, `failed`, `new` before the first start, or `unused` for what only the settings name.
    state: &'static str,
    replicas: usize,
    id: Option<String>,
    device: Option<String>,
    failure: Option<String>,
}

pub(super) fn list(args: &DriveListArgs) -> Result<ExitCode, StartError> {
    let node = StoppedNode::lock(&args.node)?;
    let StoppedNode { config, configured, .. } = &node;
    if !node.knows_its_replicas()? {
        tracing::warn!(
            "the drives may hold replicas that this list does not count, because the node has joined a recovered quorum; \
             start the node until it is ready"
        );
    }
    let survey = Survey::of(config, configured)?;
    let mut rows = Vec::new();
    for (at, found) in survey.drives.iter().enumerate() {
        rows.push(DriveRow {
            name: found.drive.name.display().to_string(),
            state: match found.failure {
                Some(_) => "failed",
                None if found.drive.is_new => "new",
                None => "working",
            },
            replicas: survey.replicas_on(at).len(),
            id: Some(found.drive.id.to_string()),
            device: Some(found.drive.device.to_string()),
            failure: found.failure.clone(),
        });
    }
    let is_used = |entry: &&std::path::PathBuf| configured.drives.iter().any(|drive| drive.name.starts_with(entry));
    let folders = config.data.drives.log_dirs.iter().filter(|entry| !is_used(entry));
    let unused = folders.map(|folder| folder.display().to_string());
    for name in unused.chain(configured.unused_devices.iter().map(ToString::to_string)) {
        rows.push(DriveRow { name, state: "unused", replicas: 0, id: None, device: None, failure: None });
    }
    if args.json { print_result(serde_json::json!(rows)) } else { print_result(table(&rows).trim_end()) }
}

fn table(rows: &[DriveRow]) -> String {
    let width = rows.iter().map(|row| row.name.chars().count()).fold("DRIVE".len(), usize::max);
    let line = |name: &str, state: &str, replicas: &str, id: &str, device: &str| {
        format!("{name:width$}  {state:7}  {replicas:>8}  {id:22}  {device}\n")
    };
    let mut text = line("DRIVE", "STATE", "REPLICAS", "ID", "DEVICE");
    for row in rows {
        let or_dash = |value: &Option<String>| value.clone().unwrap_or_else(|| "-".to_owned());
        text += &line(&row.name, row.state, &row.replicas.to_string(), &or_dash(&row.id), &or_dash(&row.device));
    }
    text.extend(rows.iter().filter_map(|row| Some(format!("{} has failed: {}\n", row.name, row.failure.as_ref()?))));
    text
}

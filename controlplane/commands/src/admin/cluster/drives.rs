//! `pollux cluster drives` and `pollux cluster uncordon`.

use crate::admin::context::Context;
use admin_client::{DriveList, NodeDrive, NodeDriveState};
use std::path::Path;
use terminal::{CommandError, CommandResult, Page, Table, format_size, note, optional};

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux cluster drives
  pollux cluster drives --node 2 --json | jq '.[].free_bytes'")]
pub(super) struct Drives {
    /// Only this broker.
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:\n  pollux cluster uncordon 4\n  pollux cluster uncordon 4 --drive /mnt/nvme2")]
pub(super) struct Uncordon {
    /// The id of a running broker.
    #[arg(value_name = "NODE")]
    node: i32,
    /// Only these drives, separated by commas [default: all].
    #[arg(long, value_name = "PATH", value_delimiter = ',')]
    drive: Vec<String>,
}

#[derive(serde::Serialize)]
struct OpenDrives {
    node: i32,
    drives: Vec<String>,
}

pub(super) fn not_running(node: i32) -> CommandError {
    CommandError::Failed(format!("node {node} is no running broker of this cluster; see `pollux cluster nodes`"))
}

/// The broker's own spelling of each path that the user has named, in the broker's order.
pub(super) fn find_drives(node: i32, names: &[&str], paths: &[String]) -> CommandResult<Vec<String>> {
    let means = |path: &str, name: &str| Path::new(path) == Path::new(name);
    if let Some(path) = paths.iter().find(|path| !names.iter().any(|name| means(path, name))) {
        return Err(CommandError::Failed(format!("node {node} has no drive {path}; it has {}", names.join(", "))));
    }
    Ok(names.iter().filter(|name| paths.iter().any(|path| means(path, name))).map(|name| (*name).to_owned()).collect())
}

/// Fails if no broker tells its drives, and warns if some do not.
fn ask(context: &mut Context, node: Option<i32>) -> CommandResult<Vec<NodeDrive>> {
    let DriveList { drives, mut silent } =
        context.work("Asking the nodes", |it| admin_client::list_drives(it, node))?;
    if drives.is_empty() {
        match (silent.pop(), node) {
            (Some((_, error)), _) => return Err(error.into()),
            (None, Some(node)) => return Err(not_running(node)),
            (None, None) => {}
        }
    }
    silent.iter().for_each(|(node, error)| note(&format!("warning: the drives of node {node} are missing: {error}")));
    Ok(drives)
}

impl Drives {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let drives = ask(context, self.node)?;
        context.output.show(&drives, |page| describe(&drives, page))
    }
}

fn describe(drives: &[NodeDrive], page: &mut Page) {
    let mut table = Table::new(&["NODE", "DRIVE", "STATE", "CORDON", "REPLICAS", "INCOMING", "SIZE", "FREE", "TOTAL"]);
    let mut moves = Table::new(&["NODE", "TOPIC", "PARTITION", "FROM", "TO", "SIZE", "MISSING"]);
    for drive in drives {
        let state = match drive.state {
            NodeDriveState::Online => "online",
            NodeDriveState::Failed => "failed",
        };
        table.row(&[
            &drive.node,
            &drive.name,
            &state,
            &optional(drive.cordoned.map(|is_cordoned| if is_cordoned { "yes" } else { "no" })),
            &optional(drive.replica_count),
            &drive.incoming.len(),
            &optional(drive.size_bytes.map(format_size)),
            &optional(drive.free_bytes.map(format_size)),
            &optional(drive.total_bytes.map(format_size)),
        ]);
        for replica in &drive.incoming {
            let [size, missing] = [replica.size_bytes, replica.missing_bytes].map(format_size);
            moves.row(&[&drive.node, &replica.topic, &replica.partition, &replica.from, &drive.name, &size, &missing]);
        }
    }
    page.table(table);
    if drives.iter().any(|drive| !drive.incoming.is_empty()) {
        page.table(moves);
    }
}

impl Uncordon {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let node = self.node;
        let names: Vec<String> = ask(context, Some(node))?.into_iter().map(|drive| drive.name).collect();
        let drives = match self.drive.is_empty() {
            true => names,
            false => find_drives(node, &Vec::from_iter(names.iter().map(String::as_str)), &self.drive)?,
        };
        context.work("Ending a cordon", |cluster| match self.drive.is_empty() {
            true => admin_client::set_cordon(cluster, node, false),
            false => admin_client::set_drive_cordons(cluster, node, &drives, false),
        })?;
        let open = OpenDrives { node, drives };
        context.output.show(&open, |page| {
            open.drives.iter().for_each(|name| page.line(&format!("{name} of node {node} has no cordon.")));
        })
    }
}

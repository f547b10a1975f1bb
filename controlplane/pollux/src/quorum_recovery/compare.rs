//! `pollux recover-quorum compare` ranks the metadata logs of the survivors.

use super::node::{failed, log_in};
use daemon::LogSummary;
use serde::Serialize;
use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use terminal::{CommandResult, OutputChoice, Table, format_time, joined, note};

#[derive(Serialize)]
struct Comparison<'a> {
    /// The best one first.
    logs: Vec<RankedLog<'a>>,
    unreadable: Vec<UnreadableLog<'a>>,
}

#[derive(Serialize)]
struct RankedLog<'a> {
    directory: std::borrow::Cow<'a, str>,
    #[serde(flatten)]
    summary: LogSummary,
}

#[derive(Serialize)]
struct UnreadableLog<'a> {
    directory: std::borrow::Cow<'a, str>,
    error: String,
}

pub(super) fn run(directories: &[PathBuf], output: OutputChoice) -> CommandResult {
    let mut found = Comparison { logs: Vec::new(), unreadable: Vec::new() };
    for path in directories.iter().map(PathBuf::as_path) {
        let directory = Path::to_string_lossy(path);
        match log_in(path) {
            Ok(log) => found.logs.push(RankedLog { directory, summary: log.summary() }),
            Err(error) => {
                note(&format!("warning: {error}"));
                found.unreadable.push(UnreadableLog { directory, error: error.to_string() });
            }
        }
    }
    found.logs.sort_by_key(|log| Reverse((log.summary.epoch, log.summary.end_offset)));
    let best = found.logs.first().ok_or_else(|| failed("no metadata log can be read; name other directories"))?;
    if let Some(other) = found.logs.iter().find(|log| log.summary.cluster_id != best.summary.cluster_id) {
        return Err(failed(format!(
            "{} belongs to the cluster {}, and {} to {}; compare the logs of one cluster",
            best.directory, best.summary.cluster_id, other.directory, other.summary.cluster_id
        )));
    }
    output.show(&found, |page| {
        let mut table =
            Table::new(&["DIRECTORY", "NODE", "EPOCH", "END OFFSET", "LAST RECORD", "VOTERS", "BROKERS", "TOPICS"]);
        for RankedLog { directory, summary: log } in &found.logs {
            let time = log.last_record_ms.map_or_else(|| "-".to_owned(), format_time);
            let voters = joined(&log.voters);
            let brokers = joined(&log.brokers);
            table.row(&[directory, &log.node, &log.epoch, &log.end_offset, &time, &voters, &brokers, &log.topics]);
        }
        page.line(&format!("Cluster {}", best.summary.cluster_id));
        page.table(table);
        page.line("Of all survivors, use the log with the highest epoch, and among those the highest end offset.");
    })
}

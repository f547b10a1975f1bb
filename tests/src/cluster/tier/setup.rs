//! The nodes, topics and tools that the campaigns share.

use crate::node::tier_directory::tiering_settings;
use crate::node::{BrokerOptions, BrokerProcess};
use crate::process::{self, prefixed};
use crate::raw::RawConnection;
use crate::subject::{self, Pollux};
use crate::{Result, topics};
use serde_json::Value;
use std::net::SocketAddr;
use std::time::Duration;

/// The sizes in the campaigns that need many segments and few bytes.
pub const SMALL_SEGMENT: usize = 32 << 10;
pub const SMALL_VALUE: usize = 3000;
/// The pause between two batches of a steady load.
pub const PACE: Duration = Duration::from_millis(20);
/// With this setting, a log keeps none of its copied segments.
pub const KEEP_NO_COPY: (&str, &str) = ("local.retention.bytes", "1");
const TOOL_PATIENCE: Duration = Duration::from_secs(600);

pub fn wall_millis() -> i64 {
    crate::driver::wall_time().0
}

pub fn ensure(holds: bool, otherwise: impl ToString) -> Result<()> {
    if holds { Ok(()) } else { Err(otherwise.to_string().into()) }
}

/// Runs a campaign with a lone node. `store` has the settings of its object store.
pub fn with_node<T>(
    store: &[String],
    namespace_mib: u64,
    campaign: impl FnOnce(&mut Pollux) -> Result<T>,
) -> Result<T> {
    let own =
        [store, &[format!("size={namespace_mib}MiB"), "cores=2".to_owned(), "lane_ring=4MiB".to_owned()]].concat();
    let mut node = Pollux::start_new(&BrokerOptions { settings: tiering_settings(), own, ..Default::default() })?;
    let result = campaign(&mut node).map_err(|fault| format!("{}\n{fault}", node.log_tail()));
    node.stop()?;
    let log = node.logged()?;
    ensure(!log.contains("panicked"), log)?;
    Ok(result?)
}

/// Creates a tiered topic with one partition, and with a replica on each node.
pub fn create_topic(node: SocketAddr, name: &str, segment_bytes: usize, settings: &[(&str, &str)]) -> Result<()> {
    let segment_bytes = segment_bytes.to_string();
    let tiered = [("remote.storage.enable", "true"), ("internal.segment.bytes", &segment_bytes)];
    topics::create(&mut RawConnection::new(node), name, 1, &[&tiered, settings].concat()).map(drop)
}

/// Runs `pollux tier`, and returns its report. It has to fail exactly if it reports problems.
pub fn tier_tool(node: SocketAddr, store: &[String], words: &[&str]) -> Result<Value> {
    let mut command = prefixed(&[], subject::program()?.as_os_str());
    command.arg("tier").args(words).args(["--json", "--bootstrap-server", &node.to_string()]);
    command.args(store.iter().flat_map(|setting| ["--set", setting]));
    let finished = process::run(command, "pollux tier", b"", TOOL_PATIENCE)?;
    let report = serde_json::from_str::<Value>(&finished.out).ok();
    let report = report.filter(|report| finished.success == report["problems"][0].is_null());
    Ok(report.ok_or_else(|| format!("pollux tier {words:?}: {}{}", finished.out, finished.err))?)
}

/// Fails unless `pollux tier check` finds only orphans, and none after their removal. Returns their number.
pub fn remove_orphans(node: SocketAddr, store: &[String]) -> Result<usize> {
    let first = tier_tool(node, store, &["check", "--older-than", "0s", "--remove-orphans", "--yes"])?;
    let second = tier_tool(node, store, &["check", "--older-than", "0s", "--verify"])?;
    let is_empty = |list: &Value| list.as_array().is_some_and(Vec::is_empty);
    let is_clean = [&first["problems"], &second["problems"], &second["orphans"]].into_iter().all(is_empty);
    let knows_all =
        second["segments"].as_u64() > Some(0) && second["foreign_objects"] == 0 && second["unknown_objects"] == 0;
    ensure(is_clean && knows_all, format!("pollux tier check has found {first}, and then {second}"))?;
    Ok(first["orphans"].as_array().map_or(0, Vec::len))
}

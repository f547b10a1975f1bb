//! The data directory that commit 1302bd43 has left after a kill (`tests/golden/README.md`).

use crate::commands::invocation::{Invocation, expect_equal};
use crate::node::NODE_PATIENCE;
use crate::tools::need;
use crate::{Result, jvm, process};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Without the topic whose transaction is still open.
const TOPICS: [&str; 7] = ["compacted", "compressed", "idempotent", "late", "plain", "transactions", "trimmed"];

fn stored(extension: &str) -> PathBuf {
    jvm::folder().join(format!("golden/data/format-3-killed.{extension}"))
}

pub fn cluster_id() -> Result<String> {
    let facts = std::fs::read_to_string(stored("txt"))?;
    Ok(facts.lines().find_map(|line| line.strip_prefix("cluster ")).ok_or("the facts name no cluster")?.to_owned())
}

pub fn unpack(data: &Path) -> Result<()> {
    std::fs::create_dir(data)?;
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xzf"]).arg(stored("tar.gz")).arg("-C").arg(data);
    need(process::run(tar, "tar", b"", NODE_PATIENCE)?, "tar").map(drop)
}

/// The old records and the offsets of an old group. Fails unless there are as many records as that release has read.
pub fn contents(broker: SocketAddr) -> Result<Vec<String>> {
    let printed = Invocation::at(broker, &format!("consume {} --until end --json", TOPICS.join(" "))).text()?;
    let mut lines: Vec<String> = printed.lines().map(str::to_owned).collect();
    lines.sort();
    let is_record = |fact: &&str| TOPICS.iter().any(|topic| fact.starts_with(&format!("record {topic}-")));
    expect_equal(lines.len(), std::fs::read_to_string(stored("txt"))?.lines().filter(is_record).count())?;
    let group = Invocation::at(broker, "group describe readers").json()?;
    lines.push(group.get("offsets").ok_or("the group has no offsets")?.to_string());
    Ok(lines)
}

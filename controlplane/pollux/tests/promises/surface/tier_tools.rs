//! The JSON of `pollux tier`.

use super::Facts;
use super::json::add;
use crate::tier_tools::node::TieredNode;
use std::fs;

/// Damages the source and the store, so that no list is empty.
pub fn results(facts: &mut Facts) {
    let node = TieredNode::start("local");
    node.add_sample("source");
    fs::remove_file(node.object("source", 26, "snapshot")).expect("removed");
    add("tier restore ", &node.json("tier restore txn --from source", 0), facts);
    let log = node.object("store", 0, "log");
    fs::rename(&log, log.with_extension("log#1")).expect("renamed");
    add("tier check ", &node.json("tier check --older-than 0s", 1), facts);
    node.add_sample("gap");
    fs::remove_file(node.object("gap", 12, "log")).expect("removed");
    add("tier restore ", &node.json("tier restore txn --as gap --from gap --accept-gaps", 0), facts);
}

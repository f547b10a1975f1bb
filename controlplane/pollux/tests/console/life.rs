//! The console beside a cluster: its charts, its restart and its end.

use super::{SMALL_NODE, announced, assert_refused, run, visit};
use crate::common::{is_alive, until};
use serde_json::json;

#[test]
fn the_console_of_three_nodes_has_charts_restarts_and_ends_with_them() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = run(folder.path(), &format!("{SMALL_NODE} --nodes 3 --console-allow-destructive"));
    let visitor = visit(&cluster);
    until("three nodes", || (visitor.get("overview")["nodes"][2]["free_bytes"].as_u64()? > 0).then_some(()));
    visitor.post("topics", json!({ "name": "orders", "replication_factor": 1 }));
    until("charts of all nodes", || {
        visitor.post("records", json!({ "topic": "orders" }));
        let charts = visitor.get("charts");
        let point = charts["points"].as_array()?.last()?;
        let has_data = point["produce_bytes"].as_f64()? > 0.0 && point["produce"]["p99"].as_f64()? > 0.0;
        (has_data && charts["note"].is_null()).then_some(())
    });

    let taken = announced(&cluster, "console").replace("http://", "");
    assert_refused(folder.path(), &format!("{SMALL_NODE} --console-listen {taken}"), "with --console-listen");
    assert_refused(folder.path(), &format!("{SMALL_NODE} --console-listen 0.0.0.0:0"), "needs TLS and a login");

    let first = cluster.kill_part("console");
    let second = until("a new console", || cluster.part("console").filter(|pid| *pid != first));
    assert_eq!(visitor.get("topics")["total"], 1);
    visitor.post("topic/delete", json!({ "topic": "orders", "id": visitor.get("topics")["items"][0]["id"] }));
    assert_eq!(visitor.get("topics")["total"], 0);
    cluster.process.begin_kill().unwrap();
    until("the end of the console", || (!is_alive(second)).then_some(()));
}

//! The harness reads the supervisor's log. These tests fail if the two no longer agree on its lines.

use crate::common::{Running, signal};
use rustix::process::Signal;
use std::panic::{AssertUnwindSafe, catch_unwind};

fn wait_for_restarts(node: &Running, count: usize) {
    node.wait_for("a restart", || (node.log().matches("pause_ms").count() == count).then_some(()));
}

#[test]
fn only_an_unplanned_restart_fails_a_node_that_is_dropped() {
    for format in ["--log-format=text", "--log-format=json"] {
        let folder = tempfile::tempdir().unwrap();
        let node = Running::start_with_flags(&folder.path().join("data"), &[format], &[]).ready();
        node.kill_part("controlplane");
        wait_for_restarts(&node, 1);
        node.process.ensure_no_crash().unwrap();
        signal(node.part("dataplane").unwrap(), Signal::KILL);
        wait_for_restarts(&node, 2);
        let panic = catch_unwind(AssertUnwindSafe(|| drop(node))).expect_err(format);
        let text = panic.downcast::<String>().unwrap();
        assert!(text.split_once("did not plan").is_some_and(|(_, line)| line.contains("dataplane")), "{text}");
    }
}

#[test]
fn a_refused_start_fails_unless_the_test_expects_it() {
    let folder = tempfile::tempdir().unwrap();
    let start = || Running::start(&folder.path().join("data"), &["nonsense=1"]);
    assert_eq!(start().wait_for_failure(), 78);
    let fault = start().process.wait_for_end().unwrap_err().to_string();
    assert!(fault.contains("unplanned exit status: 78"), "{fault}");
}

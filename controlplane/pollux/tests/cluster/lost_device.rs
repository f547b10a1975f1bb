//! `pollux replace-device` on one node. `devices.rs` runs it on each kind of device, and `cluster growth` under load.

use super::{TOPIC, assert_refused, assert_succeeds, create_topic, pollux, values, write};
use crate::common::Running;
use std::fs;

#[test]
fn only_an_explicit_replacement_gives_up_records() {
    let folder = tempfile::tempdir().unwrap();
    let data = &folder.path().join("data");
    assert_refused("replace-device", data, "has no metadata");
    let mut node = Running::start(data, &[]).ready();
    create_topic(&mut node.client());
    write(&mut [node.client()], b"old");
    assert!(pollux("replace-device --accept-loss", data).err.contains("already running"));
    node.stop();
    assert_refused("replace-device --accept-loss", data, "the log of Pollux node 1");
    assert_refused("replace-device --set=id=2", data, "belongs to node 1");
    let nowhere = folder.path().join("unmounted/image");
    assert!(!pollux(&format!("replace-device --accept-loss --set=device={}", nowhere.display()), data).success);
    assert_succeeds("doctor --set=listen=127.0.0.1:0", data);

    let old = folder.path().join("old");
    fs::rename(data.join("namespace"), &old).unwrap();
    assert!(pollux("start --listen 127.0.0.1:0", data).err.contains("pollux replace-device"));
    let listed = pollux("replace-device", data);
    assert!(listed.code == Some(78) && listed.out.contains(&format!("\n{TOPIC}-0\n")), "{listed:?}");
    assert!(!data.join("namespace").exists());

    let voter = || fs::read(data.join("controlplane/meta.properties")).unwrap();
    let before = voter();
    assert_succeeds("replace-device --accept-loss", data);
    // A crash before the last step leaves this.
    fs::rename(data.join("controlplane/namespace-id"), data.join("controlplane/namespace-id.pending")).unwrap();
    assert_refused("start --listen 127.0.0.1:0", data, "was interrupted");
    assert_succeeds("replace-device --accept-loss", data);
    assert_eq!(voter(), before);
    let with_old = pollux(&format!("doctor --set=listen=127.0.0.1:0 --set=device={}", old.display()), data);
    assert!(with_old.out.contains("a device that was replaced"), "{with_old:?}");

    let mut node = Running::start(data, &[]).ready();
    assert_eq!(values(write(&mut [node.client()], b"new")), [b"new"]);
    node.stop();
}

//! `data.device` with the executable: what is formatted and what is not, and how the tools find the device.

use crate::common::*;
use harness::TargetFault;
use harness::nvme_target::{NvmeTarget, TargetOptions};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// Runs a command in the folder, and checks its exit code and a part of its output. Returns the standard output.
#[track_caller]
fn expect(folder: &tempfile::TempDir, words: &[&str], code: i32, text: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.current_dir(folder.path()).args(words);
    let ran = harness::process::run(command, "pollux", b"", PATIENCE).unwrap();
    assert!(ran.code == Some(code) && (ran.out.contains(text) || ran.err.contains(text)), "{words:?}: {ran:?}");
    ran.out
}

/// A file with only the signature of btrfs. All places of Pollux's superblock are zeroes.
fn btrfs_image(path: &Path) {
    let file = File::create(path).unwrap();
    file.set_len(256 << 20).unwrap();
    file.write_all_at(b"_BHRfS_M", 0x10040).unwrap();
}

/// Erases the device, which `holds` something, and uses it with a node and with every tool.
fn erase_and_use(folder: &tempfile::TempDir, device: &str, serial: &str, holds: &str) {
    let set = format!("device={device}");
    let format = |more: &[&str], code, text| expect(folder, &[&["format", "--set", &set], more].concat(), code, text);
    format(&["--data", "data"], 78, holds);
    format(&["--data", "data", "--erase", "other"], 78, "is not the device other");
    expect(folder, &["doctor", device], 0, holds);
    format(&["--data", "data", "--erase", serial, "--set", "size=256MiB"], 0, "formatted");
    // The directory remembers its device.
    let mut node = Running::start(&folder.path().join("data"), &[]).ready();
    node.produce("stored", 200.0, 0.2);
    expect(folder, &["check", device], 4, device);
    node.stop();
    assert!(!folder.path().join("data/namespace").exists());
    format(&["--data", "data", "--erase", serial], 78, "formatted already");
    format(&["--data", "second"], 78, "the log of Pollux node 1");
    let dumped = expect(folder, &["dump", device, "partitions", "--json"], 0, "");
    let first: serde_json::Value = serde_json::from_str(dumped.lines().next().unwrap()).unwrap();
    let exported = expect(folder, &["export", "data", "--", first["partition"].as_str().unwrap(), "segment"], 0, "");
    let (counts, _names) = exported.split_once("\"partition\"").unwrap();
    expect(folder, &["import", device, "AAAAAAAAAAAAAAAAAAAD6A-0", "segment"], 0, counts);
    expect(folder, &["repair", device, "--extents", "--accept-loss"], 0, "");
    expect(folder, &["check", "data"], 0, "");
    let replace = ["replace-device", "--data", "data", "--set", "size=256MiB", "--accept-loss"];
    expect(folder, &replace, 78, "the log of Pollux node 1");
    expect(folder, &[&replace[..], &["--erase", serial]].concat(), 0, "stored-0");
    assert_eq!(expect(folder, &["dump", "data", "partitions"], 0, ""), "");
    let mut node = Running::start(&folder.path().join("data"), &[]).ready();
    node.produce("later", 200.0, 0.1);
    node.stop();
    std::fs::rename(folder.path().join("data"), folder.path().join("copy")).unwrap();
    expect(folder, &["start", "--data", "copy"], 78, "a copy of that directory must not use it");
    // Nothing of the old log is left after another format.
    format(&["--data", "second", "--erase", serial, "--set", "size=256MiB"], 0, "formatted");
    assert_eq!(expect(folder, &["dump", "second", "partitions"], 0, ""), "");
}

#[test]
fn a_file_elsewhere() {
    let folder = tempfile::tempdir().unwrap();
    let image = folder.path().join("image");
    btrfs_image(&image);
    let name = image.to_str().unwrap();
    let mut refused = Running::start(&folder.path().join("refused"), &[&format!("device={name}")]);
    refused.wait_for_failure();
    assert!(refused.log().contains("to protect that data"), "{}", refused.log());
    erase_and_use(&folder, name, name, "a btrfs file system");
}

#[test]
fn a_start_leaves_a_file_with_unknown_data_alone() {
    for at in [32 << 10, (256 << 20) - (64 << 10)] {
        let folder = tempfile::tempdir().unwrap();
        let file = File::create(folder.path().join("image")).unwrap();
        file.set_len(256 << 20).and_then(|()| file.write_all_at(b"data", at)).unwrap();
        expect(
            &folder,
            &["start", "--set", "device=image", "--set", "metrics=off", "--set", "size=256MiB"],
            1,
            "to protect that data",
        );
    }
}

#[test]
fn a_file_in_the_data_directory_moves_with_it() {
    let folder = tempfile::tempdir().unwrap();
    expect(&folder, &["format", "--data", "old", "--set", "device=old/log", "--set", "size=256MiB"], 0, "formatted");
    std::fs::rename(folder.path().join("old"), folder.path().join("new")).unwrap();
    expect(&folder, &["doctor", "new"], 0, "the log of Pollux");
}

/// A loop device. It is detached when this value is dropped.
struct Loop(String);

impl Drop for Loop {
    fn drop(&mut self) {
        let _ = Command::new("losetup").args(["-d", &self.0]).status();
    }
}

#[test]
fn a_block_device() {
    let folder = tempfile::tempdir().unwrap();
    btrfs_image(&folder.path().join("image"));
    let attached = Command::new("losetup").args(["--show", "-f"]).arg(folder.path().join("image")).output();
    let Some(attached) = attached.ok().filter(|output| output.status.success()) else {
        return println!("skipped: this user cannot make a loop device");
    };
    let device = Loop(String::from_utf8_lossy(&attached.stdout).trim().to_owned());
    expect(&folder, &["start", "--data", "data", "--set", &format!("device={}", device.0)], 78, "never formats");
    erase_and_use(&folder, &device.0, &device.0, "a btrfs file system");
}

#[test]
fn a_missing_device_is_not_created_as_a_file() {
    let folder = tempfile::tempdir().unwrap();
    expect(&folder, &["start", "--set", "device=/dev/pollux-missing"], 78, "never formats");
    expect(&folder, &["format", "--set", "device=/dev/pollux-missing"], 1, "does not exist");
    expect(&folder, &["doctor"], 0, "NVMe controllers on PCIe");
}

fn has_spdk() -> bool {
    NvmeTarget::is_usable(cfg!(feature = "spdk"))
}

#[test]
fn a_namespace_over_tcp() {
    let folder = tempfile::tempdir().unwrap();
    let advice = if cfg!(feature = "spdk") { "check that the target listens there" } else { "built without SPDK" };
    expect(&folder, &["check", "trtype:TCP traddr:127.0.0.1 trsvcid:1 subnqn:nqn.x ns:1"], 4, advice);
    if !has_spdk() {
        return;
    }
    let target = NvmeTarget::start_new(TargetOptions { sector_bytes: 512, ..TargetOptions::default() }).unwrap();
    let set = format!("device={}", target.transport_id());
    expect(&folder, &["start", "--set", &set], 78, "never formats");
    expect(&folder, &["format", "--set", &set], 0, "formatted");
    erase_and_use(&folder, &target.transport_id(), &"0".repeat(20), "the log of Pollux");
}

/// The store opens with at least three writes in a row, which take 21 s here. Without keep-alives, the target would
/// disconnect within 20 s.
#[test]
fn a_target_gets_keep_alives_while_the_store_opens() {
    const WRITE_TIME: Duration = Duration::from_secs(7);
    if !has_spdk() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let mut target = NvmeTarget::start_new(TargetOptions { polls: true, delays: true, ..Default::default() }).unwrap();
    expect(&folder, &["format", "--data", "data", "--set", &format!("device={}", target.transport_id())], 0, "");
    target.begin(TargetFault::SlowWrites(WRITE_TIME)).unwrap();
    let (began, node) = (Instant::now(), Running::start(&folder.path().join("data"), &[]));
    until("the recovery", || node.log().contains("opened the data").then_some(()));
    assert!(began.elapsed() >= 3 * WRITE_TIME && !node.log().contains("no longer uses"), "{}", node.log());
}

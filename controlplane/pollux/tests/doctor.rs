//! `pollux doctor --config` fails for the configurations with which `pollux start` fails.

use crate::common::{PATIENCE, Running, ports};
use harness::process::{FinishedProcess, run};
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

const CONFIG: &str = "[node]\nmetrics = \"off\"\n[network]\nlisten = \"127.0.0.1:0\"\n[data]\ndirectory = \"data\"\n";

fn pollux(folder: &Path, subcommand: &str, set: &[&str]) -> FinishedProcess {
    pollux_after("true", folder, subcommand, set)
}

/// Runs the executable after a command of the shell, such as `ulimit`.
fn pollux_after(preparation: &str, folder: &Path, subcommand: &str, set: &[&str]) -> FinishedProcess {
    fs::write(folder.join("node.toml"), CONFIG).unwrap();
    // Without this capability, the modes of files hold for root too.
    let as_root = ["setpriv", "--bounding-set=-dac_override", "--inh-caps=-dac_override"];
    let prefix = if rustix::process::geteuid().is_root() { &as_root[..] } else { &["env"] };
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{preparation} && exec \"$@\""), "sh"]);
    command.args(prefix).arg(env!("CARGO_BIN_EXE_pollux"));
    command.current_dir(folder).args([subcommand, "--config", "node.toml", "--set", "lane_ring=8MiB"]);
    command.args(set.iter().flat_map(|setting| ["--set", setting]));
    run(command, "pollux", b"", PATIENCE).unwrap()
}

#[track_caller]
fn both_fail(folder: &Path, set: &[&str], reason: &str) {
    doctor_fails(folder, set, reason);
    let start = pollux(folder, "start", set);
    assert!(!start.success, "{set:?}: {start:?}");
    // The start may have left files behind.
    doctor_fails(folder, set, reason);
}

#[track_caller]
fn doctor_fails(folder: &Path, set: &[&str], reason: &str) {
    assert_problem(&pollux(folder, "doctor", set), reason);
}

#[track_caller]
fn assert_problem(doctor: &FinishedProcess, reason: &str) {
    let says_why = doctor.out.lines().any(|line| line.starts_with("PROBLEM") && line.contains(reason));
    assert!(doctor.code == Some(1) && says_why, "{reason}: {doctor:?}");
}

#[test]
fn a_usable_configuration_passes_and_nothing_is_written() {
    let folder = tempfile::tempdir().unwrap();
    let doctor = pollux(folder.path(), "doctor", &[]);
    assert!(doctor.success && doctor.out.contains("ok      start"), "{doctor:?}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1, "only the configuration is there");
}

#[test]
fn what_stops_a_new_node_is_a_problem() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = format!("listen={}", taken.local_addr().unwrap());
    let metrics = format!("metrics={}", taken.local_addr().unwrap());
    let port = [
        "listen=:9092",
        "listener_ports=PLAINTEXT:a",
        "port.a.device=af_packet:absent",
        "port.a.addresses=['10.0.0.2/24']",
    ];
    let free = ports().0;
    let same_port = [format!("listen={free}"), format!("metrics={free}")];
    let port_reason = if cfg!(feature = "dpdk") { "no interface absent" } else { "needs DPDK" };
    for (set, reason) in [
        (&["cores=[1000]"][..], "CPU 1000"),
        (&[&listen[..]], "cannot listen"),
        (&[&metrics[..]], "metrics on"),
        (&["size=64MiB", "cores=60"], "too small"),
        (&[&same_port[0][..], &same_port[1]], "cannot listen"),
        (&["read_cache=1PiB"], "map memory"),
        (&["directory=node.toml/data"], "not a directory"),
        (&["device=absent/namespace"], "does not exist"),
        (
            &["device=trtype:TCP traddr:127.0.0.1 trsvcid:1 subnqn:nqn.2026-01.test:a ns:1"],
            "never formats a raw device",
        ),
        (&port, port_reason),
    ] {
        both_fail(tempfile::tempdir().unwrap().path(), set, reason);
    }
}

#[test]
fn what_stops_a_used_node_is_a_problem() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let mut node = Running::start(&data, &[]).ready();
    harness::topics::prepare_topic(node.address(), "kept", 1, &[]).unwrap();
    both_fail(folder.path(), &[], "namespace");
    node.stop();
    let lock = data.join("controlplane/.lock");
    fs::remove_file(&lock).unwrap();
    let doctor = pollux(folder.path(), "doctor", &[]);
    assert!(doctor.success && !lock.exists(), "{doctor:?}");
    both_fail(folder.path(), &["id=2"], "belongs to");
    let metadata = data.join("controlplane");
    let aside = folder.path().join("aside");
    fs::rename(&metadata, &aside).unwrap();
    doctor_fails(folder.path(), &[], "metadata about them is missing");
    fs::rename(&aside, &metadata).unwrap();
    let log = metadata.join("__cluster_metadata-0/00000000000000000000.log");
    let whole = fs::read(&log).unwrap();
    fs::write(&log, &whole[..whole.len() / 4]).unwrap();
    doctor_fails(folder.path(), &[], "put back");
    fs::remove_file(&log).unwrap();
    doctor_fails(folder.path(), &[], "put back");
    fs::write(&log, whole).unwrap();
    let state = metadata.join("__cluster_metadata-0/quorum-state");
    let intact = fs::read(&state).unwrap();
    fs::write(&state, "junk").unwrap();
    both_fail(folder.path(), &[], "quorum-state");
    fs::write(&state, intact).unwrap();
    fs::set_permissions(data.join("namespace"), fs::Permissions::from_mode(0o444)).unwrap();
    both_fail(folder.path(), &[], "cannot write");
    fs::remove_file(data.join("namespace")).unwrap();
    both_fail(folder.path(), &[], "missing or empty");
}

#[test]
fn limits_of_the_process_are_a_problem() {
    let new = tempfile::tempdir().unwrap();
    let used = tempfile::tempdir().unwrap();
    Running::start(&used.path().join("data"), &[]).ready().stop();
    for folder in [new.path(), used.path()] {
        assert_problem(&pollux_after("ulimit -f 2000", folder, "doctor", &[]), "ulimit -f");
        let start = pollux_after("ulimit -f 2000", folder, "start", &[]);
        assert!(start.code == Some(1) && start.err.contains("ulimit -f"), "{start:?}");
        assert_problem(&pollux_after("ulimit -n 16", folder, "doctor", &[]), "ulimit -n");
    }
}

#[test]
fn a_file_system_without_room_is_a_problem() {
    let folder = tempfile::tempdir().unwrap();
    let mounts = Command::new("unshare").args(["--mount", "mount", "-t", "tmpfs", "test"]).arg(folder.path()).output();
    if !mounts.is_ok_and(|output| output.status.success()) {
        return println!("skipped: a tmpfs cannot be mounted here");
    }
    fs::create_dir(folder.path().join("data")).unwrap();
    for (options, reason) in [("nr_inodes=10", "inodes"), ("size=20m", "no room for"), ("size=16k", "is full")] {
        // Each process mounts its own file system, which ends with it.
        let mount = format!("mount -t tmpfs -o {options} test data && exec \"$@\"");
        let preparation = format!("set -- unshare --mount sh -c '{mount}' sh \"$@\"");
        assert_problem(&pollux_after(&preparation, folder.path(), "doctor", &["size=256MiB"]), reason);
        let start = pollux_after(&preparation, folder.path(), "start", &["size=256MiB"]);
        assert!(start.code == Some(1) && start.err.contains("room"), "{options}: {start:?}");
    }
}

#[test]
fn the_drive_that_the_directory_remembers_is_checked() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().canonicalize().unwrap().join("data");
    fs::create_dir(&data).unwrap();
    fs::write(data.join("device"), format!("trtype:PCIe traddr:ffff:ff:1f.7 ns:1\n{}\n", data.display())).unwrap();
    doctor_fails(folder.path(), &[], "vfio binding of ffff:ff:1f.7");
}

#[test]
fn configure_writes_no_file_for_a_card_that_the_host_lacks() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.current_dir(folder.path());
    command.args(["configure", "--card", "face:00:00.0", "--address", "192.0.2.10/24", "--output", "pollux.toml"]);
    let refused = run(command, "pollux", b"", PATIENCE).unwrap();
    assert!(refused.code == Some(2) && refused.err.contains("the host has no device face:00:00.0"), "{refused:?}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}

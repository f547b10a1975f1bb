//! A node with several drives: what a start does with missing, swapped and foreign ones, and the commands and tools for them.

use crate::common::records::{create_topic, is_final_response, one_record, read};
use crate::common::{PATIENCE, Running, ports, until};
use perf::client::produce_request;
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

const TOPIC: &str = "spread";
const PARTITIONS: i32 = 6;
const THREE: &str = "log.dirs=a,b,c";

/// The working directory of a node, in which each drive is a folder.
struct Site(tempfile::TempDir);

impl Site {
    fn new() -> Site {
        Site(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().canonicalize().unwrap().join(name)
    }

    /// Spaces separate the words of `line`, and those of `set`.
    fn command(&self, line: &str, set: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
        command.current_dir(self.0.path()).args(line.split(' '));
        let size = if set.contains("size=") { "" } else { "size=64MiB" };
        if !set.is_empty() {
            let settings = format!("{set} {size} lane_ring=4MiB cores=1");
            command.args(settings.split_whitespace().map(|setting| format!("--set={setting}")));
        }
        command
    }

    /// Checks the exit code and a part of the output. Returns the standard output.
    #[track_caller]
    fn expect(&self, line: &str, set: &str, code: i32, text: &str) -> String {
        let ran = harness::process::run(self.command(line, set), line, b"", PATIENCE).unwrap();
        assert!(ran.code == Some(code) && (ran.out.contains(text) || ran.err.contains(text)), "{line} {set}: {ran:?}");
        ran.out
    }

    #[track_caller]
    fn refuses_start(&self, set: &str, code: i32, text: &str) {
        self.expect("start --listen=127.0.0.1:0", &format!("{set} metrics=off"), code, text);
    }

    fn start(&self, set: &str) -> Running {
        let (port, metrics) = ports();
        let command = self.command("start", &format!("{set} listen={port} metrics={metrics}"));
        let node = Running::spawn(command, port, metrics);
        node.wait_for("the node to be ready", || node.log().find("ready"));
        node
    }

    /// Starts a new node, and gives each partition its number as a record.
    fn start_and_fill(&self, set: &str) -> Running {
        let node = self.start(set);
        let mut client = node.client();
        create_topic(&mut client, TOPIC, PARTITIONS);
        for index in 0..PARTITIONS {
            let request = produce_request(TOPIC, index, one_record(&[index as u8]).into(), -1, PATIENCE);
            let mut write = || client.call(12, &request).unwrap().responses[0].partition_responses[0].error_code;
            assert_eq!(until("a leader", || Some(write()).filter(|code| is_final_response(*code))), 0);
        }
        node
    }

    /// The drives of `pollux drive list`.
    fn drives(&self, set: &str) -> Vec<Value> {
        serde_json::from_str(&self.expect("drive list --json", set, 0, "")).unwrap()
    }

    fn states(&self, set: &str) -> Vec<String> {
        self.drives(set).iter().map(|drive| drive["state"].as_str().unwrap().to_owned()).collect()
    }

    /// The partitions of the topic that a drive of the node in `data` stores.
    fn partitions_on(&self, data: &str, drive: &str) -> Vec<i32> {
        let dumped = self.expect(&format!("dump {data} partitions --json --drive {drive}"), "", 0, "");
        let lines = dumped.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let own = lines.filter(|line| line["kind"] == "partition" && line["topic"] == TOPIC);
        own.map(|line| line["partition"].as_str().unwrap().rsplit('-').next().unwrap().parse().unwrap()).collect()
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    fn swap(&self, one: &str, other: &str) {
        self.rename(one, "aside");
        self.rename(other, one);
        self.rename("aside", other);
    }
}

#[track_caller]
fn assert_has_records(node: &Running, partitions: impl IntoIterator<Item = i32>) {
    let mut client = node.client();
    for index in partitions {
        assert_eq!(read(&mut client, TOPIC, index, 0), Ok(vec![(0, vec![index as u8])]), "partition {index}");
    }
}

#[test]
fn a_drive_fails_when_its_file_is_deleted_truncated_or_replaced() {
    let site = Site::new();
    let mut node = site.start_and_fill("log.dirs=a,b,c,d,e");
    fs::remove_dir_all(site.path("b")).unwrap();
    fs::File::options().write(true).open(site.path("c/namespace")).unwrap().set_len(1 << 20).unwrap();
    fs::copy(site.path("d/namespace"), site.path("d/copy")).unwrap();
    site.rename("d/copy", "d/namespace");
    let length = fs::metadata(site.path("e/namespace")).unwrap().len();
    fs::File::create(site.path("e/namespace")).unwrap().set_len(length).unwrap();
    node.wait_for("four failed drives", || (node.log().matches("a drive has failed").count() == 4).then_some(()));
    let mut client = node.client();
    let is_taken = |index: &i32| {
        let request = produce_request(TOPIC, *index, one_record(b"late").into(), 1, PATIENCE);
        client.call(12, &request).unwrap().responses[0].partition_responses[0].error_code == 0
    };
    let taken = Vec::from_iter((0..PARTITIONS).filter(is_taken));
    node.stop();
    let mut working = site.partitions_on("a", site.path("a").to_str().unwrap());
    working.sort_unstable();
    assert!(!taken.is_empty() && taken == working, "{taken:?} {working:?}");
}

#[test]
fn swapped_reordered_and_missing_mounts_lose_nothing() {
    let site = Site::new();
    site.start_and_fill(THREE).stop();
    let on_c = site.partitions_on("a", "c");
    assert_eq!(on_c.len(), 2);
    let ids = |set| site.drives(set).iter().map(|drive| drive["id"].clone()).collect::<Vec<_>>();
    let before = ids(THREE);

    // The metadata moves with its mount.
    site.swap("a", "b");
    site.rename("c", "unmounted");
    let mut node = site.start("log.dirs=c,a,b");
    assert_has_records(&node, (0..PARTITIONS).filter(|index| !on_c.contains(index)));
    node.stop();
    assert!(!site.path("c").exists());
    assert_eq!(site.states(THREE), ["working", "working", "failed"]);
    assert_eq!(ids(THREE), [1, 0, 2].map(|at| before[at].clone()));
    site.expect("doctor", &format!("{THREE} listen=0 metrics=off"), 0, "the node starts without");
    site.expect("check b", "", 4, "status: clean");
    site.refuses_start("log.dirs=a,b", 78, "pollux drive remove");

    site.rename("b", "b-unmounted");
    site.refuses_start(THREE, 78, "whose data directory is not there");
    assert!(!site.path("b").exists() && !site.path("a/controlplane").exists());
    site.rename("b-unmounted", "b");

    site.expect("drive add", "log.dirs=a,b,unmounted", 0, "is now");
    let mut node = site.start("log.dirs=a,b,unmounted");
    assert_has_records(&node, 0..PARTITIONS);
    node.stop();
}

#[test]
fn devices_are_known_by_their_ids() {
    let site = Site::new();
    let set = r#"directory=data device=["x","y"]"#;
    site.start_and_fill(set).stop();
    let of_first = site.partitions_on("data", "data/drive-1");
    site.swap("x", "y");
    assert_eq!(site.partitions_on("data", "data/drive-1"), of_first);
    let mut node = site.start(set);
    assert_has_records(&node, 0..PARTITIONS);
    node.stop();
    let first = &site.drives("directory=data")[0];
    assert_eq!(first["name"].as_str(), site.path("data/drive-1").to_str());
    assert_eq!(first["device"].as_str(), site.path("y").to_str());
    site.refuses_start("directory=data device=x", 78, "data.device does not name it");

    site.rename("y", "own");
    site.expect("format", "directory=other id=2 device=y", 0, "formatted");
    let foreign = fs::read(site.path("y")).unwrap();
    site.refuses_start(set, 1, "node 2");
    site.expect("repair data --accept-loss", "", 4, "no longer holds the drive");
    site.expect("drive replace data/drive-1 --accept-loss", set, 78, "the log of Pollux node 2");
    assert!(fs::read(site.path("y")).unwrap() == foreign);

    fs::copy(site.path("x"), site.path("y")).unwrap();
    site.refuses_start(set, 65, "hold the same drive");
    site.expect("drive replace data/drive-1 --accept-loss --erase=any", set, 78, "Name each device once");
    site.rename("own", "y");
    let mut node = site.start(set);
    assert_has_records(&node, 0..PARTITIONS);
    node.stop();

    site.rename("data", "copy");
    site.refuses_start("directory=copy", 78, "a copy of that directory must not use it");
}

#[test]
fn a_swap_outdates_no_file_and_costs_no_healthy_drive() {
    let site = Site::new();
    let set = "log.dirs=a,b metadata.log.dir=meta";
    fs::create_dir(site.path("b")).unwrap();
    fs::write(site.path("b/device"), format!("{}\n", site.path("y").display())).unwrap();
    site.start_and_fill(set).stop();
    site.swap("a/namespace", "y");
    for _ in 0..2 {
        let mut node = site.start(set);
        assert_has_records(&node, 0..PARTITIONS);
        node.stop();
    }
    // The drive of b is back on y, and the other one is lost.
    site.rename("a/namespace", "y");
    site.expect("drive replace b --accept-loss", set, 78, "are intact on");
}

#[test]
fn a_drive_that_is_named_twice_is_refused_before_anything_is_made() {
    let site = Site::new();
    fs::create_dir(site.path("a")).unwrap();
    std::os::unix::fs::symlink("a", site.path("link")).unwrap();
    site.refuses_start("log.dirs=a,link", 78, "are the same folder");
    site.refuses_start("log.dirs=a,link/inner", 78, "lies within");
    fs::create_dir(site.path("b")).unwrap();
    fs::write(site.path("b/device"), format!("{}\n", site.path("link/namespace").display())).unwrap();
    site.expect("format", "log.dirs=a,b", 78, "are the same device");
    assert_eq!(fs::read_dir(site.path("a")).unwrap().count(), 0);
}

#[test]
fn an_interrupted_format_is_mended_and_a_finished_one_is_final() {
    let site = Site::new();
    let set = "log.dirs=a,b metadata.log.dir=meta size=auto";
    // The format ends after the first drive, because the folder of the second device is missing.
    fs::create_dir(site.path("b")).unwrap();
    fs::write(site.path("b/device"), "late/image\n").unwrap();
    site.expect("format", set, 1, "late/image");
    assert!(site.path("a/namespace").exists());
    fs::create_dir(site.path("b/late")).unwrap();
    site.expect("format", set, 0, "formatted meta");
    assert_eq!(site.states(set), ["working", "working"]);

    let promised = |file| match nvme_tools::inspect(&base::DeviceName::Path(site.path(file))).unwrap().contents {
        nvme_format::contents::DeviceContents::Namespace(found) => found.map.blocks_max * base::BLOCK_SIZE as u64,
        other => panic!("{file} holds {other}"),
    };
    let free = nvme_device::free_bytes(site.0.path()).unwrap();
    assert_eq!(promised("a/namespace"), promised("b/late/image"));
    assert!(promised("a/namespace") < free / 3 * 2, "each has 45 % of the free space");

    // Older releases read a directory id from this file.
    let mark = fs::read_to_string(site.path("meta/controlplane/namespace-id")).unwrap();
    assert!(mark.trim().parse::<base::Uuid>().is_err());
    fs::remove_dir_all(site.path("a")).unwrap();
    site.start(set).stop();
    assert!(!site.path("a").exists());
    fs::remove_file(site.path("meta/controlplane/drives")).unwrap();
    site.refuses_start(set, 78, "it is missing");
}

#[test]
fn commands_add_replace_and_remove_one_drive_and_leave_the_others() {
    let site = Site::new();
    let mut node = site.start_and_fill("log.dirs=a");
    site.expect("drive add", THREE, 1, "already running");
    node.stop();
    let kept =
        || ["meta.properties", "dataplane-run"].map(|file| fs::read(site.path("a/controlplane").join(file)).ok());
    let before = kept();
    assert_eq!(site.states(THREE), ["working", "unused", "unused"]);
    site.expect("drive add b", "log.dirs=a", 78, "add it to log.dirs");
    site.expect("drive add a/inner", "directory=a", 78, "lies within");
    site.expect("drive remove a", THREE, 78, "the only drive");
    site.expect("drive add", THREE, 0, "has 3 drives");

    // A crash before the list names the third drive leaves this.
    let id = site.drives(THREE)[2]["id"].as_str().unwrap().to_owned();
    site.expect("drive remove c", THREE, 0, "no longer uses");
    site.expect("drive add", THREE, 78, "the log of Pollux node 1");
    fs::write(site.path("a/controlplane/drives.pending"), format!("{id}\n{}\n", site.path("c").display())).unwrap();
    site.expect("drive add", THREE, 0, &id);

    site.expect("drive remove a", THREE, 78, "pollux cluster drain 1 --drive");
    site.expect("replace-device", THREE, 78, "with --drive");
    fs::remove_dir_all(site.path("b")).unwrap();
    let replaced = site.expect("drive replace b", THREE, 0, "has an empty namespace");
    assert!(!replaced.contains(TOPIC), "{replaced}");
    // A crash before the last step leaves this.
    let pending = format!("{}\n{}\n", site.drives(THREE)[1]["id"].as_str().unwrap(), site.path("b").display());
    fs::write(site.path("a/controlplane/namespace-id.pending"), pending).unwrap();
    site.refuses_start(THREE, 78, "was interrupted");
    site.expect("drive replace c", THREE, 78, "was interrupted");
    site.expect("replace-device --drive b", THREE, 0, "has an empty namespace");
    assert!(kept() == before && before.iter().all(Option::is_some));

    site.rename("a/namespace", "aside");
    site.expect("drive remove a", THREE, 78, "6 partitions would lose records");
    site.rename("aside", "a/namespace");
    site.expect("drive remove c", THREE, 0, "no longer uses");
    let mut node = site.start("directory=a");
    assert_has_records(&node, 0..PARTITIONS);
    node.stop();
}

#[test]
fn the_tools_find_the_drive_of_a_partition() {
    let site = Site::new();
    let set = "log.dirs=a,b metadata.log.dir=meta";
    let mut node = site.start_and_fill(set);
    create_topic(&mut node.client(), "empty", 2);
    (0..2).for_each(|index| assert_eq!(read(&mut node.client(), "empty", index, 0), Ok(Vec::new())));
    node.stop();
    assert!(site.path("meta/controlplane").is_dir() && !site.path("meta/namespace").exists());
    for tool in ["check", "repair"] {
        let report: Value = serde_json::from_str(&site.expect(&format!("{tool} meta --json"), "", 0, "")).unwrap();
        assert_eq!(report["drives"][1]["drive"].as_str(), site.path("b").to_str());
    }
    assert_eq!(site.expect("doctor meta", "", 0, "").lines().count(), 2);
    let on_b = site.partitions_on("meta", "b");
    let partition = format!("{TOPIC}-{}", on_b[0]);
    site.expect(&format!("dump meta {partition}"), "", 0, &format!("drive={}", site.path("b").display()));
    site.expect(&format!("export meta {partition} segment"), "", 0, "\"batches\":1");
    for index in 0..2 {
        site.expect(&format!("import meta empty-{index} segment"), "", 0, "\"batches\":1");
    }
    let mut node = site.start(set);
    for index in 0..2 {
        assert_eq!(read(&mut node.client(), "empty", index, 0), Ok(vec![(0, vec![on_b[0] as u8])]));
    }
    node.stop();

    // Of two copies, the longer one counts, whichever drive has it.
    for (long, short, id) in [("a", "b", "AAAAAAAAAAAAAAAAAAAD6A-0"), ("b", "a", "AAAAAAAAAAAAAAAAAAAD6A-1")] {
        let mut batches = fs::read(site.path("segment")).unwrap();
        let mut second = batches.clone();
        second[7] = 1;
        batches.extend(second);
        fs::write(site.path("longer"), batches).unwrap();
        site.expect(&format!("import meta {id} longer --drive {long}"), "", 0, "");
        site.expect(&format!("import meta {id} segment --drive {short}"), "", 0, "");
        site.expect(&format!("export meta {id} copy-{long}"), "", 0, "\"batches\":2");
    }

    site.rename("b", "unmounted");
    site.expect(&format!("export meta {partition} other"), "", 4, "unless it lies on");
    let losses = site.expect("drive replace b", set, 78, "would lose records");
    site.expect("drive remove b --accept-loss", set, 0, "no longer uses");
    let mut node = site.start("log.dirs=a metadata.log.dir=meta");
    assert_has_records(&node, (0..PARTITIONS).filter(|index| !on_b.contains(index)));
    node.stop();
    assert!((0..PARTITIONS).all(|index| losses.contains(&format!("{TOPIC}-{index}")) == on_b.contains(&index)));
}

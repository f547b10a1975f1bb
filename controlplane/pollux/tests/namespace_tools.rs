//! Runs the tools for a stopped node as an operator would, with intact and with damaged data, and starts the node
//! afterwards.

use crate::common;

use base::{BLOCK_SIZE, Random, ShardId, SortedSet};
use common::records::*;
use common::*;
use nvme_format::directory::Directory;
use perf::client::{Connection, produce_request};
use serde_json::Value;
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{DeleteTopicsRequest, MetadataRequest};

const STORAGE_ERROR: i16 = ErrorCode::KafkaStorageError.code();
const PARTITIONS: i32 = 3;
/// The partition that the tests damage.
const VICTIM: i32 = 1;
const TOPIC: &str = "held";
/// The name of a topic that is also a valid id.
const LIKE_AN_ID: &str = "orders-of-the-shop-USA";

/// The records of a partition by offset.
type Values = Vec<Vec<u8>>;

/// A node's directory, and the acknowledged records of its partitions.
struct Site {
    _folder: tempfile::TempDir,
    data: PathBuf,
    random: Random,
    held: Vec<Values>,
}

impl Site {
    fn new(seed: u64) -> Site {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        Site { _folder: folder, data, random: Random::from_seed(seed), held: vec![Values::new(); PARTITIONS as usize] }
    }

    fn start(&self) -> Running {
        Running::start(&self.data, &[]).ready()
    }

    fn produce(&mut self, node: &mut Connection, index: i32, size: usize) {
        let mut value = vec![0; size];
        self.random.fill(&mut value);
        let offset = produce(node, index, &value).expect("acknowledged");
        let held = &mut self.held[index as usize];
        assert_eq!(offset, held.len() as i64);
        held.push(value);
    }

    fn fill(&mut self, node: &mut Connection, sizes: &[usize]) {
        for size in sizes {
            (0..PARTITIONS).for_each(|index| self.produce(node, index, *size));
        }
    }

    /// Appends a record to a partition, and checks that all its records can be read.
    fn serves(&mut self, node: &mut Connection, index: i32) {
        self.produce(node, index, 700);
        assert!(read(node, TOPIC, index, 0) == Ok(self.numbered(index)), "partition {index} is not what it was");
    }

    /// The records of a partition with their offsets.
    fn numbered(&self, index: i32) -> Vec<(i64, Vec<u8>)> {
        (0..).zip(self.held[index as usize].iter().cloned()).collect()
    }

    /// Checks that the node serves all partitions but the damaged one.
    fn check_all_but_one_are_served(&mut self) {
        let mut running = self.start();
        let mut node = running.client();
        assert_eq!(produce(&mut node, VICTIM, b"refused"), Err(STORAGE_ERROR));
        assert_eq!(read(&mut node, TOPIC, VICTIM, 0), Err(STORAGE_ERROR));
        (0..PARTITIONS).filter(|index| *index != VICTIM).for_each(|index| self.serves(&mut node, index));
        assert!(running.log().contains("the partition is offline until it is repaired"), "{}", running.log());
        running.stop();
    }

    /// Checks that the repaired node serves all partitions, and that `check` finds no damage.
    fn serves_all(&mut self) {
        let mut running = self.start();
        let mut node = running.client();
        (0..PARTITIONS).for_each(|index| self.serves(&mut node, index));
        running.stop();
        self.is_clean();
    }

    fn tool(&self, words: &[&str]) -> (i32, String) {
        let (name, rest) = words.split_first().expect("a tool");
        let output = Command::new(env!("CARGO_BIN_EXE_pollux")).arg(name).arg(&self.data).args(rest).output();
        let output = output.expect("it runs");
        let (out, log) = (String::from_utf8(output.stdout).expect("text"), String::from_utf8_lossy(&output.stderr));
        (output.status.code().unwrap_or_else(|| panic!("{words:?} was killed: {log}")), out)
    }

    fn check(&self) -> (i32, Value) {
        let (code, out) = self.tool(&["check", "--json"]);
        (code, serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}")))
    }

    fn is_clean(&self) {
        let (code, report) = self.check();
        assert_eq!((code, &report["status"]), (0, &Value::from("clean")), "{report}");
    }

    fn dump(&self, what: &str) -> Vec<Value> {
        let (code, out) = self.tool(&["dump", what, "--json"]);
        assert_eq!(code, 0, "{what}");
        out.lines().map(|line| serde_json::from_str(line).expect("an object a line")).collect()
    }

    /// Checks the output of `check` and `repair` if only one partition may have lost records.
    fn is_repaired(&mut self, victim: &str, from: i64) {
        let (code, report) = self.check();
        assert_eq!(code, 2, "{report}");
        let suspects = report["suspects"].as_array().expect("a list");
        assert_eq!(suspects.len(), 1, "{report}");
        assert_eq!((&suspects[0]["partition"], &suspects[0]["from"]), (&victim.into(), &from.into()), "{report}");
        let (code, plan) = self.tool(&["repair"]);
        assert!(code == 2 && plan.contains(victim) && plan.contains("nothing was changed"), "{plan}");
        let (code, done) = self.tool(&["repair", "--accept-loss"]);
        assert!(code == 0 && done.contains("given up:") && done.contains(victim), "{done}");
        assert_eq!(done.matches("partition ").count(), 1, "{done}");
        let audit = std::fs::read_to_string(self.data.join("repair.log")).expect("written");
        assert!(audit.contains(victim), "{audit}");
        self.is_clean();
    }

    fn flip(&self, block: u64, byte: usize) {
        let file = File::options().read(true).write(true).open(self.data.join("namespace")).expect("a namespace");
        let at = block * BLOCK_SIZE as u64 + byte as u64;
        let mut bytes = [0];
        file.read_exact_at(&mut bytes, at).expect("read");
        file.write_all_at(&[bytes[0] ^ 0x10], at).expect("written");
    }

    fn bytes(&self, block: u64, len: usize) -> Vec<u8> {
        let mut bytes = vec![0; len];
        let file = File::open(self.data.join("namespace")).expect("a namespace");
        file.read_exact_at(&mut bytes, block * BLOCK_SIZE as u64).expect("read");
        bytes
    }
}

/// The name of a partition in the output of the tools.
fn name(node: &mut Connection, index: i32) -> String {
    let topic = MetadataRequestTopic { name: Some(TOPIC.into()), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
    let answer = node.call(12, &request).expect("answered");
    format!("{}-{index}", answer.topics[0].topic_id)
}

fn produce(node: &mut Connection, index: i32, value: &[u8]) -> Result<i64, i16> {
    let request = produce_request(TOPIC, index, one_record(value).into(), -1, Duration::from_secs(30));
    until("a final response to a produce request", || {
        let answer = node.call(9, &request).expect("answered");
        let partition = &answer.responses[0].partition_responses[0];
        let result = if partition.error_code == 0 { Ok(partition.base_offset) } else { Err(partition.error_code) };
        is_final_response(partition.error_code).then_some(result)
    })
}

fn number(value: &Value, name: &str) -> u64 {
    value[name].as_u64().unwrap_or_else(|| panic!("no {name} in {value}"))
}

#[test]
fn an_intact_partition_can_be_moved_to_a_new_node() {
    let mut site = Site::new(1);
    let mut running = site.start();
    let mut node = running.client();
    create_topic(&mut node, TOPIC, PARTITIONS);
    site.fill(&mut node, &[300, 20_000, 900, 70_000]);
    let moved = name(&mut node, VICTIM);
    let (code, _) = site.tool(&["check"]);
    assert_eq!(code, 4, "a namespace in use is not checked");
    running.kill();
    // These restarts raise the leader epoch above that of the new node.
    let mut running = site.start();
    site.fill(&mut running.client(), &[800]);
    running.stop();
    site.is_clean();
    let (code, text) = site.tool(&["check"]);
    assert!(code == 0 && text.contains("finds 3 partitions, 0 of them suspect"), "{text}");
    for (what, kinds) in [
        ("superblock", &["superblock", "superblock-copy"][..]),
        ("regions", &["region", "slabs"]),
        ("roots", &["root"]),
        ("lanes", &["end"]),
        ("lane=0", &["end"]),
        ("partitions", &["partition", "segment", "extent"]),
        (&moved, &["batch"]),
    ] {
        let dumped = site.dump(what);
        let found: SortedSet<&str> = dumped.iter().filter_map(|line| line["kind"].as_str()).collect();
        assert!(kinds.iter().all(|kind| found.contains(kind)), "{what}: {found:?}");
    }
    let partitions = site.dump("partitions");
    let line = partitions.iter().find(|line| line["kind"] == "partition" && line["partition"] == moved.as_str());
    let line = line.expect("it is named");
    assert_eq!((number(line, "log_start"), number(line, "end")), (0, 5), "{line}");
    let batches = site.dump(&moved);
    assert!(batches.len() == 5 && number(&batches[4], "epoch") > 0, "{batches:?}");

    let segment = site.data.join("00000000000000000000.log");
    let segment = segment.to_str().expect("a path in text");
    let (code, done) = site.tool(&["export", &moved, segment]);
    assert!(code == 0 && done.contains("\"batches\":5"), "{done}");
    let mut other = Site::new(2);
    let mut running = other.start();
    let mut node = running.client();
    create_topic(&mut node, TOPIC, PARTITIONS);
    other.produce(&mut node, 0, 100);
    let (empty, full) = (name(&mut node, VICTIM), name(&mut node, 0));
    running.stop();
    assert_eq!(other.tool(&["import", &full, segment]).0, 4, "import does not overwrite records");
    let (code, done) = other.tool(&["import", &empty, segment]);
    assert!(code == 0 && done.contains("\"batches\":5"), "{done}");
    other.is_clean();
    other.held[VICTIM as usize] = site.held[VICTIM as usize].clone();
    other.serves_all();
}

#[test]
fn damage_in_the_journal_affects_only_the_partition_that_lost_records() {
    let mut site = Site::new(3);
    let mut running = site.start();
    let mut node = running.client();
    create_topic(&mut node, TOPIC, PARTITIONS);
    site.fill(&mut node, &[300, 20_000, 900]);
    let victim = name(&mut node, VICTIM);
    site.produce(&mut node, VICTIM, 500);
    // Later commits prove that the records of the other partitions are complete, and that some of this one are missing.
    for index in (0..PARTITIONS).filter(|index| *index != VICTIM) {
        site.produce(&mut node, index, 500);
        site.produce(&mut node, index, 500);
    }
    running.kill();
    let (code, report) = site.check();
    assert_eq!((code, &report["status"]), (1, &Value::from("recoverable")), "{report}");
    let lanes = site.dump("lanes");
    let append = |line: &&Value| line["kind"] == "append-inline" && line["partition"] == victim.as_str();
    let last = lanes.iter().rfind(append).expect("its last append");
    let commit = |line: &&Value| line["kind"] == "commit" && line["sequence"] == last["sequence"];
    let commit = lanes.iter().find(commit).expect("its commit");
    let regions = site.dump("regions");
    let ring = format!("lane {}", number(commit, "lane"));
    let ring = regions.iter().find(|region| region["name"] == ring.as_str()).expect("its ring");
    site.flip(number(ring, "block") + number(commit, "position") % number(ring, "blocks"), 300);

    let lost = site.held[VICTIM as usize].len() - 1;
    let (code, report) = site.check();
    assert_eq!(code, 2, "{report}");
    site.check_all_but_one_are_served();
    site.is_repaired(&victim, lost as i64);
    site.held[VICTIM as usize].truncate(lost);
    site.serves_all();
}

#[test]
fn a_damaged_blob_in_both_checkpoints_affects_only_its_partition() {
    let mut site = Site::new(4);
    let mut running = site.start();
    let mut node = running.client();
    create_topic(&mut node, TOPIC, PARTITIONS);
    site.fill(&mut node, &[300, 20_000, 900]);
    let victim = name(&mut node, VICTIM);
    running.stop();
    // After another run, both checkpoints contain the blob.
    let mut running = site.start();
    site.fill(&mut running.client(), &[400]);
    running.stop();
    let mut places = SortedSet::new();
    for root in site.dump("roots").iter().filter(|root| root["state"] == "whole") {
        let len = number(root, "directory_bytes") as usize;
        if len == 0 {
            continue;
        }
        let shard = ShardId(number(root, "shard") as u16);
        let directory = Directory::decode(&site.bytes(number(root, "directory"), len), shard).expect("a directory");
        let of_victim = directory.entries.iter().filter(|entry| entry.id.to_string() == victim);
        for copy in of_victim.flat_map(|entry| &entry.copies) {
            let first = copy.blocks.ranges().next().expect("a blob has a block");
            places.insert((first.start.0, usize::from(copy.at)));
        }
    }
    assert!(!places.is_empty(), "a checkpoint has it");
    places.iter().for_each(|(block, at)| site.flip(*block, at + 40));

    let (code, report) = site.check();
    assert_eq!(code, 2, "{report}");
    site.check_all_but_one_are_served();
    site.is_repaired(&victim, 0);
    site.held[VICTIM as usize].clear();
    site.serves_all();
}

/// A start does not read extents, so the node serves the partition except for the damaged offsets. After a repair,
/// consumers can skip these offsets.
#[test]
fn a_damaged_extent_can_be_skipped_after_a_repair() {
    let mut site = Site::new(5);
    let mut running = site.start();
    let mut node = running.client();
    create_topic(&mut node, TOPIC, PARTITIONS);
    site.fill(&mut node, &[300, 40_000, 40_000, 900]);
    let victim = name(&mut node, VICTIM);
    running.stop();
    let partitions = site.dump("partitions");
    let extent = |line: &&Value| line["kind"] == "extent" && line["partition"] == victim.as_str();
    let extent = partitions.iter().find(extent).expect("it has extents");
    site.flip(number(extent, "block"), 1000);

    let (code, report) = site.check();
    assert_eq!(code, 3, "{report}");
    let findings = report["findings"].as_array().expect("a list");
    assert!(findings.iter().all(|finding| finding["partition"] == victim.as_str()), "{report}");
    let (code, plan) = site.tool(&["repair", "--accept-loss"]);
    assert!(code == 0 && plan.contains("nothing has to be given up"), "{plan}");
    let mut running = site.start();
    let mut node = running.client();
    assert_eq!(read(&mut node, TOPIC, VICTIM, 0), Err(STORAGE_ERROR));
    site.produce(&mut node, VICTIM, 600);
    assert!(
        read(&mut node, TOPIC, VICTIM, 3).as_deref() == Ok(&site.numbered(VICTIM)[3..]),
        "later records can be read"
    );
    (0..PARTITIONS).filter(|index| *index != VICTIM).for_each(|index| site.serves(&mut node, index));
    running.stop();

    let (code, plan) = site.tool(&["repair", "--extents"]);
    assert!(code == 2 && plan.contains(&victim) && plan.contains("nothing was changed"), "{plan}");
    let (code, done) = site.tool(&["repair", "--extents", "--accept-loss", "--json"]);
    assert_eq!(code, 0, "{done}");
    let done: Value = serde_json::from_str(&done).expect("an object");
    let [loss] = &done["losses"].as_array().expect("a list")[..] else { panic!("{done}") };
    assert_eq!((&loss["what"], &loss["partition"]), (&"offsets".into(), &victim.as_str().into()), "{done}");
    let (from, to) = (number(loss, "from") as i64, number(loss, "to") as i64);
    assert!(from < to && to <= 3, "{done}");
    site.is_clean();
    let (_, report) = site.check();
    assert_eq!(report["given_up"][0]["from"].as_i64(), Some(from), "{report}");

    let mut running = site.start();
    let mut node = running.client();
    site.produce(&mut node, VICTIM, 700);
    let left: Vec<_> = site.numbered(VICTIM).into_iter().filter(|(offset, _)| !(from..to).contains(offset)).collect();
    assert!(read(&mut node, TOPIC, VICTIM, 0).as_ref() == Ok(&left), "all records but the deleted ones");
    assert!(
        read(&mut node, TOPIC, VICTIM, from).as_deref() == Ok(&left[from as usize..]),
        "consumers can read on after the deleted records"
    );
    (0..PARTITIONS).filter(|index| *index != VICTIM).for_each(|index| site.serves(&mut node, index));
    let request = DeleteTopicsRequest { topic_names: vec![TOPIC.into()], timeout_ms: 30_000, ..Default::default() };
    assert_eq!(node.call(5, &request).expect("answered").responses[0].error_code, 0);
    create_topic(&mut node, TOPIC, PARTITIONS);
    running.stop();
    site.held.iter_mut().for_each(Values::clear);
    site.serves_all();
}

#[test]
fn the_error_names_a_segment_file_that_cannot_be_opened() {
    let folder = tempfile::tempdir().unwrap();
    let segment = folder.path().join("missing.log");
    let mut import = Command::new(env!("CARGO_BIN_EXE_pollux"));
    import.arg("import").arg(folder.path()).arg("AAAAAAAAAAAAAAAAAAAD6A-0").arg(&segment);
    let output = import.output().expect("it runs");
    let log = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(4), "{log}");
    assert!(log.contains(&segment.display().to_string()), "{log}");
}

/// A stopped node whose partition 0 has records, and the segment file of that partition.
fn site_with_segment(seed: u64) -> (Site, String) {
    let mut site = Site::new(seed);
    let mut running = site.start();
    let mut node = running.client();
    create_topic(&mut node, TOPIC, PARTITIONS);
    create_topic(&mut node, LIKE_AN_ID, 1);
    [300, 900_000, 900_000, 900].into_iter().for_each(|size| site.produce(&mut node, 0, size));
    running.stop();
    let segment = site.data.join("segment").display().to_string();
    let (code, done) = site.tool(&["export", "held-0", &segment]);
    assert!(code == 0 && done.contains("\"topic\":\"held\""), "{done}");
    (site, segment)
}

#[test]
fn the_tools_accept_and_show_topic_names() {
    let (site, segment) = site_with_segment(6);
    let partitions = site.dump("partitions");
    let line = partitions.iter().find(|line| line["kind"] == "partition" && line["end"] == 4).expect("the partition");
    assert_eq!(line["topic"], TOPIC);
    assert_eq!(site.dump("held-0"), site.dump(line["partition"].as_str().expect("an id")));
    let (code, done) = site.tool(&["import", &format!("{LIKE_AN_ID}-0"), &segment]);
    assert!(code == 0 && done.contains(&format!("\"topic\":\"{LIKE_AN_ID}\"")), "{done}");
    let unwritten = site.data.join("unwritten").display().to_string();
    for wrong in ["hold-0", "held-3"] {
        assert_eq!(site.tool(&["import", wrong, &segment]).0, 4);
        assert_eq!(site.tool(&["export", wrong, &unwritten]).0, 4);
    }
    assert_eq!(site.tool(&["export", "AAAAAAAAAAAAAAAAAAAD6A-0", &unwritten]).0, 4);
    assert!(!site.data.join("unwritten").exists());
    assert_eq!(site.check().1["prediction"]["partitions"], PARTITIONS + 1, "a wrong name creates no partition");
}

#[test]
fn an_import_that_is_cut_off_or_killed_leaves_nothing() {
    let (mut site, segment) = site_with_segment(7);
    let whole = std::fs::read(&segment).expect("read");
    let cut_off = &whole[..whole.len() - 1];
    let spawn_import = |data: &PathBuf| {
        let mut import = Command::new(env!("CARGO_BIN_EXE_pollux"));
        import.arg("import").arg(data).args(["held-1", "/dev/stdin"]).stdin(Stdio::piped()).stderr(Stdio::piped());
        let mut import = import.spawn().expect("it starts");
        import.stdin.as_mut().expect("a pipe").write_all(cut_off).expect("it reads");
        import
    };
    let refused = spawn_import(&site.data).wait_with_output().expect("it ends");
    let log = String::from_utf8_lossy(&refused.stderr);
    assert!(refused.status.code() == Some(4) && log.contains("nothing was imported into held-1"), "{log}");
    assert!(site.dump("held-1").is_empty());
    site.is_clean();

    let mut killed = spawn_import(&site.data);
    killed.kill().and_then(|()| killed.wait()).expect("killed");
    let (code, report) = site.check();
    assert!(code == 1 && report.to_string().contains("an import did not end"), "{report}");
    let mut running = site.start();
    assert_eq!(read(&mut running.client(), TOPIC, 1, 0), Ok(Vec::new()));
    running.stop();
    assert!(running.log().contains("an import into this partition did not end"), "{}", running.log());

    assert_eq!(site.tool(&["import", "held-1", &segment]).0, 0);
    site.held[1] = site.held[0].clone();
    site.serves_all();
}

#[test]
fn an_export_that_is_killed_leaves_no_file_of_its_name() {
    let (site, segment) = site_with_segment(8);
    let whole = std::fs::read(&segment).unwrap();
    let cut = site.data.join("cut");
    // The system kills a process whose file passes the limit.
    let mut limited = std::process::Command::new("prlimit");
    limited
        .args(["--fsize=100000", "--core=0", env!("CARGO_BIN_EXE_pollux"), "export"])
        .arg(&site.data)
        .arg("held-0")
        .arg(&cut);
    assert_eq!(limited.output().unwrap().status.code(), None);
    assert!(!cut.exists());
    assert_eq!(site.tool(&["export", "held-0", &segment]).0, 4, "an export replaces no file");
    assert_eq!(std::fs::read(&segment).unwrap(), whole);
}

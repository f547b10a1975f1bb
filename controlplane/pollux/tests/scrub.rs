//! The scrub of a running node finds decayed records before a consumer asks for them.

use crate::common::records::{create_topic, is_final_response, one_record, read};
use crate::common::{PATIENCE, Running, until};
use crate::promises::executable::Executable;
use perf::client::produce_request;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

const TOPIC: &str = "decaying";
const SIZE: &str = "size=\"64MiB\"";
const RECORDS: u8 = 20;
const DAMAGED: u8 = 7;
/// Such a batch is written directly to its extent.
const VALUE_BYTES: usize = 100_000;

pub fn value(offset: u8) -> Vec<u8> {
    vec![b'A' + offset; VALUE_BYTES]
}

fn write_records(data: &Path) {
    let mut node = Running::start(data, &[SIZE]).ready();
    let mut client = node.client();
    create_topic(&mut client, TOPIC, 1);
    for offset in 0..RECORDS {
        let request = produce_request(TOPIC, 0, one_record(&value(offset)).into(), -1, PATIENCE);
        let code = until("a final response", || {
            let code = client.call(9, &request).expect("answered").responses[0].partition_responses[0].error_code;
            is_final_response(code).then_some(code)
        });
        assert_eq!(code, 0);
    }
    node.stop();
}

/// Changes one byte in the middle of a record.
pub fn damage(namespace: &Path, offset: u8) {
    let (bytes, value) = (fs::read(namespace).expect("the namespace"), value(offset));
    let at = bytes.chunks(4096).position(|block| block == &value[..4096]).expect("a block of the record") * 4096;
    let file = File::options().write(true).open(namespace).expect("the namespace");
    file.write_all_at(b"!", (at + VALUE_BYTES / 2) as u64).expect("written");
}

#[test]
fn a_decayed_record_is_reported_with_its_topic_and_offset() {
    let folder = tempfile::tempdir().expect("a folder");
    let data = folder.path().join("data");
    write_records(&data);
    damage(&data.join("namespace"), DAMAGED);

    let node = Running::start(&data, &[SIZE, "scrub_interval_s=2"]).ready();
    let is_counted = |line: &str| line.starts_with("pollux_scrub_damaged_offsets") && line.ends_with(" 1");
    until("the metric", || node.metrics().lines().any(is_counted).then_some(()));
    let line =
        until("the log line", || node.log().lines().find(|line| line.contains("damaged records")).map(String::from));
    assert!([TOPIC, "first=7", "last=7"].iter().all(|part| line.contains(part)), "{line}");
    let health = || Executable::current().run(&["cluster", "health", "-b", &node.address().to_string()]);
    let named = format!("damaged records on their leader, node 1: {TOPIC}/0;");
    let report = until("the problem", || Some(health()).filter(|report| report.out.contains(&named)));
    assert_eq!(report.code, 1);
    let later = read(&mut node.client(), TOPIC, 0, i64::from(DAMAGED) + 1).expect("the later records can be read");
    assert!(later.into_iter().eq((DAMAGED + 1..RECORDS).map(|offset| (offset.into(), value(offset)))));
}

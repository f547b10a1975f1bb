//! What a run deletes, and stores that lose objects or refuse to delete them.

use super::bad_days::Background;
use super::locked_bucket::LockedBucket;
use super::site::{Site, kinds};
use super::stored::add_format_1;
use crate::common::{http_get, ports, until};
use crate::tier_tools::node::files;

fn metric(port: u16, name: &str) -> Option<u64> {
    let text = http_get(port, "/metrics")?;
    text.lines().find_map(|line| line.strip_prefix(&format!("pollux_backup_{name} "))?.parse().ok())
}

#[test]
fn a_lost_pack_is_copied_again_and_only_keep_deletes() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &[]);
    let packs = || files(&folder.path().join("store/packs"));
    for numbers in [0..10, 10..20] {
        site.produce("orders", numbers);
        site.text("backup run store");
    }
    std::fs::remove_file(&packs()[0]).unwrap();
    assert_eq!(kinds(&site.json("backup run store")), ["damaged"]);
    site.text("backup verify store");

    // A continuous run looks at the store from time to time.
    let port = ports().0;
    let line = format!("backup run store --continuous --interval 100ms --keep 1s --metrics 127.0.0.1:{port}");
    let continuous = Background::start(&site, &line);
    until("the retention", || (!folder.path().join("store/points/000000000003").exists()).then_some(()));
    until("the deletion of the old pack", || (packs().len() == 1).then_some(()));
    std::fs::remove_file(&packs()[0]).unwrap();
    until("the finding", || metric(port, "findings_total{kind=\"damaged\"}").filter(|count| *count > 0));
    drop(continuous);
    site.text("backup restore store --topic orders=copy");
    assert_eq!(site.content("copy"), site.content("orders"));
}

#[test]
fn a_run_without_keep_deletes_no_point_however_old() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &[]);
    site.produce("orders", 0..1);
    add_format_1(&site);
    // A store belongs to one cluster, so the stored points get the id of this one, and an age of years.
    let id = site.cluster().metadata(None).unwrap().cluster_id.unwrap();
    for (number, path) in (1..).zip(files(&folder.path().join("store/points"))) {
        let object = std::fs::read(&path).unwrap();
        let json = batch::inflate(batch::Codec::Zstd, &object[16..object.len() - 4], 1 << 20).unwrap();
        let mut point: serde_json::Value = serde_json::from_slice(&json).unwrap();
        point["cluster_id"] = id.clone().into();
        point["time_ms"] = number.into();
        let mut content = Vec::new();
        batch::Compression::from(batch::Codec::Zstd).compress(point.to_string().as_bytes(), &mut content);
        let sealed = [&object[..12], &(content.len() as u32).to_be_bytes(), &content].concat();
        let crc = checksum::crc32c(&[format!("points/{number:012}").as_bytes(), &sealed].concat());
        std::fs::write(path, [&sealed[..], &crc.to_be_bytes()].concat()).unwrap();
    }
    let before = files(&folder.path().join("store"));
    site.text("backup run store");
    assert!(before.iter().all(|file| file.exists()));
    site.text("backup verify store --point 1");
    site.text("backup run store --keep 7d");
    site.refuses("backup verify store --point 1", 1, "has no restore point 1");
    ["--point 3", ""].into_iter().for_each(|point| drop(site.text(&format!("backup verify store {point}"))));
}

#[test]
fn deletes_that_hang_or_are_refused_do_not_stop_the_points() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &[]);
    let bucket = LockedBucket::start();
    let store = bucket.arguments();
    site.produce("orders", 0..10);
    site.text(&format!("backup run {store}"));
    let run = site.run(&format!("backup run {store} --keep 0"), "");
    assert!(run.success && run.err.contains("--keep cannot be applied") && run.err.contains("AccessDenied"), "{run:?}");

    let held = bucket.hold_deletes();
    let port = ports().0;
    let line = format!("backup run {store} --continuous --interval 50ms --keep 0 --metrics 127.0.0.1:{port}");
    let _continuous = Background::start(&site, &line);
    until("points beside the retention", || metric(port, "point").filter(|point| *point >= 8));
    assert_eq!(metric(port, "retention_failing"), Some(0));
    drop(held);
    until("the refusal", || metric(port, "retention_failing").filter(|failing| *failing == 1));
    assert_eq!(metric(port, "failures_total"), Some(0));
    site.text(&format!("backup verify {store}"));
}

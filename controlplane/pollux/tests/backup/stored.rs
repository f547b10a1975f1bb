//! A backup that a release has written comes back whole (tests/golden/README.md).

use super::site::Site;
use super::whole_cluster::{AUTHORIZER, TOPICS, check_restored, fill};
use crate::promises::stored::golden_folder;
use crate::tier_tools::node::{copy, files};
use std::path::Path;

/// The committed records of all topics.
fn records(site: &Site) -> String {
    let partitions =
        TOPICS.iter().flat_map(|topic| site.content(topic).into_iter().map(move |content| (topic, content)));
    let records =
        partitions.flat_map(|(topic, content)| content.records.into_iter().map(move |record| (topic, record)));
    let line = |(topic, it): (_, client::records::Record)| {
        let value = it.value.as_deref().map(|value| String::from_utf8_lossy(value).trim_start_matches('0').to_owned());
        format!("{topic} {} {} {} {:?} {value:?} {}\n", it.partition, it.offset, it.timestamp, it.key, it.headers.len())
    };
    records.map(line).collect()
}

fn copy_backup(from: &Path, to: &Path) {
    files(from).iter().for_each(|file| copy(file, &to.join(file.strip_prefix(from).unwrap())));
}

/// Copies the stored backup into the folder `store` of a site.
pub fn add_format_1(site: &Site) {
    add_stored(site, "format-1");
}

fn add_stored(site: &Site, name: &str) {
    copy_backup(&golden_folder().join("backup").join(name), &site.folder.join("store"));
}

#[test]
fn a_backup_of_format_1_comes_back() {
    comes_back("format-1");
}

#[test]
fn a_backup_of_format_2_comes_back() {
    comes_back("format-2");
}

fn comes_back(name: &str) {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &AUTHORIZER);
    add_stored(&site, name);
    site.text("backup verify store");
    site.text("backup restore store");
    check_restored(&site);
    assert_eq!(records(&site), std::fs::read_to_string(golden_folder().join(format!("backup/{name}.txt"))).unwrap());
}

#[test]
#[ignore = "writes the backup of a new format"]
fn write_a_backup_of_this_release() {
    let name = std::env::var("POLLUX_BACKUP_NAME").expect("POLLUX_BACKUP_NAME, such as format-2");
    let target = golden_folder().join("backup").join(name);
    assert!(!target.exists(), "a stored backup is never written again");
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &AUTHORIZER);
    // So many ids of former topics give each point a base.
    let former: Vec<String> = (0..250).map(|number| format!("former-{number}")).collect();
    site.text(&format!("topic create {}", former.join(" ")));
    site.produce("former-0", 0..3);
    site.text("backup run store");
    site.text(&format!("topic delete {} --yes", former.join(" ")));
    let _open = fill(&site);
    site.text("backup run store");
    // Their packs are merged.
    for number in 0..17 {
        site.produce("plain --partition 1", number..number + 1);
        site.text("backup run store");
    }
    copy_backup(&folder.path().join("store"), &target);
    std::fs::write(target.with_extension("txt"), records(&site)).unwrap();
}

//! Which drives a configuration means.

use settings::{HostPaths, NodeConfig, PathContents, StoredDrives};
use std::path::{Path, PathBuf};

/// `/old` has a node with one drive. `/listed` has a node whose drives are itself and `/drive`. `/link` leads to `/a`.
fn host() -> HostPaths<'static> {
    HostPaths {
        contents: |path| match path.to_str().unwrap() {
            "/old" | "/listed" => PathContents::PolluxData,
            "/drive" => PathContents::Drive,
            "/kafka" => PathContents::KafkaLogs,
            _ => PathContents::Missing,
        },
        stored_drives: |path| match path.to_str().unwrap() {
            "/old" => StoredDrives::One,
            "/listed" => StoredDrives::Listed(vec!["/listed".into(), "/drive".into()]),
            _ => StoredDrives::None,
        },
        real_path: |path| path.strip_prefix("/link").map_or(path.to_owned(), |rest| Path::new("/a").join(rest)),
        ..HostPaths::default()
    }
}

fn read(host: HostPaths<'_>, set: &[&str]) -> Result<NodeConfig, String> {
    let overrides: Vec<String> = set.iter().map(|text| (*text).to_owned()).collect();
    let sources = settings::ConfigSources { overrides: &overrides, host, ..Default::default() };
    NodeConfig::from_sources(&sources).map_err(|error| error.reason)
}

/// Checks the data directory, the drives, and that Kafka's settings report them. Returns the warnings.
#[track_caller]
fn assert_uses(set: &[&str], directory: &str, drives: &[&str]) -> String {
    let config = read(host(), set).unwrap();
    assert_eq!(config.data.directory, Path::new(directory));
    assert_eq!(config.data.drives.used, drives.iter().map(PathBuf::from).collect::<Vec<_>>());
    assert_eq!(config.broker.list("log.dirs"), drives);
    config.warnings.join("\n")
}

#[test]
fn a_new_node_uses_all_entries_and_its_metadata_directory() {
    assert_eq!(assert_uses(&["log.dirs=/a, /b/"], "/a", &["/a", "/b"]), "");
    assert_eq!(assert_uses(&["log.dirs=/a,/b", "metadata.log.dir=/m"], "/m", &["/a", "/b"]), "");
    assert_eq!(assert_uses(&["log.dirs=/a", "metadata.log.dir=/m"], "/m", &["/a"]), "");
    assert_eq!(assert_uses(&["log.dirs=/a,/b", "directory=/b"], "/b", &["/a", "/b"]), "");
    assert!(assert_uses(&["log.dirs=/a,/b", "directory=/c"], "/c", &["/c"]).contains("log.dirs is not used"));
}

#[test]
fn each_device_of_a_list_gets_a_name() {
    let devices = r#"device=["/dev/x", "trtype:PCIe traddr:0000:01:00.0 ns:1"]"#;
    assert_eq!(assert_uses(&[devices, "directory=/d"], "/d", &["/d/drive-1", "/d/drive-2"]), "");
    assert_eq!(assert_uses(&[devices, "log.dirs=/d"], "/d", &["/d/drive-1", "/d/drive-2"]), "");
    assert_eq!(assert_uses(&[devices, "log.dirs=/a,/b"], "/a", &["/a", "/b"]), "");
    assert!(read(host(), &[devices, "log.dirs=/a,/b,/c"]).unwrap_err().contains("2 devices for 3 directories"));
}

#[test]
fn a_node_with_one_drive_keeps_it_whatever_the_other_entries_are() {
    let set = ["log.dirs=/old,/kafka,/old/b", "cordoned.log.dirs=/kafka"];
    let warning = assert_uses(&set, "/old", &["/old"]);
    assert!(warning.contains("not /kafka,/old/b") && warning.contains("pollux drive add"), "{warning}");
    assert!(!read(host(), &set).unwrap().broker.is_drive_cordoned("/old"));
}

#[test]
fn a_node_with_several_drives_is_found_in_any_order() {
    for set in ["log.dirs=/listed,/drive", "log.dirs=/drive,/listed", "directory=/listed"] {
        assert_eq!(assert_uses(&[set], "/listed", &["/listed", "/drive"]), "");
    }
    let broker = read(host(), &["log.dirs=/drive/,/listed", "cordoned.log.dirs=/drive/"]).unwrap().broker;
    assert_eq!(["/listed", "/drive"].map(|name| broker.is_drive_cordoned(name)), [false, true]);
}

#[test]
fn an_ephemeral_node_has_one_drive() {
    let config = read(HostPaths { is_ephemeral: true, ..host() }, &["log.dirs=/a,/b"]).unwrap();
    assert_eq!(config.broker.list("log.dirs"), ["/a"]);
}

#[test]
fn mistakes_in_the_drives_are_refused() {
    let too_many = format!("log.dirs={}", (0..33).map(|number| format!("/d{number}")).collect::<Vec<_>>().join(","));
    for (set, reason) in [
        ("log.dirs=/a,/b,/a/", "/a and /a are the same folder"),
        ("log.dirs=/a,/link", "/a and /link are the same folder"),
        ("log.dirs=/link/b,/a", "the drive /link/b lies within the drive /a"),
        (r#"device=["/a/x", "/link/x"]"#, "/a/x and /link/x are the same device"),
        ("device=[]", "from 1 to 32 devices"),
        ("device=[1]", "a list of texts"),
        (&too_many, "at most 32 drives"),
        // The mount with the metadata is missing.
        ("log.dirs=/unmounted,/drive", "/drive is a drive of a node whose data directory is not there"),
        ("directory=/drive", "/drive is a drive of a node whose data directory is not there"),
    ] {
        let refusal = read(host(), &[set]).unwrap_err();
        assert!(refusal.contains(reason), "{set}: {refusal}");
    }
}

//! Which data directory a configuration means.

use settings::{ConfigError, ConfigSources, HostPaths, NodeConfig, PathContents, StoredNode};
use std::path::{Path, PathBuf};

/// The name of a path says what it holds.
fn by_name(path: &Path) -> PathContents {
    match path.to_str().unwrap() {
        "/pollux" | "~/old" => PathContents::PolluxData,
        "/kafka" => PathContents::KafkaLogs,
        _ => PathContents::Missing,
    }
}

fn with_data_in_the_default(path: &Path) -> PathContents {
    if path == Path::new("./pollux-data") { PathContents::PolluxData } else { by_name(path) }
}

fn read(host: HostPaths<'_>, set: &[&str]) -> Result<NodeConfig, ConfigError> {
    let overrides: Vec<String> = set.iter().map(|text| (*text).to_owned()).collect();
    NodeConfig::from_sources(&ConfigSources { overrides: &overrides, host, ..ConfigSources::default() })
}

fn new_host() -> HostPaths<'static> {
    HostPaths { home: Some(Path::new("/home/u")), contents: by_name, ..HostPaths::default() }
}

/// Checks the directory, that Kafka's settings report it, and the only warning.
#[track_caller]
fn assert_uses(host: HostPaths<'_>, set: &[&str], directory: &str, warning: Option<&str>) {
    let config = read(host, set).unwrap();
    assert_eq!(config.data.directory, PathBuf::from(directory));
    assert_eq!(config.broker.list("log.dirs"), [directory]);
    for name in ["log.dir", "metadata.log.dir"] {
        assert!(config.broker.file().get(name).is_none_or(|reported| reported == directory), "{name}");
    }
    assert_eq!(config.warnings.len(), usize::from(warning.is_some()), "{:?}", config.warnings);
    assert!(warning.is_none_or(|warning| config.warnings[0].contains(warning)), "{:?}", config.warnings);
}

#[test]
fn log_dirs_names_the_directory_unless_another_setting_does() {
    let host = new_host();
    assert_uses(host, &[], "./pollux-data", None);
    assert_uses(host, &["log.dirs=/a"], "/a", None);
    assert_uses(host, &["log.dir=/a"], "/a", None);
    assert_uses(host, &["log.dirs=/a", "log.dir=/b"], "/a", None);
    assert_uses(host, &["metadata.log.dir=/m"], "/m", None);
    assert_uses(host, &["log.dirs=/pollux", "metadata.log.dir=/m"], "/pollux", Some("metadata.log.dir is not used"));
    assert_uses(host, &["log.dirs=/kafka", "directory=/b"], "/b", Some("log.dirs is not used"));
    assert_uses(host, &["log.dirs=./b/", "directory=b"], "b", None);
}

#[track_caller]
fn assert_refuses(host: HostPaths<'_>, set: &[&str], words: &str) {
    let reason = read(host, set).unwrap_err().reason;
    assert!(reason.contains(words), "{reason}");
}

#[test]
fn no_empty_node_starts_in_place_of_that_in_the_default_directory() {
    let host = HostPaths { contents: with_data_in_the_default, ..new_host() };
    for set in ["log.dirs=/a", "log.dir=/kafka", "metadata.log.dir=/m"] {
        assert_refuses(host, &[set], "add --data ./pollux-data");
    }
    assert_uses(host, &["log.dirs=/a", "directory=./pollux-data"], "./pollux-data", Some("log.dirs is not used"));
    assert_uses(host, &["log.dirs=/pollux"], "/pollux", None);
    assert_uses(host, &["metadata.log.dir=/pollux"], "/pollux", None);
    assert_uses(host, &["log.dirs=/a", "directory=/a"], "/a", None);
}

#[test]
fn only_a_format_leaves_the_default_directory_of_another_node() {
    let first = |path: &Path| path.ends_with("pollux-data").then_some(StoredNode { id: Some(1) });
    let host = HostPaths { contents: with_data_in_the_default, stored_node: first, ..new_host() };
    assert_refuses(host, &["log.dirs=/a", "node.id=2"], "./pollux-data holds a node");
    let host = HostPaths { formats: true, ..host };
    assert_uses(host, &["log.dirs=/a", "node.id=2"], "/a", None);
    assert_refuses(host, &["log.dirs=/a", "node.id=1"], "./pollux-data holds a node");
}

#[test]
fn the_choice_of_the_supervisor_holds() {
    let host = HostPaths { chosen: Some(Path::new("/chosen")), ..new_host() };
    assert_uses(host, &["log.dirs=/pollux"], "/chosen", None);
}

#[test]
fn no_new_node_starts_beside_its_data_in_a_later_directory() {
    let reason = read(new_host(), &["log.dirs=/a,/pollux"]).unwrap_err().reason;
    assert!(reason.contains("/pollux holds the data of Pollux") && reason.contains("put it first"), "{reason}");
}

#[test]
fn the_logs_of_kafka_are_refused() {
    for set in ["log.dirs=/kafka", "log.dirs=/a,/kafka", "log.dir=/kafka", "directory=/kafka"] {
        let reason = read(new_host(), &[set]).unwrap_err().reason;
        assert!(
            reason.contains("/kafka holds the logs of Apache Kafka") && reason.contains("migration.md"),
            "{reason}"
        );
    }
}

#[test]
fn a_tilde_is_the_home_directory_and_never_hides_a_folder_of_that_name() {
    let host = new_host();
    assert_uses(host, &["directory=~/data"], "/home/u/data", None);
    assert_uses(host, &["log.dirs=~/data"], "/home/u/data", None);
    for set in ["directory=~/old", "log.dirs=~/old", "device=~/old"] {
        assert_refuses(host, &[set], "write ./~/old");
    }
    assert_uses(host, &["directory=./~/old"], "./~/old", None);
    assert_eq!(read(host, &["device=~/file"]).unwrap().data.devices[0].to_string(), "/home/u/file");
    let homeless = HostPaths { home: None, ..host };
    assert!(read(homeless, &["directory=~/data"]).unwrap_err().reason.contains("needs the variable HOME"));
}

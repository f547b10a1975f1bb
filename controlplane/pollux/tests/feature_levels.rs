//! `pollux format --release-version` and `--feature`.

use crate::common::Running;
use crate::promises::executable::{Executable, Outcome};
use base::SortedMap;
use std::path::Path;
use wire::messages::ApiVersionsRequest;

fn format(drives: &[&Path], flags: &str) -> Outcome {
    let data = format!("--set=log.dirs={}", Vec::from_iter(drives.iter().map(|it| it.to_string_lossy())).join(","));
    let words = ["format", &data, "--set=size=64MiB"].into_iter().chain(flags.split(' '));
    Executable::current().run(&Vec::from_iter(words))
}

fn finalized_levels(node: &Running) -> SortedMap<String, i16> {
    let request = ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    let features = node.client().call(4, &request).unwrap().finalized_features;
    features.iter().map(|feature| (feature.name.to_string(), feature.max_version_level)).collect()
}

#[test]
fn a_new_cluster_has_the_chosen_levels_and_serves_with_them() {
    for (flags, expected) in [
        (
            "-r 4.0 -f transaction.version=1",
            "group.version=1 kraft.version=1 metadata.version=25 transaction.version=1",
        ),
        ("--feature metadata.version=7", "kraft.version=1 metadata.version=7"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let formatted = format(&[folder.path()], flags);
        assert_eq!(formatted.code, 0, "{}", formatted.log);
        let mut node = Running::start(folder.path(), &["size=64MiB"]).ready();
        let levels = Vec::from_iter(finalized_levels(&node).iter().map(|(name, level)| format!("{name}={level}")));
        assert_eq!(levels.join(" "), expected);
        node.produce("t", 100.0, 0.1);
        node.stop();
    }
}

#[test]
fn a_release_that_lacks_something_formats_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let (first, second) = (folder.path().join("a"), folder.path().join("b"));
    for (drives, flags, advice) in [
        (&[&*first][..], "--release-version 2.8", "choose one from 3.3-IV3"),
        (&[&*first], "-r 3.4 --add-scram SCRAM-SHA-256=[name=a,password=b]", "3.5 or later"),
        (&[&*first, &*second], "-r 3.6", "3.7 or later"),
    ] {
        let refused = format(drives, flags);
        assert!(refused.code == 78 && refused.log.contains(advice), "{flags}: {}", refused.log);
        assert!(!first.exists() && !second.exists(), "{flags}");
    }
}

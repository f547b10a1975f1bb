//! Every place that repeats the version of Pollux agrees with `Cargo.toml`.

use crate::{none, root};
use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

/// What stands before the version in the names of packages, images and kits.
const PREFIXES: &[&str] =
    &["pollux-", "pollux_", "pollux:", "pollux_testkit-", "pollux-junit:", "<artifactId>pollux-junit</artifactId>"];
/// These may name earlier releases. Rust code gets the present version from Cargo.
const EXEMPT_ENDINGS: &[&str] = &["/upgrades.md", ".rs"];
/// The version of crates that are never released.
const UNRELEASED: &str = "0.0.0";
/// The search has to find a version in each of these, or it has missed a change of their form.
const KNOWN_PLACES: &[&str] = &[
    "Cargo.lock",
    "Cargo.toml",
    "controlplane/pollux/docs/installing.md",
    "hw-configs/compose/compose.yaml",
    "hw-configs/kubernetes/pollux.yaml",
    "tests/kits/examples/junit/pom.xml",
    "tests/kits/junit/pom.xml",
];

fn leading_version(text: &str) -> Option<&str> {
    let version = text.split(|c: char| !c.is_ascii_digit() && c != '.').next()?.trim_end_matches('.');
    (version.split('.').count() == 3).then_some(version)
}

fn versions_in(text: &str) -> BTreeSet<&str> {
    let after_prefixes = PREFIXES.iter().flat_map(|prefix| text.split(prefix).skip(1));
    let of_names = after_prefixes.map(|rest| rest.trim_start().trim_start_matches("<version>"));
    let dependencies = text.lines().filter(|line| line.contains("pollux") && line.contains("path = "));
    let locked = text.split("[[package]]\nname = \"pollux").skip(1);
    let of_crates = dependencies.chain(locked).filter_map(|entry| entry.split("version = \"").nth(1));
    of_names.chain(of_crates).filter_map(leading_version).filter(|version| *version != UNRELEASED).collect()
}

#[test]
fn all_places_have_the_same_version() {
    let present = env!("CARGO_PKG_VERSION");
    let listed = Command::new("git").args(["ls-files", "-z"]).current_dir(root()).output().expect("git runs");
    let names = String::from_utf8(listed.stdout).expect("names are UTF-8");
    let mut unseen = KNOWN_PLACES.to_vec();
    let mut wrong = Vec::new();
    for name in names.split('\0').filter(|name| !EXEMPT_ENDINGS.iter().any(|ending| name.ends_with(ending))) {
        let Ok(text) = fs::read_to_string(root().join(name)) else { continue };
        for version in versions_in(&text) {
            unseen.retain(|place| *place != name);
            if version != present {
                wrong.push(format!("{name}: {version}"));
            }
        }
    }
    wrong.extend(unseen.iter().map(|place| format!("{place}: no version")));
    none(&format!("change these to {present}; beside a Cargo.lock, run `cargo update --workspace`"), &wrong);
}

#[test]
fn only_versions_of_pollux_are_found() {
    let text = "pollux-1.0.1.tar pollux_1.0.2_amd64.deb localhost/pollux:1.0.3 pollux:9092 pollux-0.pollux kafka:4.4.0\n\
                <artifactId>pollux-junit</artifactId>\n  <version>1.0.4</version> <version>5.14.5</version>\n\
                a = { path = \"a\", package = \"pollux-a\", version = \"1.0.5\" }\n\
                [[package]]\nname = \"pollux-a\"\nversion = \"1.0.6\"\n[[package]]\nname = \"b\"\nversion = \"2.0.0\"";
    assert_eq!(versions_in(text), ["1.0.1", "1.0.2", "1.0.3", "1.0.4", "1.0.5", "1.0.6"].into());
}

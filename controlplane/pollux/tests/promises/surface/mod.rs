//! Compares what programs can depend on with `tests/golden/surface.txt`, which has one fact on a line. That snapshot
//! shows a reviewer what a change adds and removes.

mod backup;
mod command_line;
mod everyday;
mod exit_codes;
mod json;
mod quorum_recovery;
mod served;
mod tier_tools;

use super::executable::Executable;
use super::stored::golden_folder;
use base::SortedSet;
use std::path::{Path, PathBuf};

type Facts = SortedSet<String>;

const UPDATE: &str = "UPDATE_SURFACE=1 cargo test -p pollux --test main surface";

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn source(path: &str) -> String {
    std::fs::read_to_string(repository().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn surface(pollux: &Executable) -> Facts {
    let mut facts = Facts::new();
    command_line::commands(pollux, &[], &mut facts);
    command_line::settings(pollux, &mut facts);
    exit_codes::declared(&mut facts);
    exit_codes::of_tools(pollux, &mut facts);
    json::of_tools(pollux, &mut facts);
    json::of_drives(pollux, &mut facts);
    json::of_processes(pollux, &mut facts);
    json::of_rare_reports(&mut facts);
    json::of_all_dump_lines(&mut facts);
    backup::results(&mut facts);
    everyday::results(&mut facts);
    tier_tools::results(&mut facts);
    quorum_recovery::results(pollux, &mut facts);
    let data = tempfile::tempdir().expect("a folder");
    let mut node = pollux.start(data.path(), 1);
    json::of_perf(pollux, &node, &mut facts);
    served::api_versions(&node, &mut facts);
    served::metrics(&node, &mut facts);
    served::tier_metrics(pollux, &mut facts);
    exit_codes::of_node(pollux, &mut node, data.path(), &mut facts);
    facts
}

/// Returns the new text of the file, if it needs one and may get it.
fn judge(pinned: &str, found: &Facts, may_update: bool) -> Result<Option<String>, String> {
    let pinned: Facts = pinned.lines().map(str::to_owned).collect();
    let removed: String = pinned.difference(found).map(|fact| format!("\n- {fact}")).collect();
    let added: String = found.difference(&pinned).map(|fact| format!("\n+ {fact}")).collect();
    if removed.is_empty() && added.is_empty() {
        Ok(None)
    } else if may_update {
        Ok(Some(found.iter().map(|fact| format!("{fact}\n")).collect()))
    } else {
        Err(format!(
            "the surface has changed. If that is meant, run `{UPDATE}`. A removed line that the manual shows needs a \
             step in upgrades.md{removed}{added}"
        ))
    }
}

#[test]
fn the_public_surface_matches_its_snapshot() {
    let path = golden_folder().join("surface.txt");
    let pinned = std::fs::read_to_string(&path).expect("the pinned surface");
    match judge(&pinned, &surface(&Executable::current()), std::env::var_os("UPDATE_SURFACE").is_some()) {
        Ok(None) => {}
        Ok(Some(text)) => std::fs::write(&path, text).expect("written"),
        Err(reason) => panic!("{reason}"),
    }
}

#[test]
fn the_snapshot_shows_additions_and_removals_until_it_is_rewritten() {
    let found = Facts::from(["a".to_owned(), "b".to_owned()]);
    assert_eq!(judge("a\nb\n", &found, false), Ok(None));
    for (pinned, change) in [("a\n", "\n+ b"), ("a\nb\nc\n", "\n- c")] {
        assert!(judge(pinned, &found, false).is_err_and(|reason| reason.contains(UPDATE) && reason.ends_with(change)));
        assert_eq!(judge(pinned, &found, true), Ok(Some("a\nb\n".to_owned())));
    }
}

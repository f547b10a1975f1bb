//! `pollux version` names the commit, wherever the sources came from.

#[path = "../build/commit.rs"]
mod commit;

use commit::{Source, git};
use nvme_format::superblock::MEDIA_FORMAT;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const PACKAGE: &str = "controlplane/pollux";

/// Commits a new file in the package's folder, and returns the commit as `pollux version` shows it.
fn commit_file(repository: &Path, name: &str) -> String {
    fs::create_dir_all(repository.join(PACKAGE)).unwrap();
    fs::write(repository.join(PACKAGE).join(name), name).unwrap();
    git(repository, &["add", "."]).unwrap();
    let author = ["-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"];
    git(repository, &[&author[..], &["commit", "--no-verify", "-m", name]].concat()).unwrap();
    git(repository, &["rev-parse", "HEAD"]).unwrap()[..12].to_owned()
}

/// The contents of files, and of the files in folders.
fn contents(paths: &[PathBuf]) -> Vec<Vec<u8>> {
    let of = |path: &PathBuf| match fs::read_dir(path) {
        Ok(entries) => contents(&entries.map(|entry| entry.unwrap().path()).collect::<Vec<_>>()),
        Err(_) => vec![fs::read(path).unwrap_or_default()],
    };
    paths.iter().flat_map(of).collect()
}

#[test]
fn the_line_has_commit_and_media_format() {
    let output = Command::new(env!("CARGO_BIN_EXE_pollux")).arg("version").output().unwrap();
    let start = format!("pollux {} (Apache Kafka 4.4 protocol, metadata.version 4.4-IV2)", env!("CARGO_PKG_VERSION"));
    let line = format!("{start}, commit {}, media format {MEDIA_FORMAT}\n", env!("POLLUX_COMMIT"));
    assert_eq!(String::from_utf8_lossy(&output.stdout), line);
}

#[test]
fn a_clone_and_its_worktree_each_have_their_commit_and_notice_the_next() {
    let folder = tempfile::tempdir().unwrap();
    let (clone, worktree) = (folder.path().join("clone"), folder.path().join("worktree"));
    git(folder.path(), &["init", "clone"]).unwrap();
    commit_file(&clone, "first");
    git(&clone, &["worktree", "add", "-b", "topic/other", "../worktree"]).unwrap();
    git(&clone, &["pack-refs", "--all"]).unwrap();
    for (checkout, name) in [(&worktree, "packed"), (&worktree, "loose"), (&clone, "packed too"), (&clone, "loose too")]
    {
        let watched = Source::of(&checkout.join(PACKAGE)).watched;
        assert!(watched.iter().all(|path| path.exists()), "{watched:?}");
        let before = contents(&watched);
        let commit = commit_file(checkout, name);
        assert_ne!(contents(&watched), before, "{name}");
        assert_eq!(Source::of(&checkout.join(PACKAGE)).commit, commit);
    }
}

#[test]
fn a_copy_does_not_take_the_commit_of_the_repository_around_it() {
    let folder = tempfile::tempdir().unwrap();
    let copy = folder.path().join("vendor/pollux");
    fs::create_dir_all(&copy).unwrap();
    assert_eq!(Source::of(&copy).commit, "unknown");
    git(folder.path(), &["init"]).unwrap();
    commit_file(folder.path(), "of another project");
    assert_eq!(Source::of(&copy).commit, "unknown");
    let note =
        "{\n  \"git\": {\n    \"sha1\": \"0123456789abcdef0123456789abcdef01234567\"\n  },\n  \"path_in_vcs\": \"\"\n}";
    fs::write(copy.join(".cargo_vcs_info.json"), note).unwrap();
    assert_eq!(Source::of(&copy).commit, "0123456789ab");
}

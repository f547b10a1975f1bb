//! Finds the commit of the sources. `tests/version.rs` tests this.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Where this package is in the repository of Pollux. Elsewhere it is a copy, and the repository is another project's.
const PLACE: &str = "controlplane/pollux/";
const COMMIT_DIGITS: usize = 12;

pub struct Source {
    /// The first digits of the commit, or "unknown".
    pub commit: String,
    /// One of these changes whenever the commit does. All exist, because cargo builds anew as long as one is missing.
    pub watched: Vec<PathBuf>,
}

impl Source {
    /// `package` is the folder of this package.
    pub fn of(package: &Path) -> Source {
        let unknown = || Source { commit: "unknown".to_owned(), watched: Vec::new() };
        Source::packaged(package).or_else(|| Source::checked_out(package)).unwrap_or_else(unknown)
    }

    /// `cargo package` notes the commit as `{"git": {"sha1": "..."}}`.
    fn packaged(package: &Path) -> Option<Source> {
        let path = package.join(".cargo_vcs_info.json");
        let text = std::fs::read_to_string(&path).ok()?;
        let commit = text.split('"').skip_while(|part| *part != "sha1").nth(2)?;
        Some(Source { commit: shortened(commit)?, watched: vec![path] })
    }

    /// A clone, a worktree, or the checkout of `cargo install --git`.
    fn checked_out(package: &Path) -> Option<Source> {
        git(package, &["rev-parse", "--show-prefix"]).filter(|prefix| prefix == PLACE)?;
        let commit = shortened(&git(package, &["rev-parse", "HEAD"])?)?;
        let path_of = |name: &str| git(package, &["rev-parse", "--git-path", name]).map(|path| package.join(path));
        let mut watched: Vec<PathBuf> = ["HEAD", "reftable"].into_iter().filter_map(path_of).collect();
        watched.retain(|path| path.exists());
        // A packed branch has no file. Its next commit creates one in the nearest folder.
        if let Some(branch) = git(package, &["symbolic-ref", "HEAD"]).and_then(|branch| path_of(&branch)) {
            watched.extend(branch.ancestors().find(|path| path.exists()).map(Path::to_owned));
        }
        Some(Source { commit, watched })
    }
}

fn shortened(commit: &str) -> Option<String> {
    commit
        .get(..COMMIT_DIGITS)
        .filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
        .map(str::to_owned)
}

/// Returns the output of a git command that succeeds.
pub fn git(folder: &Path, words: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    // In a hook of git, these name the repository of the hook.
    command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
    let output = command.current_dir(folder).args(words).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim_end().to_owned())
}

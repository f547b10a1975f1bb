//! Builds the executable of an earlier commit from git, and keeps it in `target/releases`.

use crate::Result;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const TOOLCHAIN_FILE: &str = "rust-toolchain.toml";

/// Returns the standard output. The user sees the errors and the progress of the command.
fn run(folder: &Path, program: &str, words: &[&str]) -> Result<String> {
    let mut command = Command::new(program);
    // An old commit may have warnings under a newer compiler.
    command.env_remove("RUSTFLAGS").env_remove("RUSTC_WORKSPACE_WRAPPER");
    let output = command.current_dir(folder).args(words).stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| format!("{program} does not start: {error}"))?;
    if !output.status.success() {
        return Err(format!("`{program} {}` has ended with {}", words.join(" "), output.status).into());
    }
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// `revision` is anything by which git knows a commit of `repository`.
pub(super) fn executable(repository: &Path, revision: &str) -> Result<PathBuf> {
    let commit = run(repository, "git", &["rev-parse", "--verify", "--quiet", &format!("{revision}^{{commit}}")]);
    let commit = commit.map_err(|fault| {
        format!("git finds no commit {revision} ({fault}): run `git fetch --unshallow`, or use --old EXECUTABLE")
    })?;
    let folder = repository.canonicalize()?.join("target/releases").join(&commit);
    fs::create_dir_all(&folder)?;
    let lock = File::create(folder.join("lock"))?;
    lock.lock()?;
    let executable = folder.join("pollux");
    if executable.is_file() {
        return Ok(executable);
    }
    println!("building {revision} in {}; later runs use the result", folder.display());
    let sources = folder.join("sources");
    fs::create_dir_all(&sources)?;
    run(repository, "git", &["archive", "--output", &sources.join("all.tar").to_string_lossy(), &commit])?;
    run(&sources, "tar", &["--no-same-owner", "-xf", "all.tar"])?;
    // As in a packaged crate, this file tells `pollux version` the commit.
    let origin = serde_json::json!({ "git": { "sha1": commit } });
    fs::write(sources.join("controlplane/pollux/.cargo_vcs_info.json"), origin.to_string())?;
    // The old commit is built with this checkout's compiler. That compiler may have new lints, which must not fail the build.
    fs::copy(repository.join(TOOLCHAIN_FILE), sources.join(TOOLCHAIN_FILE))?;
    let build = "build --release --locked -p pollux --target-dir target --config build.rustflags='--cap-lints=allow'";
    run(&sources, "cargo", &Vec::from_iter(build.split(' ')))?;
    fs::rename(sources.join("target/release/pollux"), &executable)?;
    fs::remove_dir_all(sources)?;
    Ok(executable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_built_once_and_without_later_changes() -> Result<()> {
        let scratch = tempfile::tempdir()?;
        let root = scratch.path();
        let package = root.join("controlplane/pollux");
        fs::create_dir_all(package.join("src"))?;
        fs::write(root.join("Cargo.toml"), "[workspace]\nresolver = '3'\nmembers = ['controlplane/pollux']")?;
        fs::write(package.join("Cargo.toml"), "[package]\nname = 'pollux'\nedition = '2024'")?;
        let main = package.join("src/main.rs");
        let code =
            r#"#![deny(unused)] fn main() { let idle = 0; print!("{}", include_str!("../.cargo_vcs_info.json")) }"#;
        fs::write(&main, code)?;
        fs::write(root.join(TOOLCHAIN_FILE), include_str!("../../../../rust-toolchain.toml"))?;
        run(root, "cargo", &["generate-lockfile", "--offline"])?;
        for line in ["init -q", "add .", "-c user.name=a -c user.email=a@test commit -q --no-gpg-sign -m old"] {
            run(root, "git", &Vec::from_iter(line.split(' ')))?;
        }
        fs::write(&main, "this does not compile")?;

        let built = executable(root, "HEAD")?;
        assert!(run(root, &built.to_string_lossy(), &[])?.contains(&run(root, "git", &["rev-parse", "HEAD"])?));
        let built_at = built.metadata()?.modified()?;
        assert_eq!(executable(root, "HEAD")?.metadata()?.modified()?, built_at);
        assert!(executable(root, "missing").is_err_and(|fault| fault.to_string().contains("--old")));
        Ok(())
    }
}

//! Tells `pollux version` from which commit the executable is built.

#[path = "build/commit.rs"]
mod commit;

use std::path::PathBuf;

fn main() {
    let package = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it"));
    let source = commit::Source::of(&package);
    println!("cargo::rustc-env=POLLUX_COMMIT={}", source.commit);
    println!("cargo::rerun-if-changed=build.rs");
    for path in source.watched {
        println!("cargo::rerun-if-changed={}", path.display());
    }
}

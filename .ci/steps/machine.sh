# Part of `.ci/shell`: what this machine has. A function `require-*` says what to do if something is missing.

fail() {
    echo "$*"
    return 1
}

has-dpdk() { pkg-config --exists libdpdk 2>/dev/null; }

has-seaweedfs() { [ -x "${WEED:-target/seaweedfs/bin/weed}" ]; }
has-cargo-deny() { [ -x target/cargo-deny/bin/cargo-deny ] || command -v cargo-deny >/dev/null; }
has-apple-target() { [ -d "$(rustc --print target-libdir --target aarch64-apple-darwin)" ]; }
has-apple-rust() { has-apple-target || [ -x target/apple-rust/bin/cargo ]; }
has-compose-and-helm() { [ -x target/packaging-tools/bin/docker-compose ] && [ -x target/packaging-tools/bin/helm ]; }

require-micromamba() {
    command -v micromamba >/dev/null || fail "micromamba, which installs programs from conda-forge: put it on the PATH"
}

require-root() { [ "$EUID" -eq 0 ] || fail "root, for namespaces and mounts"; }
require-clone() { [ -e .git ] || fail "the history of git: use a clone, not an archive of the sources"; }

# at-least VERSION COMMAND...: the first number that the command prints is this version or a later one.
at-least() {
    local found
    found=$("${@:2}" 2>/dev/null) && [[ $found =~ [0-9][0-9.]* ]] &&
        printf '%s\n' "$1" "${BASH_REMATCH[0]}" | sort --version-sort --check=quiet
}

require-gcc() { at-least 16 cc -dumpversion || fail "GCC 16: put it on the PATH as cc"; }
require-pip() { python3 -m pip --version >/dev/null 2>&1 || fail "pip: run 'python3 -m ensurepip'"; }
require-go() { at-least 1.27 go env GOVERSION || fail "Go 1.27: put it on the PATH"; }
require-node-js() { { at-least 26 node --version && command -v npm >/dev/null; } || fail "Node.js 26 with npm: put both on the PATH"; }

require-java() {
    { at-least 25 javac --version && at-least 3.10 mvn --batch-mode --version; } || fail "JDK 25 and Maven 3.10: put both on the PATH"
}

rust-version() { sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml; }
require-rust() { at-least "$(rust-version)" cargo --version || fail "Rust $(rust-version): install it with rustup"; }

require-rust-linters() {
    require-rust
    { rustfmt --version && clippy-driver --version; } >/dev/null 2>&1 ||
        fail "rustfmt and Clippy: run 'rustup component add rustfmt clippy'"
}

require-nightly() {
    at-least "$(rust-version)" rustup run nightly rustc --version || fail "a current nightly Rust: run 'rustup toolchain install nightly'"
}

require-miri() {
    require-nightly
    rustup run nightly cargo miri --version >/dev/null 2>&1 ||
        fail "Miri: run 'rustup toolchain install nightly --component miri,rust-src'"
}

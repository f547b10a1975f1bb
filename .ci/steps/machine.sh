# Part of `.ci/shell`: what this machine has. A function `require-*` says what to do if something is missing.

fail() {
    echo "$*"
    return 1
}

has-dpdk() { pkg-config --exists libdpdk 2>/dev/null; }

# Debian's Go is older than go.mod demands.
has-go() { GOTOOLCHAIN=local go list -C tests/conformance/applications/go -m >/dev/null 2>&1; }

# Debian's Node.js is too old for the token server and the tests of the console.
has-node-js() { node -e 'process.exit(process.features.require_module ? 0 : 1)' 2>/dev/null && command -v npm >/dev/null; }

has-seaweedfs() { [ -x "${WEED:-target/seaweedfs/bin/weed}" ]; }
has-cargo-deny() { [ -x target/cargo-deny/bin/cargo-deny ] || command -v cargo-deny >/dev/null; }
has-apple-rust() { [ -x target/apple-rust/bin/cargo ]; }
has-compose() { [ -x target/packaging-tools/bin/docker-compose ]; }

require-micromamba() {
    command -v micromamba >/dev/null || fail "micromamba, which installs programs from conda-forge: put it on the PATH"
}

require-root() { [ "$EUID" -eq 0 ] || fail "root, for namespaces and mounts"; }
require-clone() { [ -e .git ] || fail "the history of git: use a clone, not an archive of the sources"; }

require-rust() {
    local wanted found
    wanted=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
    found=$(cargo --version 2>/dev/null | cut -d ' ' -f 2) || found=0
    printf '%s\n' "$wanted" "$found" | sort --version-sort --check=quiet || fail "Rust $wanted: install it with rustup"
}

require-rust-linters() {
    require-rust
    { rustfmt --version && clippy-driver --version; } >/dev/null 2>&1 ||
        fail "rustfmt and Clippy: run 'rustup component add rustfmt clippy'"
}

require-nightly() { rustup run nightly rustc --version >/dev/null 2>&1 || fail "nightly Rust: run 'rustup toolchain install nightly'"; }

require-miri() {
    rustup run nightly cargo miri --version >/dev/null 2>&1 ||
        fail "Miri: run 'rustup toolchain install nightly --component miri,rust-src'"
}

# Part of `.ci/shell`: runs the tests of Cargo, and the programs that start real nodes.

# test-part PART: one of the two parts that .ci/test-part defines.
test-part() { run-tests "$1-tests" --config "target.'cfg(unix)'.runner=['$PWD/.ci/test-part', '$1']"; }

# run-tests LOG WORDS...: many tests wait, so one more runs than there are CPUs.
run-tests() {
    local log="$logs/$1-output"
    shift
    if ! test-workspace "$@" --no-fail-fast -- --show-output --test-threads $(($(nproc) + 1)) >"$log" 2>&1; then
        tail -n 20 "$log" | grep -v "^test result" || true
        # A reader may get only the end of this output, so the panics of the failed tests and their names come last.
        awk '/^failures:/ { shown = 1 } /^test result/ { shown = 0 } shown' "$log" | cut -c 1-300 >"$log-failures"
        head -n 150 "$log-failures"
        grep -A 3 "panicked at" "$log-failures" | tail -n 60 || true
        grep -E "^test .*FAILED|^error" "$log" | tail -n 30 || true
        return 1
    fi
    awk '/^test result/ { passed += $4; ignored += $8 } END { print passed " passed, " ignored " ignored" }' "$log"
}

# conformance WORDS...: after a failure, repeats each failed case with the indented lines that say why.
conformance() {
    local output status=0
    output=$(mktemp)
    target/ci/conformance "$@" --known tests/conformance/known-differences.txt 2>&1 | tee "$output" || status=$?
    if [ "$status" -ne 0 ]; then awk '/^[^ ]/ { shown = /^(FAIL|LATE|the run broke) / } shown' "$output"; fi
    rm "$output"
    return "$status"
}

# compare WORDS...: a case that has only timed out runs once more, because a machine may stall for seconds.
compare() { conformance "$@" --jobs 3 --repeat-timeouts; }

# crash-and-audit WORDS...: the program must also say that it has read all records.
crash-and-audit() { target/ci/crash "$@" | awk '{ print } /all there, in order, once/ { found = 1 } END { exit !found }'; }

# over-port COMMAND...: runs it over DPDK's af_packet driver, with the executable of the test build.
over-port() {
    if ! has-dpdk; then
        echo "skipped: nothing runs over af_packet, which needs libdpdk-dev"
    elif ! unshare --net ip link add name a0 type veth peer name a1 2>/dev/null; then
        echo "skipped: nothing runs over af_packet, which needs root for network namespaces"
    else
        POLLUX_BIN="$PWD/target/ci/pollux" "$@" --over af_packet
    fi
}

# in-small-pages COMMAND...: if the page cache holds a large executable in large folios, up to 50 MiB of unused code count
# as resident. A copy that is written page by page has small folios.
in-small-pages() {
    local copy="$POLLUX_BIN-in-pages"
    rm -f "$copy"
    dd if="$POLLUX_BIN" of="$copy" bs=4096 status=none
    chmod +x "$copy"
    POLLUX_BIN=$copy "$@"
}

# with-dpdk COMMAND...: runs it over af_packet with two queues, with a release build that has DPDK.
with-dpdk() {
    cargo build --quiet --release -p pollux --features dpdk --target-dir target/dpdk
    POLLUX_BIN="$PWD/target/dpdk/release/pollux" "$@" --over af_packet --set cores=2
}

# with-new-seed COMMAND...
with-new-seed() {
    local seed=$RANDOM
    echo "notice: $* --seed $seed"
    "$@" --seed "$seed"
}

# simulate WORDS...: plays new seeds with the simulator in which all code is optimised.
simulate() { cargo run --quiet --profile campaign -p pollux-sim -- --fresh --jobs "$(nproc)" "$@"; }

# test-package PACKAGE WORDS...: the words are for the test executable.
test-package() { cargo test --profile ci -p "$1" -- --nocapture "${@:2}"; }

# packaging TESTS: an expression of pytest's option -k chooses the tests.
packaging() {
    local -x PATH="$PWD/target/packaging-tools/bin:$PATH"
    shellcheck hw-configs/packages/debian/p*
    ruff check --no-cache tests/packages
    ty check --python target/packaging-tools --project tests/packages
    helm lint --quiet --strict hw-configs/helm/pollux
    helm lint --quiet --strict hw-configs/helm/pollux --kube-version 1.35 --values tests/packages/secured-values.yaml
    rm -rf target/ci-packages
    hw-configs/packages/build --fast --output target/ci-packages --executable "$POLLUX_BIN" \
        --dpdk-executable target/ci/pollux tar deb image
    if ! unshare --net --mount --pid --fork ip link add name a0 type bridge 2>/dev/null; then
        echo "skipped: no package runs, which needs root for namespaces"
        return
    fi
    tests/packages/run target/ci-packages -k "$1"
}

fresh-debian() {
    local -x PATH="$PWD/target/packaging-tools/bin:$PATH" POLLUX_FRESH_ROOT="$PWD/target/fresh-root"
    tests/packages/fresh-root "$POLLUX_FRESH_ROOT" target/packages/pollux_*.deb
    tests/packages/run target/packages
}

spdk() {
    if ! pkg-config --exists spdk_nvme 2>/dev/null || ! command -v nvmf_tgt >/dev/null; then
        echo "skipped: SPDK is not installed, so nothing runs over NVMe/TCP (nvme/SPDK.md)"
        return
    fi
    # The test build compiles only the crates that the feature changes. The campaign `appliance` has a release with SPDK.
    local -x POLLUX_BIN="$PWD/target/ci/pollux"
    test-workspace --quiet --features pollux/spdk --test main -- --show-output spdk_ devices::
    compare --against both --nvme-tcp
    target/ci/crash --nvme-tcp --rounds 6 --check
    target/ci/crash --nvme-tcp --kill target --rounds 5 --set cores=2
    target/ci/cluster mixed --faults 10 --rate 300 --over af_packet --nvme-tcp
}

# with-spdk COMMAND...: runs it with a release build that has DPDK and SPDK.
with-spdk() {
    cargo build --quiet --release -p pollux --features spdk --target-dir target/spdk
    POLLUX_BIN="$PWD/target/spdk/release/pollux" "$@"
}

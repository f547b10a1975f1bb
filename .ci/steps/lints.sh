# Part of `.ci/shell`: the linters, and the checks of our libraries.

# Each script for bash that git knows, with the files that it reads.
lint-scripts() { git grep -lz '^#!/usr/bin/env bash' -- ':!*.md' ':!*.rs' | xargs -0 shellcheck --external-sources --check-sourced; }

# lint-python FOLDER
lint-python() {
    local python="$PWD/target/applications/python"
    "$python/bin/python" -m ruff check --no-cache --line-length 120 "$1"
    "$python/bin/python" -m ty check --python "$python" --extra-search-path "$1" "$1"
}

# Most Java programs get `-Xlint -Werror` where they run.
lint-clients() {
    local sources=tests/conformance/applications installed="$PWD/target/applications"
    local programs=("$sources"/python/{logins,consumers,failover,impatient_copier,schemas,shapes,share,telemetry}.py)
    "$installed/python/bin/python" -m ruff check --no-cache "${programs[@]}"
    "$installed/python/bin/python" -m ty check --python "$installed/python" "${programs[@]}"
    npm run --silent --prefix "$installed/oauth" check
    javac -Xlint:all,-processing -Werror -cp "$KAFKA_LIBS/*" -d "$installed/classes" dataplane/access/tests/Oracle.java \
        tests/conformance/reference/WarmUp.java "$sources"/load/*.java
    test -z "$(gofmt -l "$sources/go")"
    CGO_ENABLED=0 GOGC=400 go vet -C "$sources/go" -gcflags="all=-N -l -dwarf=false" ./logins ./consumers ./failover
}

lint-c() {
    local flags
    # DPDK's headers count as system headers, so that clang-tidy reports nothing about them.
    read -ra flags <<<"$(pkg-config --cflags libdpdk | sed -E 's/(^| )-I/ -isystem/g')"
    clang-tidy-22 --quiet --config-file .ci/clang-tidy.yaml ffi/dpdk-sys/c/*.c tests/cards/*.c -- "${flags[@]}" \
        -std=gnu23 -DALLOW_EXPERIMENTAL_API -D_GNU_SOURCE -Wall
}

# deny COMMAND WORDS...
deny() { PATH="$PWD/target/cargo-deny/bin:$PATH" cargo deny --workspace "$1" --config .ci/deny.toml "${@:2}"; }

# Part of `.ci/shell`: the builds.

c_libraries="$PWD/target/release/c-libraries.toml"

# Cargo's name for the C library of AWS-LC, and the options that its build script sets.
aws-library() { cargo pkgid aws-lc-sys | sed 's/.*@/aws_lc_/; y/./_/'; }
aws_cfg="['universal', 'aws_lc_has_native_private_seed']"

# Compiles the C code of AWS-LC and zstd for the executable. The tests link the same archives: Cargo takes the results of
# the two build scripts from the file that this step writes.
c-libraries() {
    local folders aws zstd
    folders=$(cargo build --quiet --release -p aws-lc-sys -p zstd-sys --message-format json-render-diagnostics |
        sed -n 's/.*"out_dir":"\([^"]*\)".*/\1/p')
    aws=$(grep /aws-lc-sys/ <<<"$folders")
    zstd=$(grep /zstd-sys/ <<<"$folders")
    cat >"$c_libraries" <<END
[target.$(rustc --print host-tuple).$(aws-library)]
rustc-link-lib = ['static=$(aws-library)_crypto']
rustc-link-search = ['native=$aws']
rustc-cfg = $aws_cfg
include = '$aws/include'

[target.$(rustc --print host-tuple).zstd]
rustc-link-lib = ['static=zstd']
rustc-link-search = ['native=$zstd']
END
}

# Cargo compiles again when these variables change.
linted() { RUSTFLAGS="-D warnings" RUSTC_WORKSPACE_WRAPPER="$PWD/.ci/compiler" "$@"; }
# The tests link DPDK where it is installed. So their executable serves the step `ports`, and no second build is needed.
test-workspace() {
    local options=()
    if has-dpdk; then options+=(--features pollux/dpdk); fi
    if [ "$c_libraries" -nt Cargo.lock ]; then options+=(--config "$c_libraries"); fi
    linted cargo test --workspace --profile ci "${options[@]}" "$@"
}

# Prints the KiB of machine code and constants in each library of the README's build: its group, its size and its name.
code-sizes() {
    local group name archive
    cargo build --quiet --release -p pollux --message-format json | jq -r 'select(.reason == "compiler-artifact")
        | (if .package_id | startswith("path+") then "own" else "outside" end) as $owner
        | (if .profile.opt_level == "0" then "cold" else "hot" end) as $heat
        | "\($owner)-\($heat) \(.target.name) \(.filenames[] | select(endswith(".rlib")))"' |
        while read -r group name archive; do
            size --totals "$archive" | awk -v group="$group" -v name="$name" 'END { print group, int($1 / 1024), name }'
        done
}

# code-budget GROUP=KIB...: the time of a build follows the size of the generated code, which every machine counts alike.
code-budget() {
    local sizes limit total status=0
    sizes=$(code-sizes | sort -k 2 -n -r)
    for limit in "$@"; do
        total=$(awk -v group="${limit%=*}" '$1 == group { sum += $2 } END { print sum + 0 }' <<<"$sizes")
        [ "$total" -gt 0 ] || fail "the build has no code in the group ${limit%=*}"
        echo "${limit%=*}: $total KiB of at most ${limit#*=}"
        if [ "$total" -gt "${limit#*=}" ]; then
            echo "the code has outgrown its budget (perf/BUILDS.md#keeping-the-build-short). The largest crates, in KiB:"
            awk -v group="${limit%=*}" '$1 == group && ++count <= 15 { print $2, $3 }' <<<"$sizes"
            status=1
        fi
    done
    return "$status"
}

# check-rust TARGET WORDS...: `cargo check` without the C code of zstd and AWS-LC.
check-rust() {
    local target=$1 aws
    shift
    aws="target.$target.$(aws-library)"
    cargo check --quiet --target "$target" "$@" --config "target.$target.zstd.rustc-link-lib=['zstd']" \
        --config "$aws.rustc-cfg=$aws_cfg" --config "$aws.include='.'"
}

# The executable compiles for macOS. Its C code would need Apple's compiler.
macos() {
    local path=$PATH options=()
    if ! has-apple-target; then
        path="$PWD/target/apple-rust/bin:$PATH"
        options+=(--ignore-rust-version)
    fi
    PATH=$path RUSTFLAGS="-D warnings" check-rust aarch64-apple-darwin --target-dir target/macos "${options[@]}" "$@"
}

# Every crate can be packaged, and the executable compiles from the packages alone, outside of this checkout.
crates() { from-packages check-rust "$(rustc --print host-tuple)" --target-dir target/crates; }

# `crates` and `macos` in one pass of the compiler. That pass skips the code for Linux. So each source file that the step
# `executable` has read must be in a package, too.
crates-on-macos() {
    local sources source folder name path
    local -A packaged=()
    [ -f target/release/pollux.d ] || fail "target/release/pollux.d is missing: run .ci/run executable"
    from-packages macos
    sources=$(tr ' ' '\n' <target/release/pollux.d | sed -n "s|^$PWD/|./|p" | grep -Ev '^\./target/|/\.git/')
    for source in $sources; do
        [ -f "$source" ] || continue
        # A path with `..` begins at the file that includes it.
        folder=${source%%/../*}
        until [ -f "$folder/Cargo.toml" ]; do folder=${folder%/*}; done
        if [ -z "${packaged[$folder]-}" ]; then
            name=$(grep -m 1 '^name = ' "$folder/Cargo.toml" | cut -d '"' -f 2)
            packaged[$folder]=$(tar -tf target/package/"$name"-[0-9]*.crate | cut -d / -f 2- | tr '\n' ' ')
        fi
        path=${source#"$folder"/}
        if [[ $path == *../* ]]; then path=$(realpath --no-symlinks --relative-to "$folder" "$source"); fi
        [[ " ${packaged[$folder]}" == *" $path "* ]] || { echo "the package of $folder lacks $path"; return 1; }
    done
}

# from-packages COMMAND...: runs it with the options that make Cargo use the packages instead of this checkout.
from-packages() {
    local unpacked crate name
    rm -rf target/package
    cargo package --quiet --workspace --no-verify --allow-dirty
    unpacked=$(mktemp -d)
    echo "[patch.crates-io]" >"$unpacked/patches.toml"
    for crate in target/package/*.crate; do
        name=$(basename "${crate%-*}")
        mkdir "$unpacked/$name"
        tar -xf "$crate" -C "$unpacked/$name" --strip-components 1
        echo "$name.path = '$unpacked/$name'" >>"$unpacked/patches.toml"
    done
    local status=0
    "$@" --manifest-path "$unpacked/pollux/Cargo.toml" --config "$unpacked/patches.toml" || status=$?
    rm -r "$unpacked"
    return "$status"
}

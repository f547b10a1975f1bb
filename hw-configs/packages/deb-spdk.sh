# Part of `build`: the Debian package pollux-spdk. Its executable contains DPDK and SPDK (nvme/SPDK.md).

package-deb-spdk() {
    local drivers
    if [ -z "$spdk_executable" ]; then
        if [[ $(pkg-config --cflags libdpdk) == *-march=native* ]]; then
            warn "DPDK was built with -march=native, so pollux-spdk runs only on CPUs like the one that has built DPDK"
        fi
        spdk_executable=$(release-build with-spdk --features spdk)
    fi
    # grep reads to the end, because nm would fail on a closed pipe.
    nm --defined-only "$spdk_executable" | grep ' spdk_nvme_ctrlr_alloc_io_qpair$' >/dev/null ||
        fail "$spdk_executable has no SPDK, or is stripped; build it with --features spdk"
    drivers=$(linked-card-drivers)
    deb-files pollux-spdk "$spdk_executable"
    local root="$work/debian/pollux-spdk"
    mkdir "$root$(deb-units)/pollux.service.d"
    install -m 644 "$here/systemd/vfio.conf" "$root$(deb-units)/pollux.service.d"
    spdk-licences >>"$root/usr/share/doc/pollux-spdk/THIRD-PARTY-LICENSES"
    deb-build pollux-spdk "$drivers"
}

# Prints which drivers of the supported cards the executable has, and warns of the others. It lists DPDK's archives.
linked-card-drivers() {
    local archives driver found=() missing=()
    archives=$(LC_ALL=C grep --text --only-matching 'librte_net_[a-z0-9_]*\.a' "$spdk_executable" || true)
    for driver in "${card_drivers[@]}"; do
        if [[ $archives == *"librte_net_$driver.a"* ]]; then found+=("$driver"); else missing+=("$driver"); fi
    done
    [ ${#missing[@]} -eq 0 ] || warn "the DPDK in pollux-spdk lacks these network drivers: ${missing[*]}; see nvme/SPDK.md"
    echo "${found[*]:-none}"
}

has-spdk() { [ -n "$spdk_executable" ] || pkg-config --exists spdk_nvme libdpdk 2>/dev/null; }

# Sets spdk_source and dpdk_source, unless options have done so. Fails if either folder has no licence.
find-spdk-sources() {
    [ -n "$spdk_source" ] || spdk_source=$(source-above spdk_nvme lib/nvme/nvme.c)
    [ -n "$dpdk_source" ] || dpdk_source=$(source-above libdpdk lib/eal/meson.build)
    [[ $spdk_source && -f $spdk_source/LICENSE && $dpdk_source && -f $dpdk_source/license/README ]]
}

# source-above PACKAGE PATH: prints the nearest folder above the package's file for pkg-config that has this path.
# It finds none for a library that was installed outside its source tree.
source-above() {
    local folder
    folder=$(pkg-config --variable pcfiledir "$1" 2>/dev/null) || return 0
    folder=$(realpath -m -- "${folder:-/}")
    while [ -n "$folder" ]; do
        if [ -e "$folder/$2" ]; then
            echo "$folder"
            return
        fi
        folder=${folder%/*}
    done
}

# The licences demand that the copyright notices accompany an executable. `make install` installs none of them.
spdk-licences() {
    local name
    printf '\n==== SPDK: BSD-3-Clause\n'
    source-notices "$spdk_source" LICENSE licenses -- include lib module/sock
    # SPDK builds these from its own tree, unless it is told otherwise.
    for name in isa-l isa-l-crypto; do
        [ -f "$spdk_source/$name/LICENSE" ] || continue
        printf '\n==== %s, as a part of SPDK: BSD-3-Clause\n' "$name"
        source-notices "$spdk_source/$name" LICENSE -- .
    done
    printf '\n==== DPDK: BSD-3-Clause, with the exceptions below\n'
    source-notices "$dpdk_source" license -- lib drivers
}

# source-notices TREE LICENCE... -- FOLDER...: prints those licence files or folders of the tree that exist. Then prints
# each copyright line of the C and assembler files in the folders once.
source-notices() (
    cd "$1"
    shift
    local file
    while [ "$1" != -- ]; do
        if [ -e "$1" ]; then
            find "$1" -type f | sort | while read -r file; do printf '\n---- %s\n\n%s\n' "$file" "$(<"$file")"; done
        fi
        shift
    done
    printf '\n---- The copyright notices of the sources\n\n'
    grep --recursive --text --no-filename --only-matching --include '*.[ch]' --include '*.asm' -E '\bCopyright\b.*[0-9]{4}.*' "${@:2}" |
        sed -E 's|[[:space:]]*(\*/)?[[:space:]]*$||' | sort -u
)

# Part of `build`: the Debian package pollux, for the release of Debian or Ubuntu that builds it. `deb-spdk.sh` uses its
# parts.

# DPDK's names for the drivers of the cards in dataplane/DPDK.md#drivers.
card_drivers=(af_packet af_xdp bnxt e1000 ena gve i40e iavf ice ixgbe mlx5 virtio)

package-deb() {
    local abi driver drivers=
    [ -n "$dpdk_executable" ] || dpdk_executable=$(with-debians-dpdk release-build with-dpdk --features dpdk)
    # The number at the end of the names of DPDK's packages.
    abi=$(objdump -p "$dpdk_executable" | sed -n 's/.*NEEDED *librte_eal\.so\.//p')
    [ -n "$abi" ] || fail "$dpdk_executable does not use DPDK's shared libraries; build it with --features dpdk"
    # DPDK loads its drivers at run time, so dpkg-shlibdeps does not see them.
    for driver in mempool_ring bus_pci bus_vdev "${card_drivers[@]/#/net_}"; do
        if [[ $driver == *[0-9] ]]; then driver+=-; fi
        drivers+="librte-${driver//_/-}$abi, "
    done
    deb-files pollux "$dpdk_executable"
    deb-build pollux "$drivers"
}

# with-debians-dpdk COMMAND...: the package can depend only on the DPDK of the distribution, and not on the one for SPDK.
with-debians-dpdk() {
    PKG_CONFIG_PATH="/usr/lib/$(dpkg-architecture --query DEB_HOST_MULTIARCH)/pkgconfig" "$@"
}

deb-maintainer() {
    if [ -n "${DEBEMAIL-}" ]; then
        echo "${DEBFULLNAME:?set it together with DEBEMAIL} <$DEBEMAIL>"
    else
        git log -1 --format='%an <%ae>' || fail "a Debian package needs a maintainer: set DEBFULLNAME and DEBEMAIL"
    fi
}

deb-units() { pkg-config --variable systemdsystemunitdir systemd 2>/dev/null || echo /lib/systemd/system; }

# deb-files PACKAGE EXECUTABLE: both packages have the manual in doc/pollux, and their licences under their own name.
deb-files() {
    local root="$work/debian/$1" doc="$work/debian/$1/usr/share/doc/$1" units maintainer debian_version
    units=$(deb-units)
    maintainer=$(deb-maintainer)
    # Several commits have the same version, and apt must see a later one as newer.
    debian_version="$version+$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y%m%d.%H%M%S)"
    mkdir -p "$root/usr/bin" "$root$units" "$doc"
    strip --remove-section=.comment -o "$root/usr/bin/pollux" "$2"
    install-shared "$root/usr"
    mv "$root"/usr/share/zsh/{site-functions,vendor-completions}
    mv "$root"/usr/share/pollux/systemd/*.service "$root$units"
    # systemd would prefer an executable in /usr/local.
    sed -i 's|^ExecStart=|&/usr/bin/|' "$root$units"/*.service
    install -D -m 644 -t "$root/etc/pollux" "$here"/{pollux.toml,backup.env}
    rm "$root"/usr/share/doc/pollux/{LICENSE,THIRD-PARTY-LICENSES}
    install -m 644 -t "$doc" "$here/debian/copyright" "$work/THIRD-PARTY-LICENSES"
    cat >"$doc/changelog" <<END
pollux ($debian_version) unstable; urgency=medium

  * Built from $("$2" version | grep -o 'commit [^,]*').

 -- $maintainer  $(date -u -R -d "@$SOURCE_DATE_EPOCH")
END
}

# deb-build PACKAGE DRIVERS: DRIVERS is the value of dpdk:Drivers in debian/control.
deb-build() {
    local root="$work/debian/$1" doc="$work/debian/$1/usr/share/doc/$1" compression=(-Zxz)
    if $is_fast; then compression=(-Zgzip -z1); fi
    cp "$here/debian/control" "$doc/changelog" "$work/debian"
    gzip -9 --no-name "$doc"/{changelog,THIRD-PARTY-LICENSES} "$root"/usr/share/man/man1/*
    install -D -m 755 -t "$root/DEBIAN" "$here"/debian/{postinst,prerm,postrm}
    printf '%s\n' /etc/pollux/{pollux.toml,backup.env} >"$root/DEBIAN/conffiles"
    (cd "$root" && find . -type f ! -path './DEBIAN/*' ! -path './etc/*' -printf '%P\n' | sort | xargs -d '\n' md5sum) \
        >"$root/DEBIAN/md5sums"
    env -C "$work" dpkg-shlibdeps "-l$system_libraries" "-Tdebian/$1.substvars" "debian/$1/usr/bin/pollux"
    env -C "$work" dpkg-gencontrol "-p$1" "-Pdebian/$1" "-Tdebian/$1.substvars" "-Vdpdk:Drivers=$2" \
        "-Vpollux:Maintainer=$(deb-maintainer)"
    dpkg-deb --root-owner-group "${compression[@]}" --build "$root" \
        "$finished/${1}_${version}_$(dpkg --print-architecture).deb" >/dev/null
}

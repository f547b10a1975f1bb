# Part of `build`: the Debian package, for the release of Debian or Ubuntu that builds it.

# DPDK loads its drivers at run time, so dpkg-shlibdeps does not see them. The cards are those of dataplane/NETWORK.md.
dpdk_drivers=(mempool-ring bus-pci bus-vdev net-{af-packet,af-xdp,bnxt,e1000-,ena,gve,i40e,iavf,ice,ixgbe,mlx5-,virtio})

package-deb() {
    local root="$work/debian/pollux" compression=(-Zxz) maintainer debian_version architecture
    if $is_fast; then compression=(-Zgzip -z1); fi
    maintainer=$(deb-maintainer)
    architecture=$(dpkg --print-architecture)
    # Several commits have the same version, and apt must see a later one as newer.
    debian_version="$version+$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y%m%d.%H%M%S)"
    [ -n "$dpdk_executable" ] || dpdk_executable=$(release-build with-dpdk --features dpdk)
    [ -n "$(dpdk-abi)" ] || fail "$dpdk_executable has no DPDK; build it with --features dpdk"
    deb-files
    deb-control
    dpkg-deb --root-owner-group "${compression[@]}" --build "$root" \
        "$finished/pollux_${version}_$architecture.deb" >/dev/null
}

deb-maintainer() {
    if [ -n "${DEBEMAIL-}" ]; then
        echo "${DEBFULLNAME:?set it together with DEBEMAIL} <$DEBEMAIL>"
    else
        git log -1 --format='%an <%ae>' || fail "a Debian package needs a maintainer: set DEBFULLNAME and DEBEMAIL"
    fi
}

# The number at the end of the names of DPDK's packages.
dpdk-abi() { objdump -p "$dpdk_executable" | sed -n 's/.*NEEDED *librte_eal\.so\.//p'; }

deb-files() {
    local doc="$root/usr/share/doc/pollux" units
    units=$(pkg-config --variable systemdsystemunitdir systemd 2>/dev/null || echo /lib/systemd/system)
    mkdir -p "$root/usr/bin" "$root$units"
    strip --remove-section=.comment -o "$root/usr/bin/pollux" "$dpdk_executable"
    install-shared "$root/usr"
    mv "$root"/usr/share/zsh/{site-functions,vendor-completions}
    mv "$root/usr/share/pollux/systemd/pollux.service" "$root$units"
    # systemd would prefer an executable in /usr/local.
    sed -i 's|^ExecStart=|&/usr/bin/|' "$root$units/pollux.service"
    install -D -m 644 -t "$root/etc/pollux" "$here/pollux.toml"
    install -m 644 "$here/debian/copyright" "$doc"
    rm "$doc/LICENSE"
    cat >"$doc/changelog" <<END
pollux ($debian_version) unstable; urgency=medium

  * Built from $("$dpdk_executable" version | grep -o 'commit [^,]*').

 -- $maintainer  $(date -u -R -d "@$SOURCE_DATE_EPOCH")
END
    gzip -9 --no-name "$doc"/{changelog,THIRD-PARTY-LICENSES} "$root"/usr/share/man/man1/*
}

deb-control() {
    local abi drivers
    abi=$(dpdk-abi)
    printf -v drivers "librte-%s$abi, " "${dpdk_drivers[@]}"
    install -D -m 755 -t "$root/DEBIAN" "$here"/debian/{postinst,prerm,postrm}
    echo /etc/pollux/pollux.toml >"$root/DEBIAN/conffiles"
    (cd "$root" && find . -type f ! -path './DEBIAN/*' ! -path './etc/*' -printf '%P\n' | sort | xargs -d '\n' md5sum) \
        >"$root/DEBIAN/md5sums"
    cp "$here/debian/control" "$work/debian"
    zcat "$root/usr/share/doc/pollux/changelog.gz" >"$work/debian/changelog"
    env -C "$work" dpkg-shlibdeps debian/pollux/usr/bin/pollux
    env -C "$work" dpkg-gencontrol -Pdebian/pollux "-Vdpdk:Drivers=$drivers" "-Vpollux:Maintainer=$maintainer"
}

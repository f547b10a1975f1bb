# Part of `build`: the OCI image. It has no base image: its few libraries come from the Debian host that builds it.

package-image() {
    local root="$work/image" layout="$work/layout" image="$work/layout:$version" created
    created=$(date -u -d "@$SOURCE_DATE_EPOCH" +%FT%TZ)
    install-executable "$root/usr/bin/pollux"
    install-licences "$root/usr/share/doc/pollux"
    image-system
    image-libraries
    archive -C "$root" --file "$work/layer.tar" .
    umoci init --layout "$layout"
    umoci new --image "$image"
    umoci raw add-layer --image "$image" --history.created "$created" "$work/layer.tar"
    umoci config --image "$image" --no-history --created "$created" \
        --config.user 1000:1000 --config.entrypoint pollux --config.cmd start \
        --config.env PATH=/usr/bin --config.env POLLUX_CONTAINER=1 \
        --config.workingdir /var/lib/pollux --config.volume /var/lib/pollux \
        --config.exposedports 9092/tcp --config.exposedports 9644/tcp \
        --config.label org.opencontainers.image.title=Pollux --config.label "org.opencontainers.image.version=$version"
    umoci gc --layout "$layout"
    # No engine looks for a name with `localhost` in a public registry.
    image-name "localhost/pollux:$version"
    archive -C "$layout" --mode u=rwX,go=rX --file "$finished/pollux-$version-image-$(uname -m).tar" \
        oci-layout index.json manifest.json blobs
}

image-system() {
    mkdir -p "$root"/{etc/{pollux,kafka/secrets,ssl/certs},mnt/shared/config,var/lib/dpkg/status.d}
    # Any user id can write here. Compose files for apache/kafka often name the last of these folders.
    install -d -m 1777 "$root"/{tmp,var/tmp,mnt/tier,var/lib/pollux,var/lib/kafka/data}
    printf '%s\n' root:x:0:0::/:/sbin/nologin pollux:x:1000:1000::/var/lib/pollux:/sbin/nologin >"$root/etc/passwd"
    printf '%s\n' root:x:0: pollux:x:1000: >"$root/etc/group"
    echo "hosts: files dns" >"$root/etc/nsswitch.conf"
    cp --dereference /etc/os-release "$root/etc"
    # The host's own bundle may have private authorities.
    awk 1 /usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
    image-credit ca-certificates
    cp -r /usr/share/common-licenses "$root/usr/share"
}

image-libraries() {
    local libraries library patterns=() packages package
    # Pollux loads this one at run time, so ldd does not see it.
    local kerberos="$system_libraries/libgssapi_krb5.so.2"
    [[ -f $kerberos ]] || fail "the kind image needs the library of Kerberos: apt install libgssapi-krb5-2"
    libraries=$(for library in "$root/usr/bin/pollux" "$kerberos"; do
        LD_LIBRARY_PATH=$system_libraries ldd "$library"
    done | grep -o '/[^ ]*' | sort -u)
    for library in $libraries "$kerberos"; do
        install -D "$library" "$root$library"
        # dpkg knows a library under /lib or under /usr/lib.
        patterns+=("*${library#/usr}")
    done
    packages=$(dpkg-query --search "${patterns[@]}" | sed '/^diversion /d; s/: .*//' | sort -u)
    for package in $packages; do image-credit "$package"; done
}

# image-credit PACKAGE: adds its licence, and its version for scanners of vulnerabilities.
image-credit() {
    local name=${1%:*}
    install -D -m 644 -t "$root/usr/share/doc/$name" "/usr/share/doc/$name/copyright"
    dpkg-query --status "$1" >"$root/var/lib/dpkg/status.d/$name"
}

# image-name NAME: containerd and Podman read it in index.json, and `docker load` reads it in manifest.json.
image-name() {
    local index digest
    index=$(<"$layout/index.json")
    digest=$(jq -r '.manifests[0].digest' <<<"$index")
    jq --arg name "$1" '.manifests[0].annotations["io.containerd.image.name"] = $name' <<<"$index" >"$layout/index.json"
    jq --arg name "$1" 'def blob: "blobs/" + (.digest | sub(":"; "/"));
        [{Config: (.config | blob), RepoTags: [$name], Layers: [.layers[] | blob]}]' \
        "$layout/blobs/${digest/://}" >"$layout/manifest.json"
}

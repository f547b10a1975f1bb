# Part of `.ci/shell`: installs programs and libraries below `target`.

# from-conda FOLDER PACKAGE...: steps that run beside each other take turns, because they share a cache.
from-conda() {
    flock target/conda.lock micromamba create --quiet --yes --prefix "$PWD/target/$1" --channel conda-forge "${@:2}"
}

# from-pip FOLDER REQUIREMENTS OPTION...
from-pip() {
    python3 -m venv --without-pip "target/$1"
    python3 -m pip --python "$PWD/target/$1/bin/python" install --quiet --disable-pip-version-check --only-binary :all: \
        --requirement "${@:2}"
}

# fetch-jars LIST FOLDER: the folder keeps a copy of the list that it was filled from.
fetch-jars() {
    local list=$1 folder=$2
    if ! cmp -s "$list" "$folder/pom.xml"; then
        rm -f "$folder"/*.{jar,jsa}
        mvn -q -B -f "$list" dependency:copy-dependencies -DoutputDirectory="$folder"
        cp "$list" "$folder/pom.xml"
    fi
}

# tests/harness/src/host/java.rs gives this archive to each JVM.
class-archive() {
    local folder
    if [ "$KAFKA_LIBS/classes.jsa" -nt tests/conformance/reference/WarmUp.java ] &&
        java -Xshare:on -XX:SharedArchiveFile="$KAFKA_LIBS/classes.jsa" -XX:+UnlockDiagnosticVMOptions \
            -XX:-BytecodeVerificationRemote -cp "$KAFKA_LIBS/*" -version >/dev/null 2>&1; then
        return
    fi
    folder=$(mktemp -d)
    java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Xmx768m \
        -XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote \
        -XX:ArchiveClassesAtExit="$folder/classes.jsa" -Dlog4j2.configurationFile=tests/conformance/java/log4j2.properties \
        -cp "$KAFKA_LIBS/*" tests/conformance/reference/WarmUp.java "$folder" >"$folder/log" 2>&1 ||
        { grep -vF '[cds]' "$folder/log" | tail -n 40; rm -r "$folder"; return 1; }
    mv -f "$folder/classes.jsa" "$KAFKA_LIBS"
    rm -r "$folder"
}

client-libraries() {
    local sources=tests/conformance/applications installed="$PWD/target/applications" name
    # Without optimisation and with fewer garbage collections, the compiler needs less time.
    CGO_ENABLED=0 GOGC=400 go build -C "$sources/go" -gcflags="all=-N -l -dwarf=false" -o "$installed/franz-go" .
    for name in logins consumers; do
        CGO_ENABLED=0 GOGC=400 go build -C "$sources/go" -gcflags="all=-N -l -dwarf=false" -o "$installed/franz-go-$name" "./$name"
    done
    mkdir -p "$installed/oauth"
    cp "$sources"/oauth/* "$installed/oauth"
    npm install --prefix "$installed/oauth" --ignore-scripts --no-audit --no-fund --loglevel error
}

# Where rustup cannot download, conda-forge has the library for macOS, with an older compiler.
apple-rust() {
    has-apple-rust || rustup target add aarch64-apple-darwin || from-conda apple-rust rust=1.96 rust-std-aarch64-apple-darwin=1.96
}

# Installing the package would start a service.
unpack-prometheus() {
    [ ! -x target/prometheus/usr/bin/promtool ] || return 0
    mkdir -p target/prometheus
    cd target/prometheus
    apt-get download -qq prometheus || { apt-get update -qq && apt-get download -qq prometheus; }
    dpkg-deb --extract prometheus_*.deb .
}

packaging-tools() {
    has-compose-and-helm || from-conda packaging-tools docker-compose=5 kubernetes-helm=4
    from-pip packaging-tools tests/packages/requirements.txt --no-compile
}

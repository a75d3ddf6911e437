#!/bin/sh
# Fetches the programs that only the long tests (`make test-long`) use and that Debian 12 does not have:
#   - programs from other Debian releases, from the mirror that this machine's apt uses
#   - TiKV's PD, external-dns, an OpenTelemetry collector and new versions of etcd, built with Go (gigabytes in Go's caches)
#   - the resource definitions of KEDA, Argo Rollouts and the Gateway API, from their Go modules
#   - octoDNS, from PyPI
#   - MongoDB, Valkey, MySQL 8.4 and 9, PostgreSQL 18, Kubernetes, Vault and Nomad, from conda-forge; without micromamba
#     their tests are skipped
#   - the newest versions of the clustered systems that Debian, conda-forge and PyPI have
#   - the released versions of Pointsman
# The long tests need Debian 12, and `tests/install-tools.sh --long` refuses any other system.
# Nothing is installed: the programs go to ${XDG_CACHE_HOME:-~/.cache}/pointsman-tests, where the tests look for them,
# and those that do not run as root to /var/cache/pointsman-tests.
#
# Each program that could not be fetched is reported, and the tests that need it fail, so that `make test-long`
# never reports a system as tested that was missing.
#
#   POINTSMAN_TEST_INSTALL=no   fetches nothing, and uses what is there
set -eu

# release:package:path of the program in the package:name under which the tests look for it
wanted="bullseye:consul:usr/bin/consul:consul
trixie:nats-server:usr/sbin/nats-server:nats-server-2.10
trixie:etcd-server:usr/bin/etcd:etcd-3.5
sid:nats-server:usr/sbin/nats-server:nats-server-new"

cache=${XDG_CACHE_HOME:-$HOME/.cache}/pointsman-tests
if [ "${POINTSMAN_TEST_INSTALL:-yes}" = no ]; then
    echo "tests: not fetching (POINTSMAN_TEST_INSTALL=no); what is in $cache/bin is used"
    exit 0
fi
here=$(cd "$(dirname "$0")" && pwd)
mkdir -p "$cache/bin"
# The tests put no load on these programs, and they build sooner without optimisation.
compile_go() {
    CGO_ENABLED=0 go build -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' "$@"
}
# build_go PROGRAM PACKAGE TAGS COMMAND…: builds a package with Go in an empty directory, in which the command makes the
# module first.
build_go() {
    program=$1 package=$2 tags=$3
    shift 3
    if [ -x "$cache/bin/$program" ]; then
        return
    fi
    if command -v go >/dev/null 2>&1; then
        echo "tests: building $program; this takes some minutes"
        build=$(mktemp -d)
        (cd "$build" && "$@" && compile_go -mod=mod -tags "$tags" -o "$cache/bin/$program" "$package") ||
            echo "tests: $program could not be built; the tests that need it will fail"
        rm -rf "$build"
    else
        echo "tests: no Go to build $program with; the tests that need it will fail"
    fi
}
for package in github.com/tikv/pd/cmd/pd-server github.com/tikv/pd/tools/pd-heartbeat-bench; do
    build_go "${package##*/}" "$package" without_dashboard cp "$here/pd/go.mod" "$here/pd/tools.go" .
done
# Later versions of etcd than Debian has. 3.6.11 is the last one that shows its status only to the role `root`.
etcd=go.etcd.io/etcd/server/v3
for version in 3.6.17 3.7.4; do
    build_go "etcd-${version%.*}" "$etcd" "" sh -c "go mod init pointsman.tests/etcd && go get $etcd@v$version"
done
build_go etcd-3.6.11 "$etcd" "" sh -c "go mod init pointsman.tests/etcd && go get $etcd@v3.6.11"
# A collector of traces.
build_go otelcol . "" cp "$here/otel/go.mod" "$here/otel/main.go" .
# A client of dynamic updates that keeps a zone like a Kubernetes cluster.
dns=sigs.k8s.io/external-dns
build_go external-dns "$dns" "" sh -c "go mod init pointsman.tests/external-dns && go get $dns@v0.20.0"
# CloudNativePG's operator and its definitions.
operator=$cache/cloudnative-pg
if [ ! -x "$operator/manager" ]; then
    echo "tests: building CloudNativePG; this takes some minutes"
    module=github.com/cloudnative-pg/cloudnative-pg@v1.30.2
    (
        go mod download $module && cd "$(go env GOMODCACHE)/$module" &&
            install -D -m 644 -t "$operator/definitions" config/crd/bases/*.yaml &&
            compile_go -o "$operator/manager" ./cmd/manager
    ) || echo "tests: CloudNativePG could not be built with Go; its tests will fail"
fi
# definitions NAME MODULE DIRECTORY: copies the CustomResourceDefinitions in a directory of a Go module.
definitions() {
    if [ -d "$cache/definitions/$1" ]; then
        return
    fi
    mkdir -p "$cache/definitions"
    (cd "$cache" && go mod download "$2" && cp -r --no-preserve=mode "$(go env GOMODCACHE)/$2/$3" "definitions/$1") ||
        echo "tests: the definitions of $1 could not be fetched with Go; the tests that need them will fail"
}
definitions keda github.com/kedacore/keda/v2@v2.20.0 config/crd/bases
definitions argo-rollouts github.com/argoproj/argo-rollouts@v1.9.0 manifests/crds
definitions gateway-api sigs.k8s.io/gateway-api@v1.6.0 config/crd/standard
# conda PREFIX PACKAGE…
conda() {
    prefix=$1
    shift
    [ -d "$prefix/bin" ] || micromamba create -y -q -p "$prefix" --override-channels -c conda-forge "$@" ||
        echo "tests: $* could not be fetched with micromamba; their tests are skipped"
}
conda "$cache/conda" mongodb valkey-server
conda "$cache/conda-tools" kubernetes-server vault=1.21 nomad
conda "$cache/conda-kubelet" kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm=3
conda "$cache/conda-mysql-8.4" mysql-server=8.4 mysql-client=8.4
conda "$cache/conda-mysql-9" mysql-server=9 mysql-client=9
# PostgreSQL does not run as root, and its user cannot enter root's home directory.
conda /var/cache/pointsman-tests/postgresql-18 postgresql=18
# With POINTSMAN_TEST_NEWEST, the tests prefer the programs in $newest/bin.
newest=/var/cache/pointsman-tests/newest
mkdir -p "$newest/bin"
conda "$newest/conda" vault=2 redis-server=8
conda "$newest/java" openjdk=25
for program in vault redis-server redis-sentinel redis-cli; do
    ln -sf "$newest/conda/bin/$program" "$newest/bin/"
done
if [ ! -x "$newest/patroni/bin/patroni" ]; then
    echo "tests: fetching Patroni"
    /usr/bin/python3 -m venv "$newest/patroni" &&
        "$newest/patroni/bin/pip" install -q 'patroni[etcd3,psycopg2-binary]==4.1.5' ||
        echo "tests: Patroni could not be fetched; the tests that need it will fail"
fi
ln -sf "$newest/patroni/bin/patroni" "$newest/bin/"
ln -sf "$cache/bin/nats-server-new" "$newest/bin/nats-server"
# octoDNS and its provider for dynamic updates.
if [ ! -x "$cache/octodns/bin/octodns-sync" ]; then
    echo "tests: fetching octoDNS"
    python3 -m venv "$cache/octodns" && "$cache/octodns/bin/pip" install -q octodns==1.22.0 octodns-bind==1.1.0 || {
        echo "tests: octoDNS could not be fetched; its test will fail"
        rm -rf "$cache/octodns"
    }
fi
# The released versions, from this repository's history: later versions must be compatible with them. They share a target
# directory, so that common dependencies are built once. With the files' times from the commit, Cargo would take the
# crates of the previous version for up to date.
build=$(mktemp -d)
for released in 90f9a3a fe94a44 c53c162f 3c1bba51 b5626cf3 794716e1; do
    if [ -x "$cache/bin/pointsman-$released" ]; then
        continue
    fi
    echo "tests: building pointsman $released; this takes some minutes"
    (
        git -C "$here/.." archive --prefix="$released/" "$released" | tar x --touch -C "$build" && cd "$build/$released" &&
            CARGO_TARGET_DIR=$build/target CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0 \
                cargo build --locked --bin pointsman &&
            cp "$build/target/debug/pointsman" "$cache/bin/pointsman-$released"
    ) || echo "tests: pointsman $released could not be built (a shallow clone lacks it); its tests will fail"
done
rm -rf "$build"
if ! command -v apt-get >/dev/null 2>&1 || ! command -v dpkg >/dev/null 2>&1; then
    echo "tests: this is no Debian; put the programs into $cache/bin yourself, or the tests that need them will fail"
    exit 0
fi
mirror=$(apt-get indextargets --format '$(REPO_URI)' | grep -v security | head -n 1)

# Makes an apt configuration in a directory of its own, for one release and with no package installed.
make_apt() {
    apt=$1 release=$2
    mkdir -p "$apt/lists/partial" "$apt/cache/archives/partial" "$apt/unpacked"
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] ${mirror%/} $release main" >"$apt/sources.list"
    cat >"$apt/apt.conf" <<CONF
Dir::State "$apt";
Dir::State::Lists "$apt/lists";
Dir::State::status "/dev/null";
Dir::Cache "$apt/cache";
Dir::Etc::sourcelist "$apt/sources.list";
Dir::Etc::sourceparts "/nonexistent";
Acquire::Check-Valid-Until "false";
APT::Sandbox::User "root";
CONF
}

for line in $wanted; do
    release=${line%%:*} line=${line#*:}
    package=${line%%:*} line=${line#*:}
    program=${line%%:*} name=${line#*:}
    if [ -x "$cache/bin/$name" ]; then
        continue
    fi
    echo "tests: fetching $package of Debian's $release"
    apt=$cache/apt-$release
    make_apt "$apt" "$release"
    (
        cd "$apt"
        export APT_CONFIG="$apt/apt.conf"
        apt-get update -qq && apt-get download -qq "$package" && dpkg -x "${package}"_*.deb unpacked
    ) && cp "$apt/unpacked/$program" "$cache/bin/$name" ||
        echo "tests: $package of $release could not be fetched; the tests that need it will fail"
    rm -rf "$apt"
done

# MariaDB, Galera and RabbitMQ of Debian's unstable release need its libraries. They are unpacked together, and each
# program is patched to load those.
root=$newest/sid
unpack_sid() {
    export APT_CONFIG="$apt/apt.conf"
    apt-get update -qq || return
    apt-get install -qq -y --download-only --no-install-recommends \
        mariadb-server galera-4 galera-arbitrator-4 rabbitmq-server || return
    for package in "$apt"/cache/archives/*.deb; do
        dpkg -x "$package" "$root" || return
    done
    # MariaDB's scripts look for tools beside the server first, and those of sid cannot run unpatched.
    find "$root/usr/bin" "$root/usr/sbin" -mindepth 1 ! -name 'mariadb*' ! -name 'wsrep_*' \
        ! -name my_print_defaults ! -name resolveip ! -name garbd -delete
    libraries=$root/usr/lib/$(uname -m)-linux-gnu
    loader=$(find "$libraries" -maxdepth 1 -name 'ld-linux*')
    for program in "$root"/usr/sbin/mariadbd "$root"/usr/bin/mariadb "$root"/usr/bin/my_print_defaults \
        "$root"/usr/bin/resolveip "$root"/usr/bin/garbd "$root"/usr/lib/erlang/erts-*/bin/*; do
        if patchelf --print-interpreter "$program" >/dev/null 2>&1; then
            patchelf --set-interpreter "$loader" --force-rpath --set-rpath "$libraries" "$program" || return
        fi
    done
    sed -i "s|ROOTDIR=/usr|ROOTDIR=$root/usr|" "$root"/usr/lib/erlang/bin/erl "$root"/usr/lib/erlang/erts-*/bin/erl &&
        touch "$root/complete"
}
if [ ! -e "$root/complete" ]; then
    echo "tests: fetching MariaDB, Galera and RabbitMQ of Debian's sid"
    apt=$cache/apt-sid
    make_apt "$apt" sid
    mkdir -p "$root"
    (unpack_sid) || echo "tests: the packages of sid could not be fetched; the tests that need them will fail"
    rm -rf "$apt"
fi
# wrap NAME COMMAND: writes a program into $newest/bin that runs a shell command.
wrap() {
    printf '#!/bin/sh\n%s\n' "$2" >"$newest/bin/$1"
    chmod 755 "$newest/bin/$1"
}
wrap mariadbd "exec $root/usr/sbin/mariadbd \"\$@\" --basedir=$root/usr"
wrap mariadb-install-db "exec $root/usr/bin/mariadb-install-db \"\$@\" --basedir=$root/usr"
wrap rabbitmq-server "unset RABBITMQ_HOME
export PATH=$root/usr/lib/erlang/bin:\$PATH
exec $root/usr/lib/rabbitmq/bin/rabbitmq-server"
ln -sf "$root/usr/bin/mariadb" "$root/usr/bin/garbd" "$root/usr/lib/galera/libgalera_smm.so" "$newest/bin/"

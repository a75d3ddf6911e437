#!/bin/sh
# Installs what the tests need: packages of Debian 12 or 13, moto (a mock of AWS) and other Python programs from PyPI,
# Helm, and the test runner, cargo-nextest. The tests fetch Kafka and other Java programs with Maven. Prints what it
# installs, and uses sudo if a package is missing. tests/install-tools-apt.sh keeps the packages' services from starting.
#
#   tests/install-tools.sh [--check | --long] [AREA...]
#
#   AREA                        installs only what these areas of tests/run.sh need
#   --check                     installs nothing, and fails if a package is missing that cannot be installed here
#   --long                      also installs what only the long tests need (`make test-long`)
#   POINTSMAN_TEST_INSTALL=no   installs nothing; tests that lack a tool fail
set -eu
cd "$(dirname "$0")/.."
cache=${XDG_CACHE_HOME:-$HOME/.cache}/pointsman-tests

mode=install
case ${1:-} in
--check | --long) mode=${1#--} && shift ;;
esac
# What follows `--` is for the test runner.
areas=''
for area in "$@"; do
    [ "$area" != -- ] || break
    areas="$areas $area"
done

system=$(uname -s)
if [ -r /etc/os-release ]; then
    # shellcheck disable=SC1091 # not part of the project
    system=$(. /etc/os-release && echo "${ID:-linux}${VERSION_ID:+ $VERSION_ID}")
fi
case $system in
'debian 12') postgresql='postgresql-15' ;;
'debian 13') postgresql='postgresql-17' ;;
*) postgresql='postgresql' ;;
esac

# Whether an area has tests that start other programs. All other tests need only Rust, as in `cargo test`.
starts_programs() {
    [ "$1" = promotions ] || [ -e "tests/system/$1.rs" ] || [ -d "tests/system/$1" ] ||
        [ -e "tests/clusters/$1.rs" ] || [ -d "tests/clusters/$1" ]
}

# Whether this run includes an area that starts other programs.
runs_programs() {
    for area in $areas; do
        ! starts_programs "$area" || return 0
    done
    [ -z "$areas" ]
}

# Whether this run includes one of the given areas. The name of a removed or renamed area is an error.
runs() {
    is_included=false
    for area in "$@"; do
        starts_programs "$area" || {
            echo "tests: $0 names the area '$area', which is in neither tests/system nor tests/clusters" >&2
            exit 2
        }
        case "$areas " in ' ' | *" $area "*) is_included=true ;; esac
    done
    $is_included
}

# An older Python would fail only in the middle of the run, with an error about a name or the syntax.
python=$(cat .python-version)
if runs release && ! python3 -c "import sys; sys.exit(sys.version_info < (${python%.*}, ${python#*.}))" 2>/dev/null; then
    echo "tests: the first python3 in PATH must be Python $python or later; install it with pyenv or micromamba" >&2
    exit 2
fi

# need PACKAGE PROOFS: adds a package to $missing, unless one of the proofs is a program or matches a file.
missing=''
need() {
    for proof in $2; do
        if PATH="$PATH:/usr/sbin:/sbin" command -v "$proof" >/dev/null 2>&1; then
            return
        fi
        case $proof in /*) [ ! -e "$proof" ] || return 0 ;; esac
    done
    missing="$missing $1"
}

# Name every package that an area needs, even if another package usually brings it. A test fails and names the program
# if its area is missing here. `make test-clean` proves the whole list, and `make test-clean ONLY=AREA` one area's part.
modules=/usr/lib/python3/dist-packages
# Small tools that the fixtures share. None of them is a server.
if runs_programs; then
    need bind9-dnsutils dig
    need bind9-utils dnssec-dsfromkey
    need ca-certificates update-ca-certificates
    need curl curl
    need e2fsprogs mkfs.ext4
    need faketime faketime
    need iproute2 ip
    need iptables iptables
    need mount mount
    need openssl openssl
    need procps sysctl
    need python3-venv '/usr/lib/python3.*/ensurepip'
    need tzdata /usr/share/zoneinfo/UTC
    need util-linux setpriv
fi
if runs anycast api bus canary crashes database_patroni demo etcd etcd_status failover failovers first_steps \
    global_services guard guard_rollback hints install logins page partition patroni promotions raft released_databases \
    sites upgrade_stages; then
    need etcd-server etcd
    need etcd-client etcdctl
fi
if runs api bus canary crashes dashboard database database_patroni database_ready database_risk database_several \
    database_way_back demo failover failovers first_steps guard guard_rollback guides harness hints install logins \
    orders patroni planned_moves postgres promotions questions ranges released_databases sites switchover truth; then
    need $postgresql '/usr/lib/postgresql/1[5-7]/bin/postgres'
fi
if runs promotions; then
    need pgbackrest pgbackrest
fi
if runs database_ready planned_moves; then
    need pgbouncer pgbouncer
fi
if runs crashes database_patroni failovers first_steps logins patroni promotions; then
    need patroni patroni
    need python3-etcd $modules/etcd
fi
if runs canary crashes database_mysql failover_mysql failovers first_steps galera guard hints install logins \
    mysql promotions truth; then
    need mariadb-server mariadbd
    need mariadb-client mariadb
    need mariadb-backup mariadb-backup
fi
if runs crashes galera logins; then
    need galera-4 /usr/lib/galera/libgalera_smm.so
    need galera-arbitrator-4 garbd
    need rsync rsync
fi
if runs canary database_redis first_steps hints install logins promotions redis_cluster redis_sentinel; then
    need redis-server redis-server
    need redis-sentinel redis-sentinel
fi
if runs logins rabbitmq; then
    need rabbitmq-server /usr/lib/rabbitmq/bin/rabbitmq-server
fi
if runs bus cassandra crashes kafka logins raft; then
    need default-jre-headless java
    need maven mvn
fi
if runs logins raft; then
    need zookeeper /usr/share/zookeeper/bin/zkServer.sh
    need python3-kazoo $modules/kazoo
    need nats-server nats-server
fi
if runs mongodb; then
    need python3-pymongo $modules/pymongo
fi
if runs aliases dnssec failover first_steps planned_moves pools steering streams update_cases updates views; then
    need unbound unbound
fi
if runs aliases conformance crashes delegated dnssec primaries transfer updates; then
    need bind9 named
fi
if runs checks conformance first_steps primaries transfer; then
    need knot knotd
    need nsd nsd
fi
if runs primaries; then
    need pdns-server pdns_server
    need pdns-backend-sqlite3 /usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql
    need sqlite3 sqlite3
fi
if runs convert; then
    need gdnsd gdnsd
fi
if runs streams; then
    need dnsdist dnsdist
fi
if runs streams transfer; then
    need knot-dnsutils kdig
fi
if runs dnstap; then
    need fstrm-bin fstrm_capture
fi
if runs keys; then
    need ldnsutils ldns-key2ds
fi
if runs delegated; then
    need zonemaster-cli zonemaster-cli
    need dnsviz dnsviz
fi
if runs acme; then
    need pebble pebble
    need lego lego
    need python3-certbot-dns-rfc2136 certbot
fi
if runs checks dashboard first_steps hints page pools serving steering; then
    need nginx-light nginx
fi
if runs planned_moves serving steering streams; then
    need haproxy haproxy
fi
if runs outbound_proxy; then
    need tinyproxy-bin tinyproxy
fi
if runs page pools_shown; then
    need chromium chromium
    need libnss3-tools certutil
    # Chromium needs a session bus. The default one would bring the system bus, which cannot be disabled.
    need dbus-x11 'dbus-launch /usr/lib/systemd/user/dbus.socket'
fi
if runs dashboard load operations page prometheus_check steering; then
    need prometheus promtool
fi
if runs alertmanager; then
    need prometheus-alertmanager prometheus-alertmanager
fi
if runs anycast; then
    need bird2 bird
fi
if runs anycast guard guard_rollback install operations partial_failure released_databases; then
    need systemd systemd-analyze
fi
if runs install; then
    need dbus-daemon dbus-daemon
fi
if runs agents checks; then
    need python3-aiosmtpd $modules/aiosmtpd
fi
if runs checks; then
    need python3-grpcio $modules/grpc
fi
if runs schema; then
    need python3-jsonschema $modules/jsonschema
fi
if runs global_services; then
    need lua5.1 lua5.1
fi
if runs demo switchover; then
    need bsdutils script
fi
if runs top; then
    need tmux tmux
fi
if runs release version; then
    need git git
fi
if runs release; then
    need skopeo skopeo
    need umoci umoci
    need dpkg-dev dpkg-parsechangelog
fi
# For `make lint-shell`.
if [ -z "$areas" ]; then
    need shellcheck shellcheck
fi
if [ "$mode" = long ]; then
    # A local DynamoDB comes from npm.
    need npm npm
    need exabgp exabgp
    need patchelf patchelf
    need debhelper dh
    need debootstrap debootstrap
    need default-jdk-headless javac
    # For tests/containers.
    need busybox-static /usr/share/doc/busybox-static
    need conntrack conntrack
    need containerd containerd
    need containernetworking-plugins /usr/lib/cni/bridge
    need crun crun
    need iptables iptables
    need podman podman
fi

# Installs Python packages into ${XDG_CACHE_HOME:-~/.cache}/pointsman-tests/NAME, where the tests expect them.
# Arguments: NAME PACKAGE...
fetch_python() {
    name=$1
    shift
    venv=$cache/$name
    if [ -e "$venv/complete" ]; then
        return
    fi
    echo "tests: fetching $name"
    if python3 -m venv --clear "$venv" && "$venv/bin/pip" install -q --no-compile "$@"; then
        touch "$venv/complete"
    else
        echo "tests: $name could not be fetched; the tests that need it will fail"
        rm -rf "$venv"
    fi
}

# Debian has no Helm. Without micromamba the tests of the chart are skipped.
fetch_helm() {
    prefix=$cache/conda-helm
    [ -x "$prefix/bin/helm" ] || { command -v micromamba >/dev/null 2>&1 &&
        micromamba create -y -q -p "$prefix" --override-channels -c conda-forge kubernetes-helm=4; } ||
        echo "tests: Helm could not be fetched with micromamba; the tests of the chart are skipped"
}

# Debian has no cargo-nextest either. Its version must be at least the one in .config/nextest.toml.
fetch_nextest() {
    prefix=$cache/nextest
    if [ -x "$prefix/bin/cargo-nextest" ]; then
        return
    fi
    if command -v micromamba >/dev/null 2>&1 &&
        micromamba create -y -q -p "$prefix" --override-channels -c conda-forge 'cargo-nextest>=0.9.128'; then
        return
    fi
    echo "tests: building cargo-nextest; this takes some minutes"
    CARGO_PROFILE_DEV_DEBUG=false cargo install --quiet --locked --debug --root "$prefix" \
        --no-default-features cargo-nextest@0.9.128
}

# Ends the script because the missing packages cannot be installed. The argument says why.
refuse() {
    cat >&2 <<MESSAGE
tests: $1.
tests: The tests need the programs of these Debian packages, which are missing:$missing
tests: \`cargo test\` needs none of them, and runs all tests that use neither root nor servers.
tests: To run the other tests with the programs that you have, set POINTSMAN_TEST_INSTALL=no.
MESSAGE
    exit 2
}

if [ "${POINTSMAN_TEST_INSTALL:-yes}" = no ]; then
    [ "$mode" = check ] || echo "tests: not installing (POINTSMAN_TEST_INSTALL=no); missing:${missing:- nothing}"
    exit 0
fi
if [ "$mode" = long ] && [ "$system" != 'debian 12' ]; then
    echo "tests: the long tests need Debian 12, for its Java 17 and PostgreSQL 15; this system is $system" >&2
    exit 2
fi
sudo=''
if [ -n "$missing" ]; then
    case $system in
    'debian 12' | 'debian 13') ;;
    *) refuse "Packages can be installed only on Debian 12 and 13, and this system is $system" ;;
    esac
    if [ "$(id -u)" != 0 ]; then
        sudo=sudo
        { command -v sudo >/dev/null 2>&1 && sudo true; } || refuse "Installing packages needs root or sudo"
    fi
fi
[ "$mode" != check ] || exit 0

if [ -n "$missing" ]; then
    echo "tests: installing$missing"
    # shellcheck disable=SC2086 # a list of packages
    $sudo tests/install-tools-apt.sh $missing
fi
fetch_nextest
if runs first_steps helm; then
    fetch_helm
fi
if runs crashes route53; then
    fetch_python moto moto==5.2.7 flask flask-cors
fi
if runs api; then
    fetch_python openapi openapi-python-client==0.29.1
fi
if runs release; then
    fetch_python cyclonedx 'cyclonedx-python-lib[json-validation]==11.14.0'
fi
if runs bus; then
    fetch_python confluent-kafka confluent-kafka==2.16.2
fi

#!/bin/sh
# Runs all tests with cargo-nextest, or those of the areas that are named: a module of tests/clusters, tests/system or
# tests/integration, a crate, `cli`, `cases`, `histories` or `promotions`. .config/nextest.toml decides which tests run at
# once.
#
#   tests/run.sh                        everything
#   tests/run.sh patroni cluster        two areas, and nothing else is built
#   tests/run.sh guard -- --no-capture  further arguments for `cargo nextest run`
set -eu
cd "$(dirname "$0")/.."
cache=${XDG_CACHE_HOME:-$HOME/.cache}/pointsman-tests
PATH=$cache/nextest/bin:$PATH
command -v cargo-nextest >/dev/null || {
    echo "tests: cargo-nextest is not installed; run tests/install-tools.sh" >&2
    exit 2
}

# Cargo's options that build the areas' tests, and nextest's filter that selects them.
targets='' filter='none()' is_complete=''
select_tests() {
    case "$targets " in *" $1 "*) ;; *) targets="$targets $1" ;; esac
    filter="$filter | ($2)"
}
while [ $# -gt 0 ]; do
    area=$1 before=$filter
    shift
    [ "$area" != -- ] || break
    for suite in clusters system integration; do
        if [ -e "tests/$suite/$area.rs" ] || [ -d "tests/$suite/$area" ]; then
            select_tests "--test=$suite" "binary(=$suite) & test(/^$area::/)"
        fi
    done
    if [ -n "$(find crates -mindepth 2 -maxdepth 2 -name "$area")" ]; then
        select_tests --lib "none()"
        select_tests "--package=pointsman-$area" "package(=pointsman-$area)"
    elif [ "$area" = cli ]; then
        select_tests --bin=pointsman "kind(bin)"
    elif [ "$area" = cases ] || [ "$area" = promotions ]; then
        select_tests "--test=$area" "binary(=$area)"
    elif [ "$area" = histories ]; then
        select_tests --package=pointsman-testbed "none()"
        select_tests --test=histories "binary(=histories)"
    elif [ "$filter" = "$before" ]; then
        areas=$(find tests/clusters tests/system tests/integration crates/* -mindepth 1 -maxdepth 1 -printf '%f\n' |
            sed 's/\.rs$//' | grep -vx main | sort -u | tr '\n' ' ')
        echo "tests: there is no area '$area'. The areas are: ${areas}cli cases histories promotions" >&2
        exit 2
    fi
done
if [ -n "$targets" ]; then
    # With the root package, the libraries have the same features as in a full run and are not built again.
    targets="--package=pointsman $targets"
    set -- --filterset "$filter" "$@"
else
    targets='--workspace --lib --bins --test=cases --test=histories --test=integration'
    targets="$targets --test=system --test=clusters --test=promotions"
    is_complete=1
    if [ $# = 0 ] && [ ! -x "$cache/conda-helm/bin/helm" ]; then
        echo "tests: the tests of the Helm chart are skipped; to run them, install micromamba"
        set -- --filterset 'not test(/^helm::|the_chart_/)'
    fi
fi
profile=--profile=${POINTSMAN_TEST_PROFILE:-test}
# shellcheck disable=SC2086 # a list of options
tests/build.sh $targets "$profile" --message-format=json-render-diagnostics >/dev/null

# Without a terminal there is no progress bar, so each test gets a line.
[ -t 2 ] || export NEXTEST_STATUS_LEVEL="${NEXTEST_STATUS_LEVEL:-pass}"
# Seven slots for each core; see .config/nextest.toml. nproc ignores a container's quota, and more than eight cores
# would mainly need more memory.
cores=$(awk -v cores="$(nproc)" '$1 != "max" && $1 / $2 < cores { cores = int(($1 + $2 - 1) / $2) } END { print cores }' \
    /sys/fs/cgroup/cpu.max 2>/dev/null || nproc)
export NEXTEST_TEST_THREADS="${NEXTEST_TEST_THREADS:-$((7 * (cores < 8 ? cores : 8)))}"
# Only downloads may pass a proxy. 10.77.0.0/24 is the network of the tests' namespaces.
if env | grep -Eiq '^(https?|all)_proxy=.'; then
    export no_proxy="localhost,127.0.0.0/8,::1,10.77.0.0/24${no_proxy:+,$no_proxy}"
fi
# Hundreds of data directories are written and removed: in memory, if there is room and programs may run from there.
if [ -z "${TMPDIR:-}" ] && [ "$(findmnt -bnfo AVAIL /dev/shm || echo 0)" -gt 6000000000 ] &&
    ! findmnt -no OPTIONS /dev/shm | grep -q noexec; then
    TMPDIR=/dev/shm
fi
# The name is short because the path of a Unix socket has at most 107 bytes. Servers run as users of their own.
TMPDIR=$(mktemp -d "${TMPDIR:-/tmp}/pm.XXX")
chmod 1777 "$TMPDIR"
export TMPDIR
# Many tests need root, for network namespaces and mounts.
as_root=''
[ -z "$is_complete" ] || [ "$(id -u)" = 0 ] || as_root='sudo --preserve-env'
clean_up() {
    # A test that is interrupted cannot clean up. The command lines of its servers name its directories.
    $as_root pkill -KILL -f "${TMPDIR}[/]" || true
    [ -n "${POINTSMAN_TEST_KEEP:-}" ] || $as_root rm -rf "$TMPDIR"
    [ -z "$as_root" ] || $as_root chown -R --from=root "$(id -u):$(id -g)" target "${CARGO_TARGET_DIR:-target}" "$cache"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# shellcheck disable=SC2086 # a list of options
set -- cargo-nextest nextest run --locked $targets "--cargo-${profile#--}" \
    --config "target.'cfg(unix)'.runner = ['$PWD/tests/admit.sh']" "$@"
# As root, everything else that an interrupted test leaves behind ends with these namespaces.
isolate='unshare --pid --ipc --fork --kill-child --mount-proc'
# shellcheck disable=SC2086 # a list of words
if $as_root $isolate true 2>/dev/null; then
    # The shell stays as the first process, which reaps orphans.
    # shellcheck disable=SC2016,SC2086 # expanded by the inner shell; a list of words
    set -- $isolate sh -c 'mkdir -p /run/netns && mount -t tmpfs tmpfs /run/netns && "$@"; exit $?' sh "$@"
fi
rm -f target/nextest/*/junit.xml
status=0
# sudo resets these variables.
$as_root env PATH="$PATH" HOME="$HOME" TMPDIR="$TMPDIR" "$@" || status=$?
for report in target/nextest/*/junit.xml; do
    [ -e "$report" ] || continue
    if [ $status != 0 ]; then
        # A failed test's output is thousands of lines further up, and some CI systems show only the end.
        echo "tests: the failures began with:"
        awk '/<testcase / { split($0, parts, "\""); name = parts[2]; lines = 0 }
            /<failure / { print name; lines = 4 }
            { gsub(/<[^>]*>/, ""); gsub(/&apos;|&quot;/, "\""); sub(/^ +/, "") }
            /^stack backtrace/ { lines = 0 }
            $0 != "" && lines-- > 0 { print "    " substr($0, 1, 300) }' "$report"
        continue
    fi
    echo "tests: the slowest tests were:"
    sed -n 's/.*<testcase name="\([^"]*\)".* time="\([0-9.]*\)".*/\2 \1/p' "$report" | LC_ALL=C sort -rn |
        LC_ALL=C awk 'NR <= 10 { printf "%8.1f s  %s\n", $1, $2 }'
done
[ $status = 0 ] || [ -z "${PROPTEST_RNG_SEED:-}" ] ||
    echo "tests: repeat this run's random cases with PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED"
exit $status

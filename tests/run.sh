#!/bin/sh
# Runs all tests, or those of the areas that are named: a module of tests/clusters, tests/system or
# tests/integration, a crate, `cli`, `cases` or `promotions`.
#
#   tests/run.sh                     everything
#   tests/run.sh patroni cluster     two areas, and nothing else is built
set -eu
cd "$(dirname "$0")/.."
# Number of tests to run at once if they use real servers: they mostly wait for those to start, or for time to pass.
waiting=8
# The run fails if more tests than this pass only when they are run again alone.
retries_max=2
# One seed for the whole run, so that a test which is run again gets the same cases.
export PROPTEST_RNG_SEED="${PROPTEST_RNG_SEED:-$(od -An -N2 -tu2 /dev/urandom | tr -d ' ')}"
echo "tests: PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED"
# Hundreds of data directories are written and removed: in memory, if there is room and programs may run from there.
if [ -z "${TMPDIR:-}" ] && [ "$(findmnt -bnfo AVAIL /dev/shm || echo 0)" -gt 6000000000 ] &&
    ! findmnt -no OPTIONS /dev/shm | grep -q noexec; then
    export TMPDIR=/dev/shm
fi

if [ $# -gt 0 ]; then
    for area in "$@"; do
        found=
        for program in clusters system integration; do
            if [ -e "tests/$program/$area.rs" ] || [ -d "tests/$program/$area" ]; then
                RUST_TEST_THREADS=$waiting cargo test --locked --test "$program" -- "$area::"
                found=yes
            fi
        done
        if [ -d "crates/$area" ]; then
            # With the root package, the libraries have the same features as in a full run and are not built again.
            cargo test --locked --package pointsman --package "pointsman-$area" --lib
        elif [ "$area" = cli ]; then
            cargo test --locked --bin pointsman
        elif [ "$area" = cases ] || [ "$area" = promotions ]; then
            cargo test --locked --test "$area"
        elif [ -z "$found" ]; then
            areas=$(find tests/clusters tests/system tests/integration crates -mindepth 1 -maxdepth 1 -printf '%f\n' |
                sed 's/\.rs$//' | grep -vx main | sort -u | tr '\n' ' ')
            echo "tests: there is no area '$area'. The areas are: ${areas}cli cases promotions" >&2
            exit 2
        fi
    done
    exit 0
fi

log=$(mktemp -d)
jobs=
# Jobs in the background do not get Ctrl-C.
# shellcheck disable=SC2317 # called by the trap
end() {
    for job in $jobs; do
        pkill -P "$job" || true
        kill "$job" 2>/dev/null || true
    done
    rm -rf "$log"
}
trap end EXIT
trap 'exit 130' INT TERM

tests/build.sh --workspace --message-format json-render-diagnostics >"$log/built"
# One line for each test program: its name, its package's directory, and its path.
sed -n '/"profile":{[^}]*"test":true}/s/.*"manifest_path":"\([^"]*\)\/Cargo.toml".*"name":"\([^"]*\)".*"executable":"\([^"]*\)".*/\2\t\1\t\3/p' \
    "$log/built" >"$log/programs"

# start NAME ARGUMENT…: runs a test program as Cargo does.
start() {
    directory=$(awk -F '\t' -v name="$1" '$1 == name { print $2 }' "$log/programs")
    program=$(awk -F '\t' -v name="$1" '$1 == name { print $3 }' "$log/programs")
    shift
    (cd "$directory" && CARGO_MANIFEST_DIR=$directory exec "$program" "$@")
}
# run NAME: runs a test program, with its output in a file.
run() {
    start "$1" >"$log/$1.out" 2>&1 || touch "$log/$1.failed"
}

# Each of these tests starts a whole cluster.
(
    export RUST_TEST_THREADS=4
    run clusters
    run promotions
) &
jobs=$!
# Tests that only compute use the time in which all others wait.
(
    renice -n 19 "$(exec sh -c 'echo $PPID')" >/dev/null
    RUST_TEST_THREADS=$(nproc)
    export RUST_TEST_THREADS
    cut -f 1 "$log/programs" | grep -vx 'system\|clusters\|promotions' | while read -r name; do
        run "$name" </dev/null
    done
) &
jobs="$jobs $!"
{ RUST_TEST_THREADS=$waiting start system 2>&1 || touch "$log/system.failed"; } | tee "$log/system.out"
wait
jobs=
for output in "$log"/*.out; do
    [ "$output" = "$log/system.out" ] || cat "$output"
done

# A real server that did not get its share of a busy machine looks like a broken one, so these tests get a second try.
# A race that needs load passes that too, which is why second tries are listed and limited.
code=0 retried=
for failed in "$log"/*.failed; do
    [ -e "$failed" ] || continue
    suite=$(basename "$failed" .failed)
    names=$(sed -n 's/^test \(.*\) \.\.\. FAILED$/\1/p' "$log/$suite.out")
    [ -n "$names" ] || { echo "tests: $suite failed" && code=1; }
    for name in $names; do
        if { [ "$suite" = clusters ] || [ "$suite" = system ]; } && start "$suite" --exact "$name"; then
            retried="$retried $suite:$name"
        else
            echo "tests: failed: $suite:$name"
            code=1
        fi
    done
done
# shellcheck disable=SC2086 # a list of words
set -- $retried
if [ $# -gt 0 ]; then
    echo "tests: $# passed only when run again alone (more than $retries_max fail the run):"
    printf '    %s\n' "$@"
    [ $# -le $retries_max ] || code=1
fi
exit $code

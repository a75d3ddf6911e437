#!/bin/sh
# Runs all tests, or those of the areas that are named: a module of tests/clusters, tests/system or
# tests/integration, a folder of src, `cases` or `promotions`.
#
#   tests/run.sh                     everything
#   tests/run.sh patroni cluster     two areas, and nothing else is built
set -eu
cd "$(dirname "$0")/.."
# Number of tests to run at once if they use real servers: they mostly wait for those to start, or for time to pass.
waiting=8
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
        selection=
        for program in clusters system integration; do
            if [ -e "tests/$program/$area.rs" ] || [ -d "tests/$program/$area" ]; then
                selection="$selection --test $program"
            fi
        done
        if [ -d "src/$area" ]; then
            selection="$selection --lib"
        fi
        # shellcheck disable=SC2086 # a list of words
        if [ "$area" = cases ] || [ "$area" = promotions ]; then
            tests/build.sh --test "$area"
            cargo test --locked --test "$area"
        elif [ -n "$selection" ]; then
            tests/build.sh $selection
            RUST_TEST_THREADS=$waiting cargo test --locked $selection -- "$area::"
        else
            echo "tests: there is no area \`$area\`. There are:" \
                $(ls tests/clusters tests/system tests/integration src | sed 's/\.rs$//' | grep -v ':$' | grep -vx 'main\|lib' | sort -u) cases promotions >&2
            exit 2
        fi
    done
    exit 0
fi

log=$(mktemp -d)
clusters='' rest=''
# Jobs in the background do not hear Ctrl-C.
end() {
    for job in $clusters $rest; do
        kill "$job" $(pgrep -P "$job") 2>/dev/null || true
    done
    rm -rf "$log"
}
trap end EXIT
trap 'exit 130' INT TERM
# build SELECTION: builds test programs, and prints the path of the first one.
build() {
    tests/build.sh --message-format json-render-diagnostics "$@" |
        sed -n '/"profile":{[^}]*"test":true}/s/.*"executable":"\([^"]*\)".*/\1/p' | head -n 1
}
# run NAME PROGRAM: runs it, with its output in a file of that name.
run() {
    [ -n "$2" ] && CARGO_MANIFEST_DIR=$PWD "$2" >"$log/$1" 2>&1 || touch "$log/$1.failed"
}
tests/build.sh
export RUST_TEST_THREADS=$waiting
# Each of these tests starts a whole cluster.
(
    export RUST_TEST_THREADS=4
    run clusters "$(build --test clusters)"
    run promotions "$(build --test promotions)"
) &
clusters=$!
# What only computes fills the time in which all others wait.
(
    renice -n 19 $(exec sh -c 'echo $PPID') >/dev/null
    export RUST_TEST_THREADS=$(nproc)
    run lib "$(build --lib)"
    run cases "$(build --test cases)"
    run integration "$(build --test integration)"
) &
rest=$!
{ CARGO_MANIFEST_DIR=$PWD "$(build --test system)" 2>&1 || touch "$log/system.failed"; } | tee "$log/system"
wait $clusters
clusters=''
cat "$log/clusters" "$log/promotions"
wait $rest
rest=''
cat "$log/integration" "$log/cases" "$log/lib"

# A real server that did not get its share of a busy machine looks like one that is broken: what failed beside all
# others counts if it fails alone, too. All other tests get no second try.
code=0
for failed in "$log"/*.failed; do
    [ -e "$failed" ] || continue
    program=$(basename "$failed" .failed)
    names=$(sed -n 's/^test \(.*\) \.\.\. FAILED$/\1/p' "$log/$program")
    # shellcheck disable=SC2086 # a list of words
    case $program in
        clusters | system)
            echo "tests: failed beside others, and run again alone:" $names
            [ -n "$names" ] && cargo test --locked --test "$program" -- --exact --test-threads 1 $names || code=1
            ;;
        *)
            echo "tests: failed in $program:" $names
            code=1
            ;;
    esac
done
exit $code

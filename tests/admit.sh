#!/bin/bash
# Starts a test with servers only when the machine has time for it. tests/run.sh makes this the runner of all tests.
#
# The slots in .config/nextest.toml suit a machine of the usual speed. On a slower one, the periodic checks of that many
# daemons would use up the cores. Every test would then take longer, cause more checks, and miss its time limits.
set -eu

# nextest also runs this script to list the tests.
case ${NEXTEST_BINARY_ID:-} in
pointsman::system | pointsman::clusters | pointsman::promotions) ;;
*) exec "$@" ;;
esac

readonly RUNNABLE_PER_CORE=2 USUAL_LOAD_PER_CORE=4
# The wait counts towards the test's time limit, and another program may keep the machine busy for ever.
readonly PATIENCE_IN_SECONDS=120
cores=$(getconf _NPROCESSORS_ONLN)

is_busy() {
    local load samples=3 sum=0 sample threads

    # Even an overloaded machine has short lulls, so it is watched for longer.
    read -r load _ </proc/loadavg
    if ((${load%.*} >= USUAL_LOAD_PER_CORE * cores)); then
        samples=40
    fi

    for ((sample = 0; sample < samples; sample++)); do
        sleep 0.05
        read -r _ _ _ threads _ </proc/loadavg
        # This script is one of the runnable threads.
        sum=$((sum + ${threads%/*} - 1))
    done
    ((sum > samples * RUNNABLE_PER_CORE * cores))
}

# One test at a time, so that each sees the load of the one before it.
{
    flock --wait "$PATIENCE_IN_SECONDS" 9 || true
    while ((SECONDS < PATIENCE_IN_SECONDS)) && is_busy; do :; done
} 9>"${TMPDIR:-/tmp}/admission"
exec "$@"

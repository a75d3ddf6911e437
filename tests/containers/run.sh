#!/bin/sh
# Tries the image and the Helm chart with Podman and a real kubelet. Needs root, and `tests/install-tools.sh --long`.
#
#   tests/containers/run.sh [TRIAL...]
#
#   POINTSMAN_TEST_BINARY   the program for the image; by default a new release build
#   POINTSMAN_TEST_KEEP=1   keeps the logs
set -eu
cd "$(dirname "$0")/../.."

if [ -z "${POINTSMAN_TEST_BINARY:-}" ]; then
    cargo build --release --locked
    export POINTSMAN_TEST_BINARY="${CARGO_TARGET_DIR:-$PWD/target}/release/pointsman"
fi

mkdir -p /var/cache/pointsman-tests
scratch=$(mktemp -d /var/cache/pointsman-tests/containers.XXXXXX)
trap '[ -n "${POINTSMAN_TEST_KEEP:-}" ] || rm -rf "$scratch"' EXIT

# The shell stays as process 1, and collects the runtime's orphans. All processes and mounts end with it.
cache=${XDG_CACHE_HOME:-$HOME/.cache}/pointsman-tests
env -i PATH="$cache/conda-helm/bin:$cache/conda-kubelet/bin:/usr/sbin:/usr/bin:/sbin:/bin" HOME="$scratch" \
    SCRATCH="$scratch" BINARY="$POINTSMAN_TEST_BINARY" HELM_3="$cache/conda-kubelet/bin/helm" \
    unshare --net --mount --pid --ipc --uts --fork --kill-child --mount-proc \
    sh -c 'python3 -B tests/containers/try_containers.py "$@" || exit' sh "$@"

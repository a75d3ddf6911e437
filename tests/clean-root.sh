#!/bin/sh
# Runs `make test` on the last commit, in a new Debian root that has only what the README requires: a C compiler,
# make, Rust and Python. A machine that has been in use hides packages that tests/install-tools.sh forgets. Afterwards, it checks
# that the root would start nothing at boot that it did not start before.
#
#   tests/clean-root.sh             makes a root, and removes it if the tests pass
#   tests/clean-root.sh DIRECTORY   makes the root there unless it exists, and keeps it
#   DEBIAN=13                       the release of Debian: 12 (the default) or 13
#   ONLY="patroni cluster"          installs and runs only these areas
#
# It needs root, debootstrap and 15 GB. The root uses this machine's Rust, Python, mirror, resolvers and proxy settings.
set -eu
cd "$(dirname "$0")/.."
release=${DEBIAN:-12}
case $release in
12) codename=bookworm ;;
13) codename=trixie ;;
*)
    echo "tests: DEBIAN must be 12 or 13, not '$release'" >&2
    exit 2
    ;;
esac
if [ "$(id -u)" != 0 ] || ! command -v debootstrap >/dev/null 2>&1; then
    echo "tests: run this as root, after \`apt-get install debootstrap\`" >&2
    exit 2
fi
rust=$(rustc --print sysroot) || {
    echo "tests: rustc is not in PATH; with sudo, run \`sudo env PATH=\"\$PATH\" HOME=\"\$HOME\" make test-clean\`" >&2
    exit 2
}
python=$(python3 -c 'import sys; print(sys.base_prefix)')
if [ "$python" = /usr ]; then
    echo "tests: python3 must be Python $(cat .python-version) in a directory of its own, as from pyenv or micromamba" >&2
    exit 2
fi
root=$(realpath "${1:-$(mktemp -d /var/tmp/pointsman-root.XXXXXX)}")

# Lists the root's enabled units and init scripts, its jobs of cron, its PostgreSQL clusters, and the places of the
# installer's temporary files.
list_boot_files() (
    cd "$root"
    for path in etc/systemd/*/*.wants/* etc/systemd/*/*.requires/* usr/lib/systemd/*/*.wants/* etc/rc?.d/S* \
        etc/cron.*/* etc/postgresql/*/* etc/postgresql-common/createcluster.d/* usr/sbin/policy-rc.d; do
        case $path in
        etc/cron.*/*.disabled) continue ;;
        # A machine that boots with systemd already has systemd's own units.
        usr/lib/*) ! grep -qsF "${path#usr}" var/lib/dpkg/info/systemd.list || continue ;;
        esac
        if [ -e "$path" ] || [ -L "$path" ]; then
            echo "/$path"
        fi
    done | LC_ALL=C sort
)

if [ ! -e "$root/complete" ]; then
    echo "tests: making a Debian $release root in $root"
    mkdir -p "$root"
    chmod 755 "$root"
    # shellcheck disable=SC2016 # apt expands it
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
    debootstrap --variant=minbase --include=ca-certificates,gcc,libc6-dev,make "$codename" "$root" "${mirror%/}" >/dev/null
    # Downloads may pass a proxy whose certificate authority this machine trusts.
    cp -RL /usr/local/share/ca-certificates/. "$root/usr/local/share/ca-certificates"
    chroot "$root" update-ca-certificates >/dev/null
    printf '127.0.0.1 localhost %s\n::1 localhost\n' "$(hostname)" >"$root/etc/hosts"
    mkdir -p "$root/opt/rust" "$root/pointsman" "$root/host"
    list_boot_files >"$root/boot-files"
    echo "$release" >"$root/complete"
elif [ "$(cat "$root/complete")" != "$release" ]; then
    echo "tests: $root was not made for Debian $release; set DEBIAN, or name another directory" >&2
    exit 2
fi
find "$root/pointsman" -mindepth 1 -maxdepth 1 ! -name target -exec rm -rf {} +
git archive HEAD | tar -x -C "$root/pointsman"

# A process in a chroot may not create user namespaces, so this uses pivot_root. The mounts end with the namespace.
# shellcheck disable=SC2016 # expanded by the inner shell
enter='
root=$1 rust=$2 python=$3 only=$4
mount --bind "$root" "$root"
mount --bind -o ro "$rust" "$root/opt/rust"
# At its own path, Python finds its libraries, and the servers do not.
mkdir -p "$root$python"
mount --bind -o ro "$python" "$root$python"
mount --rbind /dev "$root/dev"
mount --rbind /sys "$root/sys"
mount -t proc proc "$root/proc"
cd "$root"
pivot_root . host
umount -l /host
cd /pointsman
make test ONLY="$only"'
status=0
env -i HOME=/root LANG=C.UTF-8 PATH="/opt/rust/bin:$python/bin:/usr/sbin:/usr/bin:/sbin:/bin" \
    ${PROPTEST_RNG_SEED:+"PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED"} \
    ${http_proxy:+"http_proxy=$http_proxy"} ${https_proxy:+"https_proxy=$https_proxy"} \
    unshare --mount --pid --fork --kill-child sh -eu -c "$enter" sh "$root" "$rust" "$python" "${ONLY:-}" || status=1

if list_boot_files | diff "$root/boot-files" - >&2; then
    echo "tests: \`make test\` has enabled no service and no job"
else
    echo "tests: \`make test\` has changed what starts at boot; it added (>) or removed (<) the files above" >&2
    status=1
fi
if [ $status != 0 ]; then
    echo "tests: failed; to try again in the same root: DEBIAN=$release ONLY='${ONLY:-}' tests/clean-root.sh $root" >&2
    exit 1
fi
[ $# -gt 0 ] || rm -rf "$root"

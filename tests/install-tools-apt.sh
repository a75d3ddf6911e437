#!/bin/sh
# Installs Debian packages so that none of their servers or jobs starts, now or at the next boot. Needs root.
#
#   tests/install-tools-apt.sh PACKAGE...
#
# The result is the same as after `systemctl disable`: later upgrades leave the services off, and `systemctl enable`
# turns one on. No package is removed. An installed package is upgraded only if a new package requires that.
set -eu
export DEBIAN_FRONTEND=noninteractive LC_ALL=C
# needrestart would restart the machine's services after apt-get.
export NEEDRESTART_SUSPEND=1
# The temporary policy-rc.d acts only under this variable, so that it does no harm if a power failure leaves it behind.
export POINTSMAN_TEST_INSTALLING=1

policy=/usr/sbin/policy-rc.d
no_cluster=/etc/postgresql-common/createcluster.d/pointsman-tests.conf
options='-y -qq --no-install-recommends --no-upgrade --no-remove'

# Lists the links that enable a service, a socket or a timer, and the jobs of cron.
list_enabled() {
    {
        find /etc/systemd/system /etc/systemd/user -type l ! -lname /dev/null || true
        find /etc/rc?.d -name 'S*' || true
        find /etc/cron.*/ -type f ! -name '*.*' || true
    } 2>/dev/null | sort
}

# Disables what is enabled now, and was not before the installation. A systemd preset would not be enough: packages
# ignore it if systemctl is not installed yet, and it covers neither init scripts nor cron.
disable_new() {
    list_enabled | comm -13 "$work/enabled" - >"$work/new"
    while read -r path; do
        case $path in
        /etc/systemd/*) rm "$path" ;;
        # Without a link that stops the service, an upgrade would restore the link that starts it.
        /etc/rc*) mv "$path" "${path%/*}/K${path##*/S}" ;;
        # cron ignores a file that has a dot in its name.
        /etc/cron*) mv "$path" "$path.disabled" ;;
        esac
    done <"$work/new"
    [ ! -d /run/systemd/system ] || systemctl daemon-reload
    [ ! -s "$work/new" ] || echo "tests: disabled $(sed 's|.*/\(S[0-9]*\)\?||' "$work/new" | sort -u | xargs)"
}

clean_up() {
    set +e
    trap '' HUP INT PIPE TERM
    [ ! -e "$work/enabled" ] || disable_new
    ! grep -qs POINTSMAN_TEST_INSTALLING $policy || rm $policy
    rm -rf $no_cluster "$work"
    [ -e /etc/postgresql-common/createcluster.conf ] || rmdir "${no_cluster%/*}" /etc/postgresql-common 2>/dev/null
}

# Exit code 101 of policy-rc.d forbids the start of a service; see invoke-rc.d(8). Most containers have such a file.
if [ -e $policy ]; then
    answer=0
    $policy postgresql start >/dev/null 2>&1 || answer=$?
    if [ $answer != 101 ]; then
        echo "tests: $policy would let the servers start. Move it away for this run, or install: $*" >&2
        exit 2
    fi
fi

work=$(mktemp -d)
trap clean_up EXIT
trap 'exit 130' HUP INT PIPE TERM

list_enabled >"$work/enabled"
if [ ! -e $policy ]; then
    # shellcheck disable=SC2016 # expanded when the policy runs
    printf '#!/bin/sh\n[ -z "${POINTSMAN_TEST_INSTALLING:-}" ] || exit 101\n' >$policy
    chmod 755 $policy
fi
# PostgreSQL's default cluster would start at boot if the machine has enabled another version of PostgreSQL.
mkdir -p "${no_cluster%/*}"
echo 'create_main_cluster = false' >$no_cluster

# The machine's package lists may be outdated, and name packages that the mirror no longer has.
apt-get update -qq || echo "tests: apt-get update failed; trying with the lists there are"
# shellcheck disable=SC2086 # a list of options
apt-get install $options --download-only "$@"

# An interrupted dpkg leaves packages unconfigured, and the next apt-get would then configure and start them. So
# apt-get runs where Ctrl-C does not reach it, and the shell handles a signal only after apt-get has ended.
echo "tests: unpacking and configuring the packages; an interrupt takes effect after this step"
# shellcheck disable=SC2086 # a list of options
setsid --wait apt-get install $options "$@" </dev/null >"$work/log" 2>&1 || {
    cat "$work/log" >&2
    echo "tests: apt-get could not install: $*" >&2
    exit 1
}

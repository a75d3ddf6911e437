#!/bin/sh
# Makes BIRD follow `pointsman site anycast`, by switching the two static protocols of bird.conf.
#
#   POINTSMAN_CONTROL   the daemon's control socket
#   BIRD_SOCKET         BIRD's control socket
set -u

# With this variable the command does not read the configuration, which may have errors while the daemon runs.
export POINTSMAN_CONTROL="${POINTSMAN_CONTROL:-/run/pointsman/control.sock}"

switch() {
    birdc -s "${BIRD_SOCKET:-/run/bird/bird.ctl}" "$1" "pointsman_$2" >/dev/null
}

# Without this script nobody would withdraw the site, so other sites should be preferred.
trap 'switch disable announce; exit' INT TERM

previous=
while :; do
    answer=$(pointsman site anycast 2>&1)
    code=$?
    # Every round sets both protocols, because BIRD disables them when it restarts.
    case $code in
    0)
        switch enable announce
        switch enable last_resort
        ;;
    1)
        switch disable last_resort
        switch disable announce
        ;;
    *)
        # Code 5, or the command itself has failed. That can happen at all sites together.
        switch enable last_resort
        switch disable announce
        ;;
    esac
    [ "$code" = "$previous" ] || printf '%s\n' "$answer"
    previous=$code
    sleep 0.5
done

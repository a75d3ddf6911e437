#!/bin/sh
# Makes ExaBGP follow `pointsman site anycast`. ExaBGP starts it: see exabgp.conf.
#
# Arguments: PREFIX LOCAL_AS
#   POINTSMAN_CONTROL   the daemon's control socket
set -u

route="route ${1:?give the anycast prefix} next-hop self"
as=${2:?give the local AS number}
# With this variable the command does not read the configuration, which may have errors while the daemon runs.
export POINTSMAN_CONTROL="${POINTSMAN_CONTROL:-/run/pointsman/control.sock}"

# Discard ExaBGP's acknowledgements, and end when ExaBGP does.
exec 3<&0
{
    cat <&3
    kill $$
} >/dev/null 2>&1 &

previous=
while :; do
    answer=$(pointsman site anycast 2>&1)
    case $? in
    0) command="announce $route as-path [ $as ]" ;;
    1) command="withdraw $route" ;;
    # Code 5, or the command itself has failed. That can happen at all sites together.
    *) command="announce $route as-path [ $as $as $as $as ]" ;;
    esac
    if [ "$command" != "$previous" ]; then
        printf '%s\n' "$command"
        printf '%s\n' "$answer" >&2
    fi
    previous=$command
    sleep 0.5
done

#!/bin/sh
# Packs what failed tests have left into the archive that is named. Of their temporary directories it takes only logs
# and configurations, because the data of the servers can be gigabytes.
set -eu
archive=$1
mkdir -p "$(dirname "$archive")"
{
    for path in target/make.log target/nextest target/outages target/chaos target/tmp/promotions; do
        [ ! -e $path ] || find $path -type f -print0
    done
    # tests/run.sh creates these.
    for path in "${TMPDIR:-/tmp}"/pm.??? /dev/shm/pm.???; do
        [ ! -d "$path" ] || find "$path" -type f \( -name log -o -name '*.log' -o -name '*.yaml' \) -size -50M -print0
    done
} | tar --create --gzip --file "$archive" --ignore-failed-read --null --files-from=- ||
    # tar exits with 1 if a log has grown while it was read, as it does after a timeout.
    [ $? = 1 ]

#!/bin/sh
# A `promote_with` program for Cloud SQL for PostgreSQL. It has not been run against Google Cloud.
# It needs gcloud and curl, and the permissions cloudsql.instances.list, .get and .promoteReplica.
# The host must be an IP address of the instance.
set -eu
# The statuses 75 and 78 lift the fence of the old primary. Use them only if no promotion can be under way.
refuse() { echo "$*" >&2; exit 75; }
doubt() { echo "$*" >&2; exit 1; }

instances=$(gcloud sql instances list \
    --format='value(instanceType, name, project, state, ipAddresses[].ipAddress)') || refuse "cannot list the instances"
found=$(echo "$instances" | grep -Fw -- "$POINTSMAN_HOST") || refuse "no instance has the address $POINTSMAN_HOST"
found=$(echo "$found" | grep '^READ_REPLICA_INSTANCE') || doubt "$POINTSMAN_HOST is not a replica, perhaps after a promotion"
[ "$(echo "$found" | wc -l)" = 1 ] || refuse "several replicas have the address $POINTSMAN_HOST"
read -r _ instance project state _ <<END
$found
END
case $state in
RUNNABLE) ;;
STOPPED | SUSPENDED | PENDING_CREATE) refuse "$instance is $state" ;;
*) doubt "$instance is $state, perhaps for a promotion" ;;
esac

api=$(gcloud config get-value api_endpoint_overrides/sql 2>/dev/null) || refuse "cannot read the configuration of gcloud"
api=${api:-https://sqladmin.googleapis.com}
url=${api%/}/sql/v1beta4/projects/$project/instances/$instance
token=$(gcloud auth print-access-token) || refuse "cannot get an access token"

# Sends one request, and sets `reply` and `status`. The status is 000 if no reply has arrived.
# --disable ignores a .curlrc, which could ask for retries. Other users could read the token in an argument.
send() {
    reply=$(curl --disable --silent --show-error --max-time 20 --header @- --write-out '\n%{http_code}' "$@" 2>&1 <<END
Authorization: Bearer $token
END
    ) || true
    status=$(printf '%s\n' "$reply" | tail -n 1)
}

# This proves that curl reaches the API, before a promotion depends on it.
send "$url?fields=name"
[ "$status" = 200 ] || refuse "cannot read $instance with curl: $reply"
[ "$1" = promote ] || exit 0

# `gcloud sql instances promote-replica` repeats a request whose reply was lost, and reads the operation afterwards, so
# its errors do not tell whether the promotion was accepted.
# With failover=true, Cloud SQL would rebuild the old primary before its lost commits are counted.
send --data '' "$url/promoteReplica?failover=false"
case $status in
200) exit 0 ;;
403) echo "$reply" >&2; exit 78 ;;
401 | 429) refuse "$reply" ;;
# A conflict proves nothing: its cause may be an earlier promotion.
*) doubt "$reply" ;;
esac

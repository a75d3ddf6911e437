#!/bin/sh
# A `promote_with` program for Azure Database for PostgreSQL. It has not been run against Azure.
# It needs Microsoft.DBforPostgreSQL/flexibleServers/read and /write.
set -eu
# The statuses 75 and 78 lift the fence of the old primary. Use them only if no promotion can be under way.
refuse() { echo "$*" >&2; exit 75; }
doubt() { echo "$*" >&2; exit 1; }

found=$(az postgres flexible-server list --output tsv \
    --query "[?fullyQualifiedDomainName=='$POINTSMAN_HOST'].[id, state, replica.role]") ||
    refuse "cannot list the servers"
[ -n "$found" ] || refuse "$POINTSMAN_HOST is not a server in this subscription"
read -r id state role <<END
$found
END
case $role in *Replica) ;; *) doubt "$POINTSMAN_HOST is not a replica, perhaps after a promotion" ;; esac
case $state in
Ready) ;;
Disabled | Provisioning | Stopped | Stopping) refuse "$POINTSMAN_HOST is $state" ;;
*) doubt "$POINTSMAN_HOST is $state, perhaps for a promotion" ;;
esac
[ "$1" = promote ] || exit 0

# `az rest` sends one request, whereas `az postgres flexible-server replica promote` may repeat it, and waits for the end.
# `planned` needs the old primary, and `switchover` would rebuild it before its lost commits are counted.
reply=$(az rest --method patch --url "$id?api-version=2024-08-01" \
    --body '{"properties": {"replica": {"role": "None", "promoteMode": "standalone", "promoteOption": "forced"}}}' \
    2>&1) && exit 0
case $reply in
*'ERROR: Forbidden('*'AuthorizationFailed'*) echo "$reply" >&2; exit 78 ;;
*'ERROR: Too Many Requests('*) refuse "$reply" ;;
# A conflict proves nothing: its cause may be an earlier promotion.
*) doubt "$reply" ;;
esac

#!/bin/sh
# A `promote_with` program for Amazon RDS for PostgreSQL. It has not been run against AWS.
# It needs rds:DescribeDBInstances and rds:PromoteReadReplica.
set -eu
# The statuses 75 and 78 lift the fence of the old primary. Use them only if no promotion can be under way.
refuse() { echo "$*" >&2; exit 75; }
doubt() { echo "$*" >&2; exit 1; }

# An endpoint has the form INSTANCE.ID.REGION.rds.amazonaws.com.
instance=${POINTSMAN_HOST%%.*}
region=$(echo "$POINTSMAN_HOST" | cut -d. -f3)
found=$(aws rds describe-db-instances --region "$region" --db-instance-identifier "$instance" --output text \
    --query 'DBInstances[0].[DBInstanceStatus, ReadReplicaSourceDBInstanceIdentifier, Endpoint.Address]') ||
    refuse "cannot describe $instance in $region"
read -r status source endpoint <<END
$found
END
[ "$endpoint" = "$POINTSMAN_HOST" ] || refuse "$POINTSMAN_HOST is not the endpoint of $instance in this account"
[ "$source" != None ] || doubt "$instance is not a read replica, perhaps after a promotion"
case $status in
available) ;;
# A promotion also ends with a backup. The server is a primary by then, so Pointsman requests nothing.
backing-up | creating | starting | stopped | stopping | storage-full) refuse "$instance is $status" ;;
*) doubt "$instance is $status, perhaps for a promotion" ;;
esac
[ "$1" = promote ] || exit 0

# Without automatic retries, a refusal cannot be the answer to a request that was accepted the first time.
reply=$(AWS_MAX_ATTEMPTS=1 aws rds promote-read-replica --region "$region" --db-instance-identifier "$instance" \
    --backup-retention-period "${BACKUP_DAYS:-7}" 2>&1) && exit 0
case $reply in
*'(AccessDenied) when calling the PromoteReadReplica '*) echo "$reply" >&2; exit 78 ;;
*'(Throttling) when calling the PromoteReadReplica '*) refuse "$reply" ;;
# InvalidDBInstanceState proves nothing: its cause may be an earlier promotion that the status did not show yet.
*) doubt "$reply" ;;
esac

# Alert rules for Pointsman. Load with `rule_files:` in prometheus.yml.
# Each `runbook_url` points into the manual that the Debian package installs. If you publish the manual,
# replace `file:///usr/share/doc/pointsman/docs` with its URL.
# The comments that begin with `##` are the runbooks, in Markdown. docs/operations/runbooks.md is generated from them.
# The tests are in tests/prometheus/.
groups:
  - name: pointsman
    rules:
      # An alert about something in a team's included file gets the label `team` from these rules. The `or` in such an
      # alert keeps it for what belongs to no team. While sites disagree about the team, the alert has none, because a join
      # with two teams would fail the whole rule.
      - record: pointsman:name_team:info
        expr: >-
          max by (kind, name, team) (pointsman_team_info)
          and on (kind, name) count by (kind, name) (max by (kind, name, team) (pointsman_team_info)) == 1
      - record: pointsman:service_team:info
        expr: label_replace(pointsman:name_team:info{kind="service"}, "service", "$1", "name", "(.*)")
      - record: pointsman:check_team:info
        expr: label_replace(pointsman:name_team:info{kind="check"}, "check", "$1", "name", "(.*)")
      - record: pointsman:workflow_team:info
        expr: label_replace(pointsman:name_team:info{kind="workflow"}, "workflow", "$1", "name", "(.*)")
      - record: pointsman:cluster_team:info
        expr: label_replace(pointsman:name_team:info{kind="cluster"}, "cluster", "$1", "name", "(.*)")
      - record: pointsman:group_team:info
        expr: label_replace(pointsman:name_team:info{kind="group"}, "group", "$1", "name", "(.*)")
      - record: pointsman:channel_team:info
        expr: label_replace(pointsman:name_team:info{kind="channel"}, "channel", "$1", "name", "(.*)")

      # The sites vote on each region, with or without a shared store. The region fails if more sites see it failing than
      # serving. A site that is not scraped or has no result does not vote, so the last site that is left can still page.
      # A blind site's "healthy" does not count, and neither does a site that the store knows to be outvoted.
      - record: pointsman:region_health:votes
        expr: >-
          count by (region, state) (
            pointsman_region_health{state=~"no_quorum|unreachable"} == 1 unless on (instance, region) pointsman_region_outvoted == 1
            or pointsman_region_health{state=~"healthy|degraded"} == 1 unless on (instance) pointsman_blind == 1
          )
      # One series for each failing region. Its `state` is no_quorum, unless more sites report unreachable. It then stays
      # unreachable until the failure ends (the rule reads its own last result), because a new label restarts `for`.
      - record: pointsman:region_failing:info
        expr: >-
          group by (region, state) (
            pointsman:region_failing:info{state="unreachable"}
            or on (region) (
              pointsman:region_health:votes{state="no_quorum"} unless on (region)
              pointsman:region_health:votes{state="unreachable"} > on (region) pointsman:region_health:votes{state="no_quorum"}
            )
            or on (region) pointsman:region_health:votes{state="unreachable"}
          )
          and on (region) pointsman:region_health:votes{state=~"no_quorum|unreachable"}
          unless on (region) sum by (region) (pointsman:region_health:votes{state=~"no_quorum|unreachable"})
            <= sum by (region) (pointsman:region_health:votes{state=~"healthy|degraded"})
      # The sites that see a region failing and have no majority. Other alerts ignore what they report about that region.
      - record: pointsman:region_outvoted:info
        expr: >-
          group by (instance, region) (
            pointsman_region_outvoted == 1
            or pointsman_region_health{state=~"no_quorum|unreachable"} == 1 unless on (region) pointsman:region_failing:info
          )

      # The same vote for a service's own checks in a region.
      - record: pointsman:service_health:votes
        expr: >-
          count by (service, region, state) (
            (
              pointsman_service_place_health{state=~"no_quorum|unreachable"} == 1
              or pointsman_service_place_health{state=~"healthy|degraded"} == 1 unless on (instance) pointsman_blind == 1
            )
            unless on (instance, region) pointsman:region_outvoted:info
          )
      - record: pointsman:service_failing:info
        expr: >-
          group by (service, region, state) (
            pointsman:service_failing:info{state="unreachable"}
            or on (service, region) (
              pointsman:service_health:votes{state="no_quorum"} unless on (service, region)
              pointsman:service_health:votes{state="unreachable"} > on (service, region) pointsman:service_health:votes{state="no_quorum"}
            )
            or on (service, region) pointsman:service_health:votes{state="unreachable"}
          )
          and on (service, region) pointsman:service_health:votes{state=~"no_quorum|unreachable"}
          unless on (service, region) sum by (service, region) (pointsman:service_health:votes{state=~"no_quorum|unreachable"})
            <= sum by (service, region) (pointsman:service_health:votes{state=~"healthy|degraded"})

      # The same vote for a pool. A site that cannot measure every address does not vote that the pool has enough.
      - record: pointsman:pool_below_minimum:votes
        expr: >-
          count by (pool, region) (pointsman_pool_below_minimum == 1 unless on (instance, region) pointsman:region_outvoted:info)
      - record: pointsman:pool_failing:info
        expr: >-
          group by (pool, region) (pointsman:pool_below_minimum:votes)
          unless pointsman:pool_below_minimum:votes <= count by (pool, region) (
            pointsman_pool_below_minimum == 0
            unless on (instance, pool) pointsman_pool_addresses{state="unknown"} > 0
            unless on (instance) pointsman_blind == 1
          )

      ## [Most sites](monitoring.md#which-failures-page) see the region failing. Services that follow health have left it if another region
      ## works, and the others wait for their workflow. Confirm with `pointsman workflow list` that the failover ran, and repair the region.
      ## If none ran, see [PointsmanFailoverStalled](#pointsmanfailoverstalled). `pointsman probe eu-west` repeats the checks. If a check is
      ## wrong, [force the region](../how-to/move-traffic.md#override-wrong-checks) while you fix it.
      - alert: PointsmanRegionNotHealthy
        # A drained region without clients is being maintained.
        expr: >-
          pointsman:region_failing:info
          unless on (region) (
            pointsman_region_duty{state="drained"} == 1 unless on (region) pointsman_service_share > 0
          )
        # A restart or a brief partition ends sooner. So does a failover, which PointsmanDatabaseFailedOver reports.
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Region {{ $labels.region }} cannot serve clients: it is {{ $labels.state }}"
          description: "Run `pointsman status` to see the failing layer and where clients are sent."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanregionnothealthy"
      # A region that is paged, or was in the last 5 min. Alerts about its services and pools wait for this to end, because
      # they often recover later than the region, when Alertmanager no longer hides them.
      - record: pointsman:region_outage:info
        expr: group by (region) (max_over_time(ALERTS{alertname="PointsmanRegionNotHealthy", alertstate="firing"}[5m]))
      ## No failover can help. This alert replaces those about stalled workflows, and about services without a team. Look for a cause
      ## that the regions share, such as a deployment, a certificate or a changed check, and repair one region. If a working region is
      ## drained, run `pointsman region release us-east --reason "eu-west is down"`.
      - alert: PointsmanTotalOutage
        # Alertmanager sends this alert instead of one for each service and workflow. A single service needs no summary.
        expr: >-
          count(max by (service) (pointsman_service_fit_regions)) > 1
          and max(pointsman_service_fit_regions) == 0
          and on () pointsman:region_failing:info
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Clients of all {{ $value }} services get no working region"
          description: "Every region fails or is out of service, so no failover can help. Run `pointsman status`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmantotaloutage"
      ## That site leaves the region out of the answers that follow health, but sites that share etcd start no failover. Repair the site's
      ## network path to the region, and **do not fail over**. If you have just two sites, first test the region from a third network,
      ## because a site inside it may not notice that clients cannot reach it.
      - alert: PointsmanSiteOutvoted
        expr: >-
          group by (instance, region) (
            pointsman:region_outvoted:info
            or pointsman_service_place_health{state=~"no_quorum|unreachable"} == 1
              unless on (service, region) pointsman:service_failing:info
            or pointsman_pool_below_minimum == 1 unless on (pool, region) pointsman:pool_failing:info
          )
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees a failure in region {{ $labels.region }} that the other sites do not confirm"
          description: "That site's answers follow its own checks. Check its network path to the region."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmansiteoutvoted"
      ## A cluster has lost redundancy, or its replication lags. `pointsman probe CLUSTER` queries each member. Restore the missing member
      ## or repair the replication, and postpone maintenance in the other regions.
      - alert: PointsmanRegionDegraded
        expr: max by (region) (pointsman_region_health{state="degraded"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Region {{ $labels.region }} is degraded, and still serves clients"
          description: "A cluster has lost redundancy, or replication is behind. Run `pointsman status`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanregiondegraded"
      ## The cluster has just enough voters for its quorum, or a database has no standby that could replace its primary. If the alert's
      ## value is below 0, writes have stopped. Find the missing servers with `pointsman probe CLUSTER`, and restore them. Do not restart
      ## the others meanwhile. Remove retired members from the configuration.
      - alert: PointsmanQuorumMarginGone
        expr: (min by (group) (pointsman_quorum_margin) <= 0)
          * on (group) group_left (team) pointsman:group_team:info
          or on (group) (min by (group) (pointsman_quorum_margin) <= 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} has no server to spare"
          description: "The next failure of a server stops writes, if they have not stopped already. Run `pointsman status`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanquorummargingone"
      ## The cluster counts as degraded up to `parts_lost_max`, and as lost above it. `pointsman probe CLUSTER` shows which nodes are down.
      ## Restore them. If the lost parts are essential, [move traffic](../how-to/move-traffic.md) without waiting for the threshold.
      - alert: PointsmanPartsLost
        expr: (max by (group) (pointsman_cluster_parts{state="lost"}) > 0)
          * on (group) group_left (team) pointsman:group_team:info
          or on (group) (max by (group) (pointsman_cluster_parts{state="lost"}) > 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} shard(s) of {{ $labels.group }} cannot accept writes"
          description: "Above `parts_lost_max`, the whole cluster counts as lost. Run `pointsman status`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanpartslost"
      ## Pointsman changes no role automatically in this state. `pointsman probe CLUSTER` shows each member's leader and position, and
      ## `pointsman explain SERVICE` shows which side has the clients. Choose the side to keep, and stop or fence the other. **Save that
      ## side's data before it rejoins.** For a database that a workflow moves, see
      ## [PointsmanDatabaseSeveralWriters](#pointsmandatabaseseveralwriters).
      - alert: PointsmanSplitBrain
        expr: (max by (group) (pointsman_cluster_standing{state="split_brain"}) == 1)
          * on (group) group_left (team) pointsman:group_team:info
          or on (group) (max by (group) (pointsman_cluster_standing{state="split_brain"}) == 1)
        labels: {severity: critical}
        annotations:
          summary: "Writes to {{ $labels.group }} can be lost: it has two leaders or primaries"
          description: "Pointsman changes no database role automatically in this state. Fence one side manually."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmansplitbrain"
      ## Cassandra nodes cannot reach each other. Each side that meets its consistency level keeps accepting writes, so nothing fails over.
      ## Repair the network. If the partition has outlasted the hint window (3 h by default), run `nodetool repair`.
      - alert: PointsmanClusterParted
        expr: (max by (group) (pointsman_cluster_sides) > 1)
          * on (group) group_left (team) pointsman:group_team:info
          or on (group) (max by (group) (pointsman_cluster_sides) > 1)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} is partitioned into {{ $value }} sides, whose data can diverge"
          description: "Each side that meets its consistency level keeps accepting writes. No failover starts."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanclusterparted"
      ## A failure of the check's target would cause no failover. `pointsman probe CHECK` shows the failing phase, and
      ## `sudo -u pointsman pointsman check --secrets` finds unreadable secrets. Fix the credential, permission, name resolution or route.
      ## The next probe reads the secret again.
      - alert: PointsmanUnknownTooLong
        expr: (max by (check) (pointsman_check_unknown_intervals) > 10)
          * on (check) group_left (team) pointsman:check_team:info
          or on (check) (max by (check) (pointsman_check_unknown_intervals) > 10)
        labels: {severity: warning}
        annotations:
          summary: "Check {{ $labels.check }} has had no usable result for ten intervals"
          description: "A failure of its target would go unnoticed. A rotated credential is the usual cause."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanunknowntoolong"
      # A check that no longer passes at all is an outage, which has its own alert. After an outage, the gauge can stay at 1
      # until the failed probes are old, so a probe must also have failed recently. Together, the two ranges must not
      # exceed the alert's `for`, or a single short outage would raise it.
      - record: pointsman:check_unstable:info
        expr: >-
          group by (check) (
            pointsman_check_unstable == 1
            and on (instance, check) max_over_time(pointsman_check_verdict{verdict="pass"}[1m]) == 1
            and on (instance, check) increase(pointsman_check_failed_probes_total[4m]) > 0
            unless on (instance, check) pointsman_check_monitoring_only == 1
          )
      ## Many of the check's probes fail, or it keeps failing and recovering. With `error_limit`, services that follow health leave the
      ## region. Without it, the region gets clients whenever the check passes. Compare `rate(pointsman_check_failed_probes_total[5m])`
      ## between the sites. If a single site has failures, suspect its network path. If all do, look for an overload or a broken server
      ## behind the load balancer, and [move traffic](../how-to/move-traffic.md) during the repair.
      - alert: PointsmanCheckUnstable
        expr: pointsman:check_unstable:info
          * on (check) group_left (team) pointsman:check_team:info
          or on (check) pointsman:check_unstable:info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Some clients may get errors: check {{ $labels.check }} fails intermittently"
          description: "Many of its probes fail, or it keeps failing and recovering. Run `pointsman status`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmancheckunstable"
      ## Fewer addresses than `at_least` are healthy and not drained, so the pool's services [leave the
      ## region](../reference/sensing.md#below-the-minimum) if they can. No workflow starts. `pointsman status POOL` names the addresses.
      ## Repair the servers, or release drained addresses. If a workflow switches the service and the remaining servers are overloaded, run
      ## that workflow.
      - alert: PointsmanPoolBelowMinimum
        expr: pointsman:pool_failing:info unless on (region) pointsman:region_outage:info
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Pool {{ $labels.pool }} in {{ $labels.region }} has too few usable addresses"
          description: "Its clients go to another region, or to the remaining servers if they cannot leave."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanpoolbelowminimum"
      ## The other addresses get their clients. `pointsman probe pools/POOL` shows why each address fails. Repair the servers, and they
      ## return automatically. For a longer repair, [drain the addresses](../reference/sensing.md#maintenance), which ends the alert.
      - alert: PointsmanPoolAddressesFailed
        expr: >-
          max by (pool, region) (
            pointsman_pool_addresses{state="failed"} unless on (instance, region) pointsman:region_outvoted:info
          ) > 0
          unless on (region) pointsman:region_outage:info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Addresses of pool {{ $labels.pool }} in {{ $labels.region }} fail their check"
          description: "The other addresses get more clients."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanpooladdressesfailed"
      ## These addresses would stay in the answers if they failed. `pointsman status POOL` names them. Continue with
      ## [PointsmanUnknownTooLong](#pointsmanunknowntoolong), or with [PointsmanBlind](#pointsmanblind) if the site is blind.
      - alert: PointsmanPoolAddressesUnknown
        expr: max by (pool, region) (pointsman_pool_addresses{state="unknown"}) > 0 unless on (region) pointsman:region_outage:info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Addresses of pool {{ $labels.pool }} in {{ $labels.region }} cannot be measured"
          description: "They would stay in the answers if they failed."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanpooladdressesunknown"
      ## Too few regions pass their checks, so [`serve_at_least`](../how-to/steer-by-load.md) has re-admitted this one. Request a real page
      ## from the region. If that works, repair the health endpoint. If it fails, keep clients away with
      ## `pointsman region hold eu-west --expires 2h --reason "broken"`. Another failing region may then get them.
      - alert: PointsmanFloorInUse
        expr: pointsman_region_readmitted_services > 0 unless on (instance, region) pointsman:region_outvoted:info
        labels: {severity: critical}
        annotations:
          summary: "Clients are sent to {{ $labels.region }} although its checks fail"
          description: "Too many regions reply with errors, so serve_at_least has re-admitted this one. Either the health endpoint or the service is broken."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanfloorinuse"
      ## Add capacity, or [dial](../how-to/move-traffic.md#move-one-service) some clients elsewhere. **Do not drain the region,** because
      ## all its clients would move at once. If you expected clients to [spill](../how-to/steer-by-load.md#spill-clients-of-a-full-region),
      ## look for a service without `spill`, a dial, a `geo` rule, a forced region or a stale load.
      - alert: PointsmanRegionOverloaded
        expr: pointsman_region_utilisation_ratio > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The load of {{ $labels.region }} is above its capacity"
          description: "Its clients may get slow responses or errors. Spill is off, or has nowhere to send them."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanregionoverloaded"
      ## Clients are not affected yet. The [forecast](../how-to/steer-by-load.md#see-whether-a-loss-would-fit) shows where the load would
      ## go. Add capacity there, change the policy, or turn on `spill`. If a workflow adds the capacity during a failover, silence the alert
      ## for this region.
      - alert: PointsmanCapacityShortfall
        expr: pointsman_forecast_shortfall > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The loss of {{ $labels.lost }} could overload another region"
          description: "Clients are not affected now. In the worst case, its load would not fit into the regions that the policies choose."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmancapacityshortfall"
      ## Spill is frozen for this region, and a drain cannot be measured. Failovers are not affected. `pointsman probe REGION/load` repeats
      ## the query. Fix the query, its credential or the reporter. If a single site alerts, check that the reporter posts to that site too.
      - alert: PointsmanLoadStale
        expr: pointsman_region_load_stale == 1
        labels: {severity: warning}
        annotations:
          summary: "The load of {{ $labels.region }} is stale at {{ $labels.instance }}"
          description: "Spill is frozen for this region, and a drain cannot be measured. Its health is not affected."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanloadstale"
      ## Probes are queuing, usually because many targets time out. Compare `pointsman_probes_in_flight` with the limit. Raise
      ## `site.probes_max`, or use shorter timeouts or longer intervals, and [install the
      ## change](../how-to/change-the-configuration.md#apply-a-change).
      - alert: PointsmanProbesWait
        expr: increase(pointsman_probe_limit_hits_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} detects failures late: it has reached its limit of concurrent probes"
          description: "Raise `site.probes_max`, or shorten the timeouts."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanprobeswait"
      ## The site is down, or cannot reach etcd. If it is running, it serves DNS without the other sites' drains, dials and failovers.
      ## Restore the daemon or its connection, and it catches up automatically. If it sends clients to the wrong region meanwhile, repeat
      ## the `dial` or `region drain` there, or stop its daemon. `pointsman workflow ready` at another site shows whether a failover is
      ## still possible.
      - alert: PointsmanSiteAway
        expr: max by (site) (pointsman_site_connected) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.site }} is not connected to the shared store"
          description: "If it is running, it answers by its own checks, starts no workflow, and misses other sites' orders until it reconnects."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmansiteaway"
      ## Usually etcd has no quorum. DNS still follows health, but `pointsman failover` and `switchover` cannot work. **Do not stop, add or
      ## empty a site:** a guard that has not [stood down](../reference/databases.md#a-guard-stands-down) stops its primary if a site fails
      ## to answer it. Restore the quorum, or fix the credential that `status` names. Meanwhile, repeat each `dial` and `region` command at
      ## every site. If etcd's data is lost, [recover etcd](../how-to/manage-hosts.md#recover-etcd); if you run etcd yourself, start it
      ## empty or from a snapshot, and the sites write their newest copy back. If a database has no primary and cannot wait, [force
      ## one](../how-to/guard-a-database.md#if-etcd-has-lost-its-quorum). Without guards, make sure that the old primary stays stopped,
      ## promote a standby by hand, and `dial` its services at every site.
      - alert: PointsmanNoSiteLeads
        expr: max(pointsman_site_leads) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No workflow can start or continue: there is no leader site"
          description: "Check etcd. `pointsman status` at any site shows why it is unreachable."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmannositeleads"
      ## The sites may give different answers. Look for an unfinished rollout, a rejected reload, or a file that was edited at a site. Run
      ## `pointsman bundle --all` in the directory of `init`, and [install the bundles](../how-to/change-the-configuration.md#apply-a-change).
      - alert: PointsmanSitesDiffer
        expr: min by (site) (pointsman_site_same_config) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.site }} runs a different configuration than another site"
          description: "Deploy the same files to all sites, and run `pointsman reload` at each."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmansitesdiffer"
      ## Schedules and DNSSEC signatures depend on the clock. Run `timedatectl` on both hosts, and repair their time synchronisation. The
      ## sites measure the offset hourly, and whenever a clock is stepped.
      - alert: PointsmanClockSkew
        expr: max by (site) (abs(pointsman_site_clock_offset_seconds)) > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of site {{ $labels.site }} differs from another site's by more than 2 s"
          description: "Order expiry is corrected for the skew, but schedules and signatures are not. Check time synchronisation."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanclockskew"
      ## etcd was restored, wiped or replaced, and a site has newer state. Workflows are stopped, and dynamic updates fail. Start the
      ## missing sites, and recovery is automatic. If a site stays away or the copies have diverged, compare the copies in `status`, and run
      ## `pointsman store adopt --from SITE --reason "newest copy"`. **This permanently discards the changes that the chosen site's copy
      ## lacks.**
      - alert: PointsmanStoreBehind
        expr: max(pointsman_store_behind) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No failover can start: etcd has lost shared state"
          description: "Start the missing sites, or compare the copies in `pointsman status` and run `pointsman store adopt --from SITE`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanstorebehind"
      ## The site does not answer for [what it cannot know](../how-to/run-several-sites.md#what-a-site-knows), and resolvers ask the other sites.
      ## Restore its link to etcd. If no site has the state, [restore a backup](backup.md#after-a-total-loss). Without a backup, run the
      ## command that `status` prints.
      - alert: PointsmanNoSharedState
        expr: pointsman_shared_state{condition="none"} == 1 and ignoring (condition) pointsman_serving == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} answers some names with SERVFAIL: it has no shared state"
          description: "Restore its link to etcd. `pointsman status` at that site names the cause."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmannosharedstate"
      ## That site may still answer with older keys. Clients are not affected. Reconnect the site, or remove it from `sites`. If it is
      ## connected, its own `status` says why it cannot load the keys. If the [rollover](../how-to/run-several-sites.md#key-rollovers) is urgent,
      ## make sure that no queries reach the site, and run `pointsman keys continue --without SITE --reason "switched off"`.
      - alert: PointsmanRolloverBlocked
        expr: max by (site) (pointsman_site_blocked_rollovers) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A DNSSEC key rollover waits for site {{ $labels.site }}"
          description: "Reconnect that site, or remove it from `sites`. Signatures are still renewed."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanrolloverblocked"
      ## With [etcd's root login](../reference/installation.md#etcd), read the revision from `etcdctl endpoint status -w json`. Then run
      ## `etcdctl compact REVISION`, `etcdctl defrag --cluster` and `etcdctl alarm disarm`. Compaction discards the history of all of etcd's
      ## clients. If you run etcd yourself, start it with `--auto-compaction-retention=1h`. Before etcd 3.6, Pointsman assumes a quota of 2
      ## GiB.
      - alert: PointsmanStoreFillingUp
        expr: max(pointsman_store_size_bytes / pointsman_store_quota_bytes) > 0.75
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "etcd has used 75 % of its quota; no failover can start once it is full"
          description: "Compact and defragment etcd. Before etcd 3.6, the quota is assumed to be the default of 2 GiB."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanstorefillingup"
      ## The trigger's delay is over, but no execution is running. Confirm the outage at a second site. Then remove the
      ## [cause](troubleshooting.md#a-failover-did-not-start) that `status` names, or run the command that it prints. For a database, run
      ## [`pointsman failover`](../how-to/switch-over.md#fail-over) if the primary is lost, and `pointsman switchover` if it works. While
      ## [etcd is down](#pointsmannositeleads), these commands cannot move a primary, and you must **repeat a `dial` at every site**.
      - alert: PointsmanFailoverStalled
        expr: (max by (workflow, region) (pointsman_failover_stalled unless on (instance, region) pointsman:region_outvoted:info) == 1)
          * on (workflow) group_left (team) pointsman:workflow_team:info
          or on (workflow) (max by (workflow, region) (pointsman_failover_stalled unless on (instance, region) pointsman:region_outvoted:info) == 1)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Clients may be sent to {{ $labels.region }}, which is lost: {{ $labels.workflow }} has not failed over"
          description: "Run `pointsman status` for the reason and the command that overrides it."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanfailoverstalled"
      ## A [blind site](../reference/sensing.md#blind-sites) keeps its answers, and starts no workflow. If all sites raise the alert, the
      ## checked servers are probably down: start them, and later add anchors (`self_check`), so that the sites can tell next time. If a
      ## single site raises it, test that site's uplink, firewall and resolver.
      - alert: PointsmanBlind
        expr: max by (instance) (pointsman_blind) == 1
        labels: {severity: critical}
        annotations:
          summary: "Failover is suspended at {{ $labels.instance }}: its checks get no response"
          description: "Either the checked servers of all regions are down, or the site's own network has failed. The site keeps its DNS answers and starts no workflow. If all sites raise this alert, check the servers first. `pointsman status` lists them."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanblind"
      ## `pointsman explain SERVICE` shows the failing check and the present answer. A service with `switched_by: workflow` moves
      ## automatically only if its workflow has `scope: own`. Repair the service, or move it with
      ## `pointsman workflow run WORKFLOW --from eu-west --reason "service down"`. `pointsman switchover` moves a working database together
      ## with its services.
      - alert: PointsmanServiceNotHealthy
        expr: >-
          (
            pointsman:service_failing:info * on (service) group_left (team) pointsman:service_team:info
            or on (service) pointsman:service_failing:info
          )
          unless on (region) (
            pointsman_region_duty{state="drained"} == 1 unless on (region) pointsman_service_share > 0
          )
          unless on (service, region) (
            pointsman_service_place_drained == 1 unless on (service, region) pointsman_service_share > 0
          )
          unless on (region) pointsman:region_outage:info
        # Longer than PointsmanRegionNotHealthy waits, because services often fail some seconds before their region.
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Service {{ $labels.service }} is {{ $labels.state }} in {{ $labels.region }} according to its own checks"
          description: "A service switched by health leaves the region. A service switched by a workflow stays there until that workflow runs."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanservicenothealthy"
      # A service counts at once if its own checks fail in a working region. Otherwise it counts after 45 s, because all
      # regions can fail for as long as their database fails over, and because PointsmanTotalOutage must fire first.
      - record: pointsman:service_without_region:info
        expr: >-
          group by (service) (max by (service) (pointsman_service_fit_regions) == 0)
          unless on (service) (
            max_over_time(pointsman_service_fit_regions[45s]) > 0
            unless on (service) (pointsman:service_failing:info unless on (region) pointsman:region_failing:info)
          )
      ## Every region of the service fails, is drained or is quarantined, so its `all_down` decides the answer. `pointsman explain SERVICE`
      ## gives the reason for each region. Repair one of them, or end a drain with
      ## `pointsman region release us-east --reason "eu-west is down"`.
      - alert: PointsmanServiceWithoutRegion
        expr: pointsman:service_without_region:info
          * on (service) group_left (team) pointsman:service_team:info
          or on (service) pointsman:service_without_region:info
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "Clients of {{ $labels.service }} get no working region"
          description: "Every region of the service fails or is out of service. Run `pointsman status`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanservicewithoutregion"
      ## Services that follow health use another region if they can. Other clients get the last known addresses, or SERVFAIL.
      ## `pointsman check --resolve` repeats the lookups. Restore the load balancer or the Kubernetes object, or correct the name and
      ## [install the change](../how-to/change-the-configuration.md#apply-a-change).
      - alert: PointsmanAliasWithoutAddress
        expr: max by (target, state) (pointsman_alias_state{state=~"gone|unresolved"}) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Alias target {{ $labels.target }} has no address: it is {{ $labels.state }}"
          description: "Services use another region if they can. Otherwise clients get the last known addresses, or SERVFAIL. Run `pointsman status`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanaliaswithoutaddress"
      ## The site serves the last known [objects](../how-to/declare-names-in-kubernetes.md), and the region's checks still move traffic. Fix the
      ## error that `status` shows, such as an expired credential, and the watch resumes. If an application in the region fails meanwhile,
      ## [dial](../how-to/move-traffic.md#move-one-service) its service elsewhere.
      - alert: PointsmanKubernetesWatchDown
        expr: pointsman_kubernetes_watch_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot watch the Kubernetes cluster of {{ $labels.region }}"
          description: "The last known GlobalService objects, addresses and readiness of this region are served."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmankuberneteswatchdown"
      ## Find out whether a namespace or the CustomResourceDefinition was deleted, or the kubeconfig points to another cluster. After an
      ## accident, apply the objects again or correct the kubeconfig. If the deletion is intended, run `pointsman reload --accept HASH` at
      ## each site, with the hash from `status`. This also reloads the files.
      - alert: PointsmanKubernetesDeletionHeld
        expr: pointsman_kubernetes_held_deletions > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} still serves GlobalService objects that have disappeared in {{ $labels.region }}"
          description: "Restore the objects, or accept the deletion with the command that pointsman status shows."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmankubernetesdeletionheld"
      ## Clients get addresses that may be outdated. Run `pointsman check --resolve`, and test the servers in `dns.resolvers` or
      ## `/etc/resolv.conf` with `dig`. Repair or replace those resolvers.
      - alert: PointsmanAliasStale
        expr: max by (instance, target) (pointsman_alias_state{state="stale"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot resolve {{ $labels.target }}, and serves its last known addresses"
          description: "If the addresses change, clients get the old ones. Check `dns.resolvers` or /etc/resolv.conf."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanaliasstale"
      ## `pointsman probe CHECK` shows the failure. Repair the target or the check. If clients are affected, [move
      ## traffic](../how-to/move-traffic.md) yourself.
      - alert: PointsmanMonitorFails
        expr: (max by (check) (pointsman_check_verdict{verdict="fail"} * on (job, instance, check) pointsman_check_monitoring_only) == 1)
          * on (check) group_left (team) pointsman:check_team:info
          or on (check) (max by (check) (pointsman_check_verdict{verdict="fail"} * on (job, instance, check) pointsman_check_monitoring_only) == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Check {{ $labels.check }} fails; it is monitoring-only, so no traffic moves"
          description: "Run `pointsman probe {{ $labels.check }}`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanmonitorfails"
      ## The failback is manual or delayed, an operator holds the region, or its Kubernetes cluster is [not
      ## ready](../reference/dns.md#readiness-in-kubernetes). Make sure that the cause of the outage is fixed, and run
      ## `pointsman region release eu-west --reason "repaired"`. A service that has moved with its database
      ## [returns](../how-to/fail-back.md) with `pointsman switchover`.
      - alert: PointsmanRegionHeld
        expr: max by (region) (pointsman_region_duty{state="held"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Region {{ $labels.region }} is healthy again, but gets no traffic until it is released"
          description: "To fail back, run `pointsman region release {{ $labels.region }} --reason REASON`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanregionheld"
      ## A server was unreachable during a promotion, and is not fenced yet. Pointsman keeps trying, and `pointsman workflow list` shows the
      ## task's number and server. **Keep applications away from that server,** because it may accept writes when it returns. If you have
      ## fenced or destroyed it yourself, run `pointsman workflow resolve NUMBER --as applied --reason "server destroyed"`.
      - alert: PointsmanObligationsOpen
        expr: max by (region) (pointsman_obligations_open) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Region {{ $labels.region }} has {{ $value }} pending task(s), such as an unfenced old primary"
          description: "Pointsman keeps retrying. The region is quarantined unless it has the new primary. Run `pointsman workflow list`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanobligationsopen"
      ## If `pointsman workflow show` has an open execution, [continue it](#pointsmanworkflowpaused). If not, restart the primary, which
      ## loses nothing, or promote a standby with [`pointsman failover`](../how-to/switch-over.md#fail-over), which may lose the last
      ## commits. If a guard has stopped the server, read `systemctl status 'pointsman-guard*'`. If commits wait for a [lost synchronous
      ## standby](../how-to/replicate-synchronously.md#a-lost-synchronous-standby), repair that standby, or run the statement that `status` prints. A
      ## restarted MySQL or MariaDB primary is read-only: make sure that no other server was promoted, and run `SET GLOBAL read_only = OFF`.
      - alert: PointsmanDatabaseNoWriter
        expr: (max by (cluster) (pointsman_database_alert{kind="no_writer"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="no_writer"}) == 1)
        labels: {severity: critical}
        annotations:
          summary: "Applications cannot write to {{ $labels.cluster }}: no server accepts writes"
          description: "Run `pointsman status` for the cause and the command that fixes it."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabasenowriter"
      ## The servers' data is diverging, for example because an old primary has returned unfenced. Keep the server that `status` tells you
      ## to keep. If it says to compare the data, keep the one with your applications' newest writes; `pointsman workflow report` shows
      ## which was promoted last. Stop the other server, or run the printed command. **Save its extra transactions before it
      ## [rejoins](../how-to/fail-back.md).**
      - alert: PointsmanDatabaseSeveralWriters
        expr: (max by (cluster) (pointsman_database_alert{kind="several_writers"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="several_writers"}) == 1)
        labels: {severity: critical}
        annotations:
          summary: "Writes to {{ $labels.cluster }} can be lost: more than one server accepts them"
          description: "Run `pointsman status` for the cause and the command that fixes it."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabaseseveralwriters"
      ## The promoted server is down, fenced or unreachable, and the former primary **lacks all commits since the promotion**. If the
      ## promoted server can be recovered, stop the former primary, and recover it. If you have moved the primary back deliberately, make
      ## sure that no other server accepts writes. The alert ends when all servers have confirmed that for 30 s, or after
      ## `pointsman store adopt --reason "moved manually"`.
      - alert: PointsmanDatabaseReplacedWriter
        expr: (max by (cluster) (pointsman_database_alert{kind="replaced_writer"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="replaced_writer"}) == 1)
        labels: {severity: critical}
        annotations:
          summary: "Writes to {{ $labels.cluster }} can be lost: a former primary accepts them"
          description: "Run `pointsman status` for the cause and the command that fixes it."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabasereplacedwriter"
      ## No standby in another region is [up to date](../reference/databases.md#is-the-database-ready-for-a-failover), so a failover would be impossible or lose data.
      ## After a move, [make the old primary a standby](../how-to/fail-back.md); `pointsman workflow list` shows whether its rejoin is
      ## blocked or waits for approval. In other cases, start the standby, or repair its replication.
      - alert: PointsmanDatabaseUnprotected
        expr: (min by (cluster) (pointsman_database_protected) == 0)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (min by (cluster) (pointsman_database_protected) == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} could not survive the loss of its primary's region"
          description: "No standby in another region is up to date. Run `pointsman status` for the cause and its duration."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabaseunprotected"
      ## `pointsman database status` shows the standby and its upstream, and the standby's own log says why it cannot replicate. If the
      ## network is the cause, repair it, and the standby reconnects. If the standby cannot continue from the primary's log,
      ## [rejoin](../how-to/fail-back.md) or rebuild it.
      - alert: PointsmanDatabaseStandbysStranded
        expr: (max by (cluster) (pointsman_database_alert{kind="stranded_standbys"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="stranded_standbys"}) == 1)
        labels: {severity: warning}
        annotations:
          summary: "Standbys of {{ $labels.cluster }} return old data: they do not follow the primary"
          description: "Run `pointsman status` for the servers."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabasestandbysstranded"
      ## The primary was [restored, or has lost the end of its log](../how-to/fail-over-postgresql.md#after-a-restore). **The standbys may have
      ## the only copy of the lost commits.** Dump what you need before the standbys restart. Then rebuild them with the command that
      ## `status` prints.
      - alert: PointsmanDatabaseStandbysDiverged
        expr: (max by (cluster) (pointsman_database_alert{kind="diverged_standbys"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="diverged_standbys"}) == 1)
        labels: {severity: critical}
        annotations:
          summary: "Standbys of {{ $labels.cluster }} may have other data than the primary, and a failover needs an approval"
          description: "Run `pointsman status` for the command that rebuilds them."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabasestandbysdiverged"
      ## The slots keep log files, and can stop VACUUM on the primary. Find out which consumers used them, and move those to the primary.
      ## Then drop the slots with the statements that `status` prints.
      - alert: PointsmanDatabaseSlotsIdle
        expr: (max by (cluster) (pointsman_database_alert{kind="idle_slots"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="idle_slots"}) == 1)
        labels: {severity: warning}
        annotations:
          summary: "Disks of {{ $labels.cluster }} can fill up: a standby has unused replication slots"
          description: "Run `pointsman status` for the statements that drop them."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabaseslotsidle"
      ## Some WAL files of the old primary were not archived, so a restore from an earlier backup cannot pass the failover. **Take a backup
      ## now.** A backup of the primary ends the alert. After a backup of a standby, run the statement that `status` prints.
      - alert: PointsmanDatabaseArchiveGap
        expr: (max by (cluster) (pointsman_database_alert{kind="archive_gap"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="archive_gap"}) == 1)
        labels: {severity: critical}
        annotations:
          summary: "Restores of {{ $labels.cluster }} may fail: a failover may have left a gap in its WAL archive"
          description: "Take a backup now. `pointsman status` names the first missing file."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabasearchivegap"
      ## A consumer that has created a new [logical slot](../how-to/fail-over-postgresql.md#logical-slots) runs again, but lacks the changes in
      ## between. Give each consumer a new slot and a new snapshot. Then run the statement that `status` prints.
      - alert: PointsmanDatabaseSlotsLost
        expr: (max by (cluster) (pointsman_database_alert{kind="lost_slots"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="lost_slots"}) == 1)
        labels: {severity: warning}
        annotations:
          summary: "Logical consumers of {{ $labels.cluster }} have stopped or miss changes: a move has lost their slots"
          description: "Run `pointsman status` for the slots."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabaseslotslost"
      ## [Replicas that the configuration does not list](../how-to/fail-over-postgresql.md#read-replicas) have not streamed since the primary
      ## moved. Point each at the new primary, and rebuild it if it still does not stream.
      - alert: PointsmanDatabaseReplicasStale
        expr: (max by (cluster) (pointsman_database_alert{kind="stale_replicas"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="stale_replicas"}) == 1)
        labels: {severity: warning}
        annotations:
          summary: "Replicas of {{ $labels.cluster }} return old data: they have not followed the primary"
          description: "Run `pointsman status` for their addresses."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabasereplicasstale"
      ## Compare the sizes in `status` with the free space. Repair the slot's consumer, or drop the slot. Setting `max_slot_wal_keep_size`
      ## protects the disk, but a consumer that exceeds this limit needs a new copy.
      - alert: PointsmanDatabaseSlotsGrowing
        expr: (max by (cluster) (pointsman_database_alert{kind="growing_slots"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="growing_slots"}) == 1)
        labels: {severity: warning}
        annotations:
          summary: "The primary's disk of {{ $labels.cluster }} can fill up: replication slots keep its WAL"
          description: "Run `pointsman status` for the slots and their sizes."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabaseslotsgrowing"
      ## `synchronized_standby_slots` names a slot that no standby uses, as after a failover. Bring back the standby that
      ## `pointsman database status` shows as absent. To let the consumers continue without it, run the statements that `status` prints.
      - alert: PointsmanDatabaseConsumersWaiting
        expr: (max by (cluster) (pointsman_database_alert{kind="waiting_consumers"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="waiting_consumers"}) == 1)
        labels: {severity: warning}
        annotations:
          summary: "Logical consumers of {{ $labels.cluster }} receive no changes: they wait for a standby"
          description: "Run `pointsman status` for the standby's slot."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabaseconsumerswaiting"
      ## Read the server's log, and look for out-of-memory kills in the kernel's log. If a query causes the [crash
      ## loop](../reference/databases.md#restarts-and-crashes), stop that query, because it would crash a new primary too. If the host is the cause,
      ## move the primary: with `pointsman switchover` while it is up, or with `pointsman failover` while it is down.
      - alert: PointsmanDatabaseWriterCrashing
        expr: (max by (cluster) (pointsman_database_alert{kind="crashing_writer"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="crashing_writer"}) == 1)
        labels: {severity: critical}
        annotations:
          summary: "Writes to {{ $labels.cluster }} fail repeatedly: its primary keeps crashing"
          description: "Run `pointsman status` for the command that moves the primary."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabasewritercrashing"
      ## Clients are not affected. If the database has [moved to another unit or data
      ## directory](../how-to/guard-a-database.md#why-a-failover-needs-a-guard), run `sudo pointsman install` on its host. If it has not, read
      ## the guard's log there.
      - alert: PointsmanDatabaseWriterUnguarded
        expr: (max by (cluster) (pointsman_database_alert{kind="unguarded_writer"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="unguarded_writer"}) == 1)
        labels: {severity: warning}
        annotations:
          summary: "A failover of {{ $labels.cluster }} needs an approval: no guard would stop its primary"
          description: "Run `pointsman status` for the cause and the command that moves the guard."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabasewriterunguarded"
      ## A trigger has promoted a standby, and this alert lasts for 15 minutes. `pointsman workflow report` shows how long the outage took.
      ## Repair the old primary, because the next failover needs it [as a standby](../how-to/fail-back.md). You can then move back with
      ## `pointsman switchover`.
      - alert: PointsmanDatabaseFailedOver
        expr: (time() - max by (cluster) (pointsman_database_failover_timestamp_seconds > 0) < 900)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (time() - max by (cluster) (pointsman_database_failover_timestamp_seconds > 0) < 900)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} has failed over to another region"
          description: "Run `pointsman status` for the state of the old primary, and `pointsman workflow report` for the outage."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabasefailedover"
      ## The old primary is reachable again, and has commits that the new primary lacks. `pointsman workflow report` shows how many. [Read
      ## the saved commits](../how-to/fail-back.md#read-saved-commits), and apply those that you need. If no rejoin has saved them, **save
      ## them before you change the old primary's data**. The alert ends after an hour, whatever you do.
      - alert: PointsmanDatabaseCommitsLost
        expr: (time() - max by (cluster) (pointsman_database_loss_timestamp_seconds > 0) < 3600)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (time() - max by (cluster) (pointsman_database_loss_timestamp_seconds > 0) < 3600)
        labels: {severity: critical}
        annotations:
          summary: "A failover of {{ $labels.cluster }} has lost commits"
          description: "Run `pointsman workflow report` for the count and the saved data."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabasecommitslost"
      ## A failover could lose commits, because no standby can [confirm them](../how-to/replicate-synchronously.md). Bring a standby back,
      ## and Pointsman restores PostgreSQL's `synchronous_standby_names`. If you had set that value yourself, `pointsman workflow list`
      ## shows the task that restores it; [resolve the task](#pointsmanobligationsopen) to leave it empty. For MySQL or MariaDB, run the
      ## statements that `status` prints if the alert stays.
      - alert: PointsmanDatabaseDurabilityLowered
        expr: (max by (cluster) (pointsman_database_alert{kind="lowered_durability"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="lowered_durability"}) == 1)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} commits without a synchronous standby"
          description: "Bring a standby back, and run `pointsman status` for any further step."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandatabasedurabilitylowered"
      ## An execution may have stopped between its promotion and its `dial` stage. [Continue that execution](#pointsmanworkflowpaused), or
      ## send the clients to the primary with the printed command, such as `pointsman dial shop us-east=100 --reason "follow the primary"`.
      - alert: PointsmanClientsMisdirected
        expr: (max by (cluster) (pointsman_database_alert{kind="misdirected_clients"}) == 1)
          * on (cluster) group_left (team) pointsman:cluster_team:info
          or on (cluster) (max by (cluster) (pointsman_database_alert{kind="misdirected_clients"}) == 1)
        labels: {severity: critical}
        annotations:
          summary: "Clients cannot write to {{ $labels.cluster }}: DNS points to a region without the primary"
          description: "Run `pointsman status` for the cause and the command that fixes it."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanclientsmisdirected"
      ## Its database may have no primary meanwhile. `pointsman workflow show` says who can write and why the execution waits, and prints
      ## the commands that [continue it](../how-to/switch-over.md#approve-a-failover). If it asks for approval and you accept the
      ## stated risks, run the printed `workflow approve`. **First stop an old primary that may still accept writes.** After a failed
      ## stage, fix the cause, and run `workflow retry`. If a stage's outcome is unknown, inspect its target, and run `workflow resolve`.
      ## `workflow resume` ends an operator's pause.
      - alert: PointsmanWorkflowPaused
        expr: (max by (workflow) (pointsman_executions{state="paused"}) > 0)
          * on (workflow) group_left (team) pointsman:workflow_team:info
          or on (workflow) (max by (workflow) (pointsman_executions{state="paused"}) > 0)
        labels: {severity: critical}
        annotations:
          summary: "Workflow {{ $labels.workflow }} is paused and needs an operator"
          description: "Run `pointsman workflow show {{ $labels.workflow }}` for the reason and the possible commands."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanworkflowpaused"
      ## A safety check or a cooldown prevents the start, and `pointsman workflow list` gives the reason. Remove the
      ## [cause](troubleshooting.md#a-failover-did-not-start), or run the printed command.
      ## Read what an [`--even-if-…` flag](../how-to/move-traffic.md#safety-checks) overrides before you use it.
      - alert: PointsmanWorkflowBlocked
        expr: (max by (workflow) (pointsman_trigger{state="blocked"} unless on (instance) pointsman:region_outvoted:info) == 1)
          * on (workflow) group_left (team) pointsman:workflow_team:info
          or on (workflow) (max by (workflow) (pointsman_trigger{state="blocked"} unless on (instance) pointsman:region_outvoted:info) == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Workflow {{ $labels.workflow }} is due, but is blocked from starting"
          description: "Run `pointsman status` for the reason."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanworkflowblocked"
      ## Clients are not affected yet. `pointsman workflow ready` lists each problem with its fix, such as a `GRANT` statement. Apply the
      ## fixes now, because privileges cannot be granted after the primary has failed.
      - alert: PointsmanWorkflowNotReady
        # A lost region makes every workflow that needs it unready. The metric does not say which regions a workflow needs.
        expr: (min by (workflow) (pointsman_workflow_ready) == 0 unless on () pointsman:region_outage:info)
          * on (workflow) group_left (team) pointsman:workflow_team:info
          or on (workflow) (min by (workflow) (pointsman_workflow_ready) == 0 unless on () pointsman:region_outage:info)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Workflow {{ $labels.workflow }} would fail if it had to start now"
          description: "Run `pointsman workflow ready {{ $labels.workflow }}` for the problems and their fixes."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanworkflownotready"
      ## In a [rehearsal](../how-to/test-a-failover.md#test-readiness), the clients did not reach a primary again. Remove the cause that
      ## `pointsman workflow ready` names. After a failover, the alert lasts until the old region can take over again.
      - alert: PointsmanNoRecovery
        expr: (max by (workflow) (pointsman_workflow_rehearsal{result="fails"}) == 1 unless on () pointsman:region_outage:info)
          * on (workflow) group_left (team) pointsman:workflow_team:info
          or on (workflow) (max by (workflow) (pointsman_workflow_rehearsal{result="fails"}) == 1 unless on () pointsman:region_outage:info)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clients of workflow {{ $labels.workflow }} would not recover from the next outage"
          description: "Run `pointsman workflow ready {{ $labels.workflow }}` for the cause."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmannorecovery"
      ## Run `status` at the site that cannot send, to see the error. Repair the address, the secret or the firewall, and confirm the repair
      ## with `pointsman channel test`.
      - alert: PointsmanChannelFailing
        expr: (min by (channel) (pointsman_channel_up) == 0)
          * on (channel) group_left (team) pointsman:channel_team:info
          or on (channel) (min by (channel) (pointsman_channel_up) == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Questions may not reach the channel {{ $labels.channel }}"
          description: "`pointsman status` shows the error. After the repair, run `pointsman channel test {{ $labels.channel }}`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanchannelfailing"
      ## A database has recorded a promotion that Pointsman's state lacks, or the state is new and a server does not respond. DNS still
      ## follows health. Make sure that the daemon uses the right state directory, and that **no second installation manages the database**.
      ## Bring unreachable servers back if you can. Then [adopt the databases' state](backup.md#adopt-the-databases-state) with
      ## `pointsman store adopt --reason "state restored"`.
      - alert: PointsmanRolesDisarmed
        expr: min by (instance) (pointsman_roles_armed) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No database can fail over at {{ $labels.instance }}: its state was lost or restored"
          description: "Run `pointsman status` to see what the databases have recorded, then `pointsman store adopt`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanrolesdisarmed"
      ## The other listeners keep working. Add the address to an interface, or repair the files of `tls` or `api.tls`; no restart is needed.
      ## A site that does not hold a floating address raises this alert too, so listen on `0.0.0.0` there.
      - alert: PointsmanListenerFailing
        expr: max by (instance) (pointsman_listener_faults) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A listener of {{ $labels.instance }} lacks its address, or cannot use its certificate"
          description: "Run `pointsman status` for the listener and the cause."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanlistenerfailing"
      ## Failovers continue, but the site's copy of the shared state is getting old. Run `df -h /var/lib/pointsman/`, and read the kernel's
      ## log. Free space, or repair the disk.
      - alert: PointsmanStateDirectoryFailing
        expr: pointsman_state_directory_writable == 0 and pointsman_store_healthy == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its state directory"
          description: "Failovers continue through etcd. Check the disk."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanstatedirectoryfailing"
      ## A background task has ended because of a bug, and was restarted. While that repeats, its work is not done. Undo the last change of
      ## the configuration, and report the bug with the output of `journalctl POINTSMAN_EVENT=daemon.task_restarted`.
      - alert: PointsmanTaskRestarted
        expr: max by (instance, task) (increase(pointsman_task_restarts_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The task {{ $labels.task }} has failed at {{ $labels.instance }}"
          description: "DNS continues. Look for `daemon.task_restarted` in the log."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmantaskrestarted"
      ## DNS continues. Run `df -h /var/lib/pointsman/` and, with etcd, `etcdctl alarm list`. Free disk space or repair etcd, and the
      ## workflows resume automatically. For a full etcd, see [PointsmanStoreFillingUp](#pointsmanstorefillingup). If `pointsman.redb` is
      ## damaged, [restore it](backup.md#restore-a-single-site).
      - alert: PointsmanStoreFailing
        expr: min by (instance) (pointsman_store_healthy) == 0
        labels: {severity: critical}
        annotations:
          summary: "Workflows are paused at {{ $labels.instance }}: the journal cannot be written"
          description: "DNS continues. The usual cause is a full disk, or an etcd that is down or full. Run `pointsman status`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanstorefailing"
      ## If no DS record matches a published key, validating resolvers return SERVFAIL. Compare `pointsman keys ds gtm.example.com` with
      ## `dig +cd DS gtm.example.com`. If the keys were lost and regenerated, [restore the old
      ## keys](backup.md#restore-only-the-dnssec-keys). If they differ for another reason, publish the printed DS records in the parent
      ## zone.
      - alert: PointsmanParentDiffers
        expr: max by (zone) (pointsman_dnssec_parent{says="differs"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "DNSSEC validation of {{ $labels.zone }} may fail: the parent's DS records do not match its keys"
          description: "Run `pointsman status` for the difference, and `pointsman keys ds {{ $labels.zone }}` for the correct records."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanparentdiffers"
      ## The key files cannot be read or written, so signing continues with the keys in memory. **Do not restart the daemon,** because the
      ## zone would get SERVFAIL without the files. Free space, fix the [permissions](security.md#files), or [restore the
      ## keys](backup.md#restore-only-the-dnssec-keys).
      - alert: PointsmanKeysStuck
        expr: min by (instance, zone) (pointsman_dnssec_keys_well) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "DNSSEC key maintenance for {{ $labels.zone }} fails on {{ $labels.instance }}"
          description: "The zone is still signed with its current keys. Run `pointsman status` for the cause."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmankeysstuck"
      ## An operator has switched automation off. Answers still follow health. Check `pointsman workflow list` first, because a pending
      ## trigger can start at once. Then run `pointsman automation on --reason "maintenance is over"`, or let the order expire.
      - alert: PointsmanAutomationOff
        expr: min by (instance) (pointsman_automation_enabled) == 0 and on (instance) max by (instance) (pointsman_mode{mode="act"}) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "No failover workflow can start at {{ $labels.instance }}: automation is off"
          description: "Run `pointsman automation on --reason REASON` when the maintenance is over."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanautomationoff"
      ## Usually a DNS socket does not answer the daemon's own query, and `pointsman site anycast` names it. Check that its address is on an
      ## interface, that the firewall accepts UDP from the loopback address, and that the site is not overloaded. After the repair, the site
      ## is [announced](../how-to/run-behind-anycast.md) automatically.
      - alert: PointsmanSiteWithdrawn
        expr: max by (instance) (pointsman_anycast_state{state="withdraw"}) == 1 and on (instance) max by (instance) (pointsman_serving) == 1 unless on (instance) max by (instance) (pointsman_site_drained) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is withdrawn from anycast, and nobody has drained it"
          description: "`pointsman site anycast` at that site shows the reason."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmansitewithdrawn"
      ## The site is announced as a last resort, so **do not stop it**. Repair the other sites, or this site's link to etcd. Once another
      ## site is announced, the drain applies again automatically.
      - alert: PointsmanDrainedSiteAnnounced
        expr: max by (instance) (pointsman_site_drained) == 1 and on (instance) max by (instance) (pointsman_anycast_state{state="last_resort"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is drained, but may get queries: it knows of no other site that is announced"
          description: "Pause the maintenance, and check the other sites and etcd."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandrainedsiteannounced"
      ## `pointsman check` lists the errors in the files, and `pointsman diff` shows the change. Correct the files in the directory of
      ## `init`, and [install them](../how-to/change-the-configuration.md#apply-a-change); `--replace-edits` discards an edit that was made at
      ## the site. If `reload_guard` has refused an intended change, repeat the command with `--accept HASH`. If the change needs a restart,
      ## run `systemctl restart pointsman`.
      - alert: PointsmanReloadFailed
        expr: min by (instance) (pointsman_config_reload_success) == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejected a reload, and still runs its previous configuration"
          description: "Run `pointsman status` to see why."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanreloadfailed"
      ## A changed geo database, list of networks or latency map is invalid, or `reload_guard` has refused it. Without any latency map,
      ## `fastest` works like `nearest`. `pointsman reload --dry-run` prints the reason. Restore the file, which is loaded automatically, or
      ## allow the change with the printed `reload --accept` command.
      - alert: PointsmanGeoReloadFailed
        expr: min by (instance) (pointsman_geo_reload_success) == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} locates clients with older data: a geo file was refused"
          description: "Run `pointsman reload --dry-run` to see why."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmangeoreloadfailed"
      ## Some clients may get a slower region. Read the output of the job that runs `pointsman latency build`, which fails if the logs have
      ## no recent samples. Repair the job, or the copying of the map to this site.
      - alert: PointsmanLatencyMapOld
        expr: time() - max by (instance) (pointsman_geo_database_built_seconds{kind="latency"}) > 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} steers clients by a latency map that is older than 30 days"
          description: "Check the job that runs `pointsman latency build`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanlatencymapold"
      ## Within the last hour, a change has removed many services, for example, or all triggers of a region. The log describes it. If a file
      ## was cut off, restore it and [install it](../how-to/change-the-configuration.md#apply-a-change).
      ## [`reload_guard`](../how-to/change-the-configuration.md#refuse-harmful-changes) with `enforce` and `strict` refuses such changes.
      - alert: PointsmanHazardousChange
        expr: time() - max by (instance) (pointsman_config_hazard_timestamp_seconds > 0) < 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} serves a change that the reload guard would have refused"
          description: "The log describes the change. If it was not intended, restore the files and run `pointsman reload`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanhazardouschange"
      ## `pointsman check` lists the errors in the zone file. Correct the file, and [install
      ## it](../how-to/change-the-configuration.md#apply-a-change). If
      ## [`reload_guard`](../how-to/change-the-configuration.md#refuse-harmful-changes) has refused an intended removal, repeat the command
      ## with `--accept HASH`.
      - alert: PointsmanZoneRefused
        expr: max by (instance, zone) (pointsman_zone_refused) == 1 unless max by (instance, zone) (pointsman_zone_records) == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} serves an older version of {{ $labels.zone }}: the zone file was refused"
          description: "Run `pointsman status` to see why, fix the file, and run `pointsman reload`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanzonerefused"
      ## The log says how many names a change within the last hour has removed. If the zone file was cut off, restore it and [install
      ## it](../how-to/change-the-configuration.md#apply-a-change).
      ## [`reload_guard`](../how-to/change-the-configuration.md#refuse-harmful-changes) with `enforce` refuses such changes.
      - alert: PointsmanZoneShrunk
        expr: time() - max by (instance, zone) (pointsman_zone_shrunk_timestamp_seconds) < 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} no longer serves a large share of the names of {{ $labels.zone }}"
          description: "If the change was not intended, restore the zone file and run `pointsman reload`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanzoneshrunk"
      ## An edit of the zone file or the configuration conflicts with dynamically updated records, and takes precedence. Undo the edit, or
      ## discard the update with `pointsman zone reset ZONE NAME TYPE --reason "replaced by the file"`.
      - alert: PointsmanUpdatesInConflict
        expr: max by (instance, zone) (pointsman_zone_update_conflicts) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not serve some dynamic updates of {{ $labels.zone }} as stored"
          description: "They conflict with the zone file or the configuration. Run `pointsman status` to list them."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanupdatesinconflict"
      ## The zone's file or DNSSEC keys are unusable, and there is no earlier version. Correct the errors that `pointsman check` lists, and
      ## [install the file](../how-to/change-the-configuration.md#apply-a-change). If the keys are lost, [restore
      ## them](backup.md#restore-only-the-dnssec-keys), and run `pointsman reload`. **Do not generate new keys** while the parent has a DS
      ## record for the old ones.
      - alert: PointsmanZoneNotServed
        expr: max by (instance, zone) (pointsman_zone_records) == 0
        labels: {severity: critical}
        annotations:
          summary: "Clients get SERVFAIL for {{ $labels.zone }} from {{ $labels.instance }}: the zone cannot be loaded"
          description: "Run `pointsman status` for the problem with the zone file or keys. Fix it, and run `pointsman reload`."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanzonenotserved"
      ## This is `tls.certificate`, for DNS over TLS, HTTPS and QUIC. Replace the certificate and its key, and the daemon loads them within
      ## seconds. If the files are already new, `journalctl POINTSMAN_EVENT=certificate.refused` says why they are not used.
      - alert: PointsmanCertificateExpires
        expr: min by (instance) (pointsman_tls_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Renew it. If the files are already new, the log event `certificate.refused` gives the reason."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmancertificateexpires"
      ## After the expiry, remote commands fail, and guards that ask this site over HTTPS **stop their database while etcd is down**. [Renew
      ## the certificates](../how-to/manage-hosts.md#renew-the-certificates), or replace your own files in `api.tls`. If the files are
      ## already new, `journalctl POINTSMAN_EVENT=certificate.refused` says why they are not used.
      - alert: PointsmanApiCertificateExpires
        expr: min by (instance) (pointsman_api_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The API certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Renew it. If the files are already new, the log event `certificate.refused` gives the reason."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanapicertificateexpires"
      ## After the expiry, the sites lose etcd, rejoins fail, and **nothing fails over**. `pointsman doctor` gives the date. Run
      ## `pointsman bundle --renew` in the directory of `init`, and [install the bundles](../how-to/manage-hosts.md#renew-the-certificates)
      ## on all hosts. If the certificate is your own, replace its file.
      - alert: PointsmanHostCertificateExpires
        expr: min by (holder) (pointsman_certificate_expiry_timestamp_seconds) - time() < 60 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of the {{ $labels.holder }} expires within 60 days"
          description: "Run `pointsman bundle --renew`, and install the bundles. If the certificate is your own, replace it."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmanhostcertificateexpires"
      ## After the date in `expires`, the credential's holder cannot log in. [Replace or remove](../how-to/operate-remotely.md) its entry in
      ## `api.credentials`, and [install the change](../how-to/change-the-configuration.md#apply-a-change). The alert does not see the expiry
      ## inside a client certificate.
      - alert: PointsmanCredentialExpires
        expr: min by (credential) (pointsman_api_credential_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The API credential {{ $labels.credential }} expires within 14 days, or has expired"
          description: "Replace or remove its entry in `api.credentials`, and run `pointsman reload` at every site."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmancredentialexpires"
      ## No site gets an authoritative answer from it, so resolvers must retry at the other name servers. Run
      ## `dig +norecurse @SERVER gtm.example.com SOA` from another network, and `status` on that server. Start the daemon, or open port 53
      ## in the firewall. If the server is retired, remove it from `name_servers` and from the parent zone.
      - alert: PointsmanNameServerSilent
        # PointsmanDown reports a site that is down. The two can be matched only if it is scraped by its name server's name.
        expr: >-
          max by (zone, server) (pointsman_name_server_up) == 0
          unless on (server) label_replace(up{job=~".*pointsman.*"} == 0, "server", "$1", "instance", "(.+?)[.]?(:[0-9]+)?")
          unless on (server) label_replace(up{job=~".*pointsman.*"} == 0, "server", "$1.", "instance", "(.+?)[.]?(:[0-9]+)?")
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Lookups in {{ $labels.zone }} can be slow: its name server {{ $labels.server }} does not answer"
          description: "No site gets an authoritative answer from it. Resolvers retry at the other name servers."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmannameserversilent"
      ## On the host, run `systemctl status pointsman` and `dig @SERVER gtm.example.com SOA`. If DNS works, check `listen.http` and the
      ## firewall. If it does not, run `pointsman check`, and then `systemctl restart pointsman`. See also [The daemon does not
      ## start](troubleshooting.md#the-daemon-does-not-start).
      - alert: PointsmanDown
        expr: up{job=~".*pointsman.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Pointsman on {{ $labels.instance }} cannot be scraped, and may not be serving DNS"
          description: "Run `systemctl status pointsman` on the host."
          runbook_url: "file:///usr/share/doc/pointsman/docs/operations/runbooks.md#pointsmandown"

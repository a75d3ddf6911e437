# promtool test rules tests/prometheus/alerts_test.yml
rule_files: [../../config/prometheus/alerts.yml]
evaluation_interval: 15s
tests:
  - name: a region without quorum pages at once, a healthy one never
    interval: 15s
    input_series:
      - {series: 'pointsman_region_health{region="eu-west",state="healthy"}', values: '1 1 0 0 0 1'}
      - {series: 'pointsman_region_health{region="eu-west",state="no_quorum"}', values: '0 0 1 1 1 0'}
      - {series: 'pointsman_region_health{region="us-east",state="no_quorum"}', values: '0x5'}
    alert_rule_test:
      - {eval_time: 15s, alertname: PointsmanRegionNotHealthy, exp_alerts: []}
      - eval_time: 30s
        alertname: PointsmanRegionNotHealthy
        exp_alerts:
          - exp_labels: {severity: critical, region: eu-west, state: no_quorum}
            exp_annotations:
              summary: "Region eu-west is no_quorum"
              description: "`pointsman status` shows the first broken layer and what was seen."
      - {eval_time: 75s, alertname: PointsmanRegionNotHealthy, exp_alerts: []}

  - name: a region that stays degraded warns
    interval: 1m
    input_series:
      - {series: 'pointsman_region_health{region="eu-west",state="degraded"}', values: '1x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: PointsmanRegionDegraded, exp_alerts: []}
      - eval_time: 6m
        alertname: PointsmanRegionDegraded
        exp_alerts:
          - exp_labels: {severity: warning, region: eu-west}
            exp_annotations: {summary: "Region eu-west is degraded: one more loss and it is gone"}

  - name: parts of a sharded system that stay lost warn, those that are critical or unknown do not
    interval: 15s
    input_series:
      - {series: 'pointsman_cluster_parts{group="events/eu-west",state="lost"}', values: '0 3 3 3 3 3 3 0'}
      - {series: 'pointsman_cluster_parts{group="events/us-east",state="lost"}', values: '0 2 0 2 0 2 0 2'}
      - {series: 'pointsman_cluster_parts{group="events/us-east",state="critical"}', values: '9x10'}
      - {series: 'pointsman_cluster_parts{group="events/us-east",state="total"}', values: '100x10'}
      - {series: 'pointsman_cluster_parts{group="orders/eu-west",state="lost"}', values: 'NaN NaN NaN NaN NaN NaN NaN NaN'}
    alert_rule_test:
      - {eval_time: 60s, alertname: PointsmanPartsLost, exp_alerts: []}
      - eval_time: 90s
        alertname: PointsmanPartsLost
        exp_alerts:
          - exp_labels: {severity: warning, group: events/eu-west}
            exp_annotations:
              summary: "3 part(s) of events/eu-west are lost"
              description: "Queues, partitions or ranges without a quorum of their own: what lies in them cannot be written. Beyond `parts_lost_max` the cluster counts as lost; `pointsman status` names them."
      - {eval_time: 105s, alertname: PointsmanPartsLost, exp_alerts: []}

  - name: a quorum margin that is gone for a minute warns, one that dips does not
    interval: 15s
    input_series:
      - {series: 'pointsman_quorum_margin{group="sessions/eu-west"}', values: '1 0 0 0 0 0 0 -1'}
      - {series: 'pointsman_quorum_margin{group="sessions/us-east"}', values: '1 0 1 1 1 1 1 1'}
    alert_rule_test:
      - {eval_time: 45s, alertname: PointsmanQuorumMarginGone, exp_alerts: []}
      - eval_time: 90s
        alertname: PointsmanQuorumMarginGone
        exp_alerts:
          - exp_labels: {severity: warning, group: sessions/eu-west}
            exp_annotations:
              summary: "sessions/eu-west cannot afford to lose another voter (margin 0)"
              description: "0: the next loss stops writes. Below 0: writes have stopped."

  - name: split brain pages
    interval: 15s
    input_series:
      - {series: 'pointsman_cluster_standing{group="petstore-db",state="split_brain"}', values: '0 1'}
    alert_rule_test:
      - eval_time: 15s
        alertname: PointsmanSplitBrain
        exp_alerts:
          - exp_labels: {severity: critical, group: petstore-db}
            exp_annotations:
              summary: "Two sides of petstore-db accept writes, or think they do"
              description: "No role is changed automatically in this state. Fence one side by hand."

  - name: sides that do not hear each other warn after a minute
    interval: 15s
    input_series:
      - {series: 'pointsman_cluster_sides{group="baskets"}', values: '1 2 2 2 2 2 2 1'}
    alert_rule_test:
      - {eval_time: 60s, alertname: PointsmanClusterParted, exp_alerts: []}
      - eval_time: 90s
        alertname: PointsmanClusterParted
        exp_alerts:
          - exp_labels: {severity: warning, group: baskets}
            exp_annotations:
              summary: "baskets has fallen into 2 sides that do not hear each other"
              description: "A side that has its consistency level goes on and takes writes: what it writes the others miss until they hear each other again. Nothing fails over for that."
      - {eval_time: 105s, alertname: PointsmanClusterParted, exp_alerts: []}

  - name: unknown for more than ten intervals warns
    interval: 15s
    input_series:
      - {series: 'pointsman_check_unknown_intervals{check="eu-west/quorum/sessions"}', values: '0 5 10 11'}
    alert_rule_test:
      - {eval_time: 30s, alertname: PointsmanUnknownTooLong, exp_alerts: []}
      - eval_time: 45s
        alertname: PointsmanUnknownTooLong
        exp_alerts:
          - exp_labels: {severity: warning, check: eu-west/quorum/sessions}
            exp_annotations:
              summary: "eu-west/quorum/sessions has not been measurable for ten intervals"
              description: "Unknown changes nothing, so a loss behind it would go unnoticed. A rotated credential is the usual cause."

  - name: a held region warns after a quarter of an hour
    interval: 1m
    input_series:
      - {series: 'pointsman_region_duty{region="eu-west",state="held"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 14m, alertname: PointsmanRegionHeld, exp_alerts: []}
      - eval_time: 16m
        alertname: PointsmanRegionHeld
        exp_alerts:
          - exp_labels: {severity: warning, region: eu-west}
            exp_annotations:
              summary: "Region eu-west is healthy again and held back"
              description: "`pointsman region release eu-west` lets it serve; `pointsman status` says what holds it."

  - name: open obligations page after a minute
    interval: 15s
    input_series:
      - {series: 'pointsman_obligations_open{region="eu-west"}', values: '1x8'}
      - {series: 'pointsman_obligations_open{region="us-east"}', values: '0x8'}
    alert_rule_test:
      - {eval_time: 30s, alertname: PointsmanObligationsOpen, exp_alerts: []}
      - eval_time: 75s
        alertname: PointsmanObligationsOpen
        exp_alerts:
          - exp_labels: {severity: critical, region: eu-west}
            exp_annotations:
              summary: "Region eu-west has 1 open obligation(s), such as an old writer that is not fenced"
              description: "`pointsman workflow list` names them. They are retried automatically. The region is quarantined meanwhile, unless it has the new writer."

  - name: a paused workflow pages at once, a running one does not
    interval: 15s
    input_series:
      - {series: 'pointsman_executions{workflow="petstore-failover",state="running"}', values: '1 0'}
      - {series: 'pointsman_executions{workflow="petstore-failover",state="paused"}', values: '0 1'}
    alert_rule_test:
      - {eval_time: 0s, alertname: PointsmanWorkflowPaused, exp_alerts: []}
      - eval_time: 15s
        alertname: PointsmanWorkflowPaused
        exp_alerts:
          - exp_labels: {severity: critical, workflow: petstore-failover}
            exp_annotations:
              summary: "Workflow petstore-failover waits for an operator"
              description: "`pointsman workflow show` says why, and what can be done."

  - name: a workflow that should start and must not pages
    interval: 15s
    input_series:
      - {series: 'pointsman_trigger{workflow="petstore-failover",state="blocked"}', values: '0 1x8'}
    alert_rule_test:
      - {eval_time: 30s, alertname: PointsmanWorkflowBlocked, exp_alerts: []}
      - eval_time: 90s
        alertname: PointsmanWorkflowBlocked
        exp_alerts:
          - exp_labels: {severity: critical, workflow: petstore-failover}
            exp_annotations:
              summary: "Workflow petstore-failover should start and must not"
              description: "`pointsman status` says what stands against it."

  - name: a store that cannot be written pages at once
    interval: 15s
    input_series:
      - {series: 'pointsman_store_healthy{instance="fra1"}', values: '1 0'}
    alert_rule_test:
      - {eval_time: 0s, alertname: PointsmanStoreFailing, exp_alerts: []}
      - eval_time: 15s
        alertname: PointsmanStoreFailing
        exp_alerts:
          - exp_labels: {severity: critical, instance: fra1}
            exp_annotations:
              summary: "fra1 cannot write its journal: workflows are paused, DNS goes on"
              description: "Usually a full disk, or an etcd that is lost or full; `pointsman status` gives the cause. What is owed to the journal is written as soon as there is room."

  - name: a state directory that remembers less than the databases
    interval: 1m
    input_series:
      - {series: 'pointsman_roles_armed{instance="fra1"}', values: '1 0 0 0'}
    alert_rule_test:
      - {eval_time: 1m, alertname: PointsmanRolesDisarmed, exp_alerts: []}
      - eval_time: 2m
        alertname: PointsmanRolesDisarmed
        exp_alerts:
          - exp_labels: {severity: critical, instance: fra1}
            exp_annotations:
              summary: "fra1 moves no database: its state directory was lost or restored"
              description: "`pointsman status` says what the databases remember, `pointsman store adopt` takes it over."

  - name: automation off for an hour, a failed reload, a daemon that is gone
    interval: 1m
    input_series:
      - {series: 'pointsman_automation_enabled{instance="fra1"}', values: '0x70'}
      - {series: 'pointsman_mode{instance="fra1",mode="act"}', values: '1x70'}
      # Where no workflow is meant to run, none being let run is no news.
      - {series: 'pointsman_automation_enabled{instance="ams1"}', values: '0x70'}
      - {series: 'pointsman_mode{instance="ams1",mode="act"}', values: '0x70'}
      - {series: 'pointsman_config_reload_success{instance="fra1"}', values: '0x70'}
      - {series: 'up{job="pointsman",instance="fra1"}', values: '0x70'}
    alert_rule_test:
      - {eval_time: 59m, alertname: PointsmanAutomationOff, exp_alerts: []}
      - eval_time: 61m
        alertname: PointsmanAutomationOff
        exp_alerts:
          - exp_labels: {severity: warning, instance: fra1}
            exp_annotations: {summary: "Automation is switched off on fra1"}
      - eval_time: 1m
        alertname: PointsmanReloadFailed
        exp_alerts:
          - exp_labels: {severity: warning, instance: fra1}
            exp_annotations:
              summary: "fra1 runs an older configuration than the one on disk"
              description: "`pointsman check` shows what is wrong with it."
      - eval_time: 2m
        alertname: PointsmanDown
        exp_alerts:
          - exp_labels: {severity: critical, job: pointsman, instance: fra1}
            exp_annotations: {summary: "Pointsman on fra1 cannot be scraped"}

  - name: a zone whose file is broken is told at once, and no other
    interval: 1m
    input_series:
      - {series: 'pointsman_zone_refused{instance="fra1",zone="a.test."}', values: '0 1'}
      - {series: 'pointsman_zone_refused{instance="fra1",zone="b.test."}', values: '0 0'}
      # Nothing is there that could be served instead.
      - {series: 'pointsman_zone_refused{instance="fra1",zone="c.test."}', values: '0 1'}
      - {series: 'pointsman_zone_records{instance="fra1",zone="a.test."}', values: '5 5'}
      - {series: 'pointsman_zone_records{instance="fra1",zone="b.test."}', values: '5 5'}
      - {series: 'pointsman_zone_records{instance="fra1",zone="c.test."}', values: '5 0'}
      - {series: 'pointsman_zone_update_conflicts{instance="fra1",zone="b.test."}', values: '0 2'}
    alert_rule_test:
      - {eval_time: 0m, alertname: PointsmanUpdatesInConflict, exp_alerts: []}
      - eval_time: 1m
        alertname: PointsmanUpdatesInConflict
        exp_alerts:
          - exp_labels: {severity: warning, instance: fra1, zone: b.test.}
            exp_annotations:
              summary: "fra1 does not serve some dynamic updates of b.test. as they are stored"
              description: "They conflict with the zone file or the configuration. `pointsman status` names them."
      - {eval_time: 0m, alertname: PointsmanZoneNotServed, exp_alerts: []}
      - eval_time: 1m
        alertname: PointsmanZoneNotServed
        exp_alerts:
          - exp_labels: {severity: critical, instance: fra1, zone: c.test.}
            exp_annotations:
              summary: "fra1 cannot load c.test.: whoever asks gets SERVFAIL"
              description: "`pointsman status` says what is wrong with its file or its keys; `pointsman reload` brings it in once that is mended."
      - {eval_time: 0m, alertname: PointsmanZoneRefused, exp_alerts: []}
      - eval_time: 1m
        alertname: PointsmanZoneRefused
        exp_alerts:
          - exp_labels: {severity: warning, instance: fra1, zone: a.test.}
            exp_annotations:
              summary: "fra1 serves a.test. as it was before: its file has mistakes"
              description: "`pointsman check` shows them; `pointsman reload` takes the file over once it is sound."

  - name: a certificate that nobody renews is told a week before its end
    interval: 1m
    input_series:
      # A week before its end is after an hour and 27 minutes.
      - {series: 'pointsman_tls_certificate_expiry_timestamp_seconds{instance="fra1"}', values: '610000x200'}
      - {series: 'pointsman_tls_certificate_expiry_timestamp_seconds{instance="ams1"}', values: '2000000x200'}
    alert_rule_test:
      - {eval_time: 140m, alertname: PointsmanCertificateExpires, exp_alerts: []}
      - eval_time: 150m
        alertname: PointsmanCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, instance: fra1}
            exp_annotations:
              summary: "The certificate that fra1 shows expires in 6d 22h 56m 40s"
              description: "A renewed one is taken into use within seconds of its files being there; if they are, the log says why not (`certificate.refused`)."

  - name: a blind site pages at once, and once for each instance
    interval: 15s
    input_series:
      - {series: 'pointsman_blind{instance="fra1"}', values: '0 1 0'}
      - {series: 'pointsman_blind{instance="ams1"}', values: '0x3'}
    alert_rule_test:
      - {eval_time: 0s, alertname: PointsmanBlind, exp_alerts: []}
      - eval_time: 15s
        alertname: PointsmanBlind
        exp_alerts:
          - exp_labels: {severity: critical, instance: fra1}
            exp_annotations:
              summary: "fra1 takes itself for blind: unrelated targets fell silent together"
              description: "It holds its answers, withdraws nobody and starts no workflow until enough answers again. Look at its uplink and its resolver; `pointsman status` says what fell silent."
      - {eval_time: 30s, alertname: PointsmanBlind, exp_alerts: []}

  - name: a service whose own checks fail pages, one that cannot be measured does not
    interval: 15s
    input_series:
      - {series: 'pointsman_service_place_health{service="shop",region="eu-west",state="unreachable"}', values: '0 1'}
      - {series: 'pointsman_service_place_health{service="shop",region="us-east",state="unknown"}', values: '1 1'}
    alert_rule_test:
      - {eval_time: 0s, alertname: PointsmanServiceNotHealthy, exp_alerts: []}
      - eval_time: 15s
        alertname: PointsmanServiceNotHealthy
        exp_alerts:
          - exp_labels: {severity: critical, service: shop, region: eu-west, state: unreachable}
            exp_annotations:
              summary: "shop in eu-west is unreachable by its own checks"
              description: "A service that health switches has left the region; one that a workflow switches is moved by nobody."

  - name: what only monitors warns, and a check that decides is told of elsewhere
    interval: 1m
    input_series:
      - {series: 'pointsman_check_verdict{check="eu-west/replication/prometheus",verdict="fail"}', values: '1x10'}
      - {series: 'pointsman_check_monitoring_only{check="eu-west/replication/prometheus"}', values: '1x10'}
      - {series: 'pointsman_check_verdict{check="eu-west/reach/tcp",verdict="fail"}', values: '1x10'}
      - {series: 'pointsman_check_monitoring_only{check="eu-west/reach/tcp"}', values: '0x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: PointsmanMonitorFails, exp_alerts: []}
      - eval_time: 6m
        alertname: PointsmanMonitorFails
        exp_alerts:
          - exp_labels: {severity: warning, check: eu-west/replication/prometheus}
            exp_annotations: {summary: "eu-west/replication/prometheus fails; it only monitors, so that nothing moves"}

  - name: probes that wait for each other all the time warn, those that did once do not
    interval: 1m
    input_series:
      - {series: 'pointsman_probe_limit_hits_total{instance="fra1"}', values: '0 2 5 9 12 15 19 22 25 29 31 34'}
      - {series: 'pointsman_probe_limit_hits_total{instance="ams1"}', values: '0 1 1 1 1 1 1 1 1 1 1 1'}
    alert_rule_test:
      - {eval_time: 4m, alertname: PointsmanProbesWait, exp_alerts: []}
      - eval_time: 8m
        alertname: PointsmanProbesWait
        exp_alerts:
          - exp_labels: {severity: warning, instance: fra1}
            exp_annotations:
              summary: "fra1 has as many probes under way as it may: what fails is found late"
              description: "`pointsman check` says how many there can be; `site: {probes_max: …}` lets more of them run at once."

  - name: a workflow that could not be carried out warns once that has lasted, whichever site says so
    interval: 1m
    input_series:
      - {series: 'pointsman_workflow_ready{workflow="failover",instance="fra1"}', values: '1x20'}
      - {series: 'pointsman_workflow_ready{workflow="failover",instance="ams1"}', values: '1 0 1 0 0 0 0 0 0 0 0 1 1'}
      - {series: 'pointsman_workflow_ready{workflow="drill",instance="fra1"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 7m, alertname: PointsmanWorkflowNotReady, exp_alerts: []}
      - eval_time: 9m
        alertname: PointsmanWorkflowNotReady
        exp_alerts:
          - exp_labels: {severity: warning, workflow: failover}
            exp_annotations:
              summary: "Workflow failover could not be carried out if it had to start now"
              description: "`pointsman workflow ready failover` says what would stop it, and has the statements that mend it."
      - {eval_time: 12m, alertname: PointsmanWorkflowNotReady, exp_alerts: []}

  - name: an alias target without an address pages, one that cannot be looked up warns after a while
    interval: 30s
    input_series:
      - {series: 'pointsman_alias_state{target="lb-1.test.",state="gone"}', values: '0 1 1 1 0 0'}
      - {series: 'pointsman_alias_state{target="lb-1.test.",state="current"}', values: '1 0 0 0 1 1'}
      - {series: 'pointsman_alias_state{target="lb-2.test.",state="unresolved"}', values: '1 0x20'}
      - {series: 'pointsman_alias_state{target="lb-3.test.",state="stale",instance="fra1"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 30s, alertname: PointsmanAliasWithoutAddress, exp_alerts: []}
      - eval_time: 1m
        alertname: PointsmanAliasWithoutAddress
        exp_alerts:
          - exp_labels: {severity: critical, target: lb-1.test., state: gone}
            exp_annotations:
              summary: "The alias target lb-1.test. has no address: it is gone"
              description: "Services answer with other regions. Without any, and for ALIAS records, the last known addresses go on being answered, or SERVFAIL if there are none. `pointsman status` says what the resolver answers."
      - {eval_time: 2m, alertname: PointsmanAliasWithoutAddress, exp_alerts: []}
      - {eval_time: 4m, alertname: PointsmanAliasStale, exp_alerts: []}
      - eval_time: 6m
        alertname: PointsmanAliasStale
        exp_alerts:
          - exp_labels: {severity: warning, instance: fra1, target: lb-3.test.}
            exp_annotations:
              summary: "fra1 cannot look up lb-3.test., and answers with its last known addresses"
              description: "If they change meanwhile, clients are sent to the old ones. Look at the resolvers under `dns: resolvers`, or in /etc/resolv.conf."

  - name: each problem of a database pages at once, and only while it lasts
    interval: 1m
    input_series:
      - {series: 'pointsman_database_alert{cluster="db",kind="no_writer"}', values: '0 1 0 0 0 0'}
      - {series: 'pointsman_database_alert{cluster="db",kind="several_writers"}', values: '0 0 1 0 0 0'}
      - {series: 'pointsman_database_alert{cluster="db",kind="replaced_writer"}', values: '0 0 0 1 0 0'}
      - {series: 'pointsman_database_alert{cluster="db",kind="misdirected_clients"}', values: '0 0 0 0 1 0'}
    alert_rule_test:
      - eval_time: 1m
        alertname: PointsmanDatabaseNoWriter
        exp_alerts:
          - exp_labels: {severity: critical, cluster: db}
            exp_annotations:
              summary: "Applications cannot write to db: no server accepts writes"
              description: "`pointsman status` shows the cause and the command that fixes it."
      - {eval_time: 2m, alertname: PointsmanDatabaseNoWriter, exp_alerts: []}
      - eval_time: 2m
        alertname: PointsmanDatabaseSeveralWriters
        exp_alerts:
          - exp_labels: {severity: critical, cluster: db}
            exp_annotations:
              summary: "Writes to db can be lost: more than one server accepts them"
              description: "`pointsman status` shows the cause and the command that fixes it."
      - {eval_time: 3m, alertname: PointsmanDatabaseSeveralWriters, exp_alerts: []}
      - eval_time: 3m
        alertname: PointsmanDatabaseReplacedWriter
        exp_alerts:
          - exp_labels: {severity: critical, cluster: db}
            exp_annotations:
              summary: "Writes to db can be lost: a server that a promotion replaced accepts them"
              description: "`pointsman status` shows the cause and the command that fixes it."
      - {eval_time: 4m, alertname: PointsmanDatabaseReplacedWriter, exp_alerts: []}
      - eval_time: 4m
        alertname: PointsmanClientsMisdirected
        exp_alerts:
          - exp_labels: {severity: critical, cluster: db}
            exp_annotations:
              summary: "Clients cannot write to db: DNS points to a region without its writer"
              description: "`pointsman status` shows the cause and the command that fixes it."
      - {eval_time: 5m, alertname: PointsmanClientsMisdirected, exp_alerts: []}

  - name: a stalled failover pages, unless it starts within half a minute
    interval: 15s
    input_series:
      - {series: 'pointsman_failover_stalled{workflow="move",region="eu"}', values: '0 1 1 1 1'}
      - {series: 'pointsman_failover_stalled{workflow="move",region="us"}', values: '0 1 0 0 0'}
    alert_rule_test:
      - eval_time: 1m
        alertname: PointsmanFailoverStalled
        exp_alerts:
          - exp_labels: {severity: critical, workflow: move, region: eu}
            exp_annotations:
              summary: "Clients may be sent to eu, which is lost: move has not failed over"
              description: "`pointsman status` gives the reason and the command that overrides it."

  - name: an etcd that fills up warns, and one that has lost state pages
    interval: 1m
    input_series:
      - {series: 'pointsman_store_size_bytes{instance="a"}', values: '70x14 80x15'}
      - {series: 'pointsman_store_quota_bytes{instance="a"}', values: '100x30'}
      - {series: 'pointsman_store_behind{instance="a"}', values: '0 1 1 0'}
    alert_rule_test:
      - {eval_time: 14m, alertname: PointsmanStoreFillingUp, exp_alerts: []}
      - eval_time: 28m
        alertname: PointsmanStoreFillingUp
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "Etcd has used three quarters of its quota; no failover can start once it is full"
              description: "Compact and defragment etcd. Before etcd 3.6 the quota is assumed to be the default of 2 GiB."
      - eval_time: 2m
        alertname: PointsmanStoreBehind
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "No failover can start: etcd has lost shared state"
              description: "Start the missing sites, or compare the copies in `pointsman status` and run `pointsman store adopt --from SITE`."

  - name: a clock that is behind warns as well
    interval: 1m
    input_series:
      - {series: 'pointsman_site_clock_offset_seconds{site="fra1"}', values: '-30x15'}
      - {series: 'pointsman_site_clock_offset_seconds{site="ams1"}', values: '1x15'}
    alert_rule_test:
      - eval_time: 12m
        alertname: PointsmanClockSkew
        exp_alerts:
          - exp_labels: {severity: warning, site: fra1}
            exp_annotations:
              summary: "The clock of site fra1 differs from another site's"
              description: "Expiries are corrected for it, but schedules and signatures are not. Check the time synchronisation."

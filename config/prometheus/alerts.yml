# Alert rules for Pointsman. Load with `rule_files:` in prometheus.yml.
# Tested with promtool; see tests/prometheus/.
groups:
  - name: pointsman
    rules:
      - alert: PointsmanRegionNotHealthy
        expr: max by (region, state) (pointsman_region_health{state=~"no_quorum|unreachable"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "Region {{ $labels.region }} is {{ $labels.state }}"
          description: "`pointsman status` shows the first broken layer and what was seen."
      - alert: PointsmanRegionDegraded
        expr: max by (region) (pointsman_region_health{state="degraded"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Region {{ $labels.region }} is degraded: one more loss and it is gone"
      - alert: PointsmanQuorumMarginGone
        expr: min by (group) (pointsman_quorum_margin) <= 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} cannot afford to lose another voter (margin {{ $value }})"
          description: "0: the next loss stops writes. Below 0: writes have stopped."
      - alert: PointsmanPartsLost
        expr: max by (group) (pointsman_cluster_parts{state="lost"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} part(s) of {{ $labels.group }} are lost"
          description: "Queues, partitions or ranges without a quorum of their own: what lies in them cannot be written. Beyond `parts_lost_max` the cluster counts as lost; `pointsman status` names them."
      - alert: PointsmanSplitBrain
        expr: max by (group) (pointsman_cluster_standing{state="split_brain"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "Two sides of {{ $labels.group }} accept writes, or think they do"
          description: "No role is changed automatically in this state. Fence one side by hand."
      - alert: PointsmanClusterParted
        expr: max by (group) (pointsman_cluster_sides) > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} has fallen into {{ $value }} sides that do not hear each other"
          description: "A side that has its consistency level goes on and takes writes: what it writes the others miss until they hear each other again. Nothing fails over for that."
      - alert: PointsmanUnknownTooLong
        expr: max by (check) (pointsman_check_unknown_intervals) > 10
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.check }} has not been measurable for ten intervals"
          description: "Unknown changes nothing, so a loss behind it would go unnoticed. A rotated credential is the usual cause."
      - alert: PointsmanProbesWait
        expr: increase(pointsman_probe_limit_hits_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has as many probes under way as it may: what fails is found late"
          description: "`pointsman check` says how many there can be; `site: {probes_max: …}` lets more of them run at once."
      - alert: PointsmanSiteAway
        expr: max by (site) (pointsman_site_connected) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.site }} does not reach the store that the sites share"
          description: "If it runs, it answers by its own checks, starts no workflow, and takes over later what is ordered elsewhere."
      - alert: PointsmanNoSiteLeads
        expr: max(pointsman_site_leads) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No site leads: no workflow starts or goes on"
          description: "Is etcd well? `pointsman status` at any site says why it cannot be reached."
      - alert: PointsmanSitesDiffer
        expr: min by (site) (pointsman_site_same_config) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.site }} has another configuration than the others"
          description: "Bring the same files to all sites, and run `pointsman reload` there."
      - alert: PointsmanClockSkew
        expr: max by (site) (abs(pointsman_site_clock_offset_seconds)) > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of site {{ $labels.site }} differs from another site's"
          description: "Expiries are corrected for it, but schedules and signatures are not. Check the time synchronisation."
      - alert: PointsmanStoreBehind
        expr: max(pointsman_store_behind) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No failover can start: etcd has lost shared state"
          description: "Start the missing sites, or compare the copies in `pointsman status` and run `pointsman store adopt --from SITE`."
      - alert: PointsmanStoreFillingUp
        expr: max(pointsman_store_size_bytes / pointsman_store_quota_bytes) > 0.75
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Etcd has used three quarters of its quota; no failover can start once it is full"
          description: "Compact and defragment etcd. Before etcd 3.6 the quota is assumed to be the default of 2 GiB."
      - alert: PointsmanFailoverStalled
        expr: max by (workflow, region) (pointsman_failover_stalled) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Clients may be sent to {{ $labels.region }}, which is lost: {{ $labels.workflow }} has not failed over"
          description: "`pointsman status` gives the reason and the command that overrides it."
      - alert: PointsmanBlind
        expr: max by (instance) (pointsman_blind) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} takes itself for blind: unrelated targets fell silent together"
          description: "It holds its answers, withdraws nobody and starts no workflow until enough answers again. Look at its uplink and its resolver; `pointsman status` says what fell silent."
      - alert: PointsmanServiceNotHealthy
        expr: max by (service, region, state) (pointsman_service_place_health{state=~"no_quorum|unreachable"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.service }} in {{ $labels.region }} is {{ $labels.state }} by its own checks"
          description: "A service that health switches has left the region; one that a workflow switches is moved by nobody."
      - alert: PointsmanAliasWithoutAddress
        expr: max by (target, state) (pointsman_alias_state{state=~"gone|unresolved"}) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The alias target {{ $labels.target }} has no address: it is {{ $labels.state }}"
          description: "Services answer with other regions. Without any, and for ALIAS records, the last known addresses go on being answered, or SERVFAIL if there are none. `pointsman status` says what the resolver answers."
      - alert: PointsmanAliasStale
        expr: max by (instance, target) (pointsman_alias_state{state="stale"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot look up {{ $labels.target }}, and answers with its last known addresses"
          description: "If they change meanwhile, clients are sent to the old ones. Look at the resolvers under `dns: resolvers`, or in /etc/resolv.conf."
      - alert: PointsmanMonitorFails
        expr: max by (check) (pointsman_check_verdict{verdict="fail"} * on (job, instance, check) pointsman_check_monitoring_only) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.check }} fails; it only monitors, so that nothing moves"
      - alert: PointsmanRegionHeld
        expr: max by (region) (pointsman_region_duty{state="held"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Region {{ $labels.region }} is healthy again and held back"
          description: "`pointsman region release {{ $labels.region }}` lets it serve; `pointsman status` says what holds it."
      - alert: PointsmanObligationsOpen
        expr: max by (region) (pointsman_obligations_open) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Region {{ $labels.region }} has {{ $value }} open obligation(s), such as an old writer that is not fenced"
          description: "`pointsman workflow list` names them. They are retried automatically. The region is quarantined meanwhile, unless it has the new writer."
      - alert: PointsmanDatabaseNoWriter
        expr: max by (cluster) (pointsman_database_alert{kind="no_writer"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "Applications cannot write to {{ $labels.cluster }}: no server accepts writes"
          description: "`pointsman status` shows the cause and the command that fixes it."
      - alert: PointsmanDatabaseSeveralWriters
        expr: max by (cluster) (pointsman_database_alert{kind="several_writers"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "Writes to {{ $labels.cluster }} can be lost: more than one server accepts them"
          description: "`pointsman status` shows the cause and the command that fixes it."
      - alert: PointsmanDatabaseReplacedWriter
        expr: max by (cluster) (pointsman_database_alert{kind="replaced_writer"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "Writes to {{ $labels.cluster }} can be lost: a server that a promotion replaced accepts them"
          description: "`pointsman status` shows the cause and the command that fixes it."
      - alert: PointsmanClientsMisdirected
        expr: max by (cluster) (pointsman_database_alert{kind="misdirected_clients"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "Clients cannot write to {{ $labels.cluster }}: DNS points to a region without its writer"
          description: "`pointsman status` shows the cause and the command that fixes it."
      - alert: PointsmanWorkflowPaused
        expr: max by (workflow) (pointsman_executions{state="paused"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Workflow {{ $labels.workflow }} waits for an operator"
          description: "`pointsman workflow show` says why, and what can be done."
      - alert: PointsmanWorkflowBlocked
        expr: max by (workflow) (pointsman_trigger{state="blocked"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Workflow {{ $labels.workflow }} should start and must not"
          description: "`pointsman status` says what stands against it."
      - alert: PointsmanWorkflowNotReady
        expr: min by (workflow) (pointsman_workflow_ready) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Workflow {{ $labels.workflow }} could not be carried out if it had to start now"
          description: "`pointsman workflow ready {{ $labels.workflow }}` says what would stop it, and has the statements that mend it."
      - alert: PointsmanRolesDisarmed
        expr: min by (instance) (pointsman_roles_armed) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} moves no database: its state directory was lost or restored"
          description: "`pointsman status` says what the databases remember, `pointsman store adopt` takes it over."
      - alert: PointsmanStoreFailing
        expr: min by (instance) (pointsman_store_healthy) == 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its journal: workflows are paused, DNS goes on"
          description: "Usually a full disk, or an etcd that is lost or full; `pointsman status` gives the cause. What is owed to the journal is written as soon as there is room."
      - alert: PointsmanParentDiffers
        expr: max by (zone) (pointsman_dnssec_parent{says="differs"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "What the parent says of the keys of {{ $labels.zone }} is not what the zone says"
          description: "`pointsman status` says how they differ, `pointsman keys ds {{ $labels.zone }}` what the parent should have."
      - alert: PointsmanKeysStuck
        expr: min by (instance, zone) (pointsman_dnssec_keys_well) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The keys of {{ $labels.zone }} cannot be looked after on {{ $labels.instance }}"
          description: "What is served goes on being served and signed. `pointsman status` says what is wrong, usually with a file."
      - alert: PointsmanAutomationOff
        expr: min by (instance) (pointsman_automation_enabled) == 0 and on (instance) max by (instance) (pointsman_mode{mode="act"}) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Automation is switched off on {{ $labels.instance }}"
      - alert: PointsmanReloadFailed
        expr: min by (instance) (pointsman_config_reload_success) == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs an older configuration than the one on disk"
          description: "`pointsman check` shows what is wrong with it."
      - alert: PointsmanZoneRefused
        expr: max by (instance, zone) (pointsman_zone_refused) == 1 unless max by (instance, zone) (pointsman_zone_records) == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} serves {{ $labels.zone }} as it was before: its file has mistakes"
          description: "`pointsman check` shows them; `pointsman reload` takes the file over once it is sound."
      - alert: PointsmanUpdatesInConflict
        expr: max by (instance, zone) (pointsman_zone_update_conflicts) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not serve some dynamic updates of {{ $labels.zone }} as they are stored"
          description: "They conflict with the zone file or the configuration. `pointsman status` names them."
      - alert: PointsmanZoneNotServed
        expr: max by (instance, zone) (pointsman_zone_records) == 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot load {{ $labels.zone }}: whoever asks gets SERVFAIL"
          description: "`pointsman status` says what is wrong with its file or its keys; `pointsman reload` brings it in once that is mended."
      - alert: PointsmanCertificateExpires
        expr: min by (instance) (pointsman_tls_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate that {{ $labels.instance }} shows expires in {{ $value | humanizeDuration }}"
          description: "A renewed one is taken into use within seconds of its files being there; if they are, the log says why not (`certificate.refused`)."
      - alert: PointsmanDown
        expr: up{job=~".*pointsman.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Pointsman on {{ $labels.instance }} cannot be scraped"

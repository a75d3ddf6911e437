//! Metrics. Counters and histograms are updated as events happen; most gauges are set on each scrape, from
//! the current state.

mod events;
mod scrape;

use metrics::{describe_counter, describe_gauge, describe_histogram};

pub(crate) use events::{Durations, call, concluded, event, execution_over, keep, signed, start_counters};
pub use scrape::refresh;

/// Upper bounds of the histogram buckets for durations, in seconds.
pub const DURATION_BUCKETS: [f64; 12] =
    [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0];

/// Registers the help text of each metric.
pub(super) fn describe() {
    describe_gauge!("pointsman_build_info", "Always 1; the version is in the label.");
    describe_gauge!("pointsman_mode", "1 for the mode that is configured: observe, answer or act.");
    describe_gauge!("pointsman_serving", "1 while DNS is served.");
    describe_gauge!(
        "pointsman_blind",
        "1 while this site takes itself for blind: it holds its answers and starts nothing."
    );
    describe_gauge!(
        "pointsman_silences_waiting",
        "Results without any answer that wait for somebody unrelated to answer."
    );
    describe_gauge!("pointsman_region_health", "1 for the health that a region has, else 0.");
    describe_gauge!(
        "pointsman_service_place_health",
        "1 for the health that a region has by a service's own checks, else 0."
    );
    describe_gauge!(
        "pointsman_check_monitoring_only",
        "1 for a check that is measured and decides nothing, else 0."
    );
    describe_gauge!(
        "pointsman_site_connected",
        "1 for a site that reaches the store which all sites share, else 0."
    );
    describe_gauge!("pointsman_site_leads", "1 for the site that runs the workflows of all, else 0.");
    describe_gauge!(
        "pointsman_site_same_config",
        "0 for a site that has another configuration than this one."
    );
    describe_gauge!("pointsman_site_clock_offset_seconds", "How far a site's clock is ahead of this site's.");
    describe_gauge!("pointsman_store_behind", "1 while etcd has lost shared state that a site's copy has.");
    describe_gauge!("pointsman_store_size_bytes", "Size of etcd's database, for all of its clients.");
    describe_gauge!(
        "pointsman_store_quota_bytes",
        "Etcd's quota, or its default if etcd does not report it."
    );
    describe_gauge!(
        "pointsman_failover_stalled",
        "1 while this site sees a trigger's region lost and its workflow has not failed over."
    );
    describe_gauge!("pointsman_region_duty", "1 for the duty that a region has, else 0.");
    describe_gauge!("pointsman_region_generation", "Flips of a region, over all time.");
    describe_gauge!("pointsman_check_verdict", "1 for the verdict that a check has come to, else 0.");
    describe_gauge!("pointsman_check_unknown_intervals", "For how many intervals nothing could be measured.");
    describe_gauge!("pointsman_cluster_standing", "1 for how a group of voters stands, else 0.");
    describe_gauge!(
        "pointsman_quorum_margin",
        "How many voters a group can lose and still commit; below 0: it cannot."
    );
    describe_gauge!("pointsman_cluster_voters", "Voters of a group, as configured.");
    describe_gauge!("pointsman_cluster_voters_reached", "Voters of a group that answered.");
    describe_gauge!(
        "pointsman_cluster_sides",
        "Sides of a group without a leader whose members do not hear those of other sides; 1: all hear each other."
    );
    describe_gauge!(
        "pointsman_cluster_lag",
        "How far the best member of a region is behind, in what the system counts: bytes, entries, seconds."
    );
    describe_gauge!(
        "pointsman_cluster_parts",
        "Parts of a sharded system (queues, partitions, ranges): total, lost, critical (one more loss ends it)."
    );
    describe_gauge!(
        "pointsman_service_share",
        "Share of a service's answers that a region gets; 0: it is not answered."
    );
    describe_gauge!("pointsman_service_ttl_seconds", "TTL of a service's answers.");
    describe_gauge!(
        "pointsman_alias_state",
        "1 for how an alias target stands, else 0: current, unresolved (no address known yet), stale (nobody can be asked, the last known addresses are answered), gone (it has none any more)."
    );
    describe_gauge!("pointsman_alias_addresses", "Last known addresses of an alias target.");
    describe_gauge!("pointsman_table_generation", "Number of the table that is served.");
    describe_gauge!("pointsman_zone_serial", "Serial of a zone, as it is told.");
    describe_gauge!("pointsman_zone_records", "Records of a zone, without those of services.");
    describe_gauge!(
        "pointsman_zone_updated_sets",
        "Record sets of a zone that dynamic updates have changed."
    );
    describe_gauge!(
        "pointsman_zone_update_conflicts",
        "Names of a zone whose updated record sets conflict with its file or the configuration."
    );
    describe_gauge!(
        "pointsman_zone_refused",
        "1 while a zone's file has mistakes and the version before it is served, or, without any records, none."
    );
    describe_gauge!("pointsman_zone_history_steps", "Versions of a zone from which a difference is kept.");
    describe_counter!(
        "pointsman_notify_total",
        "Secondary servers told of another version of a zone, by outcome; ahead: one has a newer version than ours."
    );
    describe_gauge!("pointsman_trigger", "1 for how a workflow's trigger stands, else 0.");
    describe_gauge!(
        "pointsman_workflow_ready",
        "1 if a workflow could be carried out now, as far as that can be tried without changing anything, else 0."
    );
    describe_gauge!(
        "pointsman_drill_passed_timestamp_seconds",
        "When the last drill of a workflow has passed; without a value if none has."
    );
    describe_gauge!("pointsman_executions", "Executions that are not over, by state.");
    describe_gauge!(
        "pointsman_obligations_open",
        "Open obligations in a region, such as an old writer to fence."
    );
    describe_gauge!(
        "pointsman_database_alert",
        "1 while a database that a workflow moves has this kind of problem, else 0."
    );
    describe_gauge!("pointsman_automation_enabled", "1 while workflows may start and go on.");
    describe_gauge!(
        "pointsman_roles_armed",
        "1 while the state directory knows all that the databases remember: else no role is changed."
    );
    describe_gauge!("pointsman_store_healthy", "1 while the journal can be written.");
    describe_gauge!(
        "pointsman_config_reload_success",
        "0 if the configuration on disk could not be taken over."
    );
    describe_gauge!(
        "pointsman_tls_certificate_expiry_timestamp_seconds",
        "Until when the certificate is valid that clients are shown, in seconds since 1970."
    );
    describe_gauge!(
        "pointsman_geo_reload_success",
        "0 if newer data on where clients are could not be taken over."
    );
    describe_gauge!(
        "pointsman_geo_database_built_seconds",
        "When a database that tells where clients are was built, in seconds since 1970."
    );
    describe_gauge!("pointsman_geo_networks", "Networks that a database or list tells of.");
    describe_gauge!("pointsman_dnssec_signatures", "Signatures made ahead of questions.");
    describe_gauge!("pointsman_dnssec_signing_seconds", "How long making them took.");
    describe_gauge!(
        "pointsman_dnssec_renewal_timestamp_seconds",
        "When they are made anew, in seconds since 1970."
    );
    describe_gauge!(
        "pointsman_dnssec_parent",
        "1 for what the parent says of a zone's keys: agrees, without (no DS), differs or unknown; else 0."
    );
    describe_gauge!("pointsman_dnssec_keys_well", "0 if a zone's keys cannot be looked after.");
    describe_gauge!(
        "pointsman_dnssec_keys_next_timestamp_seconds",
        "When something happens to a zone's keys by itself, in seconds since 1970; 0: not known."
    );
    describe_gauge!(
        "pointsman_dnssec_key_age_seconds",
        "For how long the oldest key in use has been in use, by role."
    );
    describe_counter!("pointsman_flips_total", "Changes of a region's health.");
    describe_counter!("pointsman_queries_total", "Answers, by response code.");
    describe_counter!(
        "pointsman_query_events_total",
        "What else happened to queries: transports, truncation, drops."
    );
    describe_counter!("pointsman_executions_total", "Executions that are over, by how they ended.");
    describe_counter!("pointsman_stages_total", "Calls to agents that have ended, by outcome.");
    describe_counter!(
        "pointsman_journal_facts_lost_total",
        "Facts that never reached the journal because the store stayed away."
    );
    describe_gauge!("pointsman_probes_in_flight", "Probes that are under way.");
    describe_counter!(
        "pointsman_probe_limit_hits_total",
        "How often probes that were due had to wait for others to end."
    );
    describe_counter!(
        "pointsman_probe_reports_dropped_total",
        "Results of probes that were dropped because nobody took them in for too long."
    );
    describe_counter!("pointsman_push_reports_total", "Reports of targets that report themselves.");
    describe_counter!("pointsman_push_refused_total", "What came in to be reported and was refused, by why.");
    describe_counter!("pointsman_alertmanager_notifications_total", "Notifications of an Alertmanager.");
    describe_gauge!(
        "pointsman_alertmanager_age_seconds",
        "How old the newest notification of an Alertmanager is."
    );
    describe_gauge!("pointsman_push_age_seconds", "How old the newest report of a target is.");
    describe_gauge!("pointsman_check_duration_seconds", "How long the newest probe took.");
    describe_histogram!("pointsman_stage_duration_seconds", "How long a call to an agent took.");
    describe_histogram!("pointsman_conclude_duration_seconds", "From inputs taken to the table published.");
}

//! Metrics. Counters and histograms are updated as events happen; most gauges are set on each scrape, from
//! the current state.

use std::collections::BTreeSet;

use metrics::{Gauge, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use pointsman_base::{CheckId, GroupId, Health, Named};
use pointsman_cluster::{Round, Standing};
use pointsman_config::{CheckKind, Config, Mode, SystemFamily};
use pointsman_decide::oversight::AlertKind;
use pointsman_decide::{AliasState, Daemon, Event, Setup};
use pointsman_dns::Counter;
use pointsman_health::{Sample, Verdict};
use pointsman_region::{Duty, UNKNOWN};
use pointsman_sign::{KeyState, ParentView, Role, ZoneView};
use pointsman_workflow::{Outcome, State};

use super::handle::Running;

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

/// Makes every counter that this setup can raise exist. Prometheus sees no increase in a counter that first appears with
/// its first event.
pub(super) fn start_counters(setup: &Setup) {
    let config = &setup.config;
    for rare in ["pointsman_probe_limit_hits_total", "pointsman_probe_reports_dropped_total"] {
        counter!(rare).increment(0);
    }
    for (region, to) in config.regions.names().flat_map(|region| Health::ALL.map(|to| (region, to))) {
        counter!("pointsman_flips_total", "region" => region.to_owned(), "to" => to.word()).increment(0);
    }
    for workflow in &setup.workflows {
        let name = ("workflow", workflow.name.clone());
        for state in [State::Succeeded, State::SucceededWithExceptions, State::Failed, State::Cancelled] {
            let labels = [name.clone(), ("state", state_word(state).to_owned())];
            counter!("pointsman_executions_total", &labels).increment(0);
        }
        for stage in workflow.stages.iter().chain(&workflow.finally) {
            for outcome in Outcome::KINDS {
                let labels = [name.clone(), ("stage", stage.name.clone()), ("outcome", outcome.to_owned())];
                counter!("pointsman_stages_total", &labels).increment(0);
            }
        }
    }
    let refused = |to: &'static str, own: &[&'static str]| {
        for why in ["closed", "denied", "late", "no_token", "rubbish", "too_large"].iter().chain(own) {
            counter!("pointsman_push_refused_total", "to" => to, "why" => *why).increment(0);
        }
    };
    if config.workflows.iter().any(|workflow| workflow.token.is_some()) {
        refused("workflow", &[]);
    }
    for (id, _) in config.checks.iter().filter(|(_, check)| matches!(check.kind, CheckKind::Push(_))) {
        refused("push", &["busy", "replayed", "too_soon", "unexpected"]);
        for says in ["pass", "fail", "unknown"] {
            let check = config.checks.name(id).to_string();
            counter!("pointsman_push_reports_total", "check" => check, "says" => says).increment(0);
        }
    }
    for name in config.alertmanagers.keys() {
        refused("alertmanager", &["unexpected"]);
        counter!("pointsman_alertmanager_notifications_total", "alertmanager" => name.clone()).increment(0);
    }
}

/// Duration of each check's newest probe, as a gauge: a histogram for each of thousands of checks would be
/// dozens of series where one is looked at, and a kilobyte of memory. The gauges are looked up once.
#[derive(Debug)]
pub(super) struct Durations {
    checks: Named<CheckId, Gauge>,
    groups: Named<GroupId, Gauge>,
}

impl Durations {
    /// Gauges for all checks and groups of a configuration.
    pub(super) fn of(config: &Config) -> Self {
        let of = |name: &str| gauge!("pointsman_check_duration_seconds", "check" => name.to_owned());
        Self {
            // A cluster check is measured by group, and a target that reports by itself is not probed.
            checks: config.checks.map(|id, check| match &check.kind {
                CheckKind::Cluster(_) => Gauge::noop(),
                kind if kind.is_told() => Gauge::noop(),
                _ => of(config.checks.name(id)),
            }),
            groups: config.groups.map(|id, _| of(config.groups.name(id))),
        }
    }

    /// Records the duration of a probe.
    pub(super) fn sample(&self, sample: &Sample) {
        self.checks[sample.check].set(sample.took);
    }

    /// Records the duration of a group's round.
    pub(super) fn round(&self, round: &Round) {
        self.groups[round.group].set(round.took);
    }
}

/// Touches the gauges that are set only by events. The recorder drops a gauge that is not set for ten
/// minutes, but these must last as long as the check or the signatures that they describe.
pub(super) fn keep(daemon: &Daemon, durations: &Durations) {
    let Durations { checks, groups } = durations;
    checks.values().chain(groups.values()).for_each(|gauge| gauge.increment(0.0));
    gauge!("pointsman_probes_in_flight").increment(0.0);
    if daemon.signed().is_some() {
        for name in SIGNING {
            gauge!(name).increment(0.0);
        }
    }
}

/// Gauges for the newest signatures.
const SIGNING: [&str; 3] = [
    "pointsman_dnssec_signatures",
    "pointsman_dnssec_signing_seconds",
    "pointsman_dnssec_renewal_timestamp_seconds",
];

/// Records that zones were signed.
pub(super) fn signed(count: usize, took: std::time::Duration, renewed: pointsman_base::Timestamp) {
    for (name, value) in
        SIGNING.into_iter().zip([count as f64, took.as_secs_f64(), renewed.as_second() as f64])
    {
        gauge!(name).set(value);
    }
}

/// Sets the gauges for the keys of signed zones.
fn keys(zones: &[ZoneView], now: pointsman_base::Timestamp) {
    for view in zones {
        let zone = view.zone.to_string();
        for says in ParentView::WORDS {
            let is = f64::from(u8::from(view.parent.word() == says));
            gauge!("pointsman_dnssec_parent", "zone" => zone.clone(), "says" => says).set(is);
        }
        let well = f64::from(u8::from(view.trouble.is_none()));
        gauge!("pointsman_dnssec_keys_well", "zone" => zone.clone()).set(well);
        let next = view.next.map_or(0.0, |next| next.as_second() as f64);
        gauge!("pointsman_dnssec_keys_next_timestamp_seconds", "zone" => zone.clone()).set(next);
        for role in Role::ALL {
            let active =
                view.keys.iter().filter(|key| key.record.role == role && key.state == KeyState::Active);
            if let Some(since) = active.map(|key| key.since).min() {
                let age = now.duration_since(since).as_secs_f64().max(0.0);
                gauge!("pointsman_dnssec_key_age_seconds", "zone" => zone.clone(), "role" => role.word())
                    .set(age);
            }
        }
    }
}

/// Counts an event, if it has a counter.
pub(super) fn event(event: &Event) {
    if let Event::Flip { region, to, .. } = event {
        counter!("pointsman_flips_total", "region" => region.clone(), "to" => to.word()).increment(1);
    }
}

/// Records the outcome and duration of an agent call.
pub(super) fn call(workflow: &str, stage: &str, outcome: &'static str, took: std::time::Duration) {
    let labels = [("workflow", workflow.to_owned()), ("stage", stage.to_owned())];
    histogram!("pointsman_stage_duration_seconds", &labels).record(took);
    let [workflow, stage] = labels;
    counter!("pointsman_stages_total", "workflow" => workflow.1, "stage" => stage.1, "outcome" => outcome)
        .increment(1);
}

/// Counts an execution that has ended.
pub(super) fn execution_over(workflow: &str, state: State) {
    counter!("pointsman_executions_total", "workflow" => workflow.to_owned(), "state" => state_word(state))
        .increment(1);
}

/// Records how long it took from taking in inputs to the published table.
pub(super) fn concluded(took: std::time::Duration) {
    histogram!("pointsman_conclude_duration_seconds").record(took);
}

/// Sets every gauge from the current state.
pub fn refresh(daemon: &Daemon, running: &Running) {
    let config = &*daemon.setup().config;
    for mode in [Mode::Observe, Mode::Answer, Mode::Act] {
        let word = match mode {
            Mode::Observe => "observe",
            Mode::Answer => "answer",
            Mode::Act => "act",
        };
        set("pointsman_mode", &[("mode", word)], mode == config.mode);
    }
    gauge!("pointsman_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
    gauge!("pointsman_config_reload_success").set(bit(daemon.refused_reloads().next().is_none()));
    gauge!("pointsman_serving").set(bit(running.serving));
    gauge!("pointsman_blind").set(bit(daemon.senses().self_check.blind().is_some()));
    gauge!("pointsman_silences_waiting").set(daemon.senses().waiting() as f64);
    gauge!("pointsman_table_generation").set(daemon.generation().0 as f64);
    gauge!("pointsman_automation_enabled").set(bit(daemon.automation().enabled));
    gauge!("pointsman_roles_armed").set(bit(daemon.disarmed().is_none()));
    gauge!("pointsman_store_healthy").set(bit(daemon.store_trouble().is_none()));
    if let Some(ends) = running.certificate_ends {
        gauge!("pointsman_tls_certificate_expiry_timestamp_seconds").set(ends.as_second() as f64);
    }
    counter!("pointsman_journal_facts_lost_total").absolute(daemon.facts_given_up());
    sites(daemon);
    regions(daemon, config);
    places(daemon, config);
    checks(daemon, config, running);
    groups(daemon, config);
    services(daemon, config);
    aliases(daemon);
    workflows(daemon, running);
    readiness(daemon);
    zones(daemon);
    for (outcome, count) in ["told", "failed", "ahead"].into_iter().zip(running.notified) {
        counter!("pointsman_notify_total", "outcome" => outcome).absolute(count);
    }
    keys(daemon.signed_zones(), running.now.wall);
    geo(daemon);
    queries(running);
}

fn sites(daemon: &Daemon) {
    for site in daemon.site_views() {
        let labels = [("site", site.name)];
        gauge!("pointsman_site_connected", &labels).set(bit(site.connected));
        gauge!("pointsman_site_leads", &labels).set(bit(site.leads));
        gauge!("pointsman_site_same_config", &labels).set(bit(site.same_config));
        if let Some(offset) = site.clock_offset_ms {
            gauge!("pointsman_site_clock_offset_seconds", &labels).set(offset as f64 / 1000.0);
        }
    }
    gauge!("pointsman_store_behind").set(bit(daemon.is_recovering()));
    if let Some(usage) = daemon.store_usage() {
        gauge!("pointsman_store_size_bytes").set(usage.bytes as f64);
        gauge!("pointsman_store_quota_bytes").set(usage.quota_or_default() as f64);
    }
    // A workflow can have several triggers for one region.
    let mut stalls = std::collections::BTreeMap::new();
    daemon.stall_states().for_each(|(names, is)| *stalls.entry(names).or_insert(false) |= is);
    for ((workflow, region), is) in stalls {
        set("pointsman_failover_stalled", &[("workflow", workflow), ("region", region)], is);
    }
}

fn geo(daemon: &Daemon) {
    gauge!("pointsman_geo_reload_success").set(bit(daemon.geo_trouble().is_none()));
    for database in daemon.setup().world.databases() {
        let labels = [("file", database.file.clone()), ("kind", database.kind.clone())];
        gauge!("pointsman_geo_networks", &labels).set(database.networks as f64);
        if let Some(built) = database.built {
            gauge!("pointsman_geo_database_built_seconds", &labels).set(built.as_second() as f64);
        }
    }
}

fn regions(daemon: &Daemon, config: &Config) {
    for (region, duty) in daemon.traffic().duties(config).iter() {
        let name = &**config.regions.name(region);
        let state = &daemon.senses().regions[region];
        for health in Health::ALL {
            set(
                "pointsman_region_health",
                &[("region", name), ("state", health.word())],
                state.health() == health,
            );
        }
        for each in Duty::ALL {
            set("pointsman_region_duty", &[("region", name), ("state", each.word())], *duty == each);
        }
        let generation = state.known().map_or(0, |known| known.generation);
        gauge!("pointsman_region_generation", "region" => name.to_owned()).set(generation as f64);
    }
}

fn places(daemon: &Daemon, config: &Config) {
    for ((service, region), state) in &daemon.senses().places {
        let (service, region) = (&**config.services.name(*service), &**config.regions.name(*region));
        for health in Health::ALL {
            let labels = [("service", service), ("region", region), ("state", health.word())];
            set("pointsman_service_place_health", &labels, state.health() == health);
        }
    }
}

fn checks(daemon: &Daemon, config: &Config, running: &Running) {
    for (id, spec) in config.checks.iter() {
        let name = &**config.checks.name(id);
        set("pointsman_check_monitoring_only", &[("check", name)], spec.monitoring_only);
        let state = &daemon.senses().checks[id];
        for verdict in Verdict::ALL {
            set(
                "pointsman_check_verdict",
                &[("check", name), ("verdict", verdict.word())],
                state.verdict() == verdict,
            );
        }
        let unknown = daemon.senses().unmeasured(config, id, running.now.mono);
        let unknown = unknown.map(|(span, _)| span).unwrap_or_default();
        let intervals = unknown.as_secs_f64() / spec.schedule.interval.as_secs_f64();
        gauge!("pointsman_check_unknown_intervals", "check" => name.to_owned()).set(intervals);
    }
}

fn groups(daemon: &Daemon, config: &Config) {
    for id in config.groups.ids() {
        let name = &**config.groups.name(id);
        let Some((judgement, _)) = &daemon.senses().groups[id].judgement else { continue };
        for standing in Standing::ALL {
            let labels = [("group", name), ("state", standing.word())];
            set("pointsman_cluster_standing", &labels, judgement.verdict == standing);
        }
        let evidence = &judgement.evidence;
        // Without a measurement there is no margin, neither a good nor a bad one.
        let margin = if judgement.verdict.is_measured() { evidence.margin as f64 } else { f64::NAN };
        gauge!("pointsman_quorum_margin", "group" => name.to_owned()).set(margin);
        gauge!("pointsman_cluster_voters", "group" => name.to_owned()).set(evidence.voters as f64);
        gauge!("pointsman_cluster_voters_reached", "group" => name.to_owned()).set(evidence.reached as f64);
        if matches!(
            config.clusters[config.groups[id].cluster].kind.profile().family,
            SystemFamily::Replicas(_)
        ) {
            let sides = evidence.sides.map_or(f64::NAN, |sides| sides as f64);
            gauge!("pointsman_cluster_sides", "group" => name.to_owned()).set(sides);
        }
        let parts = [
            ("total", evidence.parts_total),
            ("lost", evidence.parts_lost),
            ("critical", evidence.parts_critical),
        ];
        if config.clusters[config.groups[id].cluster].kind.lag().is_some() {
            let lags = &daemon.senses().groups[id].lags;
            for region in
                config.groups[id].members.iter().map(|member| member.region).collect::<BTreeSet<_>>()
            {
                let lag = lags.get(&region).map_or(f64::NAN, |lag| lag.number());
                let region = config.regions.name(region).to_string();
                gauge!("pointsman_cluster_lag", "group" => name.to_owned(), "region" => region).set(lag);
            }
        }
        if config.clusters[config.groups[id].cluster].kind.parts().is_some() {
            for (state, count) in parts {
                let count = count.map_or(f64::NAN, |count| count as f64);
                gauge!("pointsman_cluster_parts", "group" => name.to_owned(), "state" => state).set(count);
            }
        }
    }
}

fn services(daemon: &Daemon, config: &Config) {
    for (id, service) in config.services.iter() {
        let name = &**config.services.name(id);
        let Some(choice) = daemon.traffic().choice(id) else { continue };
        // The shares are those for clients of unknown location: how many clients there are in each place is not known.
        let shares = choice.outcome(UNKNOWN).map(|outcome| outcome.pick.shares()).unwrap_or_default();
        for region in &service.regions {
            let share = shares.iter().find(|(id, _)| id == region).map_or(0.0, |(_, share)| *share);
            let region = config.regions.name(*region).to_string();
            gauge!("pointsman_service_share", "service" => name.to_owned(), "region" => region).set(share);
        }
        gauge!("pointsman_service_ttl_seconds", "service" => name.to_owned())
            .set(f64::from(daemon.answer_ttl(id)));
    }
}

fn aliases(daemon: &Daemon) {
    for view in daemon.alias_views() {
        for state in AliasState::ALL {
            let labels = [("target", view.target.as_str()), ("state", state.word())];
            set("pointsman_alias_state", &labels, view.state == state);
        }
        gauge!("pointsman_alias_addresses", "target" => view.target).set(view.addresses.len() as f64);
    }
}

fn workflows(daemon: &Daemon, running: &Running) {
    let executions = daemon.executions(running.now, 0);
    let obligations = daemon.obligations(running.now);
    for (position, workflow) in daemon.setup().workflows.iter().enumerate() {
        let (state, _) = daemon.trigger_words(position, running.now.mono);
        for each in ["idle", "holding", "blocked", "ran", "manual"] {
            set("pointsman_trigger", &[("workflow", &workflow.name), ("state", each)], state == each);
        }
        for each in [State::Running, State::Paused, State::Failing, State::Cancelling] {
            let count = executions.iter().filter(|view| view.workflow == workflow.name && view.state == each);
            let labels = [("workflow", workflow.name.clone()), ("state", state_word(each).to_owned())];
            gauge!("pointsman_executions", &labels).set(count.count() as f64);
        }
    }
    for (workflow, ended) in daemon.passed_drills() {
        gauge!("pointsman_drill_passed_timestamp_seconds", "workflow" => workflow)
            .set(ended.as_second() as f64);
    }
    // An obligation outlives a reload that removes its region.
    let mut regions: std::collections::BTreeSet<&str> = obligations.iter().map(|owed| owed.place()).collect();
    regions.extend(daemon.setup().config.regions.names());
    for region in regions {
        let owed = obligations.iter().filter(|obligation| obligation.place() == region).count();
        gauge!("pointsman_obligations_open", "region" => region.to_owned()).set(owed as f64);
    }
    for cluster in daemon.watched_databases() {
        for kind in AlertKind::ALL {
            let labels = [("cluster", cluster), ("kind", kind.word())];
            set("pointsman_database_alert", &labels, daemon.has_database_alert(cluster, kind));
        }
    }
}

fn readiness(daemon: &Daemon) {
    for of in daemon.readiness() {
        gauge!("pointsman_workflow_ready", "workflow" => of.workflow.clone()).set(bit(of.is_ready()));
    }
}

fn zones(daemon: &Daemon) {
    for zone in daemon.zones() {
        let name = zone.name;
        gauge!("pointsman_zone_serial", "zone" => name.clone()).set(f64::from(zone.serial));
        gauge!("pointsman_zone_records", "zone" => name.clone()).set(zone.records as f64);
        gauge!("pointsman_zone_refused", "zone" => name.clone()).set(bit(zone.refused.is_some()));
        gauge!("pointsman_zone_updated_sets", "zone" => name.clone()).set(zone.updated as f64);
        gauge!("pointsman_zone_update_conflicts", "zone" => name.clone()).set(zone.conflicts as f64);
        gauge!("pointsman_zone_history_steps", "zone" => name).set(zone.steps as f64);
    }
}

fn queries(running: &Running) {
    for (counted, value) in running.counts.iter() {
        let word = counted.word();
        match counted {
            Counter::NoError
            | Counter::FormErr
            | Counter::ServFail
            | Counter::NxDomain
            | Counter::NotImp
            | Counter::Refused
            | Counter::YxDomain
            | Counter::NotAuth
            | Counter::BadVers => counter!("pointsman_queries_total", "rcode" => word).absolute(value),
            _ => counter!("pointsman_query_events_total", "event" => word).absolute(value),
        }
    }
}

/// Sets one gauge of a state set: 1 for the state that applies, 0 for the others.
fn set(name: &'static str, labels: &[(&'static str, &str)], is: bool) {
    let labels: Vec<(&'static str, String)> =
        labels.iter().map(|(key, value)| (*key, (*value).to_owned())).collect();
    gauge!(name, &labels).set(bit(is));
}

fn bit(is: bool) -> f64 {
    f64::from(u8::from(is))
}

fn state_word(state: State) -> &'static str {
    match state {
        State::Running => "running",
        State::Paused => "paused",
        State::Failing => "failing",
        State::Cancelling => "cancelling",
        State::Succeeded => "succeeded",
        State::SucceededWithExceptions => "succeeded_with_exceptions",
        State::Failed => "failed",
        State::Cancelled => "cancelled",
    }
}

#[cfg(test)]
mod tests {
    use std::thread::sleep;
    use std::time::Duration;

    use metrics_exporter_prometheus::PrometheusBuilder;
    use metrics_util::MetricKindMask;
    use pointsman_decide::Restored;
    use pointsman_dns::Counts;
    use pointsman_io::Clock;

    use super::*;

    /// A gauge of a removed region must disappear, so that alerts on it resolve.
    #[test]
    fn gauges_last_as_long_as_what_they_speak_of() {
        let idle = Duration::from_millis(200);
        let recorder =
            PrometheusBuilder::new().idle_timeout(MetricKindMask::GAUGE, Some(idle)).build_recorder();
        let shown = recorder.handle();
        let file = pointsman_test_support::repository().join("config/pointsman.yaml");
        let (setup, _) = pointsman_sys::load(&file).unwrap();
        metrics::with_local_recorder(&recorder, || {
            let durations = Durations::of(&setup.config);
            let (storeless, rng) = (Some("a test needs none".to_owned()), fastrand::Rng::with_seed(1));
            let daemon = Daemon::new(setup, Restored::nothing(), storeless, rng);
            gauge!("pointsman_region_gone").set(1.0);
            for round in 0..4 {
                let (counts, notified) = (Counts::default(), [0; 3]);
                refresh(
                    &daemon,
                    &Running {
                        now: Clock.now(),
                        serving: true,
                        counts,
                        notified,
                        certificate_ends: None,
                        journal: None,
                    },
                );
                keep(&daemon, &durations);
                let text = shown.render();
                for lasting in
                    ["build_info", "config_reload_success", "check_duration_seconds", "probes_in_flight"]
                {
                    assert!(text.contains(&format!("\npointsman_{lasting}")), "{round}: {lasting}: {text}");
                }
                sleep(idle / 2 + Duration::from_millis(10));
            }
            assert!(!shown.render().contains("pointsman_region_gone"));
        });
    }
}

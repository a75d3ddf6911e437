//! Gauges that are set from the current state on each scrape.

use std::collections::BTreeSet;

use metrics::{counter, gauge};
use pointsman_base::Health;
use pointsman_check::Verdict;
use pointsman_cluster::Standing;
use pointsman_config::{Config, Mode, SystemFamily};
use pointsman_decide::databases::AlertKind;
use pointsman_decide::{AliasState, Daemon, Knowledge};
use pointsman_policy::{Duty, UNKNOWN};
use pointsman_query::Counter;
use pointsman_sign::{KeyState, ParentView, Role, ZoneKeysView};
use pointsman_workflow::Rehearsal;
use pointsman_workflow::State;

use crate::handle::Running;

use super::events::state_label;

/// Sets every gauge from the current state.
pub fn refresh(daemon: &Daemon, running: &Running) {
    let config = &*daemon.setup().config;
    for mode in [Mode::Observe, Mode::Answer, Mode::Act] {
        let label = match mode {
            Mode::Observe => "observe",
            Mode::Answer => "answer",
            Mode::Act => "act",
        };
        set("pointsman_mode", &[("mode", label)], mode == config.mode);
    }

    gauge!("pointsman_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
    gauge!("pointsman_config_reload_success").set(bit(daemon
        .reported()
        .refused_reloads()
        .next()
        .is_none()));
    gauge!("pointsman_serving").set(bit(running.serving));
    gauge!("pointsman_blind").set(bit(daemon.health_tracker().self_check.blind().is_some()));
    gauge!("pointsman_silences_waiting").set(daemon.health_tracker().waiting() as f64);
    gauge!("pointsman_table_generation").set(daemon.generation().0 as f64);
    gauge!("pointsman_automation_enabled").set(bit(daemon.situation().automation().enabled));
    gauge!("pointsman_roles_armed").set(bit(daemon.arming().disarmed().is_none()));
    gauge!("pointsman_state_directory_writable")
        .set(bit(daemon.storage().disk_trouble().is_none()));
    gauge!("pointsman_listener_faults").set(daemon.reported().listener_faults().len() as f64);
    gauge!("pointsman_store_healthy").set(bit(daemon.storage().store_trouble().is_none()));
    if let Some(ends) = running.certificate_ends {
        gauge!("pointsman_tls_certificate_expiry_timestamp_seconds").set(ends.as_second() as f64);
    }

    for (name, credential) in &config.api.credentials {
        if let Some(expires) = credential.expires {
            gauge!(
                "pointsman_api_credential_expiry_timestamp_seconds",
                "credential" => name.clone()
            )
            .set(expires.as_second() as f64);
        }
    }

    counter!("pointsman_journal_facts_lost_total").absolute(daemon.storage().facts_given_up());
    sites(daemon);
    regions(daemon, config);
    super::anycast::refresh(daemon);
    super::declared::refresh(daemon);
    super::load::refresh(daemon, running.now.mono);
    super::steering::refresh(daemon, running.now.mono);
    super::pools::refresh(daemon, running.now);
    places(daemon, config);
    checks(daemon, config, running);
    groups(daemon, config);
    services(daemon, config);
    aliases(daemon);
    workflows(daemon, running);
    protection(daemon);
    readiness(daemon);
    zones(daemon);
    for (outcome, count) in ["told", "failed", "ahead"]
        .into_iter()
        .zip(running.notified)
    {
        counter!("pointsman_notify_total", "outcome" => outcome).absolute(count);
    }

    keys(daemon.reported().signed_zones(), running.now.wall);
    geo(daemon);
    queries(running);
}

fn sites(daemon: &Daemon) {
    for site in daemon.site_views() {
        let blocked = daemon
            .reported()
            .signed_zones()
            .iter()
            .filter(|zone| zone.blocked_by.contains(&site.name))
            .count();
        let labels = [("site", site.name)];
        gauge!("pointsman_site_blocked_rollovers", &labels).set(blocked as f64);
        gauge!("pointsman_site_connected", &labels).set(bit(site.connected));
        gauge!("pointsman_site_leads", &labels).set(bit(site.leads));
        gauge!("pointsman_site_same_config", &labels).set(bit(site.same_config));
        if let Some(offset) = site.clock_offset_ms {
            gauge!("pointsman_site_clock_offset_seconds", &labels).set(offset as f64 / 1000.0);
        }
    }

    if let Some(knowledge) = daemon.storage().knowledge() {
        for name in Knowledge::NAMES {
            gauge!("pointsman_shared_state", "condition" => name)
                .set(bit(name == knowledge.as_str()));
        }
    }

    gauge!("pointsman_store_behind").set(bit(daemon.storage().is_recovering()));
    if let Some(usage) = daemon.storage().store_usage() {
        gauge!("pointsman_store_size_bytes").set(usage.bytes as f64);
        gauge!("pointsman_store_quota_bytes").set(usage.quota_or_default() as f64);
    }

    // A workflow can have several triggers for one region.
    let mut stalls = std::collections::BTreeMap::new();
    daemon
        .triggers()
        .stall_states(daemon.setup())
        .for_each(|(names, is)| *stalls.entry(names).or_insert(false) |= is);
    for ((workflow, region), is) in stalls {
        set(
            "pointsman_failover_stalled",
            &[("workflow", workflow), ("region", region)],
            is,
        );
    }
}

fn geo(daemon: &Daemon) {
    gauge!("pointsman_geo_reload_success")
        .set(bit(daemon.reported().geo_trouble(daemon.setup()).is_none()));
    for database in daemon.setup().world.databases() {
        let labels = [
            ("file", database.file.clone()),
            ("kind", database.kind.clone()),
        ];
        gauge!("pointsman_geo_networks", &labels).set(database.networks as f64);
        if let Some(built) = database.built {
            gauge!("pointsman_geo_database_built_seconds", &labels).set(built.as_second() as f64);
        }
    }
}

fn regions(daemon: &Daemon, config: &Config) {
    for (region, duty) in daemon.traffic().duties(config).iter() {
        let name = &**config.regions.name(region);
        let state = &daemon.health_tracker().regions[region];
        for health in Health::ALL {
            set(
                "pointsman_region_health",
                &[("region", name), ("state", health.as_str())],
                state.health() == health,
            );
        }

        set(
            "pointsman_region_outvoted",
            &[("region", name)],
            daemon.situation().agreement().outvotes_this_site(region),
        );
        for each in Duty::ALL {
            set(
                "pointsman_region_duty",
                &[("region", name), ("state", each.as_str())],
                *duty == each,
            );
        }

        let generation = state.known().map_or(0, |known| known.generation);
        gauge!("pointsman_region_generation", "region" => name.to_owned()).set(generation as f64);
    }
}

fn places(daemon: &Daemon, config: &Config) {
    for ((service, region), state) in &daemon.health_tracker().places {
        let service = &**config.services.name(*service);
        let region = &**config.regions.name(*region);
        for health in Health::ALL {
            let labels = [
                ("service", service),
                ("region", region),
                ("state", health.as_str()),
            ];
            set(
                "pointsman_service_place_health",
                &labels,
                state.health() == health,
            );
        }
    }
}

fn checks(daemon: &Daemon, config: &Config, running: &Running) {
    for (id, spec) in config
        .checks
        .iter()
        .filter(|(_, check)| check.pool.is_none())
    {
        let name = &**config.checks.name(id);
        set(
            "pointsman_check_monitoring_only",
            &[("check", name)],
            spec.monitoring_only,
        );
        let state = &daemon.health_tracker().checks[id];
        for verdict in Verdict::ALL {
            set(
                "pointsman_check_verdict",
                &[("check", name), ("verdict", verdict.as_str())],
                state.verdict() == verdict,
            );
        }

        let unknown = daemon
            .health_tracker()
            .unmeasured(config, id, running.now.mono);
        let unknown = unknown.map(|(span, _)| span).unwrap_or_default();
        let intervals = unknown.as_secs_f64() / spec.schedule.interval.as_secs_f64();
        gauge!("pointsman_check_unknown_intervals", "check" => name.to_owned()).set(intervals);
    }
}

fn groups(daemon: &Daemon, config: &Config) {
    for id in config.groups.ids() {
        let name = &**config.groups.name(id);
        let Some((judgement, _)) = &daemon.health_tracker().groups[id].judgement else {
            continue;
        };

        for standing in Standing::ALL {
            let labels = [("group", name), ("state", standing.as_str())];
            set(
                "pointsman_cluster_standing",
                &labels,
                judgement.verdict == standing,
            );
        }

        let evidence = &judgement.evidence;

        // Without a measurement there is no margin, neither a good nor a bad one.
        let margin = if judgement.verdict.is_measured() {
            evidence.margin as f64
        } else {
            f64::NAN
        };
        gauge!("pointsman_quorum_margin", "group" => name.to_owned()).set(margin);
        gauge!("pointsman_cluster_voters", "group" => name.to_owned()).set(evidence.voters as f64);
        gauge!("pointsman_cluster_voters_reached", "group" => name.to_owned())
            .set(evidence.reached as f64);
        if matches!(
            config.clusters[config.groups[id].cluster]
                .kind
                .profile()
                .family,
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
        if config.clusters[config.groups[id].cluster]
            .kind
            .lag()
            .is_some()
        {
            let lags = &daemon.health_tracker().groups[id].lags;
            for region in config.groups[id]
                .members
                .iter()
                .map(|member| member.region)
                .collect::<BTreeSet<_>>()
            {
                let lag = lags.get(&region).map_or(f64::NAN, |lag| lag.number());
                let region = config.regions.name(region).to_string();
                gauge!("pointsman_cluster_lag", "group" => name.to_owned(), "region" => region)
                    .set(lag);
            }
        }

        if config.clusters[config.groups[id].cluster]
            .kind
            .parts()
            .is_some()
        {
            for (state, count) in parts {
                let count = count.map_or(f64::NAN, |count| count as f64);
                gauge!("pointsman_cluster_parts", "group" => name.to_owned(), "state" => state)
                    .set(count);
            }
        }
    }
}

fn services(daemon: &Daemon, config: &Config) {
    for (id, service) in config.services.iter() {
        let name = &**config.services.name(id);
        let Some(choice) = daemon.traffic().choice(id) else {
            continue;
        };

        // The shares are those for clients of unknown location: how many clients there are in each
        // place is not known.
        let shares = choice
            .outcome(UNKNOWN)
            .map(|outcome| outcome.pick.shares())
            .unwrap_or_default();
        for region in &service.regions {
            let share = shares
                .iter()
                .find(|(id, _)| id == region)
                .map_or(0.0, |(_, share)| *share);
            let region = config.regions.name(*region).to_string();
            gauge!("pointsman_service_share", "service" => name.to_owned(), "region" => region)
                .set(share);
        }

        gauge!("pointsman_service_ttl_seconds", "service" => name.to_owned()).set(f64::from(
            daemon
                .aliases()
                .answer_ttl(daemon.setup(), daemon.traffic(), id),
        ));
    }
}

fn aliases(daemon: &Daemon) {
    for view in daemon.aliases().alias_views(daemon.setup()) {
        for state in AliasState::ALL {
            let labels = [("target", view.target.as_str()), ("state", state.as_str())];
            set("pointsman_alias_state", &labels, view.state == state);
        }
        gauge!("pointsman_alias_addresses", "target" => view.target)
            .set(view.addresses.len() as f64);
    }
}

fn workflows(daemon: &Daemon, running: &Running) {
    let executions = daemon.executions(running.now, 0);
    let obligations = daemon.situation().obligations(running.now);
    for (position, workflow) in daemon.setup().workflows.iter().enumerate() {
        let (state, _) =
            daemon
                .triggers()
                .describe_triggers(daemon.situation(), position, running.now.mono);
        for each in ["idle", "holding", "blocked", "ran", "manual"] {
            set(
                "pointsman_trigger",
                &[("workflow", &workflow.name), ("state", each)],
                state == each,
            );
        }

        for each in [
            State::Running,
            State::Paused,
            State::Failing,
            State::Cancelling,
        ] {
            let count = executions
                .iter()
                .filter(|view| view.workflow == workflow.name && view.state == each);
            let labels = [
                ("workflow", workflow.name.clone()),
                ("state", state_label(each).to_owned()),
            ];
            gauge!("pointsman_executions", &labels).set(count.count() as f64);
        }
    }

    for (workflow, ended) in daemon.situation().passed_drills() {
        gauge!("pointsman_drill_passed_timestamp_seconds", "workflow" => workflow)
            .set(ended.as_second() as f64);
    }

    // An obligation outlives a reload that removes its region.
    let mut regions: std::collections::BTreeSet<&str> =
        obligations.iter().map(|owed| owed.place()).collect();
    regions.extend(daemon.setup().config.regions.names());
    for region in regions {
        let owed = obligations
            .iter()
            .filter(|obligation| obligation.place() == region)
            .count();
        gauge!("pointsman_obligations_open", "region" => region.to_owned()).set(owed as f64);
    }

    for cluster in daemon.oversight().watched_databases() {
        for kind in AlertKind::ALL {
            let labels = [("cluster", cluster), ("kind", kind.as_str())];
            set(
                "pointsman_database_alert",
                &labels,
                daemon.oversight().has_database_alert(cluster, kind),
            );
        }
    }
}

fn protection(daemon: &Daemon) {
    for view in daemon.oversight().protection() {
        let lost = daemon
            .oversight()
            .last_loss(&view.cluster)
            .map_or(0, |at| at.as_second());
        gauge!("pointsman_database_loss_timestamp_seconds", "cluster" => view.cluster.clone())
            .set(lost as f64);
        let Some(protected) = view.protected else {
            continue;
        };

        set(
            "pointsman_database_protected",
            &[("cluster", &view.cluster)],
            protected,
        );
        let since = view
            .since
            .map_or(f64::NAN, |since| since.as_second() as f64);
        gauge!("pointsman_database_unprotected_timestamp_seconds", "cluster" => view.cluster)
            .set(since);
    }
}

fn readiness(daemon: &Daemon) {
    for of in daemon.situation().readiness(daemon.reported()) {
        gauge!("pointsman_workflow_ready", "workflow" => of.workflow.clone())
            .set(bit(of.is_ready()));
        let Some(worst) = Rehearsal::worst(&of.rehearsals) else {
            continue;
        };

        for result in Rehearsal::LABELS {
            set(
                "pointsman_workflow_rehearsal",
                &[("workflow", &of.workflow), ("result", result)],
                result == worst.label(),
            );
        }

        let seconds = worst
            .within_seconds
            .map_or(f64::NAN, |seconds| seconds as f64);
        gauge!("pointsman_workflow_recovery_seconds", "workflow" => of.workflow.clone())
            .set(seconds);
    }

    let config = &daemon.setup().config;
    let faults = daemon.site_faults();
    for channel in config.channels.keys() {
        let fails = faults
            .iter()
            .any(|it| it.site == config.site.name && it.channel.as_ref() == Some(channel));
        set("pointsman_channel_up", &[("channel", channel)], !fails);
    }
}

fn zones(daemon: &Daemon) {
    let unguarded = &daemon.setup().unguarded;
    let hazard = unguarded.config.map_or(0, |at| at.as_second());
    gauge!("pointsman_config_hazard_timestamp_seconds").set(hazard as f64);
    for (zone, shrinkage) in &unguarded.zones {
        gauge!("pointsman_zone_shrunk_timestamp_seconds", "zone" => zone.to_string())
            .set(shrinkage.as_second() as f64);
    }

    for zone in pointsman_report::zones(daemon) {
        let name = zone.name;
        gauge!("pointsman_zone_serial", "zone" => name.clone()).set(f64::from(zone.serial));
        gauge!("pointsman_zone_records", "zone" => name.clone()).set(zone.records as f64);
        gauge!("pointsman_zone_refused", "zone" => name.clone()).set(bit(zone.refused.is_some()));
        gauge!("pointsman_zone_updated_sets", "zone" => name.clone()).set(zone.updated as f64);
        gauge!("pointsman_zone_update_conflicts", "zone" => name.clone())
            .set(zone.conflicts as f64);
        gauge!("pointsman_zone_history_steps", "zone" => name).set(zone.steps as f64);
    }
}

fn queries(running: &Running) {
    for (counted, value) in running.counts.iter() {
        let label = counted.as_str();
        match counted {
            Counter::NoError
            | Counter::FormErr
            | Counter::ServFail
            | Counter::NxDomain
            | Counter::NotImp
            | Counter::Refused
            | Counter::YxDomain
            | Counter::NotAuth
            | Counter::BadVers => {
                counter!("pointsman_queries_total", "rcode" => label).absolute(value)
            }
            _ => counter!("pointsman_query_events_total", "event" => label).absolute(value),
        }
    }
}

/// Sets the gauges for the keys of signed zones.
fn keys(zones: &[ZoneKeysView], now: pointsman_base::Timestamp) {
    for view in zones {
        let zone = view.zone.to_string();
        for says in ParentView::NAMES {
            let is = f64::from(u8::from(view.parent.as_str() == says));
            gauge!("pointsman_dnssec_parent", "zone" => zone.clone(), "says" => says).set(is);
        }

        let well = f64::from(u8::from(view.trouble.is_none()));
        gauge!("pointsman_dnssec_keys_well", "zone" => zone.clone()).set(well);
        let next = view.next.map_or(0.0, |next| next.as_second() as f64);
        gauge!("pointsman_dnssec_keys_next_timestamp_seconds", "zone" => zone.clone()).set(next);
        for role in Role::ALL {
            let active = view
                .keys
                .iter()
                .filter(|key| key.record.role == role && key.state == KeyState::Active);
            if let Some(since) = active.map(|key| key.since).min() {
                let age = now.duration_since(since).as_secs_f64().max(0.0);
                gauge!(
                    "pointsman_dnssec_key_age_seconds",
                    "zone" => zone.clone(),
                    "role" => role.as_str()
                )
                .set(age);
            }
        }
    }
}

/// Sets one gauge of a state set: 1 for the state that applies, 0 for the others.
fn set(name: &'static str, labels: &[(&'static str, &str)], is: bool) {
    let labels: Vec<(&'static str, String)> = labels
        .iter()
        .map(|(key, value)| (*key, (*value).to_owned()))
        .collect();
    gauge!(name, &labels).set(bit(is));
}

fn bit(is: bool) -> f64 {
    f64::from(u8::from(is))
}

#[cfg(test)]
mod tests {
    use std::thread::sleep;
    use std::time::Duration;

    use metrics_exporter_prometheus::PrometheusBuilder;
    use metrics_util::MetricKindMask;
    use pointsman_decide::Restored;
    use pointsman_io::Clock;
    use pointsman_query::Counts;

    use super::*;
    use crate::telemetry::{Durations, keep};

    /// A gauge of a removed region must disappear, so that alerts on it resolve.
    #[test]
    fn gauges_last_as_long_as_their_subject() {
        let idle = Duration::from_millis(200);
        let recorder = PrometheusBuilder::new()
            .idle_timeout(MetricKindMask::GAUGE, Some(idle))
            .build_recorder();
        let shown = recorder.handle();
        let file = pointsman_test_support::repository().join("config/pointsman.yaml");
        let (setup, _) = pointsman_sys::load(&file).unwrap();
        metrics::with_local_recorder(&recorder, || {
            let durations = Durations::of(&setup.config);
            let storeless = Some("a test needs none".to_owned());
            let rng = fastrand::Rng::with_seed(1);
            let daemon = Daemon::new(setup, Restored::nothing(), storeless, rng);
            gauge!("pointsman_region_gone").set(1.0);
            for round in 0..4 {
                let counts = Counts::default();
                let notified = [0; 3];
                refresh(
                    &daemon,
                    &Running {
                        is_leaving: false,
                        now: Clock.now(),
                        serving: true,
                        counts,
                        answers: pointsman_serve::AnswerMeter::default(),
                        notified,
                        certificate_ends: None,
                        journal: None,
                    },
                );
                keep(&daemon, &durations);
                let text = shown.render();
                for lasting in [
                    "build_info",
                    "config_reload_success",
                    "check_duration_seconds",
                    "probes_in_flight",
                ] {
                    assert!(
                        text.contains(&format!("\npointsman_{lasting}")),
                        "{round}: {lasting}: {text}"
                    );
                }

                sleep(idle / 2 + Duration::from_millis(10));
            }

            assert!(!shown.render().contains("pointsman_region_gone"));
        });
    }
}

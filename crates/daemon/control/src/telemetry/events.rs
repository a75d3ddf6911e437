//! Counters, histograms and gauges that are updated when an event happens.

use std::time::Duration;

use metrics::{Gauge, counter, gauge, histogram};
use pointsman_base::{CheckId, GroupId, Health, Named, Timestamp};
use pointsman_check::Sample;
use pointsman_cluster::Round;
use pointsman_config::{CheckKind, Config, LoadSource};
use pointsman_decide::{Daemon, Event, Setup};
use pointsman_workflow::{Outcome, State, Workflow};

/// Creates every counter that this setup can increment. Prometheus sees no increase in a counter
/// that first appears with its first event.
pub(crate) fn start_counters(setup: &Setup) {
    counter!("pointsman_probe_limit_hits_total").increment(0);
    counter!("pointsman_probe_reports_dropped_total").increment(0);

    for region in setup.config.regions.names() {
        for to in Health::ALL {
            counter!("pointsman_flips_total", "region" => region.to_owned(), "to" => to.as_str())
                .increment(0);
        }
    }

    for workflow in &setup.workflows {
        start_workflow_counters(workflow);
    }
    start_push_counters(&setup.config);
}

fn start_workflow_counters(workflow: &Workflow) {
    for state in [
        State::Succeeded,
        State::SucceededWithExceptions,
        State::Failed,
        State::Cancelled,
    ] {
        let labels = [
            ("workflow", workflow.name.clone()),
            ("state", state_label(state).to_owned()),
        ];
        counter!("pointsman_executions_total", &labels).increment(0);
    }

    for stage in workflow.stages.iter().chain(&workflow.finally) {
        for outcome in Outcome::KINDS {
            let labels = [
                ("workflow", workflow.name.clone()),
                ("stage", stage.name.clone()),
                ("outcome", outcome.to_owned()),
            ];
            counter!("pointsman_stages_total", &labels).increment(0);
        }
    }
}

/// Creates the counters of the configured endpoints to which other systems push requests.
fn start_push_counters(config: &Config) {
    if config
        .workflows
        .iter()
        .any(|workflow| workflow.token.is_some())
    {
        start_refusal_counters("workflow", &[]);
    }

    for (id, check) in config.checks.iter() {
        if !matches!(check.kind, CheckKind::Push(_)) {
            continue;
        }

        start_refusal_counters("push", &["busy", "replayed", "too_soon", "unexpected"]);
        for finding in ["pass", "fail", "unknown"] {
            let name = config.checks.name(id).to_string();
            counter!("pointsman_push_reports_total", "check" => name, "says" => finding)
                .increment(0);
        }
    }

    let has_pushed_load = config
        .regions
        .values()
        .filter_map(|region| region.load.as_ref())
        .any(|load| matches!(load.source, LoadSource::Push { .. }));
    if has_pushed_load {
        start_refusal_counters("load", &["busy", "too_soon", "unexpected"]);
    }

    for name in config.alertmanagers.keys() {
        start_refusal_counters("alertmanager", &["unexpected"]);
        counter!("pointsman_alertmanager_notifications_total", "alertmanager" => name.clone())
            .increment(0);
    }
}

/// Creates a counter for each reason for which an endpoint can refuse a request.
fn start_refusal_counters(endpoint: &'static str, specific_reasons: &[&'static str]) {
    let common_reasons = [
        "closed",
        "denied",
        "late",
        "no_token",
        "rubbish",
        "too_large",
    ];
    for reason in common_reasons.iter().chain(specific_reasons) {
        counter!("pointsman_push_refused_total", "to" => endpoint, "why" => *reason).increment(0);
    }
}

/// Duration of each check's newest probe, as a gauge: a histogram for each of thousands of checks
/// would be dozens of series instead of one, and a kilobyte of memory. The gauges are looked up
/// once per configuration, not once per probe.
#[derive(Debug)]
pub(crate) struct Durations {
    checks: Named<CheckId, Gauge>,
    groups: Named<GroupId, Gauge>,
}

impl Durations {
    /// Gauges for all checks and groups of a configuration.
    pub(crate) fn of(config: &Config) -> Self {
        let gauge_of =
            |name: &str| gauge!("pointsman_check_duration_seconds", "check" => name.to_owned());
        Self {
            // A cluster check is measured by group, and a target that pushes its reports is not
            // probed.
            checks: config.checks.map(|id, check| match &check.kind {
                CheckKind::Cluster(_) => Gauge::noop(),
                kind if kind.is_passive() => Gauge::noop(),
                // The number of series must not grow with the addresses of pools.
                _ if check.pool.is_some() => Gauge::noop(),
                _ => gauge_of(config.checks.name(id)),
            }),
            groups: config.groups.map(|id, _| gauge_of(config.groups.name(id))),
        }
    }

    /// Records the duration of a probe.
    pub(crate) fn record_sample(&self, sample: &Sample) {
        self.checks[sample.check].set(sample.took);
    }

    /// Records the duration of a group's round.
    pub(crate) fn record_round(&self, round: &Round) {
        self.groups[round.group].set(round.took);
    }
}

/// Touches the gauges that are set only by events. The recorder drops a gauge that is not set for
/// ten minutes, but these must last as long as the check or the signatures that they describe.
pub(crate) fn touch_gauges(daemon: &Daemon, durations: &Durations) {
    for gauge in durations.checks.values().chain(durations.groups.values()) {
        gauge.increment(0.0);
    }

    gauge!("pointsman_probes_in_flight").increment(0.0);
    gauge!("pointsman_held_connections").increment(0.0);
    for outcome in ["hint", "idle_timeout", "over_budget"] {
        counter!("pointsman_held_connections_closed_total", "outcome" => outcome).increment(0);
    }

    if daemon.publisher().signed().is_some() {
        gauge!("pointsman_dnssec_signatures").increment(0.0);
        gauge!("pointsman_dnssec_signing_seconds").increment(0.0);
        gauge!("pointsman_dnssec_renewal_timestamp_seconds").increment(0.0);
    }
}

/// Records that zones were signed.
pub(crate) fn signed(count: usize, took: Duration, renew_at: Timestamp) {
    gauge!("pointsman_dnssec_signatures").set(count as f64);
    gauge!("pointsman_dnssec_signing_seconds").set(took.as_secs_f64());
    gauge!("pointsman_dnssec_renewal_timestamp_seconds").set(renew_at.as_second() as f64);
}

/// Counts an event, if it has a counter.
pub(crate) fn count_event(event: &Event) {
    if let Event::Flip { region, to, .. } = event {
        counter!("pointsman_flips_total", "region" => region.clone(), "to" => to.as_str())
            .increment(1);
    }
}

/// Records the outcome and duration of an agent call.
pub(crate) fn call(workflow: &str, stage: &str, outcome: &'static str, took: Duration) {
    let labels = [
        ("workflow", workflow.to_owned()),
        ("stage", stage.to_owned()),
    ];
    histogram!("pointsman_stage_duration_seconds", &labels).record(took);

    let [(_, workflow), (_, stage)] = labels;
    counter!(
        "pointsman_stages_total",
        "workflow" => workflow,
        "stage" => stage,
        "outcome" => outcome
    )
    .increment(1);
}

/// Counts an execution that has ended.
pub(crate) fn count_finished_execution(workflow: &str, state: State) {
    counter!(
        "pointsman_executions_total",
        "workflow" => workflow.to_owned(),
        "state" => state_label(state)
    )
    .increment(1);
}

/// Records how long it took from receiving inputs to the published table.
pub(crate) fn record_conclusion(took: Duration) {
    histogram!("pointsman_conclude_duration_seconds").record(took);
}

/// The value of the `state` label.
pub(super) fn state_label(state: State) -> &'static str {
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

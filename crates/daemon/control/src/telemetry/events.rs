//! Counters, histograms and gauges that are updated when an event happens.

use metrics::{Gauge, counter, gauge, histogram};
use pointsman_base::{CheckId, GroupId, Health, Named};
use pointsman_check::Sample;
use pointsman_cluster::Round;
use pointsman_config::{CheckKind, Config, LoadSource};
use pointsman_decide::{Daemon, Event, Setup};
use pointsman_workflow::{Outcome, State};

/// Creates every counter that this setup can increment. Prometheus sees no increase in a counter
/// that first appears with its first event.
pub(crate) fn start_counters(setup: &Setup) {
    let config = &setup.config;
    for rare in [
        "pointsman_probe_limit_hits_total",
        "pointsman_probe_reports_dropped_total",
    ] {
        counter!(rare).increment(0);
    }

    for (region, to) in config
        .regions
        .names()
        .flat_map(|region| Health::ALL.map(|to| (region, to)))
    {
        counter!("pointsman_flips_total", "region" => region.to_owned(), "to" => to.as_str())
            .increment(0);
    }

    for workflow in &setup.workflows {
        let name = ("workflow", workflow.name.clone());
        for state in [
            State::Succeeded,
            State::SucceededWithExceptions,
            State::Failed,
            State::Cancelled,
        ] {
            let labels = [name.clone(), ("state", state_label(state).to_owned())];
            counter!("pointsman_executions_total", &labels).increment(0);
        }

        for stage in workflow.stages.iter().chain(&workflow.finally) {
            for outcome in Outcome::KINDS {
                let labels = [
                    name.clone(),
                    ("stage", stage.name.clone()),
                    ("outcome", outcome.to_owned()),
                ];
                counter!("pointsman_stages_total", &labels).increment(0);
            }
        }
    }

    let refused = |to: &'static str, own: &[&'static str]| {
        for why in [
            "closed",
            "denied",
            "late",
            "no_token",
            "rubbish",
            "too_large",
        ]
        .iter()
        .chain(own)
        {
            counter!("pointsman_push_refused_total", "to" => to, "why" => *why).increment(0);
        }
    };

    if config
        .workflows
        .iter()
        .any(|workflow| workflow.token.is_some())
    {
        refused("workflow", &[]);
    }

    for (id, _) in config
        .checks
        .iter()
        .filter(|(_, check)| matches!(check.kind, CheckKind::Push(_)))
    {
        refused("push", &["busy", "replayed", "too_soon", "unexpected"]);
        for says in ["pass", "fail", "unknown"] {
            let check = config.checks.name(id).to_string();
            counter!("pointsman_push_reports_total", "check" => check, "says" => says).increment(0);
        }
    }

    let mut loads = config
        .regions
        .values()
        .filter_map(|region| region.load.as_ref());
    if loads.any(|load| matches!(load.source, LoadSource::Push { .. })) {
        refused("load", &["busy", "too_soon", "unexpected"]);
    }

    for name in config.alertmanagers.keys() {
        refused("alertmanager", &["unexpected"]);
        counter!("pointsman_alertmanager_notifications_total", "alertmanager" => name.clone())
            .increment(0);
    }
}

/// Duration of each check's newest probe, as a gauge: a histogram for each of thousands of checks
/// would be dozens of series instead of one, and a kilobyte of memory. The gauges are looked up
/// once.
#[derive(Debug)]
pub(crate) struct Durations {
    checks: Named<CheckId, Gauge>,
    groups: Named<GroupId, Gauge>,
}

impl Durations {
    /// Gauges for all checks and groups of a configuration.
    pub(crate) fn of(config: &Config) -> Self {
        let of =
            |name: &str| gauge!("pointsman_check_duration_seconds", "check" => name.to_owned());
        Self {
            // A cluster check is measured by group, and a target that pushes its reports is not
            // probed.
            checks: config.checks.map(|id, check| match &check.kind {
                CheckKind::Cluster(_) => Gauge::noop(),
                kind if kind.is_passive() => Gauge::noop(),
                // The number of series must not grow with the addresses of pools.
                _ if check.pool.is_some() => Gauge::noop(),
                _ => of(config.checks.name(id)),
            }),
            groups: config.groups.map(|id, _| of(config.groups.name(id))),
        }
    }

    /// Records the duration of a probe.
    pub(crate) fn sample(&self, sample: &Sample) {
        self.checks[sample.check].set(sample.took);
    }

    /// Records the duration of a group's round.
    pub(crate) fn round(&self, round: &Round) {
        self.groups[round.group].set(round.took);
    }
}

/// Touches the gauges that are set only by events. The recorder drops a gauge that is not set for
/// ten minutes, but these must last as long as the check or the signatures that they describe.
pub(crate) fn keep(daemon: &Daemon, durations: &Durations) {
    let Durations { checks, groups } = durations;
    checks
        .values()
        .chain(groups.values())
        .for_each(|gauge| gauge.increment(0.0));
    gauge!("pointsman_probes_in_flight").increment(0.0);
    gauge!("pointsman_held_connections").increment(0.0);
    for outcome in ["hint", "idle_timeout", "over_budget"] {
        counter!("pointsman_held_connections_closed_total", "outcome" => outcome).increment(0);
    }

    if daemon.publisher().signed().is_some() {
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
pub(crate) fn signed(count: usize, took: std::time::Duration, renewed: pointsman_base::Timestamp) {
    for (name, value) in
        SIGNING
            .into_iter()
            .zip([count as f64, took.as_secs_f64(), renewed.as_second() as f64])
    {
        gauge!(name).set(value);
    }
}

/// Counts an event, if it has a counter.
pub(crate) fn event(event: &Event) {
    if let Event::Flip { region, to, .. } = event {
        counter!("pointsman_flips_total", "region" => region.clone(), "to" => to.as_str())
            .increment(1);
    }
}

/// Records the outcome and duration of an agent call.
pub(crate) fn call(workflow: &str, stage: &str, outcome: &'static str, took: std::time::Duration) {
    let labels = [
        ("workflow", workflow.to_owned()),
        ("stage", stage.to_owned()),
    ];
    histogram!("pointsman_stage_duration_seconds", &labels).record(took);
    let [workflow, stage] = labels;
    counter!(
        "pointsman_stages_total",
        "workflow" => workflow.1,
        "stage" => stage.1,
        "outcome" => outcome
    )
    .increment(1);
}

/// Counts an execution that has ended.
pub(crate) fn execution_over(workflow: &str, state: State) {
    counter!(
        "pointsman_executions_total",
        "workflow" => workflow.to_owned(),
        "state" => state_label(state)
    )
    .increment(1);
}

/// Records how long it took from receiving inputs to the published table.
pub(crate) fn concluded(took: std::time::Duration) {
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

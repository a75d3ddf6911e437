//! Rehearses the next outage for each workflow that has a trigger.
//!
//! One simulated daemon resumes from the real one's state, as the leader and only site. Then a
//! region or a writer's host falls silent. The daemon's own code detects the loss, decides, plans
//! and runs the stages. `calls` answers each stage as its last test suggests, and approves every
//! question, so that "will ask" also means that an approval suffices. `scope` says whether the
//! clients have a writer, and `verdict` explains why not.

mod calls;
mod play;
mod scope;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pointsman_base::{ClusterId, RegionId};
use pointsman_config::{Config, Mode, SilentMeans, Trigger};
use pointsman_decide::{LiveState, Setup};
use pointsman_workflow::{AssumedLoss, Rehearsal, Rehearsals, StageTests};

use self::play::Play;
use self::scope::Scope;

/// Each simulation takes time in proportion to the whole configuration. With more writers than
/// this, those that a region treats alike are lost together.
const SEPARATE_WRITERS_MAX: usize = 8;
/// Faster probes would only make the simulation slow. This can lengthen a predicted time, and never
/// shortens it.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// What a running site knows.
#[derive(Clone, Copy, Debug)]
pub struct Evidence<'a> {
    /// Health and orders.
    pub state: &'a LiveState,
    /// The results of the stages' own tests.
    pub tests: &'a StageTests,
    /// The workflows that an open execution keeps from starting.
    pub busy: &'a BTreeSet<String>,
}

/// A region, or only the host of a database's writer there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Outage {
    region: RegionId,
    writer_of: Option<ClusterId>,
}

impl Outage {
    fn named(self, config: &Config) -> AssumedLoss {
        AssumedLoss {
            region: config.regions.name(self.region).to_string(),
            writer_of: self
                .writer_of
                .map(|id| config.clusters.name(id).to_string()),
        }
    }
}

/// Rehearses all workflows, whatever the `mode`. Without evidence, everything is assumed to be
/// healthy and unguarded.
pub fn rehearse(setup: &Setup, evidence: Option<Evidence<'_>>) -> Rehearsals {
    rehearse_until(setup, evidence, &AtomicBool::new(false)).unwrap_or_default()
}

/// Like [`rehearse`], but returns `None` soon after another thread has set `is_cancelled`.
pub fn rehearse_until(
    setup: &Setup,
    evidence: Option<Evidence<'_>>,
    is_cancelled: &AtomicBool,
) -> Option<Rehearsals> {
    let mut results = Rehearsals::new();
    if !setup
        .config
        .workflows
        .iter()
        .flat_map(|it| &it.when)
        .any(Trigger::is_for_loss)
    {
        return Some(results);
    }

    let setup = as_only_site(setup, evidence);
    let config = &setup.config;
    let mut note = |scope: &Scope, rehearsal| {
        results
            .entry(setup.workflows[scope.workflow].name.clone())
            .or_default()
            .push(rehearsal);
    };

    let first = Play::begin(&setup, evidence, is_cancelled);
    let scopes = Scope::all(first.daemon());
    let writers: BTreeSet<_> = scopes
        .iter()
        .flat_map(|scope| &scope.outages)
        .filter_map(|it| it.writer_of)
        .collect();
    let mut runs: BTreeMap<_, Vec<(&Scope, Outage)>> = BTreeMap::new();
    for (scope, &outage) in scopes
        .iter()
        .flat_map(|scope| scope.outages.iter().map(move |it| (scope, it)))
    {
        if let Some(why) = evidence.and_then(|it| under_way(&setup, it, scope, outage)) {
            note(scope, Rehearsal::pending(outage.named(config), why));
            continue;
        }

        let kind = outage.writer_of.map(|id| {
            (
                (writers.len() <= SEPARATE_WRITERS_MAX).then_some(id),
                scope::decides_alone(config, outage.region, id),
            )
        });
        runs.entry((outage.region, kind))
            .or_default()
            .push((scope, outage));
    }

    let mut unused = Some(first);
    for cases in runs.into_values() {
        let play = unused
            .take()
            .unwrap_or_else(|| Play::begin(&setup, evidence, is_cancelled));
        cases
            .iter()
            .zip(play.lose(&cases)?)
            .for_each(|((scope, _), rehearsal)| note(scope, rehearsal));
    }

    (!is_cancelled.load(Ordering::Relaxed)).then_some(results)
}

/// The reason if an outage or a move has begun. Its own reports then say more than a rehearsal
/// could.
fn under_way(
    setup: &Setup,
    evidence: Evidence<'_>,
    scope: &Scope,
    outage: Outage,
) -> Option<String> {
    if evidence
        .busy
        .contains(&setup.workflows[scope.workflow].name)
    {
        return Some("an execution is open".to_owned());
    }

    let region = setup.config.regions.name(outage.region);
    let key = setup
        .config
        .health_key(setup.fleet[scope.workflow].trigger_scope(), outage.region);
    let health = evidence
        .state
        .failed_scopes
        .get(&key)
        .or(evidence.state.health.get(&**region))
        .filter(|health| health.is_bad())?;
    Some(format!("{region} is {health} already"))
}

fn as_only_site(setup: &Setup, evidence: Option<Evidence<'_>>) -> Arc<Setup> {
    let mut config = Config::clone(&setup.config);
    config.mode = Mode::Act;
    config.sites = vec![config.site.name.clone()];
    config.evidence = 1;
    config.store.etcd = None;
    config.traces = None;
    config.channels.clear();

    // The journal is not copied, so a failback or a rejoin that has run would run again.
    for workflow_entry in &mut config.workflows {
        workflow_entry.when.retain(Trigger::leaves);
        workflow_entry.returns.clear();
        // The prediction must not depend on the time of day.
        workflow_entry.schedules.clear();
    }

    let checks = config
        .checks
        .iter_mut()
        .map(|(_, check)| &mut check.schedule);
    for schedule in checks.chain(
        config
            .clusters
            .iter_mut()
            .map(|(_, cluster)| &mut cluster.schedule),
    ) {
        schedule.interval = schedule.interval.max(INTERVAL_MIN);
    }

    // An expired lease proves the loss of a writer, as this setting does without etcd.
    for (id, cluster) in config.clusters.iter_mut() {
        if evidence
            .and_then(|it| {
                it.tests
                    .takeovers_of(setup.config.clusters.name(id))?
                    .guard_lease
            })
            .is_some()
        {
            cluster.silent_means.get_or_insert(SilentMeans::NoQuorum);
        }
    }

    let mut setup = setup.clone();
    setup.config = Arc::new(config);
    setup.changed_checks.clear();
    Arc::new(setup)
}

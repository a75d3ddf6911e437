//! Rehearses the next outage on a thread of its own, whenever the tests or the daemon's state have
//! changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use pointsman_base::{Generation, Mono, Now, listed};
use pointsman_config::{Config, Mode, Trigger};
use pointsman_decide::{Daemon, ReadinessBasis, Rehearsed, Setup, SiteFacts};
use pointsman_io::Clock;
use pointsman_log::{info, warn};
use pointsman_policy::Eligibility;
use pointsman_report::rehearsal_state;
use pointsman_sim::predict::{Evidence, rehearse};
use pointsman_workflow::{Rehearsal, Rehearsals, StageTests, Survival};
use tokio::sync::{mpsc, oneshot};

use super::handle::{ControlMessage, TestRequest, WeakHandle};

const POLL_EVERY: Duration = Duration::from_secs(1);
/// A result is renewed at this age, because [`Basis`] leaves out what takes long to compare.
const AGE_MAX: Duration = Duration::from_secs(55);
/// After a rehearsal, the next one waits for this multiple of its duration, unless an operator asks
/// for it. After a change it waits for at most [`AGE_MAX`].
const REST_FACTOR: u32 = 20;

/// The results of a readiness test.
pub(super) struct Tested {
    /// The files that were tested.
    pub config: Weak<Config>,
    pub stages: Arc<StageTests>,
    /// Why etcd may not survive the loss of a region.
    pub store_doubt: Option<String>,
    /// The operators who wait for the result.
    pub requests: Vec<TestRequest>,
}

/// The part of the daemon's state whose change causes a rehearsal.
#[derive(PartialEq)]
struct Basis {
    roles: ReadinessBasis,
    table: Generation,
    /// With whether each is in its cooldown.
    regions: Vec<(Option<Eligibility>, bool)>,
    is_switched_off: bool,
}

impl Basis {
    fn of(daemon: &Daemon, now: Now) -> Self {
        let region = |id| {
            (
                daemon.traffic().eligibility_of(id).copied(),
                daemon.situation().has_cooldown(id, now.wall),
            )
        };
        Self {
            roles: daemon.planner().readiness_basis(),
            table: daemon.generation(),
            regions: daemon.setup().config.regions.ids().map(region).collect(),
            is_switched_off: daemon.situation().is_switched_off(),
        }
    }
}

/// This site's newest rehearsals, and what they were made from.
struct Own {
    rehearsals: Arc<Rehearsals>,
    config: Weak<Config>,
    stages: Arc<StageTests>,
    basis: Basis,
    ended: Mono,
    rests_until: Mono,
}

#[derive(Default)]
struct Rehearser {
    own: Option<Own>,
    /// What the daemon's result was combined from.
    facts: Option<SiteFacts>,
    /// That result. Keeping it here also keeps the control loop from freeing it.
    reported: Option<Arc<Rehearsed>>,
}

/// Runs until the daemon or the sender has ended.
pub(super) async fn run(weak: &WeakHandle, mut tests: mpsc::Receiver<Tested>) -> Option<()> {
    let mut rehearser = Rehearser::default();
    let mut tested = tests.recv().await?;
    loop {
        rehearser.round(weak, &tested).await?;
        for request in tested.requests.drain(..) {
            // The operator may have stopped waiting.
            let _ = request.done.send(());
        }

        if let Ok(next) = tokio::time::timeout(POLL_EVERY, tests.recv()).await {
            tested = next?;
            rehearser.facts = None;
        }
    }
}

impl Rehearser {
    async fn round(&mut self, weak: &WeakHandle, tested: &Tested) -> Option<()> {
        let handle = weak.upgrade()?;
        let config = handle.config();
        if config.mode == Mode::Act
            && config
                .workflows
                .iter()
                .flat_map(|it| &it.when)
                .any(Trigger::is_for_loss)
        {
            let basis = handle
                .query(|daemon, running| Basis::of(daemon, running.now))
                .await
                .ok()?;
            drop(handle);
            if self.is_due(&basis, tested) {
                self.rehearse(weak, basis, tested).await?;
            }
        } else {
            self.own = None;
        }

        let (setup, facts) = weak
            .upgrade()?
            .query(|daemon, _| (Arc::clone(daemon.setup()), daemon.site_facts()))
            .await
            .ok()?;
        if self.facts.as_ref() == Some(&facts) || !is_tested(&setup, tested) {
            return Some(());
        }

        self.facts = Some(facts.clone());
        let own = self.own.as_ref().map(|it| Arc::clone(&it.rehearsals));
        let doubt = tested.store_doubt.clone();
        let combine = move || {
            Arc::new(facts.combine(
                &setup,
                own.as_deref().cloned().unwrap_or_default(),
                doubt.as_deref(),
            ))
        };

        let Some(rehearsed) = in_background(combine).await else {
            return Some(());
        };

        log_changes(
            self.reported.as_ref().map(|it| &it.rehearsals),
            &rehearsed.rehearsals,
        );
        let handle = weak.upgrade()?;
        handle
            .messages
            .send(ControlMessage::Rehearsed(Arc::clone(&rehearsed)))
            .await
            .ok()?;

        // Waits until the loop has let go of the previous result.
        handle.query(|_, _| ()).await.ok()?;
        self.reported = Some(rehearsed);
        Some(())
    }

    fn is_due(&self, basis: &Basis, tested: &Tested) -> bool {
        let Some(own) = self
            .own
            .as_ref()
            .filter(|own| own.config.ptr_eq(&tested.config))
        else {
            return true;
        };

        let now = Clock.mono();
        let has_changed = own.basis != *basis || own.stages != tested.stages;
        if !tested.requests.is_empty() {
            now >= own.rests_until || has_changed
        } else if has_changed {
            now >= own.rests_until.min(own.ended + AGE_MAX)
        } else {
            now >= own.rests_until.max(own.ended + AGE_MAX)
        }
    }

    async fn rehearse(&mut self, weak: &WeakHandle, basis: Basis, tested: &Tested) -> Option<()> {
        let query = |daemon: &Daemon, running: &super::Running| {
            (
                Arc::clone(daemon.setup()),
                rehearsal_state(daemon, running.now),
                daemon.situation().busy_workflows(),
            )
        };

        let (setup, state, busy) = weak.upgrade()?.query(query).await.ok()?;
        if !is_tested(&setup, tested) {
            return Some(());
        }

        let began = Clock.mono();
        let stages = Arc::clone(&tested.stages);
        let work = move || {
            rehearse(
                &setup,
                Some(Evidence {
                    state: &state,
                    tests: &stages,
                    busy: &busy,
                }),
            )
        };

        // A missing result counts as unknown.
        let rehearsals = Arc::new(in_background(work).await.unwrap_or_default());
        let ended = Clock.mono();
        let config = tested.config.clone();
        let stages = Arc::clone(&tested.stages);
        self.own = Some(Own {
            rehearsals,
            config,
            stages,
            basis,
            ended,
            rests_until: ended + ended.since(began) * REST_FACTOR,
        });
        self.facts = None;
        Some(())
    }
}

fn is_tested(setup: &Setup, tested: &Tested) -> bool {
    tested.config.as_ptr() == Arc::as_ptr(setup.file_config())
}

/// `None` if the work fails. Unlike a blocking task, the thread does not delay the end of the
/// process.
async fn in_background<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (sender, result) = oneshot::channel();
    let thread = std::thread::Builder::new()
        .name("rehearsal".to_owned())
        .spawn(move || {
            let _ = sender.send(work());
        });
    thread.ok()?;
    result.await.ok()
}

/// Logs the results that have changed, equal ones together. Results are unknown during every move,
/// which is no news.
fn log_changes(before: Option<&Rehearsals>, after: &Rehearsals) {
    let mut alike: BTreeMap<&Rehearsal, BTreeSet<&str>> = BTreeMap::new();
    for (workflow, all) in after {
        let earlier = before
            .and_then(|it| Rehearsal::worst(it.get(workflow)?))
            .map(Rehearsal::label);
        if let Some(worst) = Rehearsal::worst(all)
            .filter(|it| it.result != Survival::Unknown && earlier != Some(it.label()))
        {
            alike.entry(worst).or_default().insert(workflow);
        }
    }

    for (rehearsal, workflows) in alike {
        let workflows = listed(&Vec::from_iter(workflows));
        let result = rehearsal.label();
        if rehearsal.is_broken() {
            warn!(event = "workflow.rehearsed", %workflows, result, "{workflows}, {rehearsal}");
        } else {
            info!(event = "workflow.rehearsed", %workflows, result, "{workflows}, {rehearsal}");
        }
    }
}

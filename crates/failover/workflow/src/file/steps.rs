//! `steps` of a `dial` stage: clients move in parts, and a `wait` stage checks the result after
//! each part.
//!
//! ```text
//!  steps: {percent: [5, 50], wait: …}
//!
//!  dial.5 ─► dial.5.wait ─► dial.50 ─► dial.50.wait ─► dial
//! ```
//!
//! Clients leave a lost region at once: the steps are skipped unless the source region still
//! serves, and their waits end if it is lost later (`decide::traffic::dial_stage`). If a step
//! fails, the clients move back, unless the file sets `on_failure`.

use pointsman_base::Health;
use pointsman_config::read::{Placed, read};
use pointsman_config::yaml::Node;

use super::Parser;
use super::policy::Limits;
use super::stage::{Draft, StageContext};
use crate::agents::reader::Reader;
use crate::agents::{Agent, dial};
use crate::{OnFailure, Op, Shares, Spec, StagePolicy};

const STEPS_MAX: usize = 20;

/// The states in which the source region still serves clients.
const SERVING: [Health; 2] = [Health::Healthy, Health::Degraded];

/// The steps of a dial, as far as they could be read.
pub(super) struct Steps {
    percent: Vec<Placed<u32>>,
    wait: Spec,
    /// The value of `wait` as it is written in the file.
    wait_node: Node,
}

impl Reader<'_> {
    /// Reads the `steps` of the dial that `spec` describes.
    pub(super) fn steps(&mut self, node: &Node, spec: Option<&Spec>) -> Option<Steps> {
        let steps: dial::Steps = read(node, self.diagnostics)?;
        if let Some(Spec::Dial {
            shares: Shares::Percent(_),
            ..
        }) = spec
        {
            self.diagnostics
                .error(&node.place, "`steps` lead to one region")
                .help("leave out `shares`; `region` selects a region other than the target");
        }

        let percent = &steps.percent;
        if !are_valid_steps(percent) {
            self.diagnostics
                .error(&percent.place, "these steps are not valid")
                .help(format!(
                    "1 to 99 percent, each more than the one before, as in `[5, 25]`; at most \
                     {STEPS_MAX}. The last step, to 100, is added automatically"
                ));
        }

        let mut wait = self.spec(Agent::Wait, Some(&steps.wait), &steps.wait.place)?;
        if let Spec::Fixed(Op::Wait(wait)) = &mut wait {
            wait.step = true;
        }

        Some(Steps {
            percent: steps.percent.value,
            wait,
            wait_node: steps.wait,
        })
    }
}

fn are_valid_steps(steps: &[Placed<u32>]) -> bool {
    (1..=STEPS_MAX).contains(&steps.len())
        && steps.iter().all(|step| (1..=99).contains(&step.value))
        && steps.windows(2).all(|pair| pair[0].value < pair[1].value)
}

impl Parser<'_> {
    /// Generates the stages of the steps that precede a dial, and makes the dial depend on the last
    /// of them.
    pub(super) fn expand_steps(
        &mut self,
        dial: &mut Draft,
        steps: Steps,
        dial_limits: Limits<'_>,
        context: StageContext<'_>,
    ) -> Vec<Draft> {
        let Some(Spec::Dial {
            services,
            shares: Shares::All(side),
        }) = &dial.spec
        else {
            return Vec::new();
        };

        let health = health_for_steps(&dial.when.only.health);
        if health.is_empty() {
            return Vec::new();
        }

        let on_failure = dial_limits
            .on_failure
            .or(context.defaults.on_failure)
            .unwrap_or(OnFailure::Rollback);
        let dial_policy = StagePolicy {
            on_failure,
            ..dial.policy
        };
        let wait_limits = Limits {
            on_failure: Some(on_failure),
            ..Limits::default()
        };
        let wait_policy = self.stage_policy(wait_limits, Agent::Wait, Some(&steps.wait), context);

        let mut drafts = Vec::new();
        for percent in &steps.percent {
            let name = |suffix: &str| Placed {
                value: format!("{}.{}{suffix}", dial.name.value, percent.value),
                place: percent.place.clone(),
            };

            let partial_dial = Spec::Dial {
                services: services.clone(),
                // The lints still plan an invalid step, and need the share that remains.
                shares: Shares::Part(*side, percent.value.min(100)),
            };
            drafts.push(Draft::generated(dial, name(""), dial_policy, partial_dial));

            let mut wait = Draft::generated(dial, name(".wait"), wait_policy, steps.wait.clone());
            wait.written.specs.push(steps.wait_node.clone());
            drafts.push(wait);
        }

        for draft in &mut drafts {
            draft.wave = dial.wave;
            draft.when.only.health.clone_from(&health);
        }

        // The first step takes over the dial's dependencies. Without any, the dial then waits for
        // the preceding stage, which is the last step.
        if let Some(first) = drafts.first_mut() {
            first.needs = dial.needs.take();
            first.written.has_needs = dial.written.has_needs;
        }

        drafts
    }
}

/// The states of the source region in which the steps run: those in which the dial runs and the
/// region still serves. The result is empty if the dial runs only after the region is lost.
fn health_for_steps(dial_health: &[Health]) -> Vec<Health> {
    if dial_health.is_empty() {
        return SERVING.to_vec();
    }

    dial_health
        .iter()
        .copied()
        .filter(|health| SERVING.contains(health))
        .collect()
}

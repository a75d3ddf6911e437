//! `steps` of a `dial` stage: clients move in parts, and a `wait` stage checks the result after
//! each part.
//!
//! ```text
//!  steps: {percent: [5, 50], wait: …}    ──►    dial.5 ─► dial.5.wait ─► dial.50 ─► dial.50.wait ─► dial
//! ```
//!
//! Clients leave a lost region at once: the steps are skipped unless the source region still
//! serves, and their waits end if it is lost later (`decide::dials`). If a step fails, the clients
//! move back, unless the file sets `on_failure`.

use pointsman_base::Health;
use pointsman_config::read::{Placed, read};
use pointsman_config::yaml::Node;

use super::Limits;
use super::shape;
use super::{Draft, Form, Parser, Written};
use crate::agents::reader::Reader;
use crate::agents::{Agent, dial};
use crate::{OnFailure, Op, Shares, Spec, StagePolicy};

const STEPS_MAX: usize = 20;

/// The steps of a dial, as far as they could be read.
pub(super) struct Steps {
    percent: Vec<Placed<u32>>,
    wait: Spec,
    node: Node,
}

impl Reader<'_> {
    /// Reads the steps of a dial. `spec`: what the stage does.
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
        let grows = percent.windows(2).all(|pair| pair[0].value < pair[1].value);
        let fits = percent
            .iter()
            .all(|percent| (1..=99).contains(&percent.value));
        if !grows || !fits || percent.is_empty() || percent.len() > STEPS_MAX {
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
            node: steps.wait,
        })
    }
}

impl Parser<'_> {
    /// Generates the stages of the steps that precede a dial, and makes the dial depend on the last
    /// of them.
    pub(super) fn before(
        &mut self,
        dial: &mut Draft,
        steps: Steps,
        limits: &Limits,
        defaults: &shape::Defaults,
        form: Form,
    ) -> Vec<Draft> {
        let Some(Spec::Dial {
            services,
            shares: Shares::All(side),
        }) = dial.spec.clone()
        else {
            return Vec::new();
        };

        let serves = [Health::Healthy, Health::Degraded];
        let mut when = dial.when.clone();
        if when.only.health.is_empty() {
            when.only.health = serves.to_vec();
        } else {
            when.only.health.retain(|health| serves.contains(health));
        }

        if when.only.health.is_empty() {
            return Vec::new();
        }

        let on_failure = limits
            .on_failure
            .or(defaults.on_failure)
            .unwrap_or(OnFailure::Rollback);
        let limits = Limits {
            timeout: None,
            attempt_timeout: None,
            retry: None,
            on_failure: Some(on_failure),
        };
        let waits = self.policy(
            &limits,
            defaults,
            form,
            Agent::Wait,
            Some(&steps.wait),
            false,
        );
        let mut drafts = Vec::new();
        for percent in steps.percent {
            let name = |end: &str| Placed {
                value: format!("{}.{}{end}", dial.name.value, percent.value),
                place: percent.place.clone(),
            };
            let draft = |name, policy, spec, nodes| Draft {
                name,
                needs: None,
                wave: dial.wave,
                description: None,
                policy,
                written: Written {
                    limits: false,
                    attempt_timeout: false,
                    needs: false,
                },
                spec: Some(spec),
                nodes,
                runs_on: None,
                when: when.clone(),
                failed: dial.failed.clone(),
                rollback: None,
                verifies: false,
            };

            let part = Spec::Dial {
                services: services.clone(),
                shares: Shares::Part(side, percent.value),
            };
            drafts.push(draft(
                name(""),
                StagePolicy {
                    on_failure,
                    ..dial.policy
                },
                part,
                Vec::new(),
            ));
            drafts.push(draft(
                name(".wait"),
                waits,
                steps.wait.clone(),
                vec![steps.node.clone()],
            ));
        }

        if let Some(first) = drafts.first_mut() {
            first.needs = dial.needs.take();
            first.written.needs = dial.written.needs;
        }

        drafts
    }
}

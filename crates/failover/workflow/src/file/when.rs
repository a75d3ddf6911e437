//! Parses `when`, the condition under which a stage runs.

use pointsman_base::{Health, RegionId};
use pointsman_config::read::Placed;
use pointsman_config::yaml::{Node, Value};

use super::encode::scalar_text;
use super::parameters::Parameters;
use super::shape;
use super::stage::Section;
use crate::agents::reader::{Reader, did_you_mean};
use crate::{Condition, Only};

impl Reader<'_> {
    /// Parses everything except the names of stages, which can be resolved only after all stages
    /// are parsed.
    pub(super) fn condition(
        &mut self,
        when: &shape::When,
        parameters: &Parameters,
        section: Section,
    ) -> Condition {
        for health in &when.health {
            if health.value == Health::Unknown {
                self.diagnostics
                    .error(&health.place, "`unknown` cannot be used as a condition")
                    .help("`healthy`, `degraded`, `no_quorum` or `unreachable`");
            }
        }

        if section == Section::Main
            && let Some(ended) = when.ended.first()
        {
            self.diagnostics
                .error(
                    &ended.place,
                    "`ended` cannot be evaluated until all stages have ended",
                )
                .help("`ended` is for stages under `finally`; `failed` asks about a single stage");
        }

        Condition {
            from: self.regions(&when.from),
            to: self.regions(&when.to),
            parameter: when
                .parameters
                .as_ref()
                .and_then(|node| self.parameter_mismatch(node, parameters)),
            only: Only {
                health: when.health.iter().map(|health| health.value).collect(),
                failed: Vec::new(),
                ended: when.ended.iter().map(|end| end.value).collect(),
            },
        }
    }

    fn regions(&mut self, names: &[Placed<String>]) -> Vec<RegionId> {
        names.iter().filter_map(|name| self.region(name)).collect()
    }

    /// Describes the first parameter whose value differs from the required value.
    fn parameter_mismatch(&mut self, node: &Node, parameters: &Parameters) -> Option<String> {
        let Value::Map(requirements) = &node.value else {
            self.diagnostics.error(
                &node.place,
                "expected parameters and their values, as in `{scale: true}`",
            );
            return None;
        };

        // The loop continues after a mismatch, so that all unknown parameters are reported.
        let mut mismatch = None;
        for (key, required) in requirements {
            let name = &key.text;
            let Some(parameter) = parameters.get(name) else {
                self.diagnostics
                    .error(&key.place, format!("there is no parameter `{name}`"))
                    .maybe_help(did_you_mean(name, parameters.keys().map(String::as_str)));
                continue;
            };

            let required = scalar_text(&required.value);
            let actual = scalar_text(&parameter.value);
            if mismatch.is_none() && required != actual {
                mismatch = Some(format!(
                    "only if `{name}` is {required}, and it is {actual}"
                ));
            }
        }

        mismatch
    }
}

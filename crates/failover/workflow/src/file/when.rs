//! Parses `when`, the condition under which a stage runs.

use pointsman_base::{Health, SourceSpan, nearest};
use pointsman_config::yaml::{Node, Value};

use super::encode::text;
use super::parameters::Parameters;
use super::shape;
use crate::agents::reader::Reader;
use crate::{Condition, Only};

impl Reader<'_> {
    /// Parses everything except the names of stages, which can be resolved only after all stages
    /// are parsed.
    pub(super) fn condition(
        &mut self,
        when: &shape::When,
        parameters: &Parameters,
        last: bool,
    ) -> Condition {
        for health in when
            .health
            .iter()
            .filter(|health| health.value == Health::Unknown)
        {
            self.diagnostics
                .error(&health.place, "`unknown` cannot be used as a condition")
                .help("`healthy`, `degraded`, `no_quorum` or `unreachable`");
        }

        if !last && let Some(ended) = when.ended.first() {
            self.diagnostics
                .error(
                    &ended.place,
                    "`ended` cannot be evaluated until all stages have ended",
                )
                .help("`ended` is for stages under `finally`; `failed` asks about a single stage");
        }

        Condition {
            from: when
                .from
                .iter()
                .filter_map(|name| self.region(name))
                .collect(),
            to: when
                .to
                .iter()
                .filter_map(|name| self.region(name))
                .collect(),
            parameter: when
                .parameters
                .as_ref()
                .and_then(|node| self.differs(node, parameters)),
            only: Only {
                health: when.health.iter().map(|health| health.value).collect(),
                failed: Vec::new(),
                ended: when.ended.iter().map(|end| end.value).collect(),
            },
        }
    }

    /// Describes the first parameter whose value differs from the required value.
    fn differs(&mut self, node: &Node, parameters: &Parameters) -> Option<String> {
        let Value::Map(wanted) = &node.value else {
            self.diagnostics.error(
                &node.place,
                "expected parameters and their values, as in `{scale: true}`",
            );
            return None;
        };

        let mut differs = None;
        for (name, wanted) in wanted {
            let Some(value) = parameters.get(&name.text).map(|parameter| &parameter.value) else {
                self.unknown(
                    "parameter",
                    &name.text,
                    &name.place,
                    parameters.keys().map(String::as_str),
                );
                continue;
            };

            let wanted = text(&wanted.value);
            let value = text(value);
            if wanted != value {
                differs.get_or_insert(format!(
                    "only if `{}` is {wanted}, and it is {value}",
                    name.text
                ));
            }
        }

        differs
    }

    fn unknown<'n>(
        &mut self,
        kind: &str,
        name: &str,
        place: &SourceSpan,
        known: impl Iterator<Item = &'n str>,
    ) {
        let near = nearest(name, known).map(|near| format!("did you mean `{near}`?"));
        self.diagnostics
            .error(place, format!("there is no {kind} `{name}`"))
            .maybe_help(near);
    }
}

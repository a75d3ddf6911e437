//! Reads the keys of a stage that depend on its agent: `spec` and `runs_on`.

use pointsman_base::{SourceSpan, nearest};
use pointsman_config::read::Placed;
use pointsman_config::yaml::{Node, Value};

use crate::agents::reader::Reader;
use crate::agents::remote::named_agents;
use crate::agents::{Agent, Spec};

impl Reader<'_> {
    /// A missing `spec` counts as an empty one.
    pub(super) fn spec(
        &mut self,
        agent: Agent,
        spec: Option<&Node>,
        stage: &SourceSpan,
    ) -> Option<Spec> {
        let empty = Node {
            place: stage.clone(),
            value: Value::Map(Vec::new()),
        };
        let node = match spec {
            None
            | Some(Node {
                value: Value::Null, ..
            }) => &empty,
            Some(node) => node,
        };

        (agent.definition().bind)(self, node)
    }

    /// Validates the agent that `runs_on` names.
    pub(super) fn runs_on(&mut self, name: &Placed<String>, agent: Agent, is_rejoin: bool) {
        self.template(name);
        if agent.definition().remote.is_none() {
            let remote = Agent::names(|agent| agent.remote.is_some(), "and");
            self.diagnostics
                .error(&name.place, "this kind of stage always runs in the daemon")
                .help(format!("`runs_on` is for {remote}"));
        } else if name.value.ends_with('*') && !is_rejoin {
            self.diagnostics
                .error(
                    &name.place,
                    "only a `role: standby` stage for PostgreSQL or MySQL runs on several agents",
                )
                .help("name one agent, without `*`");
        } else if !name.value.contains("${")
            && named_agents(self.config, &name.value).next().is_none()
        {
            let near = nearest(&name.value, self.config.agents.keys().map(String::as_str));
            let help = near.map(|near| format!("did you mean `{near}`?"));
            self.diagnostics
                .error(
                    &name.place,
                    format!("`agents` in the configuration has no `{}`", name.value),
                )
                .maybe_help(help);
        }
    }
}

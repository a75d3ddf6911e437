//! Reads the keys of a stage that depend on its agent: `spec` and `runs_on`.

use pointsman_base::SourceSpan;
use pointsman_config::read::Placed;
use pointsman_config::yaml::{Node, Value};

use crate::agents::reader::{Reader, did_you_mean};
use crate::agents::remote::named_agents;
use crate::agents::{Agent, Spec};

impl Reader<'_> {
    /// Passes a stage's `spec` to its agent. A missing `spec` counts as an empty one, whose errors
    /// are reported at `stage`.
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
            Some(node) if node.value != Value::Null => node,
            _ => &empty,
        };

        (agent.definition().bind)(self, node)
    }

    /// Checks that a stage can run on the remote agents that `runs_on` names.
    pub(super) fn check_runs_on(
        &mut self,
        name: &Placed<String>,
        agent: Agent,
        spec: Option<&Spec>,
    ) {
        let config = self.config;
        if let Some(Spec::Database { cluster, .. } | Spec::Rejoin { cluster, .. }) = spec
            && config.clusters[*cluster].kind.is_cloud_service()
        {
            self.diagnostics
                .error(
                    &name.place,
                    "the stages of a cluster with `promote_with` run in the daemon",
                )
                .help("leave out `runs_on`");
        }

        self.check_template(name);
        if agent.definition().remote.is_none() {
            let remote = Agent::names(|agent| agent.remote.is_some(), "and");
            self.diagnostics
                .error(&name.place, "this kind of stage always runs in the daemon")
                .help(format!("`runs_on` is for {remote}"));
            return;
        }

        let acts_on_agents_host = match spec {
            Some(Spec::Rejoin { cluster, .. }) => {
                !config.clusters[*cluster].kind.rejoins_by_region()
            }
            _ => false,
        };
        if name.value.ends_with('*') && !acts_on_agents_host {
            self.diagnostics
                .error(
                    &name.place,
                    "only a `role: standby` stage for PostgreSQL or MySQL runs on several agents",
                )
                .help("name one agent, without `*`");
            return;
        }

        // A name with a placeholder is looked up when the stage is planned.
        let has_placeholder = name.value.contains("${");
        if !has_placeholder && named_agents(config, &name.value).next().is_none() {
            let help = did_you_mean(&name.value, config.agents.keys().map(String::as_str));
            self.diagnostics
                .error(
                    &name.place,
                    format!("`agents` in the configuration has no `{}`", name.value),
                )
                .maybe_help(help);
        }
    }
}

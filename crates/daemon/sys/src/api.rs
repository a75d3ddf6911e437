//! Checks the parts of `api:` that depend on other files.

use pointsman_base::{Diagnostics, no_such};
use pointsman_config::Api;
use pointsman_io::ClientCa;
use pointsman_workflow::Workflow;

/// Checks that the client CA can be read.
pub(super) fn check_client_ca(api: &Api, diagnostics: &mut Diagnostics) {
    if let Some((path, place)) = &api.client_ca
        && let Err(why) = ClientCa::read(path)
    {
        diagnostics.error(place, why);
    }
}

/// Checks that the workflows exist that roles name.
pub(super) fn check_roles(api: &Api, workflows: &[Workflow], diagnostics: &mut Diagnostics) {
    let known: Vec<_> = workflows
        .iter()
        .map(|workflow| workflow.name.as_str())
        .collect();
    for (name, place) in api
        .named_workflows
        .iter()
        .filter(|(name, _)| !known.contains(&name.as_str()))
    {
        diagnostics.error(place, no_such("workflow", name, &known));
    }
}

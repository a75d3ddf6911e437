//! The health check for Argo CD, in the version of Lua that Argo CD embeds.

use std::process::Command;

use serde_json::Value;

use crate::common::find;

#[test]
fn the_health_follows_the_conditions_of_the_present_spec() {
    let lua = find("lua5.1", "lua5.1", &[]);
    let patch: Value =
        serde_yaml::from_str(include_str!("../../../deploy/argocd-health.yaml")).unwrap();
    let script = patch["data"]["resource.customizations.health.pointsman.io_GlobalService"]
        .as_str()
        .unwrap();
    let status = |generation: u32, accepted: &str, ready: &str| {
        let conditions = [("Accepted", accepted), ("Ready", ready)].map(|(kind, reason)| {
            let status = if kind == reason { "True" } else { "False" };
            format!(
                "{{type='{kind}', status='{status}', reason='{reason}', \
                 observedGeneration={generation}}}"
            )
        });
        format!("{{conditions={{{}}}}}", conditions.join(","))
    };

    for (status, health) in [
        ("nil".to_owned(), "Progressing"),
        (status(1, "Accepted", "Ready"), "Progressing"),
        (status(2, "Accepted", "Ready"), "Healthy"),
        (status(2, "Accepted", "NoOwnEndpoints"), "Healthy"),
        (status(2, "Accepted", "NotServed"), "Progressing"),
        (status(2, "Invalid", "Ready"), "Degraded"),
        (status(2, "ClustersDisagree", "NotServed"), "Healthy"),
        (
            status(2, "ClustersDisagree", "NoReadyEndpoints"),
            "Progressing",
        ),
    ] {
        let object = format!("obj = {{metadata={{generation=2}}, status={status}}}");
        let program = format!("{object}; io.write((function() {script} end)().status)");
        let output = Command::new(&lua).args(["-e", &program]).output().unwrap();
        assert_eq!(output.stdout, health.as_bytes(), "{status}: {output:?}");
    }
}

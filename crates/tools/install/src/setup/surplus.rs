//! Finds the services that a new bundle no longer has. They would lose their files.

use std::fs;
use std::path::Path;

use pointsman_bundle::{HostPlan, ServerPart};

use super::etcd::ETCD_UNIT;
use super::host::Host;
use super::plan::InstallPlan;
use super::removal::{plan_agent_removal, plan_guard_removal};
use crate::error::{Result, refusal};
use crate::guard::unit_name;
use crate::systemd::DIRECTORY;

fn guard_units(host: &HostPlan) -> Vec<String> {
    let unit = |server: &ServerPart| Some(unit_name(&server.cluster, &server.guard.as_ref()?.name));
    host.servers.iter().filter_map(unit).collect()
}

/// `earlier`: this host in the bundle that was installed last.
pub(super) fn plan<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    earlier: Option<&'a HostPlan>,
) -> Result<()> {
    let own = host.plan();
    if own.etcd.is_none() && Path::new(DIRECTORY).join(ETCD_UNIT).exists() {
        return Err(refusal!(
            "this host has an etcd member, and the bundle does not. To take the member out \
                    of etcd, run `pointsman uninstall`, and then install the bundle"
        ));
    }

    let wanted = guard_units(own);
    let known = earlier.map(guard_units).unwrap_or_default();
    if let Some(unit) = installed_guards().find(|it| !wanted.contains(it) && !known.contains(it)) {
        return Err(refusal!(
            "the bundle does not have the guard {unit}. If it should, set `guards: true` in \
             hosts.yaml. If that guard only has another name, first remove it with `pointsman guard \
             CLUSTER REGION --uninstall --name NAME`"
        ));
    }

    for server in earlier.iter().flat_map(|it| &it.servers) {
        let guard = server.guard.as_ref();
        if guard.is_some_and(|it| !wanted.contains(&unit_name(&server.cluster, &it.name))) {
            plan_guard_removal(plan, host, server);
        }
        if own.servers.iter().all(|it| it.agent != server.agent) {
            plan_agent_removal(plan, server);
        }
    }
    Ok(())
}

fn installed_guards() -> impl Iterator<Item = String> {
    let entries = fs::read_dir(DIRECTORY).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.filter(|name| {
        let text = fs::read_to_string(Path::new(DIRECTORY).join(name)).unwrap_or_default();
        let is_guard = |line: &str| line.starts_with("ExecStart=") && line.contains(" guard ");
        name.starts_with("pointsman-guard") && text.lines().any(is_guard)
    })
}

//! Plans the removal of a host's services. Its files and its data stay.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_agent::{RegisteredGuard, registered_guards};
use pointsman_bundle::membership::can_leave;
use pointsman_bundle::{EtcdPart, HostPlan, ServerPart};
use pointsman_config::HostPort;

use super::etcd::{ETCD_DATA, ETCD_UNIT, SERVED};
use super::etcd_cluster::{self, as_administrator};
use super::etcd_program::ETCD_COPY;
use super::etcd_witness::ask_for_other_site;
use super::handback;
use super::host::{FILES, Host};
use super::network::is_open;
use super::plan::InstallPlan;
use super::record::{SAVED_BUNDLE, STATE};
use super::resume::RESUME_UNIT;
use super::services::agent_unit;
use super::site::{SITE_DROP_IN, SITE_UNIT, WRITTEN_UNIT};
use super::system::{is_running, remove_unit, within};
use super::waiting::WaitingSteps;
use crate::agent::{ServerRestarts, described_server};
use crate::disk;
use crate::error::{InstallError, Result, refusal};
use crate::guard::unit_name;
use crate::systemd::{DIRECTORY, systemctl};

const NO_FILES: &[PathBuf] = &[];
/// etcd refuses a removal for five seconds after a member has connected or a leader has changed.
const SETTLES_WITHIN: Duration = Duration::from_secs(15);

fn exists(unit: &str) -> bool {
    Path::new(DIRECTORY).join(unit).exists()
}

pub(super) fn plan(host: &Host) -> Result<InstallPlan<'_>> {
    let own = host.plan();
    let mut plan = InstallPlan::default();
    if exists(RESUME_UNIT) {
        plan.add(format!("remove {RESUME_UNIT}"), || {
            remove_unit(RESUME_UNIT, NO_FILES)?;
            Ok(WaitingSteps::clear()?)
        });
    }

    for server in &own.servers {
        plan_guard_removal(&mut plan, host, server);
        plan_agent_removal(&mut plan, server);
        handback::plan(&mut plan, host, server);
    }

    if let Some(site) = &own.site {
        consider_guards(&mut plan, host, site)?;
        let warning = consider_clients(&mut plan, host);
        plan.add(format!("stop and disable the site {site}{warning}"), || {
            Ok(remove_site()?)
        });
    }
    if let Some(member) = &own.etcd
        && exists(ETCD_UNIT)
    {
        plan_member(&mut plan, host, member)?;
    }

    plan.add("delete the saved bundle", || {
        host.update_record(|record| {
            record.bundle = None;
            record.parts.retain(|part, _| part == SERVED);
            record.is_admitted = false;
        })?;
        Ok(disk::remove_file(Path::new(SAVED_BUNDLE))?)
    });
    plan.note(kept(host));
    Ok(plan)
}

pub(super) fn plan_guard_removal<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    server: &'a ServerPart,
) {
    let mut guards = server.guard.iter();
    let Some(guard) = guards.find(|it| exists(&unit_name(&server.cluster, &it.name))) else {
        return;
    };

    let unit = unit_name(&server.cluster, &guard.name);
    plan.add(
        format!("remove the guard {unit}; the server keeps running"),
        || {
            let name = format!("--name={}", guard.name);
            host.run(&[
                "guard",
                &server.cluster,
                &server.region,
                "--uninstall",
                &name,
            ])?;
            Ok(())
        },
    );
}

pub(super) fn plan_agent_removal<'a>(plan: &mut InstallPlan<'a>, server: &'a ServerPart) {
    let Some(name) = server.agent.as_ref().filter(|it| exists(&agent_unit(it))) else {
        return;
    };

    plan.add(format!("remove the agent {name}"), || {
        let restarts = ServerRestarts::of_agent(name);
        remove_unit(&agent_unit(name), NO_FILES)?;
        Ok(remove_unit(&restarts.socket_unit(), &restarts.files())?)
    });
}

fn kept(host: &Host) -> String {
    let own = host.plan();
    let mut kept = vec![PathBuf::from(FILES), PathBuf::from(STATE)];

    // With `DynamicUser`, this name is only a link, and deleting it would leave the state.
    let site = Path::new("/var/lib/pointsman");
    if own.site.is_some() {
        kept.push(site.to_owned());
        kept.extend(site.canonicalize().ok().filter(|it| it != site));
    }
    kept.extend(own.etcd.iter().map(|_| PathBuf::from(ETCD_DATA)));

    let agents = Vec::from_iter(own.servers.iter().filter_map(|it| it.agent.as_ref()));
    let states = agents
        .iter()
        .map(|it| format!("/var/lib/pointsman-agent-{it}"));
    kept.extend(states.map(PathBuf::from).filter(|it| it.exists()));

    let kept = Vec::from_iter(kept.iter().map(|it| it.to_string_lossy())).join(" ");
    let mut text = format!("These directories stay, and have secrets: {kept}");
    for agent in agents {
        let described = described_server(Path::new(FILES), agent);
        if let Some(server) = described.filter(|it| it.work.exists()) {
            text += &format!(
                "\n{} stays too. It may have commits that a rejoin has saved.",
                server.work.display()
            );
        }
    }
    text
}

/// Returns a warning if this is the last name server. A script sees that too late, so the last but
/// one leaves a note.
fn consider_clients(plan: &mut InstallPlan<'_>, host: &Host) -> String {
    let Some(own) = host.config.listen.dns.first() else {
        return String::new();
    };

    let port = own.port();
    let serves = |other: &&HostPlan| {
        let mut addresses = other.addresses.iter().cloned();
        other.site.is_some()
            && !other.is_witness
            && addresses.any(|host| is_open(&HostPort { host, port }))
    };
    let zones = Vec::from_iter(host.config.zones.iter().map(|it| it.name.to_string())).join(", ");
    let advice = "point your CNAME records at your servers, and wait for their TTL";

    match Vec::from_iter(host.manifest().others.iter().filter(serves))[..] {
        [] => format!(
            "\nWARNING: no other name server answers, so clients lose every name in {zones}\n\
             First {advice}."
        ),
        [last] => {
            plan.note(format!(
                "{} is now the only name server of {zones}\nBefore you uninstall it, {advice}.",
                last.name
            ));
            String::new()
        }
        _ => String::new(),
    }
}

fn remove_site() -> Result<()> {
    systemctl(&["disable", "--now", SITE_UNIT])?;
    for name in [SITE_DROP_IN, SITE_UNIT] {
        let path = Path::new(DIRECTORY).join(name);
        if fs::read_to_string(&path).is_ok_and(|text| text.starts_with(WRITTEN_UNIT)) {
            disk::remove_file(&path)?;
        }
    }
    systemctl(&["daemon-reload"]).map(drop)
}

/// Refuses to stop a site on whose answers a writer depends right now.
fn consider_guards(plan: &mut InstallPlan<'_>, host: &Host, site: &String) -> Result<()> {
    let mut servers = host.manifest().hosts().flat_map(|it| &it.servers);
    let has_guards = servers.any(|it| it.guard.is_some());
    let Some(store) = &host.config.store.etcd else {
        return Ok(());
    };

    let guards = match host.runtime.block_on(registered_guards(store)) {
        Ok(guards) => guards,
        Err(_) if has_guards && host.record().is_admitted && is_running(SITE_UNIT) => {
            return Err(refusal!(
                "etcd has no quorum, so the guards keep their primary running only while {site} \
                 answers them. Repair etcd first. If no guard is left, run `systemctl stop \
                 pointsman`, and repeat this command"
            ));
        }
        Err(_) => Vec::new(),
    };

    // The guards of this host are removed first.
    let is_own = |guard: &RegisteredGuard| {
        host.plan().servers.iter().any(|server| {
            let has_name = server
                .guard
                .as_ref()
                .is_some_and(|it| it.name == guard.name);
            has_name && server.cluster == guard.cluster && server.region == guard.region
        })
    };
    let mut others = guards.iter().filter(|it| !is_own(it));
    if others.any(|guard| guard.setup.sites.contains(site)) {
        plan.note(format!(
            "Guards still ask {site}, and would stop their primary while etcd is down. Unless \
             you uninstall their hosts too, remove the site from pointsman.yaml and hosts.yaml, and \
             install new bundles on all other hosts."
        ));
    }
    Ok(())
}

/// Refuses to stop a member that the others need.
fn plan_member<'a>(plan: &mut InstallPlan<'a>, host: &'a Host, own: &'a EtcdPart) -> Result<()> {
    let store = as_administrator(host, own)?;
    let seen = etcd_cluster::see_from(host, &store, own);
    let listed = seen.listed.clone().unwrap_or_default();
    let member = seen.own_member(own).map(|it| it.id);

    let has_served = host.record().parts.contains_key(SERVED);
    let leaves = match (&seen.client, member) {
        (Some(_), None) => None,
        (Some(_), Some(_)) if listed.len() == 1 => {
            let guards = host.runtime.block_on(registered_guards(&store));
            if !guards.map_err(InstallError::Failed)?.is_empty() {
                return Err(refusal!(
                    "guards still use this last member of etcd: first run `pointsman \
                            uninstall` on the database hosts"
                ));
            }
            None
        }
        (Some(client), Some(id)) if can_leave(&listed) => Some((client.clone(), id)),
        (None, _) if !has_served || !is_running(ETCD_UNIT) => None,
        _ => {
            return Err(refusal!(
                "etcd needs this member for its quorum: first repair the other members, or \
                        replace those that are lost"
            ));
        }
    };

    if own.is_delegated && leaves.is_some() {
        plan.note(format!(
            "etcd lists this witness's member until you {}.",
            ask_for_other_site(host)
        ));
    }

    let description = match leaves {
        Some(_) => format!("take the member out of etcd, and remove {ETCD_UNIT}"),
        None => format!("remove {ETCD_UNIT}"),
    };
    plan.add(description, move || {
        if let Some((client, id)) = leaves {
            let remove = || host.runtime.block_on(client.remove_member(id));
            within(SETTLES_WITHIN, remove).map_err(InstallError::from)?;
        }
        Ok(remove_unit(ETCD_UNIT, &[ETCD_COPY])?)
    });
    Ok(())
}

//! Verifies this host after an installation, and finds what the other hosts still lack.

use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use pointsman_agent::registered_guards;
use pointsman_bundle::{HostPlan, ServerPart};
use pointsman_config::{HostPort, Reached};
use pointsman_io::{Failure, FailureClass, OtherPassword};
use pointsman_scaffold::{PASSWORD, REJOIN_PASSWORD};

use super::etcd::ETCD_UNIT;
use super::host::{FILES, Host};
use super::network::is_open;
use super::server::log_in;
use super::services::agent_unit;
use super::site::{LocalSite, SITE_UNIT};
use super::system::{has_failed, is_enabled, within};
use crate::error::Result;
use crate::systemd::property;

/// The time in which systemd starts a service again.
const RESTARTS_WITHIN: Duration = Duration::from_secs(6);

/// Fails if a service that was started does not run.
///
/// `waits`: a step waits for other hosts, and the etcd member may not be able to run before that.
pub(super) fn own_services(host: &Host, local: &dyn LocalSite, waits: bool) -> Result<()> {
    let plan = host.plan();
    let mut units = Vec::from_iter((plan.etcd.is_some() && !waits).then(|| ETCD_UNIT.to_owned()));
    units.extend(
        plan.servers
            .iter()
            .flat_map(|it| &it.agent)
            .map(|name| agent_unit(name)),
    );
    for unit in units.iter().filter(|unit| is_enabled(unit)) {
        within(RESTARTS_WITHIN, || {
            match property(unit, "ActiveState")?.as_str() {
                "active" => Ok(()),
                _ => Err(has_failed(unit)),
            }
        })?;
    }

    if plan.site.is_some() && local.status().is_none() {
        return Err(has_failed(SITE_UNIT));
    }
    Ok(())
}

/// One entry for each host, including this one, that this host cannot use yet.
pub(super) fn missing(host: &Host) -> Vec<String> {
    let manifest = host.manifest();
    let ports = Vec::from_iter(
        manifest
            .others
            .iter()
            .map(|other| needed_ports(host, other)),
    );
    let closed = std::thread::scope(|scope| {
        let tests = ports
            .iter()
            .flatten()
            .map(|(_, it)| (it, scope.spawn(|| is_open(it))));
        let tests = Vec::from_iter(tests).into_iter();
        Vec::from_iter(tests.filter_map(|(it, test)| (!test.join().unwrap_or(false)).then_some(it)))
    });

    let guards = match (&host.plan().site, &host.config.store.etcd) {
        (Some(_), Some(store)) => host.runtime.block_on(registered_guards(store)).ok(),
        _ => None,
    };
    let lacks_guard = |server: &ServerPart| {
        let Some((guard, registered)) = server.guard.as_ref().zip(guards.as_ref()) else {
            return false;
        };
        let mut registered = registered.iter();
        !registered.any(|it| {
            it.cluster == server.cluster && it.region == server.region && it.name == guard.name
        })
    };

    let own = std::iter::once(Vec::new());
    let mut missing = Vec::new();
    let mut refusals = Vec::new();
    for (other, ports) in manifest.hosts().zip(own.chain(ports.iter().cloned())) {
        let ports = ports.iter().filter(|(_, it)| closed.contains(&it));
        let mut lacks =
            Vec::from_iter(ports.map(|(what, it)| format!("{what} does not answer at {it}")));
        for failure in failed_logins(host, other) {
            if failure.class == FailureClass::Denied {
                refusals.push(format!("{}: {failure}", other.name));
            } else {
                lacks.push(format!(
                    "Pointsman cannot log in to the database ({failure})"
                ));
            }
        }

        if !lacks.is_empty() {
            missing.push(format!("{}: {}", other.name, lacks.join("; ")));
        } else if other != host.plan() && other.servers.iter().any(lacks_guard) {
            missing.push(format!(
                "{}: its guard registers once that host and all sites are installed",
                other.name
            ));
        }
    }

    let has_earlier_password = |name: &String| {
        let earlier = format!("{name}{}", OtherPassword::Previous.suffix());
        Path::new(FILES).join(earlier).exists()
    };
    if !refusals.is_empty() {
        let mut names = host.manifest().files.keys();
        let change = if names.any(has_earlier_password) {
            "\nDuring a change of the passwords, this is expected until those hosts have their bundles."
        } else {
            ""
        };
        missing.push(format!(
            "The database does not admit Pointsman from here:\n{}\nInstall the bundles of its \
             hosts. If an earlier installation has created Pointsman's users,\ngive them the \
             passwords in {PASSWORD}, {REJOIN_PASSWORD} and the other files that end in .password.\
             {change}",
            refusals.join("\n")
        ));
    }
    missing
}

/// The ports of another host to which this one connects, except those of databases.
fn needed_ports(host: &Host, other: &HostPlan) -> Vec<(&'static str, HostPort)> {
    let own = host.plan();
    let has_guard = own.servers.iter().any(|it| it.guard.is_some());
    let mut ports = Vec::new();

    if let Some(port) = other.api_port {
        let host = other.address().to_owned();
        ports.extend(has_guard.then_some(("the site", HostPort { host, port })));
    }
    if let Some(etcd) = &other.etcd {
        ports.extend((has_guard || own.site.is_some()).then(|| ("etcd", etcd.client.clone())));
        ports.extend(
            own.etcd
                .as_ref()
                .map(|_| ("its peer port", etcd.peer.clone())),
        );
    }

    let agents = other.servers.iter().flat_map(|it| &it.agent);
    for agent in agents.filter_map(|name| host.config.agents.get(name)) {
        if let Reached::Http { url, .. } = &agent.reached
            && own.site.is_some()
            && !own.is_witness
        {
            ports.extend(HostPort::of_url(url).map(|address| ("the agent", address)));
        }
    }
    ports
}

fn failed_logins(host: &Host, other: &HostPlan) -> Vec<Failure> {
    let own = host.plan();
    let is_used = |server: &&ServerPart| {
        own.site.is_some() || own.servers.iter().any(|it| it.cluster == server.cluster)
    };
    let servers = other.servers.iter().filter(is_used);
    let logins = servers.map(async |server| log_in(host, server).await.err());
    host.runtime
        .block_on(join_all(logins))
        .into_iter()
        .flatten()
        .collect()
}

//! `--create-standby`: fills a PostgreSQL server that has no data with a copy of the primary's.
//!
//! The copy is made beside the data directory, and then exchanged with it atomically. So after an
//! interruption the server has either its earlier directory or a complete copy. That earlier
//! directory is kept.

mod configuration;
mod copy;
mod facts;
mod local;
mod primary;
mod room;

use std::net::IpAddr;
use std::path::Path;
use std::rc::Rc;

use pointsman_bundle::ServerPart;
use pointsman_config::{ClusterKind, PostgresOptions};
use pointsman_guard::{StoredGuards, unregistering};
use pointsman_io::etcd::{Client, below};
use pointsman_scaffold::CONFIGURATION;
use pointsman_store_protocol::guards::of_region;

use self::copy::NewStandby;
use self::local::{EmptyServer, LocalState};
use self::primary::Primary;
use super::Terminal;
use super::host::Host;
use super::plan::InstallPlan;
use crate::error::{InstallError, Result, refusal};
use crate::guard::{store_of_guard, unit_name};
use crate::systemd::DIRECTORY;

/// The servers of this host that could be filled. Patroni creates its members itself.
fn servers(host: &Host) -> impl Iterator<Item = (&ServerPart, &PostgresOptions)> {
    host.plan().servers.iter().filter_map(|server| {
        match &host.cluster(&server.cluster).ok()?.1.kind {
            ClusterKind::Postgres(options) if options.patroni.is_none() => {
                Some((server, &**options))
            }
            _ => None,
        }
    })
}

/// The plan is empty if the host has a standby, and no server without data.
pub(super) fn plan<'a>(host: &'a Host, terminal: &'a dyn Terminal) -> Result<InstallPlan<'a>> {
    let mut plan = InstallPlan::default();
    let mut has_standby = false;
    let mut occupied = None;

    for (server, options) in servers(host) {
        match LocalState::find(host, server)? {
            LocalState::Standby => has_standby = true,
            LocalState::HasData(what) => occupied = Some((server, what)),
            LocalState::Empty(empty) => {
                plan_server(&mut plan, host, terminal, (server, options), *empty)?;
                has_standby = true;
            }
        }
    }

    match occupied {
        _ if has_standby => Ok(plan),
        Some((server, what)) => Err(refusal!(
            "--create-standby replaces only an empty cluster, and {} has {what}. If that server is \
             the primary, omit the option. Otherwise move its data aside, and start an empty cluster \
             on its port",
            server.address
        )),
        None => Err(refusal!(
            "--create-standby is for a PostgreSQL server without Patroni, and this host's bundle has \
             none. Omit the option"
        )),
    }
}

fn plan_server<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    terminal: &'a dyn Terminal,
    (server, options): (&'a ServerPart, &'a PostgresOptions),
    local: EmptyServer,
) -> Result<()> {
    let primary = Primary::find(host, server, options)?;
    let standby = Rc::new(NewStandby::examine(host, server, options, local, primary)?);

    configuration::plan(plan, &standby)?;
    copy::plan(plan, &standby, terminal);
    plan_removal_of_former_guard(plan, host, server);
    Ok(())
}

/// The guard of the host that this one replaces would keep the new guard from taking its name. A
/// promotion cannot rely on a guard without a record, so this is safe even if that host returns.
fn plan_removal_of_former_guard<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    server: &'a ServerPart,
) {
    let configuration = host.staged(CONFIGURATION);
    let store = store_of_guard(
        &host.config,
        &configuration,
        &server.cluster,
        &server.region,
    );
    let Some((guard, store)) = server.guard.as_ref().zip(store) else {
        return;
    };
    let unit = unit_name(&server.cluster, &guard.name);
    if Path::new(DIRECTORY).join(unit).exists() {
        return;
    }

    // At the first installation, etcd may not run yet.
    let region = of_region(&store.prefix, &server.cluster, &server.region);
    let is_registered = host.runtime.block_on(async {
        let found = Client::connect(&store).await?.all(below(&region)).await?;
        let stored = StoredGuards::read(&found.pairs, &region);
        Ok::<_, InstallError>(stored.guards.contains_key(&guard.name))
    });
    if !is_registered.unwrap_or(false) {
        return;
    }

    plan.add("delete the former host's guard from etcd", move || {
        let deleted = host.runtime.block_on(async {
            let client = Client::connect(&store).await?;
            client.transact(unregistering(&region, &guard.name)).await
        });
        deleted.map_err(InstallError::from)?;
        Ok(())
    });
}

/// Refuses an empty cluster that cannot be meant as the primary. It would get Pointsman's roles and
/// a guard, be fenced as a second primary, and never rejoin.
pub(super) fn refuse_empty_cluster(host: &Host) -> Result<()> {
    for (server, options) in servers(host).filter(|(it, _)| it.agent.is_some()) {
        let Ok(LocalState::Empty(local)) = LocalState::find(host, server) else {
            continue;
        };
        let Some(running) = &local.running else {
            continue;
        };

        let address = &server.address;
        if let Ok(primary) = Primary::find(host, server, options)
            && primary.facts.system != running.facts.system
        {
            return Err(refusal!(
                "{address} is an empty cluster, and {} is the primary. To make this server its \
                 standby, add --create-standby",
                primary.address
            ));
        }

        let is_loopback = address.host == "localhost"
            || address
                .host
                .parse()
                .is_ok_and(|it: IpAddr| it.is_loopback());
        if running.facts.listens_only_locally() && !is_loopback {
            return Err(refusal!(
                "{address} is an empty cluster that listens only on localhost. To make it a standby, \
                 add --create-standby. If it is the primary, set its `listen_addresses`"
            ));
        }
    }
    Ok(())
}

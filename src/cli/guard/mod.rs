//! `guard`: renews a database server's lease, and exits when the lease is lost, so that systemd
//! stops the server.

mod forget;
mod service;
mod unit_status;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pointsman_agent::{GuardSettings, GuardedServer, Supervisor as _};
use pointsman_base::{ClusterId, RegionId, show_span};
use pointsman_config::{ClusterKind, Config, DatabaseOptions, Endpoint, HostPort};
use pointsman_install::guard_files::WATCHDOG;
use pointsman_install::{
    GuardRequest, InstalledGuard, force_primary, install_guard, only_data_directory,
    store_of_guard, uninstall_guard,
};
use pointsman_io::{Clock, Net, TrustFiles};
use pointsman_log::error;
use pointsman_sys as sys;

use self::service::Service;
use super::args::{Common, GuardArguments};
use super::exit::{Done, Exit};
use super::install::ensure_no_second_site;
use super::text::{complain, print_message};

pub(super) fn run(common: &Common, mut arguments: GuardArguments) -> Done {
    if arguments.uninstall {
        let done = uninstall_guard(
            &arguments.cluster,
            &arguments.region,
            &arguments.name,
            &complain,
        )?;
        print_message(common.output, &done);
        return Ok(());
    }

    if arguments.force_primary {
        take_installed_options(&mut arguments)?;
    }

    // A database host is no site. A name in its unit would stop working when that site is retired.
    if common.site.is_none() {
        let sites = sys::ConfigFile::read(&common.config)?.sites();
        if let (None, Some(first)) = (&sites.own, sites.listed.first()) {
            sys::name_site(first.clone());
        }
    }

    let (config, _) = sys::load_config(&common.config)?;
    let GuardArguments {
        cluster,
        region,
        mut data,
        unit,
        name,
        lease: given_lease,
        stops_within,
        mut sites,
        ask_ca,
        log,
        ..
    } = arguments;
    let no = |why: String| Exit::No(why);
    let unknown = |kind: &str, name: &str| {
        no(format!(
            "{} has no {kind} `{name}`",
            common.config.display()
        ))
    };
    let cluster_id = config
        .clusters
        .id(&cluster)
        .ok_or_else(|| unknown("cluster", &cluster))?;
    let region_id = config
        .regions
        .id(&region)
        .ok_or_else(|| unknown("region", &region))?;
    let Some(store) = store_of_guard(&config, &common.config, &cluster, &region) else {
        return Err(no(
            "a guard keeps its lease in the shared store, but the configuration has no `store: \
             {etcd: …}`"
                .to_owned(),
        ));
    };

    let runtime = tokio::runtime::Runtime::new()
        .map_err(|why| Exit::Missing(format!("cannot start the async runtime: {why}")))?;
    if arguments.forget {
        let done = runtime
            .block_on(forget::run(&store, &common.config, &cluster, &region))
            .map_err(Exit::Missing)?;
        print_message(common.output, &done);
        return Ok(());
    }

    if arguments.install
        && data.is_none()
        && matches!(config.clusters[cluster_id].kind, ClusterKind::Postgres(_))
    {
        data = only_data_directory();
    }

    let server = server(&config, cluster_id, region_id, &name, data).map_err(no)?;
    if !sites.is_empty() && sites.len() != config.sites.len() {
        let why = format!(
            "`--ask` names {} sites, and there are {}: all have to confirm",
            sites.len(),
            config.sites.len()
        );
        if arguments.install {
            return Err(no(why));
        }

        // The configuration has changed before the unit. A guard that refused to start would keep
        // its server from starting, and only a running server gets a new guard.
        complain(&format!(
            "warning: {why}. Until this guard is installed again, it stops a primary while etcd is \
             down"
        ));
        sites.clear();
    }

    let lease =
        given_lease.unwrap_or_else(|| config.clusters[cluster_id].guard_lease(stops_within));

    // Otherwise a wrong file would be noticed only when etcd is lost.
    if let Some(ca) = &ask_ca {
        let net = Net::new();
        let files = TrustFiles::ca(Some(ca));
        let trust = runtime.block_on(async { net.trust(&files, Clock.deadline(lease)).await });
        trust.map_err(|why| Exit::Missing(format!("`--ask-ca`: {why}")))?;
    }

    let guard = GuardSettings {
        address: configured_address(&config, cluster_id, region_id, &name),
        store,
        cluster,
        region,
        name,
        server,
        lease,
        stops_within,
        sites,
        sites_ca: ask_ca,
        site_names: config.sites.clone(),
    };
    if let Some((reason, server)) = arguments.reason.zip(unit.clone()) {
        let forced = force_primary(&config, cluster_id, &guard, &server, reason, &complain);
        let done = runtime.block_on(forced)?;
        print_message(common.output, &done);
        return Ok(());
    }
    if arguments.install {
        ensure_no_second_site(common, &config)?;
        check_lease(&guard, WATCHDOG).map_err(no)?;
        let request = GuardRequest {
            config: common.config.clone(),
            site: common.site.clone(),
            lease: given_lease,
            unit,
        };
        let done = runtime.block_on(install_guard(&guard, &request, &complain))?;
        print_message(common.output, &done);
        return Ok(());
    }

    let service = Service::find(unit).map_err(no)?;
    check_lease(&guard, service.watchdog()).map_err(no)?;
    sys::start_logging(log).map_err(Exit::Missing)?;
    let kept = runtime.block_on(guard.keep(Arc::new(service)));

    // The exit must not wait for a task that a hanging disk or resolver blocks.
    runtime.shutdown_background();
    kept.map_err(|why| {
        error!(event = "guard.stops", %why, "the server must stop: {why}");
        Exit::No(format!("the server must stop: {why}"))
    })
}

/// Replaces the options that describe the server and the sites with those of the installed guard.
fn take_installed_options(arguments: &mut GuardArguments) -> Done {
    let installed = InstalledGuard::find(&arguments.cluster, &arguments.region, &arguments.name)?;
    arguments.sites = installed
        .sites
        .iter()
        .filter_map(|it| it.parse().ok())
        .collect();
    arguments.ask_ca = installed.sites_ca;
    arguments.data = installed.data;
    arguments.unit = Some(installed.unit);
    Ok(())
}

/// Refuses a lease that would end before a server that has just started could be stopped.
fn check_lease(guard: &GuardSettings, watchdog: Duration) -> Result<(), String> {
    let stop_time = guard.stops_within + watchdog;
    if guard.lease <= stop_time {
        return Err(format!(
            "the server may take {} to stop, with the watchdog's time: `--lease` must be longer \
             than that",
            show_span(stop_time)
        ));
    }

    Ok(())
}

/// The address of the only PostgreSQL server in a region, or of the one that a guard is named after.
fn configured_address(
    config: &Config,
    cluster: ClusterId,
    region: RegionId,
    name: &str,
) -> Option<HostPort> {
    let groups = config.clusters[cluster].groups.iter();
    let members = groups.flat_map(|group| &config.groups[*group].members);
    let addresses = Vec::from_iter(members.filter_map(|member| match &member.endpoint {
        Endpoint::Postgres(target) if member.region == region => Some(&target.address),
        _ => None,
    }));

    let is_only = addresses.len() == 1;
    let mut addresses = addresses.into_iter();
    addresses
        .find(|address| is_only || address.to_string() == name)
        .cloned()
}

/// The server that the arguments select.
fn server(
    config: &Config,
    id: ClusterId,
    region: RegionId,
    name: &str,
    data: Option<PathBuf>,
) -> Result<GuardedServer, String> {
    let cluster = &config.clusters[id];
    let called = config.clusters.name(id);
    let database = match cluster.kind.database() {
        Some(database) if !cluster.kind.is_spanning_patroni() => database,
        _ => {
            return Err(format!(
                "`{called}` chooses its primary itself, so that no promotion would wait for a guard"
            ));
        }
    };

    match (database, data) {
        (DatabaseOptions::Redis(_), _) => Err(format!(
            "`{called}` is Redis: guards run only with PostgreSQL, MySQL and MariaDB"
        )),
        (DatabaseOptions::Mysql(_), Some(_)) => {
            Err("MySQL and MariaDB are asked for their role: leave out `--data`".to_owned())
        }
        (DatabaseOptions::Mysql(own), None) => {
            let members = cluster
                .groups
                .iter()
                .flat_map(|group| &config.groups[*group].members);
            let servers = members.filter_map(|member| match &member.endpoint {
                Endpoint::Port(address) if member.region == region => Some(address),
                _ => None,
            });
            let servers: Vec<&HostPort> = servers.collect();
            let names: Vec<String> = servers.iter().map(ToString::to_string).collect();
            let region = config.regions.name(region);
            match names
                .iter()
                .position(|known| known == name || names.len() == 1)
            {
                Some(at) => Ok(GuardedServer::Mysql(servers[at].clone(), own.login.clone())),
                None if names.is_empty() => Err(format!("`{called}` has no server in {region}")),
                None => Err(format!(
                    "`{called}` has several servers in {region}: add `--name {}`",
                    names.join("` or `--name ")
                )),
            }
        }
        (DatabaseOptions::Postgres(_), Some(data)) if data.join("PG_VERSION").exists() => {
            Ok(GuardedServer::Postgres(data))
        }
        (DatabaseOptions::Postgres(_), Some(data)) => Err(format!(
            "{} is not a PostgreSQL data directory",
            data.display()
        )),
        (DatabaseOptions::Postgres(_), None) => {
            Err("add `--data` with the data directory of PostgreSQL".to_owned())
        }
    }
}

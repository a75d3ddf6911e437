//! Installs and removes a guard while its server runs.

use std::fs;
use std::path::{Path, PathBuf, absolute};
use std::time::Duration;
use std::{env, io};

use pointsman_agent::{
    GuardSettings, GuardedServer, Patronictl, Registration, ServerProcess, ServerProgram,
};
use pointsman_base::show_span;
use pointsman_io::Clock;

use super::units::{GuardUnit, STOP_TIMEOUT};
use crate::cli::args::Common;
use crate::cli::systemd::{
    DIRECTORY, ensure_plain_unit, is_main_process, property, systemctl, unit_of, write_public,
};
use crate::cli::text::complain;

/// How long a guard may take to vouch for its server, in addition to the sites' lease.
const VOUCHES_WITHIN: Duration = Duration::from_secs(30);
const POLL_EVERY: Duration = Duration::from_millis(500);

/// The data directory, if this host runs exactly one PostgreSQL.
pub(super) fn only_data_directory() -> Option<PathBuf> {
    only(ServerProgram::Postgres.servers())?.directory()
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    match (items.next(), items.next()) {
        (Some(only), None) => Some(only),
        _ => None,
    }
}

/// Returns the message for the operator. After a failure, the units are as they were, except that a
/// guard of another unit stays removed.
///
/// `given_lease`: the value of `--lease`. Without it, the unit follows the configuration.
pub(super) async fn install(
    common: &Common,
    guard: &GuardSettings,
    given_lease: Option<Duration>,
    server: Option<String>,
) -> Result<String, String> {
    let own = GuardUnit::new(&guard.cluster, &guard.name);
    let (server, user) = find_server(&guard.server, server)?;
    check(guard, &own, &server).await?;
    let command = command(common, guard, given_lease, &server)
        .map_err(|why| format!("cannot find a path: {why}"))?;
    let mut files = vec![
        (own.path(), own.service(&server, &user, &command)),
        (
            Path::new(DIRECTORY)
                .join(format!("{server}.d"))
                .join(own.drop_in_name()),
            own.drop_in(&guard.cluster, &guard.region),
        ),
    ];
    files.extend(
        own.starter_paths()
            .into_iter()
            .zip(own.starter_units(&server)),
    );

    // That guard is not restored after a failure, because its start would start the former server.
    let is_moved = own.has_other("unit", &server);
    if is_moved {
        complain(&format!("removing {} from its former server\n", own.name()));
        remove_from_former_server(guard, &own).await?;
    }

    let earlier: Vec<_> = installed_files(&own)
        .filter_map(|it| Some((it.clone(), fs::read_to_string(it).ok()?)))
        .collect();
    complain(&format!("starting {} beside {server}\n", own.name()));
    if let Err(why) = async {
        start(&own, &files)?;
        until_vouching(guard, &own).await
    }
    .await
    {
        let undone = if earlier.is_empty() {
            withdraw(&own).and_then(|()| remove(&own))
        } else {
            start(&own, &earlier)
        };
        let undone = match undone {
            Err(why) => format!("could not be undone: {why}"),
            Ok(()) if is_moved => format!("was undone, and {server} has no guard"),
            Ok(()) => "was undone".to_owned(),
        };
        return Err(format!("{why}\nThe installation {undone}."));
    }

    if guard.sites.is_empty() {
        complain("warning: without `--ask`, the guard stops a primary whenever etcd is down\n");
    }

    if let Some(patroni) = Patronictl::of_command(&property(&server, "ExecStart")?)
        && let Err(why) = patroni.is_standby_cluster().await
    {
        complain(&format!(
            "warning: the guard cannot read Patroni's configuration, so this region will not \
             rejoin without an operator: {why}\n"
        ));
    }

    Ok(format!("{} guards {server}", own.name()))
}

pub(super) fn uninstall(cluster: &str, region: &str, name: &str) -> Result<String, String> {
    let own = GuardUnit::new(cluster, name);
    if installed_files(&own).next().is_none() {
        return Err(format!(
            "{} is not installed: `systemctl list-unit-files 'pointsman-guard*'` lists the guards",
            own.name()
        ));
    }

    complain(&format!(
        "stopping {}, which waits until etcd has deleted its record\n",
        own.name()
    ));
    remove(&own)?;
    match fs::remove_file(own.marker()) {
        Err(_) => Err(format!(
            "{} is removed, but promotions may still rely on it: turn automation off until you \
             have run `pointsman guard {cluster} {region} --forget`",
            own.name()
        )),
        Ok(()) => Ok(format!(
            "{} is removed; a failover from an unreachable {region} needs an approval",
            own.name()
        )),
    }
}

/// The unit and the user of the running server.
fn find_server(server: &GuardedServer, named: Option<String>) -> Result<(String, String), String> {
    let named = named.map(|unit| property(&unit, "Id")).transpose()?;

    let mut running = match server {
        GuardedServer::Postgres(data) => Vec::from_iter(ServerProcess::of_postgres(data)?),
        GuardedServer::Mysql(..) => ServerProgram::Mysql.servers().collect(),
    };
    if running.is_empty() {
        return Err(
            "the server is not running on this host: start it with `systemctl start`".to_owned(),
        );
    }

    // A server that was started by hand may be in the unit of a login or of cron.
    running.retain(|process| match unit_of(process) {
        Some(unit) if named.is_none() => is_main_process(&unit, process),
        unit => unit.is_some() && unit == named,
    });
    let found = only(running.iter()).and_then(|process| unit_of(process).zip(process.user()));
    found.ok_or_else(|| match named {
        Some(unit) => {
            format!("the server does not run in {unit}: stop it, and run `systemctl start {unit}`")
        }
        None => {
            "cannot tell which unit runs the server: start the server with `systemctl start`, or \
             add `--unit`"
                .to_owned()
        }
    })
}

/// Finds errors that would otherwise show only in an outage.
async fn check(guard: &GuardSettings, own: &GuardUnit, server: &str) -> Result<(), String> {
    ensure_plain_unit(server)?;
    if guard.stops_within < STOP_TIMEOUT * 2 {
        return Err(format!(
            "systemd needs a `--stops-within` of {} at least",
            show_span(STOP_TIMEOUT * 2)
        ));
    }

    for unit in property(server, "BindsTo")?.split_whitespace() {
        if property(unit, "ExecStart")?.contains(" guard ") {
            return Err(format!(
                "{server} is bound to the guard {unit}. Remove that guard first, which does not \
                 stop the server:\n  \
                 1. At a site, run `pointsman automation off --expires 1h --reason 'new \
                 guards'`.\n  \
                 2. Delete `BindsTo`, `After`, `KillSignal` and `TimeoutStopSec` from the drop-in \
                 that `systemctl cat {server}` shows.\n  \
                 3. Run `systemctl daemon-reload && systemctl disable --now {unit}`, and repeat \
                 this command.\n  \
                 4. Turn automation on again."
            ));
        }
    }

    let registration = guard
        .registration()
        .await
        .map_err(|why| format!("cannot reach etcd: {why}"))?;
    let is_taken = matches!(
        registration,
        Registration::Vouches | Registration::StoodDown(_)
    );
    if is_taken && !own.path().exists() {
        return Err(format!(
            "{region} already has a guard named `{name}`. Check the region, and give each of its \
             servers a `--name`. If that guard is gone, first run:\n  \
             pointsman guard {cluster} {region} --name {name} --forget",
            cluster = guard.cluster,
            region = guard.region,
            name = guard.name
        ));
    }

    match guard
        .sites_are_alone()
        .await
        .into_iter()
        .find_map(Result::err)
    {
        Some(why) => Err(format!(
            "`--ask` {why}; this host must reach the site's `listen.http` or `listen.api`"
        )),
        None => Ok(()),
    }
}

fn command(
    common: &Common,
    guard: &GuardSettings,
    given_lease: Option<Duration>,
    server: &str,
) -> io::Result<Vec<String>> {
    let path = |option: &str, path: &Path| {
        absolute(path).map(|path| format!("--{option}={}", path.display()))
    };
    let mut words = vec![
        env::current_exe()?.display().to_string(),
        "guard".to_owned(),
        guard.cluster.clone(),
        guard.region.clone(),
        format!("--unit={server}"),
        format!("--name={}", guard.name),
        format!("--stops-within={}ms", guard.stops_within.as_millis()),
        path("config", &common.config)?,
    ];
    words.extend(given_lease.map(|lease| format!("--lease={}s", lease.as_secs())));
    if let GuardedServer::Postgres(data) = &guard.server {
        words.push(path("data", data)?);
    }

    words.extend(common.site.iter().map(|site| format!("--site={site}")));
    words.extend(guard.sites.iter().map(|site| format!("--ask={site}")));
    words.extend(
        guard
            .sites_ca
            .as_deref()
            .map(|ca| path("ask-ca", ca))
            .transpose()?,
    );
    Ok(words)
}

fn start(own: &GuardUnit, files: &[(PathBuf, String)]) -> Result<(), String> {
    withdraw(own)?;
    remove(own)?;
    for (path, text) in [(own.marker(), String::new())].iter().chain(files) {
        write_public(path, text)?;
    }
    systemctl(&["daemon-reload"])?;
    systemctl(&["enable", "--now", "--no-block", &own.name()]).map(drop)
}

async fn until_vouching(guard: &GuardSettings, own: &GuardUnit) -> Result<(), String> {
    let until = Clock.deadline(guard.store.lease + VOUCHES_WITHIN);
    let unit = own.name();
    let mut doubt = None;
    while until.sleep(POLL_EVERY).await.is_ok() {
        if property(&unit, "NRestarts")? != "0" {
            return Err(format!(
                "the guard has failed, and `journalctl -u {unit}` says why. The server's user must \
                 be able to read the configuration and its credentials."
            ));
        }

        let is_active = property(&unit, "ActiveState")? == "active";
        match guard.registration().await {
            Ok(Registration::Vouches) if is_active => return Ok(()),
            Ok(Registration::StoodDown(why)) if is_active => {
                complain(&format!(
                    "warning: the guard has stood down, because {why}\n"
                ));
                return Ok(());
            }
            // On a busy host, the guard may reach etcd before its first login has succeeded.
            Ok(Registration::Unverified(why)) if is_active => doubt = Some(why),
            _ => {}
        }
    }

    Err(match doubt {
        Some(why) => format!("the server is not guarded: {why}"),
        None => {
            format!(
                "the guard has not registered in time, and shows: {}",
                property(&unit, "StatusText")?
            )
        }
    })
}

/// Stops an installed guard, and starts it again if etcd may still have its record.
fn withdraw(own: &GuardUnit) -> Result<(), String> {
    if own.path().exists() {
        systemctl(&["stop", &own.name()])?;
        if !own.marker().exists() {
            systemctl(&["start", "--no-block", &own.name()])?;
            return Err(format!(
                "{} stays installed, because it could not delete its record in etcd",
                own.name()
            ));
        }
    }
    Ok(())
}

/// Removes a guard whose server has been replaced by one in another unit. The guard's end can kill
/// only the former server.
async fn remove_from_former_server(guard: &GuardSettings, own: &GuardUnit) -> Result<(), String> {
    systemctl(&["stop", &own.name()])?;

    // A guard whose data directory has been deleted no longer starts, and so cannot withdraw.
    if !own.marker().exists() {
        guard.delete_record().await.map_err(|why| {
            format!(
                "{} is stopped, but promotions may still rely on it, because its record in etcd \
                 could not be deleted: {why}. Repeat this command",
                own.name()
            )
        })?;
    }

    let drop_ins = installed_files(own).filter(|it| it.ends_with(own.drop_in_name()));
    let directories = Vec::from_iter(drop_ins.map(|it| it.with_file_name("")));
    remove(own)?;

    // A directory that also has drop-ins of the operator stays.
    for directory in directories {
        let _ = fs::remove_dir(directory);
    }
    Ok(())
}

fn remove(own: &GuardUnit) -> Result<(), String> {
    if own.path().exists() {
        // First, because the units must work until the guard has withdrawn.
        systemctl(&["stop", &own.name()])?;
        systemctl(&["disable", "--no-reload", &own.name()])?;
    }

    let [starter, _] = own.starter_paths();
    if starter.exists() {
        systemctl(&["stop", &own.starter_name()])?;
    }

    let files: Vec<_> = installed_files(own).collect();
    for path in &files {
        fs::remove_file(path).map_err(|why| format!("cannot remove {}: {why}", path.display()))?;
    }

    if files.is_empty() {
        Ok(())
    } else {
        systemctl(&["daemon-reload"]).map(drop)
    }
}

/// The server's drop-in, and then the guard's units.
fn installed_files(own: &GuardUnit) -> impl Iterator<Item = PathBuf> {
    let directories = fs::read_dir(DIRECTORY).into_iter().flatten().flatten();
    directories
        .map(|it| it.path().join(own.drop_in_name()))
        .chain([own.path()])
        .chain(own.starter_paths())
        .filter(|it| it.exists())
}

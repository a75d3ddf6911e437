//! Installs and removes a guard while its server runs.

use std::fs;
use std::path::{Path, PathBuf, absolute};
use std::time::Duration;

use pointsman_agent::{
    GuardSettings, GuardedServer, Patronictl, Registration, ServerProcess, ServerProgram,
};
use pointsman_base::show_span;
use pointsman_io::Clock;

use super::units::{GuardUnit, STOP_TIMEOUT};
use crate::account::UserAccount;
use crate::disk::{self, write_public};
use crate::error::{FileOperation, InstallError, Result, failure, refusal};
use crate::programs::{self, own_program};
use crate::systemd::{DIRECTORY, ensure_plain_unit, is_main_process, property, systemctl, unit_of};

/// How long a guard may take to vouch for its server, in addition to the sites' lease.
const VOUCHES_WITHIN: Duration = Duration::from_secs(30);
const POLL_EVERY: Duration = Duration::from_millis(500);

/// The data directory, if this host runs exactly one PostgreSQL.
pub fn only_data_directory() -> Option<PathBuf> {
    only(ServerProgram::Postgres.servers())?.directory()
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    match (items.next(), items.next()) {
        (Some(only), None) => Some(only),
        _ => None,
    }
}

/// The options of `guard --install` that are not among the guard's settings.
#[derive(Debug)]
pub struct GuardRequest {
    /// The configuration file.
    pub config: PathBuf,
    /// The value of `--site`.
    pub site: Option<String>,
    /// The value of `--lease`. Without it, the unit follows the configuration.
    pub lease: Option<Duration>,
    /// The server's unit; by default the unit whose main process the server is.
    pub unit: Option<String>,
}

/// Returns the message for the operator. `tell` gets remarks on the way.
///
/// # Errors
/// The host does not suit a guard, or the guard does not register. The units are then as they were,
/// except that a guard of another unit stays removed.
pub async fn install_guard(
    guard: &GuardSettings,
    given: &GuardRequest,
    tell: &dyn Fn(&str),
) -> Result<String> {
    let own = GuardUnit::new(&guard.cluster, &guard.name);
    let data = match &guard.server {
        GuardedServer::Postgres(data) => Some(data.as_path()),
        GuardedServer::Mysql(..) => None,
    };
    let (server, user) = examine_guard(data, given.unit.as_deref())?;
    check(guard, &own).await?;
    let command = command(guard, given, &server)?;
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
        tell(&format!("removing {} from its former server\n", own.name()));
        remove_from_former_server(guard, &own).await?;
    }

    let earlier: Vec<_> = installed_files(&own)
        .filter_map(|it| Some((it.clone(), fs::read_to_string(it).ok()?)))
        .collect();
    tell(&format!("starting {} beside {server}\n", own.name()));
    if let Err(why) = async {
        start(&own, &files)?;
        until_vouching(guard, &own, tell).await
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
        return Err(why.followed_by(format_args!("The installation {undone}.")));
    }

    if guard.sites.is_empty() {
        tell("warning: without `--ask`, the guard stops a primary whenever etcd is down\n");
    }

    if let Some(patroni) = Patronictl::of_command(&property(&server, "ExecStart")?)
        && let Err(why) = patroni.is_standby_cluster().await
    {
        tell(&format!(
            "warning: the guard cannot read Patroni's configuration, so this region will not \
             rejoin without an operator: {why}\n"
        ));
    }

    Ok(format!("{} guards {server}", own.name()))
}

/// Returns the message for the operator. The server keeps running.
///
/// # Errors
/// The guard is not installed, or etcd may still have its record.
pub fn uninstall_guard(
    cluster: &str,
    region: &str,
    name: &str,
    tell: &dyn Fn(&str),
) -> Result<String> {
    let own = GuardUnit::new(cluster, name);
    if installed_files(&own).next().is_none() {
        return Err(refusal!(
            "{} is not installed: `systemctl list-unit-files 'pointsman-guard*'` lists the guards",
            own.name()
        ));
    }

    tell(&format!(
        "stopping {}, which waits until etcd has deleted its record\n",
        own.name()
    ));
    remove(&own)?;

    if !own.marker().exists() {
        return Err(failure!(
            "{} is removed, but promotions may still rely on it: turn automation off until you \
             have run `pointsman guard {cluster} {region} --forget`",
            own.name()
        ));
    }

    disk::remove_file(&own.marker())?;
    Ok(format!(
        "{} is removed; a failover from an unreachable {region} needs an approval",
        own.name()
    ))
}

/// Tests the conditions that depend only on this host, and changes nothing. Returns the unit and
/// the user of the running server. `data` is PostgreSQL's data directory, and `None` for MySQL.
pub(crate) fn examine_guard(data: Option<&Path>, unit: Option<&str>) -> Result<(String, String)> {
    let (server, process) = find_server(data, unit)?;
    ensure_plain_unit(&server)?;
    ensure_unbound(&server)?;

    let account = UserAccount::of_process(process.id());
    let account = account.ok_or_else(|| failure!("the server has just stopped"))?;
    ensure_system_bus(&account)?;
    Ok((server, account.uid().to_string()))
}

/// Root has a private socket to systemd, and every other user needs D-Bus.
fn ensure_system_bus(account: &UserAccount) -> Result<()> {
    let mut systemctl = programs::command_as(account, &programs::find("systemctl")?)?;
    systemctl.env_clear().args(["show", "--property=Version"]);

    let asked = programs::output_of(&mut systemctl, "");
    asked.map(drop).map_err(|why| {
        refusal!(
            "the guard needs D-Bus, because it asks systemd about the server as the user {}. \
             Install the package `dbus`, and run `systemctl start dbus`. That user's `systemctl` \
             says: {why}",
            account.user()
        )
    })
}

/// Refuses a server that still has the guard of an earlier release.
fn ensure_unbound(server: &str) -> Result<()> {
    for unit in property(server, "BindsTo")?.split_whitespace() {
        if property(unit, "ExecStart")?.contains(" guard ") {
            return Err(refusal!(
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

    Ok(())
}

/// The unit and the process of the running server.
fn find_server(data: Option<&Path>, named: Option<&str>) -> Result<(String, ServerProcess)> {
    let named = named.map(|unit| property(unit, "Id")).transpose()?;

    let mut running = match data {
        Some(data) => {
            Vec::from_iter(ServerProcess::of_postgres(data).map_err(InstallError::Refused)?)
        }
        None => ServerProgram::Mysql.servers().collect(),
    };
    if running.is_empty() {
        return Err(refusal!(
            "the server is not running on this host: start it with `systemctl start`"
        ));
    }

    // A server that was started by hand may be in the unit of a login or of cron.
    running.retain(|process| match unit_of(process) {
        Some(unit) if named.is_none() => is_main_process(&unit, process),
        unit => unit.is_some() && unit == named,
    });
    let found = only(running.iter()).and_then(|process| unit_of(process).zip(Some(*process)));
    found.ok_or_else(|| match named {
        Some(unit) => {
            refusal!("the server does not run in {unit}: stop it, and run `systemctl start {unit}`")
        }
        None => {
            refusal!(
                "cannot tell which unit runs the server: start the server with `systemctl start`, \
                 or add `--unit`"
            )
        }
    })
}

/// Finds errors that would otherwise show only in an outage.
async fn check(guard: &GuardSettings, own: &GuardUnit) -> Result<()> {
    if guard.stops_within < STOP_TIMEOUT * 2 {
        return Err(refusal!(
            "systemd needs a `--stops-within` of {} at least",
            show_span(STOP_TIMEOUT * 2)
        ));
    }

    let registration = guard
        .registration()
        .await
        .map_err(|why| failure!("cannot reach etcd: {why}"))?;
    let is_taken = matches!(
        registration,
        Registration::Vouches | Registration::StoodDown(_)
    );
    if is_taken && !own.path().exists() {
        return Err(refusal!(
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
        Some(why) => Err(refusal!(
            "`--ask` {why}; this host must reach the site's `listen.http` or `listen.api`"
        )),
        None => Ok(()),
    }
}

fn command(guard: &GuardSettings, given: &GuardRequest, server: &str) -> Result<Vec<String>> {
    let path = |option: &str, path: &Path| {
        let found = absolute(path).map_err(FileOperation::Read.failed_on(path));
        found.map(|path| format!("--{option}={}", path.display()))
    };
    let mut words = vec![
        own_program()?.display().to_string(),
        "guard".to_owned(),
        guard.cluster.clone(),
        guard.region.clone(),
        format!("--unit={server}"),
        format!("--name={}", guard.name),
        format!("--stops-within={}ms", guard.stops_within.as_millis()),
        path("config", &given.config)?,
    ];
    words.extend(
        given
            .lease
            .map(|lease| format!("--lease={}s", lease.as_secs())),
    );
    if let GuardedServer::Postgres(data) = &guard.server {
        words.push(path("data", data)?);
    }

    words.extend(given.site.iter().map(|site| format!("--site={site}")));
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

fn start(own: &GuardUnit, files: &[(PathBuf, String)]) -> Result<()> {
    withdraw(own)?;
    remove(own)?;
    for (path, text) in [(own.marker(), String::new())].iter().chain(files) {
        write_public(path, text)?;
    }
    systemctl(&["daemon-reload"])?;
    systemctl(&["enable", "--now", "--no-block", &own.name()]).map(drop)
}

async fn until_vouching(guard: &GuardSettings, own: &GuardUnit, tell: &dyn Fn(&str)) -> Result<()> {
    let until = Clock.deadline(guard.store.lease + VOUCHES_WITHIN);
    let unit = own.name();
    let mut doubt = None;
    while until.sleep(POLL_EVERY).await.is_ok() {
        if property(&unit, "NRestarts")? != "0" {
            return Err(failure!(
                "the guard has failed, and `journalctl -u {unit}` says why. The server's user must \
                 be able to read the configuration and its credentials."
            ));
        }

        let is_active = property(&unit, "ActiveState")? == "active";
        match guard.registration().await {
            Ok(Registration::Vouches) if is_active => return Ok(()),
            Ok(Registration::StoodDown(why)) if is_active => {
                tell(&format!(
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
        Some(why) => failure!("the server is not guarded: {why}"),
        None => {
            failure!(
                "the guard has not registered in time, and shows: {}",
                property(&unit, "StatusText")?
            )
        }
    })
}

/// Stops an installed guard, and starts it again if etcd may still have its record.
fn withdraw(own: &GuardUnit) -> Result<()> {
    if own.path().exists() {
        systemctl(&["stop", &own.name()])?;
        if !own.marker().exists() {
            systemctl(&["start", "--no-block", &own.name()])?;
            return Err(failure!(
                "{} stays installed, because it could not delete its record in etcd",
                own.name()
            ));
        }
    }
    Ok(())
}

/// Removes a guard whose server has been replaced by one in another unit. The guard's end can kill
/// only the former server.
async fn remove_from_former_server(guard: &GuardSettings, own: &GuardUnit) -> Result<()> {
    systemctl(&["stop", &own.name()])?;

    // A guard whose data directory has been deleted no longer starts, and so cannot withdraw.
    if !own.marker().exists() {
        guard.delete_record().await.map_err(|why| {
            failure!(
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
        let _ = disk::remove_empty_directory(&directory);
    }
    Ok(())
}

fn remove(own: &GuardUnit) -> Result<()> {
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
        disk::remove_file(path)?;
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

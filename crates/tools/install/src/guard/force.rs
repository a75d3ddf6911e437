//! `guard --force-primary`: makes this host's server the writer while etcd has no quorum.

use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_agent::{
    FORCED_STATUS, GuardSettings, GuardedServer, Patronictl, ServerProcess, last_writer_record,
};
use pointsman_base::ClusterId;
use pointsman_cluster::{Facts, NodeView};
use pointsman_config::Config;
use pointsman_io::{Clock, Net};
use pointsman_store_protocol::guards::{ForcedPrimary, WriterRecord};

use super::units::GuardUnit;
use crate::account::UserAccount;
use crate::disk::write_public;
use crate::error::{InstallError, Result, failure, refusal};
use crate::programs::{command_as, output_of};
use crate::systemd::{property, systemctl};

/// How long etcd must stay without an answer. An election takes less.
const QUORUM_SHOWS_WITHIN: Duration = Duration::from_secs(6);
/// How long the guard may take to start again.
const GUARD_STARTS_WITHIN: Duration = Duration::from_secs(30);
/// The longest wait for the next check of the sites.
const CHECK_WAIT_MAX: Duration = Duration::from_secs(10);
const POLL_EVERY: Duration = Duration::from_millis(250);
/// How long a standby may replay its log before it is promoted, in seconds.
const PROMOTION_SECONDS: &str = "3600";

/// The options of an installed guard that describe its server and the sites.
#[derive(Debug)]
pub struct InstalledGuard {
    /// The server's unit.
    pub unit: String,
    /// PostgreSQL's data directory.
    pub data: Option<PathBuf>,
    /// The URLs of the sites.
    pub sites: Vec<String>,
    /// The CA certificates for those URLs.
    pub sites_ca: Option<PathBuf>,
}

impl InstalledGuard {
    /// Reads the guard's unit.
    ///
    /// # Errors
    /// This host has no such guard.
    pub fn find(cluster: &str, region: &str, name: &str) -> Result<Self> {
        let own = GuardUnit::new(cluster, name);
        let Some(unit) = own.values_of("unit").pop() else {
            return Err(refusal!(
                "{} is not installed here. Run this command on the host of the database server, \
                 with the guard's `--name` if it has one: `systemctl list-unit-files \
                 'pointsman-guard*'` lists the guards",
                own.name()
            ));
        };
        if !own.has_word(region) {
            return Err(refusal!(
                "this host's server is not in {region}. Name its own region, or run the command on \
                 a host there"
            ));
        }

        Ok(Self {
            unit,
            data: own.values_of("data").pop().map(PathBuf::from),
            sites: own.values_of("ask"),
            sites_ca: own.values_of("ask-ca").pop().map(PathBuf::from),
        })
    }
}

/// Returns the message for the operator. `server` is the server's unit, and `tell` gets remarks on
/// the way.
///
/// # Errors
/// The sites could still move the primary, another primary runs, or the promotion has failed.
pub async fn force_primary(
    config: &Config,
    cluster: ClusterId,
    guard: &GuardSettings,
    server: &str,
    reason: String,
    tell: &dyn Fn(&str),
) -> Result<String> {
    let own = GuardUnit::new(&guard.cluster, &guard.name);
    let record = last_writer_record(&own.runtime_directory());

    tell("looking for a quorum of etcd, and for another primary\n");
    tokio::try_join!(
        ensure_no_quorum(guard),
        ensure_sites_have_no_quorum(guard),
        ensure_no_other_writer(config, cluster, guard, record.as_ref()),
    )?;
    tell(
        "warning: another primary may still be running where this host cannot reach it. Keep it \
         stopped: its commits from now on, and any that this server lacks, will be lost\n",
    );

    let order = ForcedPrimary {
        at: Clock.now().wall,
        reason,
        overrides: record,
    };
    give_to_guard(&own, &order).await?;

    // The guard's refusals may have used up the unit's start limit.
    let _ = systemctl(&["reset-failed", server]);
    systemctl(&["start", server])?;
    if config.clusters[cluster].is_synchronous()
        && let GuardedServer::Postgres(data) = &guard.server
    {
        commit_alone(data)?;
    }
    promote(&guard.server, server)?;

    // A site refuses the dial until it has checked the server again.
    let schedule = &config.clusters[cluster].schedule;
    tokio::time::sleep((schedule.interval + schedule.timeout).min(CHECK_WAIT_MAX)).await;

    let services = Vec::from_iter(config.services.ids());
    let service = match services[..] {
        [only] => config.services.name(only).to_string(),
        _ => "SERVICE".to_owned(),
    };

    Ok(format!(
        "This server is the primary of `{cluster}` now. Send the clients here, at every site that \
         is left:\n  pointsman dial {service} {region}=100 --reason 'forced primary'\n\
         The sites record the change as soon as etcd is back.",
        cluster = guard.cluster,
        region = guard.region
    ))
}

fn use_failover(who: &str) -> InstallError {
    refusal!(
        "{who}, so the sites can move the primary safely. `pointsman status` at a site prints the \
         command"
    )
}

async fn ensure_no_quorum(guard: &GuardSettings) -> Result<()> {
    let until = Clock.deadline(QUORUM_SHOWS_WITHIN);
    loop {
        if let Ok(Ok(_)) = until.bound(guard.registration()).await {
            return Err(use_failover("etcd has a quorum"));
        }
        if until.sleep(POLL_EVERY).await.is_err() {
            return Ok(());
        }
    }
}

/// A firewall may hide etcd from this host alone.
async fn ensure_sites_have_no_quorum(guard: &GuardSettings) -> Result<()> {
    // A site needs some seconds to notice that it has lost etcd.
    tokio::time::sleep(QUORUM_SHOWS_WITHIN).await;

    if guard.sites_are_alone().await.contains(&Ok(false)) {
        return Err(use_failover(
            "this host does not reach etcd, but a site does",
        ));
    }
    Ok(())
}

async fn ensure_no_other_writer(
    config: &Config,
    cluster: ClusterId,
    guard: &GuardSettings,
    record: Option<&WriterRecord>,
) -> Result<()> {
    let net = Net::new();
    let cluster = &config.clusters[cluster];
    let own_address = guard.own_address();

    for group in cluster.groups.iter().map(|id| &config.groups[*id]) {
        let timeout = cluster.schedule.timeout;
        let views = pointsman_probe::cluster::views(&net, cluster, group, timeout).await;

        for (member, view) in group.members.iter().zip(views) {
            let region: &str = config.regions.name(member.region);
            let address = member.endpoint.to_string();
            let may_be_own = own_address.as_ref().is_none_or(|it| address.contains(it));
            if region == guard.region && may_be_own {
                continue;
            }

            let is_recorded = record.is_some_and(|it| it.region == region);
            let finding = match view {
                NodeView::Answered(Facts::Database(facts)) if !facts.standby && !facts.fenced => {
                    "is a running primary"
                }
                // The servers may admit only the sites.
                NodeView::Denied(_) if is_recorded => "is running, and was the primary last",
                _ => continue,
            };
            return Err(refusal!(
                "{address} in {region} {finding}. Send the clients there, or stop that server and \
                 repeat this command"
            ));
        }
    }
    Ok(())
}

/// Restarts the guard with the order. The server is not affected by that.
async fn give_to_guard(own: &GuardUnit, order: &ForcedPrimary) -> Result<()> {
    let (drop_in, text) = own.order_drop_in();
    write_public(&own.order_file(), &serde_json::json!(order).to_string())?;
    write_public(&drop_in, &text)?;
    write_public(&own.marker(), "")?;
    systemctl(&["daemon-reload"])?;

    // A guard that is asked to stop waits until etcd has deleted its record.
    let unit = own.name();
    let _ = systemctl(&["kill", "--signal=KILL", &unit]);
    systemctl(&["start", "--no-block", &unit])?;

    let until = Clock.deadline(GUARD_STARTS_WITHIN);
    while until.sleep(POLL_EVERY).await.is_ok() {
        if property(&unit, "ActiveState")? == "active"
            && property(&unit, "StatusText")? == FORCED_STATUS
        {
            return Ok(());
        }
    }
    Err(failure!(
        "the guard has not taken the order, and `journalctl -u {unit}` says why. Repeat this \
         command once that is corrected"
    ))
}

/// Promotes the running server, unless it is a primary already.
fn promote(server: &GuardedServer, unit: &str) -> Result<()> {
    let is_under_patroni = Patronictl::of_command(&property(unit, "ExecStart")?).is_some();
    let last_step = match server {
        GuardedServer::Postgres(data) if !is_under_patroni => return promote_postgres(data),
        GuardedServer::Postgres(_) => {
            "If it is a standby cluster, run `patronictl edit-config --set standby_cluster=null`"
        }
        GuardedServer::Mysql(..) => {
            "If it is a replica, let it apply its relay log, and run `STOP REPLICA; RESET REPLICA \
             ALL;`. Then run `SET GLOBAL read_only = OFF;`"
        }
    };
    Err(refusal!(
        "the guard now allows this server to be the primary, but you must promote it yourself. \
         {last_step}. Then send the clients here with `pointsman dial`, at every site that is left"
    ))
}

fn promote_postgres(data: &Path) -> Result<()> {
    if !data.join("standby.signal").exists() {
        return Ok(());
    }

    let arguments = ["promote", "--wait", "--timeout", PROMOTION_SECONDS, "-D"];
    let (account, pg_ctl) = pg_ctl(data)?;
    let mut command = command_as(&account, &pg_ctl)?;
    let promoted = output_of(command.args(arguments).arg(data), "");
    promoted
        .map(drop)
        .map_err(|why| why.during("pg_ctl failed"))
}

/// Empties `synchronous_standby_names`, because no site can do that now. The sites have lost etcd,
/// so they will not rely on the standby again before they have raised the setting.
fn commit_alone(data: &Path) -> Result<()> {
    // The last line of a setting wins, and the next `ALTER SYSTEM` replaces all of them.
    const SCRIPT: &str = r#"printf "\nsynchronous_standby_names = ''\n" >>"$1/postgresql.auto.conf" && exec "$2" reload -D "$1""#;

    let (account, pg_ctl) = pg_ctl(data)?;
    let mut shell = command_as(&account, Path::new("/bin/sh"))?;
    shell.args(["-c", SCRIPT, "sh"]).arg(data).arg(pg_ctl);
    let changed = output_of(&mut shell, "");
    changed
        .map(drop)
        .map_err(|why| why.during("cannot turn synchronous replication off"))
}

/// The running server's `pg_ctl`, and the user to run it as. That user has chosen the program, so
/// the program must not get the permissions of anybody else, such as the owner of a linked directory.
fn pg_ctl(data: &Path) -> Result<(UserAccount, PathBuf)> {
    let process = ServerProcess::of_postgres(data).map_err(InstallError::Failed)?;
    let found = process.and_then(|it| UserAccount::of_process(it.id()).zip(it.executable()));
    let (account, program) = found.ok_or_else(|| {
        failure!("the server has not started; see its log, and repeat this command")
    })?;
    Ok((account, program.with_file_name("pg_ctl")))
}

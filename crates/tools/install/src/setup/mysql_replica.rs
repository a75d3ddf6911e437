//! Gives a MySQL or MariaDB replica the new password of the user as which it replicates.

use pointsman_bundle::ServerPart;
use pointsman_config::{DatabaseOptions, HostPort};
use pointsman_io::mysql::{Login, Session};
use pointsman_io::{Contact, Net};

use super::host::Host;
use super::mysql_client::Shell;
use super::plan::{Halt, InstallPlan};
use super::server::{LOGIN_WAIT, process_of, sql_password, trust_of};
use super::users::OwnUsers;
use crate::error::Result;

pub(super) fn plan<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    server: &'a ServerPart,
) -> Result<()> {
    let (_, cluster) = host.cluster(&server.cluster)?;
    let user = OwnUsers::of(host, &server.cluster)?.rejoin;
    let (Some(DatabaseOptions::Mysql(options)), Some(user)) = (cluster.kind.database(), user)
    else {
        return Ok(());
    };

    let part = format!("password with which {} replicates", server.address);
    let password = sql_password(&user.password)?;
    if !user.was_announced(host, &server.cluster)? || host.is_set_up(&part, &password) {
        return Ok(());
    }

    let shell = Shell::open(host, process_of(host, server)?)?;
    let status = shell.run("--vertical", "SHOW REPLICA STATUS")?;
    let Some(source) = source_in(&status, user.name) else {
        return Ok(());
    };

    // A replica that an operator has stopped stays stopped.
    let is_stopped = field(&status, "_IO_Running") == Some("No") && !host.is_unfinished(&part);
    let (stop, change, start) = if field(&status, "Master_Host").is_some() {
        ("STOP REPLICA", "MASTER TO MASTER", "START REPLICA")
    } else {
        (
            "STOP REPLICA IO_THREAD",
            "REPLICATION SOURCE TO SOURCE",
            "START REPLICA IO_THREAD",
        )
    };
    let start = if is_stopped { "" } else { start };
    let change = format!("{stop};\nCHANGE {change}_PASSWORD = '{password}';\n");

    let description = format!("let {} replicate with the new password", server.address);
    plan.add(description, move || {
        // The replica reconnects, so the primary must have that password first.
        let tls = trust_of(options.login.tls.as_ref());
        let login = Login {
            address: &source,
            user: user.name,
            password: Some(&user.password),
            tls: tls.as_ref(),
        };
        let opened = host.runtime.block_on(async {
            Session::open(&mut Contact::new(LOGIN_WAIT), &Net::new(), &login).await
        });
        opened.map_err(|it| {
            Halt::Waits(format!(
                "the replica gets its new password once {source} has it: {}",
                it.failure
            ))
        })?;

        host.journaled(&part, || {
            // Replication resumes even if the change has failed.
            let changed = shell.change(&change);
            shell.change(start).and(changed)
        })?;
        Ok(host.mark_set_up(&part, &password)?)
    });
    Ok(())
}

/// A value of `SHOW REPLICA STATUS`. MariaDB's names begin with `Master` and `Slave`, and MySQL's
/// with `Source` and `Replica`.
fn field<'a>(status: &'a str, ending: &str) -> Option<&'a str> {
    let mut fields = status.lines().filter_map(|line| line.split_once(": "));
    let found = fields.find(|(name, _)| name.ends_with(ending));
    found.map(|(_, value)| value)
}

/// The server from which a replica replicates, if it logs in there as this user.
fn source_in(status: &str, user: &str) -> Option<HostPort> {
    if field(status, "_User")? != user {
        return None;
    }
    Some(HostPort {
        host: field(status, "_Host")?.to_owned(),
        port: field(status, "_Port")?.parse().ok()?,
    })
}

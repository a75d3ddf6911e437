//! What all database systems share: finding the server, logging in, and editing its files.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::Path;
use std::time::Duration;

use pointsman_agent::{ServerProcess, ServerProgram};
use pointsman_base::SecretRef;
use pointsman_bundle::{ServerPart, self_hosted_database};
use pointsman_config::{Access, DatabaseKind, DatabaseOptions, DatabaseTarget, Endpoint};
use pointsman_io::{
    Clock, Contact, Failure, Net, TrustFiles, mysql, postgres, redis, replace_file,
};

use super::host::{Host, reveal};
use crate::cli::account::Account;
use crate::cli::agent::pid_file_line;
use crate::cli::systemd::unit_of;

pub(super) const LOGIN_WAIT: Duration = Duration::from_secs(5);
pub(super) const ADMINISTRATOR_HINT: &str =
    "Name its administrator with --login and --password-file";

pub(super) fn kind_of(host: &Host, server: &ServerPart) -> Result<DatabaseKind, String> {
    let (_, cluster) = host.cluster(&server.cluster)?;
    self_hosted_database(&cluster.kind)
        .ok_or_else(|| format!("no workflow moves `{}`", server.cluster))
}

/// The running process of a PostgreSQL, MySQL or MariaDB server.
pub(super) fn process_of(host: &Host, server: &ServerPart) -> Result<ServerProcess, String> {
    let program = match kind_of(host, server)? {
        DatabaseKind::Postgres => ServerProgram::Postgres,
        DatabaseKind::Mysql | DatabaseKind::Redis => ServerProgram::Mysql,
    };

    // Any user can start a program of that name, and would get the secrets of the agent.
    let mut running = Vec::from_iter(program.servers().filter(is_in_system_service));
    if running.len() > 1 || host.plan().servers.len() > 1 {
        let port = server.address.port.to_string();
        running.retain(|it| {
            program == ServerProgram::Mysql || pid_file_line(*it, 4) == Some(port.clone())
        });
    }
    match running[..] {
        [only] => Ok(only),
        [] => Err(format!(
            "the server {} does not run in a systemd service",
            server.address
        )),
        _ => Err(format!(
            "cannot tell which of the servers on this host is {}; set this host up by hand",
            server.address
        )),
    }
}

fn is_in_system_service(process: &ServerProcess) -> bool {
    let group = process.control_group().unwrap_or_default();
    unit_of(process).is_some() && !group.iter().any(|it| it == "user.slice")
}

/// Whether only root can change a file, or replace a directory that leads to it.
pub(super) fn is_roots(path: &Path) -> bool {
    let is_protected = |it: &Path| {
        it.metadata()
            .is_ok_and(|it| it.uid() == 0 && it.mode() & 0o022 == 0)
    };
    let is_safe = |path: &Path| path.ancestors().all(is_protected);
    is_safe(path) && path.canonicalize().is_ok_and(|real| is_safe(&real))
}

pub(super) fn account_of(process: ServerProcess) -> Result<Account, String> {
    Account::of_process(process.id()).ok_or_else(|| "the server has just stopped".to_owned())
}

/// Whether any server of the database has an agent.
pub(super) fn has_agents(host: &Host, cluster: &str) -> bool {
    let mut servers = host.manifest().hosts().flat_map(|it| &it.servers);
    servers.any(|it| it.cluster == cluster && it.agent.is_some())
}

/// The password of `--password-file`.
pub(super) fn administrators_password(host: &Host) -> Result<Option<String>, String> {
    let file = host.record().options.password_file.map(SecretRef::File);
    let password = file.as_ref().map(reveal).transpose();
    password.map_err(|why| format!("--password-file: {why}"))
}

/// A password for the inside of an SQL string, in which MySQL may treat a backslash as an escape.
pub(super) fn sql_password(secret: &SecretRef) -> Result<String, String> {
    let password = reveal(secret)?;
    if password.contains(|it: char| it == '\\' || it.is_control()) {
        return Err(format!(
            "the password in {secret} has a backslash or a line break: choose another one"
        ));
    }
    Ok(password.replace('\'', "''"))
}

pub(super) fn postgres_target<'a>(
    host: &'a Host,
    server: &ServerPart,
) -> Option<&'a DatabaseTarget> {
    let (_, cluster) = host.cluster(&server.cluster).ok()?;
    let members = cluster
        .groups
        .iter()
        .flat_map(|it| &host.config.groups[*it].members);
    let mut targets = members
        .map(|it| &it.endpoint)
        .filter_map(Endpoint::postgres);
    targets.find(|it| it.address == server.address)
}

pub(super) fn trust_of(access: Option<&Access>) -> Option<TrustFiles> {
    access.map(|access| TrustFiles {
        ca: access.ca.clone(),
        identity: access.identity.clone(),
    })
}

/// Logs in to a server from this host, as Pointsman does.
pub(super) async fn log_in(host: &Host, server: &ServerPart) -> Result<(), Failure> {
    let (_, cluster) = host.cluster(&server.cluster).map_err(Failure::unmeasured)?;
    let address = &server.address;
    let net = Net::new();
    let mut contact = Contact::new(LOGIN_WAIT);

    match cluster.kind.database() {
        Some(DatabaseOptions::Postgres(options)) => {
            let Some(target) = postgres_target(host, server) else {
                return Ok(());
            };
            let login = postgres::Login {
                address,
                pinned: None,
                user: &target.user,
                database: &target.database,
                tls: target.tls,
                ca: options.ca.as_deref(),
                identity: options.identity.as_ref(),
                password: options.password.as_ref(),
                application_name: "pointsman install",
            };
            let opened = postgres::Session::open(&mut contact, &net, &login).await;
            opened.map(drop).map_err(|it| it.failure)
        }
        Some(DatabaseOptions::Mysql(options)) => {
            let tls = trust_of(options.login.tls.as_ref());
            let login = mysql::Login {
                address,
                user: &options.login.user,
                password: options.login.password.as_ref(),
                tls: tls.as_ref(),
            };
            let opened = mysql::Session::open(&mut contact, &net, &login).await;
            opened.map(drop).map_err(|it| it.failure)
        }
        Some(DatabaseOptions::Redis(options)) => {
            let tls = trust_of(options.tls.as_ref());
            let login = redis::Login {
                address,
                user: options.login.user.as_deref(),
                password: options.login.password.as_ref(),
                tls: tls.as_ref(),
            };
            let mut session = redis::Session::open(&mut contact, &net, &login).await?;
            session
                .run(&contact, &[&["INFO", "server"]])
                .await
                .map(drop)
        }
        None => Ok(()),
    }
}

/// Runs `work` with the permissions of a database's user. Root must not follow that user's links.
pub(super) fn as_user<T: Send>(
    account: &Account,
    path: &Path,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> Result<T, String> {
    let done = account.run(work).flatten();
    done.map_err(|why| format!("{}, as the user {}: {why}", path.display(), account.user()))
}

/// Copies a file to a name with the time, which no server reads as settings.
pub(super) fn keep_copy(account: &Account, path: &Path) -> Result<(), String> {
    let time = Clock.now().wall.strftime("%Y%m%dT%H%M%SZ");
    let copy = format!("{}.before-pointsman-{time}", path.display());
    as_user(account, path, || {
        if !path.exists() || Path::new(&copy).exists() {
            return Ok(());
        }

        let mut options = fs::File::options();
        options
            .write(true)
            .create_new(true)
            .mode(path.metadata()?.mode() & 0o777);
        io::copy(&mut fs::File::open(path)?, &mut options.open(&copy)?).map(drop)
    })
}

/// Replaces a file of a server, and keeps a copy. The file keeps its group and its mode.
pub(super) fn replace(account: &Account, path: &Path, text: &str) -> Result<(), String> {
    keep_copy(account, path)?;
    as_user(account, path, || {
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let earlier = path.metadata().ok();
        let mode = earlier.as_ref().map_or(0o644, |it| it.mode() & 0o777);

        replace_file(
            &path,
            &path.with_file_name(".pointsman-draft"),
            0o600,
            |file| {
                // A user can give a file only to a group of its own.
                let _ = fchown(file.get_ref(), None, earlier.map(|it| it.gid()));
                file.get_ref()
                    .set_permissions(fs::Permissions::from_mode(mode))?;
                file.write_all(text.as_bytes())
            },
        )
    })
}

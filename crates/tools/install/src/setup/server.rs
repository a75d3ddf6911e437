//! What all database systems share: finding the server, logging in, and editing its files.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use pointsman_agent::{ServerProcess, ServerProgram};
use pointsman_base::SecretRef;
use pointsman_bundle::{ServerPart, self_hosted_database};
use pointsman_config::{Access, DatabaseKind, DatabaseOptions, DatabaseTarget, Endpoint};
use pointsman_io::{Clock, Contact, Failure, Net, TrustFiles, mysql, postgres, redis};

use super::host::{Host, reveal};
use crate::account::UserAccount;
use crate::agent::pid_file_line;
use crate::disk::{self, FileAccess};
use crate::error::{FileOperation, Result, failure, refusal};
use crate::password::read_password;
use crate::systemd::unit_of;

pub(super) const LOGIN_WAIT: Duration = Duration::from_secs(5);
pub(super) const ADMINISTRATOR_HINT: &str =
    "Name its administrator with --login and --password-file";

pub(super) fn kind_of(host: &Host, server: &ServerPart) -> Result<DatabaseKind> {
    let (_, cluster) = host.cluster(&server.cluster)?;
    self_hosted_database(&cluster.kind)
        .ok_or_else(|| refusal!("no workflow moves `{}`", server.cluster))
}

/// The running process of a PostgreSQL, MySQL or MariaDB server.
pub(super) fn process_of(host: &Host, server: &ServerPart) -> Result<ServerProcess> {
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
        [] => Err(refusal!(
            "the server {} does not run in a systemd service",
            server.address
        )),
        _ => Err(refusal!(
            "cannot tell which of the servers on this host is {}; set this host up by hand",
            server.address
        )),
    }
}

fn is_in_system_service(process: &ServerProcess) -> bool {
    let group = process.control_group().unwrap_or_default();
    unit_of(process).is_some() && !group.iter().any(|it| it == "user.slice")
}

pub(super) fn account_of(process: ServerProcess) -> Result<UserAccount> {
    UserAccount::of_process(process.id()).ok_or_else(|| failure!("the server has just stopped"))
}

/// Whether any server of the database has an agent.
pub(super) fn has_agents(host: &Host, cluster: &str) -> bool {
    let mut servers = host.manifest().hosts().flat_map(|it| &it.servers);
    servers.any(|it| it.cluster == cluster && it.agent.is_some())
}

/// The password of `--password-file`.
pub(super) fn administrators_password(host: &Host) -> Result<Option<String>> {
    let file = host.record().options.password_file.map(SecretRef::File);
    let password = file.as_ref().map(read_password).transpose();
    password.map_err(|why| why.during("--password-file"))
}

/// A password for the inside of an SQL string, in which MySQL may treat a backslash as an escape.
pub(super) fn sql_password(secret: &SecretRef) -> Result<String> {
    let password = reveal(secret)?;
    if password.contains(|it: char| it == '\\' || it.is_control()) {
        return Err(refusal!(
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
    let (_, cluster) = host
        .cluster(&server.cluster)
        .map_err(|why| Failure::unmeasured(why.to_string()))?;
    let address = &server.address;
    let net = Net::new();
    let mut contact = Contact::new(LOGIN_WAIT);

    // A witness has only the login of the checks.
    let monitor = if host.plan().is_witness {
        cluster.kind.monitor()
    } else {
        None
    };
    let user = monitor.map(|it| it.user.as_str());
    let password = |own: &Option<SecretRef>| monitor.map_or(own, |it| &it.password).clone();

    match cluster.kind.database() {
        Some(DatabaseOptions::Postgres(options)) => {
            let Some(target) = postgres_target(host, server) else {
                return Ok(());
            };
            let password = password(&options.password);
            let login = postgres::Login {
                address,
                pinned: None,
                user: user.unwrap_or(&target.user),
                database: &target.database,
                tls: target.tls,
                ca: options.ca.as_deref(),
                identity: options.identity.as_ref(),
                password: password.as_ref(),
                application_name: "pointsman install",
            };
            let opened = postgres::Session::open(&mut contact, &net, &login).await;
            opened.map(drop).map_err(|it| it.failure)
        }
        Some(DatabaseOptions::Mysql(options)) => {
            let tls = trust_of(options.login.tls.as_ref());
            let password = password(&options.login.password);
            let login = mysql::Login {
                address,
                user: user.unwrap_or(&options.login.user),
                password: password.as_ref(),
                tls: tls.as_ref(),
            };
            let opened = mysql::Session::open(&mut contact, &net, &login).await;
            opened.map(drop).map_err(|it| it.failure)
        }
        Some(DatabaseOptions::Redis(options)) => {
            let tls = trust_of(options.tls.as_ref());
            let password = password(&options.login.password);
            let login = redis::Login {
                address,
                user: user.or(options.login.user.as_deref()),
                password: password.as_ref(),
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

/// Copies a file to a name with the time, which no server reads as settings.
pub(super) fn keep_copy(account: &UserAccount, path: &Path) -> Result<()> {
    let time = Clock.now().wall.strftime("%Y%m%dT%H%M%SZ");
    let copy = format!("{}.before-pointsman-{time}", path.display());
    account.act(|| {
        if !path.exists() || Path::new(&copy).exists() {
            return Ok(());
        }

        let unreadable = FileOperation::Read.failed_on(path);
        let file = File::open(disk::resolve(path)?).map_err(&unreadable)?;
        let mode = file.metadata().map_err(&unreadable)?.mode() & 0o777;
        disk::write(Path::new(&copy), FileAccess::with_mode(mode), file)
    })
}

/// Reads a file of a server, with one character for each byte. The servers accept comments in any
/// encoding, and [`replace`] writes the same bytes again.
pub(super) fn read_settings(account: &UserAccount, path: &Path) -> Result<String> {
    let bytes = account.act(|| fs::read(path).map_err(FileOperation::Read.failed_on(path)))?;
    Ok(bytes.into_iter().map(char::from).collect())
}

/// Refuses a file that [`replace`] could not write.
pub(super) fn ensure_replaceable(account: &UserAccount, path: &Path) -> Result<()> {
    account.act(|| {
        for file in [path.to_owned(), disk::resolve(path)?] {
            let directory = file.with_file_name("");
            rustix::fs::access(&directory, rustix::fs::Access::WRITE_OK)
                .map_err(|why| FileOperation::Write.failed_on(&directory)(why.into()))?;
        }
        Ok(())
    })
}

/// Replaces a file of a server, and keeps a copy. The file keeps its group and its mode. `text` is
/// from [`read_settings`], and only ASCII was added.
pub(super) fn replace(account: &UserAccount, path: &Path, text: &str) -> Result<()> {
    let content = Vec::from_iter(text.chars().map(|it| u8::try_from(it).unwrap_or(b'?')));

    keep_copy(account, path)?;
    account.act(|| {
        let path = disk::resolve(path)?;
        let earlier = path.metadata().ok();
        let access = FileAccess {
            uid: None,
            gid: earlier.as_ref().map(|it| it.gid()),
            mode: earlier.map_or(0o644, |it| it.mode() & 0o777),
        };
        disk::write(&path, access, content.as_slice())
    })
}

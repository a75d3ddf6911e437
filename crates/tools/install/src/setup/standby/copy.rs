//! Copies the primary's data, and starts the server on it.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use pointsman_base::SecretRef;
use pointsman_bundle::ServerPart;
use pointsman_bundle::new_standby::following;
use pointsman_config::{Conninfo, PostgresOptions};
use pointsman_io::Clock;
use pointsman_scaffold::{REJOIN_PASSWORD, REJOIN_USER};

use super::local::EmptyServer;
use super::primary::Primary;
use super::room::{MEBIBYTE, ensure_room};
use crate::agent::{login_at_primary, passfile, pid_file_line};
use crate::disk::{self, FileAccess, PRIVATE_DIRECTORY};
use crate::error::{FileOperation, Result, failure, refusal};
use crate::programs::{self, run_with_progress};
use crate::setup::Terminal;
use crate::setup::host::{FILES, Host, reveal};
use crate::setup::plan::InstallPlan;
use crate::setup::server::{postgres_target, process_of, read_settings};
use crate::setup::services::agent_unit;
use crate::setup::system::within;

/// The name of the unfinished copy in the agent's directory.
const COPY: &str = "new-standby";
const AUTO_CONF: &str = "postgresql.auto.conf";
const PROGRESS_EVERY: Duration = Duration::from_secs(5);
/// The server first replays what the primary has written during the copy.
const STARTS_WITHIN: Duration = Duration::from_secs(600);

pub(super) struct NewStandby<'a> {
    host: &'a Host,
    pub server: &'a ServerPart,
    pub local: EmptyServer,
    pub primary: Primary,
    password: SecretRef,
    /// The agent's file with that password.
    passfile: PathBuf,
    /// How the server connects to the primary. Its CA may still be among the staged files.
    login: Conninfo,
}

pub(super) fn plan<'a>(
    plan: &mut InstallPlan<'a>,
    standby: &Rc<NewStandby<'a>>,
    terminal: &'a dyn Terminal,
) {
    let NewStandby { local, primary, .. } = &**standby;
    let copying = Rc::clone(standby);
    plan.add(
        format!(
            "copy the {} MiB of {} to this host",
            primary.facts.total_bytes().div_ceil(MEBIBYTE),
            primary.address
        ),
        move || Ok(copying.fetch(terminal)?),
    );

    let earlier = match local.running {
        Some(_) => format!("; the empty cluster stays in {}", local.work.display()),
        None => String::new(),
    };
    let description = format!(
        "put the copy into {}, and start the server as a standby{earlier}",
        local.data.display()
    );
    let starting = Rc::clone(standby);
    plan.add(description, move || {
        starting.exchange()?;
        Ok(starting.start(terminal)?)
    });
}

impl<'a> NewStandby<'a> {
    /// Refuses a server on which a later step would fail.
    pub fn examine(
        host: &'a Host,
        server: &'a ServerPart,
        options: &PostgresOptions,
        local: EmptyServer,
        primary: Primary,
    ) -> Result<Self> {
        let target = postgres_target(host, server);
        let password = host.secret_file(REJOIN_PASSWORD);
        let (Some(agent), Some(target), Some(password)) = (&server.agent, target, password) else {
            return Err(refusal!(
                "--create-standby copies the data as the agent would, and {} has no agent or no \
                 {REJOIN_PASSWORD}. Make this standby with pg_basebackup",
                server.address
            ));
        };

        let version = local.version()?;
        let wanted = primary.facts.version;
        if version != wanted {
            return Err(refusal!(
                "{} runs PostgreSQL {wanted}, and this server has version {version}. Stop it, and \
                 start an empty cluster of version {wanted} on port {}",
                primary.address,
                server.address.port
            ));
        }
        ensure_room(&local, &primary.facts)?;

        let passfile = passfile::path_of(Path::new(FILES), agent);
        let login = login_at_primary(options, target.tls, REJOIN_USER, &passfile);
        Ok(Self {
            host,
            server,
            login: login.at(&primary.address),
            local,
            primary,
            password,
            passfile,
        })
    }

    fn copy(&self) -> PathBuf {
        self.local.work.join(COPY)
    }

    fn fetch(&self, terminal: &dyn Terminal) -> Result<()> {
        let EmptyServer {
            account,
            data,
            work,
            ..
        } = &self.local;
        let copy = self.copy();
        let password = reveal(&self.password)?;
        passfile::write(&self.passfile, account, data, REJOIN_USER, &password)?;

        // An interruption may have left a part of a copy there, or the empty cluster.
        account.act(|| {
            disk::create_directory(work, PRIVATE_DIRECTORY)?;
            disk::remove_tree(&copy)
        })?;

        let program = self.local.programs.join("pg_basebackup");
        let mut backup = programs::command_as(account, &program)?;
        backup.env_clear().env("LC_ALL", "C");
        backup.args([
            "-w",
            "--checkpoint=fast",
            "--wal-method=stream",
            "--progress",
        ]);
        backup.arg("-D").arg(&copy);
        backup.arg(format!("--dbname={}", self.login_of_copy()?.reveal()));

        let mut next_report = Clock.deadline(Duration::ZERO);
        let copied = run_with_progress(&mut backup, |line| {
            let Some(progress) = describe_progress(line) else {
                return line == "waiting for checkpoint";
            };
            if next_report.over() {
                terminal.complain(&progress);
                next_report = Clock.deadline(PROGRESS_EVERY);
            }
            true
        });
        copied?;
        self.prepare_copy()
    }

    /// Without the timeouts, the copy would wait for hours for a lost primary.
    fn login_of_copy(&self) -> Result<Conninfo> {
        let mut login = self.login.clone();

        // The server's user cannot read the staged files.
        if let Some(ca) = login.take("sslrootcert") {
            let readable = self.local.work.join("new-standby-ca.pem");
            let content = std::fs::read(&ca).map_err(FileOperation::Read.failed_on(&ca))?;
            let access = FileAccess::with_mode(0o600);
            let write = || disk::write(&readable, access, content.as_slice());
            self.local.account.act(write)?;
            login = login.with("sslrootcert", &readable.to_string_lossy());
        }

        Ok(login
            .with("application_name", "pointsman install")
            .with("connect_timeout", "10")
            .with("keepalives_idle", "10")
            .with("keepalives_interval", "5"))
    }

    /// Gives the copy this host's own files, and makes it a standby.
    fn prepare_copy(&self) -> Result<()> {
        let EmptyServer { account, data, .. } = &self.local;
        let copy = self.copy();
        account.act(|| {
            for entry in data.read_dir().into_iter().flatten().flatten() {
                if is_configuration(&entry.file_name().to_string_lossy()) {
                    disk::copy_tree(&entry.path(), &copy.join(entry.file_name()))?;
                }
            }
            Ok(())
        })?;

        let staged = self.host.staging.directory();
        let login = self.login.reveal().replace(staged, FILES);
        let earlier = read_settings(account, &copy.join(AUTO_CONF)).unwrap_or_default();
        let text = following(&earlier, &String::from_iter(login.bytes().map(char::from)));
        let content = Vec::from_iter(text.chars().map(|it| u8::try_from(it).unwrap_or(b'?')));

        let access = FileAccess::with_mode(0o600);
        account.act(|| {
            disk::write(&copy.join(AUTO_CONF), access, content.as_slice())?;
            disk::write(&copy.join("standby.signal"), access, std::io::empty())
        })
    }

    fn exchange(&self) -> Result<()> {
        let EmptyServer { account, data, .. } = &self.local;
        let copy = self.copy();
        self.local.stop_if_still_empty(self.host)?;

        // A running agent would keep the view of the directory that is replaced.
        let agent = self.server.agent.as_deref().map(agent_unit);
        if let Some(unit) = agent.filter(|it| self.host.record().parts.contains_key(it)) {
            self.host.mark_set_up(&unit, "")?;
        }

        let has_cluster = self.local.running.is_some();
        let time = Clock.now().wall.strftime("%Y%m%dT%H%M%SZ").to_string();
        account.act(|| {
            disk::create_directory(data, PRIVATE_DIRECTORY)?;
            disk::exchange(data, &copy)?;
            if has_cluster {
                disk::rename(&copy, &format!("empty-cluster-{time}"))
            } else {
                disk::remove_empty_directory(&copy)
            }
        })
    }

    fn start(&self, terminal: &dyn Terminal) -> Result<()> {
        const HINT: &str = "The copy is in place. The server's log says what it lacks, such as an \
                            extension's package. Start the server with `systemctl start`.";
        terminal.complain("copied all data; starting the standby");
        self.local.start().map_err(|why| why.followed_by(HINT))?;

        // The primary's rules may ask for a password, so no login is tried.
        let is_ready = |process| matches!(pid_file_line(process, 8).as_deref(), Some("ready"));
        let started = within(STARTS_WITHIN, || match process_of(self.host, self.server) {
            Ok(process) if is_ready(process) => Ok(Ok(())),
            Ok(_) => Err(failure!("the server is still replaying its log")),
            Err(stopped) => Ok(Err(stopped)),
        });
        started.flatten().map_err(|why| why.followed_by(HINT))
    }
}

/// Whether an entry of a data directory has settings or certificates, as it does except on Debian.
fn is_configuration(name: &str) -> bool {
    [".conf", ".d", ".crt", ".key", ".pem"]
        .iter()
        .any(|ending| name.ends_with(ending))
}

/// Translates a line of `pg_basebackup --progress`; `None` for any other line.
fn describe_progress(line: &str) -> Option<String> {
    let (amounts, _) = line.trim_start().split_once(" kB (")?;
    let (done, total) = amounts.split_once('/')?;
    let done = done.parse::<u64>().ok()? / 1024;
    let total = total.parse::<u64>().ok()?.div_ceil(1024);
    Some(format!("copied {done} of {total} MiB"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_the_copy_is_not_taken_for_progress() {
        assert_eq!(
            describe_progress("  4096/23552 kB (17%), 0/1 tablespace").unwrap(),
            "copied 4 of 23 MiB"
        );
        assert_eq!(describe_progress("pg_basebackup: error: a/b kB (c)"), None);
    }
}

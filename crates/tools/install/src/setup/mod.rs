//! `install` and `uninstall`: set up a host from its bundle, and remove its services again.
//!
//! A run first examines the host and plans all changes, so that it can refuse before the first
//! one. A change that needs another host waits, and a service completes it later. No change
//! restarts a database or changes its role, except that `--create-standby` replaces an empty one.

mod authorities;
mod etcd;
mod etcd_cluster;
mod etcd_delegation;
mod etcd_predecessor;
mod etcd_program;
mod etcd_roles;
mod etcd_witness;
mod files;
mod handback;
mod host;
mod mysql;
mod mysql_client;
mod mysql_replica;
mod network;
mod plan;
mod postgres;
mod postgres_grants;
mod program;
mod psql;
mod record;
mod redis;
mod redis_files;
mod removal;
mod resume;
mod server;
mod services;
mod site;
mod source;
mod staging;
mod standby;
mod steps;
mod surplus;
mod system;
mod users;
mod verify;
mod waiting;

use std::path::{PathBuf, absolute};

use self::host::Host;
pub use self::plan::{InstallReport, list};
use self::record::InstallRecord;
pub use self::resume::RESUME_UNIT;
pub use self::site::{LocalSite, RunningSite};
use self::steps::Steps;
pub use self::waiting::WaitingSteps;
use crate::error::{InstallError, Result, refusal};
use crate::systemd;

/// What `install` was asked for.
#[derive(Debug)]
pub struct InstallRequest {
    /// `-` for standard input, and `None` for the bundle that was installed last.
    pub bundle: Option<PathBuf>,
    /// Also replaces files that were edited on this host.
    pub replace_edits: bool,
    /// Also installs a bundle from an outdated directory that removes something.
    pub allow_removals: bool,
    /// First makes an empty PostgreSQL server a standby.
    pub create_standby: bool,
    /// The hashes of changes to which the reload guard has objected.
    pub accept: Vec<String>,
    /// The name of this host, if it has none of the bundle's addresses.
    pub host: Option<String>,
    /// The program of the etcd member.
    pub etcd_program: Option<PathBuf>,
    /// The administrator of the database server.
    pub login: Option<String>,
    /// The file with that user's password.
    pub password_file: Option<PathBuf>,
}

/// The operator's side of a command.
pub trait Terminal {
    /// Shows the planned changes, and returns whether they are to be made.
    ///
    /// # Errors
    /// The operator has declined them, or cannot be asked.
    fn confirm(&self, planned: &InstallReport) -> Result<bool>;

    /// Whether the plan may replace files that were edited on this host.
    fn may_replace_edits(&self, conflict: &str) -> bool;

    /// Shows the progress of the steps that continue in the background.
    fn print(&self, text: &str);

    /// Shows the progress of a long step, or a failure after which the command continues.
    fn complain(&self, text: &str);
}

/// How a command has ended, unless it has refused the host.
pub enum InstallOutcome {
    /// The changes were only shown.
    Planned(InstallReport),
    /// The changes were made, up to the report's `failure`.
    Applied(InstallReport),
}

/// Sets up this host.
pub struct Installer<'a> {
    terminal: &'a dyn Terminal,
    site: &'a dyn LocalSite,
}

impl<'a> Installer<'a> {
    /// Changes nothing yet.
    ///
    /// # Errors
    /// This process is not root, or systemd does not run.
    pub fn new(terminal: &'a dyn Terminal, site: &'a dyn LocalSite) -> Result<Self> {
        if !rustix::process::geteuid().is_root() {
            return Err(refusal!("run this command as root, for example with sudo"));
        }
        if !systemd::is_booted() {
            return Err(refusal!(
                "systemd does not run here: use `pointsman init --manual`, or the container image"
            ));
        }
        Ok(Self { terminal, site })
    }

    /// Installs a bundle.
    ///
    /// # Errors
    /// The bundle or the host was refused. Nothing was changed then.
    pub fn install(&self, given: &InstallRequest) -> Result<InstallOutcome> {
        let refused = InstallError::before_any_change;
        let named = given.bundle.as_deref().map(|path| source::read(Some(path)));
        let named = named.transpose()?;

        let _lock = record::lock()?;
        let mut record = InstallRecord::load()?;
        let bundle = match named {
            Some(bundle) => bundle,
            None if record.bundle.is_some() => source::read(None)?,
            None => {
                return Err(refused(refusal!(
                    "name this host's bundle, which `pointsman init` writes"
                )));
            }
        };
        if source::is_past_step(&bundle.manifest, &record) {
            return self.skip(&bundle.manifest.host.name);
        }
        source::ensure_for_this_host(&bundle.manifest, &record, given.host.as_deref())
            .map_err(refused)?;
        keep_options(&mut record, given);

        let host = Host::new(bundle, record)?;
        let steps = Steps::new(&host, self.site).map_err(refused)?;
        if !given.create_standby {
            standby::refuse_empty_cluster(&host).map_err(refused)?;
            return self.set_up(&host, &steps, given, false);
        }

        // The other steps examine the running server, so they are planned once that is the standby.
        let name = &host.plan().name;
        let plan = standby::plan(&host, self.terminal).map_err(refused)?;
        let mut planned = plan.report(name);
        if planned.changes.is_empty() {
            return self.set_up(&host, &steps, given, false);
        }
        if !self.terminal.confirm(&planned)? {
            let note = "The other changes can be shown once the standby runs.";
            planned.notes.push(note.to_owned());
            return Ok(InstallOutcome::Planned(planned));
        }

        let created = plan.apply(name);
        if created.failure.is_some() {
            return Ok(InstallOutcome::Applied(created));
        }
        let mut outcome = self.set_up(&host, &steps, given, true)?;
        let (InstallOutcome::Planned(report) | InstallOutcome::Applied(report)) = &mut outcome;
        report.changes.splice(0..0, created.changes);
        report.notes.splice(0..0, created.notes);
        Ok(outcome)
    }

    /// An interrupted change of the CAs is repeated from its first command.
    fn skip(&self, host: &str) -> Result<InstallOutcome> {
        let waiting = WaitingSteps::read().map(|it| it.reasons);
        let report = InstallReport {
            host: host.to_owned(),
            waiting: waiting.unwrap_or_default(),
            ..InstallReport::default()
        };
        self.terminal.confirm(&report)?;
        Ok(InstallOutcome::Applied(report))
    }

    /// `has_new_standby`: this command has already changed the host.
    fn set_up<'h>(
        &self,
        host: &'h Host,
        steps: &'h Steps<'h>,
        given: &'h InstallRequest,
        has_new_standby: bool,
    ) -> Result<InstallOutcome> {
        let name = &host.plan().name;
        let plan = steps.all(given, self.terminal).map_err(|why| {
            if has_new_standby {
                why.followed_by("Only the standby was created.")
            } else {
                why.before_any_change()
            }
        })?;

        let planned = plan.report(name);
        let has_nothing_to_add = has_new_standby && planned.changes.is_empty();
        if !has_nothing_to_add && !self.terminal.confirm(&planned)? {
            return Ok(InstallOutcome::Planned(planned));
        }

        let mut report = plan.apply(name);
        let waits = !report.waiting.is_empty();
        if report.failure.is_none() || waits {
            let scheduled = resume::schedule(host, &report.waiting);
            report.failure = report.failure.or(scheduled.err());
        }
        if report.failure.is_none() {
            report.failure = verify::own_services(host, self.site, waits).err();
            report.missing = verify::missing(host);
        }
        Ok(InstallOutcome::Applied(report))
    }

    /// Repeats the steps that wait for other hosts, until none is left.
    ///
    /// # Errors
    /// A step keeps failing.
    pub fn resume(&self) -> Result<()> {
        resume::run(self.site, self.terminal)
    }

    /// Removes the services of the installed bundle; `None` if there is no such bundle.
    ///
    /// # Errors
    /// Other hosts depend on this one. Nothing was changed then.
    pub fn uninstall(&self) -> Result<Option<InstallOutcome>> {
        let _lock = record::lock()?;
        let record = InstallRecord::load()?;
        if record.bundle.is_none() {
            return Ok(None);
        }

        let host = Host::new(source::read(None)?, record)?;
        let name = &host.plan().name;
        let plan = removal::plan(&host).map_err(InstallError::before_any_change)?;
        let planned = plan.report(name);
        if !self.terminal.confirm(&planned)? {
            return Ok(Some(InstallOutcome::Planned(planned)));
        }
        Ok(Some(InstallOutcome::Applied(plan.apply(name))))
    }
}

fn keep_options(record: &mut InstallRecord, given: &InstallRequest) {
    let path = |given: &Option<PathBuf>| given.as_deref().and_then(|it| absolute(it).ok());
    let kept = &mut record.options;

    // An operator deletes the file with the password after the installation.
    let earlier_password = kept.password_file.take().filter(|it| it.exists());
    kept.password_file = path(&given.password_file).or(earlier_password);
    kept.etcd_program = path(&given.etcd_program).or(kept.etcd_program.take());
    kept.login = given.login.clone().or(kept.login.take());
}

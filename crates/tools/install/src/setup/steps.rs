//! Plans an installation, from the first change to the last.

use std::path::Path;
use std::rc::Rc;

use pointsman_bundle::{FileChange, Manifest, SentinelPart, ServerPart};
use pointsman_config::{ClusterKind, DatabaseOptions};

use super::etcd::Member;
use super::files::{ETCD_USER, FilePlan};
use super::host::{FILES, Host};
use super::plan::InstallPlan;
use super::record::{AppliedBundle, SAVED_BUNDLE, STATE};
use super::server::{account_of, process_of};
use super::site::{self, LocalSite, RunningDaemon, SITE_UNIT};
use super::system::plan_user;
use super::{
    InstallRequest, Terminal, authorities, mysql, mysql_replica, postgres, redis, services, source,
    surplus,
};
use crate::account::SERVICE_USER;
use crate::disk;
use crate::error::{FileOperation, Result, refusal};

/// What a run has found on this host.
pub(super) struct Steps<'a> {
    host: &'a Host,
    local: &'a dyn LocalSite,
    member: Option<Member<'a>>,
    daemon: RunningDaemon,
    /// The bundle that was installed last.
    earlier: Option<Manifest>,
}

impl<'a> Steps<'a> {
    /// Refuses a host on which the installation could not be completed.
    pub fn new(host: &'a Host, local: &'a dyn LocalSite) -> Result<Self> {
        let member = Member::of(host)?;
        let daemon = RunningDaemon::find(host, local)?;
        if host.plan().site.is_some() && !daemon.is_site() {
            site::check_listeners(host)?;
        }

        let saved = host.record().bundle.and_then(|_| source::read(None).ok());
        Ok(Self {
            earlier: saved.map(|bundle| bundle.manifest),
            host,
            local,
            member,
            daemon,
        })
    }

    pub fn all(
        &'a self,
        given: &'a InstallRequest,
        terminal: &dyn Terminal,
    ) -> Result<InstallPlan<'a>> {
        let host = self.host;
        let own = host.plan();
        let mut plan = InstallPlan::default();

        if let Some(earlier) = &self.earlier {
            source::examine_removals(&mut plan, host.manifest(), earlier, given.allow_removals)?;
        }
        authorities::ensure_members_admit(host)?;
        host.program.plan(&mut plan);
        if own.site.is_some() {
            plan_user(&mut plan, SERVICE_USER)?;
        } else {
            site::plan_without_site(&mut plan, self.daemon);
        }
        if own.etcd.is_some() {
            plan_user(&mut plan, ETCD_USER)?;
        }

        // The new files may have keys that the running program does not know.
        if self.daemon.is_site() && host.program.is_newer_than(SITE_UNIT) {
            plan.add(
                "hand the site over to the new program, without losing a query",
                || {
                    host.run(&["upgrade"])?;
                    Ok(())
                },
            );
        }

        surplus::plan(&mut plan, host, self.earlier.as_ref().map(|it| &it.host))?;
        self.plan_files(&mut plan, given, terminal)?;
        super::users::plan_announcements(&mut plan, host)?;
        for server in &own.servers {
            self.tolerate_later(&mut plan, |plan| prepare_server(plan, host, server))?;
        }
        self.plan_services(&mut plan)?;
        Ok(plan)
    }

    /// The steps that may have to wait for other hosts.
    pub fn remaining(&'a self) -> Result<InstallPlan<'a>> {
        let mut plan = InstallPlan::default();
        self.plan_services(&mut plan)?;
        Ok(plan)
    }

    fn plan_services(&'a self, plan: &mut InstallPlan<'a>) -> Result<()> {
        let host = self.host;
        if let Some(member) = &self.member {
            member.plan(plan);
        }
        if host.plan().site.is_some() {
            site::plan_service(plan, host, self.daemon);
        }

        for sentinel in &host.plan().sentinels {
            self.tolerate_later(plan, |plan| prepare_sentinel(plan, host, sentinel))?;
        }
        for server in &host.plan().servers {
            self.tolerate_later(plan, |plan| mysql_replica::plan(plan, host, server))?;
            if let Some(guard) = &server.guard {
                services::plan_guard(plan, host, server, guard)?;
            }
            if let Some(name) = &server.agent {
                services::plan_agent(plan, host, server, name)?;
            }
        }
        Ok(())
    }

    /// The first installation needs its database. Later, a stopped server must not keep the host
    /// from getting new files, such as certificates.
    fn tolerate_later(
        &self,
        plan: &mut InstallPlan<'a>,
        prepare: impl FnOnce(&mut InstallPlan<'a>) -> Result<()>,
    ) -> Result<()> {
        match prepare(plan) {
            Err(why) if self.host.record().bundle.is_some() => {
                plan.note(format!(
                    "The database was not examined: {why}\nRepeat this command later."
                ));
                Ok(())
            }
            planned => planned,
        }
    }

    fn plan_files(
        &'a self,
        plan: &mut InstallPlan<'a>,
        given: &'a InstallRequest,
        terminal: &dyn Terminal,
    ) -> Result<()> {
        let host = self.host;
        let files = Rc::new(FilePlan::new(host, self.database_user()?)?);
        ensure_edits_may_go(&files, given, terminal)?;
        self.note_other_files(plan, &files);

        let mut lines = files.describe(host);
        let needs_reload =
            self.daemon.is_site() && (!lines.is_empty() || FilePlan::is_uncommitted(host));
        lines.extend(
            needs_reload.then(|| {
                "have the site apply the files, unless its reload guard objects".to_owned()
            }),
        );

        let is_saved = host
            .record()
            .bundle
            .is_some_and(|it| it.written_at == host.manifest().written_at);
        if lines.is_empty() && is_saved {
            return Ok(());
        }

        let description = if lines.is_empty() {
            format!("keep the bundle in {STATE}")
        } else {
            format!("update {FILES}:\n{}", lines.join("\n"))
        };
        plan.add(description, move || {
            let undo = files.apply(host)?;
            if needs_reload && let Err(why) = site::apply_files(host, self.local, &given.accept) {
                let why = undo.after(why);
                // Otherwise the site would keep reporting files that it has refused.
                let _ = site::apply_files(host, self.local, &[]);
                return Err(why.into());
            }

            save_bundle(host)?;
            Ok(files.commit(host)?)
        });
        Ok(())
    }

    fn database_user(&self) -> Result<Option<String>> {
        let mut servers = self.host.plan().servers.iter();
        let Some(server) = servers.find(|it| it.agent.is_some() || it.guard.is_some()) else {
            return Ok(None);
        };

        match process_of(self.host, server).and_then(account_of) {
            Ok(account) => Ok(Some(account.user())),
            Err(why) => {
                let earlier = self.host.record().database_user;
                earlier
                    .map(Some)
                    .ok_or_else(|| refusal!("{why}: start it with `systemctl start`"))
            }
        }
    }

    fn note_other_files(&self, plan: &mut InstallPlan<'_>, files: &FilePlan) {
        let edited = files.with(FileChange::KeepEdit);
        if !edited.is_empty() {
            plan.note(format!(
                "These files in {FILES} were edited on this host, and stay as they are: {}. Make \
                 the same edits in the directory of the bundles.",
                edited.join(", ")
            ));
        }

        let removed = files.with(FileChange::Remove);
        let withheld = self.host.manifest().withheld.iter().map(String::as_str);
        let surplus =
            withheld.filter(|it| Path::new(FILES).join(it).exists() && !removed.contains(it));
        let surplus = Vec::from_iter(surplus);
        if !surplus.is_empty() {
            plan.note(format!(
                "This host does not need these secrets in {FILES}, so delete them: {}",
                surplus.join(" ")
            ));
        }
    }
}

fn ensure_edits_may_go(
    files: &FilePlan,
    given: &InstallRequest,
    terminal: &dyn Terminal,
) -> Result<()> {
    let edited = files.with(FileChange::ReplaceEdit).join(", ");
    if edited.is_empty() || given.replace_edits {
        return Ok(());
    }

    let conflict = format!(
        "the bundle would replace files in {FILES} that were edited on this host, or are not from a \
         bundle: {edited}"
    );
    if terminal.may_replace_edits(&conflict) {
        return Ok(());
    }
    Err(refusal!(
        "{conflict}\nCopy the edits to the directory of the bundles, and run `pointsman bundle`. To \
         replace the files instead, add --replace-edits, which keeps copies in {STATE}/replaced"
    ))
}

fn save_bundle(host: &Host) -> Result<()> {
    let archive = host
        .bundle
        .pack()
        .map_err(FileOperation::Write.failed_on(SAVED_BUNDLE))?;
    disk::write_private(Path::new(SAVED_BUNDLE), &archive)?;

    let manifest = host.manifest();
    host.update_record(|record| {
        record.bundle = Some(AppliedBundle {
            installation: manifest.installation.clone(),
            host: manifest.host.name.clone(),
            written_at: manifest.written_at,
        });
    })
}

fn prepare_server<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    server: &'a ServerPart,
) -> Result<()> {
    match host.cluster(&server.cluster)?.1.kind.database() {
        Some(DatabaseOptions::Postgres(options)) => postgres::plan(plan, host, server, options),
        Some(DatabaseOptions::Mysql(options)) => mysql::plan(plan, host, server, options),
        Some(DatabaseOptions::Redis(options)) => redis::plan_server(plan, host, server, options),
        None => Ok(()),
    }
}

fn prepare_sentinel<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    sentinel: &'a SentinelPart,
) -> Result<()> {
    match &host.cluster(&sentinel.cluster)?.1.kind {
        ClusterKind::Redis(options) => redis::plan_sentinel(plan, host, sentinel, options),
        _ => Ok(()),
    }
}

//! Sets up the daemon of a site, and has it apply new files without losing a query.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use pointsman_agent::registered_guards;
use pointsman_config::Mode;

use super::etcd::ETCD_UNIT;
use super::host::{CONFIG, Host};
use super::network::is_here;
use super::plan::{Applied, Halt, InstallPlan};
use super::program::{USUAL_PROGRAM, has_package};
use super::system::{has_failed, is_enabled, is_running, unit_has, write_unit};
use crate::error::{InstallError, Result, refusal};
use crate::systemd::{DIRECTORY, PACKAGED, systemctl};

pub(super) const SITE_UNIT: &str = "pointsman.service";
pub(super) const SITE_DROP_IN: &str = "pointsman.service.d/install.conf";
/// The first line of the unit, if `install` has written it.
pub(super) const WRITTEN_UNIT: &str = "# Written by `pointsman install`.\n";

/// Asks the daemon on this host, through its control socket.
pub trait LocalSite {
    /// `None` if no daemon answers.
    fn status(&self) -> Option<RunningSite>;

    /// Whether only a new process can apply the files in /etc/pointsman.
    fn needs_restart(&self) -> bool;
}

/// What a daemon says about itself.
#[derive(Debug)]
pub struct RunningSite {
    /// The name of its site.
    pub name: String,
    /// How much it may do.
    pub mode: Mode,
    /// It serves nothing, and has no regions.
    pub is_unconfigured: bool,
}

/// The daemon that runs on this host before the installation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RunningDaemon {
    None,
    /// The one that the package starts, which serves nothing.
    Placeholder,
    /// The bundle's site.
    Site(Mode),
}

impl RunningDaemon {
    /// Refuses a daemon that serves something else.
    pub fn find(host: &Host, local: &dyn LocalSite) -> Result<Self> {
        if !is_running(SITE_UNIT) {
            return Ok(Self::None);
        }
        if fs::read_to_string(CONFIG).is_ok_and(|text| text == PACKAGED) {
            return Ok(Self::Placeholder);
        }

        // A daemon that keeps failing to start does not answer, and new files may repair it.
        let Some(status) = local.status() else {
            return Ok(Self::None);
        };
        if Some(&status.name) == host.plan().site.as_ref() {
            return Ok(Self::Site(status.mode));
        }

        if status.is_unconfigured {
            return Ok(Self::Placeholder);
        }
        Err(refusal!(
            "this host runs the site {}, which is not in its bundle. Install the right bundle, or \
             first run `systemctl disable --now pointsman`",
            status.name
        ))
    }

    pub fn is_site(self) -> bool {
        matches!(self, Self::Site(_))
    }
}

/// Refuses addresses at which a new daemon could not serve DNS.
pub(super) fn check_listeners(host: &Host) -> Result<()> {
    if host.config.mode == Mode::Observe || is_running("pointsman.socket") {
        return Ok(());
    }

    let fix = "In pointsman.yaml, set this site's `listen.dns` to an address of its own, and run \
               `pointsman bundle`";
    for address in &host.config.listen.dns {
        let ip = address.ip();
        if !ip.is_unspecified()
            && !is_here(&ip.to_string())
            && host.plan().addresses.contains(&ip.to_string())
        {
            return Err(refusal!(
                "the site cannot listen on {ip}, which no interface has. {fix}"
            ));
        }
        if TcpListener::bind(address).is_err_and(|why| why.kind() == std::io::ErrorKind::AddrInUse)
        {
            return Err(refusal!(
                "another program, such as systemd-resolved, already uses the port of {address}. {fix}"
            ));
        }
    }
    Ok(())
}

/// Has the running daemon apply the files on disk, under the rules of the reload guard.
pub(super) fn apply_files(host: &Host, local: &dyn LocalSite, accept: &[String]) -> Result<()> {
    if local.needs_restart() {
        // A new process takes over the sockets of the old one. If its reload guard refuses the
        // files, it serves the saved configuration, and only the reload below reports that.
        host.run(&["upgrade"])?;
    }

    let mut reload = vec!["reload".to_owned(), "--reason=pointsman install".to_owned()];
    reload.extend(accept.iter().map(|hash| format!("--accept={hash}")));
    host.run(&reload).map(drop).map_err(|why| {
        // The files are about to be restored, so a reload would accept nothing.
        InstallError::Refused(why.to_string().replace(
            "pointsman reload --accept",
            "pointsman install BUNDLE --accept",
        ))
    })
}

/// The package enables the daemon on every host.
pub(super) fn plan_without_site(plan: &mut InstallPlan<'_>, daemon: RunningDaemon) {
    if is_enabled(SITE_UNIT) || daemon == RunningDaemon::Placeholder {
        plan.add(
            "disable pointsman.service, because this host is no site",
            || {
                systemctl(&["disable", "--now", SITE_UNIT])?;
                Ok(())
            },
        );
    }
}

pub(super) fn plan_service<'a>(plan: &mut InstallPlan<'a>, host: &'a Host, daemon: RunningDaemon) {
    let has_guards = host
        .manifest()
        .hosts()
        .flat_map(|it| &it.servers)
        .any(|it| it.guard.is_some());

    // A site that was set up by hand, and already acts, is not interrupted.
    let is_admitted = host.record().is_admitted
        || !has_guards
        || host.config.mode == Mode::Observe
        || matches!(daemon, RunningDaemon::Site(Mode::Answer | Mode::Act));
    let has_units = units(host, false)
        .iter()
        .all(|(name, text)| unit_has(name, text));
    if is_admitted && has_units && daemon.is_site() && is_enabled(SITE_UNIT) {
        return;
    }

    let site = &host.config.site.name;
    let description = match (daemon.is_site(), is_admitted) {
        (true, true) => format!("update the units of the site {site}, without a restart"),
        (true, false) => format!("let the site {site} serve, once every guard knows it"),
        (false, _) => format!("start the site {site} as pointsman.service"),
    };
    plan.add(description, move || {
        let admission = if is_admitted { Ok(()) } else { admission(host) };
        for (name, text) in units(host, admission.is_err()) {
            write_unit(name, &text)?;
        }
        systemctl(&["enable", SITE_UNIT])?;

        let begins_to_act = !is_admitted && admission.is_ok();
        if !daemon.is_site() || begins_to_act {
            systemctl(&["restart", SITE_UNIT]).map_err(|_| has_failed(SITE_UNIT))?;
        }
        admission?;
        Ok(host.update_record(|record| record.is_admitted = true)?)
    });
}

/// While etcd is down, a guard lets its writer run if every site that it knows has lost etcd too. A
/// site that it does not know could still reach etcd, and promote a second writer.
fn admission(host: &Host) -> Applied {
    let site = &host.config.site.name;
    let waits =
        |reason: String| Halt::Waits(format!("{site} only observes, and serves no DNS, {reason}"));

    let Some(store) = &host.config.store.etcd else {
        return Ok(());
    };
    let registered = host.runtime.block_on(registered_guards(store));
    let registered = registered.map_err(|_| waits("until etcd has a quorum".to_owned()))?;
    if registered.is_empty() {
        return Ok(());
    }

    // A guard that is being restarted is missing for a moment, and may return without this site.
    let mut unaware = Vec::new();
    for other in host.manifest().hosts() {
        for server in &other.servers {
            let Some(guard) = &server.guard else { continue };
            let knows_site = registered.iter().any(|it| {
                it.cluster == server.cluster
                    && it.region == server.region
                    && it.name == guard.name
                    && it.setup.sites.contains(site)
            });
            if !knows_site {
                unaware.push(other.name.as_str());
            }
        }
    }

    if unaware.is_empty() {
        return Ok(());
    }
    Err(waits(format!(
        "until every guard asks it: install the new bundle on {}",
        unaware.join(", ")
    )))
}

/// The files below /etc/systemd/system. A unit that the operator has put there stays.
fn units(host: &Host, only_observes: bool) -> Vec<(&'static str, String)> {
    let mut drop_in = WRITTEN_UNIT.to_owned();
    if host.plan().etcd.is_some() {
        drop_in += &format!("[Unit]\nAfter={ETCD_UNIT}\n\n");
    }
    drop_in += &format!(
        "[Service]\nEnvironment=POINTSMAN_SITE={}\n",
        host.config.site.name
    );
    if only_observes {
        drop_in += "# Until every guard knows this site.\nEnvironment=POINTSMAN_OBSERVE=true\n";
    }
    let mut units = vec![(SITE_DROP_IN, drop_in)];

    let present = fs::read_to_string(Path::new(DIRECTORY).join(SITE_UNIT));
    if present.map_or(!has_package(), |text| text.starts_with(WRITTEN_UNIT)) {
        let shipped = include_str!("../../../../../systemd/pointsman.service");
        let shipped = shipped.replace(USUAL_PROGRAM, &host.program.path().to_string_lossy());
        units.push((SITE_UNIT, format!("{WRITTEN_UNIT}{shipped}")));
    }
    units
}

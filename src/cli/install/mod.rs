//! `install` and `uninstall`: set up a host from its bundle, and remove its services again.
//!
//! A run first examines the host and plans all changes, so that it can refuse before the first
//! one. A change that needs another host waits, and a service completes it later. No change
//! restarts a database or changes its role.

mod etcd;
mod etcd_cluster;
mod etcd_predecessor;
mod etcd_program;
mod files;
mod host;
mod mysql;
mod network;
mod plan;
mod postgres;
mod program;
mod record;
mod redis;
mod removal;
mod resume;
mod server;
mod services;
mod site;
mod source;
mod steps;
mod surplus;
mod system;
mod verify;

use std::path::{Path, PathBuf, absolute};

use self::host::Host;
use self::plan::InstallReport;
use self::record::InstallRecord;
use self::resume::RESUME_UNIT;
use self::steps::Steps;
use super::args::{CONFIG, Common, Consent, InstallArguments, Output};
use super::exit::{Done, Exit};

pub(super) fn run(common: &Common, given: &InstallArguments) -> Done {
    let common = &of_this_host(common)?;
    if given.resume {
        return resume::run(common);
    }

    let bundle = given
        .bundle
        .as_deref()
        .map(|path| source::read(Some(path)))
        .transpose()?;
    let _lock = record::lock().map_err(Exit::Missing)?;
    let mut record = InstallRecord::load().map_err(Exit::Missing)?;
    let bundle = match bundle {
        Some(bundle) => bundle,
        None if record.bundle.is_some() => source::read(None)?,
        None => {
            return Err(refused(
                "name this host's bundle, which `pointsman init` writes".to_owned(),
            ));
        }
    };
    source::ensure_for_this_host(&bundle.manifest, &record, given.host.as_deref())
        .map_err(refused)?;
    keep_options(&mut record, given);

    let host = Host::new(bundle, record)?;
    let name = &host.plan().name;
    let steps = Steps::new(&host, common).map_err(refused)?;
    let plan = steps.all(given).map_err(refused)?;
    if !plan
        .confirm(name, given.consent, common.output)
        .map_err(Exit::No)?
    {
        plan.report(name)
            .show(common.output, "Nothing was changed.");
        return Ok(());
    }

    let mut report = plan.apply(name);
    if report.failure.is_none() || !report.waiting.is_empty() {
        let scheduled = resume::schedule(&host, !report.waiting.is_empty());
        report.failure = report.failure.or(scheduled.err());
    }
    if report.failure.is_none() {
        report.failure = verify::own_services(&host, common, !report.waiting.is_empty()).err();
        report.missing = verify::missing(&host);
    }

    let result = if report.waiting.is_empty() {
        format!("{name} is installed.")
    } else {
        format!(
            "{name} needs no further command. `journalctl -u {RESUME_UNIT}` shows its progress."
        )
    };
    finish(common, report, &result)
}

pub(super) fn uninstall(common: &Common, consent: Consent) -> Done {
    let common = &of_this_host(common)?;
    let _lock = record::lock().map_err(Exit::Missing)?;
    let record = InstallRecord::load().map_err(Exit::Missing)?;
    if record.bundle.is_none() {
        InstallReport::default().show(common.output, "No bundle is installed on this host.");
        return Ok(());
    }

    let host = Host::new(source::read(None)?, record)?;
    let name = &host.plan().name;
    let plan = removal::plan(&host).map_err(refused)?;
    if !plan
        .confirm(name, consent, common.output)
        .map_err(Exit::No)?
    {
        plan.report(name)
            .show(common.output, "Nothing was changed.");
        return Ok(());
    }
    finish(common, plan.apply(name), &format!("{name} is uninstalled."))
}

/// The options with which the daemon of this host is reached.
fn of_this_host(common: &Common) -> Result<Common, Exit> {
    if !rustix::process::geteuid().is_root() {
        return Err(Exit::No(
            "run this command as root, for example with sudo".to_owned(),
        ));
    }
    if !Path::new("/run/systemd/system").exists() {
        return Err(Exit::No(
            "systemd does not run here: use `pointsman init --manual`, or the container image"
                .to_owned(),
        ));
    }

    Ok(Common {
        config: CONFIG.into(),
        control: None,
        ..common.local()
    })
}

fn keep_options(record: &mut InstallRecord, given: &InstallArguments) {
    let path = |given: &Option<PathBuf>| given.as_deref().and_then(|it| absolute(it).ok());
    let kept = &mut record.options;

    // An operator deletes the file with the password after the installation.
    let earlier_password = kept.password_file.take().filter(|it| it.exists());
    kept.password_file = path(&given.password_file).or(earlier_password);
    kept.etcd_program = path(&given.etcd_program).or(kept.etcd_program.take());
    kept.login = given.login.clone().or(kept.login.take());
}

fn refused(why: String) -> Exit {
    Exit::No(format!(
        "{}.\nNothing was changed.",
        why.trim_end_matches('.')
    ))
}

fn finish(common: &Common, report: InstallReport, result: &str) -> Done {
    match (&report.failure, common.output) {
        (None, _) => {
            report.show(common.output, result);
            Ok(())
        }
        (Some(why), Output::Json) => {
            Err(Exit::No(why.clone()).with_field("report", serde_json::json!(report)))
        }
        (Some(why), Output::Text) => {
            report.show(common.output, result);
            Err(Exit::No(format!(
                "{why}\nThe later changes were not made. Fix that, and repeat this command."
            )))
        }
    }
}

//! Gives an empty cluster the primary's settings and access rules.

use std::path::PathBuf;
use std::rc::Rc;

use pointsman_bundle::new_standby::{SettingDifferences, setting_line, with_rules_of_primary};

use super::copy::NewStandby;
use super::local::RunningCluster;
use crate::error::Result;
use crate::setup::network::listen_address;
use crate::setup::plan::InstallPlan;
use crate::setup::server::{ensure_replaceable, read_settings, replace};

/// A server whose data directory is gone keeps the configuration that it has had.
pub(super) fn plan<'a>(plan: &mut InstallPlan<'a>, standby: &Rc<NewStandby<'a>>) -> Result<()> {
    let Some(running) = &standby.local.running else {
        return Ok(());
    };

    plan_settings(plan, standby, running)?;
    plan_rules(plan, standby, running)
}

fn plan_settings<'a>(
    plan: &mut InstallPlan<'a>,
    standby: &Rc<NewStandby<'a>>,
    running: &RunningCluster,
) -> Result<()> {
    let primary = &standby.primary;
    let address = &standby.server.address;
    let mut differences =
        SettingDifferences::between(&running.facts.settings, &primary.facts.settings);

    // The primary's list may have addresses that only its own host has.
    if running.facts.listens_only_locally() {
        let own = listen_address(address).ip();
        let listened = if primary.facts.setting("listen_addresses") == "*" || own.is_unspecified() {
            "*".to_owned()
        } else {
            format!("localhost,{own}")
        };
        differences
            .adopted
            .insert("listen_addresses".to_owned(), listened);
    }

    let path = PathBuf::from(running.facts.setting("config_file"));
    if !differences.kept.is_empty() {
        let lines = differences.kept.iter();
        plan.note(format!(
            "{address} keeps its own values of these settings in {}. The primary has:\n{}",
            path.display(),
            String::from_iter(lines.map(|(name, value)| setting_line(name, value)))
        ));
    }

    // An interrupted run may have added them.
    let earlier = read_settings(&standby.local.account, &path)?;
    let lines = differences.adopted.iter();
    let lines = lines.map(|(name, value)| setting_line(name, value));
    let lines = String::from_iter(lines);
    let added = format!(
        "\n# As on {}, which this server has copied.\n",
        primary.address
    ) + &String::from_iter(lines.bytes().map(char::from));
    if lines.is_empty() || earlier.ends_with(&added) {
        return Ok(());
    }
    ensure_replaceable(&standby.local.account, &path)?;

    // A value such as that of `archive_command` may have a password.
    let names = Vec::from_iter(differences.adopted.into_keys());
    let description = format!(
        "add these settings of the primary to {}:\n{}",
        path.display(),
        Vec::from_iter(names.chunks(4).map(|it| it.join(", "))).join(",\n")
    );
    let standby = Rc::clone(standby);
    plan.add(description, move || {
        Ok(replace(&standby.local.account, &path, &(earlier + &added))?)
    });
    Ok(())
}

fn plan_rules<'a>(
    plan: &mut InstallPlan<'a>,
    standby: &Rc<NewStandby<'a>>,
    running: &RunningCluster,
) -> Result<()> {
    let Some(files) = &standby.primary.access_files else {
        plan.note(format!(
            "{} does not show its pg_hba.conf. Copy the rules of your applications to this host, \
             and reload the server. Otherwise it refuses them after a failover.",
            standby.primary.address
        ));
        return Ok(());
    };

    for (setting, primarys) in ["hba_file", "ident_file"].into_iter().zip(files) {
        let path = PathBuf::from(running.facts.setting(setting));
        let earlier = read_settings(&standby.local.account, &path)?;
        let Some(text) = with_rules_of_primary(&earlier, primarys) else {
            continue;
        };
        ensure_replaceable(&standby.local.account, &path)?;

        let standby = Rc::clone(standby);
        let description = format!("put the rules of the primary into {}", path.display());
        plan.add(description, move || {
            let Some(running) = &standby.local.running else {
                return Ok(());
            };
            let replaced = running.psql.replace_rules(&path, &earlier, &text);
            Ok(replaced.map_err(|why| {
                why.followed_by("Copy the files that the primary's rules name to this host.")
            })?)
        });
    }
    Ok(())
}

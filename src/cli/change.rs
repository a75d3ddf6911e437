//! `diff` and `reload`: shows a change of the configuration, and applies it.

use std::sync::Arc;

use pointsman_control::{Reloaded, Served};
use pointsman_decide::{Conditions, Setup};
use pointsman_diff::{Diff, Hazard, compare};
use pointsman_sys as sys;
use serde_json::json;

use super::args::{Common, DiffArguments, FailOn, Output, ReloadArguments};
use super::client;
use super::exit::{Done, Exit};
use super::paste::pasted;
use super::text::{print, print_json};

pub(super) fn reload(common: &Common, arguments: &ReloadArguments) -> Done {
    let ReloadArguments { zone, accept, dry_run, confirm_within, confirm, roll_back, reason, owner } =
        arguments;
    // Separate routes, because an older daemon would ignore a new parameter and simply reload.
    let route = match confirm_within {
        _ if *confirm => "/v1/reload/confirm",
        _ if *roll_back => "/v1/reload/rollback",
        _ if *dry_run => "/v1/reload/preview",
        Some(_) => "/v1/reload/trial",
        None => "/v1/reload",
    };
    let query = [
        ("zone", zone.clone()),
        ("accept", Some(accept.join(","))),
        ("seconds", confirm_within.map(|span| span.as_secs().to_string())),
        ("owner", Some(client::owner(common, owner.clone()))),
        ("reason", reason.clone()),
    ];
    let query: Vec<_> = query.iter().filter_map(|(key, value)| Some((*key, value.as_deref()?))).collect();
    let Reloaded { said, changes } = client::post(common, route, &query)?;
    match common.output {
        Output::Json => print_json(&json!({"message": said, "changes": changes})),
        Output::Text => print(&format!("{}\n", pasted(common, &said))),
    }
    Ok(())
}

pub(super) fn diff(common: &Common, arguments: &DiffArguments) -> Done {
    let (old, conditions, new) = match arguments.files.as_slice() {
        [old, new] => (sys::load_for_analysis(old)?.0, Conditions::default(), new),
        files => {
            let (old, conditions) = served(common)?;
            (old, conditions, files.first().unwrap_or(&common.config))
        }
    };
    let (new, hazards) = sys::load_for_comparison(new, &old, &conditions)?;
    let changes = compare(&old, &new, &conditions);
    let is_enforced = old.config.reload_guard.and(new.config.reload_guard).enforce;
    match common.output {
        Output::Json => {
            let hazards = hazards.iter().map(|it| json!({"description": it.description, "hash": it.hash}));
            print_json(&json!({
                "site": new.config.site.name,
                "changes": changes,
                "hazards": hazards.collect::<Vec<_>>(),
                "guard_enforced": is_enforced,
            }));
        }
        Output::Text => print(&text(&changes, arguments.all, &hazards, is_enforced)),
    }
    match arguments.fail_on {
        Some(FailOn::Change) if !changes.is_empty() => Err(Exit::No(String::new())),
        Some(FailOn::Hazard) if !hazards.is_empty() => Err(Exit::No(String::new())),
        _ => Ok(()),
    }
}

/// The configuration that the daemon serves, and its health and orders. Configurations that are read afterwards are
/// read for the daemon's site.
pub(super) fn served(common: &Common) -> Result<(Arc<Setup>, Conditions), Exit> {
    let Served { configuration, conditions, objects } = client::get(common, "/v1/configuration", &[])?;
    sys::name_site(configuration.site().to_owned());
    let setup = sys::load_copy_for_analysis(&configuration).map_err(|errors| {
        Exit::Missing(
            "the daemon's configuration cannot be read; try `pointsman reload --dry-run`".to_owned(),
        )
        .caused_by(&errors)
    })?;
    Ok((objects.map_or_else(|| Arc::clone(&setup), |objects| setup.with_declared(objects, None)), conditions))
}

fn text(changes: &Diff, all: bool, hazards: &[Hazard], is_enforced: bool) -> String {
    let details = changes.details(if all { usize::MAX } else { Diff::SUMMARY_ENTRIES });
    let mut parts = vec![format!("{}\n", changes.headline()), details];
    if !hazards.is_empty() {
        let title =
            if is_enforced { "The reload guard refuses this change" } else { "The reload guard warns" };
        let lines = hazards.iter().map(|it| format!("  {} (--accept {})\n", it.description, it.hash));
        parts.push(format!("{title}\n{}", lines.collect::<String>()));
    }
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}

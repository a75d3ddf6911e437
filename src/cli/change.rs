//! `reload`, and the configuration that the daemon serves.

use std::sync::Arc;

use pointsman_control::Served;
use pointsman_decide::{Setup, TrafficConditions};
use pointsman_sys as sys;
use serde_json::{Value, json};

use super::args::{Common, Output, ReloadArguments};
use super::client;
use super::exit::{Done, Exit};
use super::paste::pasted;
use super::text::{print, print_json};

pub(super) fn reload(common: &Common, arguments: &ReloadArguments) -> Done {
    let ReloadArguments {
        zone,
        accept,
        dry_run,
        confirm_within,
        confirm,
        roll_back,
        reason,
        owner,
    } = arguments;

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
        (
            "seconds",
            confirm_within.map(|span| span.as_secs().to_string()),
        ),
        ("owner", Some(client::owner(common, owner.clone()))),
        ("reason", reason.clone()),
    ];
    let query: Vec<_> = query
        .iter()
        .filter_map(|(key, value)| Some((*key, value.as_deref()?)))
        .collect();
    let reply: Value = client::post(common, route, &query)?;
    let message = reply["said"].as_str().unwrap_or_default();
    match common.output {
        Output::Json => print_json(&json!({
            "message": message,
            "changes": reply["changes"],
            "hazards": reply.get("hazards").unwrap_or(&json!([])),
            "hash": reply["hash"],
        })),
        Output::Text => print(&format!("{}\n", pasted(common, message))),
    }

    Ok(())
}

/// The configuration that the daemon serves, and its health and orders. Configurations that are
/// read afterwards are read for the daemon's site.
pub(super) fn served(common: &Common) -> Result<(Arc<Setup>, TrafficConditions), Exit> {
    let Served {
        configuration,
        conditions,
        objects,
    } = client::get(common, "/v1/configuration", &[])?;
    sys::name_site(configuration.site().to_owned());
    let setup = sys::load_copy_for_analysis(&configuration).map_err(|errors| {
        Exit::Missing(
            "the daemon's configuration cannot be read; try `pointsman reload --dry-run`"
                .to_owned(),
        )
        .caused_by(&errors)
    })?;
    Ok((
        objects.map_or_else(
            || Arc::clone(&setup),
            |objects| setup.with_declared(objects, None),
        ),
        conditions,
    ))
}

//! `region list` and `site list`: single tables of `status`.

use pointsman_decide::view::Status;

use super::args::{Common, Output};
use super::exit::Done;
use super::paste::pasted;
use super::text::{print, print_json};
use super::{client, status_tables};

pub(super) fn regions(common: &Common) -> Done {
    let status: Status = client::get(common, "/v1/status", &[])?;
    match common.output {
        Output::Json => print_json(&status.regions),
        Output::Text => print_table(common, &status, "Regions", "there are no regions"),
    }
    Ok(())
}

pub(super) fn sites(common: &Common) -> Done {
    let status: Status = client::get(common, "/v1/status", &[])?;
    let alone = format!(
        "this is the site {}; it uses no etcd, and so knows no other site",
        status.site
    );
    match common.output {
        Output::Json => print_json(&status.sites),
        Output::Text => print_table(common, &status, "Sites", &alone),
    }
    Ok(())
}

fn print_table(common: &Common, status: &Status, title: &str, if_empty: &str) {
    let tables = status_tables::titled(status, true);
    match tables.iter().find(|(name, _)| *name == title) {
        Some((_, table)) => print(&pasted(common, &table.to_string())),
        None => print(&format!("{if_empty}\n")),
    }
}

//! `site`: the advice for a BGP speaker, and the orders that drain and release a site.

use std::time::Duration;

use pointsman_decide::OrderKind;
use pointsman_decide::anycast::{Advice, Announcement};
use serde_json::json;

use super::args::{Common, Output, SiteCommand, Why};
use super::exit::{Done, Exit};
use super::{client, list, order, remote, text};

/// A daemon that takes longer to answer is withdrawn.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

pub(super) fn run(common: &Common, command: SiteCommand) -> Done {
    match command {
        SiteCommand::List => list::sites(common),
        SiteCommand::Anycast => anycast(common),
        SiteCommand::Drain {
            site,
            expires,
            even_if_last,
            why,
        } => give(
            common,
            why,
            OrderKind::DrainSite {
                site,
                expires: order::from_now(expires),
                even_if_last,
            },
        ),
        SiteCommand::Release { site, why } => give(common, why, OrderKind::ReleaseSite { site }),
    }
}

fn give(common: &Common, why: Why, what: OrderKind) -> Done {
    let features: serde_json::Value = client::get(common, "/v1/orders/features", &[])?;
    if !features["features"]
        .as_array()
        .is_some_and(|all| all.iter().any(|it| it == "site_drain"))
    {
        return Err(client::too_old());
    }
    order::give(common, why, what)
}

fn anycast(common: &Common) -> Done {
    // Exit code 1 would withdraw the site.
    let unusable = |exit: Exit| Exit::Missing(exit.message().to_owned());
    remote::ensure_one_site(&common.remote).map_err(unusable)?;
    let (state, cause, reason) = match client::poll(common, "/v1/anycast", ANSWER_WAIT)? {
        Ok(Announcement {
            state,
            cause,
            reason,
        }) => (state, json!(cause), reason),
        Err(why) => (
            Advice::Withdraw,
            json!("unreachable"),
            why.replace('\n', "; "),
        ),
    };

    match common.output {
        Output::Json => {
            text::print_json(&json!({"state": state, "cause": cause, "reason": reason}));
        }
        Output::Text => text::print(&format!("{}: {reason}\n", state.as_str())),
    }

    match state {
        Advice::Announce => Ok(()),
        Advice::LastResort => Err(Exit::LastResort),
        Advice::Withdraw => Err(Exit::No(String::new())),
    }
}

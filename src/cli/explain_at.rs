//! `explain --at`: shows what a name was answered with at an earlier time, and why.

use std::fmt::Write as _;

use pointsman_base::{Health, Prefix};
use pointsman_report::history::{When, precise};
use pointsman_report::past::{
    Clients, PastAnswer, PastOutcome, PastRegion, PastView, Response, ResponseKind,
};
use pointsman_store_protocol::frame::Condition;

use super::args::{Common, Output};
use super::exit::{Done, Exit};
use super::history::{self, one_line};
use super::text::{Paint, both_ways, painted, print, print_json, table};

/// Most answers to different clients that are listed.
const OUTCOMES_MAX: usize = 8;

pub(super) fn run(common: &Common, name: &str, client: Option<Prefix>, at: When) -> Done {
    let client = client.map(|client| client.to_string());
    let query = [
        ("name", Some(name.to_owned())),
        ("at", Some(at.to_string())),
        ("client", client),
    ];
    let view: PastView = history::get(common, "/v1/history/answer", &query)?;
    match common.output {
        Output::Json if view.answer.is_none() => {
            let mut fields = serde_json::json!(view);
            fields["error"] = text(name, &view).lines().next().into();
            print_json(&fields);
        }
        Output::Json => print_json(&view),
        Output::Text => print(&text(name, &view)),
    }

    view.answer.map(drop).ok_or(Exit::No(String::new()))
}

fn text(name: &str, view: &PastView) -> String {
    let site = &view.site;
    let at = precise(view.at);
    match (&view.answer, &view.gap) {
        (Some(answer), _) => format!("at {at}, {site} answered {}", describe(answer)),
        (None, Some(gap)) => {
            let before = view
                .last_known
                .as_ref()
                .zip(gap.from)
                .map(|(answer, from)| {
                    format!(
                        "\nbefore that, at {}, {site} answered {}",
                        precise(from),
                        describe(answer)
                    )
                });
            format!(
                "{site} cannot tell what it answered at {at}\n{gap}\n{}",
                before.unwrap_or_default()
            )
        }
        (None, None) => format!(
            "at {at}, `{name}` was neither a service nor one of a service's names at {site}\n\
             static records, ALIAS records and dynamic updates are not recorded; `pointsman \
             history --kind reload` lists when files were applied\n"
        ),
    }
}

fn describe(answer: &PastAnswer) -> String {
    let mut out = format!("{} with TTL {} s\n", answer.service, answer.ttl);
    let mut line = |label: &str, text: &str| {
        let _ = writeln!(out, "  {label:<9}{}", one_line(text));
    };
    for caveat in &answer.caveats {
        line("note", &caveat.to_string());
    }

    for PastOutcome {
        clients,
        rule,
        responses,
    } in answer.outcomes.iter().take(OUTCOMES_MAX)
    {
        match clients {
            Clients::All | Clients::Asked => {}
            Clients::Unlocated => {
                line(
                    "clients",
                    "of unknown location, and those that the policy treated alike",
                );
            }
            Clients::Located => line("clients", "in other locations"),
        }

        for response in responses {
            line("answer", &describe_response(response, responses.len() > 1));
        }

        line("rule", rule);
    }

    if answer.outcomes.len() > OUTCOMES_MAX {
        line(
            "",
            &format!(
                "and {} more; --output json has them all",
                answer.outcomes.len() - OUTCOMES_MAX
            ),
        );
    }

    line(
        "names",
        &answer
            .names
            .iter()
            .map(|name| both_ways(name))
            .collect::<Vec<_>>()
            .join(", "),
    );
    line("policy", &answer.policy);
    if answer.blind {
        line("held", "this site was blind");
    }

    let row = |region: &PastRegion| {
        let answered = if region.answered {
            painted("yes", Paint::Good)
        } else {
            painted("no", Paint::Dim)
        };
        vec![
            region.region.as_str().into(),
            answered,
            one_line(&describe_region(region, answer)).into(),
        ]
    };

    let rows: Vec<_> = answer.regions.iter().map(row).collect();
    let _ = write!(out, "\n{}", table(&["REGION", "ANSWERED", "STATE"], &rows));
    if !answer.causes.is_empty() {
        let _ = write!(out, "\ncaused by:\n{}", history::entries(&answer.causes));
    }

    out
}

fn describe_response(response: &Response, with_share: bool) -> String {
    let share = if with_share {
        format!("{:.1} % ", response.percent)
    } else {
        String::new()
    };
    match response.kind {
        ResponseKind::Records => {
            format!(
                "{share}{}: {}",
                response.regions.join(" + "),
                response.records.join(", ")
            )
        }
        ResponseKind::Nodata => format!("{share}no records (NODATA)"),
        ResponseKind::Servfail => format!("{share}SERVFAIL"),
    }
}

fn describe_condition(Condition { health, since, why }: &Condition) -> String {
    match health {
        Health::Healthy => health.to_string(),
        _ => format!("{health} since {}: {why}", precise(*since)),
    }
}

fn describe_region(region: &PastRegion, answer: &PastAnswer) -> String {
    let health = match (
        region.condition.as_ref().map(describe_condition),
        region.unmeasured,
    ) {
        (Some(health), false) => health,
        (Some(health), true) => format!("unknown, last known {health}"),
        (None, _) => "not measured".to_owned(),
    };

    let share = answer
        .dial
        .as_ref()
        .map(|dial| dial.shares.get(&region.region).copied().unwrap_or(0));
    let facts = [
        Some(health),
        region
            .own_checks
            .as_ref()
            .map(|own| format!("the service's own checks: {}", describe_condition(own))),
        region
            .alias_gone
            .then(|| "its alias target had no address".to_owned()),
        region.order.as_ref().map(ToString::to_string),
        region.quarantined.then(|| "quarantined".to_owned()),
        region.withdrawn.then(|| "out of service".to_owned()),
        share.map(|share| format!("dialled to {share}")),
    ];
    facts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

//! `workflow ready`: shows whether workflows could be carried out now, and what to do if not.

use std::collections::BTreeSet;

use pointsman_base::{Timestamp, legible_in_full, no_such};
use pointsman_config::Mode;
use pointsman_decide::view::Status;
use pointsman_workflow::{Readiness, Rehearsal, Survival, script};

use super::args::{Common, Output};
use super::client;
use super::exit::{Done, Exit};
use super::text::{Paint, ago, colour, complain, paint, painted, print, print_json, table};

/// Has the daemon test now, and warns if the result that it has is an earlier one.
pub(super) fn refresh(common: &Common, workflow: Option<&str>) {
    match client::test_readiness(common, workflow) {
        Ok(false) => {
            complain("the test has not ended in time; this is the result of the previous one");
        }
        // The caller may lack the permission, and daemons of release 0.1 do not know the request.
        Err(Exit::No(why)) => {
            complain(&format!(
                "this is the result of the last test, because a new one was refused: {why}"
            ));
        }
        // The next request reports a daemon that cannot be reached.
        Ok(true) | Err(_) => {}
    }
}

pub(super) fn run(common: &Common, workflow: Option<&str>) -> Done {
    refresh(common, workflow);
    let status: Status = client::get(common, "/v1/status", &[])?;
    let known = status
        .workflows
        .iter()
        .map(|workflow| workflow.name.as_str());
    if let Some(name) = workflow
        && !known.clone().any(|known| known == name)
    {
        let known: Vec<_> = known.collect();
        return Err(Exit::Missing(no_such("workflow", name, &known)));
    }

    let wanted = |of: &Readiness| workflow.is_none_or(|name| name == of.workflow);
    let ready: Vec<Readiness> = status.readiness.into_iter().filter(wanted).collect();
    if common.output == Output::Json {
        print_json(&ready);
    } else if ready.is_empty() && status.workflows.is_empty() {
        print("there are no workflows\n");
    } else if ready.is_empty() && status.sites.iter().any(|it| it.here && it.is_witness) {
        return Err(Exit::No(
            "a witness runs no workflow: run this command at another site".to_owned(),
        ));
    } else if ready.is_empty() {
        return Err(Exit::No(
            "no readiness test has finished yet: try again in a moment".to_owned(),
        ));
    } else {
        print(&show(&ready, status.at, status.mode));
        for fault in &status.site_faults {
            let Some(channel) = &fault.channel else {
                continue;
            };
            complain(&format!(
                "warning: {} cannot notify the channel `{channel}`: {}",
                fault.site, fault.why
            ));
        }
    }

    if ready
        .iter()
        .all(|of| would_work(of) && of.postponed.is_none())
    {
        Ok(())
    } else {
        Err(Exit::No(String::new()))
    }
}

fn would_work(of: &Readiness) -> bool {
    of.is_ready() && !of.rehearsals.iter().any(Rehearsal::is_broken)
}

/// What the next outage would bring, for the loss of a whole region that goes worst.
fn verdict(of: &Readiness) -> (&'static str, Paint) {
    if of.postponed.is_some() {
        return ("busy", Paint::Warn);
    }
    if !would_work(of) {
        return ("not ready", Paint::Bad);
    }

    let of_regions = of
        .rehearsals
        .iter()
        .filter(|it| it.lost.writer_of.is_none());
    match of_regions.map(|rehearsal| rehearsal.result).max() {
        Some(Survival::Fails) => ("ready only if run manually", Paint::Warn),
        _ => ("ready", Paint::Good),
    }
}

fn show(ready: &[Readiness], now: Timestamp, mode: Mode) -> String {
    let mut out = String::new();
    for of in ready {
        let (verdict, tone) = verdict(of);
        let state = paint(verdict, tone, colour(false));
        out.push_str(&format!(
            "{}  {state}  tested {} ago\n",
            of.workflow,
            ago(of.at, now)
        ));
        out.extend(
            of.postponed
                .iter()
                .map(|why| format!("  it cannot be tested now: {why}\n")),
        );
        out.extend(
            of.rehearsals
                .iter()
                .map(|it| format!("  {}\n", legible_in_full(&it.to_string()))),
        );
        let trusted = BTreeSet::from_iter(of.rehearsals.iter().flat_map(|it| &it.trusted));
        out.extend(
            trusted
                .iter()
                .map(|what| format!("  taken on trust: {}\n", legible_in_full(what))),
        );
    }

    if mode != Mode::Act {
        out.push_str("no workflow runs yet: that needs `mode: act` in the configuration\n");
    }

    let rows: Vec<_> = ready
        .iter()
        .flat_map(|of| of.findings.iter().map(move |finding| (of, finding)))
        .map(|(of, finding)| {
            let weight = if finding.stops {
                painted("obstacle", Paint::Bad)
            } else {
                painted("advice", Paint::Warn)
            };
            vec![
                of.workflow.as_str().into(),
                finding.stage.as_str().into(),
                weight,
                finding.what.as_str().into(),
            ]
        })
        .collect();
    if !rows.is_empty() {
        out.push('\n');
        out.push_str(&table(&["WORKFLOW", "STAGE", "FOUND", "WHAT"], &rows));
    }

    let script = script(ready.iter().flat_map(|of| &of.findings));
    if !script.is_empty() {
        out.push_str(&format!(
            "\nto be pasted into the database's SQL client:\n\n{script}"
        ));
    }

    out
}

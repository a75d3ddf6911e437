//! One line that summarises an execution: where applications can write or where clients are sent,
//! since when writes have been unavailable, and the command that recovers.
//!
//! The line is based on current observations or, without those, on the reports of all stages and
//! attempts. An agent's newest text is not enough, because it covers only the last attempt.

use std::time::Duration;

use std::collections::BTreeMap;

use super::call::Shut;
use super::moves::{Move, Moved};
use super::seen::{NodeRole, Seen, SeenDatabase, SeenService, moment};
use super::{ExecutionView, OrderVerb, State};
use crate::command_lines::{quoted, run};

/// The time after a move within which probes see its writer.
const NOTICED_WITHIN: Duration = Duration::from_secs(30);

/// Returns the line; it is empty if the execution moves nothing.
pub fn headline(view: &ExecutionView, seen: &Seen) -> String {
    let databases: Vec<_> = view
        .moves
        .iter()
        .filter_map(|each| match &each.what {
            Moved::Database(name) => Some(database(name, each, seen, view)),
            Moved::Service(_) => None,
        })
        .collect();
    if !databases.is_empty() {
        return joined(databases, view);
    }

    // A service that moves in steps has several moves. Show the last completed move, or else the
    // last planned one.
    let last = |what: &Moved| {
        view.moves
            .iter()
            .filter(|each| each.what == *what)
            .max_by_key(|each| each.done)
    };
    let mut lines: Vec<String> = Vec::new();
    for each in &view.moves {
        let (Moved::Service(name), Some(last)) = (&each.what, last(&each.what)) else {
            continue;
        };
        if std::ptr::eq(each, last) {
            lines.push(service(name, each, seen, view));
        }
    }

    joined(lines, view)
}

/// One command continues all moves, so only the last line that has it keeps it.
fn joined(mut lines: Vec<String>, view: &ExecutionView) -> String {
    if let Some(sentence) = continuation(view).map(|it| format!(". {it}")) {
        for line in lines
            .iter_mut()
            .rev()
            .filter(|line| line.contains(&sentence))
            .skip(1)
        {
            *line = line.replacen(&sentence, "", 1);
        }
    }
    lines.join(". ")
}

fn continuation(view: &ExecutionView) -> Option<String> {
    let decision = view
        .decisions
        .iter()
        .find(|decision| !decision.commands.is_empty())?;
    let condition = if decision.choices.first() == Some(&OrderVerb::NotApplied) {
        ", if the call has had no effect"
    } else {
        ""
    };
    Some(format!("To continue{condition}: {}", decision.commands[0]))
}

fn database(name: &str, each: &Move, all: &Seen, view: &ExecutionView) -> String {
    // Observations that are older than the last attempt's result do not show it.
    let news = each.done.max(each.shut.as_ref().map(|shut| shut.since));
    let Some(seen) = all.databases.get(name).filter(|seen| seen.asked > news) else {
        return unobserved(name, each, all, view);
    };

    let writers: Vec<_> = seen.writers().collect();
    match writers.as_slice() {
        [(region, writer)] => {
            // Without a heartbeat the checks cannot tell whether a writer that answers can commit.
            if let Some(lost) = all
                .regions
                .get(*region)
                .filter(|it| each.done.is_none() && it.health.is_bad())
            {
                let health = lost.health;
                let since = moment(lost.since);
                return format!(
                    "The writer of `{name}` answers in {region}, which has been {health} since \
                     {since}"
                );
            }

            // A later change of the writer within the region had an outage of its own.
            let is_from_move = each
                .done
                .is_none_or(|done| writer.since <= done + NOTICED_WITHIN);
            let gap = match &each.gap {
                Some(gap) if is_from_move && each.to.iter().any(|to| to == region) => {
                    format!("; writes were unavailable for {gap} s before that")
                }
                _ => String::new(),
            };
            let since = moment(writer.since);

            // An old writer that has answered since the move is fenced, or will be in a moment.
            let out_of_sight = |old: &&str| {
                let node = seen.nodes.get(*old);
                node.is_some_and(|node| {
                    node.role == NodeRole::Silent && Some(node.since) <= each.done
                })
            };
            let old = each
                .unfenced
                .as_deref()
                .filter(out_of_sight)
                .map(unfenced)
                .unwrap_or_default();
            format!("Applications can write to `{name}` in {region} since {since}{gap}{old}")
        }
        [] => without_writer(name, each, (seen, all), view),
        several => {
            let regions: Vec<_> = several.iter().map(|(region, _)| *region).collect();
            format!(
                "`{name}` has more than one writer, in {}: what is written in one of them will be \
                 lost",
                regions.join(" and ")
            )
        }
    }
}

fn unfenced(old: &str) -> String {
    format!("; {old} could not be fenced, and clients that reach it may still write there")
}

fn without_writer(
    name: &str,
    each: &Move,
    (seen, all): (&SeenDatabase, &Seen),
    view: &ExecutionView,
) -> String {
    let shut_in = |region: &str| {
        each.shut
            .as_ref()
            .is_some_and(|shut| shut.region.as_deref() == Some(region))
    };
    let mut hidden = false;
    let nodes = seen.nodes.iter().map(|(region, node)| match node.role {
        NodeRole::Silent if shut_in(region) => format!("{region} was fenced and does not answer"),
        role => {
            hidden |= role == NodeRole::Silent;
            format!("{region} {}", role.describe())
        }
    });
    let nodes = nodes.collect::<Vec<_>>().join(", ");
    let since = seen
        .nobody_since
        .map_or_else(String::new, |since| format!(" since {}", moment(since)));
    let who = if hidden {
        format!("No reachable server accepts writes to `{name}`{since}: {nodes}")
    } else {
        format!("Nobody can write to `{name}`{since}: {nodes}")
    };

    // Running the move again would target the server that has just stopped responding.
    let is_silent = seen
        .nodes
        .iter()
        .any(|(region, node)| each.to.contains(region) && node.role == NodeRole::Silent);
    if is_silent && view.state.is_over() && each.done.is_some() {
        return who;
    }

    format!("{who}{}", recovery_commands(each, all, view))
}

/// The line for a database without current observations: what the attempts have reported.
fn unobserved(name: &str, each: &Move, all: &Seen, view: &ExecutionView) -> String {
    let to = each.to.join(", ");
    match (&each.done, &each.shut) {
        (Some(done), _) => {
            let old = each.unfenced.as_deref().map(unfenced).unwrap_or_default();
            format!(
                "{to} was made the writer of `{name}` at {}{old}",
                moment(*done)
            )
        }
        (None, Some(shut)) => {
            let place = shut
                .region
                .as_ref()
                .map_or_else(String::new, |region| format!(" in {region}"));
            let since = moment(shut.since);
            let who = format!(
                "Applications were shut out of `{name}`{place} at {since}, and no other server was \
                 promoted"
            );
            format!("{who}{}", recovery_commands(each, all, view))
        }
        (None, None) => format!("The writer of `{name}` was not moved"),
    }
}

fn service(name: &str, each: &Move, seen: &Seen, view: &ExecutionView) -> String {
    let Some(SeenService { regions, .. }) = seen.services.get(name) else {
        return match each.done {
            Some(done) => {
                format!(
                    "Clients of `{name}` were sent to {} at {}",
                    each.to.join(", "),
                    moment(done)
                )
            }
            None => format!("The clients of `{name}` were not moved"),
        };
    };

    let lost: BTreeMap<_, _> = regions
        .iter()
        .filter_map(|region| {
            Some((
                region,
                seen.regions
                    .get(region)
                    .filter(|seen| !seen.health.serves())?,
            ))
        })
        .collect();
    let description = regions.iter().map(|region| match lost.get(region) {
        Some(lost) => format!(
            "{region}, which has been {} since {}",
            lost.health,
            moment(lost.since)
        ),
        None => region.clone(),
    });
    let description = description.collect::<Vec<_>>().join(" and ");
    match (regions.is_empty(), lost.is_empty()) {
        (true, _) => format!(
            "Clients of `{name}` are sent nowhere{}",
            recovery_commands(each, seen, view)
        ),
        (false, true) => format!("Clients of `{name}` are sent to {description}"),
        (false, false) => {
            format!(
                "Clients of `{name}` are sent to {description}{}",
                recovery_commands(each, seen, view)
            )
        }
    }
}

/// The commands that recover, each as a sentence of its own. No command targets a lost region.
fn recovery_commands(each: &Move, seen: &Seen, view: &ExecutionView) -> String {
    let is_lost = |region: &str| {
        seen.regions
            .get(region)
            .is_some_and(|seen| !seen.health.serves())
    };
    let mut ways = Vec::new();
    match continuation(view) {
        Some(sentence) => ways.push(sentence),
        None if view.state.is_over() => match (&each.what, each.to.first()) {
            (Moved::Service(_), Some(to)) if is_lost(to) => {}
            (Moved::Service(name), Some(to)) => ways.push(format!(
                "To send them to {to}: pointsman dial {} {}=100 --reason \"…\"",
                quoted(name),
                quoted(to)
            )),
            _ if is_lost(&view.activate) => {}
            _ => ways.push(format!(
                "To run it again: {}",
                run(&view.workflow, &view.deactivate, &view.activate)
            )),
        },
        None if view.state == State::Paused => {}
        None => ways.push("The execution is still running".to_owned()),
    }

    if let Some(Shut {
        region, way_back, ..
    }) = each.shut.as_ref().filter(|shut| !shut.way_back.is_empty())
    {
        let place = region
            .as_ref()
            .map_or_else(String::new, |region| format!(" in {region}"));
        ways.push(format!(
            "To let applications write again{place}, if no other server was promoted: {way_back}"
        ));
    }

    ways.iter().map(|way| format!(". {way}")).collect()
}

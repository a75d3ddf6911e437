//! Checks a workflow as a whole, and against the configuration.
//!
//! Errors are contradictions that would send clients to a region that cannot serve them, or stages
//! that could never run. A file with warnings still loads.

use std::collections::BTreeSet;

use pointsman_base::{Diagnostics, RegionId, SECRET_STARTS, is_secret_key, show_span};
use pointsman_config::yaml::{Key, Node, Value};
use pointsman_config::{Config, Failback, SwitchedBy, Trigger, WorkflowUse};

use super::Written;
use crate::direction::{Direction, RequestedDirection, other};
use crate::plan::Plan;
use crate::{
    Contradiction, DatabaseRole, OnFailure, Op, Recovery, Shares, Side, Spec, Stage, TargetChoice,
    Workflow, recovery,
};

/// A mapping with at least this many keys in lexicographic order was probably sorted by a
/// formatter.
const SORTED_MIN: usize = 3;

/// What the file itself says about a stage, as opposed to defaults.
pub(super) struct Hints {
    pub written: Written,
    pub nodes: Vec<Node>,
}

pub(super) fn lint(
    workflow: &Workflow,
    hints: &[Hints],
    stages: &Node,
    use_: &WorkflowUse,
    config: &Config,
    diagnostics: &mut Diagnostics,
) {
    roles(workflow, config, diagnostics);
    moves(workflow, use_, config, diagnostics);
    order(workflow, hints, config, diagnostics);
    sorted(stages, diagnostics);
    undone(workflow, diagnostics);
    drills(workflow, use_, config, diagnostics);
    for (stage, hints) in workflow.stages.iter().chain(&workflow.finally).zip(hints) {
        unobservable(stage, diagnostics);
        too_long(stage, hints, diagnostics);
        failures(stage, diagnostics);
        hints
            .nodes
            .iter()
            .for_each(|node| credentials(None, node, diagnostics));
    }
}

/// Warns about a scheduled drill that would always be refused.
fn drills(workflow: &Workflow, use_: &WorkflowUse, config: &Config, diagnostics: &mut Diagnostics) {
    let for_a_share = use_
        .schedules
        .iter()
        .filter_map(|scheduled| scheduled.drill)
        .any(|drill| !drill.whole);
    let services = if for_a_share {
        workflow.services()
    } else {
        Default::default()
    };
    let mut services = services.into_iter();
    if let Some(service) =
        services.find(|id| config.services[*id].switched_by == SwitchedBy::Workflow)
    {
        let name = config.services.name(service);
        diagnostics
            .warn(
                &use_.place,
                format!("its drill never starts: `{name}` has `switched_by: workflow`"),
            )
            .help("a partial drill needs services with `switched_by: health`; write `whole: true`");
    }
}

/// Warns about a `rollback` that no failure can trigger.
fn undone(workflow: &Workflow, diagnostics: &mut Diagnostics) {
    let taken = workflow
        .stages
        .iter()
        .any(|stage| stage.policy.on_failure == OnFailure::Rollback);
    for stage in workflow
        .stages
        .iter()
        .filter(|stage| stage.rollback.is_some() && !taken)
    {
        diagnostics
            .warn(
                &stage.place,
                format!("the rollback of `{}` never runs", stage.name),
            )
            .help(
                "write `on_failure: rollback` at the stages whose failure should roll back the \
                 others, or in `defaults`",
            );
    }
}

/// If a workflow moves a writer, only that workflow may move the clients of the services it dials,
/// and only one site may run it.
fn roles(workflow: &Workflow, config: &Config, diagnostics: &mut Diagnostics) {
    let changes =
        |stage: &&Stage| stage.spec.cluster().is_some() || matches!(stage.spec, Spec::Bootstrap(_));
    let Some(changing) = workflow.stages.iter().find(changes) else {
        return;
    };

    if config.sites.len() > 1 && config.store.etcd.is_none() {
        diagnostics
            .error(
                &changing.place,
                format!(
                    "`{}` changes a role, and {} sites share this configuration",
                    changing.name,
                    config.sites.len()
                ),
            )
            .help(
                "with the embedded store each site would decide alone, and two could promote: give \
                 them a store in which they agree (`store: {etcd: …}`), or let one site run the \
                 workflow, with a configuration whose `sites` lists it alone",
            );
    }

    if workflow
        .stages
        .iter()
        .all(|stage| stage.spec.cluster().is_none())
    {
        return;
    }

    let dialled = workflow
        .stages
        .iter()
        .flat_map(|stage| stage.spec.services().iter().map(move |id| (stage, id)));
    for (stage, id) in dialled {
        let name = config.services.name(*id);
        let service = &config.services[*id];
        if service.switched_by == SwitchedBy::Health {
            diagnostics
                .error(
                    &stage.place,
                    format!(
                        "service `{name}` follows the health of its regions, and this workflow \
                         moves its writer"
                    ),
                )
                .help(
                    "clients would be sent to a standby: write `switched_by: workflow` at the \
                     service",
                );
        } else if let Failback::Auto { .. } = service.failback {
            diagnostics
                .error(
                    &stage.place,
                    format!(
                        "service `{name}` fails back automatically, but this workflow moves its \
                         writer"
                    ),
                )
                .help(
                    "clients would be sent back to a demoted writer: write `failback: manual` at \
                     the service",
                );
        }
    }
}

/// Checks that every move that a trigger can start is possible, and does what its direction says.
fn moves(workflow: &Workflow, use_: &WorkflowUse, config: &Config, diagnostics: &mut Diagnostics) {
    if config.regions.len() < 2 {
        diagnostics.error(
            &use_.place,
            "a workflow moves from one region to another; the configuration has fewer than two \
             regions",
        );
        return;
    }

    for trigger in &use_.when {
        let requested = RequestedDirection::of(trigger);
        let moves = possible(workflow, requested, config);
        if moves.is_empty() {
            report_trigger_without_move(workflow, use_, trigger, config, diagnostics);
            continue;
        }

        let region = config.regions.name(trigger.region);
        let starts = format!("when {region} turns {}", trigger.describe_turns());
        let mut found = Diagnostics::default();
        for direction in moves {
            if trigger.leaves() && direction.activate == trigger.region {
                found
                    .warn(
                        &trigger.place,
                        format!("this moves to {region}, and it starts {starts}"),
                    )
                    .help("no execution would start: `deactivate` must be the source region");
            }
            match workflow.plan(config, direction) {
                Ok(plan) => {
                    consistent(workflow, &plan, &mut found);
                    for wrong in plan.contradictions(config) {
                        let place = &workflow.stages[wrong.stage].place;
                        let then = if wrong.harms {
                            "; until then, no execution starts"
                        } else {
                            ""
                        };
                        found
                            .warn(place, format!("{} {starts}", wrong.description))
                            .help(format!("{}{then}", Contradiction::HINT));
                    }
                }
                Err(why) => {
                    let stage = why
                        .stage
                        .map_or(&use_.place, |stage| &workflow.stages[stage].place);
                    found.error(stage, why.message).maybe_help(why.help);
                }
            }
        }

        // For a return without `activate`, the first release checked the wrong direction and
        // accepted such files: they get warnings only.
        if trigger.leaves() || trigger.activate.is_some() {
            diagnostics.extend(found);
        } else {
            found.iter().for_each(|found| {
                diagnostics
                    .warn(&found.place, found.message.clone())
                    .maybe_help(found.help.clone());
            });
        }
    }

    for trigger in &use_.returns {
        super::returns::lint(workflow, trigger, config, diagnostics);
    }

    if use_.when.is_empty() && use_.returns.is_empty() {
        check_manual_moves(workflow, use_, config, diagnostics);
    }
}

/// Reports a trigger that starts nothing, because it does not lead from one region to another.
fn report_trigger_without_move(
    workflow: &Workflow,
    use_: &WorkflowUse,
    trigger: &Trigger,
    config: &Config,
    diagnostics: &mut Diagnostics,
) {
    let place = &use_.place;
    let region = config.regions.name(trigger.region);
    if workflow.activate == TargetChoice::Asked
        && RequestedDirection::of(trigger).activate.is_none()
    {
        diagnostics.error(place, "there are more than two regions, and no target region is set").help(
            "name it with `activate`, or dial a service whose policy is `failover`: its order then \
             decides",
        );
    } else if trigger.activate == Some(trigger.region) && config.regions.len() > 2 {
        diagnostics
            .error(
                place,
                "the region that flips is the target, and no source region is set",
            )
            .help("name it with `deactivate`");
    } else {
        let turns = trigger.describe_turns();
        diagnostics
            .warn(
                &trigger.place,
                format!(
                    "`activate` moves to {region}, and this starts when {region} turns {turns}"
                ),
            )
            .help("no execution would start: name another region, or none");
    }
}

/// Checks a workflow without triggers: at least one direction must be possible, and one must be
/// free of contradictions.
fn check_manual_moves(
    workflow: &Workflow,
    use_: &WorkflowUse,
    config: &Config,
    diagnostics: &mut Diagnostics,
) {
    let moves = possible(workflow, RequestedDirection::default(), config);
    let mut failed = Vec::new();
    let mut wrong = Vec::new();
    let tried = moves.len();
    for direction in moves {
        match workflow.plan(config, direction) {
            Ok(plan) => {
                consistent(workflow, &plan, diagnostics);
                wrong.push(plan.contradictions(config));
            }
            Err(why) => failed.push((direction, why)),
        }
    }

    let fatal = failed.len() == tried;
    for (direction, why) in failed {
        let stage = why
            .stage
            .map_or(&use_.place, |stage| &workflow.stages[stage].place);
        if fatal {
            diagnostics.error(stage, why.message).maybe_help(why.help);
        } else {
            let to = config.regions.name(direction.activate);
            let from = config.regions.name(direction.deactivate);
            let message = format!("cannot move from `{from}` to `{to}`: {}", why.message);
            diagnostics.warn(stage, message).maybe_help(why.help);
        }
    }

    if wrong
        .iter()
        .all(|wrong| wrong.iter().any(|wrong| wrong.harms))
    {
        for wrong in wrong.into_iter().next().into_iter().flatten() {
            diagnostics
                .warn(&workflow.stages[wrong.stage].place, wrong.description)
                .help(Contradiction::HINT);
        }
    }
}

/// The moves that are possible with the regions that `requested` names.
fn possible(workflow: &Workflow, requested: RequestedDirection, config: &Config) -> Vec<Direction> {
    let named = workflow
        .deactivate
        .filter(|region| Some(*region) != requested.activate);
    let from: Vec<RegionId> = match requested.deactivate.or(named) {
        Some(region) => vec![region],
        None => config.regions.ids().collect(),
    };
    let mut moves = Vec::new();
    for deactivate in from {
        let to: Vec<RegionId> = match (requested.activate, &workflow.activate) {
            (Some(region), _) => vec![region],
            (None, TargetChoice::Named(region)) => vec![*region],
            (None, TargetChoice::Other) => other(config, deactivate).into_iter().collect(),
            (None, TargetChoice::FirstFit(order)) => order.clone(),
            (None, TargetChoice::Asked) => Vec::new(),
        };

        let to = to.into_iter().filter(|activate| *activate != deactivate);
        moves.extend(to.map(|activate| Direction {
            activate,
            deactivate,
        }));
    }

    moves
}

/// Checks that a database gets only one writer, and that no traffic goes to a region whose database
/// is demoted.
fn consistent(workflow: &Workflow, plan: &Plan, diagnostics: &mut Diagnostics) {
    let databases: Vec<_> = plan
        .stages
        .iter()
        .zip(&workflow.stages)
        .filter_map(|(planned, stage)| match planned.op.inner() {
            Op::Database(database) => Some((database, stage)),
            _ => None,
        })
        .collect();
    for (n, (database, stage)) in databases.iter().enumerate() {
        for (earlier, first) in &databases[..n] {
            if earlier.cluster != database.cluster {
                continue;
            }

            let cluster = &database.cluster;
            let region = &database.region;
            match (earlier.role, database.role) {
                (DatabaseRole::Writer, DatabaseRole::Writer) => {
                    let message = format!(
                        "`{}` and `{}` both promote a writer of `{cluster}`",
                        first.name, stage.name
                    );
                    diagnostics
                        .error(&stage.place, message)
                        .help("a workflow can promote only one writer for each cluster");
                }
                (a, b) if a != b && earlier.region == *region => {
                    diagnostics.error(
                        &stage.place,
                        format!(
                            "`{}` and `{}` want opposite roles of `{cluster}` in `{region}`",
                            first.name, stage.name
                        ),
                    );
                }
                _ => {}
            }
        }
    }

    let demoted: BTreeSet<&str> = databases
        .iter()
        .filter(|(database, _)| database.role == DatabaseRole::Reader)
        .map(|(database, _)| database.region.as_str())
        .collect();
    for (position, (planned, stage)) in plan.stages.iter().zip(&workflow.stages).enumerate() {
        let Op::Dial(dial) = &planned.op else {
            continue;
        };

        let mut later = plan.stages[position + 1..].iter().map(|later| &later.op);
        if later
            .any(|later| matches!(later, Op::Dial(later) if later.services().eq(dial.services())))
        {
            continue;
        }

        for (region, share) in &dial.shares {
            if *share > 0 && demoted.contains(region.as_str()) {
                diagnostics
                    .warn(
                        &stage.place,
                        format!("sends traffic to `{region}`, whose database becomes a reader"),
                    )
                    .help("fine for a service that only reads");
            }
        }
    }
}

fn order(workflow: &Workflow, hints: &[Hints], config: &Config, diagnostics: &mut Diagnostics) {
    let database = |stage: &Stage| match &stage.spec {
        Spec::Database {
            cluster,
            role,
            region,
        } => Some((*cluster, *role, *region)),
        _ => None,
    };
    for (position, stage) in workflow.stages.iter().enumerate() {
        let ancestors = workflow.ancestors(position);
        if let Some((cluster, DatabaseRole::Reader, _)) = database(stage)
            && config.clusters[cluster].kind.is_spanning_patroni()
        {
            let promotes = |at: &usize| matches!(database(&workflow.stages[*at]), Some((of, DatabaseRole::Writer, _)) if of == cluster);
            if !ancestors.iter().any(promotes) {
                diagnostics
                    .error(&stage.place, "Patroni demotes its leader only when another server takes over")
                    .help(format!("let `{}` come after a stage with `role: writer`", stage.name));
            }
        } else if let Some((cluster, DatabaseRole::Reader, _)) = database(stage)
            && !hints[position].written.needs
            && let Some(promote) = workflow.stages[..position]
                .iter()
                .find(|other| matches!(database(other), Some((of, DatabaseRole::Writer, _)) if of == cluster))
        {
            diagnostics
                .warn(&stage.place, format!("`{}` promotes before `{}` demotes", promote.name, stage.name))
                .help("the old writer is fenced before the promotion whatever the order; confirm \
                       this order with `needs`, or demote first");
        }

        let Spec::Dial { shares, .. } = &stage.spec else {
            continue;
        };

        for (at, promote) in workflow.stages.iter().enumerate() {
            let Some((_, DatabaseRole::Writer, side)) = database(promote) else {
                continue;
            };

            let sent = match (shares, side) {
                (Shares::All(to) | Shares::Part(to, _), side) => *to == side,
                (Shares::Percent(shares), Side::Region(region)) => {
                    shares.get(&region).is_some_and(|share| *share > 0)
                }
                (Shares::Percent(_), _) => true,
            };

            if sent && !ancestors.contains(&at) {
                diagnostics
                    .warn(
                        &stage.place,
                        format!("`{}` does not wait for `{}`", stage.name, promote.name),
                    )
                    .help(format!(
                        "clients could arrive before the region has its writer: add `{}` to its \
                         `needs`",
                        promote.name
                    ));
            }
        }
    }
}

/// Most tools ignore the order of a mapping: a formatter that sorts it changes the workflow.
fn sorted(stages: &Node, diagnostics: &mut Diagnostics) {
    let keys: Vec<&str> = stages.keys().map(|key| key.text.as_str()).collect();
    if keys.len() >= SORTED_MIN && keys.is_sorted() {
        diagnostics
            .warn(
                &stages.place,
                "the stages are in lexicographic order: was this file sorted by a formatter?",
            )
            .help(
                "the order is the order of execution; if this order is intended, write the stages \
                 as a list, each with its `name`",
            );
    }
}

fn unobservable(stage: &Stage, diagnostics: &mut Diagnostics) {
    let Spec::Fixed(op) = &stage.spec else { return };
    if stage.policy.on_failure == OnFailure::Continue {
        return;
    }

    if recovery(op) == Recovery::Ask {
        diagnostics
            .warn(
                &stage.place,
                format!(
                    "if the outcome of `{}` gets lost, it waits for an operator",
                    stage.name
                ),
            )
            .help(
                "add `observe` to check the outcome, or `idempotent: true` if the stage can safely \
                 run twice",
            );
    }
}

fn too_long(stage: &Stage, hints: &Hints, diagnostics: &mut Diagnostics) {
    // A wait is one long attempt by default, and a default deserves no warning.
    let waits = matches!(&stage.spec, Spec::Fixed(Op::Wait(_))) && !hints.written.attempt_timeout;

    // An approval asks once.
    if !hints.written.limits || waits || matches!(&stage.spec, Spec::Fixed(Op::Approval(_))) {
        return;
    }

    let policy = &stage.policy;
    let retry = &stage.policy.retry;
    let pauses: std::time::Duration = (1..retry.max_attempts).map(|n| retry.ceiling(n)).sum();
    let worst = policy
        .attempt_timeout
        .saturating_mul(retry.max_attempts)
        .saturating_add(pauses);
    if worst > policy.timeout {
        diagnostics
            .warn(
                &stage.place,
                format!(
                    "{} attempts of {} with the waits between take up to {}: the timeout of {} \
                     cuts them short",
                    retry.max_attempts,
                    show_span(policy.attempt_timeout),
                    show_span(worst),
                    show_span(policy.timeout)
                ),
            )
            .help("lengthen `timeout`, or shorten `attempt_timeout` or `retry`");
    }
}

fn failures(stage: &Stage, diagnostics: &mut Diagnostics) {
    match (&stage.spec, stage.policy.on_failure) {
        (
            Spec::Database {
                role: DatabaseRole::Writer,
                ..
            },
            OnFailure::Continue,
        ) => {
            diagnostics
                .error(
                    &stage.place,
                    format!(
                        "`{}` promotes the writer, so the workflow cannot continue if it fails",
                        stage.name
                    ),
                )
                .help("clients would be sent to a standby: write `on_failure: pause`");
        }
        (Spec::Fixed(Op::Notify(_)), OnFailure::Abort | OnFailure::Pause) => {
            diagnostics
                .warn(
                    &stage.place,
                    format!(
                        "a notification that fails stops everything that needs `{}`",
                        stage.name
                    ),
                )
                .help("leave `on_failure` out: a notification then never fails a failover");
        }
        _ => {}
    }
}

/// A spec is kept in the journal and shown by the API, so a secret in it would leak.
fn credentials(key: Option<&Key>, node: &Node, diagnostics: &mut Diagnostics) {
    match &node.value {
        Value::Text(text) if looks_secret(key, text) => {
            diagnostics
                .error(
                    &node.place,
                    "this looks like a credential, and specs are kept in the journal",
                )
                .secret()
                .help(
                    "write a reference instead: `{file: …}`, `{env: …}` or `{credential: …}`, in \
                     `headers` or `env`",
                );
        }
        // `{file: …}` and its like are references, not secrets.
        Value::Map(entries) => {
            let reference = matches!(entries.as_slice(), [(key, _)] if ["file", "env", "credential"].contains(&key.text.as_str()));
            if !reference {
                entries
                    .iter()
                    .for_each(|(key, value)| credentials(Some(key), value, diagnostics));
            }
        }
        Value::List(items) => items
            .iter()
            .for_each(|item| credentials(key, item, diagnostics)),
        _ => {}
    }
}

fn looks_secret(key: Option<&Key>, text: &str) -> bool {
    let text = text.trim();

    // `${…}` is filled in at admission, with values that are not secret.
    if text.is_empty() || text.contains("${") {
        return false;
    }

    let by_start = SECRET_STARTS.iter().any(|start| {
        // A message may begin with such a word; a credential has no spaces.
        text.strip_prefix(start)
            .is_some_and(|rest| rest.len() >= 8 && !rest.contains(char::is_whitespace))
    });

    // `--password=…`, `token=…`
    let by_argument = text
        .split_once('=')
        .is_some_and(|(name, value)| !value.is_empty() && is_secret_key(name));
    key.is_some_and(|key| is_secret_key(&key.text))
        || by_start
        || by_argument
        || text.starts_with("-----BEGIN")
}

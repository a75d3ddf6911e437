//! `evacuation`, and the commands that begin one and follow it to its end.

mod serial;

use std::time::Duration;

use pointsman_admin::OrderAnswer;
use pointsman_base::Timestamp;
use pointsman_decide::{
    EvacuationState, EvacuationVerb, EvacuationView, Goal, OrderKind, StepState,
};
use pointsman_io::Clock;
use serde_json::{Value, json};

pub(super) use self::serial::move_out;
use super::args::{
    Common, DrainWait, DryRun, EvacuationCommand, OpenEvacuation, Output, RegionOverride, Why,
};
use super::exit::{Done, Exit};
use super::text::{complain, print, print_json, table};
use super::{client, drain_wait, order};

const POLL_EVERY: Duration = Duration::from_millis(300);
const PROGRESS_EVERY: Duration = Duration::from_secs(2);
/// The daemon may be restarting, which does not end the evacuation.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const ROWS_MAX: usize = 20;

pub(super) fn run(common: &Common, command: EvacuationCommand) -> Done {
    let (action, OpenEvacuation { region, why }) = match command {
        EvacuationCommand::Show { region, all } => return show(common, region.as_deref(), all),
        EvacuationCommand::Pause(open) => (EvacuationVerb::Pause, open),
        EvacuationCommand::Resume(open) => (EvacuationVerb::Resume, open),
        EvacuationCommand::Cancel(open) => (EvacuationVerb::Cancel, open),
    };
    order::give(common, why, OrderKind::SteerEvacuation { region, action })
}

/// Whether the daemon and the other sites can run an evacuation now.
pub(super) fn is_supported(common: &Common) -> bool {
    let answer: Value = client::get(common, "/v1/orders/features", &[]).unwrap_or_default();
    answer["features"]
        .as_array()
        .is_some_and(|all| all.contains(&json!("evacuation")))
}

/// `region release --move` and `database move`.
pub(super) fn give(
    common: &Common,
    region: &str,
    goal: Goal,
    parallel: u32,
    why: Why,
    dry_run: DryRun,
) -> Done {
    let what = OrderKind::evacuate(region, goal, parallel);
    if dry_run.dry_run {
        return order::give_or_preview(common, why, dry_run, what);
    }

    let (answer, view) = carry_out(common, region, why, what)?;
    order::print_answer(
        common,
        &OrderAnswer {
            message: view.progress,
            ..answer
        },
        json!({}),
    );
    Ok(())
}

/// `region drain --move`. Standard output gets the reply to the drain.
pub(super) fn drain(
    common: &Common,
    target: RegionOverride,
    what: OrderKind,
    wait: DrainWait,
) -> Done {
    let RegionOverride {
        region,
        why,
        dry_run,
        ..
    } = target;
    if dry_run.dry_run {
        return order::give_or_preview(common, why, dry_run, what);
    }

    let (answer, view) = carry_out(common, &region, why, what)
        .map_err(|exit| exit.map_refusal(|why: &str| format!("{region} is not drained: {why}")))?;
    complain(&view.progress);
    let message = order::paste(common, &view.why);
    match wait.wait {
        Some(percent) => drain_wait::run(common, &region, &message, percent, wait.timeout)?,
        None => order::print_answer(common, &OrderAnswer { message, ..answer }, json!({})),
    }

    Ok(())
}

fn carry_out(
    common: &Common,
    region: &str,
    why: Why,
    what: OrderKind,
) -> Result<(OrderAnswer, EvacuationView), Exit> {
    let previous = last_ended(common, region)?;
    let answer = order::send(common, why, what)?;
    complain(&answer.message);
    let view = follow(common, region, previous)?;
    match view.state {
        EvacuationState::Succeeded => Ok((answer, view)),
        EvacuationState::Waiting => Err(Exit::No(order::paste(
            common,
            &format!(
                "{}\nThe daemon continues afterwards; `pointsman evacuation show` shows how far it \
                 is.",
                describe(&view, false)
            ),
        ))),
        _ => Err(Exit::No(order::paste(
            common,
            describe(&view, false).trim_end(),
        ))),
    }
}

/// When the last evacuation of a region began, if it is over. This site may still show it for a
/// moment after the leader has accepted the next one.
pub(super) fn last_ended(common: &Common, region: &str) -> Result<Option<Timestamp>, Exit> {
    let newest = newest(common, Some(region))?;
    Ok(newest.filter(|it| it.ended.is_some()).map(|it| it.started))
}

/// Reports the progress on standard error, until the evacuation is over or needs an operator.
pub(super) fn follow(
    common: &Common,
    region: &str,
    previous: Option<Timestamp>,
) -> Result<EvacuationView, Exit> {
    let mut heard = Clock.mono();
    let mut shown = (Clock.mono(), String::new());
    loop {
        std::thread::sleep(POLL_EVERY);
        let view = newest(common, Some(region))
            .ok()
            .flatten()
            .filter(|it| Some(it.started) != previous);
        let now = Clock.mono();
        match view {
            Some(view) if view.state != EvacuationState::Running => return Ok(view),
            Some(view) if view.progress != shown.1 && now.since(shown.0) >= PROGRESS_EVERY => {
                complain(&view.progress);
                heard = now;
                shown = (now, view.progress);
            }
            Some(_) => heard = now,
            None if now.since(heard) < SILENCE_MAX => {}
            None => {
                return Err(Exit::Missing(
                    "this site does not report on the evacuation, which continues at the leader \
                     site: run `pointsman evacuation show` there"
                        .to_owned(),
                ));
            }
        }
    }
}

fn newest(common: &Common, region: Option<&str>) -> Result<Option<EvacuationView>, Exit> {
    let all: Vec<EvacuationView> = client::get(common, "/v1/evacuations", &[])?;
    Ok(all
        .into_iter()
        .rfind(|it| region.is_none_or(|region| it.region == region)))
}

fn show(common: &Common, region: Option<&str>, all: bool) -> Done {
    let none = || {
        Exit::No(format!(
            "{} been evacuated",
            region.map_or("no region has".to_owned(), |it| format!("`{it}` has not"))
        ))
    };
    let view = newest(common, region)?.ok_or_else(none)?;
    match common.output {
        Output::Json => print_json(&view),
        Output::Text => print(&order::paste(common, &describe(&view, all))),
    }

    Ok(())
}

pub(super) fn describe(view: &EvacuationView, all: bool) -> String {
    let mut out = format!(
        "{}\nordered by {} at {:.0}: {}\n",
        view.progress, view.owner, view.started, view.reason
    );
    if !view.why.is_empty() {
        out += &format!("{}\n", view.why);
    }

    let mut steps = Vec::from_iter(
        view.steps
            .iter()
            .filter(|it| all || !matches!(it.state, StepState::Pending | StepState::Moved)),
    );
    steps.sort_by_key(|it| {
        !matches!(
            it.state,
            StepState::Failed(_) | StepState::Waiting(_) | StepState::Refused(_)
        )
    });
    let more = steps
        .split_off(if all {
            steps.len()
        } else {
            steps.len().min(ROWS_MAX)
        })
        .len();
    let rows = steps.iter().map(|it| {
        let why = it.state.trouble().unwrap_or_default();
        [
            &it.name,
            &it.to,
            it.state.as_str(),
            why.lines().next().unwrap_or_default(),
        ]
        .map(Into::into)
        .into()
    });
    if !steps.is_empty() {
        out += &format!(
            "\n{}",
            table(&["STEP", "TO", "STATE", "WHY"], &Vec::from_iter(rows))
        );
    }

    if more > 0 {
        out += &format!("… and {more} more; `pointsman evacuation show --all` lists them\n");
    }

    out
}

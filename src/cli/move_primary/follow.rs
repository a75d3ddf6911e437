//! Follows a move until it is over, and reports its progress on standard error.

use std::collections::BTreeSet;

use pointsman_base::Timestamp;
use pointsman_decide::{EvacuationState, StepState};
use pointsman_io::Clock;
use pointsman_workflow::{ExecutionView, StageState, State};

use super::question::{Answered, Questions};
use super::{PATIENCE, POLL_EVERY, Request};
use crate::cli::exit::{Done, Exit};
use crate::cli::text::complain;
use crate::cli::{client, evacuation, order};

/// Returns once an execution has succeeded.
pub(super) fn execution(request: &Request<'_>, id: &str) -> Done {
    let path = format!("/v1/executions/{id}");
    let mut questions = Questions::default();
    let mut reported_stages = BTreeSet::new();
    let mut last_seen_running = Clock.mono();

    loop {
        // The daemon may be restarting, and a site that is not the leader learns of an order a
        // moment after the reply. So neither an error nor a pause is final at once.
        let is_patient = Clock.mono().since(last_seen_running) < PATIENCE;
        let view: ExecutionView = match client::get(request.common, &path, &[]) {
            Ok(view) => view,
            Err(why) if !is_patient => return Err(lost_sight(request, id, &why)),
            Err(_) => {
                std::thread::sleep(POLL_EVERY);
                continue;
            }
        };
        report_stages(&view, &mut reported_stages);

        match view.state {
            State::Succeeded | State::SucceededWithExceptions => return Ok(()),
            State::Failed | State::Cancelled => return Err(stopped(request, &view)),
            _ if !view.decisions.is_empty() => match questions.answer(request, &view)? {
                Answered::Now => last_seen_running = Clock.mono(),
                Answered::Earlier if is_patient => {}
                Answered::Earlier => return Err(stopped(request, &view)),
            },
            State::Paused if is_patient => {}
            State::Paused => return Err(stopped(request, &view)),
            State::Running | State::Failing | State::Cancelling => {
                last_seen_running = Clock.mono();
            }
        }
        std::thread::sleep(POLL_EVERY);
    }
}

/// Returns once the `database move` out of a region has succeeded.
pub(super) fn evacuation(request: &Request<'_>, region: &str, previous: Option<Timestamp>) -> Done {
    loop {
        let view = evacuation::follow(request.common, region, previous)?;
        if view.state == EvacuationState::Succeeded {
            return Ok(());
        }

        let waiting_execution = view.steps.iter().find_map(|step| match &step.state {
            StepState::Waiting(id) if view.state == EvacuationState::Waiting => Some(id),
            _ => None,
        });
        match waiting_execution {
            Some(id) => execution(request, id)?,
            None => return Err(request.refusal(evacuation::describe(&view, false).trim_end())),
        }
    }
}

fn report_stages(view: &ExecutionView, reported: &mut BTreeSet<String>) {
    for stage in view.stages.iter().filter(|it| it.ended.is_some()) {
        if !reported.insert(stage.name.clone()) {
            continue;
        }

        let outcome = match stage.state {
            StageState::Applied | StageState::Vouched => "done".to_owned(),
            state => format!("{state}: {}", stage.why),
        };
        complain(&format!("  {}: {outcome}", stage.name));
    }
}

/// The failure for an execution that has ended without success, or does not continue.
fn stopped(request: &Request<'_>, view: &ExecutionView) -> Exit {
    let id = &view.id;
    let mut message = format!("the move is not complete: {id} ");
    message += match view.state {
        State::Failed => "has failed",
        State::Cancelled => "was cancelled",
        _ => "is paused",
    };
    if let Some(why) = &view.why {
        message += &format!(": {why}");
    }
    if !view.headline.is_empty() {
        message += &format!("\n{}", view.headline);
    }

    request.refusal(&format!(
        "{message}\n`pointsman workflow show {id}` has the details"
    ))
}

fn lost_sight(request: &Request<'_>, id: &str, why: &Exit) -> Exit {
    let advice = format!("the move may continue: see `pointsman workflow show {id}`");
    let advice = order::paste(request.common, &advice);
    Exit::Missing(format!("{}\n{advice}", why.message()))
}

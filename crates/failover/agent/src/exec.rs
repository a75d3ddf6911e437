//! Runs a program: an argument vector, no shell, in a process group of its own that is killed as a
//! whole at the deadline.
//!
//! The program gets a clean environment (see `io::program`), the variables of the workflow file,
//! `TRACEPARENT` (the stage's span), `POINTSMAN_EXECUTION`, `_STAGE`, `_ATTEMPT`,
//! `_IDEMPOTENCY_KEY`, `_FENCE_TOKEN` (epoch.index) and `_TIMEOUT` (seconds).

use std::io::ErrorKind;
use std::time::Duration;

use pointsman_base::{Secret, masked};
use pointsman_io::Deadline;
use pointsman_io::program::{self, Ended, NotRun};
use pointsman_workflow::{Act, Call, ExecOp, Outcome, RetryAdvice, Text, traceparent};

use super::web::text;
use super::{CallResult, applied, not_applied, unknown};

/// Not applied, try again (sysexits.h, EX_TEMPFAIL).
const EXIT_TEMPORARY: i32 = 75;
/// Not applied, do not try again (sysexits.h, EX_CONFIG).
const EXIT_CONFIGURATION: i32 = 78;

pub(super) async fn perform(call: &Call, op: &ExecOp, deadline: Deadline) -> Outcome {
    let performed = match (call.act, &op.observe) {
        (Act::Apply, _) => apply(call, op, deadline).await,
        (Act::Observe, Some(argv)) => observe(call, op, argv, deadline).await,
        (Act::Observe, None) => Err(unknown(
            "the stage has no `observe` command to check its outcome",
        )),
    };
    performed.unwrap_or_else(|outcome| outcome)
}

async fn apply(call: &Call, op: &ExecOp, deadline: Deadline) -> CallResult<Outcome> {
    let ended = run(call, op, &op.argv, deadline).await?;
    let detail = success(&ended, call.timeout)?;
    Ok(Outcome::applied_owing(
        detail,
        [("stdout".to_owned(), ended.stdout)].into(),
        Vec::new(),
    ))
}

/// Interprets the exit status of a program that changes something. `limit`: the time that it had.
pub(super) fn success(ended: &Ended, limit: Duration) -> CallResult<String> {
    let description = ended.describe(limit);
    match ended.status.and_then(|status| status.code()) {
        Some(0) => Ok(description),
        Some(EXIT_TEMPORARY) => Err(not_applied(description, RetryAdvice::Backoff)),
        Some(EXIT_CONFIGURATION) => Err(not_applied(description, RetryAdvice::Never)),
        _ => Err(unknown(description)),
    }
}

async fn observe(
    call: &Call,
    op: &ExecOp,
    argv: &[String],
    deadline: Deadline,
) -> CallResult<Outcome> {
    let ended = run(call, op, argv, deadline)
        .await
        .map_err(|outcome| match outcome {
            Outcome::NotApplied { reason, .. } => unknown(reason),
            other => other,
        })?;
    let description = ended.describe(call.timeout);
    Ok(match ended.status.and_then(|status| status.code()) {
        Some(0) => applied(description),
        Some(1) => not_applied(description, RetryAdvice::Backoff),
        _ => unknown(description),
    })
}

async fn run(call: &Call, op: &ExecOp, argv: &[String], deadline: Deadline) -> CallResult<Ended> {
    let Some((program, arguments)) = argv.split_first() else {
        return Err(not_applied(
            "there is no program to run",
            RetryAdvice::Never,
        ));
    };

    let environment = environment(call, op, deadline).await?;
    let is_secret = |name: &String| matches!(op.env.get(name), Some(Text::Secret(_)));
    let secrets = environment.iter().filter(|(name, _)| is_secret(name));
    let secrets: Vec<Secret> = secrets.map(|(_, value)| Secret::new(value)).collect();
    let ended = program::run(program, arguments, environment, deadline).await;

    // The output goes to the log, the journal and the API.
    let mask = |ended: Ended| Ended {
        stdout: masked(&ended.stdout, &secrets),
        stderr: masked(&ended.stderr, &secrets),
        ..ended
    };
    ended.map(mask).map_err(|why| match why {
        NotRun::Start(why) => {
            let retry = match why.kind() {
                ErrorKind::NotFound | ErrorKind::PermissionDenied | ErrorKind::InvalidInput => {
                    RetryAdvice::Never
                }
                _ => RetryAdvice::Backoff,
            };
            not_applied(format!("cannot run `{program}`: {why}"), retry)
        }
        NotRun::Wait(why) => unknown(format!("cannot tell how `{program}` ended: {why}")),
    })
}

async fn environment(
    call: &Call,
    op: &ExecOp,
    deadline: Deadline,
) -> CallResult<Vec<(String, String)>> {
    let mut environment = Vec::new();
    for (name, value) in &op.env {
        if name.is_empty() || name.contains(['=', '\0']) {
            return Err(not_applied(
                format!("`{name}` is not the name of a variable"),
                RetryAdvice::Never,
            ));
        }
        environment.push((name.clone(), text(value, deadline).await?));
    }

    environment.push((
        "TRACEPARENT".to_owned(),
        traceparent(&call.execution, &call.stage),
    ));
    let seconds = call.timeout.as_secs_f64();
    for (name, value) in [
        ("EXECUTION", call.execution.to_string()),
        ("STAGE", call.stage.clone()),
        ("ATTEMPT", call.attempt.to_string()),
        ("IDEMPOTENCY_KEY", call.idempotency_key()),
        ("FENCE_TOKEN", call.token.to_string()),
        ("TIMEOUT", seconds.to_string()),
    ] {
        environment.push((format!("POINTSMAN_{name}"), value));
    }

    Ok(environment)
}

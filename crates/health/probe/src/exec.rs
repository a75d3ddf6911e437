//! Runs a program and derives the result from its exit code.
//!
//! A program that exceeds the timeout counts as failed, like any target that does not answer: most
//! likely the service that it tests hangs. A program that was killed by another process, or cannot
//! be started, gives an unknown result.

use std::io::ErrorKind;

use pointsman_check::Finding;
use pointsman_config::{ExecCheck, ExitCodes, HeaderValue, shown};
use pointsman_io::program::{Ended, NotRun, run};
use pointsman_io::{Contact, Failure, Net, read_secret, show};

use super::finding::finding;

pub(super) async fn probe(net: &Net, check: &ExecCheck, contact: &mut Contact) -> Finding {
    match launch(net, check, &[], contact).await {
        Ok(ended) => judge(check, &ended, contact),
        Err(failure) => finding(failure),
    }
}

/// Runs the program until it exits or the contact's time is up. `more` is added to its environment.
pub(super) async fn launch(
    net: &Net,
    check: &ExecCheck,
    more: &[(&str, &str)],
    contact: &mut Contact,
) -> Result<Ended, Failure> {
    let Some((program, arguments)) = check.argv.split_first() else {
        return Err(Failure::unmeasured("there is no program to run"));
    };

    let mut environment: Vec<(String, String)> = more
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    for (name, value) in &check.env {
        let value = match value {
            HeaderValue::Plain(text) => text.clone(),
            HeaderValue::Secret(place) => read_secret(place, contact.deadline())
                .await?
                .reveal()
                .to_owned(),
        };
        environment.push((name.clone(), value));
    }

    // The limit protects this machine: many programs at once are a load on it, not on the targets.
    let turn = contact.deadline().bound(net.turn_to_run()).await;
    let _turn = turn.map_err(|_| {
        Failure::unmeasured("too many check programs run at once, so this one was not started")
    })?;
    environment.push((
        "POINTSMAN_TIMEOUT".to_owned(),
        contact.deadline().left().as_secs_f64().to_string(),
    ));
    let budget = contact.budget();
    contact.note("run", || check.argv.join(" "));
    let ended = run(program, arguments, environment, contact.deadline())
        .await
        .map_err(|why| match why {
            NotRun::Start(why) if why.kind() == ErrorKind::NotFound => {
                Failure::unmeasured(format!("there is no program `{program}`"))
            }
            NotRun::Start(why) => Failure::unmeasured(format!("cannot run `{program}`: {why}")),
            NotRun::Wait(why) => {
                Failure::unmeasured(format!("cannot tell how `{program}` ended: {why}"))
            }
        })?;
    contact.note("end", || ended.describe(budget));
    Ok(ended)
}

/// Turns the way the program ended into a finding.
pub(super) fn judge(check: &ExecCheck, ended: &Ended, contact: &Contact) -> Finding {
    let name = &ended.name;
    let Some(status) = ended.status else {
        let budget = show(contact.budget());
        return Finding::Fail(format!(
            "`{name}` had not ended within {budget} and was killed{}",
            output_summary(ended)
        ));
    };

    let Some(code) = status.code() else {
        return Finding::Unknown(ended.describe(contact.budget()));
    };

    let description = format!(
        "`{name}` exited with {code} after {}{}",
        show(contact.took()),
        output_summary(ended)
    );
    match (check.codes, code) {
        (ExitCodes::Plain, 0) | (ExitCodes::Nagios, 0 | 1) => Finding::Pass(description),
        (ExitCodes::Plain, 1) | (ExitCodes::Nagios, 2) => Finding::Fail(description),
        _ => Finding::Unknown(description),
    }
}

/// The first line of the program's output, without the performance data that Nagios plugins append
/// after a `|`.
fn output_summary(ended: &Ended) -> String {
    let output = if ended.stdout.is_empty() {
        &ended.stderr
    } else {
        &ended.stdout
    };
    let line = output.lines().next().unwrap_or_default();
    match line.split('|').next().unwrap_or_default().trim() {
        "" => String::new(),
        line => format!(": {}", shown(line.as_bytes())),
    }
}

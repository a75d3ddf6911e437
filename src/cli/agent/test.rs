//! `agent test`: tests that an agent follows the protocol.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pointsman_agent::{Agents, Restart, Tried, try_agents};
use pointsman_base::{SecretRef, Token};
use pointsman_config::Reached;
use pointsman_io::{Clock, Net};
use pointsman_workflow::{Act, Call, ExecOp, ExecutionId, Op, Outcome, RemoteOp};
use serde_json::json;

use crate::cli::args::Output;
use crate::cli::exit::{Done, Exit};
use crate::cli::text::{print, print_json};

/// How long one call of the test may take.
const CALL_MAX: Duration = Duration::from_secs(10);
/// How long an agent may take to come back after it was killed.
const RESTART_MAX: Duration = Duration::from_secs(30);
/// Time for an agent to begin a call.
const BEGINS_WITHIN: Duration = Duration::from_secs(1);

/// What was expected of an agent, its answer, and whether the answer is acceptable.
type Checked = (&'static str, Outcome, bool);

pub(super) async fn run(
    output: Output,
    reached: Reached,
    op: Option<&Path>,
    restart: Option<&str>,
) -> Done {
    let op = operation(op)?;
    let restart = restart.map(|command| move || shell(command));
    let restart = restart.as_ref().map(|restart| restart as Restart<'_>);
    match reached {
        Reached::Http { url, token, ca } => {
            print_results(output, &url, &test(&url, token, ca, op, restart).await?)
        }
        Reached::Bus { bus } => {
            let tried = try_agents(&bus, op, restart).await.map_err(Exit::Missing)?;
            print_results(output, &format!("topic {}", bus.kafka.topic), &tried)
        }
    }
}

fn shell(command: &str) -> Result<(), String> {
    match Command::new("/bin/sh").args(["-c", command]).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("the command of `--restart` has failed: {status}")),
        Err(why) => Err(format!("the command of `--restart` cannot be run: {why}")),
    }
}

fn program(argv: &[&str]) -> Op {
    let argv = argv.iter().map(|word| (*word).to_owned()).collect();
    Op::Exec(ExecOp {
        argv,
        env: [].into(),
        observe: None,
        idempotent: false,
    })
}

/// The agent under test, which gets repeated, late and missing calls.
struct Tested {
    agents: Agents,
    remote: RemoteOp,
    /// Distinguishes this test's calls from those of earlier tests.
    run: String,
}

impl Tested {
    async fn ask(&self, stage: &str, index: u64, act: Act) -> Outcome {
        self.ask_as(self.remote.clone(), stage, index, act).await
    }

    async fn ask_as(&self, remote: RemoteOp, stage: &str, index: u64, act: Act) -> Outcome {
        let call = Call {
            execution: ExecutionId(format!("agent-test-1-{}", self.run)),
            stage: stage.to_owned(),
            attempt: 1,
            act,
            token: Token { epoch: 1, index },
            op: Op::Remote(remote),
            timeout: CALL_MAX,
            began: None,
            approved: false,
            asked: String::new(),
            hazards: None,
        };
        self.agents.perform(&call).await
    }

    /// Kills the agent during a call, after the stages `once` and `late` were tested.
    async fn killed(&self, restart: Restart<'_>) -> Result<[Checked; 3], String> {
        let mut slow = self.remote.clone();
        if *slow.op == program(&["true"]) {
            *slow.op = program(&["sleep", "5"]);
        }

        let kill = async {
            tokio::time::sleep(BEGINS_WITHIN).await;
            restart()
        };
        tokio::join!(self.ask_as(slow.clone(), "killed", 5, Act::Apply), kill).1?;
        let until = Clock.deadline(RESTART_MAX);
        let late = loop {
            let late = self.ask("late", 4, Act::Apply).await;
            let is_back = !matches!(late, Outcome::Unreachable { .. } | Outcome::Unknown { .. });
            if is_back || until.sleep(Duration::from_millis(200)).await.is_err() {
                break late;
            }
        };

        let done = self.ask("once", 8, Act::Observe).await;
        let begun = self.ask_as(slow, "killed", 6, Act::Observe).await;
        let one_of = |what, outcome: Outcome, kinds: &[&str]| {
            let holds = kinds.contains(&outcome.kind_and_text().0);
            (what, outcome, holds)
        };
        Ok([
            one_of(
                "still refuses a late call after it was killed",
                late,
                &["stale", "not_applied"],
            ),
            one_of(
                "remembers a completed call after it was killed",
                done,
                &["applied"],
            ),
            one_of(
                "does not report an interrupted call as not applied",
                begun,
                &["applied", "unknown"],
            ),
        ])
    }
}

/// The operation of the test calls: the one in `file`, or running the program `true`.
fn operation(file: Option<&Path>) -> Result<Op, Exit> {
    let Some(file) = file else {
        return Ok(program(&["true"]));
    };
    let text = std::fs::read_to_string(file);
    let text = text.map_err(|why| Exit::Missing(format!("{}: {why}", file.display())))?;
    serde_json::from_str(&text).map_err(|why| Exit::No(format!("{}: {why}", file.display())))
}

async fn test(
    url: &str,
    token: SecretRef,
    ca: Option<std::path::PathBuf>,
    op: Op,
    restart: Option<Restart<'_>>,
) -> Result<Tried, Exit> {
    let run = format!("{:x}", Clock.now().wall.as_nanosecond());
    let reached = Reached::Http {
        url: url.to_owned(),
        token,
        ca: ca.clone(),
    };
    let remote = RemoteOp {
        agent: "tested".to_owned(),
        reached,
        op: Box::new(op),
        also: Vec::new(),
    };
    let tested = Tested {
        agents: Agents::new(Net::new()),
        remote,
        run,
    };

    // Any readable file that is not the token will do.
    let reached = Reached::Http {
        url: url.to_owned(),
        token: SecretRef::File("/etc/hostname".into()),
        ca,
    };
    let stranger = RemoteOp {
        reached,
        ..tested.remote.clone()
    };
    let refused = tested.ask_as(stranger, "refused", 1, Act::Apply).await;
    let first = tested.ask("once", 5, Act::Apply).await;
    if let Outcome::Unreachable { reason, .. } = &first {
        return Err(Exit::Missing(reason.clone()));
    }

    let repeated = tested.ask("once", 5, Act::Apply).await;
    let older = tested.ask("once", 4, Act::Apply).await;
    let newer = tested.ask("once", 6, Act::Apply).await;
    let observed = tested.ask("once", 7, Act::Observe).await;
    let never_came = tested.ask("late", 5, Act::Observe).await;
    let late = tested.ask("late", 4, Act::Apply).await;
    let both = tokio::join!(
        tested.ask("twice", 5, Act::Apply),
        tested.ask("twice", 5, Act::Apply)
    );

    let results = [
        (
            "refuses a wrong token",
            &refused,
            refused.kind_and_text().1.contains(" answers 40"),
        ),
        (
            "performs a call",
            &first,
            first.kind_and_text().0 == "applied",
        ),
        (
            "answers a repeated call as the first one",
            &repeated,
            repeated == first,
        ),
        (
            "refuses a call that is older than the last one",
            &older,
            older.kind_and_text().0 == "stale",
        ),
        (
            "does not repeat the operation for a later attempt",
            &newer,
            newer == first,
        ),
        (
            "knows afterwards that it was done",
            &observed,
            observed.kind_and_text().0 == "applied",
        ),
        (
            "knows that a call never came",
            &never_came,
            never_came.kind_and_text().0 == "not_applied",
        ),
        (
            "refuses that call if it comes after all",
            &late,
            ["stale", "not_applied"].contains(&late.kind_and_text().0),
        ),
        (
            "answers two equal calls at once alike",
            &both.1,
            both.0 == both.1 && both.0.kind_and_text().0 == "applied",
        ),
    ];
    let mut results: Vec<Checked> = results
        .map(|(what, outcome, holds)| (what, outcome.clone(), holds))
        .into();
    if let Some(restart) = restart {
        results.extend(tested.killed(restart).await.map_err(Exit::Missing)?);
    }

    let tried: Tried = results
        .into_iter()
        .map(|(what, outcome, holds)| {
            let (kind, description) = outcome.kind_and_text();
            (
                what,
                if holds {
                    Ok(())
                } else {
                    Err(format!("it answers `{kind}`, {description}"))
                },
            )
        })
        .collect();
    Ok(tried)
}

fn print_results(output: Output, who: &str, tried: &Tried) -> Done {
    let lines = tried.iter().map(|(what, found)| match found {
        Ok(()) => format!("ok      {what}\n"),
        Err(why) => format!("FAILED  {what}: {why}\n"),
    });
    let tests = tried
        .iter()
        .map(|(what, found)| json!({"test": what, "failure": found.as_ref().err()}));
    let tests = tests.collect();
    let failed = tried.iter().filter(|(_, found)| found.is_err()).count();
    if output == Output::Text {
        print(&lines.collect::<String>());
    }

    if failed > 0 {
        let message = format!(
            "{who} cannot be relied on: {failed} of {} tests failed",
            tried.len()
        );
        return Err(Exit::No(message).with_field("tests", tests));
    }

    if output == Output::Json {
        print_json(&json!({"tests": tests}));
    }

    Ok(())
}

//! Checks whether a stage could be carried out now, without doing any of it.
//!
//! For a hook or a channel, a connection is opened, over TLS if the URL says so, but no request is
//! sent, because any request might trigger its action. Secrets are read, a program is searched for,
//! and a database is inspected (`database/ready`).

use std::time::Duration;

use futures_util::future::BoxFuture;

use pointsman_io::{Clock, Deadline, Net, web};
use pointsman_workflow::{NotifyOp, Op, Provider, ReadinessFinding, Receiver, RetryAdvice, Text};

use super::web::{text, url};
use super::{Agents, CallResult, database, not_applied, scale};
use crate::executable::{can_run, missing_interpreter};

/// Time limit for checking one target.
const TIME_MAX: Duration = Duration::from_secs(10);

fn time_limit(op: &Op) -> Duration {
    match op.inner() {
        Op::Database(op) => pointsman_attempt::readiness_time_limit(op),
        Op::Rejoin(op) => TIME_MAX.max(op.database.context.timeout * 4),
        _ => TIME_MAX,
    }
}

impl Agents {
    /// The problems that would stop this operation.
    pub fn ready<'a>(&'a self, op: &'a Op) -> BoxFuture<'a, Vec<ReadinessFinding>> {
        Box::pin(self.ready_unboxed(op))
    }

    async fn ready_unboxed(&self, op: &Op) -> Vec<ReadinessFinding> {
        let net = &self.net_for(op);
        let deadline = Clock.deadline(time_limit(op));
        if let Some(why) = self.refusal(op) {
            return vec![ReadinessFinding::stops(why)];
        }

        let found = match op {
            Op::Rejoin(op) => return database::rejoin_ready(self, op, deadline).await,
            Op::Bootstrap(op) => return database::bootstrap_ready(net, op, deadline).await,
            Op::Database(op) => return database::ready(self, op, deadline).await,
            Op::Capacity(op) => match &op.from {
                Provider::Hook(hook) => {
                    let url = Text::Plain(hook.url.clone());
                    answers(
                        net,
                        "the capacity hook",
                        &url,
                        hook.headers.values(),
                        deadline,
                    )
                    .await
                }
                Provider::Kubernetes { kubernetes } => {
                    return scale::ready(net, op, kubernetes, deadline).await;
                }
            },
            Op::Notify(op) => receives(net, op, deadline).await,
            Op::Http(op) => {
                let url = Text::Plain(op.url.clone());
                answers(net, "the target", &url, op.headers.values(), deadline).await
            }
            Op::Exec(op) => {
                runs(
                    op.argv.first().map_or("", String::as_str),
                    op.env.values(),
                    deadline,
                )
                .await
            }
            Op::Remote(op) => return self.remote_ready(op, deadline).await,
            Op::Update(op) => pointsman_external_zone::ready(net, op, deadline).await,
            // A wait's condition need not hold yet, and a dial changes only the daemon's own table.
            Op::Approval(_) | Op::Dial(_) | Op::Wait(_) => Ok(()),
        };

        match found {
            Ok(()) => Vec::new(),
            Err(outcome) => vec![ReadinessFinding::stops(outcome.kind_and_text().1)],
        }
    }
}

/// Whether a channel accepts connections, and its secrets can be read.
async fn receives(net: &Net, op: &NotifyOp, deadline: Deadline) -> CallResult<()> {
    let what = format!("channel `{}`", op.channel);
    match &op.to {
        Receiver::Webhook { url, headers, .. } => {
            answers(net, &what, url, headers.values(), deadline).await
        }
        Receiver::Traces { traces } => {
            answers(net, &what, &traces.url, traces.headers.values(), deadline).await
        }
        Receiver::Slack { slack } => answers(net, &what, slack, std::iter::empty(), deadline).await,
        Receiver::Pagerduty { pagerduty } => {
            let url = Text::Plain(pagerduty.url.clone());
            answers(net, &what, &url, std::iter::once(&pagerduty.key), deadline).await
        }
        Receiver::Mail { mail } => {
            if let Some((_, password)) = &mail.login {
                text(password, deadline).await?;
            }
            crate::notify::mail::connect(net, mail, deadline)
                .await
                .map(drop)
                .map_err(|failure| {
                    not_applied(
                        format!("{what} does not answer: {}", failure.description),
                        RetryAdvice::Backoff,
                    )
                })
        }
    }
}

/// Whether the URL's host accepts connections, and the secrets of the request can be read.
async fn answers(
    net: &Net,
    what: &str,
    place: &Text,
    headers: impl Iterator<Item = &Text>,
    deadline: Deadline,
) -> CallResult<()> {
    for header in headers {
        text(header, deadline).await?;
    }

    let url = url(&text(place, deadline).await?, what)?;
    web::reach(net, &url, deadline).await.map_err(|why| {
        not_applied(
            format!("{what} does not answer: {why}"),
            RetryAdvice::Backoff,
        )
    })
}

/// Whether a program exists and is executable, and the secrets of its environment can be read.
async fn runs(
    program: &str,
    environment: impl Iterator<Item = &Text>,
    deadline: Deadline,
) -> CallResult<()> {
    for value in environment {
        text(value, deadline).await?;
    }

    if !can_run(program) {
        return Err(not_applied(
            format!("`{program}` is not an executable program on this host"),
            RetryAdvice::Never,
        ));
    }

    missing_interpreter(program).map_or(Ok(()), |interpreter| {
        Err(not_applied(
            format!("`{program}` needs {interpreter:?}, which this host lacks"),
            RetryAdvice::Never,
        ))
    })
}

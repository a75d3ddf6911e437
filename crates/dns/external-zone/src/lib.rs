//! Performs `update` stages: sets a region's records in a zone that is served elsewhere, through a
//! dynamic update or Amazon Route 53.
//!
//! A TXT record in the zone, the fence, names the call that set the records last. A change succeeds
//! only if the fence is unchanged since it was read, so a late call changes nothing. After a lost
//! answer, the fence shows whether the change was applied.
//!
//! Invariants: an outcome never claims more than is known, and a call ends by its deadline.

mod dynamic;
mod route53;

use std::collections::BTreeMap;

use pointsman_base::{SourceText, Token};
use pointsman_io::{Deadline, Net};
use pointsman_wire::Name;
use pointsman_workflow::{Act, Call, Outcome, RetryAdvice, UpdateOp, ZoneHost};
use pointsman_zone::{self as zone, Zone};

/// The fence's name below the zone's apex.
const FENCE: &str = "_pointsman";
/// The longest text that one string of a TXT record holds.
const TEXT_BYTES_MAX: usize = 255;

/// Applies the change, or checks whether it was applied.
pub async fn perform(net: &Net, call: &Call, op: &UpdateOp, deadline: Deadline) -> Outcome {
    let performed = match (&op.host, call.act) {
        (ZoneHost::Server { server, key }, Act::Apply) => {
            dynamic::apply(call, op, *server, key, deadline).await
        }
        (ZoneHost::Server { server, .. }, Act::Observe) => {
            observed(call, op, dynamic::fence(op, *server, deadline).await)
        }
        (ZoneHost::Route53 { route53 }, Act::Apply) => {
            route53::apply(net, call, op, route53, deadline).await
        }
        (ZoneHost::Route53 { route53 }, Act::Observe) => {
            observed(call, op, route53::fence(net, op, route53, deadline).await)
        }
    };
    performed.unwrap_or_else(|outcome| outcome)
}

/// Whether the zone can be read, and could be changed.
///
/// # Errors
/// The outcome that a call would have now.
pub async fn ready(net: &Net, op: &UpdateOp, deadline: Deadline) -> CallResult<()> {
    match &op.host {
        ZoneHost::Server { server, key } => dynamic::ready(op, *server, key, deadline).await,
        ZoneHost::Route53 { route53 } => route53::ready(net, op, route53, deadline).await,
    }
}

/// Parses the records of the target region.
fn records(op: &UpdateOp) -> Result<Zone, String> {
    let apex = Name::parse(&op.zone).map_err(|why| format!("`{}`: {why}", op.zone))?;
    let lines = op.records.get(&op.region).into_iter().flatten();
    let text: String = lines.map(|line| format!("{line}\n")).collect();
    let source = SourceText::new("records", format!("$TTL {}\n{text}", op.ttl));
    let mut no_files = |_: &std::path::Path| Err("no files here".to_owned());
    zone::parse_view(&source, &apex, &mut no_files)
        .map(|(zone, _)| zone)
        .map_err(|wrong| wrong.brief())
}

/// What the fence says: the token of the call that has set it, and that call's key.
#[derive(Default)]
struct Fence {
    token: Token,
    key: String,
}

impl Fence {
    /// Parses the text of the record; `None` if it is not a fence.
    fn read(text: &str) -> Option<Self> {
        let (token, key) = text.split_once(' ')?;
        let (epoch, index) = token.split_once('.')?;
        let token = Token {
            epoch: epoch.parse().ok()?,
            index: index.parse().ok()?,
        };
        Some(Self {
            token,
            key: key.to_owned(),
        })
    }

    /// The text that a call sets.
    fn text(call: &Call) -> String {
        let mut text = format!("{} {}", call.token, call.idempotency_key());
        text.truncate(TEXT_BYTES_MAX);
        text
    }

    /// Ends a call that a newer call has overtaken. All stages share the fence of a zone, so
    /// concurrent stages of one daemon overtake each other. Such a stage is retried with a newer
    /// token.
    fn admit(&self, call: &Call, op: &UpdateOp) -> CallResult<()> {
        if self.token <= call.token {
            return Ok(());
        }

        let reason = format!(
            "{} was changed by a newer call, {} {}",
            op.zone, self.token, self.key
        );
        Err(if self.token.epoch == call.token.epoch {
            not_applied(reason, RetryAdvice::Backoff)
        } else {
            Outcome::Stale { reason }
        })
    }
}

fn observed(call: &Call, op: &UpdateOp, fence: CallResult<Fence>) -> CallResult<Outcome> {
    let fence = fence.map_err(|outcome| unknown(outcome.kind_and_text().1))?;
    Ok(if fence.key == call.idempotency_key() {
        applied(format!("{} has the records of {}", op.zone, op.region))
    } else {
        not_applied(
            format!("{} does not have the records of {} yet", op.zone, op.region),
            RetryAdvice::Backoff,
        )
    })
}

/// An intermediate result of a call, or the outcome if the call ends early.
type CallResult<T> = Result<T, Outcome>;

fn applied(detail: impl Into<String>) -> Outcome {
    Outcome::Applied {
        detail: detail.into(),
        outputs: BTreeMap::new(),
        owed: None,
        also_owed: Vec::new(),
    }
}

fn not_applied(reason: impl Into<String>, retry: RetryAdvice) -> Outcome {
    Outcome::not_applied(reason, retry)
}

fn unknown(reason: impl Into<String>) -> Outcome {
    Outcome::Unknown {
        reason: reason.into(),
        shut: None,
    }
}

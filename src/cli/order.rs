//! Sends orders to the daemon, and prints its replies.

use std::ffi::OsStr;
use std::path::Path;
use std::time::Duration;

use pointsman_admin::OrderAnswer;
use pointsman_base::Timestamp;
use pointsman_decide::{EvenIf, Order, OrderKind, OrderRequest};
use pointsman_diff::Preview;
use pointsman_io::Clock;
use pointsman_workflow::quoted;
use serde_json::{Value, json};

use super::args::{
    self, AutomationCommand, CONFIG, CONFIG_VARIABLE, CONTROL_VARIABLE, Common, DryRun,
    OWNER_VARIABLE, Output, Why,
};
use super::exit::{Done, Exit};
use super::{client, text};

const REPEATED: &str = "nothing was done, because the order was given before with this idempotency \
     key. This is the first answer; `pointsman status` shows what is in force now:";

pub(super) fn dial(
    service: String,
    shares: Vec<(String, u32)>,
    expires: Option<Duration>,
    even_if: EvenIf,
) -> OrderKind {
    let shares = shares.into_iter().collect();
    OrderKind::Dial {
        service,
        shares,
        expires: expires.map(from_now),
        even_if,
    }
}

pub(super) fn automation(common: &Common, automation: AutomationCommand) -> Done {
    match automation {
        AutomationCommand::Off { expires, why } => give(
            common,
            why,
            OrderKind::AutomationOff {
                expires: from_now(expires),
            },
        ),
        AutomationCommand::On { why } => give(common, why, OrderKind::AutomationOn),
    }
}

/// Gives an order, and prints the daemon's answer.
pub(super) fn give(common: &Common, why: Why, what: OrderKind) -> Done {
    print_answer(common, &send(common, why, what)?, json!({}));
    Ok(())
}

/// Prints the daemon's answer. `fields`: further fields of its JSON.
pub(super) fn print_answer(common: &Common, answer: &OrderAnswer, mut fields: Value) {
    match common.output {
        Output::Json => {
            fields["message"] = answer.message.as_str().into();
            if let Some(kind) = answer.kind {
                fields["kind"] = json!(kind);
            }
            if answer.repeated {
                fields["repeated"] = true.into();
            }
            text::print_json(&fields);
        }
        Output::Text => {
            // Standard output stays that of the first time, because scripts read it.
            if answer.repeated {
                text::complain(&paste(common, REPEATED));
            }
            text::print(&format!("{}\n", answer.message));
        }
    }
}

/// Gives an order, or with `--dry-run` prints what it would change.
pub(super) fn give_or_preview(
    common: &Common,
    why: Why,
    DryRun { dry_run }: DryRun,
    what: OrderKind,
) -> Done {
    if !dry_run {
        return give(common, why, what);
    }

    let preview = preview(common, why, what)?;
    let refused =
        |why: &String| Exit::No(paste(common, &format!("the order would be refused: {why}")));
    match (common.output, preview.refusal.as_ref().map(refused)) {
        (Output::Json, Some(exit)) => return Err(exit.with_field("preview", json!(preview))),
        (Output::Json, None) => text::print_json(&preview),
        (Output::Text, refused) => {
            text::print(&preview.to_string());
            refused.map_or(Ok(()), Err)?;
            text::print("Nothing was changed, because this is a dry run.\n");
        }
    }

    Ok(())
}

/// Asks what an order would change.
pub(super) fn preview(common: &Common, why: Why, what: OrderKind) -> Result<Preview, Exit> {
    client::preview(common, &request(common, why, what))
}

fn request(common: &Common, why: Why, what: OrderKind) -> OrderRequest {
    let order = Order {
        owner: client::owner(common, why.owner),
        reason: why.reason,
        what,
    };
    OrderRequest {
        order,
        idempotency_key: why.idempotency_key,
        received: None,
    }
}

/// An earlier release would carry out the order, and ignore the option.
fn require_support(common: &Common) -> Done {
    client::get::<Value>(common, "/v1/orders/features", &[]).map(drop)
}

/// Gives an order, and returns the text of the daemon's answer.
pub(super) fn ask(common: &Common, why: Why, what: OrderKind) -> Result<String, Exit> {
    send(common, why, what).map(|answer| answer.message)
}

/// Gives an order, and returns the daemon's answer.
pub(super) fn send(common: &Common, why: Why, what: OrderKind) -> Result<OrderAnswer, Exit> {
    let options = options(common);
    let owner = why
        .owner
        .clone()
        .filter(|owner| !is_set(OWNER_VARIABLE, owner.as_ref()));
    let pasted = |message: &str| pasted(message, &options, owner.as_deref());
    if matches!(
        what,
        OrderKind::Steer {
            question: Some(_),
            ..
        }
    ) || why.idempotency_key.is_some()
    {
        require_support(common)?;
    }

    let answer = client::order(common, &request(common, why, what))
        .map_err(|exit| exit.map_refusal(pasted))?;
    Ok(OrderAnswer {
        message: pasted(&answer.message),
        ..answer
    })
}

/// Completes the commands in a text so that they can be pasted into a shell.
pub(super) fn paste(common: &Common, text: &str) -> String {
    pasted(text, &options(common), None)
}

/// The beginning of a command that reaches the same daemon: this program's name as it was called,
/// and its options.
fn options(common: &Common) -> String {
    let mut arguments = vec![
        std::env::args()
            .next()
            .unwrap_or_else(|| "pointsman".to_owned()),
    ];
    let mut say = |option: &str, path: &Path| {
        arguments.extend([option.to_owned(), path.display().to_string()]);
    };
    if common.config != Path::new(CONFIG) && !is_set(CONFIG_VARIABLE, common.config.as_ref()) {
        say("--config", &common.config);
    }

    if let Some(control) = common
        .control
        .as_ref()
        .filter(|path| !is_set(CONTROL_VARIABLE, path.as_ref()))
    {
        say("--control", control);
    }

    arguments.extend(common.remote.words());
    arguments
        .iter()
        .map(|verb| quoted(verb))
        .collect::<Vec<_>>()
        .join(" ")
}

fn is_set(variable: &str, value: &OsStr) -> bool {
    std::env::var_os(variable).is_some_and(|set| set == value)
}

/// Completes the commands in the daemon's answer, each of which is on a line of its own or in
/// backquotes.
fn pasted(message: &str, options: &str, owner: Option<&str>) -> String {
    let owner = owner.map_or(String::new(), |owner| format!(" --owner {}", quoted(owner)));
    let lines = message
        .split('\n')
        .map(|line| match line.strip_prefix("  pointsman ") {
            Some(command) => format!("  {options} {command}{owner}"),
            None => line.replace("`pointsman ", &format!("`{options} ")),
        });
    lines.collect::<Vec<_>>().join("\n")
}

impl From<args::EvenIf> for EvenIf {
    fn from(given: args::EvenIf) -> Self {
        Self {
            unfit: given.even_if_unfit,
            standby: given.even_if_standby,
            ..Self::default()
        }
    }
}

pub(super) fn from_now(span: Duration) -> Timestamp {
    Clock.now().after(span).wall
}

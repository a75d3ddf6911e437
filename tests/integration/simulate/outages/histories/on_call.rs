//! An operator who knows only what the pages say.

use pointsman_decide::{EvenIf, OrderGuard, OrderKind};
use pointsman_workflow::{ExecutionId, OrderVerb, QuestionId, Subject};

use crate::simulate::outages::installation::{Installation, REGIONS};
use crate::simulate::outages::modelled::Modelled;

/// Runs the newest command that is accepted, of the pages from this position on.
pub fn follow_pages(it: &mut Installation<Modelled>, first: usize) -> Result<(), String> {
    let lost = it.clients();
    let pages = it.pages[first..].iter().rev();
    let orders = Vec::from_iter(
        pages
            .flat_map(|page| page.split("pointsman workflow ").skip(1))
            .filter_map(parse),
    );
    for order in orders {
        let mut reply = it.try_order(order.clone());

        // A guard's refusal ends with the command that overrides it.
        if let Some(anyway) = reply
            .as_ref()
            .err()
            .and_then(|it| parse(it.message.split_once("anyway:\n  pointsman workflow ")?.1))
        {
            reply = it.try_order(anyway);
        }

        it.note(format_args!("ORDER {order:?}: {reply:?}"));

        // An approval waits for an attempt that is running, and is not needed if that attempt ends
        // the outage.
        if reply.is_ok() || (it.clients() != lost && it.serves()) {
            return Ok(());
        }
    }

    Err("the time is up, and no page has a command that works".to_owned())
}

fn parse(command: &str) -> Option<OrderKind> {
    let words = Vec::from_iter(command.split(['`', '\n']).next()?.split_whitespace());
    let value = |flag| {
        words
            .iter()
            .skip_while(|word| **word != flag)
            .nth(1)
            .map(|word| (*word).to_owned())
    };

    let steer = |id: &str, verb| OrderKind::Steer {
        of: Subject::Execution(ExecutionId(id.to_owned())),
        verb,
        question: value("--question").map(QuestionId),
        even_if: EvenIf::default(),
    };
    let order = match words[..] {
        ["approve", id, ..] => steer(id, OrderVerb::Approve),
        ["retry", id, ..] => steer(id, OrderVerb::Retry),
        ["run", workflow, ..] => OrderKind::Run {
            workflow: workflow.to_owned(),
            activate: value("--to"),
            deactivate: value("--from")?,
            parameters: Default::default(),
            even_if: EvenIf::default(),
        },
        _ => return None,
    };

    Some(
        OrderGuard::ALL
            .into_iter()
            .filter(|guard| words.contains(&guard.flag()))
            .fold(order, OrderKind::overriding),
    )
}

/// Ends a region's cooldown, if it has one.
pub fn release(it: &mut Installation<Modelled>, region: usize) {
    let reply = it.try_order(OrderKind::Release {
        region: REGIONS[region].to_owned(),
    });
    it.note(format_args!("RELEASE: {reply:?}"));
}

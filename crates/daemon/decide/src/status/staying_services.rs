//! Lists the services that a changed policy has not moved, with the commands that move them.

use pointsman_base::{Now, ServiceId};
use pointsman_order::{EvenIf, OrderKind, suggested};

use crate::situation::Situation;
use crate::traffic::policy_change::{Assignments, Move, awaits_leader};
use crate::view::StayingService;

/// The most services that the status lists. Each needs the plan of a workflow.
const LISTED_MAX: usize = 20;

impl Assignments {
    /// The first services that do not follow their policy.
    pub fn views(&self, view: Situation<'_>, now: Now) -> Vec<StayingService> {
        let config = &*view.setup.config;
        let views = self
            .open_moves(view)
            .take(LISTED_MAX)
            .map(|(id, asked)| StayingService {
                service: config.services.name(id).to_string(),
                regions: asked.from.regions(),
                preferred: asked.to.regions(),
                why: asked.refusal.clone().unwrap_or_else(|| {
                    if awaits_leader(view, id, &asked.from) {
                        "the leader has not applied this policy yet".to_owned()
                    } else {
                        "the new regions were not measured yet".to_owned()
                    }
                }),
                command: suggested(&order_for(view, id, asked, now), now.wall),
            });
        views.collect()
    }
}

/// The workflow that makes a move, or else the dial.
fn order_for(
    view: Situation<'_>,
    id: ServiceId,
    Move { from, to, .. }: &Move,
    now: Now,
) -> OrderKind {
    let config = &*view.setup.config;
    let leaves = from.gains(to).find_map(|name| config.regions.id(name));
    let workflows = view
        .setup
        .workflows
        .iter()
        .filter(|workflow| workflow.services().contains(&id));
    let mut runs = workflows.filter_map(|workflow| view.way_by(workflow, leaves?, now).ok());
    let arrives = |run: &OrderKind| matches!(run, OrderKind::Run { activate: Some(it), .. } if to.regions() == [it.as_str()]);
    runs.find(arrives).unwrap_or_else(|| OrderKind::Dial {
        service: config.services.name(id).to_string(),
        shares: to.shares(),
        expires: None,
        even_if: EvenIf::default(),
    })
}

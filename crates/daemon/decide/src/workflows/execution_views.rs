//! Shows executions together with the current situation.

use pointsman_base::Now;
use pointsman_workflow::{ExecutionView, Moved, headline};

use crate::databases::Oversight;
use crate::situation::Situation;
use crate::situation::nodes::Nodes;

impl Oversight {
    /// Adds a headline with the current situation to each execution.
    pub(crate) fn add_headlines(
        &self,
        situation: Situation<'_>,
        nodes: &Nodes,
        views: &mut [ExecutionView],
    ) {
        let moves = views.iter().flat_map(|view| &view.moves);
        let services = moves.filter_map(|each| match &each.what {
            Moved::Service(name) => Some(name.as_str()),
            Moved::Database(_) => None,
        });
        let seen = nodes.seen(situation, services);
        for view in views.iter_mut() {
            // First, because the headline may end with a command.
            let regions = if view.state.is_over() {
                Vec::new()
            } else {
                vec![&view.deactivate, &view.activate]
            };
            let mut sentences: Vec<String> = regions
                .into_iter()
                .filter_map(|it| {
                    situation
                        .for_triggers_of(&view.workflow)
                        .agreement()
                        .disagreement(it)
                })
                .collect();
            let asks_to_move = !view.decisions.is_empty() && !view.moves.is_empty();
            sentences.extend(
                asks_to_move
                    .then(|| situation.disconnected_sites())
                    .flatten()
                    .map(|it| format!("The {it}")),
            );
            sentences.extend(Some(headline(view, &seen)).filter(|line| !line.is_empty()));
            view.headline = sentences.join(". ");
            let alone = situation
                .engine
                .plan(&view.id)
                .filter(|it| it.ties.once.is_none() && !view.cause.is_automatic());
            view.strands = alone
                .and_then(|plan| situation.warn_of_stranding(plan, situation.traffic.stepped()?));
        }

        self.show_losses(views);
    }

    pub(crate) fn executions(
        &self,
        situation: Situation<'_>,
        nodes: &Nodes,
        now: Now,
        settled_max: usize,
        wanted: &dyn Fn(&ExecutionView) -> bool,
    ) -> Vec<ExecutionView> {
        let mut views: Vec<_> = situation
            .engine
            .settled()
            .rev()
            .filter(|it| wanted(it))
            .take(settled_max)
            .cloned()
            .collect();
        views.reverse();
        let owner = situation.sites.and_then(|sites| sites.leader());
        views.extend(
            situation
                .engine
                .executions(now)
                .filter(wanted)
                .map(|view| ExecutionView {
                    owner: owner.clone(),
                    ..view
                }),
        );
        self.add_headlines(situation, nodes, &mut views);
        views
    }

    pub(crate) fn execution(
        &self,
        situation: Situation<'_>,
        nodes: &Nodes,
        name: &str,
        now: Now,
    ) -> Option<ExecutionView> {
        let mut view = situation.engine.execution(name, now)?;
        if !view.state.is_over() {
            view.owner = situation.sites.and_then(|sites| sites.leader());
        }
        self.add_headlines(situation, nodes, std::slice::from_mut(&mut view));
        Some(view)
    }
}

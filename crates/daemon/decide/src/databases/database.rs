//! One watched database: its place in the configuration, and what its servers have last reported.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{ClusterId, Mono, ServiceId};
use pointsman_cluster::{DatabaseFacts, NodeView, Round};
use pointsman_routing::Setup;
use pointsman_workflow::{
    DatabaseOp, DatabaseRole, NodeRole, Owed, OwedFence, Promotion, databases,
};

use super::alerts::Alerts;
use super::{Assessment, Successor};
use crate::databases::replication::Replication;
use crate::situation::nodes;
use crate::situation::nodes::facts;

/// Time before a second obligation is opened for a server that still accepts writes. It doubles up
/// to the maximum.
const REOPEN_AFTER: Duration = Duration::from_secs(30);
const REOPEN_AFTER_MAX: Duration = Duration::from_secs(600);
/// How long another server must be the only writer before the recorded promotion is dropped.
const SUPERSEDED_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct Database {
    pub scope: Scope,
    pub alerts: Alerts,
    /// The newest round, in the order of the servers; empty before the first.
    probed: Vec<Probed>,
    /// What the servers have answered in that round.
    views: Vec<NodeView>,
    /// The regions whose servers answer only other sites.
    hidden: BTreeMap<String, Hidden>,
    /// Since when only other sites have had any reply from a region. A server's crash does not end
    /// that.
    pub(super) cut_off: BTreeMap<String, Mono>,
    /// When an agent's call to this cluster last ended. Earlier rounds may not show its effect.
    last_call: Option<Mono>,
    /// For each server whose fence was to be restored: when the obligation was opened, and the wait
    /// for the next one.
    restored: BTreeMap<usize, (Mono, Duration)>,
    superseded_since: Option<Mono>,
}

/// What the configuration says about a database.
#[derive(Debug)]
pub(crate) struct Scope {
    pub id: ClusterId,
    /// The servers and how to log in. Its role and region have no meaning.
    pub op: DatabaseOp,
    /// Positions of the workflows that change its roles.
    pub workflows: Vec<usize>,
    /// The services that these workflows dial.
    pub(super) services: BTreeSet<ServiceId>,
}

/// What one server has reported.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Probed {
    pub role: NodeRole,
    /// Its timeline and its position in the log; zero if it does not answer.
    pub progress: (u32, u64),
    pub(super) streaming: bool,
    /// It is a standby that streams from a server that does not answer.
    hears_silent: bool,
}

/// A region whose servers answer other sites, but not this one.
#[derive(Debug)]
pub(crate) struct Hidden {
    pub(super) seen_by: Vec<String>,
    /// Those of these sites that see a writer there.
    pub(super) writes_for: Vec<String>,
    /// The reports of these sites cannot merely be out of date.
    pub(super) has_lasted: bool,
    /// Enough sites for a loss get no answer.
    pub(super) is_agreed_absent: bool,
}

/// How a round differs from the one before.
#[derive(Debug, Default)]
pub(super) struct RoundNews {
    /// A role has changed, or replication has started or stopped.
    pub(super) changed: bool,
    /// Servers that answer again, or have begun to accept writes.
    pub(super) returned: Vec<usize>,
}

impl Database {
    /// Every database that a workflow moves, by name.
    pub(super) fn all(setup: &Setup) -> BTreeMap<String, Self> {
        let scopes = databases(&setup.config, &setup.workflows)
            .into_iter()
            .filter_map(|op| {
                let id = setup.config.clusters.id(&op.cluster)?;
                Some((
                    id,
                    Scope {
                        id,
                        op,
                        workflows: Vec::new(),
                        services: BTreeSet::new(),
                    },
                ))
            });
        let mut scopes: BTreeMap<ClusterId, Scope> = scopes.collect();
        for (position, workflow) in setup.workflows.iter().enumerate() {
            for cluster in workflow.clusters() {
                let Some(scope) = scopes.get_mut(&cluster) else {
                    continue;
                };
                scope.workflows.push(position);
                scope.services.extend(workflow.services());
            }
        }

        scopes
            .into_values()
            .map(|scope| (scope.op.cluster.clone(), Self::new(scope)))
            .collect()
    }

    fn new(scope: Scope) -> Self {
        Self {
            scope,
            alerts: Alerts::default(),
            probed: Vec::new(),
            views: Vec::new(),
            hidden: BTreeMap::new(),
            cut_off: BTreeMap::new(),
            last_call: None,
            restored: BTreeMap::new(),
            superseded_since: None,
        }
    }

    /// Continues from the state under the previous configuration, if the servers are the same.
    pub(super) fn resume(self, before: Option<Self>) -> Self {
        match before.filter(|before| before.scope.op.nodes == self.scope.op.nodes) {
            Some(before) => Self {
                scope: self.scope,
                ..before
            },
            None => self,
        }
    }

    pub(crate) fn probed(&self) -> &[Probed] {
        &self.probed
    }

    pub(crate) fn replication(&self) -> Replication<'_> {
        Replication {
            op: &self.scope.op,
            views: &self.views,
        }
    }

    pub(super) fn has_hidden_writer(&self) -> bool {
        self.probed.iter().any(|server| server.hears_silent) || self.writes_for_other_sites()
    }

    pub(super) fn only_standbys_hear_writer(&self) -> bool {
        let lets_applications_in =
            |server: &Probed| matches!(server.role, NodeRole::Writer | NodeRole::Stuck);
        self.has_hidden_writer()
            && !self.writes_for_other_sites()
            && !self.probed.iter().any(lets_applications_in)
    }

    /// Whether the writer works, and too few sites for a loss fail to reach it.
    pub(super) fn writes_for_other_sites(&self) -> bool {
        self.hidden
            .values()
            .any(|it| !it.writes_for.is_empty() && !it.is_agreed_absent)
    }

    pub(crate) fn hidden(&self) -> &BTreeMap<String, Hidden> {
        &self.hidden
    }

    /// Completes the newest round. A second writer counts even if only another site sees it.
    pub(super) fn set_hidden(&mut self, hidden: BTreeMap<String, Hidden>) {
        let sighted = || {
            hidden
                .iter()
                .filter(|(_, it)| it.has_lasted && !it.writes_for.is_empty())
        };
        if sighted().count() + self.having(NodeRole::Writer).count() > 1 {
            for (region, _) in sighted() {
                let mut servers = self.scope.op.nodes.iter().zip(&mut self.probed);
                if let Some((_, server)) =
                    servers.find(|(node, it)| node.region == *region && !it.role.answers())
                {
                    server.role = NodeRole::Writer;
                }
            }
        }

        self.hidden = hidden;
    }

    pub(super) fn call_ended(&mut self, now: Mono) {
        self.last_call = Some(now);
    }

    /// Processes a round; `None` if it began before the last call ended.
    pub(super) fn take_round(&mut self, round: &Round, now: Mono) -> Option<RoundNews> {
        let nodes = &self.scope.op.nodes;
        if self.last_call.is_some_and(|call| now - round.took < call)
            || round.views.len() != nodes.len()
        {
            return None;
        }

        let any_silent = round
            .views
            .iter()
            .any(|view| nodes::role(view) == NodeRole::Silent);
        let sender_answers = |standby: &DatabaseFacts| {
            let mut answering = nodes
                .iter()
                .zip(&round.views)
                .filter_map(|(node, view)| Some((node, facts(view)?)));
            answering.any(|(node, facts)| match &standby.sender {
                Some((host, port)) => {
                    (&node.target.address.host, node.target.address.port) == (host, *port)
                }
                None => standby.source.as_ref() == Some(&facts.name),
            })
        };

        let probed = round.views.iter().map(|view| {
            let streams = facts(view).filter(|facts| facts.standby && facts.streaming);
            Probed {
                role: nodes::role(view),
                progress: facts(view).map_or((0, 0), |facts| (facts.timeline, facts.received)),
                streaming: streams.is_some(),
                hears_silent: any_silent && streams.is_some_and(|standby| !sender_answers(standby)),
            }
        });
        let probed: Vec<Probed> = probed.collect();
        let mut news = RoundNews::default();
        for (at, server) in probed.iter().enumerate() {
            // Not the earlier `role`, which may be another site's.
            let before = self.views.get(at).map(nodes::role);
            news.changed |= before.is_some_and(|role| {
                (role, self.probed[at].streaming) != (server.role, server.streaming)
            });
            let was = before.unwrap_or(NodeRole::Silent);
            if was != server.role
                && server.role.answers()
                && (!was.answers() || server.role == NodeRole::Writer)
            {
                news.returned.push(at);
            }
        }

        self.probed = probed;
        self.views.clone_from(&round.views);
        Some(news)
    }

    /// The servers that a promotion has made the writer.
    pub(crate) fn successor(&self, promotion: &Promotion) -> Successor {
        let op = &self.scope.op;

        // Patroni and Sentinels move the writer within its region.
        let server = if op.patroni.is_none() && op.sentinels.is_none() {
            promotion.server.as_ref()
        } else {
            None
        };

        // After a change of its address, it may be any server of that region.
        let server =
            server.filter(|server| op.nodes.iter().any(|node| node.target.address == **server));
        let servers = op.nodes.iter().enumerate().filter(|(_, node)| {
            node.region == promotion.region
                && server.is_none_or(|server| *server == node.target.address)
        });
        Successor {
            servers: servers.map(|(at, _)| at).collect(),
            has_token: promotion.token.is_some(),
        }
    }

    /// The servers for which an obligation is to be opened now. An agent may settle one without
    /// fencing, so a server that keeps accepting writes gets the next one only after a wait.
    pub(super) fn take_restorable(
        &mut self,
        last: &Promotion,
        assessment: &Assessment,
        now: Mono,
    ) -> Vec<usize> {
        let timeline = self
            .successor(last)
            .servers
            .iter()
            .map(|at| self.probed[*at].progress.0)
            .max();
        let probed = &self.probed;
        let is_fenced_or_standby =
            |at: usize| matches!(probed[at].role, NodeRole::Fenced | NodeRole::Standby);
        self.restored
            .retain(|at, _| assessment.may_restore && !is_fenced_or_standby(*at));

        // A server that has followed the successor and was then promoted by hand had no fence.
        // Patroni also begins timelines in a region that was replaced, so there only the agent can
        // tell.
        let op = &self.scope.op;
        let has_followed = |at: usize| match (op.mysql.is_some() || op.redis, op.elects_locally()) {
            (true, _) => Some(probed[at].progress.0) >= timeline,
            (false, false) => Some(probed[at].progress.0) > timeline,
            (false, true) => false,
        };
        let mut due: Vec<usize> = assessment
            .restore
            .iter()
            .copied()
            .filter(|at| !has_followed(*at))
            .collect();
        due.retain(|at| {
            let wait = match self.restored.get(at) {
                Some((opened, wait)) if now.since(*opened) < *wait => return false,
                Some((_, wait)) => (*wait * 2).min(REOPEN_AFTER_MAX),
                None => REOPEN_AFTER,
            };
            self.restored.insert(*at, (now, wait));
            true
        });
        due
    }

    /// Whether another server has been the only writer for long enough to drop the recorded
    /// promotion.
    pub(super) fn stays_superseded(&mut self, assessment: &Assessment, now: Mono) -> bool {
        self.superseded_since = assessment
            .superseded
            .then(|| self.superseded_since.unwrap_or(now));
        self.superseded_since
            .is_some_and(|since| now.since(since) >= SUPERSEDED_AFTER)
    }

    /// The obligation that restores the fence of a server.
    pub(super) fn restoring_fence(&self, promotion: &Promotion, server: usize) -> Owed {
        let nodes = &self.scope.op.nodes;
        let mut op = DatabaseOp {
            role: DatabaseRole::Writer,
            region: promotion.region.clone(),
            ..self.scope.op.clone()
        };

        // The first server of the region is the one that an operation promotes.
        let first = nodes
            .iter()
            .position(|node| node.region == promotion.region);
        if let Some((first, promoted)) =
            first.zip(self.successor(promotion).servers.first().copied())
        {
            op.nodes.swap(first, promoted);
        }

        op.fence_of(
            &nodes[server],
            OwedFence {
                undone: true,
                promotion: promotion.token,
                ..OwedFence::default()
            },
        )
    }

    /// What to call a server in messages.
    pub(crate) fn name_of(&self, server: usize) -> String {
        self.scope.op.name_of(&self.scope.op.nodes[server])
    }

    pub(crate) fn region_of(&self, server: usize) -> &str {
        &self.scope.op.nodes[server].region
    }

    /// The positions of the servers that have this role.
    pub(crate) fn having(&self, role: NodeRole) -> impl Iterator<Item = usize> {
        (0..self.probed.len()).filter(move |at| self.probed[*at].role == role)
    }
}

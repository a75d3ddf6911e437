//! Notices promotions that a site has missed while it cannot use the shared store.
//!
//! The probes show a writer where the site sends no clients. The fence records then say whether a
//! workflow has put it there since the site's copy was made. Only both together contradict a dial,
//! so an outage of etcd changes no answer.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{ClusterId, Now, RegionId, ServiceId, Token, listed};
use pointsman_cluster::NodeView;
use pointsman_config::SwitchedBy;
use pointsman_order::{EvenIf, OrderKind, command};
use pointsman_policy::Rule;
use pointsman_sites::Knowledge;
use pointsman_workflow::{DatabaseOp, Fence, NodeMemory, databases};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::safety::refusal::overriding_all;
use crate::situation::Situation;
use crate::situation::writers::Role;
use crate::storage::Storage;

/// The promotions are stored locally, so that a restart does not bring the old answers back.
const KEY: &str = "missed-promotions";
/// Most commands in one message.
const COMMANDS_MAX: usize = 10;

/// By database, the newest promotion that this site's copy lacks.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct MissedPromotions(BTreeMap<String, Promotion>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
struct Promotion {
    token: Token,
    writer: String,
}

impl MissedPromotions {
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        state
            .get(KEY)
            .and_then(|it| Self::deserialize(it).ok())
            .unwrap_or_default()
    }

    /// These promotions, and the later ones that some servers record.
    pub(crate) fn with(&self, situation: Situation<'_>, found: &[NodeMemory]) -> Self {
        let mut all = self.clone();
        for NodeMemory { cluster, says, .. } in found {
            if let Ok(Some(
                fence @ Fence {
                    token,
                    writer: Some(writer),
                    ..
                },
            )) = says
                && situation.has_missed(cluster, fence)
                && all.0.get(cluster).is_none_or(|known| known.token < *token)
            {
                all.0.insert(
                    cluster.clone(),
                    Promotion {
                        token: *token,
                        writer: writer.clone(),
                    },
                );
            }
        }

        all
    }

    pub(crate) fn replace(&mut self, new: Self, storage: &mut Storage) {
        if *self != new {
            storage.set_local(KEY, Some(&new).filter(|it| !it.0.is_empty()));
            *self = new;
        }
    }

    pub(crate) fn forget_if_current(&mut self, storage: &mut Storage) {
        // A site that lacks only its DNSSEC keys still answers from the older copy.
        if storage
            .knowledge()
            .is_none_or(|it| *it == Knowledge::Current)
        {
            self.replace(Self::default(), storage);
        }
    }

    /// The value of `Outside::promoted`.
    pub(crate) fn by_service(&self, situation: Situation<'_>) -> BTreeMap<ServiceId, RegionId> {
        let config = &situation.setup.config;
        let each = config
            .services
            .iter()
            .take_while(|_| !self.0.is_empty())
            .filter_map(|(id, service)| {
                let own = situation
                    .clusters_of(id)
                    .into_iter()
                    .filter_map(|it| self.0.get(&**config.clusters.name(it)));
                let writer = config.regions.id(&own.max()?.writer)?;
                service.regions.contains(&writer).then_some((id, writer))
            });
        each.collect()
    }
}

impl Situation<'_> {
    /// The databases whose fence records may contradict this site's answers. Silent servers are
    /// left out, because the old writer would delay the result.
    pub fn doubted_databases(&self) -> Vec<DatabaseOp> {
        if !matches!(self.storage.knowledge(), Some(Knowledge::Older(_))) {
            return Vec::new();
        }

        let config = &self.setup.config;
        let switched = config
            .services
            .ids()
            .filter(|id| config.services[*id].switched_by == SwitchedBy::Workflow);
        let doubted: BTreeSet<_> = switched
            .flat_map(|id| {
                self.clusters_of(id)
                    .into_iter()
                    .filter(move |it| self.writes_elsewhere(*it, id))
            })
            .collect();
        if doubted.is_empty() {
            return Vec::new();
        }

        let each = databases(config, &self.setup.workflows)
            .into_iter()
            .filter_map(|mut op| {
                let cluster = config
                    .clusters
                    .id(&op.cluster)
                    .filter(|it| doubted.contains(it))?;
                let group = self.servers(cluster)?;
                let members = config.groups[group]
                    .members
                    .iter()
                    .zip(&self.health_tracker.groups[group].round.as_ref()?.views);
                let silent = members.filter(|(_, view)| matches!(view, NodeView::Silent(_)));
                let silent =
                    Vec::from_iter(silent.filter_map(|(member, _)| member.endpoint.address()));
                op.nodes
                    .retain(|node| !silent.contains(&node.target.address));
                op.context.timeout = config.clusters[cluster].schedule.timeout;
                Some(op)
            });
        each.collect()
    }

    fn writes_elsewhere(&self, cluster: ClusterId, service: ServiceId) -> bool {
        let mut writers = self
            .roles(cluster)
            .into_iter()
            .filter(|(_, role)| *role == Role::Writer);
        writers.any(|(region, _)| {
            !self
                .traffic
                .is_dialled_to(&self.setup.config, service, region)
        })
    }

    /// Whether the copy ends before a promotion, or in the middle of it.
    fn has_missed(&self, cluster: &str, fence: &Fence) -> bool {
        let is_later = self.storage.shared_head().is_some_and(|head| {
            fence.token
                >= Token {
                    epoch: head.epoch,
                    index: head.next,
                }
        });
        let unfinished = self.engine.holder(cluster).filter(|it| it.changes_roles);
        is_later || unfinished.is_some_and(|it| fence.by.starts_with(&format!("{}/", it.id)))
    }

    /// The services that answer SERVFAIL because of a missed promotion, each with the region of its
    /// writer.
    fn outdated_services(&self) -> impl Iterator<Item = (ServiceId, RegionId)> {
        self.outside
            .promoted
            .iter()
            .map(|(id, writer)| (*id, *writer))
            .filter(|&(id, writer)| {
                let mut outcomes = self
                    .traffic
                    .choice(id)
                    .into_iter()
                    .flat_map(|it| &it.outcomes);
                outcomes.any(|it| it.rule == Rule::OutdatedDial { writer })
            })
    }

    /// Whether this site does not answer some service as its copy of the dial says.
    pub(crate) fn doubts_dials(&self) -> bool {
        self.outdated_services()
            .chain(self.withheld_services())
            .next()
            .is_some()
    }

    /// Names those services, and says how their answers return.
    pub(crate) fn describe_doubted_dials(&self) -> Option<String> {
        let all = [
            self.describe_withheld_services(),
            self.describe_outdated_services(),
        ];
        all.into_iter()
            .flatten()
            .reduce(|first, second| format!("{first}. Also, {second}"))
    }

    fn describe_outdated_services(&self) -> Option<String> {
        let now = self.traffic.stepped()?;
        let services = &self.setup.config.services;
        let names = Vec::from_iter(self.outdated_services().map(|(id, _)| &**services.name(id)));
        let commands = self
            .outdated_services()
            .take(COMMANDS_MAX)
            .map(|(id, writer)| self.restoring_dial(id, writer, now));
        (!names.is_empty()).then(|| {
            format!(
                "it answers SERVFAIL for {}, because the writer has moved since it lost etcd. \
                 Reconnect it, or run there:\n{}",
                listed(&names),
                Vec::from_iter(commands).join("\n")
            )
        })
    }

    fn restoring_dial(&self, service: ServiceId, writer: RegionId, now: Now) -> String {
        let config = &self.setup.config;
        let dial = OrderKind::Dial {
            service: config.services.name(service).to_string(),
            shares: [(config.regions.name(writer).to_string(), 100)].into(),
            expires: None,
            even_if: EvenIf::default(),
        };
        let accepted = overriding_all(dial.clone(), self.against_order(&dial, now));
        command(&accepted.unwrap_or(dial), "promoted", now.wall)
    }

    /// What a move means for the other sites that are not connected to the store.
    pub(crate) fn disconnected_sites(&self) -> Option<String> {
        let absent = self.sites?.disconnected(&self.setup.config);
        (!absent.is_empty()).then(|| {
            format!(
                "sites without etcd may name the old region after a move: {}",
                listed(&absent)
            )
        })
    }
}

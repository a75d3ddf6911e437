//! Combines the rehearsals of all sites. Any surviving site may become the leader, so the worst
//! result counts.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_config::{Config, Mode};
use pointsman_routing::Setup;
use pointsman_sites::PeerTests;
use pointsman_workflow::{AssumedLoss, Rehearsal, Rehearsals, Survival};
use serde::{Deserialize, Serialize};

use crate::databases::{Oversight, Unprotected};
use crate::situation::Situation;
use crate::view::SiteFault;
use crate::view::reported::{Rehearsed, ReportedFacts};

/// The time for etcd to elect a leader, and for a site to take over, apart from the lease of the
/// lost site.
const TAKEOVER: Duration = Duration::from_secs(10);
/// Most bytes of results that a site publishes. etcd refuses requests above 1.5 MB.
const PUBLISHED_MAX: usize = 400_000;
/// Most faults that a site publishes.
const FAULTS_MAX: usize = 20;

/// What a rehearsal of a single site does not know.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SiteFacts {
    /// Why this site could start no workflow.
    closed: Option<String>,
    /// Why it could start none that moves a database.
    disarmed: Option<String>,
    /// By region: the best result that the voting sites allow, and why.
    votes: BTreeMap<String, (Survival, String)>,
    /// By database: why a promotion would wait for the replay of the log. One test of the servers
    /// cannot show that.
    backlogs: BTreeMap<String, String>,
    faults: Vec<SiteFault>,
    peers: Vec<PeerTests>,
}

/// The value of `tests/SITE`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Published {
    /// Each result once, with its workflows.
    rehearsals: Vec<(Rehearsal, Vec<String>)>,
    faults: Vec<SiteFault>,
}

impl Published {
    fn new(own: &Rehearsals, faults: &[SiteFault]) -> Self {
        let mut alike: BTreeMap<&Rehearsal, Vec<String>> = BTreeMap::new();
        for (workflow, all) in own {
            all.iter()
                .for_each(|it| alike.entry(it).or_default().push(workflow.clone()));
        }

        let mut alike = Vec::from_iter(alike);
        let mut size = 0;
        alike.sort_by_key(|(it, _)| std::cmp::Reverse(it.result));
        let fitting = alike.into_iter().take_while(|entry| {
            size += serde_json::json!(entry).to_string().len();
            size <= PUBLISHED_MAX
        });
        Self {
            rehearsals: fitting
                .map(|(it, workflows)| (it.clone(), workflows))
                .collect(),
            faults: faults.to_vec(),
        }
    }

    fn by_workflow(&self) -> Rehearsals {
        let mut all = Rehearsals::new();
        for (rehearsal, workflows) in &self.rehearsals {
            workflows
                .iter()
                .for_each(|name| all.entry(name.clone()).or_default().push(rehearsal.clone()));
        }
        all
    }
}

impl SiteFacts {
    pub(crate) fn of(
        situation: Situation<'_>,
        oversight: &Oversight,
        reported: &ReportedFacts,
        channels: Vec<SiteFault>,
    ) -> Self {
        let Situation {
            setup,
            storage,
            sites,
            arming,
            ..
        } = situation;
        let config = &setup.config;
        let votes = config.regions.ids().filter_map(|region| {
            let too_few = situation
                .too_few_voting_sites(region)
                .map(|why| (Survival::Asks, why));
            let absent = || Some((Survival::Fails, sites?.lacks_voters(config, region)?));
            Some((
                config.regions.name(region).to_string(),
                too_few.or_else(absent)?,
            ))
        });
        let closed = match sites {
            Some(sites) => sites
                .trouble()
                .map(|why| format!("the shared store cannot be used: {why}")),
            None => storage
                .store_trouble()
                .or(storage.storeless())
                .map(|why| format!("the store fails: {why}")),
        };

        let listeners = reported
            .listener_faults()
            .iter()
            .map(|it| format!("`{}` has a fault: {}", it.listener, it.why));
        let reloads = reported
            .refused_reloads()
            .map(|it| format!("its files were not applied: {}", it.why));
        let zones = setup
            .refused
            .keys()
            .map(|zone| format!("{zone} {}", setup.in_place_of(zone)));
        let disk = storage
            .disk_trouble()
            .map(|why| format!("it cannot write to its state directory: {why}"));
        let others = listeners.chain(disk).chain(reloads).chain(zones);
        let others = others.map(|why| SiteFault {
            site: config.site.name.clone(),
            channel: None,
            why,
        });
        let backlogs = oversight
            .protection()
            .into_iter()
            .filter(|it| it.reason == Some(Unprotected::NotApplying));
        Self {
            closed,
            disarmed: if storage.decides() {
                arming.disarmed()
            } else {
                None
            },
            votes: votes.collect(),
            backlogs: backlogs.map(|it| (it.cluster, it.why)).collect(),
            faults: channels
                .into_iter()
                .chain(others)
                .take(FAULTS_MAX)
                .collect(),
            peers: sites.map(|sites| sites.peer_tests()).unwrap_or_default(),
        }
    }

    /// `own`: this site's rehearsals. `store_doubt`: why etcd may not survive the loss of a region.
    pub fn combine(
        &self,
        setup: &Setup,
        mut own: Rehearsals,
        store_doubt: Option<&str>,
    ) -> Rehearsed {
        let config = &setup.config;
        for workflow in &setup.workflows {
            let disarmed = if workflow.clusters().is_empty() {
                None
            } else {
                self.disarmed.as_ref()
            };
            let closed = self.closed.as_ref().or(disarmed);
            let backlog = workflow
                .clusters()
                .into_iter()
                .find_map(|id| self.backlogs.get(&**config.clusters.name(id)));
            for rehearsal in own.get_mut(&workflow.name).into_iter().flatten() {
                backlog.inspect(|why| rehearsal.limit_to(Survival::Unknown, why));
                closed.inspect(|why| rehearsal.limit_to(Survival::Fails, why));
                if let Some(why) = store_doubt
                    && rehearsal.lost.writer_of.is_none()
                {
                    rehearsal.limit_to(Survival::Unknown, why);
                }
            }
        }

        let published = serde_json::json!(Published::new(&own, &self.faults))
            .to_string()
            .into();

        let mut leaders =
            Vec::from_iter((config.mode == Mode::Act).then_some((config.site.name.as_str(), own)));
        let mut faults = Vec::new();
        for peer in &self.peers {
            let theirs: Published = peer
                .text
                .as_ref()
                .and_then(|text| serde_json::from_str(text).ok())
                .unwrap_or_default();
            leaders.extend(
                peer.acts
                    .then(|| (peer.site.as_str(), theirs.by_workflow())),
            );
            faults.extend(theirs.faults);
        }

        let rehearsals =
            setup
                .workflows
                .iter()
                .zip(&config.workflows)
                .filter_map(|(workflow, use_)| {
                    let trigger = use_.when.iter().find(|trigger| trigger.is_for_loss())?;
                    let losses = match leaders.iter().find_map(|(_, all)| all.get(&workflow.name)) {
                        Some(all) => all.iter().map(|it| it.lost.clone()).collect(),
                        None => vec![AssumedLoss {
                            region: config.regions.name(trigger.region).to_string(),
                            writer_of: None,
                        }],
                    };

                    let each = losses
                        .into_iter()
                        .map(|lost| self.at_all_sites(config, &leaders, &workflow.name, lost));
                    Some((workflow.name.clone(), each.collect()))
                });
        Rehearsed {
            rehearsals: rehearsals.collect(),
            faults,
            published,
        }
    }

    fn at_all_sites(
        &self,
        config: &Config,
        leaders: &[(&str, Rehearsals)],
        workflow: &str,
        lost: AssumedLoss,
    ) -> Rehearsal {
        let is_lost = |site: &str| {
            lost.writer_of.is_none()
                && config
                    .site_regions
                    .get(site)
                    .is_some_and(|it| **config.regions.name(*it) == lost.region)
        };

        let survivors = leaders.iter().filter(|(site, _)| !is_lost(site));
        let (sites, results): (Vec<&str>, Vec<Rehearsal>) = survivors
            .map(|(site, all)| {
                let found = all
                    .get(workflow)
                    .and_then(|all| all.iter().find(|it| it.lost == lost));
                let why = "there is no such rehearsal from that site, which may have another \
                           configuration or release";
                (
                    *site,
                    found
                        .cloned()
                        .unwrap_or_else(|| Rehearsal::pending(lost.clone(), why)),
                )
            })
            .unzip();
        let Some(mut worst) = Rehearsal::worst(&results).cloned() else {
            let outside = if leaders.is_empty() {
                String::new()
            } else {
                format!(" outside {}", lost.region)
            };
            let why = self
                .closed
                .clone()
                .unwrap_or_else(|| format!("no connected site{outside} has `mode: act`"));
            return Rehearsal {
                by_design: leaders.is_empty(),
                ..Rehearsal::new(lost, Survival::Fails, why)
            };
        };

        let affected = Vec::from_iter(
            sites
                .iter()
                .zip(&results)
                .filter(|(_, it)| it.result == worst.result)
                .map(|(site, _)| *site),
        );
        if worst.result != Survival::Recovers
            && affected.len() < leaders.len()
            && (affected.len() < sites.len() || worst.result > Survival::Asks)
        {
            worst.why += &format!(" (with {} as the leader site)", affected.join(" or "));
        }

        if let Some((result, why)) = self.votes.get(&lost.region) {
            worst.limit_to(*result, why);
        }

        // A site may be in the region, or on the host, although the configuration does not say so.
        if let (Some(seconds), Some(etcd)) = (&mut worst.within_seconds, &config.store.etcd) {
            *seconds += (etcd.lease + TAKEOVER).as_secs();
            worst.trusted.push("etcd keeps its quorum".to_owned());
        }

        worst
    }
}

//! Combines the rehearsals of all sites. Any surviving site may become the leader, so the worst
//! result counts.

use std::time::Duration;

use pointsman_base::ClusterId;
use pointsman_config::{Config, Mode};
use pointsman_routing::Setup;
use pointsman_workflow::{AssumedLoss, Rehearsal, Rehearsals, Survival};

use super::SiteFacts;
use super::published::Published;
use crate::view::reported::Rehearsed;

/// The time for etcd to elect a leader, and for a site to take over, apart from the lease of the
/// lost site.
const TAKEOVER: Duration = Duration::from_secs(10);

/// What a change of leader adds while the sites wait for a database's `failover_after` anyway. That
/// wait is longer than the lost site's lease, but an election in etcd prolongs the guard's lease.
const TAKEOVER_DURING_WAIT: Duration = Duration::from_secs(5);

/// A connected site with `mode: act`, and its rehearsals.
struct PossibleLeader<'a> {
    site: &'a str,
    rehearsals: Rehearsals,
}

impl PossibleLeader<'_> {
    /// Whether the configuration places this site in a region that is lost as a whole.
    fn is_lost_in(&self, config: &Config, lost: &AssumedLoss) -> bool {
        let region = config.site_regions.get(self.site);
        lost.writer_of.is_none()
            && region.is_some_and(|&region| **config.regions.name(region) == lost.region)
    }

    /// This site's result for one loss. It is pending if the site has published none.
    fn result_for(&self, workflow: &str, lost: &AssumedLoss) -> Rehearsal {
        let mut rehearsals = self.rehearsals.get(workflow).into_iter().flatten();
        if let Some(rehearsal) = rehearsals.find(|rehearsal| rehearsal.lost == *lost) {
            return rehearsal.clone();
        }

        let why = "there is no such rehearsal from that site, which may have another configuration \
                   or release";
        Rehearsal::pending(lost.clone(), why)
    }
}

/// Whether a workflow promotes databases, and all of them have `failover_after`.
fn waits_for_failover_after(setup: &Setup, workflow: &str) -> bool {
    let has_setting = |id: &ClusterId| setup.config.clusters[*id].failover_after.is_some();
    setup
        .fleet
        .get(workflow)
        .is_some_and(|it| !it.promoted.is_empty() && it.promoted.iter().all(has_setting))
}

impl SiteFacts {
    /// Combines `local`, this site's rehearsals, with those of the other sites. `store_doubt`: why
    /// etcd may not survive the loss of a region.
    pub fn combine(
        &self,
        setup: &Setup,
        mut local: Rehearsals,
        store_doubt: Option<&str>,
    ) -> Rehearsed {
        let config = &setup.config;
        self.limit_local_results(setup, &mut local, store_doubt);
        let published = serde_json::json!(Published::new(&local, &self.faults)).to_string();

        let mut leaders = Vec::new();
        if config.mode == Mode::Act {
            leaders.push(PossibleLeader {
                site: &config.site.name,
                rehearsals: local,
            });
        }

        let mut faults = Vec::new();
        for peer in &self.peers {
            let from_peer = Published::of_peer(peer);
            if peer.acts {
                leaders.push(PossibleLeader {
                    site: &peer.site,
                    rehearsals: from_peer.by_workflow(),
                });
            }
            faults.extend(from_peer.faults);
        }

        Rehearsed {
            rehearsals: self.combined_results(setup, &leaders),
            faults,
            published: published.into(),
        }
    }

    /// Makes this site's results worse where its rehearsals could not see an obstacle.
    fn limit_local_results(
        &self,
        setup: &Setup,
        local: &mut Rehearsals,
        store_doubt: Option<&str>,
    ) {
        for workflow in &setup.workflows {
            let Some(rehearsals) = local.get_mut(&workflow.name) else {
                continue;
            };

            let clusters = workflow.clusters();
            let mut blocker = self.store_blocker.as_ref();
            if !clusters.is_empty() {
                blocker = blocker.or(self.disarmed.as_ref());
            }
            let backlog = clusters
                .into_iter()
                .find_map(|id| self.backlogs.get(&**setup.config.clusters.name(id)));

            for rehearsal in rehearsals {
                if let Some(why) = backlog {
                    rehearsal.limit_to(Survival::Unknown, why);
                }
                if let Some(why) = blocker {
                    rehearsal.limit_to(Survival::Fails, why);
                }
                if let Some(why) = store_doubt
                    && rehearsal.lost.writer_of.is_none()
                {
                    rehearsal.limit_to(Survival::Unknown, why);
                }
            }
        }
    }

    /// The results of all workflows that have a trigger for a loss.
    fn combined_results(&self, setup: &Setup, leaders: &[PossibleLeader<'_>]) -> Rehearsals {
        let config = &setup.config;
        let mut combined = Rehearsals::new();

        for (workflow, settings) in setup.workflows.iter().zip(&config.workflows) {
            let Some(trigger) = settings.when.iter().find(|trigger| trigger.is_for_loss()) else {
                continue;
            };

            // The first site that has rehearsed the workflow determines which losses are shown.
            let rehearsed = leaders
                .iter()
                .find_map(|leader| leader.rehearsals.get(&workflow.name));
            let losses = match rehearsed {
                Some(rehearsals) => rehearsals
                    .iter()
                    .map(|rehearsal| rehearsal.lost.clone())
                    .collect(),
                None => vec![AssumedLoss {
                    region: config.regions.name(trigger.region).to_string(),
                    writer_of: None,
                }],
            };

            let results = losses
                .into_iter()
                .map(|lost| self.worst_among_survivors(setup, leaders, &workflow.name, lost))
                .collect();
            combined.insert(workflow.name.clone(), results);
        }

        combined
    }

    /// The worst result for one loss among the sites that could lead afterwards.
    fn worst_among_survivors(
        &self,
        setup: &Setup,
        leaders: &[PossibleLeader<'_>],
        workflow: &str,
        lost: AssumedLoss,
    ) -> Rehearsal {
        let config = &*setup.config;
        let survivors: Vec<&PossibleLeader<'_>> = leaders
            .iter()
            .filter(|leader| !leader.is_lost_in(config, &lost))
            .collect();
        let results: Vec<Rehearsal> = survivors
            .iter()
            .map(|survivor| survivor.result_for(workflow, &lost))
            .collect();
        let Some(mut worst) = Rehearsal::worst(&results).cloned() else {
            return self.result_without_survivor(leaders, lost);
        };

        // Name the sites with the worst result if other sites could do better. A question that all
        // survivors would ask needs no such remark.
        let affected: Vec<&str> = survivors
            .iter()
            .zip(&results)
            .filter(|(_, rehearsal)| rehearsal.result == worst.result)
            .map(|(survivor, _)| survivor.site)
            .collect();
        let depends_on_leader = match worst.result {
            Survival::Recovers => false,
            Survival::Asks => affected.len() < survivors.len(),
            Survival::Unknown | Survival::Fails => affected.len() < leaders.len(),
        };
        if depends_on_leader {
            worst.why += &format!(" (with {} as the leader site)", affected.join(" or "));
        }

        if let Some(limit) = self.voting_limits.get(&lost.region) {
            worst.limit_to(limit.best, &limit.why);
        }

        // A change of leader is always included in the time. The leader site may be in the lost
        // region, or on the lost host, although the configuration does not say so.
        if let (Some(seconds), Some(etcd)) = (&mut worst.within_seconds, &config.store.etcd) {
            let takeover = if waits_for_failover_after(setup, workflow) {
                TAKEOVER_DURING_WAIT
            } else {
                etcd.lease + TAKEOVER
            };
            *seconds += takeover.as_secs();
            worst.trusted.push("etcd keeps its quorum".to_owned());
        }

        worst
    }

    /// The result of a loss after which no site could run the workflow. That is by design if no
    /// site could run it now either.
    fn result_without_survivor(
        &self,
        leaders: &[PossibleLeader<'_>],
        lost: AssumedLoss,
    ) -> Rehearsal {
        let outside = if leaders.is_empty() {
            String::new()
        } else {
            format!(" outside {}", lost.region)
        };
        let why = match &self.store_blocker {
            Some(why) => why.clone(),
            None => format!("no connected site{outside} has `mode: act`"),
        };

        Rehearsal {
            by_design: leaders.is_empty(),
            ..Rehearsal::new(lost, Survival::Fails, why)
        }
    }
}

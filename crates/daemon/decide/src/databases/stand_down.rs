//! Tells the guards of a writer to stand down while too few sites are connected for a failover.
//!
//! Suppose that the standby's region is lost, and the witness reboots an hour later. etcd then has
//! no quorum, and a guard that still vouched would stop the last server.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, listed};
use pointsman_incident::findings::GuardExposure;
use pointsman_sites::Sites;
use pointsman_store_protocol::guards::{StandDownChange, StandDownOrder};

use super::Oversight;
use crate::situation::Situation;

/// A site that restarts is back sooner. If the writer is lost while its guard stands down, the
/// failover asks even after the site has returned.
const BEGINS_AFTER: Duration = Duration::from_secs(30);
/// A site that keeps losing its connection must not make the guards vouch in between.
const ENDS_AFTER: Duration = Duration::from_secs(10);
/// The time in which a change either shows in this site's copy, or has failed.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// For how long the voters of each region have been too few, or enough. Every site keeps these
/// times, so that a new leader need not wait again.
#[derive(Debug, Default)]
pub(super) struct Voters {
    by_region: BTreeMap<String, Attendance>,
    /// When this site last decided on changes.
    changed_at: Option<Mono>,
}

#[derive(Debug)]
struct Attendance {
    /// The sites whose absence leaves too few voters; empty if there are enough.
    missed: Vec<String>,
    since: Mono,
}

impl Voters {
    fn update(&mut self, situation: Situation<'_>, sites: &Sites, now: Mono) {
        let config = &situation.setup.config;
        let mut before = std::mem::take(&mut self.by_region);

        for region in config.regions.ids() {
            let name = config.regions.name(region).to_string();
            let earlier = before.remove(&name);

            let attendance = match sites.missed_voters(config, region) {
                Some(missed) => {
                    let lasting = earlier.filter(|it| it.missed.is_empty() == missed.is_empty());
                    Some(Attendance {
                        missed: missed.into_iter().map(str::to_owned).collect(),
                        since: lasting.map_or(now, |it| it.since),
                    })
                }
                // A site that cannot read etcd does not know that the others are connected.
                None => earlier.filter(|it| !it.missed.is_empty()),
            };
            self.by_region.extend(attendance.map(|it| (name, it)));
        }
    }

    /// Why the guards of a writer in this region should stand down now.
    fn reason(&self, region: &str, now: Mono) -> Option<String> {
        let Attendance { missed, since } = self.by_region.get(region)?;
        if missed.is_empty() || now.since(*since) < BEGINS_AFTER {
            return None;
        }
        Some(format!(
            "too few sites can agree on the loss of {region} without {}",
            listed(missed)
        ))
    }

    fn are_enough_again(&self, region: &str, now: Mono) -> bool {
        self.by_region
            .get(region)
            .is_none_or(|it| it.missed.is_empty() && now.since(it.since) >= ENDS_AFTER)
    }

    fn are_too_few(&self, region: &str) -> bool {
        self.by_region
            .get(region)
            .is_some_and(|it| !it.missed.is_empty())
    }
}

impl Oversight {
    /// The changes of orders that the caller must make now.
    pub(crate) fn take_stand_down_changes(
        &mut self,
        situation: Situation<'_>,
        now: Mono,
    ) -> Vec<StandDownChange> {
        let Some(sites) = situation.sites else {
            return Vec::new();
        };
        self.voters.update(situation, sites, now);

        let changed_at = self.voters.changed_at;
        let is_waiting = changed_at.is_some_and(|at| now.since(at) < RETRY_AFTER);
        let Some(series) = sites.record_series() else {
            return Vec::new();
        };
        if is_waiting || !situation.storage.decides() {
            return Vec::new();
        }

        let mut changes = self.new_orders(situation, sites, series, now);
        for (cluster, region) in sites.ordered_to_stand_down() {
            if self.is_order_outdated(situation, cluster, region, now) {
                changes.push(StandDownChange {
                    cluster: cluster.to_owned(),
                    region: region.to_owned(),
                    to: None,
                });
            }
        }

        if !changes.is_empty() {
            self.voters.changed_at = Some(now);
        }
        changes
    }

    fn new_orders(
        &self,
        situation: Situation<'_>,
        sites: &Sites,
        series: u64,
        now: Mono,
    ) -> Vec<StandDownChange> {
        let mut changes = Vec::new();
        for region in self.voters.by_region.keys() {
            let Some(why) = self.voters.reason(region, now) else {
                continue;
            };
            let order = StandDownOrder { series, why };

            for cluster in self.databases.keys() {
                if writer_region(situation, cluster) == Some(region)
                    && sites.stand_down_order(cluster, region).as_ref() != Some(&order)
                    && may_stand_down(situation, sites, cluster, region)
                {
                    changes.push(StandDownChange {
                        cluster: cluster.clone(),
                        region: region.clone(),
                        to: Some(order.clone()),
                    });
                }
            }
        }
        changes
    }

    fn is_order_outdated(
        &self,
        situation: Situation<'_>,
        cluster: &str,
        region: &str,
        now: Mono,
    ) -> bool {
        let has_moved = writer_region(situation, cluster).is_some_and(|writer| writer != region);
        has_moved
            || !self.databases.contains_key(cluster)
            || self.voters.are_enough_again(region, now)
    }

    /// Call this only while a site is away. No guard then gets the answer of every site that it
    /// needs to outlast etcd.
    pub(crate) fn exposure(&self, situation: Situation<'_>) -> GuardExposure {
        let mut exposure = GuardExposure::default();
        for cluster in self.databases.keys() {
            let Some((sites, region)) = situation.sites.zip(writer_region(situation, cluster))
            else {
                continue;
            };
            let Some(roster) = sites.guard_roster(cluster, region) else {
                continue;
            };

            let is_due = self.voters.are_too_few(region)
                && may_stand_down(situation, sites, cluster, region);
            if is_due || roster.stood_down.is_some() {
                exposure.standing_down.push(cluster.clone());
            } else if roster.vouching.iter().any(|guard| guard.has_lease) {
                exposure.stopped_without_etcd.push(cluster.clone());
            }
        }
        exposure
    }
}

fn writer_region<'a>(situation: Situation<'a>, cluster: &str) -> Option<&'a str> {
    situation.databases.get(cluster)?.writer_region()
}

/// A failover that is under way still relies on the guards, and would have to ask without them.
fn may_stand_down(situation: Situation<'_>, sites: &Sites, cluster: &str, region: &str) -> bool {
    let engine = situation.engine;
    let is_being_left = engine.holder(cluster).is_some_and(|holder| {
        let plan = engine.plan(holder.id);
        holder.runs && !holder.is_for_return && plan.is_some_and(|it| it.deactivate == region)
    });

    let roster = sites.guard_roster(cluster, region);
    !is_being_left
        && !sites.guards_in(cluster, region).is_barred
        && roster.is_some_and(|roster| roster.can_stand_down())
}

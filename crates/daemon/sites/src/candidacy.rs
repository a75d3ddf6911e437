//! Applies the rules of `election` to this site and the reports of the others.

use pointsman_base::Mono;
use pointsman_config::{Config, Mode};

use crate::election::{Candidate, Handicap};
use crate::region_votes::assess;
use crate::{AdviceCause, LISTED_MAX, LocalFacts, SiteReport, Sites};

impl Sites {
    /// Whether this site should hold the key `leader`. `is_running`: a stage or an obligation is
    /// under way.
    pub fn wants_to_lead(
        &self,
        config: &Config,
        facts: &LocalFacts,
        is_running: impl Fn() -> bool,
        now: Mono,
    ) -> bool {
        let is_eligible = self.is_eligible(config, facts);
        let is_retiring = self.is_retiring(config, facts);
        if let Some(recovery) = &self.recovery {
            // Any site must be able to write its copy back, but only one that may lead seeds a new
            // store.
            let may = (is_eligible && !is_retiring)
                || (recovery.alarm().is_some() && !facts.is_successor);
            return recovery.fill.is_some() || (may && self.should_fill(config, now));
        }

        let own = self.handicap(config, facts);
        let here = Candidate {
            offers: &self.offers,
            due: &self.contested_triggers(facts),
        };
        let equals = self
            .rivals()
            .filter(|(_, report, handicap)| Some(*handicap) == own && report.config != self.digest);
        let mut equals = equals.filter_map(|(site, report, _)| {
            Some(Candidate {
                offers: self.peers.offers.get(site)?,
                due: &report.due,
            })
        });

        // A change of leader would leave a running stage in doubt.
        let is_busy = || self.leads() && config.mode == Mode::Act && is_running();

        // A leader's own fence can make its region unhealthy in the middle of a move.
        let may_finish = self.is_unbeaten(own.map(|own| Handicap {
            is_in_lost_region: false,
            ..own
        }));
        (is_eligible && !is_retiring && !equals.any(|other| here.yields_to(other)))
            || (may_finish && is_busy())
    }

    /// Whether this site can lead, and no connected site has a smaller handicap.
    pub fn is_eligible(&self, config: &Config, facts: &LocalFacts) -> bool {
        self.is_unbeaten(self.handicap(config, facts))
    }

    fn is_unbeaten(&self, own: Option<Handicap>) -> bool {
        own.is_some_and(|own| self.rivals().all(|(.., other)| own <= other))
    }

    /// `None` if this site cannot lead at all.
    pub(super) fn handicap(&self, config: &Config, facts: &LocalFacts) -> Option<Handicap> {
        // Not by the stored health, because only a leader could correct that.
        let home = config
            .site_regions
            .get(&self.name)
            .map(|it| assess(config, None, *it, &self.peers.reports));
        (config.mode != Mode::Observe && !facts.is_successor && self.unreadable.is_empty()).then(
            || {
                Handicap {
                    is_blind: facts.blind.is_some(),
                    runs_no_workflows: config.mode != Mode::Act,
                    misses_target: facts.misses_target,
                    // The loss of a whole cluster, as with two writers, makes no site better than
                    // another.
                    is_in_lost_region: home
                        .is_some_and(|it| it.health.is_bad() && !it.why.cluster_loss),
                }
            },
        )
    }

    /// Whether this site leaves the leadership to another one, because it stops when
    /// `dns.shutdown_delay` is over.
    pub(super) fn is_retiring(&self, config: &Config, facts: &LocalFacts) -> bool {
        facts.is_stopping
            && !config.dns_options.shutdown_delay.is_zero()
            && self
                .rivals()
                .any(|(_, report, _)| report.anycast != Some(AdviceCause::Stopping))
    }

    /// This site's triggers that wait to start and that another site lacks.
    pub(super) fn contested_triggers(&self, facts: &LocalFacts) -> Vec<String> {
        let is_lacked = |name: &str| self.peers.offers.values().any(|offers| !offers.has(name));
        let contested = facts
            .waiting
            .iter()
            .filter(|name| self.offers.has(name) && is_lacked(name));
        contested.take(LISTED_MAX).cloned().collect()
    }

    /// The other sites that can lead. A site of an earlier release stands only while it is not
    /// impaired.
    fn rivals(&self) -> impl Iterator<Item = (&String, &SiteReport, Handicap)> {
        self.peers
            .reports
            .iter()
            .filter(|(site, _)| **site != self.name)
            .filter_map(|(site, report)| {
                let unimpaired = Handicap {
                    runs_no_workflows: report.mode != Mode::Act,
                    ..Handicap::default()
                };
                Some((
                    site,
                    report,
                    report.handicap.or(report.eligible.then_some(unimpaired))?,
                ))
            })
    }
}

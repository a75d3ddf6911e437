//! Whether the promotions of a move would end the failure of its target.

use pointsman_base::{CheckId, ClusterId, Named, Timestamp};
use pointsman_check::Verdict;
use pointsman_config::{CheckKind, Cluster, Config, Layer, LayerChecks};
use pointsman_region::{CheckState, Fault, Loss, Tally, Why};

use crate::LossDoubt;

/// What a promotion would repair.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Repair {
    /// Only the checks of the promoted databases do not pass.
    Database,
    /// The application has replied with errors since the writer was lost. Holds the doubt about
    /// that loss.
    Application(Option<LossDoubt>),
}

/// A database that gets its writer in the target region.
#[derive(Clone, Copy, Debug)]
pub struct NeededPromotion {
    /// The database.
    pub cluster: ClusterId,
    /// When a probe first found it without a writer.
    pub lost_at: Option<Timestamp>,
    /// The writer answers, but cannot commit.
    pub is_stuck: bool,
    /// How its check fails in the writer's region.
    pub loss: Option<Loss>,
}

/// The failure of a target region, or of a service's own checks there.
#[derive(Clone, Debug)]
pub struct TargetFailure<'a> {
    /// The layers of the region or the service.
    pub layers: Vec<(&'a Layer, &'a LayerChecks)>,
    /// This site's results.
    pub checks: &'a Named<CheckId, CheckState>,
    /// Since when this site has seen the failure.
    pub since: Option<Timestamp>,
    /// The reason that the sites agree on, if they see the failure.
    pub agreed: Option<&'a Why>,
}

impl TargetFailure<'_> {
    /// `None` if the failure would outlast these promotions.
    pub fn repair(&self, config: &Config, promotions: &[NeededPromotion]) -> Option<Repair> {
        let is_promoted = |check: CheckId| match config.checks[check].kind {
            CheckKind::Cluster(cluster) => promotions.iter().any(|it| it.cluster == cluster),
            _ => false,
        };
        let blamed = self
            .agreed
            .and_then(|why| config.checks.id(why.check.as_ref()?));
        let mut checks = self.layers.iter().flat_map(|(_, it)| it.deciding());
        if !promotions.is_empty()
            && blamed.is_none_or(is_promoted)
            && checks
                .all(|check| is_promoted(check) || self.checks[check].verdict() == Verdict::Pass)
        {
            return Some(Repair::Database);
        }

        let mut causes = promotions
            .iter()
            .filter(|it| self.began_with_loss(config, it));
        let doubt = causes.find_map(|promotion| match promotion.loss? {
            Loss::Regional => Some(None),
            Loss::Presumed => Some(Some(LossDoubt::SilentWriter)),
            Loss::Unproven => Some(Some(LossDoubt::UnprovenCheck)),
            Loss::WholeGroup => None,
        })?;
        self.is_by_replies().then_some(Repair::Application(doubt))
    }

    /// The more lenient rule for a service in a region that serves: its check may also hang while
    /// it waits for the writer.
    pub fn may_end_with(&self, config: &Config, promotions: &[NeededPromotion]) -> bool {
        promotions.iter().any(|it| self.began_with_loss(config, it))
            || self.repair(config, promotions).is_some()
    }

    fn is_by_replies(&self) -> bool {
        // A region whose replication fails still serves.
        let mut layers = self
            .layers
            .iter()
            .copied()
            .filter(|(layer, _)| **layer != Layer::Replication);
        self.agreed.is_none_or(|why| why.replies)
            && layers.all(|(layer, votes)| {
                let verdict = |check: CheckId| match self.checks[check].fault() {
                    Fault::Reply if *layer == Layer::Service => Verdict::Pass,
                    _ => self.checks[check].verdict(),
                };
                Tally::of(votes, verdict).verdict() == Verdict::Pass
            })
    }

    fn began_with_loss(&self, config: &Config, promotion: &NeededPromotion) -> bool {
        // The application notices the loss at once, and the database's probe only at the end of its
        // next round.
        let Cluster {
            schedule,
            time_to_truth,
            ..
        } = config.clusters[promotion.cluster];
        let mut delay = 2 * schedule.interval + schedule.timeout;
        if promotion.is_stuck {
            // One heartbeat must hang, a later one must find it, and the next round brings that
            // result.
            delay = 2 * delay + time_to_truth;
        }

        let earliest = promotion.lost_at.and_then(|at| at.checked_sub(delay).ok());
        earliest.is_some() && self.since >= earliest
    }
}

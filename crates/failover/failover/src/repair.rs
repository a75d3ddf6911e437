//! Whether the promotions of a move would end the failure of its target.

use pointsman_base::{CheckId, ClusterId, Named, Timestamp};
use pointsman_check::Verdict;
use pointsman_config::{CheckKind, Config, Layer, LayerChecks};
use pointsman_region::{CheckState, Fault, Loss, Tally, Why};

use crate::LossDoubt;

/// What a promotion would repair.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Repair {
    /// Only the checks of the promoted databases do not pass.
    Database,
    /// The application has replied with errors since the writer was lost. The value says why that
    /// loss may not be real; `None` if it is certain.
    Application(Option<LossDoubt>),
}

/// A database that gets its writer in the target region.
#[derive(Clone, Copy, Debug)]
pub struct NeededPromotion {
    /// The database.
    pub cluster: ClusterId,
    /// When a probe first found the database without a writer.
    pub lost_at: Option<Timestamp>,
    /// The writer answers, but cannot commit.
    pub is_stuck: bool,
    /// How the database's check fails in the writer's region.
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
    /// How these promotions would end the failure; `None` if the failure would outlast them.
    pub fn repair(&self, config: &Config, promotions: &[NeededPromotion]) -> Option<Repair> {
        if self.fails_only_by_promoted_databases(config, promotions) {
            return Some(Repair::Database);
        }

        for promotion in promotions {
            if !self.began_with_writer_loss(config, promotion) {
                continue;
            }

            let doubt = match promotion.loss {
                Some(Loss::Regional) => None,
                Some(Loss::Presumed) => Some(LossDoubt::SilentWriter),
                Some(Loss::Unproven) => Some(LossDoubt::UnprovenCheck),
                Some(Loss::WholeGroup) | None => continue,
            };
            return self
                .fails_only_by_replies()
                .then_some(Repair::Application(doubt));
        }

        None
    }

    /// Whether these promotions may end the failure of a service in a region that serves. This is
    /// more lenient than [`Self::repair`]: the service's check need not get a reply, because it may
    /// hang while the application waits for the writer.
    pub fn may_end_with(&self, config: &Config, promotions: &[NeededPromotion]) -> bool {
        let began_with_a_loss = promotions
            .iter()
            .any(|promotion| self.began_with_writer_loss(config, promotion));

        began_with_a_loss || self.repair(config, promotions).is_some()
    }

    /// Whether all checks pass except those of the promoted databases, and the sites blame no other
    /// check either.
    fn fails_only_by_promoted_databases(
        &self,
        config: &Config,
        promotions: &[NeededPromotion],
    ) -> bool {
        if promotions.is_empty() {
            return false;
        }

        let is_of_promoted_database = |check: CheckId| match config.checks[check].kind {
            CheckKind::Cluster(cluster) => promotions
                .iter()
                .any(|promotion| promotion.cluster == cluster),
            _ => false,
        };

        if let Some(why) = self.agreed
            && let Some(name) = &why.check
            && let Some(blamed) = config.checks.id(name)
            && !is_of_promoted_database(blamed)
        {
            return false;
        }

        self.layers
            .iter()
            .flat_map(|(_, layer_checks)| layer_checks.deciding())
            .filter(|check| !is_of_promoted_database(*check))
            .all(|check| self.checks[check].verdict() == Verdict::Pass)
    }

    /// Whether the region would serve if its application did not reply with errors, both by the
    /// agreed reason and by this site's results.
    fn fails_only_by_replies(&self) -> bool {
        if self.agreed.is_some_and(|why| !why.replies) {
            return false;
        }

        // A region whose replication fails still serves.
        self.layers
            .iter()
            .filter(|(layer, _)| **layer != Layer::Replication)
            .all(|(layer, layer_checks)| self.passes_apart_from_replies(**layer, layer_checks))
    }

    fn passes_apart_from_replies(&self, layer: Layer, layer_checks: &LayerChecks) -> bool {
        let tally = Tally::of(layer_checks, |check| {
            let state = &self.checks[check];
            if layer == Layer::Service && state.fault() == Fault::Reply {
                Verdict::Pass
            } else {
                state.verdict()
            }
        });

        tally.verdict() == Verdict::Pass
    }

    /// Whether the failure began no earlier than the loss of this database's writer, so that the
    /// loss may be its cause.
    fn began_with_writer_loss(&self, config: &Config, promotion: &NeededPromotion) -> bool {
        let (Some(failing_since), Some(lost_at)) = (self.since, promotion.lost_at) else {
            return false;
        };

        // The application notices the loss at once, but the database's probe notices it only at the
        // end of its next round. The failure may therefore begin somewhat before `lost_at`.
        let cluster = &config.clusters[promotion.cluster];
        let round_delay = 2 * cluster.schedule.interval + cluster.schedule.timeout;
        let detection_delay = if promotion.is_stuck {
            // A stuck writer takes longer to detect. One heartbeat must hang, a later heartbeat
            // must find it hanging, and the next round brings that result.
            2 * round_delay + cluster.time_to_truth
        } else {
            round_delay
        };

        lost_at
            .checked_sub(detection_delay)
            .is_ok_and(|earliest_loss| failing_since >= earliest_loss)
    }
}

//! The health of a region, from the checks of its layers. The lowest layer that fails is the
//! reason.

use std::collections::BTreeSet;

use pointsman_base::{CheckId, Health, Named};
use pointsman_check::Verdict;
use pointsman_cluster::LossProof;
use pointsman_config::{Layer, LayerChecks};

use super::{CheckState, Fault, Loss, Tally};

/// The reason for a region's health. It is logged, counted, journaled and shown.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Why {
    /// The layer that decides the health; none if all pass.
    pub layer: Option<Layer>,
    /// The check of that layer that caused the result.
    pub check: Option<String>,
    /// What was seen, as text for operators.
    #[serde(rename = "words")]
    pub description: String,
    /// A group of voters that spans regions is lost as a whole. No region's role may change because
    /// of it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cluster_loss: bool,
    /// The region fails only by a [`Loss::Presumed`] or a [`Loss::Unproven`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub presumed: bool,
    /// The loss is presumed because of a [`Loss::Unproven`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unproven: bool,
    /// The `service` layer fails only because the application replies with errors.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replies: bool,
    /// What has proven the loss of the check's cluster. It is stored so that a restart does not end
    /// the loss.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub loss_proofs: BTreeSet<LossProof>,
}

impl std::fmt::Display for Why {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.check {
            Some(check) => write!(f, "{check}: {}", self.description),
            None => f.write_str(&self.description),
        }
    }
}

/// The health of a region, as assessed from its layers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assessment {
    /// `Unknown` if a layer could not be measured.
    pub health: Health,
    /// Reason for this health.
    pub why: Why,
}

/// Assesses the layers of a region, or those that a service has of its own in a region. The layers
/// must be sorted, the lowest first.
///
/// `reach` comes before `quorum`: if the region cannot be reached, silent voters say nothing about
/// their quorum, so the region is unreachable. A layer that cannot be measured makes the region
/// unknown, unless another layer shows that the region does not serve.
pub fn assess<'a>(
    layers: impl IntoIterator<Item = (&'a Layer, &'a LayerChecks), IntoIter: Clone>,
    checks: &'a Named<CheckId, CheckState>,
) -> Assessment {
    let votes = layers.into_iter().map(|(layer, spec)| Vote {
        layer: *layer,
        spec,
        checks,
    });

    let Some(lowest) = votes.clone().find(|vote| vote.verdict() != Verdict::Pass) else {
        return assess_passing(votes);
    };

    let Some(failed) = deciding_failure(votes.clone(), lowest.layer) else {
        return Assessment {
            health: Health::Unknown,
            why: lowest.explain(Verdict::Unknown),
        };
    };

    // Suppose that `reach` and `quorum` fail, and then `reach` can no longer be measured. The
    // region must stay `unreachable` rather than flip to `no_quorum`, because an unknown result
    // changes nothing.
    let health = if lowest.fails_by(|check| check.window().has_failed()) {
        lowest.health_if_failed()
    } else {
        failed.health_if_failed()
    };

    Assessment {
        health,
        why: explain_failure(failed, votes),
    }
}

/// Assesses a region in which every layer passes.
fn assess_passing<'a>(mut votes: impl Iterator<Item = Vote<'a>> + Clone) -> Assessment {
    if let Some(why) = votes.clone().find_map(Vote::degradation) {
        return Assessment {
            health: Health::Degraded,
            why,
        };
    }

    let (health, description) = if votes.all(|vote| vote.spec.votes.is_empty()) {
        (Health::Unknown, "no checks decide")
    } else {
        (Health::Healthy, "every layer passes")
    };

    Assessment {
        health,
        why: Why {
            description: description.to_owned(),
            ..Why::default()
        },
    }
}

/// The failed layer that decides the region's health; `None` if the health is unknown. `lowest` is
/// the lowest layer that does not pass.
fn deciding_failure<'a>(votes: impl Iterator<Item = Vote<'a>>, lowest: Layer) -> Option<Vote<'a>> {
    for vote in votes {
        // The first result of this layer is about to arrive. It decides which health the outage
        // gets, so the layers above must wait for it.
        if vote.awaits_first_result() {
            return None;
        }

        // Above a layer that cannot be measured, a failure counts only if it shows that the region
        // does not serve.
        if vote.verdict() == Verdict::Fail
            && (vote.layer == lowest || vote.health_if_failed().is_bad())
        {
            return Some(vote);
        }
    }

    None
}

/// The reason for the health of a region in which the layer `failed` decides. `votes` are all
/// layers of the region.
fn explain_failure<'a>(failed: Vote<'a>, mut votes: impl Iterator<Item = Vote<'a>>) -> Why {
    // The loss is certain if the deciding layer fails without its doubtful checks, or if any other
    // layer proves that the region does not serve.
    let is_certain = failed
        .fails_by(|check| matches!(check.loss(), Some(Loss::Regional | Loss::WholeGroup)))
        || votes.any(Vote::proves_regional_loss);
    let depends_on_unproven_checks = !is_certain
        && !failed.fails_by(|check| check.loss().is_some_and(|loss| loss != Loss::Unproven));
    let fails_only_by_replies =
        failed.layer == Layer::Service && !failed.fails_by(|check| check.fault() == Fault::Other);

    Why {
        cluster_loss: failed.is_cluster_loss(),
        presumed: !is_certain,
        unproven: depends_on_unproven_checks,
        replies: fails_only_by_replies,
        ..failed.explain(Verdict::Fail)
    }
}

/// One layer, with the states of its checks.
#[derive(Clone, Copy)]
struct Vote<'a> {
    layer: Layer,
    spec: &'a LayerChecks,
    checks: &'a Named<CheckId, CheckState>,
}

impl Vote<'_> {
    fn tally(self) -> Tally {
        Tally::of(self.spec, |id| self.checks[id].verdict())
    }

    fn verdict(self) -> Verdict {
        self.tally().verdict()
    }

    /// Whether the layer would fail if the selected checks failed and all others passed.
    fn fails_by(self, is_selected: fn(&CheckState) -> bool) -> bool {
        let tally = Tally::of(self.spec, |id| {
            if is_selected(&self.checks[id]) {
                Verdict::Fail
            } else {
                Verdict::Pass
            }
        });

        tally.verdict() == Verdict::Fail
    }

    /// Whether the layer is unknown, and one of its checks has not had its first verdict yet.
    fn awaits_first_result(self) -> bool {
        self.verdict() == Verdict::Unknown
            && self
                .spec
                .deciding()
                .any(|id| !self.checks[id].window().is_initialized())
    }

    /// The health of a region in which this layer fails.
    fn health_if_failed(self) -> Health {
        match self.layer {
            Layer::Reach | Layer::Service => Health::Unreachable,
            Layer::Quorum => Health::NoQuorum,
            // The region still serves, but with old data.
            Layer::Replication => Health::Degraded,
        }
    }

    /// Whether this layer takes the region out of service by failures that need no confirmation.
    fn proves_regional_loss(self) -> bool {
        self.health_if_failed().is_bad()
            && self.fails_by(|check| check.loss() == Some(Loss::Regional))
    }

    /// Whether the layer fails because a group of voters is lost as a whole.
    ///
    /// If the layer needs all of its checks, only the first failed check counts. Otherwise any of
    /// the failed checks may have decided the vote.
    fn is_cluster_loss(self) -> bool {
        let mut losses = self.spec.deciding().filter_map(|id| self.checks[id].loss());
        if self.spec.needs_all() {
            losses.next() == Some(Loss::WholeGroup)
        } else {
            losses.any(|loss| loss == Loss::WholeGroup)
        }
    }

    /// Why the layer is degraded: it passes only with the help of clusters that cannot afford to
    /// lose another voter. `None` if it does not depend on such clusters.
    fn degradation(self) -> Option<Why> {
        let first_degraded = self
            .spec
            .deciding()
            .find(|id| self.checks[*id].degraded())?;

        let depends_on_degraded =
            self.fails_by(|check| check.degraded() || check.verdict() != Verdict::Pass);
        depends_on_degraded.then(|| self.blame(first_degraded))
    }

    /// A reason that names this check as the cause.
    fn blame(self, id: CheckId) -> Why {
        Why {
            layer: Some(self.layer),
            check: Some(self.checks.name(id).to_string()),
            description: self.checks[id].reason().to_owned(),
            loss_proofs: self.checks[id].loss_proofs().clone(),
            ..Why::default()
        }
    }

    /// The reason for the layer's verdict: the first check that has this verdict, and the count of
    /// the vote if the layer does not need all of its checks.
    fn explain(self, verdict: Verdict) -> Why {
        let first = self
            .spec
            .deciding()
            .find(|id| self.checks[*id].verdict() == verdict)
            .expect("a layer has its verdict from one of its checks");

        let mut why = self.blame(first);
        if !self.spec.needs_all() {
            why.description += &self.describe_tally();
        }

        why
    }

    fn describe_tally(self) -> String {
        let Tally {
            passed,
            unknown,
            needed,
        } = self.tally();
        let unknown = if unknown > 0 {
            format!(", {unknown} unknown")
        } else {
            String::new()
        };

        format!(
            " ({passed} of {} pass{unknown}; {needed} needed)",
            self.spec.total()
        )
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pointsman_base::Mono;
    use pointsman_check::{Finding, Sample};
    use pointsman_config::{Check, CheckKind, HostPort, Schedule, TcpCheck};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Assesses layers of checks, given as one letter each: `p`asses, `f`ails, `?` unknown.
    fn health(layers: &[(Layer, &str, u64)]) -> (Health, String) {
        let schedule = Schedule {
            interval: SECOND,
            timeout: SECOND,
            rise: 1,
            fall: 1,
            ..Schedule::DEFAULT
        };
        let mut checks = Named::default();
        let mut bound = pointsman_config::Layers::new();
        for (layer, letters, needed) in layers {
            let mut votes = Vec::new();
            for letter in letters.chars() {
                let address = HostPort {
                    host: "a".to_owned(),
                    port: 1,
                };
                let check = Check {
                    pool: None,
                    region: Some(pointsman_base::RegionId(0)),
                    layer: *layer,
                    monitoring_only: false,
                    kind: CheckKind::Tcp(TcpCheck {
                        address,
                        send: Vec::new(),
                        expect: None,
                        tls: None,
                    }),
                    schedule,
                };
                let mut state = CheckState::new(&check);
                let description = format!("{letter} seen");
                let finding = match letter {
                    'p' => Finding::Pass(description),
                    'f' => Finding::Fail(description),
                    _ => Finding::Unknown(description),
                };
                let id = CheckId(checks.len() as u32);
                state.sample(
                    &Sample {
                        check: id,
                        finding,
                        responded: true,
                        depends_on_date: false,
                        replied: false,
                        took: SECOND,
                    },
                    Mono::default(),
                );
                votes.push((
                    checks
                        .push(&format!("{}-{}", layer.as_str(), votes.len()), state)
                        .unwrap(),
                    1,
                ));
            }

            let checks = votes.iter().map(|(check, _)| *check).collect();
            bound.insert(
                *layer,
                LayerChecks {
                    checks,
                    votes,
                    needed: *needed,
                },
            );
        }

        let Assessment { health, why } = assess(&bound, &checks);
        (health, why.to_string())
    }

    use Layer::{Quorum, Reach, Replication, Service};

    #[test]
    fn the_lowest_layer_that_fails_is_the_reason() {
        let message = |layers: &[(Layer, &str, u64)]| health(layers);

        // If the region is unreachable, silent voters are no lost quorum.
        assert_eq!(
            message(&[(Reach, "f", 1), (Quorum, "f", 1)]),
            (Health::Unreachable, "reach-0: f seen".to_owned())
        );
        assert_eq!(
            message(&[(Reach, "p", 1), (Quorum, "f", 1)]).0,
            Health::NoQuorum
        );
        assert_eq!(
            message(&[(Reach, "p", 1), (Service, "p", 1), (Replication, "f", 1)]).0,
            Health::Degraded
        );
        assert_eq!(
            message(&[(Reach, "", 0)]),
            (Health::Unknown, "no checks decide".to_owned())
        );
    }

    #[test]
    fn an_unknown_layer_hides_no_outage() {
        let failure = (Health::NoQuorum, "quorum-0: f seen".to_owned());
        assert_eq!(health(&[(Service, "?", 1), (Quorum, "f", 1)]), failure);
        assert_eq!(
            health(&[(Reach, "?", 1), (Service, "f", 1)]).0,
            Health::Unreachable
        );
        assert_eq!(
            health(&[(Service, "?", 1), (Quorum, "p", 1)]).0,
            Health::Unknown
        );
        assert_eq!(
            health(&[(Service, "?", 1), (Replication, "f", 1)]).0,
            Health::Unknown
        );
    }

    #[test]
    fn the_reason_of_a_vote_includes_the_count() {
        assert_eq!(health(&[(Service, "pff", 1)]).0, Health::Healthy);
        assert_eq!(
            health(&[(Service, "pff", 2)]),
            (
                Health::Unreachable,
                "service-1: f seen (1 of 3 pass; 2 needed)".to_owned()
            )
        );
        assert_eq!(
            health(&[(Service, "p?f", 2)]),
            (
                Health::Unknown,
                "service-1: ? seen (1 of 3 pass, 1 unknown; 2 needed)".to_owned()
            )
        );
        assert_eq!(
            health(&[(Service, "p?f", 1)]).0,
            Health::Healthy,
            "whatever the unknown one is"
        );
        assert_eq!(
            health(&[(Service, "?ff", 2)]).0,
            Health::Unreachable,
            "whatever the unknown one is"
        );
    }
}

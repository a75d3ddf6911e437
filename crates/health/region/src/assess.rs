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

/// Assesses the layers of a region, or those that a service has of its own in a region.
///
/// `reach` comes before `quorum`: if the region cannot be reached, silent voters say nothing about
/// their quorum, so the region is unreachable. A layer that cannot be measured makes the region
/// unknown, unless another layer shows that the region does not serve.
pub fn assess<'a>(
    layers: impl IntoIterator<Item = (&'a Layer, &'a LayerChecks)> + Clone,
    checks: &'a Named<CheckId, CheckState>,
) -> Assessment {
    let votes = || {
        layers.clone().into_iter().map(|(layer, spec)| Vote {
            layer: *layer,
            spec,
            checks,
        })
    };

    let Some(lowest) = votes().find(|vote| vote.verdict() != Verdict::Pass) else {
        let (health, description) = match votes().find_map(Vote::degradation) {
            Some(why) => {
                return Assessment {
                    health: Health::Degraded,
                    why,
                };
            }
            None if votes().all(|vote| vote.spec.votes.is_empty()) => {
                (Health::Unknown, "no checks decide")
            }
            None => (Health::Healthy, "every layer passes"),
        };
        return Assessment {
            health,
            why: Why {
                description: description.to_owned(),
                ..Why::default()
            },
        };
    };

    // A first result is about to arrive, and decides which health the outage gets.
    let measured = votes().take_while(|vote| !vote.awaits_first_result());
    let mut failed = measured.filter(|vote| vote.verdict() == Verdict::Fail);
    let Some(failed) = failed.find(|vote| vote.layer == lowest.layer || vote.health().is_bad())
    else {
        return Assessment {
            health: Health::Unknown,
            why: lowest.blame(Verdict::Unknown),
        };
    };

    let presumed = !failed
        .fails_by(|it| matches!(it.loss(), Some(Loss::Regional | Loss::WholeGroup)))
        && !votes().any(|vote| {
            vote.health().is_bad() && vote.fails_by(|it| it.loss() == Some(Loss::Regional))
        });
    let why = Why {
        cluster_loss: failed.is_cluster_loss(),
        presumed,
        unproven: presumed
            && !failed.fails_by(|it| it.loss().is_some_and(|loss| loss != Loss::Unproven)),
        replies: failed.layer == Layer::Service
            && !failed.fails_by(|it| it.fault() == Fault::Other),
        ..failed.blame(Verdict::Fail)
    };

    // A layer that failed before it became unknown must not change the region's health.
    let cause = if lowest.fails_by(|it| it.window().has_failed()) {
        lowest
    } else {
        failed
    };
    Assessment {
        health: cause.health(),
        why,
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

    /// Whether the failure of these checks alone fails the layer.
    fn fails_by(self, fails: fn(&CheckState) -> bool) -> bool {
        let verdict = |id| {
            if fails(&self.checks[id]) {
                Verdict::Fail
            } else {
                Verdict::Pass
            }
        };
        Tally::of(self.spec, verdict).verdict() == Verdict::Fail
    }

    fn awaits_first_result(self) -> bool {
        self.verdict() == Verdict::Unknown
            && self
                .spec
                .deciding()
                .any(|id| !self.checks[id].window().seen())
    }

    /// The health of a region in which this layer fails.
    fn health(self) -> Health {
        match self.layer {
            Layer::Reach | Layer::Service => Health::Unreachable,
            Layer::Quorum => Health::NoQuorum,
            // The region still serves, but with old data.
            Layer::Replication => Health::Degraded,
        }
    }

    /// If one check is enough to fail the layer, only the first failure counts. In a vote, any
    /// group that is lost as a whole may have tipped it.
    fn is_cluster_loss(self) -> bool {
        let mut losses = self.spec.deciding().filter_map(|id| self.checks[id].loss());
        if self.spec.needs_all() {
            losses.next() == Some(Loss::WholeGroup)
        } else {
            losses.any(|loss| loss == Loss::WholeGroup)
        }
    }

    /// Set if the layer passes only with clusters that cannot afford one more loss.
    fn degradation(self) -> Option<Why> {
        let first = self
            .spec
            .deciding()
            .find(|id| self.checks[*id].degraded())?;
        self.fails_by(|it| it.degraded() || it.verdict() != Verdict::Pass)
            .then(|| self.why(first))
    }

    fn why(self, id: CheckId) -> Why {
        Why {
            layer: Some(self.layer),
            check: Some(self.checks.name(id).to_string()),
            description: self.checks[id].reason().to_owned(),
            loss_proofs: self.checks[id].loss_proofs().clone(),
            ..Why::default()
        }
    }

    /// Names the first check that has the layer's verdict, and in a vote also the count.
    fn blame(self, verdict: Verdict) -> Why {
        let first = self
            .spec
            .deciding()
            .find(|id| self.checks[*id].verdict() == verdict);
        let mut why = self.why(first.expect("a layer has its verdict from one of its checks"));
        if !self.spec.needs_all() {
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
            why.description += &format!(
                " ({passed} of {} pass{unknown}; {needed} needed)",
                self.spec.total()
            );
        }

        why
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
                        heard: true,
                        dated: false,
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

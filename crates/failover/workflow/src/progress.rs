//! Derives moves and completed promotions from the stages of an execution.

use pointsman_base::Timestamp;

use super::call::Shut;
use super::execution::Execution;
use super::moves::{Move, Promotion};
use super::outputs::{GAP, STOPPED_BY_GUARD};
use super::stage::{Phase, Settled, Stage};
use super::{DatabaseRole, ExecutionView, Moved, Op, PROMOTION, Token};

impl Execution {
    /// Its promotions that are completed or recorded in the database, in order, each with its
    /// cluster.
    pub(super) fn promotions(&self) -> Vec<(&str, Promotion)> {
        let done = self.main().filter(|it| {
            it.promotion.is_some()
                || matches!(
                    it.phase,
                    Phase::Settled(Settled::Applied | Settled::Vouched)
                )
        });
        let mut done: Vec<_> = done
            .filter_map(|stage| Some((stage, stage.plan.op.database()?)))
            .collect();
        done.retain(|(_, op)| op.role == DatabaseRole::Writer);
        done.sort_by_key(|(stage, _)| stage.ended.unwrap_or(Timestamp::MAX));
        let each = done.into_iter().map(|(stage, op)| {
            let candidate = if op.patroni.is_none() {
                op.candidate()
            } else {
                None
            };
            let promotion = Promotion {
                execution: self.id.clone(),
                stage: stage.plan.name.clone(),
                region: op.region.clone(),
                server: candidate.map(|node| node.target.address.clone()),
                token: stage
                    .outputs
                    .get(PROMOTION)
                    .and_then(|token| Token::parse(token))
                    .or(stage.promotion),
                occasion: self.occasion(),
            };
            (op.cluster.as_str(), promotion)
        });
        each.collect()
    }
}

impl ExecutionView {
    /// The last promotion of each cluster that it has completed.
    pub(super) fn promotions(&self) -> impl Iterator<Item = (&str, Promotion)> {
        self.moves.iter().filter_map(|each| {
            let Moved::Database(cluster) = &each.what else {
                return None;
            };

            let of_earlier_release = || {
                let execution = self.id.clone();
                let region = each.done.and(each.to.first())?.clone();
                Some(Promotion {
                    execution,
                    stage: String::new(),
                    region,
                    server: None,
                    token: None,
                    occasion: None,
                })
            };

            Some((
                cluster.as_str(),
                each.promotion.clone().or_else(of_earlier_release)?,
            ))
        })
    }
}

impl Execution {
    /// The databases and services that the execution moves.
    pub fn moves(&self) -> Vec<Move> {
        let mut moves: Vec<Move> = Vec::new();
        for (position, stage) in self.main().enumerate() {
            let done = matches!(
                stage.phase,
                Phase::Settled(Settled::Applied | Settled::Vouched)
            );
            let done = if done && !self.was_undone(position) {
                stage.ended
            } else {
                None
            };
            match stage.plan.op.inner() {
                Op::Database(op) => {
                    let what = Moved::Database(op.cluster.clone());
                    let known = moves.iter().position(|known| known.what == what);
                    let at = known.unwrap_or_else(|| {
                        let unfenced = None;
                        moves.push(Move {
                            what,
                            to: Vec::new(),
                            done: None,
                            shut: None,
                            unfenced,
                            gap: None,
                            promotion: None,
                        });
                        moves.len() - 1
                    });
                    moves[at].add(stage, op.role, &op.region, done);
                }
                Op::Dial(op) => {
                    let to = op.shares.iter().filter(|(_, share)| **share > 0);
                    let to: Vec<String> = to.map(|(region, _)| region.clone()).collect();
                    moves.extend(op.services().map(|service| {
                        let what = Moved::Service(service.to_owned());
                        Move {
                            what,
                            to: to.clone(),
                            done,
                            shut: None,
                            unfenced: None,
                            gap: None,
                            promotion: None,
                        }
                    }));
                }
                _ => {}
            }
        }

        for (cluster, promotion) in self.promotions() {
            let own = moves
                .iter_mut()
                .find(|each| matches!(&each.what, Moved::Database(name) if name == cluster));
            own.into_iter()
                .for_each(|each| each.promotion = Some(promotion.clone()));
        }

        moves
    }
}

impl Move {
    fn add(&mut self, stage: &Stage, role: DatabaseRole, region: &str, done: Option<Timestamp>) {
        if role == DatabaseRole::Writer {
            self.to = vec![region.to_owned()];
            self.done = done;
            self.gap = stage.outputs.get(GAP).cloned();
            let unfenced = stage.left_unfenced.clone();
            self.unfenced = if stage.outputs.contains_key(STOPPED_BY_GUARD) {
                None
            } else {
                unfenced
            };
        }

        let earlier = self.shut.take();
        self.shut = match (earlier, stage.shut.clone()) {
            (Some(earlier), Some(later)) => Some(Shut {
                since: earlier.since.min(later.since),
                ..later
            }),
            (earlier, later) => earlier.or(later),
        };

        // The promotion lets applications in at the new writer.
        if self.done.is_some() || stage.is_promoted {
            self.shut = None;
        }
    }
}

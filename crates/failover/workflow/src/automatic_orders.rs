//! Checks whether the reason for which an execution waits still holds.
//!
//! ```text
//! observations ─► is the reason gone? ──yes──► was anything changed? ──no──► it ends automatically
//!                       │ no                           │ yes: it waits until that is undone, or an operator decides
//!                       ▼
//!     the old writer is reachable again, but its region is still lost ─► the stage is retried
//! ```
//!
//! For an execution that a flip started, the reason is that flip. An execution that an operator
//! started reflects a decision at that moment: it ends when its question becomes obsolete, and it
//! gives way to a later outage. The operator can start it again if it is still needed.

use std::time::Duration;

use pointsman_base::{Health, Mono};

use super::cause::{By, Cause, OrderVerb};
use super::execution::{AutomaticOrder, Execution};
use super::seen::{NodeRole, Seen, SeenNode, moment};
use super::stage::{Phase, Settled, Stage};
use super::{DatabaseOp, DatabaseRole, Op};
use crate::command_lines::command;
use crate::record::{ExecutionOrder, Record};
use crate::stage::LASTING_IN_A_LOST_REGION;
use crate::subject::Subject;

/// How long an old writer must be reachable to count as back.
const LASTING: Duration = Duration::from_secs(10);

impl Execution {
    /// Compares the execution with what the daemon observes.
    pub fn observe(&mut self, seen: &Seen, now: Mono) {
        // A region that serves, or a primary that answers, is no reason to end the execution of a
        // return.
        if self.returned.is_some() {
            return;
        }

        for position in 0..self.stages.len() {
            let stage = &self.stages[position];
            let answers = if is_crashing(stage, seen) {
                None
            } else {
                self.answers_again(stage, seen)
            };
            self.stages[position].obsolete_question = answers.map(|(description, _)| description);
        }

        self.certain_since = self
            .is_loss_certain(seen)
            .then(|| self.certain_since.unwrap_or(now));
        self.stays_because = self.stays_because(seen, now);
        let automatic_order = self.automatic_order(seen, now);
        if automatic_order != self.automatic_order {
            self.automatic_order = automatic_order;
            self.evaluate_at = Mono::default();
        }
    }

    /// Refuses the approval of an obsolete question, and orders that one person may not give alone.
    /// This is checked before an order is journaled, and never on replay.
    pub fn check_order_is_current(
        &self,
        ExecutionOrder { of, what, by }: &ExecutionOrder,
    ) -> Result<(), String> {
        let Subject::Stage { stage: name, .. } = of else {
            return Ok(());
        };
        let Some(stage) = self.position(name).map(|position| &self.stages[position]) else {
            return Ok(());
        };

        stage.check_enough_approvers(*what, by)?;
        if *what != OrderVerb::Approve {
            return Ok(());
        }

        match stage.obsolete_question.as_ref() {
            None => Ok(()),
            Some(why) => Err(format!(
                "{why}, so there is nothing to approve any more; to continue without an approval: \
                 {}",
                command(OrderVerb::Retry, &self.id.0, None)
            )),
        }
    }

    /// The order that the daemon gives because of `automatic_order`, if that order is still valid.
    pub fn automatic_order_record(&self) -> Option<Record> {
        let (of, what, why) = match self.automatic_order.as_ref()? {
            AutomaticOrder::Ends(why) => {
                (Subject::Execution(self.id.clone()), OrderVerb::Cancel, why)
            }
            AutomaticOrder::AsksAgain(stage, why) => {
                (self.subject(&self.stages[*stage]), OrderVerb::Retry, why)
            }
            AutomaticOrder::Confirmed(stage, why) => {
                (self.subject(&self.stages[*stage]), OrderVerb::Approve, why)
            }
            AutomaticOrder::NotDone(stage, why) => (
                self.subject(&self.stages[*stage]),
                OrderVerb::NotApplied,
                why,
            ),
        };

        let order = ExecutionOrder {
            of,
            what,
            by: By::daemon(why),
        };
        self.may(&order.of, order.what)
            .is_ok()
            .then_some(Record::Order(order))
    }

    fn stays_because(&self, seen: &Seen, now: Mono) -> Option<String> {
        let changed = self
            .stages
            .iter()
            .filter(|stage| !self.is_as_before(stage, seen, now));
        let changed: Vec<_> = changed
            .map(|stage| format!("`{}`", stage.plan.name))
            .collect();
        let waits = self.ending.is_none() && self.waits_for_operator() && !changed.is_empty();
        let gone = self.reason_gone(seen, now)?;
        if !waits {
            return None;
        }

        Some(format!(
            "{gone}; it stays open, because {} may have changed something",
            changed.join(", ")
        ))
    }

    fn automatic_order(&self, seen: &Seen, now: Mono) -> Option<AutomaticOrder> {
        if let Some(order) = self.checks_again(seen) {
            return Some(order);
        }
        if self.ending.is_some() {
            return self.not_done(seen, now);
        }
        if !self.waits_for_operator() {
            return None;
        }

        if self
            .stages
            .iter()
            .all(|stage| self.is_as_before(stage, seen, now))
        {
            let gone = self.reason_gone(seen, now).or_else(|| self.gives_way(seen));
            if let Some(why) = gone {
                return Some(AutomaticOrder::Ends(self.describe_early_end(&why)));
            }
        }

        self.confirmed(seen, now)
            .or_else(|| self.asks_again(seen, now))
            .or_else(|| self.adopts_writer(seen))
    }

    /// The stage whose target someone else has made the writer while the clients are still in the
    /// source. The source then passes its checks like a standby, but the fence and the dial remain
    /// to be done.
    fn promoted_by_hand<'a>(&self, seen: &'a Seen) -> Option<(usize, &'a SeenNode)> {
        let mut services = self
            .plan
            .dialled()
            .filter_map(|name| seen.services.get(name));
        services.find(|it| it.regions.contains(&self.plan.deactivate))?;
        self.stages
            .iter()
            .enumerate()
            .find_map(|(position, stage)| {
                let op = stage
                    .plan
                    .op
                    .database()
                    .filter(|op| op.role == DatabaseRole::Writer)?;
                let node = seen.databases.get(&op.cluster)?.nodes.get(&op.region)?;
                let is_due = !stage.is_promoted && !stage.is_settled();
                (is_due && node.role == NodeRole::Writer && node.since > self.started)
                    .then_some((position, node))
            })
    }

    /// Repeats a promotion that has failed or asked before its target became the writer.
    fn adopts_writer(&self, seen: &Seen) -> Option<AutomaticOrder> {
        let (position, node) = self.promoted_by_hand(seen)?;
        if self.hold.is_some() || !self.cause.is_automatic() {
            return None;
        }

        let stage = &self.stages[position];
        let is_outdated = matches!(stage.phase, Phase::Asking { .. } | Phase::Failed)
            && node.since > stage.waits_since?;
        let why = format!("its target has been a writer since {}", moment(node.since));
        is_outdated.then_some(AutomaticOrder::AsksAgain(position, why))
    }

    /// The reason for an end before anything was moved, with what the execution leaves behind.
    pub fn describe_early_end(&self, why: &str) -> String {
        let has_scaled = |stage: &&Stage| {
            matches!(&stage.plan.op, Op::Capacity(op) if !op.restores()) && stage.touched
        };
        let mut text = format!("{why}; neither a writer nor traffic was moved");
        for stage in self.stages.iter().filter(has_scaled) {
            text += &format!(
                ", and the capacity that `{}` has added stays",
                stage.plan.name
            );
        }

        text
    }

    fn is_loss_certain(&self, seen: &Seen) -> bool {
        let Cause::Flip { region, health, .. } = &self.cause else {
            return false;
        };
        seen.regions
            .get(&self.plan.health_key(region))
            .is_some_and(|it| it.health == *health && !it.wavers && !it.presumed)
    }

    /// Answers the question about a presumed loss once the trigger would have started without it.
    fn confirmed(&self, seen: &Seen, now: Mono) -> Option<AutomaticOrder> {
        let Cause::Flip { region: name, .. } = &self.cause else {
            return None;
        };

        let asks = |stage: &Stage| {
            stage.plan.confirms_loss
                && matches!(stage.phase, Phase::Asking { .. })
                && !stage.was_declined
        };
        let position = self.stages.iter().position(asks)?;
        if self.held() {
            return None;
        }

        self.certain_since
            .filter(|since| now.since(*since) >= self.stages[position].plan.confirms_after)?;
        seen.regions
            .get(&self.plan.health_key(&self.plan.activate))
            .is_none_or(|target| target.health.serves() || target.lacks_only_writer)
            .then(|| {
                AutomaticOrder::Confirmed(position, format!("the loss of {name} is certain now"))
            })
    }

    /// Why the execution's reason no longer holds, and since when; `None` if it still holds.
    fn reason_gone(&self, seen: &Seen, now: Mono) -> Option<String> {
        let Cause::Flip {
            region: name,
            health,
            generation,
            ..
        } = &self.cause
        else {
            let mut waiting = self
                .stages
                .iter()
                .filter(|stage| stage.waits_for_operator())
                .peekable();
            if waiting.peek().is_none() || self.hold.is_some() {
                return None;
            }

            let mut description = None;
            for stage in waiting {
                let (why, since) = self.answers_again(stage, seen)?;
                description = if now.since(since) >= LASTING && !is_crashing(stage, seen) {
                    Some(why)
                } else {
                    None
                };
                description.as_ref()?;
            }

            return description;
        };

        // The source also serves as a standby, and the clients must still follow their writer.
        if !self.plan.ties.follows.is_empty() || self.promoted_by_hand(seen).is_some() {
            return None;
        }

        let region = seen.regions.get(&self.plan.health_key(name))?;
        let since = moment(region.since);
        match health {
            Health::NoQuorum | Health::Unreachable => match region.episode {
                _ if region.health.serves() => {
                    Some(format!("{name} has been serving again since {since}"))
                }
                Some(later) if later > *generation => {
                    Some(format!("{name} recovered, and failed again at {since}"))
                }
                _ => None,
            },
            Health::Degraded if region.health != Health::Healthy => None,
            Health::Healthy if region.health.serves() => None,
            _ => Some(format!("{name} has been {} since {since}", region.health)),
        }
    }

    /// Why the execution gives way: after an operator started it, a region was lost for which
    /// another workflow must run.
    fn gives_way(&self, seen: &Seen) -> Option<String> {
        let (Cause::Person(_), Some((workflow, region))) = (&self.cause, &self.blocks) else {
            return None;
        };

        // A trigger would only start it again, with the same question.
        if !self.plan.ties.follows.is_empty() && *workflow == self.plan.workflow {
            return None;
        }

        let lost = seen
            .regions
            .get(region)
            .filter(|lost| lost.since > self.started)?;
        Some(format!(
            "it gives way to `{workflow}`: {region} has been {} since {}",
            lost.health,
            moment(lost.since)
        ))
    }

    /// Whether the stage has left no change behind. Added capacity, notifications and waits are
    /// harmless.
    fn is_as_before(&self, stage: &Stage, seen: &Seen, now: Mono) -> bool {
        match stage.plan.op.inner() {
            Op::Dial(dial) => {
                let done = matches!(
                    stage.phase,
                    Phase::Settled(Settled::Applied | Settled::Vouched)
                );
                let key = format!("{}/{}", self.id, stage.plan.name);
                let ours = |by: &Option<String>| by.as_ref() == Some(&key);
                let is_not_ours = |service: &str| {
                    seen.services
                        .get(service)
                        .is_some_and(|seen| !ours(&seen.dialled_by))
                };
                !done || dial.services().all(is_not_ours)
            }
            Op::Database(_) if stage.request.is_sent() => false,
            Op::Database(database) => {
                !stage.may_have_changed() || self.still_writes(database, seen, now).is_some()
            }
            op => op.operation().is_harmless() || !stage.may_have_changed(),
        }
    }

    /// The region that still accepts the writes of a database, if nothing was moved.
    fn still_writes(&self, database: &DatabaseOp, seen: &Seen, now: Mono) -> Option<String> {
        still_writes(
            seen,
            &database.cluster,
            self.promotion(&database.cluster).map(|(_, to)| to),
            now,
        )
    }

    /// The stage that promotes a node of a database, and the region of that node.
    pub fn promotion(&self, cluster: &str) -> Option<(&Stage, &str)> {
        self.stages
            .iter()
            .find_map(|stage| match stage.plan.op.inner() {
                Op::Database(op) if op.cluster == cluster && op.role == DatabaseRole::Writer => {
                    Some((stage, op.region.as_str()))
                }
                _ => None,
            })
    }

    /// Finds an old writer that has become reachable since this stage asked for approval to
    /// continue without it. Returns a description, and since when this process has observed the
    /// writer.
    fn answers_again(&self, stage: &Stage, seen: &Seen) -> Option<(String, Mono)> {
        let (Op::Database(op), Phase::Asking { .. } | Phase::Declined) =
            (stage.plan.op.inner(), &stage.phase)
        else {
            return None;
        };

        let asked = stage.waits_since?;
        let back = |node: &SeenNode| {
            matches!(node.role, NodeRole::Writer | NodeRole::Fenced) && node.since > asked
        };
        let mut nodes = seen.databases.get(&op.cluster)?.nodes.iter();
        let (region, node) = nodes.find(|(region, node)| **region != op.region && back(node))?;
        let since = moment(node.since);
        Some((
            format!("the database in {region} has been reachable again since {since}"),
            node.seen,
        ))
    }

    /// Retries a stage whose region is lost but whose old writer is reachable: the writer can be
    /// fenced, so no approval is needed. This does not apply if an operator has declined.
    fn asks_again(&self, seen: &Seen, now: Mono) -> Option<AutomaticOrder> {
        let is_steady = |region| {
            seen.regions
                .get(&self.plan.health_key(region))
                .is_some_and(|it| !it.wavers)
        };
        let is_lost = matches!(&self.cause, Cause::Flip { region, .. } if is_steady(region));
        if self.held() {
            return None;
        }

        self.stages
            .iter()
            .enumerate()
            .find_map(|(position, stage)| {
                let (why, since) = self.answers_again(stage, seen)?;
                (is_crashing(stage, seen)
                    || (is_lost && now.since(since) >= LASTING_IN_A_LOST_REGION))
                    .then_some(AutomaticOrder::AsksAgain(position, why))
            })
    }

    /// Checks a promotion with an unknown outcome again, because its server has become a primary
    /// that answers. Nothing fences the old writer until that is known.
    fn checks_again(&self, seen: &Seen) -> Option<AutomaticOrder> {
        self.stages
            .iter()
            .enumerate()
            .find_map(|(position, stage)| {
                let op = stage
                    .plan
                    .op
                    .database()
                    .filter(|op| op.role == DatabaseRole::Writer)?;
                let node = seen.databases.get(&op.cluster)?.nodes.get(&op.region)?;
                let is_back = node.role.is_primary() && node.since > stage.waits_since?;
                (matches!(stage.phase, Phase::Unresolved { .. }) && is_back).then(|| {
                    let why = format!(
                        "the database in {} has been a primary since {}",
                        op.region,
                        moment(node.since)
                    );
                    AutomaticOrder::AsksAgain(position, why)
                })
            })
    }

    /// While the execution is ending: a promotion with an unknown outcome has turned out not to
    /// have happened.
    fn not_done(&self, seen: &Seen, now: Mono) -> Option<AutomaticOrder> {
        self.stages
            .iter()
            .enumerate()
            .find_map(
                |(position, stage)| match (stage.plan.op.inner(), &stage.phase) {
                    (Op::Database(database), Phase::Unresolved { .. }) => {
                        let region = self.still_writes(database, seen, now)?;
                        let why = format!(
                            "applications still write to `{}` in {region}",
                            database.cluster
                        );
                        Some(AutomaticOrder::NotDone(position, why))
                    }
                    _ => None,
                },
            )
    }
}

/// The return of a writer in a crash loop ends no outage, whoever has started the execution.
fn is_crashing(stage: &Stage, seen: &Seen) -> bool {
    stage
        .plan
        .op
        .database()
        .and_then(|op| seen.databases.get(&op.cluster))
        .is_some_and(|it| it.is_crashing)
}

/// The region that accepts the writes of a database, if no other region does and the target region
/// is still a standby. In that case nothing has been moved.
pub(super) fn still_writes(
    seen: &Seen,
    cluster: &str,
    to: Option<&str>,
    now: Mono,
) -> Option<String> {
    let nodes = &seen.databases.get(cluster)?;
    let mut writers = nodes.writers();
    let (region, writer) = writers.next()?;
    let follows = |to: &str| {
        nodes
            .nodes
            .get(to)
            .is_some_and(|node| node.role == NodeRole::Standby)
    };
    let as_before = writers.next().is_none()
        && to.is_none_or(|to| to != region && follows(to))
        && now.since(writer.seen) >= LASTING;
    as_before.then(|| region.to_owned())
}

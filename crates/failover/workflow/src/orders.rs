//! The orders that operators may give to an execution and its stages, and their effect.

use pointsman_base::{Mono, Timestamp};

use super::cause::{By, OrderVerb};
use super::execution::{Ending, Execution, Hold};
use super::identity::NotAnotherPerson;
use super::identity::approver_key;
use super::stage::{Illegal, Phase, Settled, Stage};
use super::{DatabaseOp, DatabaseRole, Identity, Op, Owed};
use super::{Recovery, recovery};
use crate::record::ExecutionOrder;
use crate::subject::Subject;

impl Execution {
    /// Whether an operator may give this order now, and if not, why not.
    pub fn may(&self, of: &Subject, what: OrderVerb) -> Result<(), String> {
        if self.is_over() {
            return Err(format!("`{}` is over", self.id));
        }
        match of {
            Subject::Execution(_) => match what {
                OrderVerb::Pause if self.ending.is_some() => {
                    Err(format!("`{}` is ending", self.id))
                }
                OrderVerb::Pause => match &self.hold {
                    None => Ok(()),
                    Some(hold) => Err(format!("`{}` is paused already ({hold})", self.id)),
                },
                OrderVerb::Resume if self.hold.is_some() => Ok(()),
                OrderVerb::Resume => Err(
                    match self.stages.iter().find(|stage| stage.waits_for_operator()) {
                        None => format!("`{}` is not paused", self.id),
                        Some(stage) => {
                            let commands = stage
                                .choices()
                                .iter()
                                .map(|order| self.command(*order, stage));
                            let name = &stage.plan.name;
                            let state = stage.state();
                            let waits = format!(
                                "`{}` waits for an operator's decision on stage `{name}`, which is \
                                 {state}",
                                self.id
                            );
                            lines(&waits, commands)
                        }
                    },
                ),
                OrderVerb::Cancel => match &self.ending {
                    None if self.main_is_over() => Err(format!(
                        "`{}` has finished its main stages: skip the remaining stages to end it",
                        self.id
                    )),
                    None => Ok(()),
                    Some(Ending::Cancelled(by)) => {
                        Err(format!("`{}` is being cancelled ({by})", self.id))
                    }
                    Some(Ending::Failed { stage, .. }) => Err(format!(
                        "`{}` is ending, because stage `{stage}` failed",
                        self.id
                    )),
                },
                what => Err(format!(
                    "{what} is an order for a stage: name one of `{}`",
                    self.id
                )),
            },
            Subject::Stage { stage: name, .. } => {
                let Some(at) = self
                    .position(name)
                    .filter(|at| self.shows(&self.stages[*at]))
                else {
                    let shown = self.stages.iter().filter(|stage| self.shows(stage));
                    let names: Vec<_> = shown.map(|stage| stage.plan.name.as_str()).collect();
                    return Err(format!(
                        "`{}` has no stage `{name}`, only {}",
                        self.id,
                        names.join(", ")
                    ));
                };

                // A stage whose outcome is unknown can still be resolved or checked again while the
                // execution ends.
                let resolves_outcome = matches!(what, OrderVerb::Applied | OrderVerb::NotApplied)
                    || (what == OrderVerb::Retry && self.stages[at].is_open());
                if self.ending.is_some()
                    && !resolves_outcome
                    && !self.is_in_active_part(&self.stages[at])
                {
                    return Err(format!("`{}` is ending", self.id));
                }

                self.stages[at].may(what)
            }
            Subject::Obligation(id) => Err(format!("{id} is an obligation, not an execution")),
        }
    }

    /// The stage that an order is for if it names none.
    pub fn meant(&self, what: OrderVerb) -> Result<Subject, String> {
        let waits = |stage: &&Stage| stage.waits_for_operator() && self.concerns(stage);
        let waiting: Vec<_> = self.stages.iter().filter(waits).collect();
        let asks = |stage: &&&Stage| stage.choices().contains(&what);
        let takes = |stage: &&Stage| self.may(&self.subject(stage), what).is_ok();
        let mut meant: Vec<&Stage> = waiting.iter().filter(asks).copied().collect();
        if meant.is_empty() {
            meant = waiting
                .iter()
                .copied()
                .filter(|stage| takes(stage))
                .collect();
        }

        if meant.is_empty() && what != OrderVerb::Skip {
            meant = self.stages.iter().filter(takes).collect();
        }

        match (meant.as_slice(), waiting.as_slice()) {
            ([one], _) => Ok(self.subject(one)),
            ([], []) => Err(format!(
                "no stage of `{}` waits for an operator's decision, and {what} is an order for a \
                 stage",
                self.id
            )),
            ([], _) => {
                let waits = format!(
                    "no stage of `{}` accepts the order `{what}`; these orders are possible",
                    self.id
                );
                let commands = waiting.iter().flat_map(|stage| {
                    stage
                        .choices()
                        .iter()
                        .map(move |order| self.command_naming(*order, stage, true))
                });
                Err(lines(&waits, commands))
            }
            (several, _) => {
                let which = format!(
                    "more than one stage of `{}` accepts the order `{what}`",
                    self.id
                );
                let named = |stage: &&Stage| self.command_naming(what, stage, true);
                Err(lines(&which, several.iter().map(named)))
            }
        }
    }

    pub fn order(
        &mut self,
        order: &ExecutionOrder,
        at: Timestamp,
        now: Mono,
    ) -> Result<(), Illegal> {
        self.may(&order.of, order.what).map_err(Illegal)?;
        match (&order.of, order.what) {
            (Subject::Stage { stage: name, .. }, what) => {
                let stage = self.position(name).map(|position| &self.stages[position]);
                let starts =
                    stage.filter(|stage| stage.phase == Phase::Waiting && self.may_start(stage));
                let not_needed = starts.and_then(|stage| self.not_needed(stage));
                let retried = stage
                    .map(|stage| self.retried_after(stage, order))
                    .unwrap_or_default();
                let stage = self.stage_mut(&order.of)?;
                stage.retried = retried;
                stage.order(what, &order.by, at, now)?;

                // Skipping a stage whose condition does not hold is not an exception.
                if let Some(why) = not_needed
                    && what == OrderVerb::Skip
                {
                    stage.description = why;
                    stage.settle(Settled::LeftOut, at);
                }
            }
            (_, OrderVerb::Pause) => self.hold = Some(Hold::Operator(order.by.clone())),
            (_, OrderVerb::Resume) => self.hold = None,
            (_, OrderVerb::Cancel) => {
                self.hold = None;
                self.ending = Some(Ending::Cancelled(order.by.clone()));
            }
            _ => {}
        }

        Ok(())
    }
}

impl Stage {
    /// Whether an operator may give this order to the stage now, and if not, why not.
    pub fn may(&self, what: OrderVerb) -> Result<(), String> {
        let name = &self.plan.name;
        let state = self.state();
        let fits = match what {
            OrderVerb::Approve => matches!(self.phase, Phase::Asking { .. } | Phase::Declined),
            OrderVerb::Decline => matches!(self.phase, Phase::Asking { .. }),
            OrderVerb::Retry => matches!(
                self.phase,
                Phase::Failed
                    | Phase::Fenced
                    | Phase::Asking { .. }
                    | Phase::Declined
                    | Phase::Backoff { .. }
                    | Phase::Unresolved { .. }
                    | Phase::Uncertain { .. }
            ),
            // Only the stage lets applications log in at the new writer.
            OrderVerb::Applied if self.request.is_sent() => false,
            OrderVerb::Skip => !self.is_open() && !self.is_settled(),
            OrderVerb::Applied | OrderVerb::NotApplied => matches!(
                self.phase,
                Phase::Uncertain { .. } | Phase::Checking { .. } | Phase::Unresolved { .. }
            ),
            OrderVerb::Pause | OrderVerb::Resume | OrderVerb::Cancel => {
                return Err(format!(
                    "{what} is an order for an execution, not for a stage"
                ));
            }
        };

        if fits {
            return Ok(());
        }

        let choices: Vec<_> = self
            .choices()
            .iter()
            .map(|choice| format!("`{choice}`"))
            .collect();
        Err(match choices.as_slice() {
            [] => format!("stage `{name}` is {state}: there is nothing to {what}"),
            choices => format!("stage `{name}` is {state}: it takes {}", choices.join(", ")),
        })
    }

    /// Whether only an operator can find out what its last call has done.
    pub fn cannot_be_checked(&self) -> bool {
        matches!(self.phase, Phase::Unresolved { .. }) && recovery(&self.plan.op) == Recovery::Ask
    }

    /// The orders that can advance the stage now.
    pub fn choices(&self) -> &'static [OrderVerb] {
        match self.phase {
            _ if self.request.is_sent() => &[OrderVerb::NotApplied],
            _ if self.cannot_be_checked() => &[OrderVerb::NotApplied, OrderVerb::Applied],
            Phase::Waiting => &[OrderVerb::Skip],
            Phase::Running { .. } | Phase::Settled(_) => &[],
            Phase::Backoff { .. } | Phase::Fenced | Phase::Failed => {
                &[OrderVerb::Retry, OrderVerb::Skip]
            }
            Phase::Uncertain { .. } | Phase::Unresolved { .. } => {
                &[OrderVerb::Retry, OrderVerb::Applied, OrderVerb::NotApplied]
            }
            Phase::Checking { .. } => &[OrderVerb::Applied, OrderVerb::NotApplied],
            Phase::Asking { .. } => &[OrderVerb::Approve, OrderVerb::Decline, OrderVerb::Skip],
            Phase::Declined => &[OrderVerb::Approve, OrderVerb::Skip],
        }
    }

    /// Refuses an order with which one person would bypass an approval that needs several persons.
    pub fn check_enough_approvers(&self, what: OrderVerb, by: &By) -> Result<(), String> {
        let name = &self.plan.name;
        let Some(approvers) = self.joint_approvers() else {
            return Ok(());
        };

        Err(
            match (what, by.identity().blocker_to_approving(&approvers)) {
                (OrderVerb::Approve, Some(NotAnotherPerson::Same)) => {
                    format!(
                        "{} has approved `{name}` already: somebody else has to",
                        by.who
                    )
                }
                (OrderVerb::Approve, Some(NotAnotherPerson::Program)) => {
                    format!(
                        "`{name}` needs the approval of several persons, and {} is not a person",
                        by.who
                    )
                }
                (OrderVerb::Approve, Some(NotAnotherPerson::Unproven)) => format!(
                    "{} may have approved `{name}` already, because one approver is not linked in \
                     `api.oidc.persons`. Either all approve with single sign-on, or decline and \
                     approve again without that approver",
                    by.who
                ),
                (OrderVerb::Skip, _) => {
                    format!(
                        "`{name}` needs the approval of several persons, so one person cannot skip \
                         it"
                    )
                }
                _ => return Ok(()),
            },
        )
    }

    /// Who has approved so far; `None` unless several persons have to.
    pub fn joint_approvers(&self) -> Option<Vec<Identity>> {
        self.needs_several_approvers()
            .then(|| self.approvers.iter().map(By::identity).collect())
    }

    /// Whether the stage is an approval that needs more than one person.
    pub fn needs_several_approvers(&self) -> bool {
        matches!(&self.plan.op, Op::Approval(approval) if approval.persons > 1)
    }

    /// Notes an approval, and returns whether more persons have to approve.
    fn needs_more(&mut self, by: &By) -> bool {
        let Op::Approval(approval) = &self.plan.op else {
            return false;
        };

        // Replay must count as the release that wrote the journal did. New orders pass a stricter
        // check.
        if !self
            .approvers
            .iter()
            .any(|approver| approver_key(&approver.who) == approver_key(&by.who))
        {
            self.approvers.push(by.clone());
        }

        let missing = (approval.persons as usize).saturating_sub(self.approvers.len());
        if missing > 0 {
            let who = self
                .approvers
                .iter()
                .map(|by| by.who.as_str())
                .collect::<Vec<_>>()
                .join(", ");
            let question = &approval.question;
            self.description = format!("{question} Approved by {who}; {missing} more must approve");
            self.phase = Phase::Asking {
                question: self.description.clone(),
            };
        }

        missing > 0
    }

    /// Applies an operator's order.
    pub fn order(
        &mut self,
        what: OrderVerb,
        by: &By,
        at: Timestamp,
        now: Mono,
    ) -> Result<(), Illegal> {
        self.may(what).map_err(Illegal)?;
        match what {
            OrderVerb::Approve => self.approved_by.push(by.who.clone()),
            _ if matches!(self.phase, Phase::Asking { .. }) => self.approved_by.clear(),
            _ => {}
        }

        if what == OrderVerb::Approve && self.needs_more(by) {
            return Ok(());
        }

        self.approvers.clear();
        if what == OrderVerb::NotApplied {
            self.request = Default::default();
        }

        match (what, &self.phase) {
            (OrderVerb::Retry, Phase::Unresolved { apply } | Phase::Uncertain { apply, .. }) => {
                self.inconclusive_checks = 0;
                self.clock = self.clock.map(|_| now);
                self.phase = Phase::Uncertain {
                    apply: *apply,
                    until: now,
                };
            }
            (OrderVerb::Approve | OrderVerb::Retry | OrderVerb::NotApplied, phase) => {
                // Retrying a stage that asks approves nothing, and withdraws an earlier approval.
                let is_recheck = what == OrderVerb::Retry
                    && matches!(phase, Phase::Asking { .. } | Phase::Declined);
                self.approved = (self.approved && !is_recheck) || what == OrderVerb::Approve;

                // For a database, "not applied" does not prove that nothing changed: a server may
                // be fenced without a promotion.
                self.touched &= what != OrderVerb::NotApplied || self.plan.op.database().is_some();

                // The stage gets all its attempts and its whole timeout again.
                self.tries = 0;
                self.inconclusive_checks = 0;
                self.clock = None;
                self.phase = Phase::Backoff { until: now };
            }
            (OrderVerb::Decline, _) => {
                self.approved = false;
                self.was_declined = true;
                self.questions += 1;
                self.description = format!("declined by {by}");
                self.phase = Phase::Declined;
            }
            (OrderVerb::Skip, _) => {
                self.description = format!("skipped by {by}");
                self.settle(Settled::Skipped, at);
            }
            (OrderVerb::Applied, _) => {
                self.touched = true;
                self.description = format!("marked as done by {by}");
                if let Some(database) = self.plan.op.database()
                    && database.role == DatabaseRole::Writer
                    && database.spanning_patroni().is_none()
                {
                    // An operator can vouch for the promotion, but the fences of the old writers
                    // remain unconfirmed.
                    let others = database
                        .nodes
                        .iter()
                        .filter(|node| node.region != database.region);
                    self.unfenced = others
                        .map(|node| vouched_fence(database, &node.region))
                        .collect();
                    self.unfenced.dedup();
                }

                self.settle(Settled::Vouched, at);
            }
            (OrderVerb::Pause | OrderVerb::Resume | OrderVerb::Cancel, _) => {}
        }

        Ok(())
    }
}

/// The obligation to fence a region after a promotion that an operator has vouched for.
fn vouched_fence(promotion: &DatabaseOp, region: &str) -> Owed {
    let what = format!(
        "`{}` in {region} must become a reader (an operator has vouched for the promotion in {})",
        promotion.cluster, promotion.region
    );
    let fence = DatabaseOp {
        role: DatabaseRole::Reader,
        region: region.to_owned(),
        ..promotion.clone()
    };
    Owed {
        region: region.to_owned(),
        what,
        op: Op::Database(fence),
    }
}

/// Formats a refusal, followed by the commands that work instead.
fn lines(description: &str, commands: impl Iterator<Item = String>) -> String {
    std::iter::once(format!("{description}:"))
        .chain(commands)
        .collect::<Vec<_>>()
        .join("\n  ")
}

//! Counts the persons who have approved a stage of the kind `approval`.

use super::{Phase, Stage};
use crate::cause::{By, OrderVerb};
use crate::identity::{NotAnotherPerson, approver_key};
use crate::{Identity, Op};

impl Stage {
    /// Whether the stage is an approval that needs more than one person.
    pub fn needs_several_approvers(&self) -> bool {
        matches!(&self.plan.op, Op::Approval(approval) if approval.persons > 1)
    }

    /// Who has approved so far; `None` unless several persons must approve.
    pub fn joint_approvers(&self) -> Option<Vec<Identity>> {
        if !self.needs_several_approvers() {
            return None;
        }
        Some(self.approvers.iter().map(By::identity).collect())
    }

    /// How many more persons must approve; `None` if this is not an approval stage.
    pub fn missing_approvals(&self) -> Option<usize> {
        let Op::Approval(approval) = &self.plan.op else {
            return None;
        };
        Some((approval.persons as usize).saturating_sub(self.approvers.len()))
    }

    /// Refuses an order with which one person would bypass an approval that needs several persons.
    pub fn check_enough_approvers(&self, verb: OrderVerb, by: &By) -> Result<(), String> {
        let Some(approvers) = self.joint_approvers() else {
            return Ok(());
        };

        let name = &self.plan.name;
        match verb {
            OrderVerb::Skip => Err(format!(
                "`{name}` needs the approval of several persons, so one person cannot skip it"
            )),
            OrderVerb::Approve => match by.identity().blocker_to_approving(&approvers) {
                Some(blocker) => Err(describe_blocker(blocker, name, by)),
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }

    /// Adds a person to the approvers of an approval stage, unless that person has approved
    /// already.
    pub(super) fn add_approver(&mut self, by: &By) {
        if !self.is_approval() {
            return;
        }

        // A replay must count approvers as the release that wrote the journal did. New orders pass
        // the stricter `check_enough_approvers` before they are journaled.
        let has_approved = self
            .approvers
            .iter()
            .any(|approver| approver_key(&approver.who) == approver_key(&by.who));
        if !has_approved {
            self.approvers.push(by.clone());
        }
    }

    /// Makes an approval stage keep asking, and shows in its question who has approved so far.
    pub(super) fn ask_for_more_approvals(&mut self) {
        let (Op::Approval(approval), Some(missing)) = (&self.plan.op, self.missing_approvals())
        else {
            return;
        };

        let names: Vec<_> = self.approvers.iter().map(|by| by.who.as_str()).collect();
        let who = names.join(", ");
        let question = &approval.question;
        self.description = format!("{question} Approved by {who}; {missing} more must approve");
        self.phase = Phase::Asking {
            question: self.description.clone(),
        };
    }
}

/// Explains why `by` does not count as a further approver of the stage called `name`.
fn describe_blocker(blocker: NotAnotherPerson, name: &str, by: &By) -> String {
    match blocker {
        NotAnotherPerson::Same => format!(
            "{} has approved `{name}` already: somebody else has to",
            by.who
        ),
        NotAnotherPerson::Program => format!(
            "`{name}` needs the approval of several persons, and {} is not a person",
            by.who
        ),
        NotAnotherPerson::Unproven => format!(
            "{} may have approved `{name}` already, because one approver is not linked in \
             `api.oidc.persons`. Either all approve with single sign-on, or decline and \
             approve again without that approver",
            by.who
        ),
    }
}

//! Notifies the channels while a workflow cannot start for a returned writer.

use pointsman_base::Now;

use super::{Key, ReturnState, Watch};
use crate::incidents::{Condition, Finding, Incidents, Message, Opening, Reporter, Source};
use crate::triggers::{NOTIFY_BLOCKED_AFTER, Triggers};

/// Reports the triggers with `returns` that are blocked.
pub(crate) struct BlockedReturns<'a> {
    pub triggers: &'a Triggers,
    pub now: Now,
}

impl BlockedReturns<'_> {
    fn watch(&self, key: &Key) -> Option<&Watch> {
        self.triggers.returns.watches.get(key)
    }
}

fn key_of(condition: &Condition) -> Option<Key> {
    match condition.clone() {
        Condition::BlockedReturn {
            workflow,
            cluster,
            region,
        } => Some(Key {
            workflow,
            cluster,
            region,
        }),
        _ => None,
    }
}

impl Reporter for BlockedReturns<'_> {
    type Detail = ();

    const SOURCE: Source = Source::Returns;

    fn findings(&self, _: &Incidents) -> Vec<Finding<()>> {
        let mut findings = Vec::new();
        for (key, watch) in &self.triggers.returns.watches {
            if matches!(watch.state, ReturnState::Blocked(_)) {
                let condition = Condition::BlockedReturn {
                    workflow: key.workflow.clone(),
                    cluster: key.cluster.clone(),
                    region: key.region.clone(),
                };
                findings.push(Finding::new(condition, NOTIFY_BLOCKED_AFTER, ()));
            }
        }
        findings
    }

    /// A restart, or another leader, repeats the hold-down.
    fn is_undecided(&self, condition: &Condition) -> bool {
        key_of(condition)
            .and_then(|key| self.watch(&key))
            .is_some_and(|watch| watch.state == ReturnState::Holding)
    }

    fn describe(&self, due: &[Finding<()>]) -> Option<Opening> {
        let key = key_of(&due.first()?.condition)?;
        let watch = self.watch(&key)?;

        let workflow = &key.workflow;
        let promotion = watch.seen.map_or(0, |(promotion, _)| promotion);
        let place = format!("{}_{}", key.region, key.cluster).replace('-', "_");
        let why = watch.state.describe(&key);
        Some(Opening {
            incident: format!("{workflow}-{promotion}-{place}"),
            since: self.now.wall,
            message: Message::new(
                watch.state.phase().label(),
                format!("{workflow} cannot start automatically: {why}"),
            ),
        })
    }

    fn describe_end(&self, ended: &[Condition]) -> Message {
        let Some(key) = ended.first().and_then(key_of) else {
            return Message::resolved(String::new());
        };

        let state = self.watch(&key).map_or(&ReturnState::Idle, |it| &it.state);
        Message::new(
            state.phase().label(),
            format!(
                "{} is no longer blocked for the return of {} to `{}`",
                key.workflow, key.region, key.cluster
            ),
        )
    }
}

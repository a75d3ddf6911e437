//! What simulated agents report in addition to success: outputs, and obligations to fence.

use std::collections::BTreeMap;

use pointsman_workflow::{Call, DatabaseRole, Outcome, Owed, OwedFence, PROMOTION, Token};

use super::scenario::Act;

/// The reports that the script has set, by stage.
#[derive(Debug, Default)]
pub(super) struct Reported {
    outputs: BTreeMap<String, BTreeMap<String, String>>,
    unfenced: BTreeMap<String, Vec<String>>,
}

impl Reported {
    pub(super) fn set(&mut self, act: &Act) {
        self.outputs.extend(act.outputs.clone());
        self.unfenced.extend(act.unfenced.clone());
    }

    /// Adds them to the outcome of a call, if it is applied.
    pub(super) fn add_to(&self, outcome: &mut Outcome, call: &Call) {
        let Outcome::Applied {
            outputs,
            owed,
            also_owed,
            ..
        } = outcome
        else {
            return;
        };

        let stage = call
            .stage
            .split_once("/owed")
            .map_or(call.stage.clone(), |(stage, _)| format!("{stage}/owed"));
        outputs.extend(self.outputs.get(&stage).cloned().unwrap_or_default());
        let Some(op) = call
            .op
            .database()
            .filter(|op| op.role == DatabaseRole::Writer)
        else {
            return;
        };

        let Some(hosts) = self.unfenced.get(&stage) else {
            return;
        };

        let promotion = outputs.get(PROMOTION).and_then(|token| Token::parse(token));
        let nodes = op
            .nodes
            .iter()
            .filter(|node| hosts.contains(&node.target.address.host));
        let mut fences = nodes.map(|node| {
            Owed::fence_of(
                op,
                node,
                OwedFence {
                    promotion,
                    ..OwedFence::default()
                },
            )
        });
        *owed = fences.next().map(Box::new);
        *also_owed = fences.collect();
    }
}

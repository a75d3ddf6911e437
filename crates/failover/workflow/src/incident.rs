//! The facts of an incident report. They are part of the execution, so every site has the same,
//! also one that was down.

use pointsman_base::Timestamp;

use super::By;
use crate::record::{Record, Then};
use crate::subject::Subject;
use crate::view::Turn;

/// Most turns that an execution keeps. All of them are stored with its summary.
const TURNS_MAX: usize = 32;
/// Most characters of the text of one.
const TEXT_MAX: usize = 240;

impl Turn {
    /// Adds the turn that a record describes, if any. The first and the last attempts say most, so
    /// one between them makes room.
    pub(super) fn note(turns: &mut Vec<Self>, record: &Record, at: Timestamp) {
        let (of, order, what) = match record {
            Record::Order(order) => (
                &order.of,
                Some((order.what, order.by.who.clone())),
                order.by.why.clone(),
            ),
            Record::Answer(answer) if answer.then != Then::Done => {
                let (kind, text) = answer.outcome.kind_and_text();
                (
                    &answer.of,
                    None,
                    format!("{}: {text}", kind.replace('_', " ")),
                )
            }
            Record::Expired(expired) => (&expired.of, None, "has timed out".to_owned()),
            _ => return,
        };

        if turns.len() >= TURNS_MAX {
            let spare = (0..turns.len())
                .filter(|at| turns[*at].person().is_none())
                .min_by_key(|at| at.abs_diff(TURNS_MAX / 2));
            turns.remove(spare.unwrap_or(TURNS_MAX / 2));
        }

        let stage = if let Subject::Stage { stage, .. } = of {
            Some(stage.clone())
        } else {
            None
        };
        let what = match what.char_indices().nth(TEXT_MAX) {
            Some((end, _)) => format!("{}…", &what[..end]),
            None => what,
        };
        turns.push(Self {
            at,
            stage,
            order,
            what,
        });
    }

    /// Who gave the order, unless the daemon did.
    pub fn person(&self) -> Option<&str> {
        self.order
            .as_ref()
            .map(|(_, who)| who.as_str())
            .filter(|who| *who != By::daemon("").who)
    }
}

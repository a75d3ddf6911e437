//! The timeline of an incident report. It is part of the execution, so every site has the same
//! timeline, even a site that was down during the incident.

use pointsman_base::Timestamp;

use crate::cause::DAEMON;
use crate::record::{Record, Then};
use crate::subject::Subject;
use crate::view::Turn;

/// The maximum number of turns of an execution. All of them are stored with its summary.
const TURNS_MAX: usize = 32;
/// The maximum number of characters in the text of a turn.
const TEXT_MAX: usize = 240;

impl Turn {
    /// Appends the turn that a record describes, if any. A full timeline drops another turn first.
    pub(super) fn note(turns: &mut Vec<Self>, record: &Record, at: Timestamp) {
        let Some(turn) = Self::from_record(record, at) else {
            return;
        };

        if turns.len() >= TURNS_MAX {
            turns.remove(least_informative(turns));
        }
        turns.push(turn);
    }

    /// The turn for an order, a timeout, or an answer that does not complete its subject.
    fn from_record(record: &Record, at: Timestamp) -> Option<Self> {
        match record {
            Record::Order(order) => Some(Self {
                order: Some((order.what, order.by.who.clone())),
                ..Self::new(at, &order.of, &order.by.why)
            }),
            Record::Answer(answer) if answer.then != Then::Done => {
                let (kind, text) = answer.outcome.kind_and_text();
                let description = format!("{}: {text}", kind.replace('_', " "));
                Some(Self::new(at, &answer.of, &description))
            }
            Record::Expired(expired) => Some(Self::new(at, &expired.of, "has timed out")),
            _ => None,
        }
    }

    /// A turn that is not an order. A long description is truncated.
    fn new(at: Timestamp, subject: &Subject, description: &str) -> Self {
        let stage = match subject {
            Subject::Stage { stage, .. } => Some(stage.clone()),
            Subject::Execution(_) | Subject::Obligation(_) => None,
        };
        let what = match description.char_indices().nth(TEXT_MAX) {
            Some((end, _)) => format!("{}…", &description[..end]),
            None => description.to_owned(),
        };

        Self {
            at,
            stage,
            order: None,
            what,
        }
    }

    /// Who gave the order, unless the daemon did.
    pub fn person(&self) -> Option<&str> {
        let (_, who) = self.order.as_ref()?;
        (who != DAEMON).then_some(who.as_str())
    }
}

/// The position of the turn that a full timeline drops. The first and the last attempts explain an
/// incident best, so this is the turn nearest to the middle. Orders of persons are dropped last.
fn least_informative(turns: &[Turn]) -> usize {
    let middle = TURNS_MAX / 2;
    (0..turns.len())
        .filter(|position| turns[*position].person().is_none())
        .min_by_key(|position| position.abs_diff(middle))
        .unwrap_or(middle)
}

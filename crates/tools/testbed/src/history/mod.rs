//! Long random histories of an [`Installation`], each made from one seed.
//!
//! A history is a series of episodes. In each, some faults overlap, and begin and end at any
//! instant: at a random time, around the end of one of the product's timers, or between two steps
//! of a promotion. Then everything is repaired, and an operator restores the standby.
//!
//! The installation checks the rules of safety after every event. `play` adds those that need
//! patience: recovery, predictions, reports and answers. The operator knows only what the pages
//! say.

mod on_call;
mod play;
mod scenario;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

pub use self::scenario::{Episode, Scenario};
#[cfg(doc)]
use crate::installation::Installation;
use crate::installation::{Rule, Violation};

/// The result of a history.
#[derive(Clone, Debug, Default)]
pub struct Played {
    /// The first rule that was broken.
    pub violation: Option<Violation>,
    /// The time line, from the first episode on.
    pub story: Vec<String>,
    /// How often each situation was reached.
    pub reached: BTreeMap<&'static str, u64>,
}

impl Scenario {
    /// Plays the history. The result is always the same.
    pub fn play(&self) -> Played {
        catch_unwind(AssertUnwindSafe(|| play::play(self))).unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let what = text
                .or_else(|| panic.downcast_ref::<&str>().copied())
                .unwrap_or_default()
                .to_owned();
            Played {
                violation: Some(Violation {
                    rule: Rule::NoPanic,
                    what,
                }),
                ..Played::default()
            }
        })
    }

    /// Leaves out episodes and faults for as long as the same rule is broken.
    pub fn shortened(mut self, rule: Rule) -> Self {
        let breaks_rule = |scenario: &Self| {
            scenario
                .play()
                .violation
                .is_some_and(|violation| violation.rule == rule)
        };
        while let Some(shorter) = self.simplifications().into_iter().find(breaks_rule) {
            self = shorter;
        }
        self
    }

    fn simplifications(&self) -> Vec<Self> {
        let mut all = Vec::new();
        for (position, episode) in self.episodes.iter().enumerate().rev() {
            let mut without = self.clone();
            without.episodes.remove(position);
            all.insert(0, without);

            if episode.standing.is_some() {
                let mut without = self.clone();
                without.episodes[position].standing = None;
                all.push(without);
            }

            for fault in 0..episode.actions.len() {
                let mut without = self.clone();
                without.episodes[position].actions.remove(fault);
                all.push(without);
            }
        }
        all
    }
}

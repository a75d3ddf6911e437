//! Turns the forecast of an order into the names that would get other answers.

use std::fmt;

use pointsman_base::Index as _;
use pointsman_decide::{Forecast, GuardBlocker};
use serde::{Deserialize, Serialize};

use super::answers::{AnswerChange, Answers, differences};
use super::clients::Groups;
use super::text::answer;

/// The most changes that a preview lists.
const CHANGES_MAX: usize = 100;
/// The most names that one change lists.
const NAMES_MAX: usize = 20;

/// What an order would change.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Preview {
    /// Why the order would be refused; `None` if it would be accepted.
    pub refusal: Option<String>,
    /// The guards that object. Their flags override a refusal; without guards, nothing does.
    pub guards: Vec<GuardBlocker>,
    /// Effects other than answers.
    pub notes: Vec<String>,
    /// The first changes. If guards refuse the order, these are the changes with their flags.
    pub answers: Vec<AnswerChange>,
    /// The number of services that would get other answers, including those that are not listed.
    pub services_changed: usize,
    /// The number of their names.
    pub names_changed: usize,
    /// `answers` leaves out changes or names.
    pub truncated: bool,
}

impl From<Forecast> for Preview {
    fn from(
        Forecast {
            setup,
            refusal,
            guards,
            notes,
            choices,
        }: Forecast,
    ) -> Self {
        let mut preview = Self {
            refusal,
            guards,
            notes,
            answers: Vec::new(),
            services_changed: 0,
            names_changed: 0,
            truncated: false,
        };
        if choices.is_empty() {
            return preview;
        }

        let groups = Groups::new(&setup.world, &setup.world);
        for (id, choices) in choices {
            let service = &setup.config.services[id];
            let classes = groups.by_class([Some(&*setup.audiences[id.position()]); 2]);
            let answers = choices.map(|choice| Answers::of_choice(&setup.config, service, choice));
            let found = differences(&classes, &answers, |_| false);
            if found.is_empty() {
                continue;
            }

            preview.services_changed += 1;
            preview.names_changed += service.names.len();
            let room = CHANGES_MAX - preview.answers.len();
            preview.truncated |= found.len() > room || service.names.len() > NAMES_MAX;
            preview.answers.extend(found.into_iter().take(room).map(
                |(clients, [before, after])| {
                    AnswerChange {
                        if_lost: None,
                        service: setup.config.services.name(id).to_string(),
                        names: service
                            .names
                            .iter()
                            .take(NAMES_MAX)
                            .map(|(name, _)| name.to_string())
                            .collect(),
                        clients,
                        before,
                        after,
                    }
                },
            ));
        }

        preview
    }
}

/// Shows the effects. A refusal is an error, which the caller prints.
impl fmt::Display for Preview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.refusal.is_some() && self.guards.is_empty() {
            return Ok(());
        }

        let mut missing: Vec<_> = self
            .guards
            .iter()
            .filter(|it| !it.overridden)
            .map(|it| &*it.flag)
            .collect();
        missing.sort_unstable();
        missing.dedup();
        let order = if missing.is_empty() {
            "The order".to_owned()
        } else {
            format!("With {}, the order", missing.join(" "))
        };
        match self.names_changed {
            0 => writeln!(f, "{order} would change no answer.")?,
            1 => writeln!(f, "{order} would change the answers for 1 name:")?,
            names => writeln!(f, "{order} would change the answers for {names} names:")?,
        }

        for change in &self.answers {
            writeln!(f, "  {}", answer(change).replace('\n', "\n    "))?;
        }

        if self.truncated {
            writeln!(
                f,
                "  … and more; services affected: {}",
                self.services_changed
            )?;
        }

        for guard in self.guards.iter().filter(|guard| guard.overridden) {
            writeln!(f, "Overridden by {}: {}", guard.flag, guard.why)?;
        }

        self.notes
            .iter()
            .try_for_each(|note| writeln!(f, "Note: {note}"))
    }
}

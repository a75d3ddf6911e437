//! Compares two configurations by their effect, and finds the changes that the reload guard stops. A [`Preview`]
//! compares the answers before and after an order in the same way.
//!
//! Answers come from the daemon's own rules ([`pointsman_decide::Outlook`]), and both sides have the same
//! [`Conditions`]. Things are matched by name, so their order in the files does not matter. No result contains a secret.

mod answer;
mod answers;
mod clients;
mod dials;
mod hazard;
mod irreversible;
mod preview;
mod records;
mod report;
mod routing;
mod settings;
mod text;

use pointsman_decide::{Conditions, Setup};

pub use answer::{Answer, Variant};
pub use answers::AnswerChange;
pub use clients::Clients;
pub use dials::{DialChange, dial_changes};
pub use hazard::{Hazard, Removal, emptied_lists, service_hazards, upset_latency_map};
pub use irreversible::irreversible;
pub use preview::Preview;
pub use records::RecordChange;
pub use report::Diff;
pub use routing::Routing;
pub use settings::{Edit, Section, SettingChange};

/// Compares two setups. `new` must have been [armed](Setup::armed) against `old`, which compares their records.
pub fn compare(old: &Setup, new: &Setup, conditions: &Conditions) -> Diff {
    let records = records::changes(old, new);
    if std::sync::Arc::ptr_eq(&old.config, &new.config) {
        return Diff { records, ..Diff::default() };
    }
    let groups = clients::Groups::new(&old.world, &new.world);
    let answers = answers::changes(old, new, conditions, &groups);
    let settings = settings::changes(old, new, &answers, &groups);
    Diff { answers, records, dials: dial_changes(&old.config, &new.config, conditions), settings }
}

/// Only [`Diff::answers`] of [`compare`].
pub fn compare_answers(old: &Setup, new: &Setup, conditions: &Conditions) -> Vec<AnswerChange> {
    answers::changes(old, new, conditions, &clients::Groups::new(&old.world, &new.world))
}

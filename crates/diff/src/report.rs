//! The result of a comparison.

use serde::{Deserialize, Serialize};

use super::answers::AnswerChange;
use super::dials::DialChange;
use super::records::RecordChange;
use super::settings::SettingChange;

/// How two configurations differ in their effect.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Diff {
    /// Those that apply at once come first.
    pub answers: Vec<AnswerChange>,
    /// By zone.
    pub records: Vec<RecordChange>,
    /// The dials that lose effect.
    pub dials: Vec<DialChange>,
    /// By section.
    pub settings: Vec<SettingChange>,
}

impl Diff {
    /// Whether the two configurations have the same effect.
    pub fn is_empty(&self) -> bool {
        self.answers.is_empty()
            && self.records.is_empty()
            && self.dials.is_empty()
            && self.settings.is_empty()
    }
}

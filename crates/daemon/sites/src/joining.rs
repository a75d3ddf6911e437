//! Keeps this site's [`Knowledge`] current.

use pointsman_config::Config;
use pointsman_order::Refused;
use pointsman_store_protocol::Head;
use pointsman_wire::Name;

use super::Sites;
use super::knowledge::{Facts, Knowledge, START};
use crate::change::{LocalWrite, local_write};

impl Sites {
    /// How much of the shared state this site had when that was last assessed.
    pub fn knowledge(&self) -> &Knowledge {
        self.assessment.knowledge()
    }

    /// Whether the store has responded, and its content is on the way.
    pub fn is_reading(&self) -> bool {
        self.is_reading
    }

    /// Records that the state directory is new or unreadable.
    #[must_use]
    pub fn start_without_state(&mut self) -> LocalWrite {
        self.assessment.note_empty_start();
        self.start_write()
    }

    /// `served`: the newest write whose dynamic updates are served. `keyless`: the zones whose keys
    /// are not loaded.
    #[must_use]
    pub fn assess_knowledge<'a>(
        &mut self,
        config: &Config,
        served: Option<Head>,
        mut keyless: impl Iterator<Item = &'a Name>,
    ) -> Option<LocalWrite> {
        let is_recovering = self.is_recovering();
        let cut_off = self.cut_off().map(str::to_owned);
        let facts = Facts {
            copy: &self.copy,
            cut_off: cut_off.as_deref(),
            is_recovering,
            has_foreign_copy: is_recovering && self.has_foreign_copy(config),
            served,
            keyless: keyless.find(|zone| self.keys_of(zone).is_some()).cloned(),
        };
        let start = self.assessment.start();
        self.assessment.update(facts);
        (start != self.assessment.start()).then(|| self.start_write())
    }

    /// Lets this site answer from its files until it gets the shared state.
    ///
    /// # Errors
    /// The site has a state, or knows that an empty one is wrong.
    pub fn start_empty(&mut self) -> Result<LocalWrite, Refused> {
        self.assessment.accept_empty()?;
        Ok(self.start_write())
    }

    fn start_write(&self) -> LocalWrite {
        local_write(START, self.assessment.start().as_ref())
    }
}

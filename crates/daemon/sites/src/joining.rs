//! Keeps this site's [`Knowledge`] current.

use pointsman_config::Config;
use pointsman_order::Refused;
use pointsman_store_protocol::Head;
use pointsman_wire::Name;

use crate::Sites;
use crate::change::{LocalWrite, local_write};
use crate::knowledge::{Facts, Knowledge, START_KEY};

impl Sites {
    /// How much of the shared state this site had when that was last assessed.
    pub fn knowledge(&self) -> &Knowledge {
        self.knowledge_tracker.knowledge()
    }

    /// Records that the state directory is new or unreadable.
    #[must_use]
    pub fn start_without_state(&mut self) -> LocalWrite {
        self.knowledge_tracker.note_empty_start();
        self.store_start()
    }

    /// Updates [`Self::knowledge`]. Returns a write if the stored record of an empty start changes.
    ///
    /// `served` is the newest write whose dynamic updates this site serves. `keyless` yields the
    /// zones whose DNSSEC keys are not loaded.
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
            zone_without_keys: keyless.find(|zone| self.keys_of(zone).is_some()).cloned(),
        };

        let previous_start = self.knowledge_tracker.start();
        self.knowledge_tracker.update(facts);
        if self.knowledge_tracker.start() == previous_start {
            return None;
        }
        Some(self.store_start())
    }

    /// Lets this site answer from its files until it gets the shared state.
    ///
    /// # Errors
    /// The site has a state, or knows that an empty one is wrong.
    pub fn start_empty(&mut self) -> Result<LocalWrite, Refused> {
        self.knowledge_tracker.accept_empty()?;
        Ok(self.store_start())
    }

    /// The write that records on disk how this site was started.
    fn store_start(&self) -> LocalWrite {
        local_write(START_KEY, self.knowledge_tracker.start().as_ref())
    }
}

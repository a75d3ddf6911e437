//! The rule that acknowledged state is never lost when the store goes backwards.
//!
//! The limit "Lost store" in `docs/development/oracles.md` allows a loss in three cases: no site has
//! the writes any more, an operator has chosen a copy without them, or a site that never had them
//! has continued from the store. In the last case an operator must be asked later.

use std::collections::BTreeMap;

use pointsman_store_protocol::{Changes, Head};
use pointsman_testbed::faulty_store::FaultyStore;

use super::rules::Broken;
use super::site::Site;

const RULE: &str = "acknowledged state is never lost";
const FILLING: &str = "state/store/filling";

/// How a write to the store is classified.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    Ordinary,
    /// The write is part of a copy that is being written back.
    Fill,
    /// The write continues from a state that lacks earlier writes, and that loss is allowed.
    Lossy,
    /// The write completes a copy that lacks earlier writes, and that loss is allowed.
    LossyFill,
}

#[derive(Debug, Default)]
pub struct Rollback {
    /// The newest ordinary write, or complete copy, that the store has accepted.
    newest: Option<Head>,
    /// The store lacks that write.
    pub is_behind: bool,
    /// The copy that is being written back.
    source: Option<Head>,
    /// There are two histories, and a site has the one that the store lacks.
    is_forked: bool,
    /// An operator has chosen a copy at some time.
    pub is_chosen: bool,
    /// For each site, its process and the head of its copy.
    copies: BTreeMap<usize, (u32, Option<Head>)>,
    pub restored: usize,
}

fn head_of(store: &FaultyStore) -> Option<Head> {
    serde_json::from_str(store.text("head")?).ok()
}

fn on_disk(site: &Site) -> Option<Head> {
    serde_json::from_str(site.kept.state().get("shared/head")?.as_str()?).ok()
}

impl Rollback {
    /// The store was restored, wiped or replaced.
    pub fn went_back(&mut self, store: &FaultyStore) {
        self.is_behind |= head_of(store) != self.newest;
    }

    /// A site's disk is lost, perhaps with the only copy of an abandoned history.
    pub fn lost_disk(&mut self) {
        self.is_forked = false;
    }

    /// A site's copy never goes backwards, unless an operator has chosen another one.
    pub fn look(&mut self, nth: usize, site: &Site) -> Result<(), Broken> {
        let Some(daemon) = site.daemon() else {
            return Ok(());
        };

        let head = daemon.storage().shared_head();
        match self.copies.insert(nth, (site.life, head)) {
            Some((life, before)) if life == site.life && head < before && !self.is_chosen => {
                Err(Broken {
                    rule: RULE,
                    description: format!(
                        "the copy of {} goes from {before:?} to {head:?}",
                        site.name
                    ),
                })
            }
            _ => Ok(()),
        }
    }

    /// The store has accepted a write from a site.
    pub fn written(
        &mut self,
        nth: usize,
        sites: &[Site],
        store: &FaultyStore,
        changes: &Changes,
    ) -> Result<Outcome, Broken> {
        let marker = changes
            .iter()
            .find(|(key, _)| key == FILLING)
            .map(|(_, text)| text.is_some());
        let own = self.copies.get(&nth).and_then(|(_, head)| *head);
        if marker == Some(true) {
            self.source = own;
        }
        if store.text(FILLING).is_some() {
            return Ok(Outcome::Fill);
        }

        let newest = std::mem::replace(&mut self.newest, head_of(store));
        let was_behind = std::mem::take(&mut self.is_behind);
        let has_newer = |than: Option<Head>| sites.iter().find(|site| on_disk(site) > than);
        if marker.is_none() {
            let is_lossy = was_behind && own != newest;
            self.is_forked |= is_lossy && has_newer(own).is_some();
            return Ok(if is_lossy {
                Outcome::Lossy
            } else {
                Outcome::Ordinary
            });
        }

        // A site that has never shared a store seeds an empty one.
        let is_seed = self.source.is_none();
        if let Some(site) = has_newer(self.source)
            && !self.is_chosen
            && !is_seed
        {
            let description = format!(
                "{:?} is written back, although {} has {:?}",
                self.source,
                site.name,
                on_disk(site)
            );
            return Err(Broken {
                rule: RULE,
                description,
            });
        }

        let is_whole = self.source == newest && !self.is_forked;
        self.restored += usize::from(is_whole && !is_seed);
        self.is_forked =
            (self.is_forked && !self.is_chosen) || (is_seed && has_newer(None).is_some());
        Ok(if is_whole {
            Outcome::Fill
        } else {
            Outcome::LossyFill
        })
    }

    /// Final check: a history that was abandoned without asking an operator.
    pub fn unasked(&self) -> Option<String> {
        (self.is_forked && !self.is_chosen)
            .then(|| "a site's newer copy is gone, and no operator was asked".to_owned())
    }
}

//! Compares two versions of a zone's keys: those of two sites, or those of a site and its backup.

use super::{KeyBundle, KeyRecord, KeyRing, KeyState};

impl KeyRing {
    /// Whether the two have a key in common, and so are steps of one history.
    pub fn is_related_to(&self, other: &Self) -> bool {
        self.keys.iter().any(|own| {
            other
                .keys
                .iter()
                .any(|key| (own.tag, own.role) == (key.tag, key.role))
        })
    }

    /// Whether these keys are unrelated to `other`, and the parent never had a DS record for them.
    /// Such keys were generated while the zone's real keys were lost, so they must not win just
    /// because they are later.
    pub fn is_stand_in_for(&self, other: &Self) -> bool {
        !self.is_related_to(other)
            && !self
                .keys
                .iter()
                .any(|key| key.role.is_entry() && key.life.active.is_some())
    }

    /// Whether these keys from a backup are more likely than the `present` ones to be those that
    /// resolvers trust.
    pub fn replaces(&self, present: &Self) -> bool {
        let changed = |ring: &Self| ring.keys.iter().map(|key| key.state().1).max();
        present.is_stand_in_for(self) || changed(self) > changed(present)
    }
}

impl KeyBundle {
    /// Repeats `keys roll` and `keys ds-seen` that were run on `local` while another site produced
    /// these keys.
    pub fn repeat_changes_of(&mut self, local: Self) {
        if !self.ring.is_related_to(&local.ring) {
            return;
        }

        for key in &local.ring.keys {
            let is_last = self.ring.keys.iter().all(|it| {
                it.tag != key.tag && (it.role != key.role || it.life.generated < key.life.generated)
            });
            match key.state() {
                (KeyState::Generated | KeyState::Published, _)
                    if is_last && self.ring.can_roll(key.role).is_ok() =>
                {
                    self.ring.keys.push(KeyRecord::new(
                        key.tag,
                        key.algorithm,
                        key.role,
                        key.life.generated,
                    ));
                }
                // This is refused for any key that does not wait for its DS record.
                (KeyState::Active, since) if key.pending => drop(self.ring.ds_seen(key.tag, since)),
                _ => {}
            }
        }

        for (name, text) in local.files {
            self.files.entry(name).or_insert(text);
        }
    }
}

//! What belongs to the role of PostgreSQL's writer, and does not reach a standby through the log.
//!
//! | Part | In a move | In a rejoin |
//! |---|---|---|
//! | failover slots | the candidate must have them | the old writer's are dropped once their consumers have moved |
//! | physical slots | | created on the writer; dropped on a standby once their consumers have moved |
//! | `archive_mode`, `wal_level` | a difference is reported, because a change needs a restart | |
//! | synchronous standbys | see `durability` | |

use pointsman_base::listed;

use super::request::Case;
use super::snapshot::{Concern, Defect, Reachable, ServerId, Snapshot};
use crate::profile::Slot;

impl Case<'_> {
    /// The defect if a move would cut off subscribers whose slots are meant to move with the
    /// writer.
    pub(super) fn missing_slots(
        self,
        (_, writer): Reachable<'_>,
        (id, own): Reachable<'_>,
    ) -> Option<Defect> {
        // Patroni copies slots without marking them.
        let is_copy = |it: &Slot| it.is_synced || self.op().is_managed();
        let lacks = |slot: &&Slot| {
            !own.profile
                .role
                .slots
                .iter()
                .any(|it| it.name == slot.name && is_copy(it))
        };

        let missing = writer
            .profile
            .role
            .slots
            .iter()
            .filter(|slot| slot.fails_over)
            .filter(lacks);
        let names: Vec<String> = missing.map(|slot| slot.name.clone()).collect();
        (!names.is_empty()).then(|| {
            let what = format!(
                "{} has no synchronised copy of these failover slots, so their subscribers miss \
                 changes after a move: {}. It needs sync_replication_slots, hot_standby_feedback, \
                 primary_slot_name, a dbname in primary_conninfo, and no slot of its own with such \
                 a name",
                self.name(id),
                listed(&names)
            );
            Defect::new(Concern::Handover, what)
        })
    }

    /// What the writer has, and a standby would lack as its successor.
    pub(super) fn lost_with_role(
        self,
        writer: Reachable<'_>,
        standby: Reachable<'_>,
    ) -> Vec<Defect> {
        let theirs = &writer.1.profile.role;
        let own = &standby.1.profile.role;
        let name = self.name(standby.0);
        let mut defects = Vec::from_iter(self.missing_slots(writer, standby));
        if own.awaited_slots.contains(&own.own_slot) {
            let what = format!(
                "logical subscribers of {name} would wait for ever: its synchronized_standby_slots \
                 names its own slot {}. Name the slots of its future standbys there",
                own.own_slot
            );
            defects.push(Defect::new(Concern::Readiness, what));
        }

        let settings = [
            (
                theirs.archives && !own.archives,
                "archive its log",
                "archive_mode = on",
            ),
            (
                theirs.is_logical && !own.is_logical,
                "serve logical subscribers",
                "wal_level = logical",
            ),
        ];
        for (_, purpose, setting) in settings.into_iter().filter(|(is_lost, ..)| *is_lost) {
            let what = format!(
                "unlike the writer, {name} would not {purpose}: change that, and restart it"
            );
            defects.push(
                Defect::new(Concern::Note, what).fix([format!("ALTER SYSTEM SET {setting};")]),
            );
        }

        defects
    }
}

/// The unused slots of standbys whose consumers are seen to follow the writer. Such a slot keeps
/// log files for ever, and with `hot_standby_feedback` it keeps VACUUM on the writer from removing
/// rows.
pub fn superseded_slots(snapshot: &Snapshot, writer: ServerId) -> Vec<(ServerId, &str)> {
    let Some(state) = snapshot.state(writer) else {
        return Vec::new();
    };

    let theirs = &state.profile.role;
    let has_moved = |slot: &Slot| {
        let successor = theirs
            .slots
            .iter()
            .find(|it| it.name == slot.name && it.is_active && it.is_logical == slot.is_logical);
        if slot.is_logical {
            // A new slot with the same name lacks the changes that this one still has.
            successor.is_some_and(|it| it.is_synced)
        } else {
            // Another consumer, such as a backup tool, may use slots with one name on several
            // servers.
            snapshot.reachable().any(|(id, it)| {
                it.profile.role.own_slot == slot.name && (id == writer || successor.is_some())
            })
        }
    };

    let standbys = snapshot
        .reachable()
        .filter(|(_, it)| !it.is_primary() && it.promotion() == state.promotion());
    let slots = standbys
        .flat_map(|(id, state)| state.profile.role.slots.iter().map(move |slot| (id, slot)));
    let unused = slots.filter(|(_, slot)| !slot.is_active && !slot.is_synced && has_moved(slot));
    unused.map(|(id, slot)| (id, slot.name.as_str())).collect()
}

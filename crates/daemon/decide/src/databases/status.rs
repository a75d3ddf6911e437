//! Shows the servers of every database, with the guards that the shared store knows.

use pointsman_database::{DatabaseStatus, Databases, GuardState};
use pointsman_sites::Sites;

use crate::storage::Storage;

/// The servers of every database that spans regions.
pub fn database_statuses(databases: &Databases, storage: &Storage) -> Vec<DatabaseStatus> {
    let mut statuses = Vec::new();
    for (cluster, database) in databases.iter() {
        let guards_in = |region: &str, servers| {
            if databases.unguarded(cluster, region).is_some() {
                return Some(GuardState::Mismatched);
            }
            guard_state(storage.sites()?, cluster, region, servers)
        };
        statuses.extend(database.status(guards_in));
    }

    statuses
}

fn guard_state(sites: &Sites, cluster: &str, region: &str, servers: usize) -> Option<GuardState> {
    let guards = sites.guards_in(cluster, region);

    let state = if guards.registered == 0 && !guards.has_stood_down {
        return None;
    } else if sites.cut_off().is_some() {
        GuardState::Unknown
    } else if guards.has_stood_down {
        GuardState::StoodDown
    } else if guards.registered < servers {
        GuardState::Incomplete
    } else if guards.is_barred {
        GuardState::Barred
    } else if guards.with_lease < guards.registered {
        GuardState::NoLease
    } else {
        GuardState::Active
    };
    Some(state)
}

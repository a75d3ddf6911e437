//! Applies and stores revocations, from orders at this site and from other sites.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Now};
use pointsman_config::{Api, Config};
use pointsman_order::{Accepted, AcceptedKind, AccessRecord, Revocations};
use pointsman_sites::Ticket;
use pointsman_store_protocol::StateKey;
use serde::Deserialize as _;
use serde_json::Value;

use crate::storage::Pending;
use crate::{Event, Remark, SitesEvent, Storage};

/// How long the reply to a revocation waits for the connected sites to apply it.
const OTHER_SITES_WAIT: Duration = Duration::from_secs(1);

/// How the revocations of another site compare with those of this site.
enum SiteRevocations {
    Same,
    Different,
    /// The site's release does not know revocations.
    Unsupported,
    /// This site has no report of the other site.
    Disconnected,
    /// The sites share no store.
    NotShared,
}

pub(super) fn stored_revocations(state: &BTreeMap<String, Value>) -> Revocations {
    let records = state
        .iter()
        .filter_map(|(key, value)| match StateKey::parse(key) {
            StateKey::Access(id) => Some((id, AccessRecord::deserialize(value).ok()?)),
            _ => None,
        });
    Revocations::of(records)
}

impl Storage {
    /// The revocations that this site knows.
    pub fn revocations(&self) -> &Arc<Revocations> {
        &self.revocations
    }

    /// Applies a revocation or a reinstatement that was ordered at this site. `id` is the random ID
    /// of its record.
    #[must_use]
    pub(crate) fn change_access(
        &mut self,
        api: &Api,
        id: u64,
        record: AccessRecord,
        ticket: Ticket,
        now: Now,
    ) -> (Pending, Event) {
        let mut message = record.to_string();
        let event = self.apply_access(&format!("{id:016x}"), record.clone(), now);
        if record.revokes() {
            for caveat in self.revocations.caveats(api, &record.target) {
                message += &format!("\nwarning: {caveat}");
            }
        }

        let pending = Pending::OtherSites {
            accepted: Accepted::stored(message),
            ticket,
            deadline: now.mono + OTHER_SITES_WAIT,
        };
        (pending, event)
    }

    fn apply_access(&mut self, id: &str, record: AccessRecord, now: Now) -> Event {
        let what = if record.revokes() {
            SitesEvent::Revoked
        } else {
            SitesEvent::Reinstated
        };
        let description = format!("{record} by {}: {}", record.owner, record.reason);

        self.outbox.put(StateKey::Access(id), &record);
        self.remark(
            now.wall,
            Remark::Access {
                record: record.clone(),
            },
        );

        Arc::make_mut(&mut self.revocations).insert(id, record);
        if let Some(sites) = &mut self.sites {
            sites.note_access_changed();
        }

        Event::Sites { what, description }
    }

    /// Applies the records of the shared store and of the other sites, and offers the other sites
    /// the records that they lack.
    #[must_use]
    pub(crate) fn merge_revocations(&mut self, now: Now) -> Vec<Event> {
        let Some(sites) = &self.sites else {
            return Vec::new();
        };

        // The records are sorted only for readers of the log. The result does not depend on their
        // order.
        let mut found = Vec::from_iter(sites.unknown_access_records(&self.revocations));
        found.sort_by_key(|(_, record)| record.at);
        let events = found
            .into_iter()
            .map(|(id, record)| self.apply_access(&id, record, now))
            .collect();

        if let Some(sites) = &mut self.sites {
            sites.offer_revocations(&self.revocations);
        }

        events
    }

    /// Extends the reply to a revocation by the sites at which it is in force, and those at which
    /// it is not. Returns `None` until the connected sites have applied it, or the deadline has
    /// passed.
    pub(crate) fn confirm_access(
        &self,
        config: &Config,
        accepted: &Accepted,
        deadline: Mono,
        now: Mono,
    ) -> Option<Accepted> {
        let mut applied = vec![config.site.name.as_str()];
        let mut missing = String::new();
        for site in &config.sites {
            if *site == config.site.name {
                continue;
            }

            let why = match self.revocations_at(site) {
                SiteRevocations::Same => {
                    applied.push(site);
                    continue;
                }
                SiteRevocations::Different if now < deadline => return None,
                SiteRevocations::Different | SiteRevocations::Disconnected => {
                    "it gets the order once both sites reach etcd; until then, give the order \
                     there too"
                }
                SiteRevocations::Unsupported => {
                    "its release is too old: upgrade it, or change its configuration"
                }
                SiteRevocations::NotShared => "the sites share no store: give the order there too",
            };
            missing.push_str(&format!("\nnot applied at {site}: {why}"));
        }

        let is_only_here = applied.len() == 1 && !missing.is_empty();
        let kind = if is_only_here {
            AcceptedKind::Local
        } else {
            AcceptedKind::Stored
        };
        let message = format!("{accepted}\nin force at {}{missing}", applied.join(", "));
        Some(Accepted {
            kind,
            ..Accepted::stored(message)
        })
    }

    fn revocations_at(&self, site: &str) -> SiteRevocations {
        let Some(sites) = &self.sites else {
            return SiteRevocations::NotShared;
        };
        let Some(report) = sites.report_of(site) else {
            return SiteRevocations::Disconnected;
        };

        match report.access_digest {
            Some(digest) if digest == self.revocations.digest() => SiteRevocations::Same,
            Some(_) => SiteRevocations::Different,
            None => SiteRevocations::Unsupported,
        }
    }
}

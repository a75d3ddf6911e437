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

/// How long the reply waits for connected sites.
const OTHERS_WAIT: Duration = Duration::from_secs(1);

pub(super) fn stored_revocations(state: &BTreeMap<String, Value>) -> Revocations {
    Revocations::of(
        state
            .iter()
            .filter_map(|(key, value)| match StateKey::parse(key) {
                StateKey::Access(id) => Some((id, AccessRecord::deserialize(value).ok()?)),
                _ => None,
            }),
    )
}

impl Storage {
    /// The revocations that this site knows.
    pub fn revocations(&self) -> &Arc<Revocations> {
        &self.revocations
    }

    /// Applies the record of an order that was given at this site.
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
            let caveats = self.revocations.caveats(api, &record.target);
            message.extend(caveats.iter().map(|it| format!("\nwarning: {it}")));
        }

        (
            Pending::Sites(Accepted::stored(message), ticket, now.mono + OTHERS_WAIT),
            event,
        )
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

    /// Applies the records of the store and of the other sites, and offers them those that they
    /// lack.
    #[must_use]
    pub(crate) fn merge_revocations(&mut self, now: Now) -> Vec<Event> {
        let Some(sites) = &self.sites else {
            return Vec::new();
        };

        let mut found = Vec::from_iter(sites.records_beyond(&self.revocations));

        // The order matters only to readers of the log.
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

    /// The reply with the sites that have not applied the order; `None` while it waits for
    /// connected ones.
    pub(crate) fn confirm_access(
        &self,
        config: &Config,
        accepted: &Accepted,
        until: Mono,
        now: Mono,
    ) -> Option<Accepted> {
        let mut applied = vec![config.site.name.as_str()];
        let mut missing = String::new();
        for site in config
            .sites
            .iter()
            .filter(|site| **site != config.site.name)
        {
            let why = match self
                .sites
                .as_ref()
                .map(|sites| sites.report_of(site).map(|report| report.access_digest))
            {
                Some(Some(Some(digest))) if digest == self.revocations.digest() => {
                    applied.push(site);
                    continue;
                }
                Some(Some(Some(_))) if now < until => return None,
                Some(Some(None)) => {
                    "its release is too old: upgrade it, or change its configuration"
                }
                Some(_) => {
                    "it gets the order once both sites reach etcd; until then, give the order \
                     there too"
                }
                None => "the sites share no store: give the order there too",
            };
            missing.push_str(&format!("\nnot applied at {site}: {why}"));
        }

        let kind = if applied.len() == 1 && !missing.is_empty() {
            AcceptedKind::Local
        } else {
            AcceptedKind::Stored
        };
        Some(Accepted {
            kind,
            ..Accepted::stored(format!(
                "{accepted}\nin force at {}{missing}",
                applied.join(", ")
            ))
        })
    }
}

//! Stored dials, found by service or by DNS name.
//!
//! Clients know a service only by its DNS names. So a dial is stored with those names and follows
//! them when the service is renamed or split, also while sites have different configurations.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{ServiceId, Timestamp, listed};
use pointsman_config::{Config, SwitchedBy};
use pointsman_policy::Dial;
use pointsman_workflow::Departures;
use serde::{Deserialize, Serialize};

/// What is stored about a service's dial.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StoredDial {
    /// `None` if the service was never dialled.
    pub dial: Option<Dial>,
    /// Regions that the service was dialled away from, and when.
    #[serde(flatten)]
    pub left: Departures,
    /// When the dial was last set or released.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Timestamp>,
    /// The service's DNS names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
}

/// Stored dials by the name of the service that they were stored for.
#[derive(Debug, Default)]
pub struct DialBook {
    dials: BTreeMap<String, StoredDial>,
    /// For each DNS name, the services whose entry has it.
    by_name: BTreeMap<String, BTreeSet<String>>,
}

impl DialBook {
    /// Replaces or removes the entry of a service.
    pub fn set(&mut self, service: &str, stored: Option<StoredDial>) {
        self.remove(service);
        let Some(stored) = stored else { return };

        for name in &stored.names {
            let services = self.by_name.entry(name.clone()).or_default();
            services.insert(service.to_owned());
        }
        self.dials.insert(service.to_owned(), stored);
    }

    fn remove(&mut self, service: &str) {
        let Some(removed) = self.dials.remove(service) else {
            return;
        };

        for name in &removed.names {
            if let Some(services) = self.by_name.get_mut(name)
                && services.remove(service)
                && services.is_empty()
            {
                self.by_name.remove(name);
            }
        }
    }

    /// The services whose entry has one of these DNS names. A service may be repeated.
    fn services_with_names(&self, names: &[String]) -> impl Iterator<Item = &str> {
        names
            .iter()
            .filter_map(|name| self.by_name.get(name))
            .flatten()
            .map(String::as_str)
    }

    /// The entry that was stored under this service name.
    pub fn get(&self, service: &str) -> Option<&StoredDial> {
        self.dials.get(service)
    }

    /// Whether a service's entry can be removed: it moves no clients, and hides no older entry for
    /// its names that would.
    pub fn has_ended(&self, service: &str, now: Timestamp) -> bool {
        let Some(stored) = self.get(service) else {
            return true;
        };

        let has_no_effect = |dial: &Dial| {
            let has_expired = dial.expires.as_ref().is_some_and(|expiry| expiry.at <= now);
            dial.shares.is_empty() || has_expired
        };
        self.services_with_names(&stored.names)
            .chain([service])
            .filter_map(|related| self.get(related)?.dial.as_ref())
            .all(has_no_effect)
    }

    /// The entry that applies to a service: its own, or a newer one that was stored for its DNS
    /// names under another service name.
    pub fn applying_to(&self, config: &Config, service: ServiceId) -> Option<&StoredDial> {
        let name = &**config.services.name(service);
        let own_entry = self.get(name);
        if self.by_name.is_empty() {
            return own_entry;
        }

        let names = names_of(config, service);
        let inherited = self
            .services_with_names(&names)
            .filter(|other| *other != name)
            .filter_map(|other| {
                let stored = self.get(other)?;
                let is_separate =
                    own_entry.is_some_and(|entry| are_separate(config, entry, other, stored));
                (overlap(&stored.names, &names) && !is_separate).then_some(stored)
            });

        // Of equal tokens the last one wins, which is the service's own.
        inherited
            .chain(own_entry)
            .max_by_key(|stored| stored.dial.as_ref().map(|dial| dial.token))
    }
}

/// Whether a service's entry and the entry of the service `other_name` belong to two services that
/// exist side by side, here or at another site. Such services have a dial each, and inherit
/// nothing.
fn are_separate(
    config: &Config,
    own_entry: &StoredDial,
    other_name: &str,
    other: &StoredDial,
) -> bool {
    if own_entry.dial.is_none() {
        return false;
    }

    let exists_here = config.services.id(other_name).is_some();
    let has_disjoint_names =
        !own_entry.names.is_empty() && !overlap(&own_entry.names, &other.names);
    exists_here || has_disjoint_names
}

fn overlap(names: &[String], other_names: &[String]) -> bool {
    names.iter().any(|name| other_names.contains(name))
}

/// The DNS names of a service.
pub fn names_of(config: &Config, service: ServiceId) -> Vec<String> {
    config.services[service]
        .names
        .iter()
        .map(|(name, _)| name.to_string())
        .collect()
}

/// The regions that a dial sends clients to and that the service's policy lacks.
pub fn missing_regions(config: &Config, service: ServiceId, dial: &Dial) -> Vec<String> {
    let policy_regions = &config.services[service].regions;
    let is_in_policy = |name: &str| {
        config
            .regions
            .id(name)
            .is_some_and(|region| policy_regions.contains(&region))
    };

    dial.shares
        .iter()
        .filter(|(name, share)| **share > 0 && !is_in_policy(name))
        .map(|(name, _)| name.clone())
        .collect()
}

/// Whether the service's policy has none of the regions that a dial sends clients to.
pub fn is_unusable(config: &Config, service: ServiceId, dial: &Dial) -> bool {
    let dialled_count = dial.shares.values().filter(|share| **share > 0).count();
    dialled_count > 0 && missing_regions(config, service, dial).len() == dialled_count
}

/// Why a new configuration would move clients away from where a dial sends them; `None` if it moves
/// none.
pub fn displaced<'a>(
    old: &Config,
    new: &Config,
    dial_of: impl Fn(ServiceId) -> Option<&'a Dial>,
) -> Option<String> {
    // This runs in the control loop, so the costly index of all names is built only if needed.
    if old.services.ids().all(|id| dial_of(id).is_none()) {
        return None;
    }

    let old_service_by_name: BTreeMap<_, _> = old
        .services
        .iter()
        .flat_map(|(id, service)| service.names.iter().map(move |(name, _)| (name, id)))
        .collect();

    new.services.iter().find_map(|(id, service)| {
        // A service inherits its clients from the old services that had its name or its DNS names.
        let predecessors = service
            .names
            .iter()
            .filter_map(|(name, _)| old_service_by_name.get(name).copied())
            .chain(old.services.id(new.services.name(id)))
            .collect();
        inherited_dial_blocker(old, new, id, &predecessors, &dial_of)
    })
}

/// Why a service of the new configuration cannot continue the dials of its predecessors; `None` if
/// it can.
fn inherited_dial_blocker<'a>(
    old: &Config,
    new: &Config,
    id: ServiceId,
    predecessors: &BTreeSet<ServiceId>,
    dial_of: impl Fn(ServiceId) -> Option<&'a Dial>,
) -> Option<String> {
    let (source_id, dial) = predecessors
        .iter()
        .find_map(|source| Some((*source, dial_of(*source)?)))?;
    let source = old.services.name(source_id);
    let name = new.services.name(id);

    for &other_id in predecessors {
        let is_dialled_alike = dial_of(other_id).is_some_and(|other| other.shares == dial.shares);
        if !is_dialled_alike {
            let other = old.services.name(other_id);
            return Some(format!(
                "{name} would have DNS names of both {source} and {other}, which are dialled \
                 differently: give both the same dial first"
            ));
        }
    }

    if new.services[id].switched_by == SwitchedBy::Workflow && is_unusable(new, id, dial) {
        let dialled: Vec<&str> = dial.shares.keys().map(String::as_str).collect();
        return Some(format!(
            "{source} is dialled to {}, which its new policy does not name: dial it elsewhere \
             first, or keep the region",
            listed(&dialled)
        ));
    }

    None
}

#[cfg(test)]
mod tests {
    use pointsman_base::{SourceText, Token};
    use pointsman_config::{self as config, Environment};

    use super::*;

    /// A configuration with services that are written as `name:label,label`.
    fn config(services: &str) -> Config {
        let services: String = services
            .split(' ')
            .map(|service| {
                let (name, labels) = service.split_once(':').unwrap();
                let names = labels.replace(',', ".example.com, ");
                format!(
                    "  {name}: {{names: [{names}.example.com], policy: {{failover: [eu, us]}}, \
                     switched_by: workflow, answers: {{eu: {{a: [192.0.2.1]}}, us: {{a: \
                     [192.0.2.2]}}}}}}\n"
                )
            })
            .collect();
        let text = format!(
            "version: 1\nmode: act\nsite: {{name: fra1}}\nlisten: {{dns: [\"127.0.0.1:0\"]}}\n\
             zones: [{{name: example.com, file: zone}}]\nregions:\n\
             \x20 eu: {{layers: {{reach: [{{tcp: {{address: \"127.0.0.1:9\"}}}}]}}}}\n\
             \x20 us: {{layers: {{reach: [{{tcp: {{address: \"127.0.0.1:10\"}}}}]}}}}\nservices:\n\
             {services}"
        );
        let around = Environment {
            directory: "/etc".into(),
            state: None,
            runtime: None,
            processors: 1,
            site: None,
        };
        config::parse(&SourceText::new("pointsman.yaml", text), &around).map_or_else(
            |diagnostics| panic!("{}", diagnostics.render(false)),
            |(config, _)| config,
        )
    }

    fn dial(region: &str, index: u64) -> Dial {
        Dial {
            shares: [(region.to_owned(), 100)].into(),
            token: Token { epoch: 1, index },
            ..Dial::default()
        }
    }

    /// The entry that applies to the first service of `here`, by its position in `stored`. Later
    /// entries are newer.
    fn applying(stored: &str, here: &str) -> Option<u64> {
        let mut book = DialBook::default();
        for (index, entry) in (0..).zip(stored.split(' ')) {
            let there = config(entry);
            let id = there.services.ids().next().unwrap();
            let stored = StoredDial {
                dial: Some(dial("us", index)),
                names: names_of(&there, id),
                ..Default::default()
            };
            book.set(there.services.name(id), Some(stored));
        }

        let config = config(here);
        let id = config.services.id(here.split(':').next().unwrap()).unwrap();
        Some(book.applying_to(&config, id)?.dial.as_ref()?.token.index)
    }

    #[test]
    fn a_dial_follows_its_dns_names() {
        assert_eq!(applying("shop:a", "store:a"), Some(0), "renamed");
        assert_eq!(applying("shop:a", "store:b"), None, "unrelated");
        assert_eq!(
            applying("shop:a store:a", "shop:a"),
            Some(1),
            "renamed, dialled and renamed back"
        );
        assert_eq!(applying("store:a shop:a", "shop:a"), Some(1));
        assert_eq!(applying("shop:a,b", "store:b shop:a"), Some(0), "split");
        assert_eq!(
            applying("store:b shop:a,b", "store:b shop:a"),
            Some(0),
            "split, and dialled since"
        );
        assert_eq!(
            applying("shop:a store:b", "shop:a,b"),
            Some(0),
            "split at another site"
        );
    }

    #[test]
    fn services_with_different_dials_are_not_merged() {
        let old = config("shop:a store:b");
        let shop = old.services.id("shop").unwrap();
        let us = dial("us", 1);
        let ap = dial("ap", 1);
        let only_shop = |id| (id == shop).then_some(&us);
        assert!(displaced(&old, &config("store:a,b"), only_shop).is_some());
        assert_eq!(displaced(&old, &config("store:a,b"), |_| Some(&us)), None);
        assert_eq!(
            displaced(&old, &config("market:a store:b"), only_shop),
            None
        );
        assert!(
            displaced(&old, &config("market:a"), |_| Some(&ap)).is_some(),
            "its policy lacks the region"
        );
    }
}

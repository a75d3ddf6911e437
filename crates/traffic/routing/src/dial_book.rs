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
        for name in self
            .dials
            .remove(service)
            .into_iter()
            .flat_map(|before| before.names)
        {
            if let Some(services) = self.by_name.get_mut(&name)
                && services.remove(service)
                && services.is_empty()
            {
                self.by_name.remove(&name);
            }
        }

        let Some(stored) = stored else { return };
        for name in &stored.names {
            self.by_name
                .entry(name.clone())
                .or_default()
                .insert(service.to_owned());
        }

        self.dials.insert(service.to_owned(), stored);
    }

    /// The entry that was stored under this service name.
    pub fn get(&self, service: &str) -> Option<&StoredDial> {
        self.dials.get(service)
    }

    /// Whether a service's entry can be removed: it moves no clients, and hides no older entry for
    /// its names that would.
    pub fn has_ended(&self, service: &str, now: Timestamp) -> bool {
        let names = self
            .get(service)
            .into_iter()
            .flat_map(|stored| &stored.names);
        let related = names
            .filter_map(|name| self.by_name.get(name))
            .flatten()
            .map(String::as_str)
            .chain([service]);
        let mut dials = related.filter_map(|service| self.get(service)?.dial.as_ref());
        dials.all(|dial| {
            dial.shares.is_empty() || dial.expires.as_ref().is_some_and(|expiry| expiry.at <= now)
        })
    }

    /// The entry that applies to a service: its own, or a newer one that was stored for its DNS
    /// names under another service name.
    pub fn applying_to(&self, config: &Config, service: ServiceId) -> Option<&StoredDial> {
        let name = &**config.services.name(service);
        let own = self.get(name);
        if self.by_name.is_empty() {
            return own;
        }

        let names = names_of(config, service);
        let overlaps =
            |one: &[String], other: &[String]| one.iter().any(|name| other.contains(name));
        let others = names
            .iter()
            .filter_map(|name| self.by_name.get(name))
            .flatten();
        let inherited = others.filter(|other| *other != name).filter_map(|other| {
            let stored = self
                .get(other)
                .filter(|stored| overlaps(&stored.names, &names))?;

            // Two services that exist side by side, here or at another site, have a dial each.
            let is_separate = own.filter(|own| own.dial.is_some()).is_some_and(|own| {
                config.services.id(other).is_some()
                    || !(own.names.is_empty() || overlaps(&own.names, &stored.names))
            });
            (!is_separate).then_some(stored)
        });

        // Of equal tokens the last one wins, which is the service's own.
        inherited
            .chain(own)
            .max_by_key(|stored| stored.dial.as_ref().map(|dial| dial.token))
    }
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
    let policy = &config.services[service].regions;
    let is_missing = |name: &str| {
        !config
            .regions
            .id(name)
            .is_some_and(|region| policy.contains(&region))
    };
    let missing = dial
        .shares
        .iter()
        .filter(|(name, share)| **share > 0 && is_missing(name));
    missing.map(|(name, _)| name.clone()).collect()
}

/// Whether the service's policy has none of the regions that a dial sends clients to.
pub fn is_unusable(config: &Config, service: ServiceId, dial: &Dial) -> bool {
    let used = dial.shares.values().filter(|share| **share > 0).count();
    used > 0 && missing_regions(config, service, dial).len() == used
}

/// Why a new configuration would move clients away from where a dial sends them; `None` if it moves
/// none.
pub fn displaced<'a>(
    old: &Config,
    new: &Config,
    dial_of: impl Fn(ServiceId) -> Option<&'a Dial>,
) -> Option<String> {
    // This runs in the control loop, and the index of all names is costly.
    old.services.ids().find_map(&dial_of)?;
    let owners = old
        .services
        .iter()
        .flat_map(|(id, service)| service.names.iter().map(move |(name, _)| (name, id)));
    let owners: BTreeMap<_, _> = owners.collect();
    new.services.iter().find_map(|(id, service)| {
        let name = new.services.name(id);
        let sources = service
            .names
            .iter()
            .filter_map(|(name, _)| owners.get(name).copied());
        let sources: BTreeSet<ServiceId> = sources.chain(old.services.id(name)).collect();
        let (source, dial) = sources
            .iter()
            .find_map(|source| Some((*source, dial_of(*source)?)))?;
        let differs =
            |other: &&ServiceId| dial_of(**other).is_none_or(|other| other.shares != dial.shares);
        let source = old.services.name(source);
        if let Some(other) = sources.iter().find(differs) {
            let other = old.services.name(*other);
            return Some(format!(
                "{name} would have DNS names of both {source} and {other}, which are dialled \
                 differently: give both the same dial first"
            ));
        }

        let dialled: Vec<&str> = dial.shares.keys().map(String::as_str).collect();
        (service.switched_by == SwitchedBy::Workflow && is_unusable(new, id, dial)).then(|| {
            format!(
                "{source} is dialled to {}, which its new policy does not name: dial it elsewhere \
                 first, or keep the region",
                listed(&dialled)
            )
        })
    })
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

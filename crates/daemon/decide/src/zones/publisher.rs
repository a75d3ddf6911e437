//! Compiles the table that is served from what each service answers.
//!
//! A table is immutable. Each conclusion in which an answer, a signature or the image of the zones
//! has changed compiles one new table, which shares with the one before it all that is the same.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pointsman_base::{Generation, IdSet, Index, Now, ServiceId};
use pointsman_config::SwitchedBy;
use pointsman_policy::{Choice, Eligibility, Pick};
use pointsman_routing::{MovedServices, Setup, Traffic};
use pointsman_sign::ZoneKeys;
use pointsman_store_protocol::CEILING;
use pointsman_table::{Answers, Compiler, Image, PoolSigner, Signed, SignedPart, Table, Unions};
use pointsman_wire::Name;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::aliases::{Aliases, Given};
use super::updates::{Compiled, conflicts};
use crate::Event;
use crate::storage::Storage;
use crate::zones::serials::ZoneKeeper;

/// Table generations are reserved in the store this many at a time: one write for many tables.
const GENERATIONS_RESERVED: u64 = 1000;

/// The highest table generation that a process has reserved in the store. A later process assumes
/// that each process between them has reserved as many again, because that one may have been killed
/// before the store had it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct Ceiling {
    epoch: u64,
    number: u64,
}

impl Ceiling {
    /// A generation that no earlier process has published, and that is below all that this process
    /// will publish. A process without a store leaves no ceiling, so a later process may repeat its
    /// generations.
    fn seen_by(self, epoch: u64) -> u64 {
        self.number + GENERATIONS_RESERVED * epoch.saturating_sub(self.epoch + 1)
    }
}

/// Everything that a table follows from.
#[derive(Clone, Copy)]
pub(crate) struct Decided<'a> {
    pub(crate) setup: &'a Setup,
    pub(crate) traffic: &'a Traffic,
    pub(crate) aliases: &'a Aliases,
    /// The services that have changed since the last table.
    pub(crate) moved: &'a MovedServices,
    /// The site has no shared state.
    pub(crate) lacks_orders: bool,
    /// A service answers SERVFAIL, because the site has missed a promotion.
    pub(crate) is_outdated: bool,
}

impl<'a> Decided<'a> {
    fn given(&self, id: ServiceId) -> Given<'a> {
        self.aliases.given(self.setup, self.traffic, id)
    }
}

/// Compiles tables, and keeps what the next one shares with the last.
#[derive(Debug)]
pub struct Publisher {
    epoch: u64,
    /// The generation of the newest table.
    pub(crate) generation: Generation,
    /// The highest generation that is reserved in the store.
    ceiling: u64,
    /// The newest table; `None` before the first conclusion.
    pub(crate) table: Option<Arc<Table>>,
    /// The zones with their updates.
    pub(crate) image: Arc<Image>,
    /// The image that the newest table was made from, and the zones that it withholds.
    served: (Arc<Image>, BTreeSet<u16>),
    /// The compiled answers of each service. Empty: everything must be recompiled.
    answers: Vec<Answers>,
    compiler: Compiler,
    /// The versions of the zones as secondary servers see them.
    pub(crate) zones: ZoneKeeper,
    /// The signatures of the zones, made ahead for `image`.
    signed: Option<Arc<Signed>>,
    /// The signatures have changed and are not in the table yet.
    signatures_changed: bool,
    /// By service: signatures over records of several regions that serve together.
    united: Vec<Option<Arc<SignedPart>>>,
    unions: Unions,
    pools: PoolSigner,
}

impl Publisher {
    /// Resumes from the state that an earlier process stored.
    pub(crate) fn new(
        state: &BTreeMap<String, Value>,
        epoch: u64,
        setup: &Setup,
        image: Arc<Image>,
        storeless: bool,
    ) -> Self {
        let stored = state
            .get(CEILING)
            .and_then(|value| Ceiling::deserialize(value).ok());
        let ceiling = stored.unwrap_or_default().seen_by(epoch);
        let mut zones = ZoneKeeper::new(state, epoch);
        zones.take_over(setup, &image, &image, storeless);

        Self {
            served: (Arc::clone(&image), BTreeSet::new()),
            image,
            epoch,
            generation: Generation(ceiling),
            ceiling,
            table: None,
            answers: Vec::new(),
            compiler: Compiler::default(),
            zones,
            signed: None,
            signatures_changed: false,
            united: Vec::new(),
            unions: Unions::default(),
            pools: PoolSigner::default(),
        }
    }

    /// Applies a new configuration. Every answer is recompiled, because addresses may have changed
    /// under the same choice, and the signatures were made for another image.
    #[must_use]
    pub(crate) fn reconfigured(
        &mut self,
        setup: &Setup,
        image: Arc<Image>,
        storeless: bool,
    ) -> Vec<Event> {
        self.zones.take_over(setup, &image, &self.image, storeless);

        self.image = image;
        self.signed = None;
        self.answers.clear();
        self.conflicts()
    }

    /// One event for each zone with updates that cannot be served.
    pub(crate) fn conflicts(&self) -> Vec<Event> {
        zone_numbers(&self.image)
            .filter_map(|zone| conflict_event(&self.image, zone))
            .collect()
    }

    /// Applies the same zone files with newer updates.
    #[must_use]
    pub(crate) fn amended(
        &mut self,
        setup: &Setup,
        Compiled { image, signed }: Compiled,
        storeless: bool,
    ) -> Vec<Event> {
        let mut events = Vec::new();
        let changed = image
            .updates()
            .changed_names(self.image.updates(), usize::MAX)
            .into_iter();
        for zone in changed.filter_map(|apex| image.zone(apex)) {
            self.zones
                .amended(setup, zone, &image, &self.image, storeless);
            let is_news = image.conflicts_digest(zone) != self.image.conflicts_digest(zone);
            events.extend(is_news.then(|| conflict_event(&image, zone)).flatten());
        }

        self.image = image;
        self.signed = signed;
        events
    }

    /// Forces every answer to be recompiled.
    pub(crate) fn forget_answers(&mut self) {
        self.answers.clear();
    }

    /// Applies signatures that were made for the image of the current setup; the next table has
    /// them.
    pub(crate) fn sign(&mut self, signed: Option<Arc<Signed>>) {
        self.signed = signed;
        self.signatures_changed = true;
    }

    /// The signatures that are in the table, or will be in the next one.
    pub fn signed(&self) -> Option<&Arc<Signed>> {
        self.signed.as_ref()
    }

    /// The keys of the signatures in the table.
    pub fn keys_in_force(&self) -> Vec<Arc<ZoneKeys>> {
        let signed = if self.signatures_changed {
            None
        } else {
            self.signed.as_ref()
        };
        signed
            .into_iter()
            .flat_map(|signed| signed.keys())
            .cloned()
            .collect()
    }

    /// The signed zones that still wait for their keys.
    pub(crate) fn keyless<'a>(&self, setup: &'a Setup) -> impl Iterator<Item = &'a Name> {
        let signed = if setup.awaits_keys.is_empty() {
            None
        } else {
            self.signed.as_ref()
        };
        let signed: BTreeSet<&Name> = signed
            .into_iter()
            .flat_map(|signed| signed.keys())
            .map(|keys| keys.zone())
            .collect();
        setup
            .awaits_keys
            .iter()
            .filter(move |zone| !signed.contains(zone))
    }

    /// The zones that this site cannot answer correctly. With SERVFAIL, resolvers ask another site.
    fn unknown_zones(
        &self,
        &Decided {
            setup,
            lacks_orders,
            ..
        }: &Decided<'_>,
    ) -> BTreeSet<u16> {
        let zones = if lacks_orders {
            setup.config.zones.as_slice()
        } else {
            &[]
        };
        let updated = zones
            .iter()
            .filter(|zone| !zone.updates.is_empty())
            .map(|zone| &zone.name);
        updated
            .chain(self.keyless(setup))
            .filter_map(|zone| self.image.zone(zone.as_wire()))
            .collect()
    }

    /// Compiles one table for everything that has changed; `None` if nothing has.
    #[must_use]
    pub(crate) fn compile(
        &mut self,
        decided: &Decided<'_>,
        now: Now,
        storage: &mut Storage,
    ) -> Option<(Arc<Table>, Vec<Event>)> {
        let Decided {
            setup,
            traffic,
            aliases,
            moved,
            lacks_orders,
            is_outdated,
        } = *decided;
        let services = setup.config.services.len();

        // The services after those of the configuration answer for ALIAS records.
        let image = Arc::clone(&self.image);
        let all = services + image.aliases().len();
        let viewers = |table: &Arc<Table>| {
            table.viewers().map(Arc::as_ptr) == setup.viewers.as_ref().map(Arc::as_ptr)
        };
        let recompile_all = self.answers.len() != all || !self.table.as_ref().is_some_and(viewers);
        let withheld = self.unknown_zones(decided);
        let is_served = Arc::ptr_eq(&self.served.0, &image) && self.served.1 == withheld;
        self.zones.withhold_shared(lacks_orders, is_outdated);
        let signatures_changed = std::mem::take(&mut self.signatures_changed);
        let changed = self.sign_pools(decided, recompile_all || signatures_changed);
        let is_same = changed.is_empty()
            && moved.notes.is_empty()
            && !recompile_all
            && !signatures_changed
            && is_served;
        if is_same && !self.zones.has_news() {
            return None;
        }

        let mut compiled = |id: ServiceId| {
            let Given {
                service,
                audience,
                choice,
            } = decided.given(id);
            let may_stay = |region| {
                service.switched_by == SwitchedBy::Health
                    && traffic.place_of(id, region).is_some_and(Eligibility::fit)
            };
            let choice = if self.signed.is_some() && !service.pools.is_empty() {
                self.pools.choice(id, service, &choice, may_stay)
            } else {
                &*choice
            };
            self.compiler.answers(service, audience, choice)
        };

        let next = self.generation.next();
        if recompile_all {
            self.answers = (0..all)
                .map(ServiceId::from_position)
                .map(compiled)
                .collect();
        } else {
            for id in changed.iter() {
                self.answers[id.position()] = compiled(id);
            }
        }

        self.unite(decided, &changed, recompile_all || signatures_changed);
        if next.0 > self.ceiling {
            self.ceiling = self.generation.0 + GENERATIONS_RESERVED;
            let ceiling = Ceiling {
                epoch: self.epoch,
                number: self.ceiling,
            };
            storage.put_local(CEILING.to_owned(), &ceiling);
        }

        self.generation = next;
        let mut table = Table::new(next, image.withholding(&withheld), self.answers.clone())
            .with_dns_runtime(Arc::clone(&setup.dns_runtime))
            .with_viewers(setup.viewers.clone())
            .with_notes(traffic.notes());
        let answers = &self.answers;

        // Secondary servers know nothing of health. If a name vanished there because all its
        // regions are unfit, it would stay away long after they are back. They also get a constant
        // TTL, so that probes do not create new versions of the zone.
        let given = |id: ServiceId| {
            let Given {
                service,
                audience,
                choice,
            } = decided.given(id);
            let last_resort = if id.position() < services {
                traffic.last_resort(id)
            } else {
                &[]
            };
            let answers = match last_resort {
                [] => answers.get(id.position())?.clone(),
                regions => {
                    let all = Choice {
                        addresses: choice.addresses.clone(),
                        ..Choice::of(Pick::All(regions.to_vec()), 0)
                    };
                    Answers::compile(service, audience, &all)
                }
            };

            Some((answers, aliases.secondary_ttl(id, service)))
        };

        let (zones, events) = self.zones.settle(&image, &given, now, storage);
        if let Some(signed) = &mut self.signed {
            signed.renumber(&image, |zone| zones.moved_serial(zone));
            table = table.with_signatures(Arc::clone(signed), self.united.clone());
        }

        self.served = (image, withheld);
        table = table.with_zones(zones);
        let table = Arc::new(table);
        self.table = Some(Arc::clone(&table));
        Some((table, events))
    }

    /// Signs some of the pools' new addresses, unless a flip waits. Returns all services whose
    /// answers must be compiled.
    fn sign_pools(&mut self, decided: &Decided<'_>, is_new: bool) -> IdSet<ServiceId> {
        let services = &decided.setup.config.services;
        let mut changed = decided.moved.answers.clone();
        if is_new {
            self.pools
                .restart(&mut self.unions, self.signed.as_deref(), services);
            services
                .iter()
                .filter(|(_, it)| !it.pools.is_empty())
                .for_each(|(id, _)| changed.insert(id));
        } else if decided.moved.picks.is_empty()
            && let Some(signed) = self.signed.as_ref()
        {
            let wanted = |id| {
                let Given {
                    service, choice, ..
                } = decided.given(id);
                (service, choice.addresses.clone())
            };
            self.pools
                .sign_slice(&mut self.unions, &self.image, signed, wanted)
                .into_iter()
                .for_each(|id| changed.insert(id));
        }

        changed
    }

    /// Whether new addresses of pools wait for their signatures.
    pub fn is_signing(&self) -> bool {
        self.signed.is_some() && self.pools.has_work()
    }

    /// Signs records for which no signature was made with the zone: those of regions that serve
    /// together, and those of services with alias targets.
    fn unite(&mut self, decided: &Decided<'_>, changed: &IdSet<ServiceId>, recompile_all: bool) {
        let Some(signed) = self.signed.as_ref() else {
            self.united = Vec::new();
            return;
        };

        let image = &self.image;
        let answers = &self.answers;
        let unions = &mut self.unions;
        let mut united = |id: ServiceId| {
            let Given {
                service, audience, ..
            } = decided.given(id);

            // Regions that are not served now are signed too, so that a flip needs no signing.
            if !service.aliases.is_empty() {
                for region in service.regions.iter() {
                    let alone =
                        Answers::compile(service, audience, &Choice::of(Pick::certain(*region), 0));
                    unions.compile(image, signed, service, &alone);
                }
            }

            unions.compile(image, signed, service, &answers[id.position()])
        };

        if recompile_all || self.united.len() != answers.len() {
            self.united = (0..answers.len())
                .map(ServiceId::from_position)
                .map(united)
                .collect();
        } else {
            for id in changed.iter() {
                self.united[id.position()] = united(id);
            }
        }
    }

    /// Warnings for the operator who reloads zones: files that have changed under a serial that is
    /// not newer.
    pub fn stale_zones(&self, new: &Setup) -> Vec<String> {
        self.zones.stale(new).collect()
    }

    pub(crate) fn table(&self) -> Option<&Arc<Table>> {
        self.table.as_ref()
    }

    pub(crate) fn generation(&self) -> Generation {
        self.generation
    }

    /// The zones that are served, with their updates.
    pub fn image(&self) -> &Arc<Image> {
        &self.image
    }
}

fn zone_numbers(image: &Image) -> impl Iterator<Item = u16> + use<> {
    0..image.apexes().len() as u16
}

fn conflict_event(image: &Image, zone: u16) -> Option<Event> {
    (image.names_in_conflict(zone) > 0).then(|| Event::UpdateConflicts {
        conflicts: conflicts(image, zone),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each process publishes as many tables as it has reserved, and may be killed before the store
    /// has the reservation.
    #[test]
    fn table_numbers_never_go_back() {
        let mut rng = fastrand::Rng::with_seed(3);
        for _ in 0..200 {
            let mut kept = Ceiling::default();
            let mut published = 0;
            for epoch in 1..20 {
                let base = kept.seen_by(epoch);
                assert!(base >= published, "epoch {epoch}: {base} after {published}");
                published = base + GENERATIONS_RESERVED;
                if rng.bool() {
                    kept = Ceiling {
                        epoch,
                        number: published,
                    };
                }
            }
        }
    }
}

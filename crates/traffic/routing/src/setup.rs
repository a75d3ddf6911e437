//! A configuration with all its files read: everything that the daemon is set up to do.

mod declared;
pub(crate) mod returns;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::stable_hash;
use pointsman_base::{
    CheckId, Diagnostics, Index as _, SecretRef, ServiceId, SourceSpan, SourceText, Timestamp,
    rounded_up_span, show_span,
};
use pointsman_config::{Config, SerialPolicy, Service, ZoneFile};
use pointsman_geo::GeoWorld;
use pointsman_kube_services::{AcceptedObjects, ObjectKey};
use pointsman_policy::Audience;
use pointsman_region::{Guarantee, Waits, guarantee};
use pointsman_sign::ZoneKeys;
use pointsman_table::{DnsRuntime, Image, Viewers, ZoneDifference};
use pointsman_transfer as transfer;
use pointsman_transfer::{TsigKeys, digest as sum};
use pointsman_update::Evaluate;
use pointsman_wire::Name;
use pointsman_workflow::Workflow;

use crate::Fleet;

/// A configuration with its zones and workflows. Immutable; a reload makes another.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The configuration.
    pub config: Arc<Config>,
    /// Its zones as their files have them, without dynamic updates.
    pub image: Arc<Image>,
    /// For each service, which clients its policy treats alike.
    pub audiences: Vec<Arc<Audience>>,
    /// How DNS clients are served: the DNS options, cookie secrets, and how long idle connections
    /// stay open.
    pub dns_runtime: Arc<DnsRuntime>,
    /// Its workflows, in the order of `config.workflows`.
    pub workflows: Vec<Workflow>,
    /// How they relate to each other.
    pub fleet: Arc<Fleet>,
    /// TSIG keys for messages about zones; empty before [`Setup::armed`].
    pub tsig: Arc<TsigKeys>,
    /// How each zone's records have changed since the setup before, in the order of the
    /// configuration; [`ZoneDifference::Whole`] for a zone that was not there.
    pub changes: Vec<ZoneDifference>,
    /// See [`Setup::digest`].
    digests: Vec<u64>,
    /// Geolocation data.
    pub world: Arc<GeoWorld>,
    /// Which clients see views of zones; `None`: none do.
    pub viewers: Option<Arc<Viewers>>,
    /// The keys of signed zones at the time when this setup was made; they are rolled while it is
    /// in use.
    pub keys: Vec<Arc<ZoneKeys>>,
    /// Zones whose files or keys have errors. They are served as before, or are vacant.
    pub refused: BTreeMap<Name, Diagnostics>,
    /// Signed zones that had no keys when this was loaded. They get SERVFAIL until the shared store
    /// provides keys.
    pub awaits_keys: std::collections::BTreeSet<Name>,
    /// The changes that the reload guard has reported without refusing them.
    pub unguarded: Unguarded,
    /// At a start: the [`changed_checks`](pointsman_health_tracker::changed_checks) since the
    /// configuration that was served last.
    pub changed_checks: BTreeSet<CheckId>,
    /// At a start: the addresses of each database's servers in the configuration that was served
    /// last, if that differs.
    pub former_servers: BTreeMap<String, Vec<String>>,
    /// The files that the setup was read from.
    pub sources: Arc<Sources>,
    /// The Kubernetes objects whose services `config` has.
    pub declared: Declared,
    /// Evaluates dynamic updates.
    pub evaluate_update: Evaluate,
    names: HashMap<Name, ServiceId>,
}

/// The objects in a setup.
#[derive(Clone, Debug, Default)]
pub struct Declared {
    /// What the services were compiled from. Its readiness may be older than the daemon's.
    pub ledger: Arc<AcceptedObjects>,
    /// The objects that passed their checks but cannot be compiled, and why.
    pub unbuilt: BTreeMap<ObjectKey, String>,
    /// The configuration without their services; `None` if there are none.
    pub(super) files: Option<Arc<Config>>,
}

/// When the reload guard has last let a hazard pass with a warning.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Unguarded {
    /// Zone files that have lost names.
    pub zones: BTreeMap<Name, Timestamp>,
    /// Any other hazard.
    pub config: Option<Timestamp>,
}

/// The texts of a configuration: its file, the included files, the workflows and the lists of
/// networks.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Sources {
    /// The configuration file.
    pub path: PathBuf,
    /// By path, which is relative for the files in the configuration's directory, and empty for the
    /// file itself.
    pub texts: BTreeMap<PathBuf, Arc<SourceText>>,
}

impl Sources {
    /// The whole configuration file.
    pub fn main_file(&self) -> SourceSpan {
        let text = self.texts.values().next().cloned();
        SourceSpan::whole(
            &text.unwrap_or_else(|| SourceText::new(self.path.display().to_string(), "")),
        )
    }
}

/// What is served in place of a refused zone, as text that precedes its errors.
pub fn in_place_of_refused(vacant: bool) -> &'static str {
    if vacant {
        "cannot be loaded, and queries for it get SERVFAIL"
    } else {
        "is served as it was before, because its file was refused"
    }
}

impl Setup {
    /// A digest of the configuration and its workflows. Zone files and geo data are not part of it.
    pub fn fingerprint(&self) -> String {
        let hashes: String = self
            .workflows
            .iter()
            .map(|workflow| workflow.hash.as_str())
            .collect();
        format!(
            "{:016x}",
            stable_hash(format!("{:016x}{hashes}", self.config.digest).as_bytes())
        )
    }

    /// Whether a service answers as one of an earlier setup does, under any conditions.
    pub fn is_service_unchanged(&self, id: ServiceId, old: &Self, before: ServiceId) -> bool {
        let service = &self.config.services[id];
        service.is_unchanged_from(&old.config.services[before])
            && (Arc::ptr_eq(&self.world, &old.world) || !service.policy.asks_where())
    }

    /// Whether another setup has a service of this name that [answers
    /// alike](Self::is_service_unchanged).
    pub fn has_service_like(&self, id: ServiceId, other: &Self) -> bool {
        let theirs = other.config.services.id(self.config.services.name(id));
        theirs.is_some_and(|theirs| self.is_service_unchanged(id, other, theirs))
    }

    /// Where the webhook token of a workflow is kept; `None` if webhooks may not start it.
    pub fn token_to_start(&self, workflow: &str) -> Option<SecretRef> {
        let mut uses = self.workflows.iter().zip(&self.config.workflows);
        uses.find(|(known, _)| known.name == workflow)?
            .1
            .token
            .clone()
    }

    /// Checks the values that another program gives to the parameters of a workflow.
    ///
    /// # Errors
    /// Why one of them is refused.
    pub fn admit(
        &self,
        workflow: &str,
        given: &std::collections::BTreeMap<String, String>,
    ) -> Result<(), String> {
        let mut uses = self.workflows.iter().zip(&self.config.workflows);
        let (workflow, use_) = uses
            .find(|(known, _)| known.name == workflow)
            .ok_or("there is no such workflow")?;
        workflow.admit(given, use_, &self.config)
    }

    /// Puts the parts together, with one workflow for each that the configuration names, and
    /// without geolocation data.
    pub fn new(
        mut config: Arc<Config>,
        image: Arc<Image>,
        workflows: Vec<Workflow>,
        keys: Vec<Arc<ZoneKeys>>,
        evaluate_update: Evaluate,
    ) -> Arc<Self> {
        debug_assert_eq!(config.workflows.len(), workflows.len());
        let audiences = config.services.values().map(Audience::unlocated).collect();
        let names = service_names(&config);
        let fleet = Arc::new(Fleet::new(&mut config, &workflows));
        Arc::new(Self {
            config,
            image,
            fleet,
            dns_runtime: Arc::default(),
            workflows,
            keys,
            refused: BTreeMap::new(),
            awaits_keys: Default::default(),
            unguarded: Unguarded::default(),
            changed_checks: BTreeSet::new(),
            former_servers: BTreeMap::new(),
            sources: Arc::default(),
            declared: Declared::default(),
            world: Arc::default(),
            viewers: None,
            audiences,
            evaluate_update,
            names,
            tsig: Arc::default(),
            changes: Vec::new(),
            digests: Vec::new(),
        })
    }

    /// A copy of the setup with TSIG keys, and with each zone's changes since `before`. This reads
    /// every record, so it may take long.
    #[must_use]
    pub fn armed(&self, tsig: Arc<TsigKeys>, before: Option<&Setup>) -> Arc<Self> {
        let compared = |zone: &ZoneFile| {
            let Some(number) = self.image.zone(zone.name.as_wire()) else {
                return (ZoneDifference::Whole, 0);
            };

            let old =
                before.and_then(|before| Some((before, before.image.zone(zone.name.as_wire())?)));
            let change = old.map_or(ZoneDifference::Whole, |(before, old)| {
                self.image.changed_since(number, &before.image, old)
            });
            if zone.serial == SerialPolicy::Keep
                && zone.transfer.allow.is_empty()
                && zone.updates.is_empty()
            {
                return (change, 0);
            }

            let old = old
                .map(|(before, old)| before.digest(old.into()))
                .filter(|digest| *digest != 0);
            let digest = match (&change, old) {
                (ZoneDifference::None, Some(old)) => old,
                (ZoneDifference::Records { deleted, added }, Some(old)) => old
                    .wrapping_add(transfer::digest(added))
                    .wrapping_sub(transfer::digest(deleted)),
                _ => digest(&self.image, number),
            };

            (change, digest)
        };

        let (changes, digests) = self.config.zones.iter().map(compared).unzip();
        Arc::new(Self {
            tsig,
            changes,
            digests,
            ..self.clone()
        })
    }

    /// The digest of the records in a zone's file, by the zone's position in the configuration:
    /// equal records have equal digests. 0 if the zone has no use for one.
    pub fn digest(&self, zone: usize) -> u64 {
        self.digests.get(zone).copied().unwrap_or_default()
    }

    /// A copy of the setup with another image of its zones.
    #[must_use]
    pub fn with_image(&self, image: Arc<Image>) -> Self {
        Self {
            image,
            ..self.clone()
        }
    }

    /// A copy of the setup with other services. Its image and audiences must be replaced too.
    pub(super) fn with_config(&self, config: Arc<Config>) -> Self {
        Self {
            names: service_names(&config),
            config,
            ..self.clone()
        }
    }

    /// A copy of the setup with the services of objects, which can only be compared: its image
    /// lacks their names.
    #[must_use]
    pub fn with_uncompiled(&self, objects: impl IntoIterator<Item = (String, Service)>) -> Self {
        let mut config = Config::clone(&self.config);
        for (name, service) in objects {
            let _ = config.services.push(&name, service);
        }

        let audiences = config.services.values().map(Audience::unlocated).collect();
        let declared = Declared {
            files: Some(Arc::clone(&self.config)),
            ..Declared::default()
        };
        Self {
            audiences,
            declared,
            ..self.with_config(Arc::new(config))
        }
    }

    /// A copy of the setup under another site's name. Settings that `sites` has for that site are
    /// not applied.
    #[must_use]
    pub fn named(&self, site: &str) -> Arc<Self> {
        let mut config = Config::clone(&self.config);
        site.clone_into(&mut config.site.name);
        Arc::new(Self {
            config: Arc::new(config),
            ..self.clone()
        })
    }

    /// A copy of the setup with these signing keys.
    #[must_use]
    pub fn with_keys(&self, keys: Vec<Arc<ZoneKeys>>) -> Arc<Self> {
        Arc::new(Self {
            keys,
            ..self.clone()
        })
    }

    /// A copy of the setup with these DNS options.
    #[must_use]
    pub fn with_dns_runtime(&self, dns_runtime: DnsRuntime) -> Arc<Self> {
        Arc::new(Self {
            dns_runtime: Arc::new(dns_runtime),
            ..self.clone()
        })
    }

    /// A copy of the setup with this geolocation data.
    ///
    /// # Errors
    /// A service or a view has too many classes of clients.
    pub fn with_world(&self, world: Arc<GeoWorld>) -> Result<Arc<Self>, Diagnostics> {
        let audiences =
            Audience::of_all(&self.config.services, &world).map_err(|(service, why)| {
                let mut diagnostics = Diagnostics::default();
                diagnostics.error(&self.config.services[service].place, why.to_string());
                diagnostics
            })?;
        let views = || self.config.zones.iter().flat_map(|zone| &zone.views);
        let labels = views().map(|view| view.label.as_str()).collect();
        let viewers = Viewers::new(&labels, &world).map_err(|why| {
            let mut diagnostics = Diagnostics::default();
            if let Some(view) = views().next() {
                diagnostics.error(&view.place, why.to_string());
            }
            diagnostics
        })?;

        // The zones stay the same.
        let changes = vec![ZoneDifference::None; self.config.zones.len()];
        Ok(Arc::new(Self {
            world,
            viewers,
            audiences,
            changes,
            ..self.clone()
        }))
    }

    /// The service that a dynamic name belongs to, also if the name is matched by a wildcard.
    pub fn service_of(&self, name: &Name) -> Option<ServiceId> {
        let matched = || {
            self.image
                .service(name)
                .filter(|id| id.position() < self.config.services.len())
        };
        self.names.get(name).copied().or_else(matched)
    }

    /// The service that has exactly this name.
    pub fn service_named(&self, name: &Name) -> Option<ServiceId> {
        self.names.get(name).copied()
    }

    /// The alias targets that a resolver has to be asked for: those in our own zones have their
    /// addresses there.
    pub fn alias_targets(&self) -> BTreeSet<Name> {
        let given = self
            .config
            .services
            .values()
            .flat_map(|service| service.aliases.values());
        let targets = given.map(|(target, _)| target);
        let targets = targets.chain(self.image.aliases().iter().map(|alias| &alias.target));
        targets
            .filter(|target| !self.image.is_authoritative(target))
            .cloned()
            .collect()
    }

    /// See [`in_place_of_refused`].
    pub fn in_place_of(&self, refused: &Name) -> &'static str {
        in_place_of_refused(self.image.is_vacant(refused.as_wire()))
    }

    /// The time bounds of each service.
    pub fn guarantees(&self) -> Vec<Guarantee> {
        self.guarantees_of(|_| true)
            .map(|(_, guarantee)| guarantee)
            .collect()
    }

    fn guarantees_of(
        &self,
        wanted: impl Fn(&Service) -> bool,
    ) -> impl Iterator<Item = (&Service, Guarantee)> {
        let config = &self.config;
        let waits = Waits::of(config);

        // The longest hold-down of the workflows that move each service.
        let mut holds: BTreeMap<ServiceId, Duration> = BTreeMap::new();
        let mut scopes = BTreeMap::new();
        for (position, use_) in config.workflows.iter().enumerate() {
            let Some(hold) = use_.when.iter().map(|trigger| trigger.hold).max() else {
                continue;
            };
            for &service in &self.fleet[position].services {
                scopes.extend(self.fleet[position].database_scope.map(|it| (service, it)));
                let longest = holds.entry(service).or_default();
                *longest = hold.max(*longest);
            }
        }

        config
            .services
            .iter()
            .filter(move |(_, service)| wanted(service))
            .map(move |(id, service)| {
                let hold = holds.get(&id).copied();
                (
                    service,
                    guarantee(
                        config,
                        &waits,
                        config.services.name(id),
                        service,
                        hold,
                        scopes.get(&id).copied(),
                    ),
                )
            })
    }

    /// Errors for objectives that the configuration cannot meet.
    pub fn broken_objectives(&self) -> Diagnostics {
        let mut diagnostics = Diagnostics::default();
        for (service, guarantee) in self.guarantees_of(|service| service.objectives.rto.is_some()) {
            let Some(rto) = service.objectives.rto else {
                continue;
            };
            if guarantee.staleness_max > rto {
                let slowest = guarantee
                    .detection
                    .iter()
                    .max_by_key(|(_, detection)| detection.within);
                let slowest =
                    slowest.map_or(String::new(), |(_, detection)| detection.check.clone());

                // Released versions left the members' own time out, and a configuration that they
                // accepted must start.
                let known = guarantee
                    .detection
                    .iter()
                    .map(|(_, it)| it.within - it.unnoticed)
                    .max();
                let is_error = guarantee.staleness_max - guarantee.detection_max
                    + known.unwrap_or_default()
                    > rto;
                let report = if is_error {
                    Diagnostics::error
                } else {
                    Diagnostics::warn
                };
                report(
                    &mut diagnostics,
                    &service.place,
                    format!(
                        "`{}` promises an rto of {}, but a client may stay in a broken region \
                         for {}",
                        guarantee.service,
                        show_span(rto),
                        rounded_up_span(guarantee.staleness_max)
                    ),
                )
                .help(format!(
                    "{} to detect (slowest: {slowest}), {} hold-down, {} TTL: shorten one of \
                     them, or raise `rto`",
                    rounded_up_span(guarantee.detection_max),
                    show_span(guarantee.hold.unwrap_or_default()),
                    show_span(guarantee.ttl)
                ));
            }
        }

        diagnostics
    }
}

fn service_names(config: &Config) -> HashMap<Name, ServiceId> {
    let services = config.services.iter();
    services
        .flat_map(|(id, service)| {
            service
                .names
                .iter()
                .map(move |(name, _)| (name.clone(), id))
        })
        .collect()
}

/// The digest of the records of a zone's file without its SOA record: the sum of their hashes, so
/// that their order does not matter.
pub fn digest(image: &Image, number: u16) -> u64 {
    let mut walk = image.contents(number);
    let mut records = Vec::new();
    let mut digest = 0u64;
    while let Some(node) = walk.next(image) {
        records.clear();
        node.push_records(&mut records);
        digest = digest.wrapping_add(sum(&records));
    }

    digest
}

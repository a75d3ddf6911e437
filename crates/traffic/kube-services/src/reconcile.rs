//! Updates the ledger from what the clusters have now.

use std::collections::BTreeSet;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use pointsman_base::{Timestamp, listed};
use pointsman_config::{Config, GlobalServices};
use pointsman_table::Image;
use pointsman_wire::Name;

use super::cluster::ClusterObjects;
use super::deletions::{Deletions, region_of};
use super::kind::ObjectKind;
use super::ledger::{AcceptedObjects, Entry, LastKnown, Missing};
use super::object::{Object, ObjectKey, Spec};
use super::rules::{Rejection, Rules, StatusReason, check_gateway};
use super::sighting::{Observer, Readiness};
use super::view::HeldDeletion;

/// What a ledger is updated from.
#[derive(Clone, Copy, Debug)]
pub struct Inputs<'a> {
    /// Without the services of objects.
    pub config: &'a Config,
    /// The zones, with their dynamic updates.
    pub image: &'a Image,
    /// The clusters that are being watched without trouble, by region.
    pub clusters: &'a BTreeMap<String, Arc<ClusterObjects>>,
    /// Another site writes the status of objects, and so decides who owns a contested name.
    pub is_follower: bool,
    /// `image` has all stored dynamic updates.
    pub has_updates: bool,
    /// Hashes of held deletions that an operator allows.
    pub accepted: &'a [String],
    /// The present time.
    pub now: Timestamp,
}

/// The result of [`reconcile`].
#[derive(Clone, Debug, Default)]
pub struct Reconciled {
    /// The new ledger.
    pub ledger: Arc<AcceptedObjects>,
    /// The copies that are not served as they are written, by object and region.
    pub rejected: BTreeMap<ObjectKey, BTreeMap<String, Rejection>>,
    /// By region.
    pub held: BTreeMap<String, HeldDeletion>,
    /// The namespaces that have just lost more objects than a strict guard allows.
    pub shrunk: BTreeSet<String>,
    /// Some deletions wait for their time, so the next result may differ with the same clusters.
    pub is_waiting: bool,
    /// By region: the kinds that objects depend on and that cannot be read, with the reason.
    pub unreadable: BTreeMap<String, BTreeMap<ObjectKind, String>>,
    /// The settings that it was decided with.
    pub section: Option<GlobalServices>,
}

/// The copies of one object with their regions, the oldest first.
type Copies<'a> = Vec<(&'a str, &'a Object)>;

/// Updates a ledger. A name that becomes free may be given to another object only by the next call.
pub fn reconcile(ledger: &AcceptedObjects, inputs: Inputs<'_>) -> Reconciled {
    let Inputs {
        config,
        clusters,
        accepted,
        now,
        ..
    } = inputs;
    let mut ledger = ledger.clone();
    let Some(mut rules) = Rules::of(config, inputs.image) else {
        return Reconciled {
            ledger: Arc::new(ledger),
            ..Reconciled::default()
        };
    };

    let regions: Vec<&str> = rules
        .section
        .regions
        .iter()
        .map(|id| &**config.regions.name(*id))
        .collect();
    ledger.listed.extend(clusters.keys().cloned());
    ledger
        .listed
        .retain(|region| regions.contains(&region.as_str()));
    ledger
        .removed
        .retain(|scope, times| !times.is_empty() && regions.contains(&region_of(scope)));

    // Until an object has an address its names do not exist, so a dynamic update can take them.
    ledger.entries.retain(|key, entry| {
        entry.copies.values().any(|copy| !copy.addresses.is_empty())
            || rules.check(key, &entry.spec).is_ok()
    });
    let unknown = match regions
        .iter()
        .find(|region| !ledger.listed.contains(**region))
    {
        Some(region) => Some(format!("listed the cluster of {region}")),
        None => (!inputs.has_updates).then(|| "read the dynamic updates".to_owned()),
    };

    let mut outcome = Reconciled {
        section: Some(rules.section.clone()),
        ..Reconciled::default()
    };
    for (key, entry) in &mut ledger.entries {
        entry
            .copies
            .retain(|region, _| regions.contains(&region.as_str()));
        for (region, kind) in observe(key, entry, rules.section, inputs) {
            let kinds = outcome.unreadable.entry(region.to_owned()).or_default();
            kinds
                .entry(kind)
                .or_insert_with(|| clusters[region].why_unreadable(kind).to_owned());
        }
    }

    for region in regions {
        let cluster = clusters.get(region).map(|cluster| &**cluster);
        let deletions = Deletions {
            region,
            cluster,
            limits: config.reload_guard,
            accepted,
            now,
        };
        outcome.is_waiting |= deletions.settle(&mut ledger, &mut outcome.shrunk);
        outcome.held.extend(
            deletions
                .held(&ledger)
                .map(|held| (region.to_owned(), held)),
        );
    }

    ledger.entries.retain(|_, entry| !entry.copies.is_empty());

    let mut objects: BTreeMap<&ObjectKey, Copies<'_>> = BTreeMap::new();
    for (region, cluster) in clusters {
        for (key, object) in &cluster.objects {
            objects.entry(key).or_default().push((region, object));
        }
    }

    objects
        .values_mut()
        .for_each(|copies| copies.sort_by_key(|(_, object)| object.created));

    // This order does not depend on what this site has seen before, so new sites give a name to the
    // same object.
    let mut order: Vec<_> = objects.iter().collect();
    order.sort_by_key(|(_, copies)| {
        let was_refused = copies
            .iter()
            .any(|(_, it)| it.verdict() == Some(StatusReason::NameTaken.as_str()));
        (
            copies.iter().all(|(_, it)| it.served.is_none()),
            was_refused,
            copies[0].1.created,
        )
    });
    let mut admission = Admission {
        unknown,
        ..Admission::new(rules, ledger, &objects, inputs)
    };
    order
        .iter()
        .for_each(|(key, copies)| admission.restore(key, copies));
    for (key, copies) in order {
        let rejected = admission.admit(key, copies);
        outcome
            .rejected
            .extend((!rejected.is_empty()).then(|| ((*key).clone(), rejected)));
    }

    Reconciled {
        ledger: Arc::new(admission.ledger),
        ..outcome
    }
}

/// Records what the watched clusters say about an entry. What they do not say stays as it was.
/// Returns the kinds that the entry depends on and that cannot be read, with their regions.
fn observe<'a>(
    key: &ObjectKey,
    entry: &mut Entry,
    section: &GlobalServices,
    inputs: Inputs<'a>,
) -> Vec<(&'a str, ObjectKind)> {
    let Inputs { clusters, now, .. } = inputs;
    let mut unreadable = Vec::new();
    entry
        .copies
        .values_mut()
        .for_each(|copy| copy.is_remembered = true);
    for (region, cluster) in clusters {
        let copy = match (cluster.objects.get(key), entry.copies.get_mut(region)) {
            (Some(object), _) => {
                let copy = entry.copies.entry(region.clone()).or_default();
                copy.digest = object.digest;
                copy.missing = None;
                if let Some(target) = &object.target
                    && check_gateway(section, key, object).is_ok()
                {
                    copy.set_target(target);
                }

                copy
            }
            (None, Some(copy)) => {
                let was_reported = cluster.deleted.contains(key);
                copy.missing.get_or_insert(Missing {
                    since: now,
                    was_reported,
                    is_held: false,
                });
                copy
            }
            (None, None) => continue,
        };

        let Some(target) = copy.target() else {
            continue;
        };

        let observer = Observer {
            cluster,
            section,
            namespace: key.namespace(),
            names: &entry.spec.names,
        };
        let sighting = observer.sight(target, copy.earlier());

        // An object that names a kind which was never installed concerns only its owner.
        if let Readiness::Unreadable(kind) = sighting.readiness
            && !(kind.is_optional() && copy.addresses.is_empty())
        {
            unreadable.push((region.as_str(), kind));
        }

        copy.update(sighting);
    }

    unreadable
}

/// Decides which form of each object is served.
struct Admission<'a> {
    rules: Rules<'a>,
    ledger: AcceptedObjects,
    objects: &'a BTreeMap<&'a ObjectKey, Copies<'a>>,
    inputs: Inputs<'a>,
    owners: HashMap<Name, ObjectKey>,
    /// The number of entries by namespace.
    counts: HashMap<String, usize>,
    /// What this site must do before it knows all that an earlier leader may have known.
    unknown: Option<String>,
}

impl<'a> Admission<'a> {
    fn new(
        rules: Rules<'a>,
        ledger: AcceptedObjects,
        objects: &'a BTreeMap<&'a ObjectKey, Copies<'a>>,
        inputs: Inputs<'a>,
    ) -> Self {
        let mut owners = HashMap::new();
        let mut counts = HashMap::new();
        for (key, entry) in &ledger.entries {
            owners.extend(
                entry
                    .spec
                    .names
                    .iter()
                    .map(|name| (name.clone(), key.clone())),
            );
            *counts.entry(key.namespace().to_owned()).or_default() += 1;
        }

        Self {
            rules,
            ledger,
            objects,
            inputs,
            owners,
            counts,
            unknown: None,
        }
    }

    /// Starts an object that this site does not know from the form that its status says is served.
    fn restore(&mut self, key: &ObjectKey, copies: &Copies<'_>) {
        if !self.ledger.entries.contains_key(key)
            && let Some(served) = copies.iter().find_map(|(_, object)| object.served.as_ref())
            && self.check(key, served).is_ok()
        {
            self.adopt(key, served);
        }
    }

    /// Returns why copies are not served as they are written, by region.
    fn admit(&mut self, key: &ObjectKey, copies: &Copies<'_>) -> BTreeMap<String, Rejection> {
        let mut rejected = BTreeMap::new();
        for (region, object) in copies {
            let spec = object
                .spec
                .as_ref()
                .map_err(|why| StatusReason::Invalid.with(why));
            let result = spec.and_then(|spec| {
                self.check(key, spec)?;
                check_gateway(self.rules.section, key, object)?;
                match self.ledger.entries.get(key) {
                    Some(entry) if entry.spec == *spec => return Ok(()),
                    Some(entry) => ensure_agreement(&entry.copies, object.digest)?,
                    None => {}
                }

                self.check_wildcards(key, spec, copies)?;
                self.check_earlier_refusal(object)?;
                self.adopt(key, spec);
                Ok(())
            });
            rejected.extend(
                result
                    .err()
                    .map(|rejection| ((*region).to_owned(), rejection)),
            );
        }

        rejected
    }

    fn check(&mut self, key: &ObjectKey, spec: &Spec) -> Result<(), Rejection> {
        self.rules.check(key, spec)?;
        for name in &spec.names {
            if let Some(owner) = self.owners.get(name).filter(|owner| *owner != key)
                && self.rules.section.allows(owner.namespace(), name)
                && !self.leader_prefers(key, owner, name)
            {
                return Err(StatusReason::NameTaken
                    .with(&format!("{name} belongs to the GlobalService {owner}")));
            }
        }

        let most = self.rules.section.per_namespace_max;
        if !self.ledger.entries.contains_key(key)
            && self.counts.get(key.namespace()).is_some_and(|n| *n >= most)
        {
            let message = format!(
                "the namespace already has {most} objects: see `global_services.per_namespace_max`"
            );
            return Err(StatusReason::TooManyObjects.with(&message));
        }

        Ok(())
    }

    /// Refuses a new name that another owner's wildcard answers for. A name that the object already
    /// has stays, so that a new wildcard takes no name away.
    fn check_wildcards(
        &self,
        key: &ObjectKey,
        spec: &Spec,
        copies: &Copies<'_>,
    ) -> Result<(), Rejection> {
        let is_given = |name: &Name| {
            self.owners.get(name) == Some(key)
                || (self.inputs.is_follower
                    && copies
                        .iter()
                        .any(|(_, it)| it.was_given(name) == Some(true)))
        };

        let mut new = spec.names.iter().filter(|name| !is_given(name));
        new.try_for_each(|name| {
            self.rules
                .check_wildcards(key, name, |wildcard| self.owners.get(wildcard))
        })
    }

    /// Without this, a site that has lost its state would give a name to the object in the first
    /// cluster that responds, or complete a rollout.
    fn check_earlier_refusal(&self, object: &Object) -> Result<(), Rejection> {
        let mut reasons = [StatusReason::NameTaken, StatusReason::ClustersDisagree].into_iter();
        let refused = reasons.find(|reason| object.verdict() == Some(reason.as_str()));
        let Some((reason, unknown)) = refused.zip(self.unknown.as_ref()) else {
            return Ok(());
        };
        Err(reason.with(&format!(
            "an earlier refusal stays until Pointsman has {unknown}"
        )))
    }

    /// Whether the leader site saw two claims in the other order than this site did.
    fn leader_prefers(&self, key: &ObjectKey, owner: &ObjectKey, name: &Name) -> bool {
        let all_say = |key: &ObjectKey, given: bool| {
            let copies = self.objects.get(key);
            copies.is_some_and(|copies| {
                copies
                    .iter()
                    .all(|(_, it)| it.was_given(name) == Some(given))
            })
        };
        self.inputs.is_follower && all_say(key, true) && all_say(owner, false)
    }

    fn adopt(&mut self, key: &ObjectKey, spec: &Arc<Spec>) {
        let entries = &mut self.ledger.entries;
        for name in entries.get(key).iter().flat_map(|entry| &entry.spec.names) {
            self.owners.remove(name);
        }

        for name in &spec.names {
            let Some(loser) = self.owners.insert(name.clone(), key.clone()) else {
                continue;
            };
            let Some(entry) = entries.get_mut(&loser) else {
                continue;
            };

            Arc::make_mut(&mut entry.spec)
                .names
                .retain(|other| other != name);
            if entry.spec.names.is_empty() {
                entries.remove(&loser);
            }
        }

        let entry = entries.entry(key.clone()).or_insert_with(|| {
            *self.counts.entry(key.namespace().to_owned()).or_default() += 1;
            Entry {
                spec: Arc::clone(spec),
                copies: BTreeMap::new(),
            }
        });
        entry.spec = Arc::clone(spec);
        observe(key, entry, self.rules.section, self.inputs);
    }
}

/// The last known copy counts while its cluster is unreachable or its deletion is pending.
/// Otherwise an outage or an accident would complete a rollout.
fn ensure_agreement(copies: &BTreeMap<String, LastKnown>, digest: u64) -> Result<(), Rejection> {
    let others = copies.iter().filter(|(_, copy)| copy.digest != digest);
    let others: Vec<&String> = others.map(|(region, _)| region).collect();
    if others.is_empty() {
        return Ok(());
    }

    Err(StatusReason::ClustersDisagree.with(&format!(
        "the object in {} has another spec",
        listed(&others)
    )))
}

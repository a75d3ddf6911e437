//! Signs the answers of pools that have lost or regained addresses, in slices.
//!
//! One address can be in thousands of names. Signing them at once would delay the next flip, so
//! each service keeps its previous addresses until everything that it is likely to answer with the
//! new ones is signed.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use pointsman_base::{Named, RegionId, ServiceId};
use pointsman_config::Service;
use pointsman_policy::{Choice, PoolAddresses};
use pointsman_sign::ZoneKeys;

use super::union::{Signatures, UnionSigner, likely_answers, original_ttl, unions};
use super::{Answers, Image, Signed, Unions};

/// A slice ends with the name that reaches this number of signatures, which take about 5 ms.
const SLICE: usize = 256;

/// The addresses that are signed for each service, and the services that wait for signatures.
#[derive(Debug, Default)]
pub struct PoolSigner {
    served: HashMap<ServiceId, PoolAddresses>,
    /// What each service has answered last.
    answered: HashMap<ServiceId, Choice>,
    waiting: BTreeSet<ServiceId>,
    /// Services take turns after this one, so that a flapping address cannot starve any.
    last: Option<ServiceId>,
    job: Option<Job>,
    keys: Vec<Arc<ZoneKeys>>,
    signer: UnionSigner,
}

#[derive(Debug)]
struct Job {
    service: ServiceId,
    addresses: PoolAddresses,
    answers: Vec<Answers>,
    names_done: usize,
    made: Signatures,
}

impl PoolSigner {
    /// Starts again with new services or renewed signatures. Those of the same keys stay in use
    /// until their turn.
    pub fn restart(
        &mut self,
        cache: &mut Unions,
        signed: Option<&Signed>,
        services: &Named<ServiceId, Service>,
    ) {
        let keys: Vec<_> = signed.into_iter().flat_map(Signed::keys).cloned().collect();
        let pooled = services
            .iter()
            .filter(|(_, it)| !it.pools.is_empty() && signed.is_some());
        let (waiting, salts): (_, HashSet<u64>) = pooled.map(|(id, it)| (id, it.salt)).unzip();
        let has_same_keys = keys == self.keys;
        cache
            .of_pools
            .retain(|salt, _| has_same_keys && salts.contains(salt));
        *self = Self {
            waiting,
            keys,
            ..Self::default()
        };
    }

    /// What a service can answer now. If the `wanted` addresses are not signed, it waits for its
    /// turn.
    ///
    /// Clients do not move to addresses that a pool has withdrawn, as long as they `may_stay` in
    /// their regions.
    pub fn choice(
        &mut self,
        id: ServiceId,
        service: &Service,
        wanted: &Choice,
        may_stay: impl Fn(RegionId) -> bool,
    ) -> &Choice {
        let served = self
            .served
            .entry(id)
            .or_insert_with(|| wanted.addresses.clone());
        self.waiting
            .extend((*served != wanted.addresses).then_some(id));

        let last = self.answered.entry(id).or_insert_with(|| wanted.clone());
        let mut gaining = service
            .pools
            .values()
            .filter(|pool| wanted.has(pool.region) && !last.has(pool.region));
        let stays = gaining.any(|pool| served.exceed(&wanted.addresses, pool)) && {
            let regions = last.regions();
            !regions.is_empty() && regions.into_iter().all(may_stay)
        };
        if !stays {
            last.clone_from(wanted);
        }

        last.addresses.clone_from(served);
        last
    }

    /// Whether [`Self::sign_slice`] has work.
    pub fn has_work(&self) -> bool {
        self.job.is_some() || !self.waiting.is_empty()
    }

    /// Signs the next slice. Returns the services that have new addresses or signatures.
    pub fn sign_slice<'a>(
        &mut self,
        cache: &mut Unions,
        image: &Image,
        signed: &Signed,
        wanted: impl Fn(ServiceId) -> (&'a Service, PoolAddresses),
    ) -> Vec<ServiceId> {
        let mut done = Vec::new();
        let mut signatures = 0;
        while signatures < SLICE
            && let Some(id) = self.next()
        {
            let (service, addresses) = wanted(id);
            let mut job = self.job.take().unwrap_or_else(|| {
                // Whole pools are signed with their zone.
                let is_signed = addresses == PoolAddresses::default() && service.aliases.is_empty();
                let answers = if is_signed {
                    Vec::new()
                } else {
                    likely_answers(service, &addresses)
                };
                Job {
                    service: id,
                    addresses,
                    answers,
                    names_done: 0,
                    made: Signatures::new(),
                }
            });
            signatures += job.sign_next_name(&mut self.signer, image, signed, service);
            if job.names_done < service.names.len() {
                self.job = Some(job);
                continue;
            }

            let has_signatures = !job.made.is_empty();
            cache.of_pools.insert(service.salt, job.made);
            if self.served.insert(id, job.addresses.clone()) != Some(job.addresses)
                || has_signatures
            {
                done.push(id);
            }
        }

        done
    }

    fn next(&mut self) -> Option<ServiceId> {
        if let Some(job) = &self.job {
            return Some(job.service);
        }
        let later = self
            .last
            .and_then(|last| self.waiting.range(last..).find(|id| **id != last));
        self.last = later.or(self.waiting.first()).copied();
        self.waiting.take(&self.last?)
    }
}

impl Job {
    /// Returns the number of new signatures.
    fn sign_next_name(
        &mut self,
        signer: &mut UnionSigner,
        image: &Image,
        signed: &Signed,
        service: &Service,
    ) -> usize {
        let name = service.names[self.names_done].0.as_wire();
        self.names_done += 1;
        let Some(zone) = image
            .layout
            .zone_of(name)
            .and_then(|zone| signed.zone(zone))
        else {
            return 0;
        };

        let ttl = original_ttl(service);
        let before = self.made.len();
        for (_, set) in self
            .answers
            .iter()
            .flat_map(|answers| unions(service, answers))
        {
            let digest = signer.take(name, ttl, &set);
            if !zone.file.unions.contains_key(&digest) {
                self.made
                    .entry(digest)
                    .or_insert_with(|| signer.sign(zone, name, ttl, set.rtype));
            }
        }

        self.made.len() - before
    }
}

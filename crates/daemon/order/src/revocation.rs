//! Revoked credentials and persons.
//!
//! The state is a set of records that never change, so sites merge it by union, in any order and
//! without clocks or a leader. A reinstatement names the revocations that it lifts. It therefore
//! cannot lift one that its site had not seen.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use pointsman_base::{Timestamp, legible, mix, shortened, stable_hash};
use pointsman_config::{Api, ApiCredential, ApiProof, Oidc};
use pointsman_workflow::Identity;
use serde::{Deserialize, Serialize};

use crate::{Refused, RefusedKind};

/// Records are kept for ever, because a site that was away could otherwise bring a lifted
/// revocation back.
const RECORDS_MAX: usize = 10_000;
/// A subject has up to 255 characters, and each can take three in the name of its credential.
const NAME_BYTES_MAX: usize = 800;

/// What an operator can revoke.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Revocable {
    /// An entry of `api.credentials`, or one user of single sign-on.
    Credential(String),
    /// A person or program, with all present and future credentials.
    Person(String),
}

impl Revocable {
    /// `credential` or `person`.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Credential(_) => "credential",
            Self::Person(_) => "person",
        }
    }

    /// The name that the operator has given.
    pub fn name(&self) -> &str {
        let (Self::Credential(name) | Self::Person(name)) = self;
        name
    }

    fn key(&self) -> AccessKey {
        match self {
            // The subject may be written as the provider shows it, or as the journal does.
            Self::Credential(name) => {
                match name
                    .strip_prefix("sso:")
                    .filter(|subject| !subject.contains('%'))
                {
                    Some(subject) => AccessKey::Credential(Identity::sso_credential(subject)),
                    None => AccessKey::Credential(name.clone()),
                }
            }
            // The audit log names an unlinked user like this.
            Self::Person(name) if name.starts_with("sso:") => Self::Credential(name.clone()).key(),
            Self::Person(name) => AccessKey::person(name),
        }
    }
}

impl fmt::Display for Revocable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} {}", self.kind(), legible(self.name()))
    }
}

/// Something by which a revocation recognises a caller.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AccessKey {
    /// The name of a credential.
    Credential(String),
    /// The name of a person or program, in lower case.
    Person(String),
    /// The hash of a token.
    Token(String),
    /// The name in a client certificate.
    Certificate(String),
}

impl AccessKey {
    /// The key of a person or program.
    pub fn person(name: &str) -> Self {
        Self::Person(name.to_lowercase())
    }

    /// The keys of a configured credential. The last one is that of its proof.
    pub fn of_credential(name: &str, credential: &ApiCredential) -> [Self; 3] {
        let proof = match &credential.proof {
            ApiProof::Token(hash) => Self::Token(hash.clone()),
            ApiProof::Certificate(name) => Self::Certificate(name.clone()),
        };
        [
            Self::Credential(name.to_owned()),
            Self::person(&credential.holder),
            proof,
        ]
    }
}

/// The keys of each credential and each linked subject, as in [`AccessKey::of_credential`].
fn holders(api: &Api) -> Vec<[AccessKey; 3]> {
    let linked = api
        .oidc
        .iter()
        .flat_map(|oidc| &oidc.persons)
        .map(|(subject, person)| {
            let credential = AccessKey::Credential(Identity::sso_credential(subject));
            [credential.clone(), AccessKey::person(person), credential]
        });
    api.credentials
        .iter()
        .map(|(name, it)| AccessKey::of_credential(name, it))
        .chain(linked)
        .collect()
}

/// A revocation or a reinstatement, as it is stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AccessRecord {
    /// What the order has named.
    pub target: Revocable,
    /// Who gave the order.
    pub owner: String,
    /// Why.
    pub reason: String,
    /// When, by the clock of its site. No decision reads it.
    pub at: Timestamp,
    /// The target and its proofs, so that renaming an entry or removing a link does not restore
    /// access.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    bars: BTreeSet<AccessKey>,
    /// The IDs of the revocations that it lifts.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    lifts: BTreeSet<String>,
}

impl AccessRecord {
    fn new(target: &Revocable, owner: &str, reason: &str, at: Timestamp) -> Self {
        Self {
            target: target.clone(),
            owner: shortened(owner).into(),
            reason: shortened(reason).into(),
            at,
            bars: BTreeSet::new(),
            lifts: BTreeSet::new(),
        }
    }

    /// Whether it revokes rather than reinstates.
    pub fn revokes(&self) -> bool {
        !self.bars.is_empty()
    }
}

impl fmt::Display for AccessRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} is {}",
            self.target,
            if self.revokes() {
                "revoked"
            } else {
                "reinstated"
            }
        )
    }
}

/// All records that a site knows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Revocations {
    records: BTreeMap<String, AccessRecord>,
    lifted: BTreeSet<String>,
    digest: u64,
}

impl Revocations {
    /// These records, by ID.
    pub fn of<'a>(records: impl Iterator<Item = (&'a str, AccessRecord)>) -> Self {
        let mut all = Self::default();
        records.for_each(|(id, record)| all.insert(id, record));
        all
    }

    /// Why a revocation that is in force may end less access than its operator expects.
    pub fn caveats(&self, api: &Api, target: &Revocable) -> Vec<String> {
        let key = target.key();
        let holders = holders(api);
        let mut caveats = Vec::new();
        match (holders.iter().find(|keys| keys.contains(&key)), &key) {
            (None, AccessKey::Credential(name)) if name.starts_with("sso:") => caveats.push(
                "no person is linked to that subject: compare it with the event `audit.sign_in`"
                    .to_owned(),
            ),
            (None, _) => caveats.push(
                "this site's configuration does not have that name: check its spelling".to_owned(),
            ),
            (Some([_, person @ AccessKey::Person(name), _]), _)
                if holders
                    .iter()
                    .any(|keys| keys.contains(person) && self.barring(keys).is_none()) =>
            {
                caveats.push(format!(
                    "{name} keeps other credentials or single sign-on: `--person {name}` revokes \
                     all"
                ));
            }
            _ => {}
        }

        let is_unlinked = |oidc: &Oidc| {
            !oidc
                .persons
                .values()
                .any(|person| AccessKey::person(person) == key)
        };
        if matches!(key, AccessKey::Person(_)) && api.oidc.as_ref().is_some_and(is_unlinked) {
            caveats.push(
                "the person is not linked, and may still use single sign-on: also revoke \
                 `--credential sso:SUBJECT`"
                    .to_owned(),
            );
        }

        caveats
    }

    /// Adds a record, unless its ID is known.
    pub fn insert(&mut self, id: &str, record: AccessRecord) {
        if !self.has(id) {
            self.digest ^= mix(stable_hash(id.as_bytes()));
            self.lifted.extend(record.lifts.iter().cloned());
            self.records.insert(id.to_owned(), record);
        }
    }

    /// Whether a record is known.
    pub fn has(&self, id: &str) -> bool {
        self.records.contains_key(id)
    }

    /// All records, by ID.
    pub fn records(&self) -> &BTreeMap<String, AccessRecord> {
        &self.records
    }

    /// Equal at sites that have the same records.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The revocations that are not lifted, by ID.
    pub fn in_force(&self) -> impl Iterator<Item = (&String, &AccessRecord)> {
        self.records
            .iter()
            .filter(|(id, record)| record.revokes() && !self.lifted.contains(*id))
    }

    /// A revocation in force for a caller with these keys.
    pub fn barring(&self, keys: &[AccessKey]) -> Option<&AccessRecord> {
        self.in_force()
            .map(|(_, record)| record)
            .find(|record| keys.iter().any(|key| record.bars.contains(key)))
    }

    /// A revocation in force for the owner of an order or an approval. The control socket is never
    /// affected.
    pub fn barring_owner(&self, owner: &str) -> Option<&AccessRecord> {
        match Identity::parse(owner) {
            Identity::Person { name, credential } | Identity::Program { name, credential } => {
                self.barring(&[AccessKey::person(&name), AccessKey::Credential(credential)])
            }
            Identity::Unlinked { credential, .. } => {
                self.barring(&[AccessKey::Credential(credential)])
            }
            Identity::Local { .. } | Identity::Named(_) => None,
        }
    }

    /// How often such a caller has been revoked. A reinstatement does not lower it.
    pub fn times_barred(&self, keys: &[AccessKey]) -> usize {
        self.records
            .values()
            .filter(|record| keys.iter().any(|key| record.bars.contains(key)))
            .count()
    }

    /// The record that revokes a target. An unknown name is accepted, because another site may
    /// still have it.
    ///
    /// # Errors
    /// The name cannot be valid, or there are too many records.
    pub fn revoke(
        &self,
        api: &Api,
        target: &Revocable,
        owner: &str,
        reason: &str,
        at: Timestamp,
    ) -> Result<AccessRecord, Refused> {
        if !(1..=NAME_BYTES_MAX).contains(&target.name().len()) {
            return Err(RefusedKind::Invalid
                .because(format!("a name has 1 to {NAME_BYTES_MAX} characters")));
        }

        if self.records.len() >= RECORDS_MAX {
            return Err(Refused::conflict(format!(
                "{RECORDS_MAX} revocations are stored: remove {target} from the configuration \
                 instead"
            )));
        }

        let key = target.key();
        let mut bars: BTreeSet<_> = holders(api)
            .into_iter()
            .filter(|keys| keys.contains(&key))
            .map(|[.., proof]| proof)
            .collect();
        bars.insert(key);
        Ok(AccessRecord {
            bars,
            ..AccessRecord::new(target, owner, reason, at)
        })
    }

    /// The record that lifts the known revocations of a target.
    ///
    /// # Errors
    /// There are none.
    pub fn reinstate(
        &self,
        target: &Revocable,
        owner: &str,
        reason: &str,
        at: Timestamp,
    ) -> Result<AccessRecord, Refused> {
        let lifts: BTreeSet<_> = self
            .in_force()
            .filter(|(_, it)| it.target.key() == target.key())
            .map(|(id, _)| id.clone())
            .collect();
        if lifts.is_empty() {
            return Err(RefusedKind::NotFound.because(format!(
                "{target} is not revoked; `pointsman api revoked` lists what is"
            )));
        }

        Ok(AccessRecord {
            lifts,
            ..AccessRecord::new(target, owner, reason, at)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three sites give orders and exchange single records at random. A revocation must hold at the
    /// end exactly if no operator has reinstated its person at a site that knew it.
    #[test]
    fn sites_converge_and_no_unseen_revocation_is_lifted() {
        for seed in 0..500 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut sites: [Revocations; 3] = Default::default();
            let mut log: Vec<(String, AccessRecord)> = Vec::new();
            let mut standing: Vec<(String, &str)> = Vec::new();
            for step in 0..30 {
                let site = &mut sites[rng.usize(..3)];
                let person = ["alice", "bob"][rng.usize(..2)];
                let target = Revocable::Person(if rng.bool() {
                    person.to_uppercase()
                } else {
                    person.to_owned()
                });
                let at = Timestamp::from_second(rng.i64(0..100)).unwrap();
                let id = step.to_string();
                let record = match rng.u8(..6) {
                    0 => {
                        standing.push((id.clone(), person));
                        site.revoke(&Api::default(), &target, "o", "r", at)
                            .ok()
                            .map(|it| (id, it))
                    }
                    1 | 2 => {
                        standing.retain(|(id, of)| *of != person || !site.has(id));
                        site.reinstate(&target, "o", "r", at)
                            .ok()
                            .map(|it| (id, it))
                    }
                    _ => rng.choice(&log).cloned(),
                };

                if let Some((id, record)) = record {
                    site.insert(&id, record.clone());
                    log.push((id, record));
                }
            }

            for site in &mut sites {
                rng.shuffle(&mut log);
                log.iter()
                    .for_each(|(id, record)| site.insert(id, record.clone()));
                for person in ["alice", "bob"] {
                    assert_eq!(
                        site.barring(&[AccessKey::person(person)]).is_some(),
                        standing.iter().any(|(_, of)| *of == person),
                        "seed {seed}"
                    );
                }
            }

            assert!(sites.iter().all(|site| *site == sites[0]), "seed {seed}");
        }
    }
}

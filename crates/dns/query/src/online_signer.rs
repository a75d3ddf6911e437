//! Signatures that cannot be made in advance because they depend on the question: the proof that a
//! name does not exist, and records that a wildcard provides for a name (RFC 9824 §3.1, §3.3).
//!
//! They are made on demand, by the thread that answers, and cached. An attack with random names
//! therefore costs no more signatures per second than the budget allows, and a repeated question
//! costs none. The cache is allocated when the first signature is made, so that a server without
//! signed zones needs no memory for it.

use pointsman_base::stable_hash;
use pointsman_sign::{NXNAME_BITMAP, SetName, Signer, push_nsec};
use pointsman_table::{Canonical, Set, SignedZone, push_record};
use pointsman_wire::RecordType;

use super::counts::{Counter, Counts};
use super::stop::Stop;

/// Signatures that a thread may make per second, unless configured otherwise. On a processor of
/// 2020 they take a fifth of that second.
const SIGNATURES: u32 = 10_000;
/// Names in each thread's cache, which takes 2 MiB.
const SLOTS: usize = 4096;
/// Size of a cache entry. Longer ones are signed each time; they occur for names beyond 100 octets
/// while two keys are in use.
const SLOT_OCTETS: usize = 480;

/// Makes and caches the signatures of one thread.
#[derive(Debug)]
pub struct OnlineSigner {
    slots: Vec<Slot>,
    /// Random hash keys. An attacker who knew them could choose names that push others out of the
    /// cache.
    keys: [u64; 3],
    /// Signatures that may still be made in this second.
    left: u32,
    second: u32,
    tools: Tools,
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    key: Key,
    name_len: u8,
    nsec_len: u16,
    signatures: u16,
    len: u16,
    /// The name, the NSEC record if there is one, and the signatures.
    octets: [u8; SLOT_OCTETS],
}

/// What a cached signature covers, apart from the name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Key {
    epoch: u64,
    /// Tag of the wildcard's node; 0 if no wildcard is involved.
    wildcard: u32,
    /// Hash of what the wildcard provides: for a service it changes while the keys stay.
    content: u64,
    zone: u16,
    rtype: u16,
}

/// Buffers that are reused for each signature.
#[derive(Debug, Default)]
struct Tools {
    signer: Signer,
    canonical: Canonical,
    rdata: Vec<u8>,
    records: Vec<u8>,
}

/// A statement about a name that is to be signed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Claim<'t> {
    /// The name does not exist.
    Absent,
    /// The name exists because of this wildcard, and has only the record types in this bitmap.
    Lacking { wildcard: u32, bitmap: &'t [u8] },
    /// The name has this record set because of the wildcard with this tag and owner name.
    Expanded {
        wildcard: u32,
        owner: &'t [u8],
        set: Set<'t>,
    },
}

/// The signatures for a claim, and the NSEC record that they cover. `nsec` is `None` for a record
/// set, which the caller already has.
#[derive(Clone, Copy, Debug)]
pub(super) struct OnlineSignatures<'n> {
    pub(super) nsec: Option<Set<'n>>,
    pub(super) signatures: Set<'n>,
}

impl OnlineSigner {
    /// Creates the signer of one thread.
    pub fn new(rng: &mut fastrand::Rng) -> Self {
        let keys = [rng.u64(..) | 1, rng.u64(..) | 1, rng.u64(..) | 1];
        Self {
            slots: Vec::new(),
            keys,
            left: 0,
            second: 0,
            tools: Tools::default(),
        }
    }

    /// Sets the time in seconds, counted from any moment. Each new second starts with a new budget,
    /// `per_second` or the default.
    #[inline]
    pub(super) fn set_time(&mut self, now: u32, per_second: Option<u32>) {
        if now != self.second {
            self.second = now;
            self.left = per_second.unwrap_or(SIGNATURES);
        }
    }

    /// Returns the signatures for a claim about a name, given in lower case: from the cache if
    /// possible.
    pub(super) fn signatures_for(
        &mut self,
        (zone, number, epoch): (&SignedZone, u16, u64),
        name: &[u8],
        claim: Claim<'_>,
        counts: &mut Counts,
    ) -> Result<OnlineSignatures<'_>, Stop> {
        let (wildcard, content, rtype) = match claim {
            Claim::Absent => (0, 0, RecordType::NSEC),
            Claim::Lacking { wildcard, bitmap } => {
                (wildcard, stable_hash(bitmap), RecordType::NSEC)
            }
            Claim::Expanded { wildcard, set, .. } => {
                (wildcard, stable_hash(set.records), set.rtype)
            }
        };

        let key = Key {
            epoch,
            wildcard,
            content,
            zone: number,
            rtype: rtype.0,
        };
        let at = self.place(name, rtype);
        if self
            .slots
            .get(at)
            .is_some_and(|slot| slot.is_about(key, name))
        {
            counts.add(Counter::SealFound);
            return self
                .slots
                .get(at)
                .map(Slot::online_signatures)
                .ok_or(Stop::Unsigned);
        }

        let signers = zone.keys.zone_signers().len() as u32;
        let Some(left) = self.left.checked_sub(signers) else {
            counts.add(Counter::SealRefused);
            return Err(Stop::SignatureBudgetExhausted);
        };

        self.left = left;
        counts.add(Counter::SealMade);
        let (nsec_len, signatures) = self.tools.sign(zone, name, claim);

        // The only allocation on this path, once per thread. Most servers never get here.
        self.slots.resize(SLOTS, Slot::EMPTY);
        let records = &self.tools.records;
        if let Some(slot) = self.slots.get_mut(at)
            && let Some(octets) = slot.octets.get_mut(..name.len() + records.len())
        {
            let (front, back) = octets.split_at_mut(name.len());
            front.copy_from_slice(name);
            back.copy_from_slice(records);
            slot.key = key;
            slot.name_len = name.len() as u8;
            slot.nsec_len = nsec_len as u16;
            slot.signatures = signatures;
            slot.len = (name.len() + records.len()) as u16;
        }

        Ok(online_signatures(records, nsec_len, signatures))
    }
}

impl OnlineSigner {
    /// The cache slot for a name and type. Each step multiplies a part of the name with the keyed
    /// hash so far, so that names which collide cannot be calculated without the keys.
    fn place(&self, name: &[u8], rtype: RecordType) -> usize {
        let [a, b, c] = self.keys;
        let fold = |x: u64, y: u64| {
            let product = u128::from(x) * u128::from(y);
            product as u64 ^ (product >> 64) as u64
        };
        let start = fold(u64::from(rtype.0) ^ a, b);
        let (words, rest) = name.as_chunks::<8>();
        let mut last = [0; 8];

        // Filling up with zeros cannot make two names equal: each ends at its root label.
        last.iter_mut().zip(rest).for_each(|(to, from)| *to = *from);
        let words = words
            .iter()
            .chain([&last])
            .map(|word| u64::from_le_bytes(*word));
        fold(words.fold(start, |hash, word| fold(hash ^ word, b)) ^ c, a) as usize % SLOTS
    }
}

impl Slot {
    const EMPTY: Self = Self {
        key: Key {
            epoch: 0,
            wildcard: 0,
            content: 0,
            zone: 0,
            rtype: 0,
        },
        name_len: 0,
        nsec_len: 0,
        signatures: 0,
        len: 0,
        octets: [0; SLOT_OCTETS],
    };

    fn is_about(&self, key: Key, name: &[u8]) -> bool {
        self.key == key && self.octets.get(..usize::from(self.name_len)) == Some(name)
    }

    fn online_signatures(&self) -> OnlineSignatures<'_> {
        let records = self
            .octets
            .get(usize::from(self.name_len)..usize::from(self.len));
        online_signatures(
            records.unwrap_or_default(),
            usize::from(self.nsec_len),
            self.signatures,
        )
    }
}

fn online_signatures(records: &[u8], nsec_len: usize, signatures: u16) -> OnlineSignatures<'_> {
    let (nsec, rest) = records.split_at_checked(nsec_len).unwrap_or_default();
    OnlineSignatures {
        nsec: (!nsec.is_empty()).then(|| Set::plain(RecordType::NSEC, 1, nsec)),
        signatures: Set::plain(RecordType::RRSIG, signatures, rest),
    }
}

impl Tools {
    /// Fills `records`. Returns the length of the NSEC record and the number of signatures after
    /// it.
    fn sign(&mut self, zone: &SignedZone, name: &[u8], claim: Claim<'_>) -> (usize, u16) {
        let Self {
            signer,
            canonical,
            rdata,
            records,
        } = self;
        records.clear();
        let mut count = 0;
        let nsec_len = match claim {
            Claim::Absent | Claim::Lacking { .. } => {
                let bitmap = match claim {
                    Claim::Lacking { bitmap, .. } => bitmap,
                    _ => &NXNAME_BITMAP,
                };
                let ttl = zone.negative_ttl;
                rdata.clear();
                push_nsec(name, bitmap, rdata);
                push_record(records, RecordType::NSEC, ttl, &[rdata]);
                let nsec_len = records.len();
                let set = SetName {
                    owner: name,
                    rtype: RecordType::NSEC,
                    ttl,
                };
                signer.sign(
                    &zone.keys,
                    set,
                    std::iter::once(&rdata[..]),
                    zone.validity,
                    |head, signature| {
                        push_record(records, RecordType::RRSIG, ttl, &[head, signature]);
                        count += 1;
                    },
                );
                nsec_len
            }
            Claim::Expanded { owner, set, .. } => {
                let ttl = u32::from_be_bytes(set.ttl());
                canonical.take(owner, &set);
                let signed = SetName {
                    owner: name,
                    rtype: set.rtype,
                    ttl,
                };
                signer.sign(
                    &zone.keys,
                    signed,
                    canonical.rdatas(),
                    zone.validity,
                    |head, signature| {
                        push_record(records, RecordType::RRSIG, ttl, &[head, signature]);
                        count += 1;
                    },
                );
                0
            }
        };

        (nsec_len, count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(n: usize) -> Vec<u8> {
        format!("\x08{n:08}\x07example\x03com\x00").into_bytes()
    }

    /// Names that share a slot under some keys do not share one under others, and names spread
    /// evenly over all slots.
    #[test]
    fn cache_collisions_depend_on_the_hash_keys() {
        let [one, other] =
            [1, 2].map(|seed| OnlineSigner::new(&mut fastrand::Rng::with_seed(seed)));
        let mut met = [0u32; SLOTS];
        let mut crowd = std::collections::BTreeSet::new();
        for n in 0..SLOTS * 32 {
            let at = one.place(&name(n), RecordType::NSEC);
            met[at] += 1;
            if at == 0 {
                crowd.insert(other.place(&name(n), RecordType::NSEC));
            }
        }

        // Poisson with mean 32.
        assert!(met.iter().all(|count| (4..80).contains(count)));
        assert!(
            crowd.len() as u32 >= met[0] - 2,
            "{} of {}",
            crowd.len(),
            met[0]
        );
    }
}

//! Signatures over sets of records (RFC 4034 §3 and §6).
//!
//! What is signed is the head of the RRSIG record, then every record of the set in canonical form
//! and order. All names that are served are in lower case, in RDATA too, and uncompressed, so that
//! they are in canonical form already (RFC 4034 §6.2, RFC 6840 §5.1).

use std::ops::Range;
use std::sync::Arc;

use pointsman_wire::{Class, RecordType, is_wildcard, label_count};

use super::kept::{CachedSignature, SignatureCache, digest_of};
use super::validity::{SKEW, Validity};
use super::{Signature, ZoneKeys};

/// Length of an RRSIG's RDATA before the signer's name (RFC 4034 §3.1).
const HEAD: usize = 18;
/// Position of the expiration and the inception in the RDATA.
const TIMES: Range<usize> = 8..16;

/// Identifies a set of records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SetName<'a> {
    /// Owner name in wire form, in lower case.
    pub owner: &'a [u8],
    /// Record type.
    pub rtype: RecordType,
    /// The TTL in the zone. An answer with a lower TTL still validates (RFC 4034 §3.1.4), but an
    /// answer must never have a higher one.
    pub ttl: u32,
}

/// Signs sets of one zone's records. It is reused from set to set because of its buffer.
#[derive(Debug, Default)]
pub struct Signer {
    message: Vec<u8>,
    kept: Option<Arc<SignatureCache>>,
    made: Vec<CachedSignature>,
    new_signatures: usize,
    due_in: Option<u32>,
}

/// The signatures that a signer has used, earlier ones and new ones.
#[derive(Debug, Default)]
pub struct Account {
    /// All signatures that are in use.
    pub made: Vec<CachedSignature>,
    /// How many of them are new.
    pub new_signatures: usize,
    /// In how many seconds the first of them must be renewed.
    pub due_in: Option<u32>,
}

impl Account {
    /// Adds the account of another signer.
    pub fn add(&mut self, other: Self) {
        self.made.extend(other.made);
        self.new_signatures += other.new_signatures;
        self.due_in = self.due_in.into_iter().chain(other.due_in).min();
    }
}

impl Signer {
    /// A signer that reuses earlier signatures.
    pub fn with_cache(kept: Arc<SignatureCache>) -> Self {
        Self {
            kept: Some(kept),
            ..Self::default()
        }
    }

    /// The account of everything that was signed since the last call.
    pub fn account(&mut self) -> Account {
        let Self {
            made,
            new_signatures,
            due_in,
            ..
        } = self;
        Account {
            made: std::mem::take(made),
            new_signatures: std::mem::take(new_signatures),
            due_in: due_in.take(),
        }
    }

    /// Signs a set with each key that signs such sets, and passes the RDATA of each RRSIG record to
    /// `each`: everything before the signature, and the signature. `rdatas` must be in canonical
    /// order (RFC 4034 §6.3), without duplicates.
    ///
    /// The asterisk of a wildcard does not count as a label (RFC 4034 §3.1.3), so that the
    /// signature is valid for every name that the wildcard matches.
    pub fn sign<'d>(
        &mut self,
        keys: &ZoneKeys,
        set: SetName<'_>,
        rdatas: impl Iterator<Item = &'d [u8]>,
        validity: Validity,
        mut each: impl FnMut(&[u8], &Signature),
    ) {
        let apex = keys.zone().as_wire();
        let labels = label_count(set.owner) - usize::from(is_wildcard(set.owner));
        let whole = validity;
        let times = keys.times();
        let validity =
            validity.jittered(pointsman_wire::hash_name(set.owner) ^ u64::from(set.rtype.0) << 40);
        let Self {
            message,
            kept,
            made,
            new_signatures,
            due_in,
        } = self;
        message.clear();
        message.extend(set.rtype.0.to_be_bytes());
        message.extend([0, labels as u8]);
        message.extend(set.ttl.to_be_bytes());
        message.extend(validity.expiration.to_be_bytes());
        message.extend(validity.inception.to_be_bytes());
        message.extend([0, 0]);
        message.extend_from_slice(apex);
        let head = HEAD + apex.len();
        for rdata in rdatas {
            message.extend_from_slice(set.owner);
            message.extend(set.rtype.0.to_be_bytes());
            message.extend(Class::IN.0.to_be_bytes());
            message.extend(set.ttl.to_be_bytes());
            message.extend((rdata.len() as u16).to_be_bytes());
            message.extend_from_slice(rdata);
        }

        let signers = match set.rtype {
            RecordType::DNSKEY | RecordType::CDS | RecordType::CDNSKEY => keys.key_signers(),
            _ => keys.zone_signers(),
        };
        for key in signers {
            message[2] = key.algorithm().number();
            message[HEAD - 2..HEAD].copy_from_slice(&key.tag().to_be_bytes());
            let Some(kept) = kept else {
                each(&message[..head], &key.sign(message));
                continue;
            };

            let digest = digest_of(message, TIMES, key);
            let known = kept
                .find(&digest, whole, times)
                .copied()
                .unwrap_or_else(|| {
                    *new_signatures += 1;
                    CachedSignature::new(digest, validity, key.sign(message))
                });
            let left = known
                .expiration
                .wrapping_sub(whole.inception.wrapping_add(SKEW));
            let due =
                left.saturating_sub(u32::try_from(times.refresh.as_secs()).unwrap_or(u32::MAX));
            *due_in = due_in.iter().copied().chain([due]).min();
            let times = [
                known.expiration.to_be_bytes(),
                known.inception.to_be_bytes(),
            ]
            .concat();
            let head = [&message[..TIMES.start], &times, &message[TIMES.end..head]].concat();
            each(&head, &known.signature);
            made.push(known);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SignatureTimes;
    use pointsman_base::Timestamp;

    /// Signatures are already valid for validators whose clocks are an hour behind. None is valid
    /// for longer than configured, or expires before it is renewed.
    #[test]
    fn signatures_are_valid_from_before_signing_until_renewal() {
        const MADE: u32 = 1_800_000_000;
        let day = std::time::Duration::from_secs(24 * 3600);
        for (validity, refresh) in [(14 * day, 5 * day), (14 * day, day / 24), (day, day / 2)] {
            let times = SignatureTimes { validity, refresh };
            let whole = Validity::from(Timestamp::from_second(i64::from(MADE)).unwrap(), times);
            let spans: Vec<_> = (0..2000u64)
                .map(|seed| whole.jittered(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15)))
                .map(|one| (MADE - one.inception, one.expiration - MADE))
                .collect();
            let ends = spans.iter().map(|(_, after)| u64::from(*after));
            assert!(spans.iter().all(|(before, _)| *before >= 3600), "{times:?}");
            assert!(
                ends.clone().all(|after| after <= validity.as_secs()),
                "{times:?}"
            );
            let first = ends.clone().min().unwrap();
            assert!(
                first >= times.renewed_after().as_secs() + refresh.as_secs(),
                "{times:?}: {first}"
            );

            // They do not expire all at once.
            assert!(
                ends.max().unwrap() - first > validity.as_secs() / 25,
                "{times:?}"
            );
        }
    }
}

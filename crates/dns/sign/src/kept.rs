//! A cache of earlier signatures, so that only new records are signed after a change or a restart.
//!
//! The cache key covers the signed data and the signing key, but not the validity period. An
//! earlier signature that stays valid for long enough is reused.

use std::collections::HashMap;
use std::time::Duration;

use ring::digest::{Context, SHA256, digest};

use super::validity::{SKEW, Validity};
use super::{SIGNATURE_OCTETS, Signature, SignatureTimes, SigningKey};

/// Bytes of the SHA-256 digest that are used: more than enough to distinguish the record sets of a
/// zone.
const DIGEST_OCTETS: usize = 16;
/// Size of an entry: digest, inception, expiration, signature.
const ENTRY: usize = DIGEST_OCTETS + 8 + SIGNATURE_OCTETS;
const HEAD: &[u8] = b"pointsman signatures 1\n";

type Digest = [u8; DIGEST_OCTETS];

/// One signature.
#[derive(Clone, Copy, Debug)]
pub struct CachedSignature {
    digest: Digest,
    pub(super) inception: u32,
    pub(super) expiration: u32,
    pub(super) signature: Signature,
}

/// Signatures by the digest of what they sign.
#[derive(Debug, Default)]
pub struct SignatureCache(HashMap<Digest, CachedSignature>);

impl SignatureCache {
    /// Parses the output of [`SignatureCache::octets`]. Damaged data gives an empty cache.
    pub fn read(octets: &[u8]) -> Self {
        let whole = octets
            .split_last_chunk::<32>()
            .filter(|(rest, sum)| digest(&SHA256, rest).as_ref() == *sum);
        let entries = whole
            .and_then(|(rest, _)| rest.strip_prefix(HEAD))
            .unwrap_or_default();
        let number = |octets: &[u8]| {
            octets
                .first_chunk()
                .map_or(0, |four| u32::from_be_bytes(*four))
        };
        let made = entries.as_chunks::<ENTRY>().0.iter().filter_map(|entry| {
            let (digest, rest) = entry.split_first_chunk()?;
            let (times, signature) = rest.split_at(8);
            let inception = number(times);
            let expiration = number(&times[4..]);
            Some((
                *digest,
                CachedSignature {
                    digest: *digest,
                    inception,
                    expiration,
                    signature: *signature.first_chunk()?,
                },
            ))
        });
        Self(made.collect())
    }

    /// These signatures together with newer ones, which replace those over the same data.
    pub fn with(&self, newer: Vec<CachedSignature>) -> Vec<CachedSignature> {
        let mut all = self.0.clone();
        all.extend(newer.into_iter().map(|made| (made.digest, made)));
        all.into_values().collect()
    }

    /// The content of the file that keeps these signatures.
    pub fn octets(made: &[CachedSignature]) -> Vec<u8> {
        let mut octets = Vec::with_capacity(HEAD.len() + made.len() * ENTRY + 32);
        octets.extend_from_slice(HEAD);
        for CachedSignature {
            digest,
            inception,
            expiration,
            signature,
        } in made
        {
            octets.extend_from_slice(digest);
            octets.extend(inception.to_be_bytes());
            octets.extend(expiration.to_be_bytes());
            octets.extend_from_slice(signature);
        }

        let sum = digest(&SHA256, &octets);
        octets.extend_from_slice(sum.as_ref());
        octets
    }

    /// The signature with this digest, if it stays valid for long enough.
    pub(super) fn find(
        &self,
        digest: &Digest,
        validity: Validity,
        times: SignatureTimes,
    ) -> Option<&CachedSignature> {
        let made = self.0.get(digest)?;
        let now = validity.inception.wrapping_add(SKEW);
        let seconds = |span: Duration| i64::try_from(span.as_secs()).unwrap_or(i64::MAX);
        let after = |time: u32| i64::from(time.wrapping_sub(now) as i32);

        // Half of the renewal interval must be left: otherwise each change of the zone would bring
        // the next renewal closer.
        let least = seconds(times.refresh + times.renewed_after() / 2);
        let fits = (least..=after(validity.expiration)).contains(&after(made.expiration));

        // A signature that was made while the clock was ahead may not be valid yet.
        (fits && after(made.inception) <= -i64::from(SKEW)).then_some(made)
    }
}

impl CachedSignature {
    pub(super) fn new(digest: Digest, validity: Validity, signature: Signature) -> Self {
        Self {
            digest,
            inception: validity.inception,
            expiration: validity.expiration,
            signature,
        }
    }
}

/// The digest of everything that a key signs, except for the times.
pub(super) fn digest_of(message: &[u8], times: std::ops::Range<usize>, key: &SigningKey) -> Digest {
    let mut context = Context::new(&SHA256);
    context.update(key.public());
    context.update(&message[..times.start]);
    context.update(&message[times.end..]);
    let digest = context.finish();
    *digest
        .as_ref()
        .first_chunk()
        .expect("SHA-256 has 32 octets")
}

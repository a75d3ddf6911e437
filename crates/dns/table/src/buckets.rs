//! Binds each client to one of several candidates (usually regions) by weighted rendezvous hashing,
//! calculated in advance for a fixed number of buckets of clients.
//!
//! Each candidate has a score in each bucket, which depends only on the candidate's name and the
//! bucket's number; the best score gets the bucket (Thaler and Ravishankar 1998; weights as in
//! Schindelhauer and Schomaker 2005: −log(u) / weight, the lowest wins). If a candidate disappears,
//! only its buckets move to others, and when it returns, only they move back. There is no
//! randomness and no floating point arithmetic, so all sites get the same result, also after a
//! restart.

use std::collections::HashMap;
use std::sync::Arc;

use pointsman_base::{Prefix, mix};
use pointsman_config::StickyPrefix;
use pointsman_policy::Portion;

/// Number of buckets, enough to meet a share within about one percent.
const BUCKETS: usize = 1 << BUCKET_BITS;
const BUCKET_BITS: u32 = 12;
/// Makes ranks independent of the buckets of any `sticky` policy. All sites and releases must use
/// the same value.
const RANK_SALT: u64 = u64::from_be_bytes(*b"steering");
/// How many results are cached. Most services have the same regions, and so the same result.
const REMEMBERED_MAX: usize = 256;

/// The candidate that each bucket is bound to.
pub(super) type BucketTable = Arc<[u8; BUCKETS]>;

/// Calculates which candidate each bucket is bound to, and caches the results.
#[derive(Debug, Default)]
pub(super) struct Buckets {
    known: HashMap<Vec<(u64, u32)>, BucketTable>,
    /// The list that [`Buckets::shared`] has returned last.
    last: Arc<Vec<BucketTable>>,
}

impl Buckets {
    /// For each bucket, the position in `candidates` of the candidate that it is bound to. A
    /// candidate is given as the hash of its name and its weight, which is above zero; there are at
    /// most 256.
    pub(super) fn of(&mut self, candidates: &[(u64, u32)]) -> BucketTable {
        if let Some(known) = self.known.get(candidates) {
            return Arc::clone(known);
        }

        let mut buckets = [0; BUCKETS];
        for (number, bucket) in buckets.iter_mut().enumerate() {
            *bucket = winner(number as u64, candidates) as u8;
        }

        if self.known.len() >= REMEMBERED_MAX {
            self.known.clear();
        }

        let buckets = Arc::new(buckets);
        self.known.insert(candidates.to_vec(), Arc::clone(&buckets));
        buckets
    }

    /// The tables of one service, as a list that it shares with the previous service if that has
    /// the same tables.
    pub(super) fn shared(&mut self, tables: &[BucketTable]) -> Option<Arc<Vec<BucketTable>>> {
        if tables.is_empty() {
            return None;
        }

        if !self
            .last
            .iter()
            .map(Arc::as_ptr)
            .eq(tables.iter().map(Arc::as_ptr))
        {
            self.last = Arc::new(tables.to_vec());
        }

        Some(Arc::clone(&self.last))
    }
}

/// The bucket of a client, by its network and the service's salt.
#[inline]
pub(super) fn bucket_of(client: &Prefix, prefix: StickyPrefix, salt: u64) -> usize {
    let network = client.shortened(prefix.bits(client));
    let hash = match network.first() {
        std::net::IpAddr::V4(v4) => mix(salt ^ mix(u64::from(v4.to_bits()))),
        std::net::IpAddr::V6(v6) => {
            let bits = v6.to_bits();
            mix(mix(salt ^ mix((bits >> 64) as u64)).wrapping_add(bits as u64))
        }
    };

    (hash >> (u64::BITS - BUCKET_BITS)) as usize
}

/// The rank of a client, which decides when a ramp or spill moves it; see [`Portion`].
#[inline]
pub fn rank_of(client: &Prefix) -> u16 {
    const _: () = assert!(BUCKETS == Portion::ALL.ranks() as usize);
    bucket_of(client, StickyPrefix::default(), RANK_SALT) as u16
}

/// The position in `candidates` of the one that a client is bound to, without a compiled table.
pub fn bound_candidate(
    candidates: &[(u64, u32)],
    client: &Prefix,
    prefix: StickyPrefix,
    salt: u64,
) -> usize {
    winner(bucket_of(client, prefix, salt) as u64, candidates)
}

fn winner(bucket: u64, candidates: &[(u64, u32)]) -> usize {
    let scores = candidates
        .iter()
        .map(|(name, weight)| (cost(mix(name ^ mix(bucket))), *weight, *name));
    let mut best: Option<(usize, u64, u32, u64)> = None;
    for (position, (cost, weight, name)) in scores.enumerate() {
        let better = best.is_none_or(|(_, least, of, named)| {
            // cost / weight < least / of, without dividing; if both are equal, the name's hash
            // decides.
            let mine = u128::from(cost) * u128::from(of);
            let theirs = u128::from(least) * u128::from(weight);
            mine < theirs || (mine == theirs && name < named)
        });
        if better {
            best = Some((position, cost, weight, name));
        }
    }

    best.map_or(0, |(position, ..)| position)
}

/// −log2(number / 2⁶⁴), as a fixed-point number with 32 bits after the binary point.
fn cost(number: u64) -> u64 {
    const DIGITS: u32 = 32;
    let number = number | 1;
    let whole = u64::from(number.leading_zeros());

    // Scaled to between 1 and 2, with 63 bits after the binary point. Each squaring yields the next
    // binary digit of the logarithm.
    let mut rest = number << whole;
    let mut digits = 0u64;
    for _ in 0..DIGITS {
        let square = u128::from(rest) * u128::from(rest);
        let carries = square >> 127 == 1;
        digits = digits << 1 | u64::from(carries);
        rest = if carries {
            (square >> 64) as u64
        } else {
            (square >> 63) as u64
        };
    }

    // number / 2^64 is 2^−(whole + 1) times the scaled value, whose logarithm is in `digits`.
    ((whole + 1) << DIGITS) - digits
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidates(weights: &[(&str, u32)]) -> Vec<(u64, u32)> {
        weights
            .iter()
            .map(|(name, weight)| (pointsman_base::stable_hash(name.as_bytes()), *weight))
            .collect()
    }

    fn shares(candidates: &[(u64, u32)]) -> Vec<f64> {
        let buckets = Buckets::default().of(candidates);
        let count = |position| {
            buckets
                .iter()
                .filter(|bucket| usize::from(**bucket) == position)
                .count()
        };
        (0..candidates.len())
            .map(|position| count(position) as f64 / BUCKETS as f64)
            .collect()
    }

    #[test]
    fn costs_are_logarithms() {
        for number in [
            u64::MAX,
            1 << 63,
            3 << 62,
            0x1234_5678_9abc_def1,
            1 << 40 | 1,
            12345,
            1,
        ] {
            let expected = 64.0 - (number as f64).log2();
            let is = cost(number) as f64 / f64::from(2.0f32.powi(32));
            assert!(
                (is - expected).abs() < 1e-6,
                "{number}: {is} for {expected}"
            );
        }
    }

    #[test]
    fn weights_are_kept() {
        // Five standard deviations of 4096 draws.
        for weights in [
            &[("a", 1), ("b", 1)][..],
            &[("a", 70), ("b", 30)],
            &[("a", 1), ("b", 2), ("c", 97)],
        ] {
            let candidates = candidates(weights);
            let total: f64 = weights.iter().map(|(_, weight)| f64::from(*weight)).sum();
            for (is, (name, weight)) in shares(&candidates).into_iter().zip(weights) {
                let wanted = f64::from(*weight) / total;
                let slack = 5.0 * (wanted * (1.0 - wanted) / BUCKETS as f64).sqrt();
                assert!((is - wanted).abs() < slack, "{name} of {weights:?}: {is}");
            }
        }
    }

    #[test]
    fn only_clients_of_a_removed_candidate_move() {
        let all = candidates(&[("a", 5), ("b", 3), ("c", 2), ("d", 1)]);
        let mut buckets = Buckets::default();
        let before = buckets.of(&all);
        for gone in 0..all.len() {
            let mut left = all.clone();
            left.remove(gone);
            let after = buckets.of(&left);
            for (before, after) in before.iter().zip(after.iter()) {
                let before = all[usize::from(*before)];
                let after = left[usize::from(*after)];
                assert!(before == after || before == all[gone]);
            }
        }

        // The order of the candidates makes no difference.
        let mut turned = all.clone();
        turned.reverse();
        let other = buckets.of(&turned);
        assert!(
            before
                .iter()
                .zip(other.iter())
                .all(|(a, b)| all[usize::from(*a)] == turned[usize::from(*b)])
        );
    }

    #[test]
    fn a_higher_weight_only_gains_buckets() {
        let light = candidates(&[("a", 1), ("b", 1)]);
        let heavy = candidates(&[("a", 2), ("b", 1)]);
        let mut buckets = Buckets::default();
        let before = buckets.of(&light);
        let after = buckets.of(&heavy);
        assert!(
            before
                .iter()
                .zip(after.iter())
                .all(|(before, after)| before == after || *after == 0)
        );
    }

    #[test]
    fn results_never_change() {
        // All sites and all versions must agree on these values.
        let buckets = Buckets::default().of(&candidates(&[
            ("eu-west", 1),
            ("us-east", 1),
            ("ap-south", 1),
        ]));

        // Expected values from an independent implementation.
        assert_eq!(
            buckets[..16],
            [0, 0, 1, 1, 0, 1, 1, 2, 2, 2, 2, 0, 0, 0, 1, 0]
        );
        let client = |text: &str| Prefix::host(text.parse().unwrap());
        let salt = pointsman_base::stable_hash(b"storefront");
        let of = |text| bucket_of(&client(text), StickyPrefix::default(), salt);
        assert_eq!(
            [of("192.0.2.1"), of("192.0.2.255"), of("192.0.3.1")],
            [42, 42, 3692]
        );
        assert_eq!(
            [
                of("2001:db8:0:1::1"),
                of("2001:db8:0:ff::1"),
                of("2001:db8:0:100::")
            ],
            [2094, 2094, 2062]
        );
    }
}

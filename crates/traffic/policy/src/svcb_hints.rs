//! Rewrites the address hints of HTTPS and SVCB records to match the addresses that a pool answers.

use pointsman_config::Records;
use pointsman_wire::RecordType;

/// The target name follows the two octets of the priority (RFC 9460 §2.2).
const TARGET_OFFSET: usize = 2;
/// The keys of `ipv4hint` and `ipv6hint` (RFC 9460 §14.3.2).
const IPV4_HINT: u16 = 4;
const IPV6_HINT: u16 = 6;

/// The data of an HTTPS or SVCB record, with the `answered` addresses in the hints that refer to
/// the pool. `pool` has all addresses of the pool. Returns `None` if the data is malformed.
pub(crate) fn with_answered_hints(
    rdata: &[u8],
    pool: &Records,
    answered: &Records,
) -> Option<Vec<u8>> {
    let mut root_label = TARGET_OFFSET;
    while let length @ 1.. = *rdata.get(root_label)? {
        root_label += 1 + usize::from(length);
    }

    // The target "." stands for the name of the record itself.
    let targets_own_name = root_label == TARGET_OFFSET;
    let (priority_and_target, mut parameters) = rdata.split_at(root_label + 1);

    let mut rewritten = priority_and_target.to_vec();
    while let Some((header, rest)) = parameters.split_first_chunk::<4>() {
        let key = u16::from_be_bytes([header[0], header[1]]);
        let length = u16::from_be_bytes([header[2], header[3]]);
        let (value, rest) = rest.split_at_checked(length.into())?;
        parameters = rest;

        let hint = answered_hint(key, value, targets_own_name, pool, answered);
        let value = hint.as_deref().unwrap_or(value);
        rewritten.extend(key.to_be_bytes());
        rewritten.extend((value.len() as u16).to_be_bytes());
        rewritten.extend(value);
    }

    Some(rewritten)
}

/// The new value of a parameter; `None` if it is not a hint that refers to the pool.
///
/// A hint refers to the pool if the record's target is its own name, or if the hint has one of the
/// pool's addresses.
fn answered_hint(
    key: u16,
    value: &[u8],
    targets_own_name: bool,
    pool: &Records,
    answered: &Records,
) -> Option<Vec<u8>> {
    let (rtype, address_length) = match key {
        IPV4_HINT => (RecordType::A, 4),
        IPV6_HINT => (RecordType::AAAA, 16),
        _ => return None,
    };

    let is_hinted = |address: &[u8]| value.chunks(address_length).any(|hinted| hinted == address);
    let has_pool_address = pool.set(rtype)?.iter().any(|address| is_hinted(address));
    if !has_pool_address && !targets_own_name {
        return None;
    }

    Some(answered.set(rtype)?.concat())
}

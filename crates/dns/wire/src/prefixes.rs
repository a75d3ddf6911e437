//! APL records: lists of networks (RFC 3123).

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};

use super::words::{Word, Words};

/// Length of what precedes an address: the family, the prefix length, and the negation flag with
/// the address's length.
const HEAD: usize = 4;
/// Flag in the address length octet: the network is excluded.
const NOT: u8 = 0x80;

/// Whether these octets are a valid list.
pub(super) fn are_prefixes(mut rest: &[u8]) -> bool {
    while !rest.is_empty() {
        let Some((item, after)) = split(rest) else {
            return false;
        };
        // Zeros at the end of an address must be left out (RFC 3123 §4).
        if item.address.last() == Some(&0) {
            return false;
        }
        rest = after;
    }
    true
}

/// Reads `1:192.0.2.0/24 !2:2001:db8::/32`, to the end.
pub(super) fn parse<'a>(words: &mut impl Words<'a>, out: &mut Vec<u8>) -> Result<(), String> {
    while let Some(word) = words.next_word()? {
        item(&word, out).ok_or_else(|| {
            format!(
                "`{}` is not a network like 1:192.0.2.0/24 or !2:2001:db8::/32",
                word.shown()
            )
        })?;
    }
    Ok(())
}

/// Writes what [`parse`] reads.
pub(super) fn write(mut rest: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let mut space = "";
    while !rest.is_empty() {
        let (
            Item {
                not,
                family,
                length,
                address,
            },
            after,
        ) = split(rest).ok_or(fmt::Error)?;
        let mut whole = [0; 16];
        whole
            .get_mut(..address.len())
            .ok_or(fmt::Error)?
            .copy_from_slice(address);
        write!(f, "{space}{}{family}:", if not { "!" } else { "" })?;
        match (family, whole) {
            (1, [a, b, c, d, ..]) => write!(f, "{}", Ipv4Addr::new(a, b, c, d))?,
            _ => write!(f, "{}", Ipv6Addr::from(whole))?,
        }

        write!(f, "/{length}")?;
        space = " ";
        rest = after;
    }

    Ok(())
}

struct Item<'a> {
    not: bool,
    family: u16,
    length: u8,
    address: &'a [u8],
}

fn split(rest: &[u8]) -> Option<(Item<'_>, &[u8])> {
    let ([high, low, length, octets], rest) = rest.split_first_chunk::<HEAD>()?;
    let (family, octets_max) = match u16::from_be_bytes([*high, *low]) {
        1 => (1, 4),
        2 => (2, 16),
        _ => return None,
    };
    let (address, after) = rest.split_at_checked(usize::from(octets & !NOT))?;
    let fits = address.len() <= octets_max && usize::from(*length) <= octets_max * 8;
    fits.then_some((
        Item {
            not: octets & NOT != 0,
            family,
            length: *length,
            address,
        },
        after,
    ))
}

fn item(word: &Word<'_>, out: &mut Vec<u8>) -> Option<()> {
    let text = std::str::from_utf8(word.text).ok()?;
    let (not, text) = text.strip_prefix('!').map_or((0, text), |text| (NOT, text));
    let (family, network) = text.split_once(':')?;
    let (address, length) = network.split_once('/')?;
    let (family, octets) = match family {
        "1" => (1u8, address.parse::<Ipv4Addr>().ok()?.octets().to_vec()),
        "2" => (2, address.parse::<Ipv6Addr>().ok()?.octets().to_vec()),
        _ => return None,
    };
    let length = Word::plain(length.as_bytes())
        .number(octets.len() as u8 * 8)
        .ok()?;
    let used = octets
        .iter()
        .rposition(|octet| *octet != 0)
        .map_or(0, |last| last + 1);
    out.extend([0, family, length, not | used as u8]);
    out.extend_from_slice(&octets[..used]);
    Some(())
}

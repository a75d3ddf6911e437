//! Parts of records that describe hosts: gateways of IPSECKEY (RFC 4025), relays of AMTRELAY (RFC
//! 8777), host identities of HIP (RFC 8005).

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};

use super::encoding::{append_base64, from_hex, write_base64, write_hex};
use super::raw::{ShowName, append_name, name_len};
use super::words::{Word, Words};

/// Flag in the relay type octet: the relay may be contacted without a discovery message first (RFC
/// 8777 §4.2.2).
const DISCOVERY: u8 = 0x80;
/// Length of what precedes a host's tag: the tag's length, the algorithm, the key's length.
const HOST_HEAD: usize = 4;

/// Length of a gateway with the type and algorithm before it.
pub(super) fn gateway_len(rest: &[u8]) -> Option<usize> {
    address_len(*rest.first()?, rest.get(2..)?).map(|len| len + 2)
}

/// Length of a relay with the type before it.
pub(super) fn relay_len(rest: &[u8]) -> Option<usize> {
    let (first, rest) = rest.split_first()?;
    address_len(first & !DISCOVERY, rest).map(|len| len + 1)
}

/// Length of a host's tag and key, with the lengths and algorithm before them.
pub(super) fn host_len(rest: &[u8]) -> Option<usize> {
    let [tag, _, high, low] = *rest.first_chunk::<HOST_HEAD>()?;
    let key = u16::from_be_bytes([high, low]);
    (tag > 0 && key > 0).then_some(HOST_HEAD + usize::from(tag) + usize::from(key))
}

/// Reads `1 2 192.0.2.38`: type, algorithm, gateway.
pub(super) fn parse_gateway<'a>(
    words: &mut impl Words<'a>,
    origin: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let kind = next(words)?.number(u8::MAX)?;
    out.extend([kind, next(words)?.number(u8::MAX)?]);
    parse_address(kind, &next(words)?, origin, out)
}

/// Reads `0 1 203.0.113.15`: whether discovery is optional, type, relay.
pub(super) fn parse_relay<'a>(
    words: &mut impl Words<'a>,
    origin: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let discovery = next(words)?;
    let discovery = match discovery.text {
        b"0" => 0,
        b"1" => DISCOVERY,
        _ => return Err(format!("`{}` is neither 0 nor 1", discovery.shown())),
    };
    let kind = next(words)?.number(DISCOVERY - 1)?;
    out.push(discovery | kind);
    parse_address(kind, &next(words)?, origin, out)
}

/// Reads `2 200100107B1A74DF365639CC39F1D578 AwEAAbdx`: algorithm, tag, key.
pub(super) fn parse_host<'a>(words: &mut impl Words<'a>, out: &mut Vec<u8>) -> Result<(), String> {
    let algorithm = next(words)?.number(u8::MAX)?;
    let start = out.len();
    out.extend([0, algorithm, 0, 0]);
    let tag = next(words)?;
    let is_hex = from_hex(tag.text, out);
    let tag_len = u8::try_from(out.len() - start - HOST_HEAD)
        .ok()
        .filter(|len| is_hex && *len > 0);
    out[start] = tag_len.ok_or_else(|| format!("`{}` is not a tag in hexadecimal", tag.shown()))?;
    let key = next(words)?;
    let key_at = out.len();
    let is_key = append_base64(key.text, out);
    let key_len = u16::try_from(out.len() - key_at)
        .ok()
        .filter(|len| is_key && *len > 0);
    let key_len = key_len.ok_or_else(|| format!("`{}` is not a key in base 64", key.shown()))?;
    out[start + 2..start + HOST_HEAD].copy_from_slice(&key_len.to_be_bytes());
    Ok(())
}

/// Writes what [`parse_gateway`] reads.
pub(super) fn write_gateway(octets: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let [kind, algorithm, address @ ..] = octets else {
        return Err(fmt::Error);
    };
    write!(f, "{kind} {algorithm} ")?;
    write_address(address, *kind, f)
}

/// Writes what [`parse_relay`] reads.
pub(super) fn write_relay(octets: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let [first, address @ ..] = octets else {
        return Err(fmt::Error);
    };
    let kind = first & !DISCOVERY;
    write!(f, "{} {kind} ", first >> 7)?;
    write_address(address, kind, f)
}

/// Writes what [`parse_host`] reads.
pub(super) fn write_host(octets: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let [tag_len, algorithm, _, _, rest @ ..] = octets else {
        return Err(fmt::Error);
    };

    let (tag, key) = rest
        .split_at_checked(usize::from(*tag_len))
        .ok_or(fmt::Error)?;
    write!(f, "{algorithm} ")?;
    write_hex(tag, f)?;
    f.write_str(" ")?;
    write_base64(key, f)
}

/// An empty error message means that a word is missing.
fn next<'a>(words: &mut impl Words<'a>) -> Result<Word<'a>, String> {
    words.next_word()?.ok_or_else(String::new)
}

/// The length of an address by its type. RFC 4025 §2.3 and RFC 8777 §4.2.3 have the same types:
/// none, an IPv4 address, an IPv6 address, a name.
fn address_len(kind: u8, rest: &[u8]) -> Option<usize> {
    match kind {
        0 => Some(0),
        1 => Some(4),
        2 => Some(16),
        3 => name_len(rest),
        _ => None,
    }
}

fn parse_address(
    kind: u8,
    word: &Word<'_>,
    origin: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let text = std::str::from_utf8(word.text).unwrap_or_default();
    let wrong = |what: &str| format!("`{}` is not {what}, as type {kind} requires", word.shown());
    match kind {
        0 if text == "." => {}
        0 => return Err(wrong("`.`")),
        1 => out.extend(
            text.parse::<Ipv4Addr>()
                .map_err(|_| wrong("an IPv4 address"))?
                .octets(),
        ),
        2 => out.extend(
            text.parse::<Ipv6Addr>()
                .map_err(|_| wrong("an IPv6 address"))?
                .octets(),
        ),
        3 => append_name(word.text, origin, out)
            .map_err(|why| format!("`{}`: {why}", word.shown()))?,
        _ => return Err(format!("{kind} is not a type from 0 to 3")),
    }

    Ok(())
}

fn write_address(address: &[u8], kind: u8, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match (
        kind,
        address.first_chunk::<4>(),
        address.first_chunk::<16>(),
    ) {
        (0, ..) => f.write_str("."),
        (1, Some(octets), _) => write!(f, "{}", Ipv4Addr::from(*octets)),
        (2, _, Some(octets)) => write!(f, "{}", Ipv6Addr::from(*octets)),
        (3, ..) => write!(f, "{}", ShowName(address)),
        _ => Err(fmt::Error),
    }
}

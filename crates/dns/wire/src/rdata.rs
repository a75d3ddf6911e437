//! Converts RDATA to text and back, using the table of fields.

#[cfg(test)]
mod tests;

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use super::encoding::{
    append_base64, from_base32, from_hex, write_base32, write_base64, write_hex,
};
use super::field::{Field, split_rdata};
use super::raw::{ShowName, append_name, name_len};
use super::svcb::write_octet;
use super::types::{read_bitmap, write_bitmap};
use super::words::{Word, WordKind, Words, seconds};
use super::{RecordType, gateway, location, prefixes, svcb};

/// Longest RDATA (RFC 1035 §3.2.1).
pub(crate) const RDATA_OCTETS_MAX: usize = 65_535;

/// Reads an RDATA as a master file writes it, and appends its wire form, with names uncompressed
/// and in lower case. The generic form `\# length hex` is accepted for every type; if the type is
/// known, the octets must be valid for it (RFC 3597 §5).
///
/// # Errors
/// A message about the last word read, or about a missing word. The content appended to `out` is
/// then unspecified.
pub fn parse_rdata<'a>(
    rtype: RecordType,
    words: &mut impl Words<'a>,
    origin: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let start = out.len();
    let mut first = words.next_word()?;
    if let Some(Word {
        text: b"\\#",
        kind: WordKind::Plain,
    }) = first
    {
        first = None;
        parse_generic(rtype, words, out)?;
    } else {
        let fields = rtype
            .fields()
            .ok_or_else(|| format!("{rtype} can only be written as `\\# length hex`"))?;
        for field in fields {
            let mut words = Ahead {
                first: &mut first,
                rest: words,
            };
            parse_field(*field, &mut words, origin, out).map_err(|why| {
                if why.is_empty() {
                    missing(rtype, *field)
                } else {
                    why
                }
            })?;
        }
    }

    if let Some(word) = first.or(words.next_word()?) {
        return Err(format!(
            "`{}` is one word too many for the {rtype} record",
            word.shown()
        ));
    }

    match out.len() - start {
        0..=RDATA_OCTETS_MAX => Ok(()),
        _ => Err(format!("the data is longer than {RDATA_OCTETS_MAX} octets")),
    }
}

/// A word that was already read, and the words after it.
struct Ahead<'w, 'a, W> {
    first: &'w mut Option<Word<'a>>,
    rest: &'w mut W,
}

impl<'a, W: Words<'a>> Words<'a> for Ahead<'_, 'a, W> {
    fn next_word(&mut self) -> Result<Option<Word<'a>>, String> {
        self.first
            .take()
            .map_or_else(|| self.rest.next_word(), |word| Ok(Some(word)))
    }
}

/// Reads the generic form, `\# 4 0A00 0001`.
fn parse_generic<'a>(
    rtype: RecordType,
    words: &mut impl Words<'a>,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let start = out.len();
    let len = words.next_word()?.ok_or("a length must follow `\\#`")?;
    let len = usize::from(len.number(u16::MAX)?);
    while let Some(word) = words.next_word()? {
        if !from_hex(word.text, out) {
            return Err(format!(
                "`{}` is not an even number of hexadecimal digits",
                word.shown()
            ));
        }
    }

    if out.len() - start != len {
        return Err(format!(
            "the length says {len} octets, but {} follow",
            out.len() - start
        ));
    }

    if rtype.fields().is_some() {
        let parts = split_rdata(rtype, &out[start..]);
        let parts = parts.ok_or_else(|| format!("these octets are not a valid {rtype} record"))?;

        // Names are stored in lower case, like those that are written as text.
        let mut at = start;
        let spans: Vec<_> = parts
            .iter()
            .map(|(field, part)| (field.is_name(), part.len()))
            .collect();
        for (is_name, len) in spans {
            if is_name {
                out[at..at + len].make_ascii_lowercase();
            }
            at += len;
        }
    }

    Ok(())
}

/// Reads one part. An empty error message means that a word is missing.
fn parse_field<'a>(
    field: Field,
    words: &mut impl Words<'a>,
    origin: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let mut next = || words.next_word()?.ok_or_else(String::new);
    match field {
        Field::Ipv4 => {
            let word = next()?;
            let address = std::str::from_utf8(word.text)
                .ok()
                .and_then(|text| text.parse::<Ipv4Addr>().ok());
            let address =
                address.ok_or_else(|| format!("`{}` is not an IPv4 address", word.shown()))?;
            out.extend_from_slice(&address.octets());
        }
        Field::Ipv6 => {
            let word = next()?;
            let address = std::str::from_utf8(word.text)
                .ok()
                .and_then(|text| text.parse::<Ipv6Addr>().ok());
            let address =
                address.ok_or_else(|| format!("`{}` is not an IPv6 address", word.shown()))?;
            out.extend_from_slice(&address.octets());
        }
        Field::OldName | Field::Name => {
            let word = next()?;
            if word.kind != WordKind::Plain {
                return Err(format!(
                    "\"{}\" is quoted, but a name must not be",
                    word.shown()
                ));
            }

            append_name(word.text, origin, out)
                .map_err(|why| format!("`{}`: {why}", word.shown()))?;
        }
        Field::Octet => out.push(next()?.number(u8::MAX)?),
        Field::Short => out.extend(next()?.number(u16::MAX)?.to_be_bytes()),
        Field::Long => out.extend(next()?.number(u32::MAX)?.to_be_bytes()),
        Field::Span => {
            let word = next()?;
            let value = seconds(word.text).ok_or_else(|| {
                format!(
                    "`{}` is not a number of seconds like 3600 or 1h",
                    word.shown()
                )
            })?;
            out.extend(value.to_be_bytes());
        }
        Field::Moment => out.extend(moment(&next()?)?.to_be_bytes()),
        Field::Type => {
            let word = next()?;
            out.extend(record_type(&word)?.0.to_be_bytes());
        }
        Field::CertType => out.extend(numbered(&next()?, CERT_TYPES, u16::MAX)?.to_be_bytes()),
        Field::Algorithm => out.push(numbered(&next()?, ALGORITHMS, u8::MAX)?),
        Field::Scheme => out.push(numbered(&next()?, SCHEMES, u8::MAX)?),
        Field::Nsap => {
            let word = next()?;
            let digits: Option<Vec<u8>> = word.text.get(2..).map(|rest| {
                rest.iter()
                    .copied()
                    .filter(|octet| *octet != b'.')
                    .collect()
            });
            let is_marked = word.text.starts_with(b"0x") || word.text.starts_with(b"0X");
            if !digits
                .is_some_and(|digits| is_marked && !digits.is_empty() && from_hex(&digits, out))
            {
                return Err(format!(
                    "`{}` is not an address like 0x47.0005.80",
                    word.shown()
                ));
            }
        }
        Field::Text => character_string(&next()?, out)?,
        Field::Texts => {
            character_string(&next()?, out)?;
            while let Some(word) = words.next_word()? {
                character_string(&word, out)?;
            }
        }
        Field::LongText => next()?.octets(out)?,
        Field::Tag => {
            let word = next()?;
            if !(1..=255).contains(&word.text.len())
                || !word.text.iter().all(u8::is_ascii_alphanumeric)
            {
                return Err(format!(
                    "`{}` is not a tag: use only letters and digits",
                    word.shown()
                ));
            }

            out.push(word.text.len() as u8);
            out.extend_from_slice(word.text);
        }
        Field::Hex => {
            let mut word = Some(next()?);
            while let Some(digits) = word {
                if !from_hex(digits.text, out) {
                    return Err(format!(
                        "`{}` is not an even number of hexadecimal digits",
                        digits.shown()
                    ));
                }
                word = words.next_word()?;
            }
        }
        Field::Base64 | Field::Key => {
            let first = match field {
                Field::Key => words.next_word()?,
                _ => Some(next()?),
            };
            let mut text = Vec::new();
            let mut word = first;
            while let Some(digits) = word {
                if !digits
                    .text
                    .iter()
                    .all(|digit| digit.is_ascii_alphanumeric() || b"+/=".contains(digit))
                {
                    return Err(format!("`{}` is not base 64", digits.shown()));
                }

                text.extend_from_slice(digits.text);
                word = words.next_word()?;
            }

            if !append_base64(&text, out) {
                return Err("the base 64 text is incomplete or wrongly padded".into());
            }
        }
        Field::Salt | Field::Hash => {
            let word = next()?;
            let length_at = out.len();
            out.push(0);
            let good = match field {
                Field::Salt => word.text == b"-" || from_hex(word.text, out),
                _ => from_base32(word.text, out) && out.len() > length_at + 1,
            };
            let len = if good {
                u8::try_from(out.len() - length_at - 1).ok()
            } else {
                None
            };
            out[length_at] = len.ok_or_else(|| match field {
                Field::Salt => {
                    format!(
                        "`{}` is neither `-` nor up to 255 octets in hexadecimal",
                        word.shown()
                    )
                }
                _ => format!("`{}` is not a hash in base 32", word.shown()),
            })?;
        }
        Field::Names => {
            while let Some(word) = words.next_word()? {
                append_name(word.text, origin, out)
                    .map_err(|why| format!("`{}`: {why}", word.shown()))?;
            }
        }
        Field::Gateway => gateway::parse_gateway(words, origin, out)?,
        Field::Relay => gateway::parse_relay(words, origin, out)?,
        Field::Host => gateway::parse_host(words, out)?,
        Field::Prefixes => prefixes::parse(words, out)?,
        Field::Types => {
            let mut types = Vec::new();
            while let Some(word) = words.next_word()? {
                types.push(record_type(&word)?);
            }
            write_bitmap(&mut types, out);
        }
        Field::Params => svcb::parse(words, out)?,
        Field::Eui48 => identifier::<6>(&next()?, out)?,
        Field::Eui64 => identifier::<8>(&next()?, out)?,
        Field::Locator => locator(&next()?, out)?,
        Field::Location => location::parse(words, out)?,
    }

    Ok(())
}

fn missing(rtype: RecordType, field: Field) -> String {
    let what = match field {
        Field::Octet | Field::Short | Field::Long => "a number",
        Field::Span => "a number of seconds",
        Field::Moment => "a time",
        Field::Type => "a type",
        Field::CertType => "a certificate type",
        Field::Algorithm => "an algorithm",
        Field::Ipv4 => "an IPv4 address",
        Field::Ipv6 => "an IPv6 address",
        Field::OldName | Field::Name | Field::Names => "a name",
        Field::Text | Field::Texts | Field::LongText => "a text",
        Field::Tag => "a tag",
        Field::Hex => "hexadecimal digits",
        Field::Nsap => "an address in hexadecimal",
        Field::Scheme => "a scheme",
        Field::Salt => "a salt",
        Field::Base64 | Field::Key => "base 64 text",
        Field::Gateway => "a type, an algorithm and a gateway",
        Field::Relay => "0 or 1, a type and a relay",
        Field::Host => "an algorithm, a tag and a key",
        Field::Prefixes => "networks",
        Field::Hash => "a hash",
        Field::Types => "types",
        Field::Params => "parameters",
        Field::Eui48 | Field::Eui64 => "an identifier",
        Field::Locator => "a locator",
        Field::Location => "a location",
    };
    format!("the {rtype} record is incomplete: {what} must follow")
}

fn character_string(word: &Word<'_>, out: &mut Vec<u8>) -> Result<(), String> {
    let length_at = out.len();
    out.push(0);
    word.octets(out)?;
    out[length_at] = u8::try_from(out.len() - length_at - 1)
        .map_err(|_| "a text is longer than 255 octets; split it into several quoted strings")?;
    Ok(())
}

fn record_type(word: &Word<'_>) -> Result<RecordType, String> {
    RecordType::parse(word.text).ok_or_else(|| format!("`{}` is not a record type", word.shown()))
}

/// A number, or the mnemonic for one.
fn numbered<N: TryFrom<u64> + Into<u64>>(
    word: &Word<'_>,
    named: &[(u16, &str)],
    max: N,
) -> Result<N, String> {
    match named
        .iter()
        .find(|(_, name)| name.as_bytes().eq_ignore_ascii_case(word.text))
    {
        Some((value, _)) => Word::plain(value.to_string().as_bytes()).number(max),
        None => word.number(max),
    }
}

/// `20260102030405`, or seconds since 1970 (RFC 4034 §3.2).
fn moment(word: &Word<'_>) -> Result<u32, String> {
    let wrong = || format!("`{}` is not a time like 20260102030405", word.shown());
    if word.text.len() != 14 {
        return word.number(u32::MAX).map_err(|_| wrong());
    }

    let text = std::str::from_utf8(word.text).map_err(|_| wrong())?;
    let time = DateTime::strptime("%Y%m%d%H%M%S", text).ok();
    let time = time.and_then(|time| time.to_zoned_datetime(TimeZone::UTC).ok());
    time.and_then(|time| u32::try_from(time.timestamp().as_second()).ok())
        .ok_or_else(wrong)
}

fn identifier<const N: usize>(word: &Word<'_>, out: &mut Vec<u8>) -> Result<(), String> {
    let parts: Vec<_> = word.text.split(|octet| *octet == b'-').collect();
    let good = parts.len() == N
        && parts
            .iter()
            .all(|part| part.len() == 2 && from_hex(part, out));
    if good {
        Ok(())
    } else {
        Err(format!(
            "`{}` is not {N} octets like 00-00-5e-00-53-2a",
            word.shown()
        ))
    }
}

fn locator(word: &Word<'_>, out: &mut Vec<u8>) -> Result<(), String> {
    let groups: Vec<_> = word.text.split(|octet| *octet == b':').collect();
    let good = groups.len() == 4
        && groups.iter().all(|group| {
            let digits = [&b"0000"[group.len().min(4)..], group].concat();
            (1..=4).contains(&group.len()) && from_hex(&digits, out)
        });
    if good {
        Ok(())
    } else {
        Err(format!(
            "`{}` is not a locator like 2001:0db8:1140:1000",
            word.shown()
        ))
    }
}

/// Prints an uncompressed RDATA as a master file writes it; in the generic form if it is not valid
/// for its type.
#[derive(Clone, Copy)]
pub struct ShowRdata<'a> {
    /// The record type.
    pub rtype: RecordType,
    /// The data in wire form.
    pub rdata: &'a [u8],
}

impl fmt::Display for ShowRdata<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(parts) = split_rdata(self.rtype, self.rdata) else {
            write!(f, "\\# {}", self.rdata.len())?;
            if !self.rdata.is_empty() {
                f.write_str(" ")?;
            }
            return write_hex(self.rdata, f);
        };

        for (n, (field, part)) in parts.into_iter().enumerate() {
            if n > 0
                && !matches!(
                    field,
                    Field::Types | Field::Params | Field::Key | Field::Names
                )
            {
                f.write_str(" ")?;
            }
            write_field(field, part, f)?;
        }

        Ok(())
    }
}

fn write_field(field: Field, part: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let number = || {
        part.iter()
            .fold(0u32, |value, octet| value << 8 | u32::from(*octet))
    };
    match field {
        Field::Octet | Field::Algorithm | Field::Short | Field::Long | Field::Span => {
            write!(f, "{}", number())
        }
        Field::Moment => match Timestamp::from_second(i64::from(number())) {
            Ok(time) => write!(f, "{}", time.strftime("%Y%m%d%H%M%S")),
            Err(_) => write!(f, "{}", number()),
        },
        Field::Type => write!(f, "{}", RecordType(number() as u16)),
        Field::Scheme => match SCHEMES
            .iter()
            .find(|(value, _)| u32::from(*value) == number())
        {
            Some((_, name)) => f.write_str(name),
            None => write!(f, "{}", number()),
        },
        Field::CertType => match CERT_TYPES
            .iter()
            .find(|(value, _)| u32::from(*value) == number())
        {
            Some((_, name)) => f.write_str(name),
            None => write!(f, "{}", number()),
        },
        Field::Ipv4 => write!(f, "{}", Ipv4Addr::from(number())),
        Field::Ipv6 => part.first_chunk::<16>().map_or(Err(fmt::Error), |octets| {
            write!(f, "{}", Ipv6Addr::from(*octets))
        }),
        Field::OldName | Field::Name => write!(f, "{}", ShowName(part)),
        Field::Text | Field::Texts => {
            let mut rest = part;
            while let Some((len, after)) = rest.split_first() {
                let (text, after) = after
                    .split_at_checked(usize::from(*len))
                    .ok_or(fmt::Error)?;
                write_quoted(text, f)?;
                rest = after;
                if !rest.is_empty() {
                    f.write_str(" ")?;
                }
            }

            Ok(())
        }
        Field::LongText => write_quoted(part, f),
        Field::Tag => part
            .iter()
            .skip(1)
            .try_for_each(|octet| write!(f, "{}", char::from(*octet))),
        Field::Hex => write_hex(part, f),
        Field::Nsap => {
            f.write_str("0x")?;
            write_hex(part, f)
        }
        Field::Salt if part.len() == 1 => f.write_str("-"),
        Field::Salt => write_hex(&part[1..], f),
        Field::Base64 => write_base64(part, f),
        Field::Key if part.is_empty() => Ok(()),
        Field::Key => {
            f.write_str(" ")?;
            write_base64(part, f)
        }
        Field::Names => {
            let mut rest = part;
            while let Some((name, after)) =
                name_len(rest).and_then(|len| rest.split_at_checked(len))
            {
                write!(f, " {}", ShowName(name))?;
                rest = after;
            }
            Ok(())
        }
        Field::Gateway => gateway::write_gateway(part, f),
        Field::Relay => gateway::write_relay(part, f),
        Field::Host => gateway::write_host(part, f),
        Field::Prefixes => prefixes::write(part, f),
        Field::Hash => write_base32(&part[1..], f),
        Field::Types => read_bitmap(part).try_for_each(|rtype| write!(f, " {rtype}")),
        Field::Params => svcb::write(part, f),
        Field::Eui48 | Field::Eui64 => part.iter().enumerate().try_for_each(|(n, octet)| {
            let dash = if n > 0 { "-" } else { "" };
            write!(f, "{dash}{octet:02x}")
        }),
        Field::Locator => part.chunks(2).enumerate().try_for_each(|(n, two)| {
            let colon = if n > 0 { ":" } else { "" };
            f.write_str(colon)?;
            two.iter().try_for_each(|octet| write!(f, "{octet:02x}"))
        }),
        Field::Location => location::write(part, f),
    }
}

fn write_quoted(text: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_str("\"")?;
    text.iter().try_for_each(|octet| write_octet(*octet, f))?;
    f.write_str("\"")
}

/// How to notify of a change (IANA "DSYNC: Location of Synchronization Endpoints").
const SCHEMES: &[(u16, &str)] = &[(1, "NOTIFY")];

/// DNSSEC algorithms that are still in use (IANA "DNS Security Algorithm Numbers").
const ALGORITHMS: &[(u16, &str)] = &[
    (5, "RSASHA1"),
    (7, "RSASHA1-NSEC3-SHA1"),
    (8, "RSASHA256"),
    (10, "RSASHA512"),
    (13, "ECDSAP256SHA256"),
    (14, "ECDSAP384SHA384"),
    (15, "ED25519"),
    (16, "ED448"),
];

/// Certificate types (RFC 4398 §2.1).
const CERT_TYPES: &[(u16, &str)] = &[
    (1, "PKIX"),
    (2, "SPKI"),
    (3, "PGP"),
    (4, "IPKIX"),
    (5, "ISPKI"),
    (6, "IPGP"),
    (7, "ACPKIX"),
    (8, "IACPKIX"),
    (253, "URI"),
    (254, "OID"),
];

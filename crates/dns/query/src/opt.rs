//! The OPT record of a reply (RFC 6891 §6.1). Its contents are known when the reply is started, so
//! that room can be reserved for it. It is written last.

use pointsman_wire::{ClientSubnet, Edns, Rcode, RecordType, Writer, option_code};

use super::cookie::COOKIE_OCTETS;
use super::explain::Explanation;
use super::transport::UDP_PAYLOAD;

/// Length of an OPT record without options.
const BARE_OCTETS: usize = 11;
/// The flag DO, in the first octet of the flags.
pub(super) const DNSSEC_OK: u8 = 1 << 7;
/// Length of an option's header: code and length.
const HEAD_OCTETS: usize = 4;
/// Replies are padded to a multiple of this many octets (RFC 8467 §4.1).
pub(super) const PADDING_BLOCK: usize = 468;

/// Contents of a reply's OPT record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Opt<'a> {
    pub(super) dnssec_ok: bool,
    /// Whether the client understands compact denials with NXDOMAIN (RFC 9824 §5.1).
    compact_ok: bool,
    /// Whether the zone uses compact denials.
    pub(super) compact: bool,
    /// The client subnet of the query, which the reply echoes.
    subnet: Option<ClientSubnet<'a>>,
    /// The prefix length for which the answer is valid.
    scope: u8,
    /// Client cookie and server cookie.
    pub(super) cookie: Option<[u8; COOKIE_OCTETS]>,
    /// The server's identifier (NSID); empty if it is not sent.
    pub(super) nsid: &'a str,
    /// How long the connection may be idle, in units of 100 ms.
    pub(super) keepalive: Option<u16>,
    /// The reason for the answer, which is sent only if there is room.
    pub(super) explanation: Option<Explanation>,
    /// Whether to pad the message to a whole number of blocks.
    pub(super) padded: bool,
}

impl<'a> Opt<'a> {
    /// The OPT record of the reply to a query with this EDNS data.
    #[inline]
    pub(super) fn to(edns: &Edns<'a>) -> Self {
        Self {
            dnssec_ok: edns.dnssec_ok,
            compact_ok: edns.compact_ok,
            compact: false,
            subnet: edns.options.subnet,
            scope: 0,
            cookie: None,
            nsid: "",
            keepalive: None,
            explanation: None,
            padded: false,
        }
    }

    /// Notes that the zone uses compact denials. Returns whether the client understands those that
    /// say NXDOMAIN.
    pub(super) fn set_compact(&mut self) -> bool {
        self.compact = true;
        self.compact_ok
    }

    /// The subnet of the client that a resolver asks for.
    #[inline]
    pub(super) fn subnet(&self) -> Option<&ClientSubnet<'a>> {
        self.subnet.as_ref()
    }

    /// Sets the prefix length, around the subnet in the query, of the network whose clients all get
    /// this answer. It starts as 0: the answer is the same for everybody.
    #[inline]
    pub(super) fn set_scope(&mut self, scope: u8) {
        self.scope = scope;
    }

    /// The room that the record needs. Explanation and padding are not included: they use what is
    /// left.
    #[inline]
    pub(super) fn octets(&self) -> usize {
        let subnet = self
            .subnet
            .map_or(0, |subnet| HEAD_OCTETS + subnet.octets_len());
        let cookie = self.cookie.map_or(0, |cookie| HEAD_OCTETS + cookie.len());
        let nsid = if self.nsid.is_empty() {
            0
        } else {
            HEAD_OCTETS + self.nsid.len()
        };
        let keepalive = self
            .keepalive
            .map_or(0, |units| HEAD_OCTETS + size_of_val(&units));
        BARE_OCTETS + subnet + cookie + nsid + keepalive
    }

    /// Appends the record; `None` if no room was reserved.
    #[inline]
    pub(super) fn write(&self, writer: &mut Writer<'_>, rcode: Rcode) -> Option<()> {
        // DO goes back as received (RFC 3225 §3).
        let flags = if self.dnssec_ok { DNSSEC_OK } else { 0 }
            | u8::from(self.compact && self.compact_ok) << 6;
        writer.put(&fixed_part(rcode, flags, 0))?;
        let start = writer.len();

        // Family, source prefix length and address go back as received (RFC 7871 §7.2.1). A
        // malformed query may have no subnet that can be sent back.
        if let Some(subnet) = &self.subnet {
            let (front, address) = subnet.echo(self.scope)?;
            put_head(
                writer,
                option_code::CLIENT_SUBNET,
                front.len() + address.len(),
            )?;
            writer.put(&front)?;
            writer.put(address)?;
        }

        if let Some(cookie) = &self.cookie {
            put_option(writer, option_code::COOKIE, cookie)?;
        }
        if !self.nsid.is_empty() {
            put_option(writer, option_code::NSID, self.nsid.as_bytes())?;
        }
        if let Some(units) = self.keepalive {
            put_option(writer, option_code::KEEPALIVE, &units.to_be_bytes())?;
        }
        if let Some(explanation) = self.explanation {
            explain(writer, explanation);
        }
        if self.padded {
            pad(writer);
        }

        let len = (writer.len() - start) as u16;
        if len > 0 {
            writer.patch(start - 2, &len.to_be_bytes());
        }

        Some(())
    }
}

/// An OPT record up to its options: name, type, our payload size, upper bits of the response code,
/// version, flags, and the length of the options.
#[inline]
pub(super) fn fixed_part(rcode: Rcode, flags: u8, length: u16) -> [u8; BARE_OCTETS] {
    let [length_high, length_low] = length.to_be_bytes();
    let [high, low] = UDP_PAYLOAD.to_be_bytes();
    [
        0,
        0,
        RecordType::OPT.0 as u8,
        high,
        low,
        (rcode.0 >> 4) as u8,
        0,
        flags,
        0,
        length_high,
        length_low,
    ]
}

#[inline]
fn put_head(writer: &mut Writer<'_>, code: u16, len: usize) -> Option<()> {
    let [a, b] = code.to_be_bytes();
    let [c, d] = (len as u16).to_be_bytes();
    writer.put(&[a, b, c, d])
}

#[inline]
fn put_option(writer: &mut Writer<'_>, code: u16, data: &[u8]) -> Option<()> {
    put_head(writer, code, data.len())?;
    writer.put(data)
}

/// Adds an extended error, unless that would make the answer too long (RFC 8914 §3).
#[cold]
fn explain(writer: &mut Writer<'_>, explanation: Explanation) {
    let (code, text) = explanation.code_and_text();
    let len = 2 + text.len();
    if HEAD_OCTETS + len <= writer.room()
        && put_head(writer, option_code::EXTENDED_ERROR, len).is_some()
        && writer.put(&code.to_be_bytes()).is_some()
    {
        // The room was checked above.
        let _ = writer.put(text.as_bytes());
    }
}

/// Pads the message to a whole number of blocks. If it is too long for that, it stays as it is.
fn pad(writer: &mut Writer<'_>) {
    let bare = writer.len() + HEAD_OCTETS;
    let len = bare.next_multiple_of(PADDING_BLOCK) - bare;
    if HEAD_OCTETS + len <= writer.room()
        && put_head(writer, option_code::PADDING, len).is_some()
        && let Some(gap) = writer.gap(len)
    {
        // The buffer may still hold an older message, which must not leak.
        gap.fill(0);
    }
}

#[cfg(test)]
mod tests {
    use pointsman_wire::{Message, Name, Options, ask};

    use super::*;

    /// Explanation and padding are either complete or left out (RFC 8914 §3).
    #[test]
    fn what_does_not_fit_is_left_out() {
        let query = ask(1, &Name::root(), RecordType::A, None);
        let options = Options::default();
        let mut opt = Opt::to(&Edns {
            payload: 1232,
            dnssec_ok: false,
            compact_ok: false,
            options,
        });
        opt.explanation = Some(Explanation::NotAuthoritative);
        opt.padded = true;
        let least = query.len() + BARE_OCTETS;
        let mut seen = std::collections::BTreeSet::new();
        for room in least..=PADDING_BLOCK + 1 {
            let mut out = [0xee; 512];
            let mut writer = Writer::new(&mut out, room);
            writer.put(&query).unwrap();
            opt.write(&mut writer, Rcode::REFUSED).unwrap();
            let len = writer.len();
            out[11] = 1;
            let message = Message::read(&out[..len]).unwrap_or_else(|why| panic!("{room}: {why}"));
            let options: Vec<_> = message
                .opt
                .unwrap()
                .options
                .iter()
                .map(|(code, _)| *code)
                .collect();
            assert!(
                len <= room && (!options.contains(&option_code::PADDING) || len == PADDING_BLOCK)
            );
            seen.insert(options);
        }

        let text = option_code::EXTENDED_ERROR;
        let padding = option_code::PADDING;
        assert_eq!(
            seen.into_iter().collect::<Vec<_>>(),
            [vec![], vec![text], vec![text, padding]]
        );
    }
}

//! The reply to one query.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use pointsman_wire::{Message, MessageRecord, Name, Rcode, RecordType, ShowRdata};

/// A response, or why there is none.
pub type Reply = Result<Response, NoReply>;

/// Why there is no response.
#[derive(Clone, Debug)]
pub enum NoReply {
    /// This machine cannot send the query, for example because it has no IPv6.
    NotSent(String),
    /// The server does not respond.
    Failed(String),
}

impl fmt::Display for NoReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::NotSent(why) | Self::Failed(why)) = self;
        f.write_str(why)
    }
}

/// A response, read without regard to the order of records and the case of names.
#[derive(Clone, Debug)]
pub struct Response(Message);

impl From<Message> for Response {
    fn from(message: Message) -> Self {
        Self(message)
    }
}

impl Response {
    /// Its response code.
    pub fn rcode(&self) -> Rcode {
        self.0.rcode()
    }

    /// Whether it says what exists, instead of reporting a failure.
    pub fn is_conclusive(&self) -> bool {
        matches!(self.rcode(), Rcode::NOERROR | Rcode::NXDOMAIN)
    }

    pub(super) fn is_authoritative(&self) -> bool {
        self.is_conclusive() && self.0.flag_names().any(|flag| flag == "aa")
    }

    /// The data of these records, in any section.
    pub(super) fn data(&self, owner: &Name, rtype: RecordType) -> BTreeSet<&[u8]> {
        let records = self.0.sections.iter().flatten();
        records
            .filter(|it| it.rtype == rtype && it.owner.eq_ignore_ascii_case(owner.as_wire()))
            .map(|it| &it.rdata[..])
            .collect()
    }

    /// The targets of a zone's NS records.
    pub fn name_servers(&self, zone: &Name) -> BTreeSet<Name> {
        self.data(zone, RecordType::NS)
            .into_iter()
            .filter_map(|wire| Name::from_wire(wire).ok())
            .collect()
    }

    /// The addresses of a host. A CNAME record is not followed, because a name server must not have
    /// one.
    pub fn addresses(&self, host: &Name) -> BTreeSet<IpAddr> {
        [RecordType::A, RecordType::AAAA]
            .into_iter()
            .flat_map(|rtype| self.data(host, rtype))
            .filter_map(pointsman_table::address)
            .collect()
    }

    /// The zone's serial, if the response is authoritative.
    pub fn serial(&self, zone: &Name) -> Option<u32> {
        if !self.is_authoritative() {
            return None;
        }
        soa_serial(self.data(zone, RecordType::SOA).first()?)
    }

    /// The answer for a name, as text.
    pub(super) fn answer(&self, name: &Name) -> String {
        let own = self.0.sections[0]
            .iter()
            .filter(|it| it.owner.eq_ignore_ascii_case(name.as_wire()));
        let texts: BTreeSet<_> = own
            .map(|MessageRecord { rtype, rdata, .. }| {
                ShowRdata {
                    rtype: *rtype,
                    rdata,
                }
                .to_string()
            })
            .collect();
        if texts.is_empty() {
            "no records".to_owned()
        } else {
            Vec::from_iter(texts).join(" ")
        }
    }
}

/// The serial is the first of the five numbers that end an SOA record.
pub(super) fn soa_serial(rdata: &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(
        *rdata.last_chunk::<20>()?.first_chunk()?,
    ))
}

//! An update message, parsed by hickory-proto.

use std::collections::BTreeSet;

use hickory_proto::op::{Message, UpdateMessage as _};
use hickory_proto::rr::{DNSClass, Name as HickoryName, Record};
use hickory_proto::serialize::binary::{BinEncodable, BinEncoder, NameEncoding};
use pointsman_wire::{Name, Rcode, RecordType, expand_rdata};

use crate::records::Rrset;

/// Evaluates an update to the zone with the given apex. The last argument returns what the zone has
/// at a name now. The result is the sets that change, each with its owner, or the response code of
/// a refusal.
///
/// The implementation, `pointsman_update_eval::evaluate`, is passed in because it depends on Tokio.
pub type Evaluate =
    fn(&Name, &UpdateMessage, &dyn Fn(&Name) -> NameContents) -> Result<Vec<(Name, Rrset)>, Rcode>;

/// Maximum number of records in the prerequisite section of an update, and separately in its update
/// section.
const RECORDS_MAX: usize = 2000;

/// An update message that was read.
#[derive(Clone, Debug)]
pub struct UpdateMessage(Message);

/// What a zone has at a name.
#[derive(Clone, Debug, Default)]
pub struct NameContents {
    /// Its record sets.
    pub sets: Vec<Rrset>,
    /// The sets that a service provides at the name. Prerequisites see these sets, but changes do
    /// not.
    pub given: Vec<Rrset>,
}

/// A change that deletes records.
#[derive(Clone, Debug)]
pub struct Deletion {
    /// The owner of the records.
    pub name: Name,
    /// Their type; [`RecordType::ANY`] for all.
    rtype: RecordType,
    /// The data of the record; `None` for all records.
    rdata: Option<Vec<u8>>,
}

impl Deletion {
    /// Whether it deletes all records of a set at its name.
    pub fn empties(&self, set: &Rrset) -> bool {
        let is_all = self
            .rdata
            .as_ref()
            .is_none_or(|rdata| set.records.iter().all(|record| record == rdata));
        [RecordType::ANY, set.rtype].contains(&self.rtype) && !set.records.is_empty() && is_all
    }
}

impl UpdateMessage {
    /// Reads a message without its signature.
    ///
    /// # Errors
    /// The response code for a message that cannot be read.
    pub fn read(message: &[u8]) -> Result<Self, Rcode> {
        let message = Message::from_vec(message).map_err(|_| Rcode::FORMERR)?;
        if message.zones().len() != 1 {
            return Err(Rcode::FORMERR);
        }
        if message.prerequisites().len().max(message.updates().len()) > RECORDS_MAX {
            return Err(Rcode::REFUSED);
        }
        Ok(Self(message))
    }

    /// The parsed message.
    pub fn message(&self) -> &Message {
        &self.0
    }

    /// The zone that is to be changed.
    pub fn zone(&self) -> Option<Name> {
        name_of(self.0.zones().first()?.name())
    }

    /// The names and types that the message changes; [`RecordType::ANY`] for all types of a name.
    pub fn changes(&self) -> impl Iterator<Item = (Name, RecordType)> {
        let each = self.0.updates().iter();
        each.filter_map(|record| {
            Some((
                name_of(&record.name)?,
                RecordType(record.record_type().into()),
            ))
        })
    }

    /// The changes that delete records.
    pub fn deletions(&self) -> impl Iterator<Item = Deletion> {
        self.0.updates().iter().filter_map(|record| {
            let rdata = match record.dns_class {
                DNSClass::ANY => None,
                DNSClass::NONE => Some(rdata_of(record)?),
                _ => return None,
            };
            Some(Deletion {
                name: name_of(&record.name)?,
                rtype: RecordType(record.record_type().into()),
                rdata,
            })
        })
    }

    /// All names that the message mentions.
    pub fn names(&self) -> BTreeSet<Name> {
        let all = self.0.prerequisites().iter().chain(self.0.updates());
        all.filter_map(|record| name_of(&record.name)).collect()
    }
}

/// Converts one of hickory's names.
pub fn name_of(name: &HickoryName) -> Option<Name> {
    Name::from_wire(&name.to_bytes().ok()?).ok()
}

/// The data of a record in the form of a zone: names uncompressed and in lower case.
pub fn rdata_of(record: &Record) -> Option<Vec<u8>> {
    let mut wire = Vec::new();
    let mut encoder = BinEncoder::new(&mut wire);
    encoder.set_name_encoding(NameEncoding::Uncompressed);
    record.data.emit(&mut encoder).ok()?;
    let rtype = RecordType(record.record_type().into());
    let mut out = Vec::new();
    expand_rdata(rtype, &wire, 0, wire.len(), &mut out)?;

    // A round trip through text normalises the data to what a zone file would give.
    let text = pointsman_wire::ShowRdata { rtype, rdata: &out }.to_string();
    pointsman_zone::parse_rdata(rtype, &text, &[0]).ok()
}

//! The meaning of a reply: response code, flags, and sections as sets with names in lower case.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use pointsman_base::{Diagnostics, Generation, Named, SourceText};
use pointsman_query::{Asker, Transport, WorkerState, answer};
use pointsman_table::{Image, Table};
use pointsman_wire::{Field, Message, MessageRecord, Name, Rcode, RecordType, ask, split_rdata};
use pointsman_zone as zone;

/// The parts of a reply that are compared.
#[derive(Clone, PartialEq, Eq)]
pub struct Reply {
    pub rcode: Rcode,
    /// All flags, such as AA and TC, except those that a server copies from the query.
    pub flags: BTreeSet<String>,
    /// Answer, authority and additional section; each record is a line of a master file.
    pub sections: [BTreeSet<String>; 3],
}

pub const ANSWER: usize = 0;
pub const AUTHORITY: usize = 1;
pub const ADDITIONAL: usize = 2;

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.rcode, self.flags)?;
        for section in &self.sections {
            f.write_str("\n  --")?;
            section
                .iter()
                .try_for_each(|record| write!(f, "\n  {record}"))?;
        }
        Ok(())
    }
}

impl Default for Reply {
    fn default() -> Self {
        Self {
            rcode: Rcode::NOERROR,
            flags: BTreeSet::new(),
            sections: Default::default(),
        }
    }
}

impl From<Message> for Reply {
    fn from(message: Message) -> Self {
        let kept = |word: &&str| !matches!(*word, "rd" | "ra" | "cd");
        Self {
            rcode: message.rcode(),
            flags: message
                .flag_names()
                .filter(kept)
                .map(str::to_owned)
                .collect(),
            sections: message
                .sections
                .map(|section| section.iter().map(line).collect()),
        }
    }
}

/// A record as a line of a master file, its names lower-cased (RFC 4343).
fn line(record: &MessageRecord) -> String {
    let mut record = record.clone();

    // Length bytes are below 64, so that lower-casing does not change them.
    record.owner.make_ascii_lowercase();
    if let Some(parts) = split_rdata(record.rtype, &record.rdata) {
        let folded = |(field, part): &(Field, &[u8])| {
            if field.is_name() {
                part.to_ascii_lowercase()
            } else {
                part.to_vec()
            }
        };
        record.rdata = parts.iter().flat_map(folded).collect();
    }

    record.to_string()
}

/// Compiles a single zone.
pub fn table(apex: &Name, text: &str) -> Result<Table, Diagnostics> {
    let mut no_files = |_: &Path| Err("no files here".to_owned());
    let (zone, _) = zone::parse(&SourceText::new("zone", text), apex, &mut no_files)?;
    let (image, _): (Arc<Image>, _) = Image::with_services(&[zone], &Named::default())?;
    Ok(Table::new(Generation(1), image, Vec::new()))
}

/// The engine's reply to a message; `None` if it does not answer.
pub fn engine(table: &Table, query: &[u8], over_tcp: bool) -> Option<Vec<u8>> {
    let transport = if over_tcp {
        Transport::Tcp
    } else {
        Transport::Udp
    };
    let asker = Asker {
        client: [127, 0, 0, 1].into(),
        transport,
    };
    let mut out = vec![0; 65_535];
    let mut worker = WorkerState::new(fastrand::Rng::with_seed(1), 0);
    let len = answer(query, &mut out, table, &asker, &mut worker)?;
    out.truncate(len);
    Some(out)
}

/// The engine's reply over a stream.
pub fn ours(table: &Table, name: &Name, rtype: RecordType) -> Message {
    let reply = engine(table, &ask(1, name, rtype, None), true).expect("it answers");
    Message::read(&reply).expect("the answer reads back")
}

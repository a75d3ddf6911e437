//! Dynamic update messages, and a client that sends them over TCP. Tests and benchmarks share this
//! file.
#![allow(
    dead_code,
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "each user needs a part of it"
)]

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use pointsman_base::from_base64;
use pointsman_config::TsigAlgorithm;
use pointsman_transfer::{NamedSecret, TsigSigner};
use pointsman_wire::{Name, Rcode, RecordType};
use pointsman_zone::parse_rdata;

const IN: u16 = 1;
const NONE: u16 = 254;
const ANY: u16 = 255;

/// An update message. Names are relative to its zone, and `@` is the apex.
#[derive(Clone, Debug)]
pub struct Update {
    zone: Name,
    /// The number of records and their octets: of the prerequisites, and of the changes.
    sections: [(u16, Vec<u8>); 2],
}

impl Update {
    pub fn of(zone: &str) -> Self {
        Self {
            zone: Name::parse(zone).unwrap(),
            sections: Default::default(),
        }
    }

    /// Adds a record, given as `NAME TTL TYPE DATA`.
    pub fn with(self, record: &str) -> Self {
        let [name, ttl, rtype, data] = record.splitn(4, ' ').collect::<Vec<_>>()[..] else {
            panic!("{record}")
        };
        self.record(1, name, rtype, IN, ttl.parse().unwrap(), Some(data))
    }

    /// Deletes a set, or all sets of a name with the type `ANY`.
    pub fn without(self, name: &str, rtype: &str) -> Self {
        self.record(1, name, rtype, ANY, 0, None)
    }

    /// Requires that a set exists, or that a name does with the type `ANY`.
    pub fn if_present(self, name: &str, rtype: &str) -> Self {
        self.record(0, name, rtype, ANY, 0, None)
    }

    /// Requires that a set or a name does not exist.
    pub fn if_absent(self, name: &str, rtype: &str) -> Self {
        self.record(0, name, rtype, NONE, 0, None)
    }

    fn record(
        mut self,
        section: usize,
        name: &str,
        rtype: &str,
        class: u16,
        ttl: u32,
        data: Option<&str>,
    ) -> Self {
        let rtype = if rtype == "ANY" {
            RecordType::ANY
        } else {
            RecordType::parse(rtype.as_bytes()).unwrap()
        };
        let rdata = data
            .map(|data| parse_rdata(rtype, data, self.zone.as_wire()).unwrap())
            .unwrap_or_default();
        let (count, octets) = &mut self.sections[section];
        *count += 1;
        if name != "@" {
            octets.extend(Name::parse(name).unwrap().as_wire().split_last().unwrap().1);
        }

        // A pointer to the zone's name.
        octets.extend([0xc0, 12]);
        octets.extend(
            [rtype.0, class]
                .iter()
                .flat_map(|number| number.to_be_bytes()),
        );
        octets.extend(ttl.to_be_bytes());
        octets.extend((rdata.len() as u16).to_be_bytes());
        octets.extend(rdata);
        self
    }

    /// The message without a signature.
    pub fn octets(&self) -> Vec<u8> {
        let [(prerequisites, required), (changes, changed)] = &self.sections;
        let header = [7, 5 << 11, 1, *prerequisites, *changes, 0].map(u16::to_be_bytes);
        [
            header.as_flattened(),
            self.zone.as_wire(),
            &[0, 6, 0, 1],
            required,
            changed,
        ]
        .concat()
    }
}

/// A TSIG key, given its secret in base 64.
pub fn key(name: &str, algorithm: TsigAlgorithm, secret: &str) -> Arc<NamedSecret> {
    let octets = from_base64(secret).unwrap();
    Arc::new(NamedSecret::new(
        Name::parse(name).unwrap(),
        algorithm,
        &octets,
    ))
}

/// A connection over which updates are sent one after the other.
pub struct Updater {
    stream: TcpStream,
    key: Option<Arc<NamedSecret>>,
    /// Seconds by which the client's clock is ahead.
    pub skew: i64,
}

impl Updater {
    pub fn connect(server: SocketAddr, key: Option<Arc<NamedSecret>>) -> Self {
        let stream = TcpStream::connect(server).unwrap();
        stream.set_nodelay(true).unwrap();
        stream
            .set_read_timeout(Some(Duration::from_secs(60)))
            .unwrap();
        Self {
            stream,
            key,
            skew: 0,
        }
    }

    /// Sends an update, and returns the response code; `None` if the connection has ended.
    pub fn try_send(&mut self, update: &Update) -> Option<Rcode> {
        let mut message = update.octets();
        if let Some(key) = &self.key {
            let now = SystemTime::now()
                .duration_since(SystemTime::UNIX_EPOCH)
                .unwrap()
                .as_secs();
            TsigSigner::of_request(key).sign(&mut message, now.saturating_add_signed(self.skew));
        }

        self.stream
            .write_all(
                &[
                    &u16::try_from(message.len()).unwrap().to_be_bytes()[..],
                    &message,
                ]
                .concat(),
            )
            .ok()?;
        let mut len = [0; 2];
        self.stream.read_exact(&mut len).ok()?;
        let mut reply = vec![0; u16::from_be_bytes(len).into()];
        self.stream.read_exact(&mut reply).ok()?;
        Some(Rcode((reply[3] & 15).into()))
    }

    pub fn send(&mut self, update: &Update) -> Rcode {
        self.try_send(update).expect("the server answers")
    }
}

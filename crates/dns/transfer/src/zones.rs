//! The state of each zone as secondary servers see it.

use std::net::IpAddr;
use std::sync::Arc;

use pointsman_config::TransferRules;
use pointsman_wire::Name;

use super::history::History;
use super::key::TsigKeys;
use super::record::TransferRecords;
use super::serial::Serial;

/// A zone as secondary servers see it. It is immutable: each new version gets a new value.
#[derive(Clone, Debug)]
pub struct ZoneState {
    /// The zone's apex.
    pub name: Name,
    /// Who may fetch the zone, and who is notified of changes.
    pub rules: Arc<TransferRules>,
    /// The reason why transfers of the zone are suspended; `None` if they are allowed.
    pub withheld: Option<String>,
    /// Whether some client may change the zone by dynamic updates.
    pub takes_updates: bool,
    /// The serial of this version.
    pub serial: Serial,
    /// Whether the serial differs from the one in the zone's image, and replaces that in every
    /// answer.
    pub moved: bool,
    /// The SOA record of this version.
    pub soa: Vec<u8>,
    /// The records at names of services, in the form that [`TransferRecords`] reads.
    pub dynamic: Arc<Vec<u8>>,
    /// The changes that led to this version.
    pub history: Arc<History>,
}

impl ZoneState {
    /// The state of a zone that has only its file's version and no history, given its SOA record.
    pub fn new(name: Name, rules: Arc<TransferRules>, soa: Vec<u8>) -> Self {
        let serial = TransferRecords(&soa)
            .next()
            .and_then(|soa| soa.serial())
            .unwrap_or_default();
        let (dynamic, history) = Default::default();
        let takes_updates = false;
        Self {
            name,
            rules,
            withheld: None,
            takes_updates,
            serial,
            moved: false,
            soa,
            dynamic,
            history,
        }
    }

    /// Whether this client may fetch the zone. `key` is the name of the key that signed the
    /// request.
    pub fn permits(&self, client: IpAddr, key: Option<&[u8]>) -> bool {
        self.rules.allow.iter().any(|permission| {
            permission.admits(client)
                && permission
                    .key
                    .as_ref()
                    .is_none_or(|wanted| key == Some(wanted.as_wire()))
        })
    }
}

/// All zones, in the order of the image, and the keys that messages about them are signed with.
#[derive(Clone, Debug, Default)]
pub struct Zones {
    list: Vec<Arc<ZoneState>>,
    keys: Arc<TsigKeys>,
    /// Whether any zone's serial differs from that in the image. If not, answers need no further
    /// check.
    any_moved: bool,
}

impl Zones {
    /// Combines the states of all zones, which must be in the order of the image.
    pub fn new(list: Vec<Arc<ZoneState>>, keys: Arc<TsigKeys>) -> Self {
        let any_moved = list.iter().any(|zone| zone.moved);
        Self {
            list,
            keys,
            any_moved,
        }
    }

    /// A zone by its number in the image.
    pub fn get(&self, number: u16) -> Option<&Arc<ZoneState>> {
        self.list.get(usize::from(number))
    }

    /// Whether any zone can be changed by dynamic updates.
    pub fn any_takes_updates(&self) -> bool {
        self.list.iter().any(|zone| zone.takes_updates)
    }

    /// All zones, in the order of the image.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<ZoneState>> {
        self.list.iter()
    }

    /// The keys that messages are signed with.
    pub fn keys(&self) -> &Arc<TsigKeys> {
        &self.keys
    }

    /// The serial to answer with instead of the image's; `None` if the image's is right.
    #[inline]
    pub fn moved_serial(&self, number: u16) -> Option<Serial> {
        if !self.any_moved {
            return None;
        }
        self.get(number)
            .filter(|zone| zone.moved)
            .map(|zone| zone.serial)
    }
}

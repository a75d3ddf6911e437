//! A site's DNSSEC keys, maintained as `control/keys.rs` does it, but without files and
//! cryptography.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::{Timestamp, stable_hash};
use pointsman_decide::{Daemon, OrderKind};
use pointsman_sign::{
    KeyMark, KeyPolicy, KeyRecord, KeyRing, KeySync, Layout, Role, SharedKeys, Timing,
};
use pointsman_wire::Name;
use serde_json::json;

/// A key directory.
#[derive(Default)]
pub struct Keys {
    ring: Option<KeyRing>,
    mark: Option<KeyMark>,
}

fn policy() -> KeyPolicy {
    let second = Duration::from_secs(1);
    let timing = Timing {
        dnskey_ttl: second,
        max_ttl: second,
        propagation: second,
        safety: second,
        ..Timing::default()
    };
    KeyPolicy {
        layout: Layout::KskZsk,
        timing,
        ..KeyPolicy::default()
    }
}

impl Keys {
    /// The keys that all sites are installed with.
    pub fn installed(now: Timestamp) -> Self {
        let active = |tag, role| {
            let mut key = KeyRecord::new(tag, policy().algorithm, role, now);
            key.life.active = Some(now);
            key
        };
        let keys = vec![active(1, Role::Ksk), active(2, Role::Zsk)];
        Self {
            ring: Some(KeyRing {
                keys,
                timing: Some(policy().timing),
                ..KeyRing::new()
            }),
            mark: None,
        }
    }

    /// The key that signs answers, and the DNSKEY set; `None` if the site answers SERVFAIL.
    pub fn served(&self) -> Option<(u16, BTreeSet<u16>)> {
        let ring = self.ring.as_ref()?;
        let mut tags = ring
            .keys
            .iter()
            .filter(|key| key.state().0.is_published())
            .map(|key| key.tag);
        let published = tags.clone().collect();
        Some((tags.find(|tag| ring.signs_zone(*tag))?, published))
    }

    /// `pointsman keys roll`.
    pub fn roll(&mut self, tag: u16, now: Timestamp) {
        if let Some(ring) = self
            .ring
            .as_mut()
            .filter(|ring| ring.can_roll(Role::Zsk).is_ok())
        {
            ring.keys
                .push(KeyRecord::new(tag, policy().algorithm, Role::Zsk, now));
            ring.step(&policy(), now);
        }
    }

    /// One round. Returns the order that shares newer keys.
    pub fn maintain(&mut self, daemon: &mut Daemon, now: Timestamp) -> Option<OrderKind> {
        let zone = Name::parse("example.com").unwrap();
        if !daemon.setup().config.zones.iter().any(|it| it.name == zone) {
            return None;
        }

        let offer = self.sync(&zone, daemon.storage().shared_keys(&zone));
        let digest = stable_hash(format!("{:?}", self.served()?).as_bytes());
        if offer.is_none() {
            daemon.serves_keys([(zone.clone(), digest)].into());
        }

        if let Some(ring) = self.ring.as_mut()
            && daemon.decides()
            && daemon.storage().has_joined()
        {
            if !ring.in_force
                && offer.is_none()
                && daemon
                    .storage()
                    .sites_without_keys(daemon.setup(), &zone, digest)
                    .is_empty()
            {
                ring.put_in_force(now);
            }
            ring.step(&policy(), now);
        }

        offer
    }

    fn sync(&mut self, zone: &Name, shared: Option<SharedKeys>) -> Option<OrderKind> {
        let text = self.ring.as_ref().map(|ring| json!(ring).to_string());
        let digest = text
            .as_ref()
            .map(|text| stable_hash(text.as_bytes()).to_string());
        let mark = shared.as_ref().map(|shared| shared.mark.clone());
        if KeySync::of(mark.as_ref(), digest.as_deref(), self.mark.as_ref()) == KeySync::Offer {
            let version = mark
                .iter()
                .chain(&self.mark)
                .map(|mark| mark.version)
                .max()
                .unwrap_or(0)
                + 1;
            let keys = serde_json::from_value(
                json!({"version": version, "digest": digest, "sealed": text}),
            )
            .unwrap();
            return Some(OrderKind::ShareKeys {
                zone: zone.to_string(),
                before: mark.map(|mark| mark.digest),
                keys,
            });
        }

        self.ring = serde_json::from_str(json!(shared?)["sealed"].as_str().unwrap()).unwrap();
        self.mark = mark;
        None
    }
}

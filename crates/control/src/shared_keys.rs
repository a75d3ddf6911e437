//! Gives all sites the same keys for signed zones, through the store that they share.
//!
//! `pointsman keys` changes the files of the site where it is run, and the site that leads advances rollovers in its
//! own files. Every site compares its files with the store every few seconds ([`KeySync`]): the newest keys go wherever
//! they are missing.

use pointsman_base::SecretRef;
use pointsman_config::{Config, Dnssec, EtcdStore, Mode};
use pointsman_io::read_secret_now;
use pointsman_log::{info, warn};
use pointsman_sign::{KeyCipher, KeySync, SharedKeys};
use pointsman_store::read_shared;
use pointsman_sys::{self as sys, KeyDirectory};
use pointsman_wire::Name;
use ring::rand::SystemRandom;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// Where the keys of zones are in the store.
const KEYS: &str = "state/keys/";

/// What the sites share about the keys of a zone.
pub(super) struct Sharing {
    /// The secret that encrypts the keys.
    pub(super) secret: SecretRef,
    /// The keys in the store.
    pub(super) newest: Option<SharedKeys>,
}

/// Keys that are newer than those in the store.
pub(super) struct Offer {
    /// The digest of the keys that they replace.
    pub(super) before: Option<String>,
    pub(super) keys: SharedKeys,
}

impl Sharing {
    /// Fetches newer keys from the store. If those in the zone's directory are newer, returns them.
    pub(super) fn sync(&self, zone: &Name, dnssec: &Dnssec) -> Result<Option<Offer>, String> {
        let cipher = cipher(&self.secret)?;
        let directory = KeyDirectory::lock(&dnssec.directory)?;
        let (ours, last) = (directory.bundle()?, directory.mark());
        let digest = ours.as_ref().map(|keys| cipher.digest(keys));
        let shared = self.newest.as_ref();
        let sync = KeySync::of(shared.map(|keys| &keys.mark), digest.as_deref(), last.as_ref());
        match (sync, shared, ours) {
            (KeySync::Take, Some(shared), _) => {
                take(&directory, &cipher, zone, shared)?;
                if digest.is_some() && digest != last.map(|last| last.digest) {
                    warn!(%zone, "another site has changed the keys of {zone} first; repeat the last `pointsman keys` command");
                }
                Ok(None)
            }
            (KeySync::Offer, _, Some(ours)) => {
                let known = shared.map(|keys| keys.mark.version).max(last.map(|last| last.version));
                let version = known.unwrap_or_default() + 1;
                let keys = cipher.seal(zone, &ours, version, &SystemRandom::new())?;
                let before = shared.map(|keys| keys.mark.digest.clone());
                Ok(Some(Offer { before, keys }))
            }
            (KeySync::Same, Some(shared), _) if last.as_ref() != Some(&shared.mark) => {
                directory.set_mark(&shared.mark).map(|()| None)
            }
            _ => Ok(None),
        }
    }
}

fn cipher(secret: &SecretRef) -> Result<KeyCipher, String> {
    read_secret_now(secret).map(|secret| KeyCipher::new(&secret)).map_err(|why| why.description)
}

fn take(directory: &KeyDirectory, cipher: &KeyCipher, zone: &Name, keys: &SharedKeys) -> Result<(), String> {
    directory.take(&cipher.open(zone, keys)?)?;
    directory.set_mark(&keys.mark)?;
    info!(event = "dnssec.keys_shared", %zone, version = keys.mark.version, "{zone} has the keys of the other sites now");
    Ok(())
}

/// Fetches the keys that this site lacks or has an older version of, before they are loaded.
///
/// # Errors
/// The store cannot be reached, or its keys cannot be read.
pub async fn fetch_keys(config: &Config) -> Result<(), String> {
    let Some((etcd, secret)) = config.store.etcd.as_ref().and_then(|etcd| Some((etcd, etcd.secret.clone()?)))
    else {
        return Ok(());
    };
    let zones: Vec<_> =
        sys::signed_zones(config).map(|(zone, dnssec)| (zone.name.clone(), dnssec.clone())).collect();
    if zones.is_empty() || config.mode == Mode::Observe {
        return Ok(());
    }
    let found = read_in_time(etcd, config).await;
    let found = found.map_err(|why| format!("the DNSSEC keys in etcd cannot be read: {why}"))?;
    let fetch = move |(zone, dnssec): &(Name, Dnssec)| {
        let Some(text) = found.get(&zone.to_string()) else { return Ok(()) };
        let newest =
            serde_json::from_str(text).map_err(|why| format!("the keys of {zone} in etcd: {why}"))?;
        Sharing { secret: secret.clone(), newest }.sync(zone, dnssec).map(drop)
    };
    let taken = spawn_blocking(move || zones.iter().map(fetch).collect::<Vec<_>>());
    taken.await.map_err(|why| why.to_string())?.into_iter().collect()
}

async fn read_in_time(
    etcd: &EtcdStore,
    config: &Config,
) -> Result<std::collections::BTreeMap<String, String>, String> {
    let read = timeout(config.dns.open_after, read_shared(etcd, KEYS)).await;
    read.map_err(|_| "the store does not answer".to_owned())?
}

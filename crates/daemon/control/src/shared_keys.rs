//! Gives all sites the same keys for signed zones, through the store that they share.
//!
//! `pointsman keys` changes the files of the site where it is run, and the site that leads advances
//! rollovers in its own files. Every site compares its files with the store every few seconds
//! ([`KeySync`]): the newest keys go wherever they are missing.

use pointsman_base::SecretRef;
use pointsman_config::{Config, Dnssec, EtcdStore, Mode};
use pointsman_io::{Clock, read_secret_now};
use pointsman_log::{info, warn};
use pointsman_sign::{KeyBundle, KeyCipher, KeyMark, KeySync, SharedKeys};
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
    /// They come from this site's copy, and not from a store that may have another history.
    pub(super) is_from_copy: bool,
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
        let ours = directory.bundle()?;
        let last = directory.mark();
        let digest = ours.as_ref().map(|keys| cipher.digest(keys));
        let shared = self.newest.as_ref();
        let mut sync = KeySync::of(
            shared.map(|keys| &keys.mark),
            digest.as_deref(),
            last.as_ref(),
        );
        let has_changed =
            |digest: Option<&String>| digest != last.as_ref().map(|last| &last.digest);
        if let Some((shared, ours)) = shared.zip(ours.as_ref())
            && sync == KeySync::Offer
            && has_changed(Some(&shared.mark.digest))
            && cipher
                .open(zone, shared)
                .is_ok_and(|theirs| ours.ring.is_stand_in_for(&theirs.ring))
        {
            // The versions of different histories cannot be compared.
            sync = KeySync::Take;
        }

        match (sync, shared, ours) {
            (KeySync::Take, Some(shared), ours) => {
                let mut theirs = cipher.open(zone, shared)?;
                match ours {
                    Some(ours) if !ours.ring.is_related_to(&theirs.ring) => {
                        if !self.is_from_copy {
                            return Ok(None);
                        }

                        let aside = directory.copy_aside(Clock.now().wall)?;
                        warn!(
                            %zone,
                            "the other sites have unrelated keys for {zone}; the previous ones are \
                             in {}",
                            aside.display()
                        );
                    }
                    Some(ours) if has_changed(digest.as_ref()) => {
                        warn!(
                            %zone,
                            "another site has changed the keys of {zone} too; check `pointsman \
                             keys status {zone}`"
                        );
                        theirs.repeat_changes_of(ours);
                    }
                    _ => {}
                }

                take(&directory, zone, &theirs, &shared.mark).map(|()| None)
            }
            (KeySync::Offer, _, Some(ours)) => {
                let known = shared
                    .map(|keys| keys.mark.version)
                    .max(last.map(|last| last.version));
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
    read_secret_now(secret)
        .map(|secret| KeyCipher::new(&secret))
        .map_err(|why| why.description)
}

fn take(
    directory: &KeyDirectory,
    zone: &Name,
    keys: &KeyBundle,
    mark: &KeyMark,
) -> Result<(), String> {
    directory.take(keys)?;
    directory.set_mark(mark)?;
    info!(
        event = "dnssec.keys_shared",
        %zone,
        version = mark.version,
        "{zone} has the keys of the other sites now"
    );
    Ok(())
}

/// Fetches the keys that this site lacks or has an older version of, before they are loaded.
///
/// # Errors
/// The store cannot be reached, or its keys cannot be read.
pub async fn fetch_keys(config: &Config) -> Result<(), String> {
    let Some((etcd, secret)) = config
        .store
        .etcd
        .as_ref()
        .and_then(|etcd| Some((etcd, etcd.secret.clone()?)))
    else {
        return Ok(());
    };

    let zones: Vec<_> = sys::signed_zones(config)
        .map(|(zone, dnssec)| (zone.name.clone(), dnssec.clone()))
        .collect();
    if zones.is_empty() || config.mode == Mode::Observe {
        return Ok(());
    }

    let found = read_in_time(etcd, config).await;
    let found = found.map_err(|why| format!("the DNSSEC keys in etcd cannot be read: {why}"))?;
    let fetch = move |(zone, dnssec): &(Name, Dnssec)| {
        let Some(text) = found.get(&zone.to_string()) else {
            return Ok(());
        };

        let newest = serde_json::from_str(text)
            .map_err(|why| format!("the keys of {zone} in etcd: {why}"))?;
        Sharing {
            secret: secret.clone(),
            newest,
            is_from_copy: false,
        }
        .sync(zone, dnssec)
        .map(drop)
    };

    let taken = spawn_blocking(move || zones.iter().map(fetch).collect::<Vec<_>>());
    taken
        .await
        .map_err(|why| why.to_string())?
        .into_iter()
        .collect()
}

async fn read_in_time(
    etcd: &EtcdStore,
    config: &Config,
) -> Result<std::collections::BTreeMap<String, String>, String> {
    let read = timeout(config.dns.open_after, read_shared(etcd, KEYS)).await;
    read.map_err(|_| "the store does not answer".to_owned())?
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use pointsman_sign::{KeyRing, Role};

    use super::*;

    struct Site {
        root: PathBuf,
        config: Config,
    }

    impl Site {
        fn new(name: &str) -> Self {
            let root =
                std::env::temp_dir().join(format!("pointsman-keys-{name}-{}", std::process::id()));
            std::fs::create_dir_all(&root).unwrap();
            let text = "version: 1\nmode: act\nsite: {name: a}\nlisten: {dns: ['127.0.0.1:0']}\n\
                 zones: [{name: x.test, file: z, dnssec: {keys: ksk_zsk}}]\n\
                 store: {etcd: {endpoints: ['http://127.0.0.1:9'], secret: {file: secret}}}\n";
            std::fs::write(root.join("p.yaml"), text).unwrap();
            std::fs::write(root.join("secret"), "shared").unwrap();
            Self {
                config: sys::load_config(&root.join("p.yaml")).unwrap().0,
                root,
            }
        }

        fn dnssec(&self) -> &Dnssec {
            self.config.zones[0].dnssec.as_ref().unwrap()
        }

        fn lock(&self) -> KeyDirectory {
            KeyDirectory::lock(&self.dnssec().directory).unwrap()
        }

        fn ring(&self) -> KeyRing {
            self.lock().ring().unwrap()
        }

        /// Generates the first keys or puts them in force, and shares the result.
        fn step(&self, store: &mut Option<SharedKeys>) {
            let mut ring = self.ring();
            ring.put_in_force(Clock.now().wall);
            self.lock().save(&ring).unwrap();
            sys::step_keys(&self.lock(), &self.dnssec().policy, Clock.now().wall).unwrap();
            self.sync(store, true);
        }

        fn sync(&self, store: &mut Option<SharedKeys>, is_from_copy: bool) {
            for _ in 0..3 {
                let secret = self.config.store.etcd.clone().unwrap().secret.unwrap();
                let sharing = Sharing {
                    secret,
                    newest: store.clone(),
                    is_from_copy,
                };
                let offer = sharing
                    .sync(&self.config.zones[0].name, self.dnssec())
                    .unwrap();
                *store = offer.map(|offer| offer.keys).or(store.take());
            }
        }
    }

    impl Drop for Site {
        fn drop(&mut self) {
            std::fs::remove_dir_all(&self.root).unwrap();
        }
    }

    #[test]
    fn a_roll_survives_a_concurrent_step_of_the_leader() {
        let [leader, follower] = ["leader", "follower"].map(Site::new);
        let mut store = None;
        leader.step(&mut store);
        follower.sync(&mut store, true);
        let mut ring = follower.ring();
        let tag = follower.lock().generate(
            &mut ring,
            follower.dnssec().policy.algorithm,
            Role::Zsk,
            Clock.now().wall,
        );
        follower.lock().save(&ring).unwrap();
        leader.step(&mut store);
        follower.sync(&mut store, true);
        leader.sync(&mut store, true);
        assert_eq!(Ok(leader.ring().keys[2].tag), tag);
    }

    #[test]
    fn keys_that_were_generated_after_a_loss_give_way_to_an_adopted_backup() {
        let [restored, interim] = ["restored", "interim"].map(Site::new);
        let [mut backup, mut etcd] = [None, None];
        restored.step(&mut backup);
        (0..2).for_each(|_| interim.step(&mut etcd));
        let [real, generated] = [restored.ring(), interim.ring()];
        restored.sync(&mut etcd, false);
        interim.sync(&mut backup, true);
        assert_eq!([restored.ring(), interim.ring()], [real.clone(), real]);
        let mut entries = std::fs::read_dir(&interim.dnssec().directory)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        assert_eq!(
            KeyDirectory::peek(&entries.find(|path| path.is_dir()).unwrap()),
            Ok(Some(generated))
        );
    }
}

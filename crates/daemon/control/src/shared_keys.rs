//! Gives all sites the same keys for signed zones, through the store that they share.
//!
//! `pointsman keys` changes the files of the site where it is run, and the leader site advances
//! rollovers in its own files. Every site compares its files with the store every few seconds
//! ([`KeySync`]): it takes newer keys from the store, or offers its own keys if they are newer.

use std::collections::BTreeMap;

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

/// The prefix of the store keys under which the zones' keys are shared.
const KEYS_PREFIX: &str = "state/keys/";

/// What the sites share about the keys of a zone.
pub(super) struct Sharing {
    /// The secret that encrypts the keys.
    pub(super) secret: SecretRef,
    /// The keys in the store.
    pub(super) stored: Option<SharedKeys>,
    /// Whether `stored` comes from this site's copy of the shared store. Keys that were read
    /// directly from etcd may belong to another history, so they never replace unrelated keys.
    pub(super) is_from_copy: bool,
}

/// Keys that are newer than those in the store.
pub(super) struct Offer {
    /// The digest of the keys that they replace.
    pub(super) before: Option<String>,
    pub(super) keys: SharedKeys,
}

impl Sharing {
    /// Takes the keys in the store if they are newer. If those in the zone's directory are newer,
    /// returns them as an offer.
    pub(super) fn sync(&self, zone: &Name, dnssec: &Dnssec) -> Result<Option<Offer>, String> {
        let cipher = read_cipher(&self.secret)?;
        let directory = KeyDirectory::lock(&dnssec.directory)?;
        let ours = directory.bundle()?;
        let last_synced = directory.mark();
        let our_digest = ours.as_ref().map(|keys| cipher.digest(keys));
        let last_digest = last_synced.as_ref().map(|mark| &mark.digest);

        let stored = self.stored.as_ref();
        let stored_mark = stored.map(|keys| &keys.mark);
        let mut action = KeySync::of(stored_mark, our_digest.as_deref(), last_synced.as_ref());

        // Keys that were generated after a loss can have a higher version than the real keys, which
        // a backup has brought back to the store. The versions of different histories cannot be
        // compared, so the real keys win.
        if action == KeySync::Offer
            && let Some(stored) = stored
            && let Some(ours) = &ours
            && last_digest != Some(&stored.mark.digest)
            && let Ok(theirs) = cipher.open(zone, stored)
            && ours.ring.is_stand_in_for(&theirs.ring)
        {
            action = KeySync::Take;
        }

        match action {
            KeySync::Take => {
                let Some(stored) = stored else {
                    return Ok(None);
                };

                let theirs = cipher.open(zone, stored)?;
                let have_ours_changed = our_digest.as_ref() != last_digest;
                if let Some(keys) = self.merge(&directory, zone, theirs, ours, have_ours_changed)? {
                    install_keys(&directory, zone, &keys, &stored.mark)?;
                }
                Ok(None)
            }
            KeySync::Offer => {
                let Some(ours) = ours else { return Ok(None) };

                let stored_version = stored_mark.map_or(0, |mark| mark.version);
                let last_version = last_synced.map_or(0, |mark| mark.version);
                let version = stored_version.max(last_version) + 1;
                Ok(Some(Offer {
                    keys: cipher.seal(zone, &ours, version, &SystemRandom::new())?,
                    before: stored_mark.map(|mark| mark.digest.clone()),
                }))
            }
            KeySync::Same => {
                if let Some(mark) = stored_mark
                    && last_synced.as_ref() != Some(mark)
                {
                    directory.set_mark(mark)?;
                }
                Ok(None)
            }
        }
    }

    /// The keys that replace `ours` when the store has newer ones; `None` if `ours` must stay.
    /// Unrelated keys are copied aside before they are replaced.
    fn merge(
        &self,
        directory: &KeyDirectory,
        zone: &Name,
        mut theirs: KeyBundle,
        ours: Option<KeyBundle>,
        have_ours_changed: bool,
    ) -> Result<Option<KeyBundle>, String> {
        let Some(ours) = ours else {
            return Ok(Some(theirs));
        };

        if !ours.ring.is_related_to(&theirs.ring) {
            if !self.is_from_copy {
                return Ok(None);
            }

            let aside = directory.copy_aside(Clock.now().wall)?;
            warn!(
                %zone,
                "the other sites have unrelated keys for {zone}; the previous ones are in {}",
                aside.display()
            );
        } else if have_ours_changed {
            // An operator may have started a roll here while the leader took a step. Taking the
            // leader's keys as they are would drop that roll.
            warn!(
                %zone,
                "another site has changed the keys of {zone} too; check `pointsman keys status \
                 {zone}`"
            );
            theirs.repeat_changes_of(ours);
        }

        Ok(Some(theirs))
    }
}

fn read_cipher(secret: &SecretRef) -> Result<KeyCipher, String> {
    read_secret_now(secret)
        .map(|secret| KeyCipher::new(&secret))
        .map_err(|why| why.description)
}

/// Writes keys from the store to the directory, and records which version they are.
fn install_keys(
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
    let Some(etcd) = &config.store.etcd else {
        return Ok(());
    };
    let Some(secret) = etcd.secret.clone() else {
        return Ok(());
    };

    let zones: Vec<_> = sys::signed_zones(config)
        .map(|(zone, dnssec)| (zone.name.clone(), dnssec.clone()))
        .collect();
    if zones.is_empty() || config.mode == Mode::Observe {
        return Ok(());
    }

    let stored = read_stored_keys(etcd, config)
        .await
        .map_err(|why| format!("the DNSSEC keys in etcd cannot be read: {why}"))?;

    // An error does not stop the other zones. The first error is returned.
    spawn_blocking(move || {
        let mut result = Ok(());
        for (zone, dnssec) in &zones {
            if let Some(json) = stored.get(&zone.to_string()) {
                let fetched = fetch_zone_keys(zone, dnssec, &secret, json);
                result = result.and(fetched);
            }
        }
        result
    })
    .await
    .map_err(|why| why.to_string())?
}

/// Takes a zone's keys from `json`, their value in etcd, if they are newer than this site's keys.
fn fetch_zone_keys(
    zone: &Name,
    dnssec: &Dnssec,
    secret: &SecretRef,
    json: &str,
) -> Result<(), String> {
    let stored =
        serde_json::from_str(json).map_err(|why| format!("the keys of {zone} in etcd: {why}"))?;
    let sharing = Sharing {
        secret: secret.clone(),
        stored,
        is_from_copy: false,
    };

    // Newer keys of this site are offered later, by the running daemon.
    sharing.sync(zone, dnssec).map(drop)
}

/// Reads the keys of all zones from etcd, within `dns.open_after`.
async fn read_stored_keys(
    etcd: &EtcdStore,
    config: &Config,
) -> Result<BTreeMap<String, String>, String> {
    timeout(config.dns.open_after, read_shared(etcd, KEYS_PREFIX))
        .await
        .map_err(|_| "the store does not answer".to_owned())?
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
                    stored: store.clone(),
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

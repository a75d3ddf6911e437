//! Zone keys as sites share them. They are encrypted, because anyone who can read the shared store
//! could otherwise sign the zone.

use std::collections::BTreeMap;

use pointsman_base::{Secret, base64, from_base64, hex};
use pointsman_wire::Name;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::digest::{SHA256, digest};
use ring::hmac;
use ring::rand::SecureRandom;
use serde::{Deserialize, Serialize};

use super::KeyRing;

/// All keys of a zone with their state: the content of its key directory.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct KeyBundle {
    /// The state of each key.
    pub ring: KeyRing,
    /// The private keys as PEM, by the names of their files.
    pub files: BTreeMap<String, String>,
}

/// Encrypts keys, with a secret that all sites have.
pub struct KeyCipher {
    key: LessSafeKey,
    digests: hmac::Key,
}

/// The keys of a zone in the shared store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SharedKeys {
    /// The version of the keys.
    #[serde(flatten)]
    pub mark: KeyMark,
    /// The keys, encrypted.
    sealed: String,
}

/// Identifies a version of a zone's keys without revealing them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeyMark {
    /// Grows with each change.
    pub version: u64,
    /// A keyed digest of the keys and of their state.
    pub digest: String,
}

/// What a site has to do so that all sites have the same keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeySync {
    /// Nothing: the site and the store have the same keys, or neither has any.
    Same,
    /// Copy the keys from the store to the site's key directory.
    Take,
    /// Copy the keys from the site's key directory to the store.
    Offer,
}

impl KeySync {
    /// Compares the keys in the store with the digest of those in the directory. `last`: the keys
    /// that both had when they were last the same.
    pub fn of(shared: Option<&KeyMark>, ours: Option<&str>, last: Option<&KeyMark>) -> Self {
        match (shared, ours) {
            (None, None) => Self::Same,
            (None, Some(_)) => Self::Offer,
            (Some(_), None) => Self::Take,
            (Some(shared), Some(ours)) if shared.digest == ours => Self::Same,
            // A store that was restored from a backup must not bring back older keys: a parent may
            // point at newer ones.
            (Some(shared), Some(_)) => {
                if last.is_some_and(|last| {
                    last.digest == shared.digest || last.version > shared.version
                }) {
                    Self::Offer
                } else {
                    Self::Take
                }
            }
        }
    }
}

impl KeyCipher {
    /// Makes the keys of the cipher from a secret of any form.
    pub fn new(secret: &Secret) -> Self {
        let key = digest(&SHA256, secret.reveal().trim().as_bytes());
        let unbound = UnboundKey::new(&AES_256_GCM, key.as_ref())
            .expect("the digest has the length of a key");
        Self {
            key: LessSafeKey::new(unbound),
            digests: hmac::Key::new(hmac::HMAC_SHA256, key.as_ref()),
        }
    }

    /// The digest by which sites compare keys.
    pub fn digest(&self, keys: &KeyBundle) -> String {
        let tag = hmac::sign(&self.digests, &text(keys));
        hex(&tag.as_ref()[..16])
    }

    /// Encrypts the keys of a zone.
    ///
    /// # Errors
    /// The system has no randomness.
    pub fn seal(
        &self,
        zone: &Name,
        keys: &KeyBundle,
        version: u64,
        random: &dyn SecureRandom,
    ) -> Result<SharedKeys, String> {
        let mut nonce = [0; NONCE_LEN];
        random
            .fill(&mut nonce)
            .map_err(|_| "the system's random number generator failed".to_owned())?;
        let mut octets = text(keys);
        let sealed = self.key.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(zone.as_wire()),
            &mut octets,
        );
        sealed.map_err(|_| "the keys are too large".to_owned())?;
        let sealed = base64([&nonce[..], &octets].concat());
        Ok(SharedKeys {
            mark: KeyMark {
                version,
                digest: self.digest(keys),
            },
            sealed,
        })
    }

    /// Decrypts the keys of a zone.
    ///
    /// # Errors
    /// They were encrypted with another secret, or are damaged.
    pub fn open(&self, zone: &Name, keys: &SharedKeys) -> Result<KeyBundle, String> {
        let mut octets = from_base64(&keys.sealed).unwrap_or_default();
        let (nonce, sealed) = octets
            .split_first_chunk_mut()
            .ok_or("the keys in the shared store are damaged")?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let opened = self
            .key
            .open_in_place(nonce, Aad::from(zone.as_wire()), sealed);
        let opened = opened.map_err(|_| {
            "the keys in the shared store were encrypted with another secret: all sites need the \
             same one (`store: {etcd: {secret: …}}`)"
        })?;
        serde_json::from_slice(opened)
            .map_err(|why| format!("the keys in the shared store cannot be read: {why}"))
    }
}

fn text(keys: &KeyBundle) -> Vec<u8> {
    serde_json::to_vec(keys).expect("states are texts and numbers")
}

#[cfg(test)]
mod tests {
    use ring::rand::SystemRandom;

    use super::*;

    #[test]
    fn only_sites_with_the_secret_read_keys() {
        let zone = Name::parse("x.test").unwrap();
        let files = BTreeMap::from([("13-00001.pem".to_owned(), "a key".to_owned())]);
        let keys = KeyBundle {
            ring: KeyRing::new(),
            files,
        };
        let ours = KeyCipher::new(&Secret::new("one\n"));
        let theirs = KeyCipher::new(&Secret::new("two"));
        let sealed = ours.seal(&zone, &keys, 7, &SystemRandom::new()).unwrap();
        assert!(!serde_json::to_string(&sealed).unwrap().contains("a key"));
        assert_eq!(
            sealed.mark,
            KeyMark {
                version: 7,
                digest: ours.digest(&keys)
            }
        );
        assert!(
            KeyCipher::new(&Secret::new("one"))
                .open(&zone, &sealed)
                .is_ok_and(|opened| opened == keys)
        );
        assert!(
            theirs
                .open(&zone, &sealed)
                .is_err_and(|why| why.contains("another secret"))
        );

        // The keys of one zone cannot be passed off as those of another.
        assert!(ours.open(&Name::parse("y.test").unwrap(), &sealed).is_err());
    }

    #[test]
    fn the_newest_keys_win() {
        let mark = |version, digest: &str| KeyMark {
            version,
            digest: digest.to_owned(),
        };
        let sync = |shared: Option<&KeyMark>, ours, last: Option<&KeyMark>| {
            KeySync::of(shared, ours, last)
        };
        let old = mark(1, "old");
        let new = mark(2, "new");
        assert_eq!(sync(None, None, None), KeySync::Same);
        assert_eq!(
            sync(None, Some("old"), None),
            KeySync::Offer,
            "the first site"
        );
        assert_eq!(
            sync(Some(&old), None, Some(&old)),
            KeySync::Take,
            "the directory was lost"
        );
        assert_eq!(
            sync(Some(&new), Some("old"), Some(&old)),
            KeySync::Take,
            "changed elsewhere"
        );
        assert_eq!(
            sync(Some(&old), Some("new"), Some(&old)),
            KeySync::Offer,
            "changed here"
        );
        assert_eq!(
            sync(Some(&new), Some("other"), Some(&old)),
            KeySync::Take,
            "changed at both: theirs were first"
        );
        assert_eq!(
            sync(Some(&old), Some("new"), Some(&new)),
            KeySync::Offer,
            "the store went back"
        );
        assert_eq!(sync(Some(&new), Some("new"), None), KeySync::Same);
    }
}

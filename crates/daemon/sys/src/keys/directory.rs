//! The directory of one zone's keys.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{DirEntry, File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_config::Dnssec;
use pointsman_io::Clock;
use pointsman_sign::{
    Algorithm, Flags, KeyBundle, KeyMark, KeyRecord, KeyRing, KeyState, Layout, Pkcs8, Role,
    SigningKey, ZoneKeys,
};
use pointsman_wire::Name;
use ring::rand::SystemRandom;

use super::{files, pem};

const RING: &str = "keys.json";
const KEY_ENDING: &str = "pem";
const LOCK: &str = "lock";
/// Records which keys this site and the shared store last had in common.
const MARK: &str = "shared.json";
/// How long to wait for the lock. Its holder only writes a few small files, so a longer wait means
/// a fault.
const LOCK_WAIT: Duration = Duration::from_secs(5);
/// Attempts to make a key with an unused tag. There are 65 536 tags, and a zone has a handful of
/// keys.
const DRAWS_MAX: usize = 64;

/// The directory of one zone's keys, locked so that no other process changes it.
#[derive(Debug)]
pub struct KeyDirectory {
    path: PathBuf,
    _lock: File,
}

impl KeyDirectory {
    /// Locks a directory, and creates it if it does not exist.
    ///
    /// # Errors
    /// A message with advice: the directory cannot be created, other users may write to it, or
    /// another process keeps it locked.
    pub fn lock(path: &Path) -> Result<Self, String> {
        files::make_directory(path)?;
        files::check_directory(path)?;
        let lock = files::lock_file(&path.join(LOCK))?;
        let late = Clock.mono() + LOCK_WAIT;
        loop {
            match lock.try_lock() {
                Ok(()) => {
                    return Ok(Self {
                        path: path.to_owned(),
                        _lock: lock,
                    });
                }
                Err(TryLockError::WouldBlock) if Clock.mono() < late => {
                    sleep(Duration::from_millis(10));
                }
                Err(TryLockError::WouldBlock) => {
                    return Err(format!(
                        "another process keeps changing the keys in {}",
                        path.display()
                    ));
                }
                Err(TryLockError::Error(why)) => {
                    return Err(format!("cannot lock {}: {why}", path.display()));
                }
            }
        }
    }

    /// The state of the keys in a directory, read without the lock; `None` if there never were any
    /// keys.
    ///
    /// # Errors
    /// The state cannot be read or is invalid, or it is missing although there are keys.
    pub fn peek(path: &Path) -> Result<Option<KeyRing>, String> {
        if !path.exists() {
            return Ok(None);
        }

        files::check_directory(path)?;
        match (read_ring(path)?, any_key_file(path)?) {
            (Some(ring), _) => Ok(Some(ring)),
            (None, None) => Ok(None),
            // New keys would sign a zone whose parent may point to one of the existing keys.
            (None, Some(key)) => Err(format!(
                "{} exists, but {RING}, which records the state of that key, is gone: restore \
                 {RING} from a backup; or, if no parent zone has ever had a DS record for these \
                 keys, move them out of {}",
                key.display(),
                path.display()
            )),
        }
    }

    /// The state of the keys, whatever the permissions are; `None` if it is missing or damaged.
    pub(crate) fn peek_ring(path: &Path) -> Option<KeyRing> {
        read_ring(path).ok().flatten()
    }

    /// Whether a file with this name holds one of these keys.
    pub(crate) fn is_key_file(ring: &KeyRing, name: &OsStr) -> bool {
        ring.keys
            .iter()
            .any(|key| *name == *key_name(key.algorithm, key.tag))
    }

    /// The files in a directory that hold keys or their state.
    pub(crate) fn files(path: &Path) -> Result<Vec<DirEntry>, String> {
        let all: std::io::Result<Vec<_>> = std::fs::read_dir(path).and_then(Iterator::collect);
        let mut files = all.map_err(|why| format!("cannot read {}: {why}", path.display()))?;
        files.retain(|file| {
            let path = file.path();
            path.ends_with(RING)
                || path.ends_with(MARK)
                || path.extension().is_some_and(|it| it == KEY_ENDING)
        });
        Ok(files)
    }

    /// The state of the keys; empty if there never were any.
    ///
    /// # Errors
    /// As for [`KeyDirectory::peek`].
    pub fn ring(&self) -> Result<KeyRing, String> {
        Ok(Self::peek(&self.path)?.unwrap_or_default())
    }

    /// Writes the state of the keys, and deletes the files of keys that it no longer lists.
    ///
    /// # Errors
    /// The state cannot be written, and the previous one remains; or a key's file cannot be
    /// deleted.
    pub fn save(&self, ring: &KeyRing) -> Result<(), String> {
        let before = read_ring(&self.path)?.unwrap_or_default();
        let mut text = serde_json::to_vec_pretty(ring).expect("states are texts and numbers");
        text.push(b'\n');
        files::write(&self.path.join(RING), &text)?;
        for gone in before
            .keys
            .iter()
            .filter(|key| ring.keys.iter().all(|kept| kept.tag != key.tag))
        {
            let file = key_file(&self.path, gone.algorithm, gone.tag);
            files::remove(&file)
                .map_err(|why| format!("cannot delete {}: {why}", file.display()))?;
        }

        Ok(())
    }

    /// Makes a key, writes its private half, and adds it to `ring`. The zone uses it once the ring
    /// is saved.
    ///
    /// # Errors
    /// The key cannot be written, or the system has no randomness.
    pub fn generate(
        &self,
        ring: &mut KeyRing,
        algorithm: Algorithm,
        role: Role,
        now: Timestamp,
    ) -> Result<u16, String> {
        // A key file without `keys.json` counts as a lost state. So the state is written first, in
        // case this process is killed between the two.
        if read_ring(&self.path)?.is_none() {
            self.save(&KeyRing::new())?;
        }

        for _ in 0..DRAWS_MAX {
            let (key, document) =
                SigningKey::generate(algorithm, role.flags(), &SystemRandom::new())
                    .map_err(|why| why.to_string())?;
            // With two keys of the same tag, validators must try both, and people confuse them.
            if ring.keys.iter().all(|other| other.tag != key.tag()) {
                self.take_in(
                    ring,
                    &document,
                    KeyRecord::new(key.tag(), algorithm, role, now),
                )?;
                return Ok(key.tag());
            }
        }

        Err("no new key got a free tag; does the system's random number generator work?".to_owned())
    }

    fn take_in(
        &self,
        ring: &mut KeyRing,
        document: &Pkcs8,
        record: KeyRecord,
    ) -> Result<(), String> {
        let file = key_file(&self.path, record.algorithm, record.tag);
        files::write(&file, pem::write(document).as_bytes())?;
        ring.keys.push(record);
        Ok(())
    }

    /// Imports keys of BIND or ldns, all of them or none. Each is named by its `.private` file, its
    /// `.key` file, both, or the common part of their names. They count as in use: the parent
    /// points to them, and caches know them.
    ///
    /// # Errors
    /// One of them cannot sign here, or exists here already.
    pub fn import(
        &self,
        ring: &mut KeyRing,
        layout: Layout,
        files: &[PathBuf],
        now: Timestamp,
    ) -> Result<Vec<KeyRecord>, String> {
        let mut next = ring.clone();
        let mut stems: Vec<&str> = Vec::new();
        let mut found = Vec::new();
        for file in files {
            let text = file
                .to_str()
                .ok_or_else(|| format!("{} is not in UTF-8", file.display()))?;
            let stem = text
                .strip_suffix(".private")
                .or_else(|| text.strip_suffix(".key"))
                .unwrap_or(text);
            if stems.contains(&stem) {
                continue;
            }

            stems.push(stem);
            let (record, document) = foreign_key(&next, layout, stem, now)?;
            next.keys.push(record.clone());
            found.push((record, document));
        }

        // A key file without `keys.json` counts as a lost state, so the state is written first.
        if read_ring(&self.path)?.is_none() {
            self.save(&KeyRing::new())?;
        }

        for (record, document) in &found {
            let file = key_file(&self.path, record.algorithm, record.tag);
            files::write(&file, pem::write(document).as_bytes())?;
        }

        next.in_force = false;
        *ring = next;
        Ok(found.into_iter().map(|(record, _)| record).collect())
    }

    /// All keys with their state; `None` if there are none.
    ///
    /// # Errors
    /// A file cannot be read, or other users may read it.
    pub fn bundle(&self) -> Result<Option<KeyBundle>, String> {
        let Some(ring) = Self::peek(&self.path)?.filter(|ring| !ring.keys.is_empty()) else {
            return Ok(None);
        };

        let mut files = BTreeMap::new();
        for key in &ring.keys {
            let file = key_file(&self.path, key.algorithm, key.tag);
            let text = String::from_utf8(files::read_secret(&file)?);
            let text = text.map_err(|_| format!("{} is not text", file.display()))?;
            files.insert(key_name(key.algorithm, key.tag), text);
        }

        Ok(Some(KeyBundle { ring, files }))
    }

    /// Copies the keys into a new subdirectory, and returns its path.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn copy_aside(&self, now: Timestamp) -> Result<PathBuf, String> {
        let aside = self
            .path
            .join(now.strftime("replaced-%Y%m%dT%H%M%SZ").to_string());
        self.bundle()?
            .map_or(Ok(()), |keys| Self::lock(&aside)?.take(&keys))?;
        Ok(aside)
    }

    /// Replaces all keys by those of another site.
    ///
    /// # Errors
    /// A file is missing, or cannot be written. The previous keys then remain.
    pub fn take(&self, keys: &KeyBundle) -> Result<(), String> {
        // A key file without `keys.json` counts as a lost state, so the state is written first.
        if read_ring(&self.path)?.is_none() {
            self.save(&KeyRing::new())?;
        }

        for key in &keys.ring.keys {
            let name = key_name(key.algorithm, key.tag);
            let text = keys
                .files
                .get(&name)
                .ok_or_else(|| format!("the other sites' {name} is missing"))?;
            files::write(&self.path.join(name), text.as_bytes())?;
        }

        self.save(&keys.ring)
    }

    /// The keys that this directory and the shared store last had in common.
    pub fn mark(&self) -> Option<KeyMark> {
        // A damaged file counts as missing, so that the keys in the shared store win.
        serde_json::from_slice(&files::read_open(&self.path.join(MARK)).ok()??).ok()
    }

    /// Records the keys that this directory and the shared store have in common.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn set_mark(&self, mark: &KeyMark) -> Result<(), String> {
        let text = serde_json::to_vec(mark).expect("it is a number and a text");
        files::write(&self.path.join(MARK), &text)
    }

    /// Path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Reads a key of BIND or ldns that is to be added to a ring.
fn foreign_key(
    ring: &KeyRing,
    layout: Layout,
    stem: &str,
    now: Timestamp,
) -> Result<(KeyRecord, Pkcs8), String> {
    let read = |ending: &str| {
        let path = format!("{stem}.{ending}");
        std::fs::read_to_string(&path).map_err(|why| format!("cannot read {path}: {why}"))
    };
    let foreign = pem::read_foreign(&read("private")?, &read("key")?)
        .map_err(|why| format!("{stem}: {why}"))?;
    let role = match (foreign.flags, layout) {
        (Flags::Zone, _) => Role::Zsk,
        (Flags::SecureEntryPoint, Layout::Csk) => Role::Csk,
        (Flags::SecureEntryPoint, Layout::KskZsk) => Role::Ksk,
    };
    if !layout.roles().contains(&role) {
        return Err(format!(
            "{stem} is a zone-signing key; write `keys: ksk_zsk` to have two keys"
        ));
    }

    let key = SigningKey::from_pkcs8(foreign.algorithm, foreign.flags, foreign.key.reveal())
        .map_err(|why| format!("{stem}: {why}"))?;
    if ring.keys.iter().any(|other| other.tag == key.tag()) {
        return Err(format!("there is a key {} already", key.tag()));
    }

    // With two keys of one role in use, one of them would never be replaced by a rollover.
    let held = |other: &&KeyRecord| other.role == role && other.state().0 < KeyState::Retired;
    if let Some(other) = ring.keys.iter().find(held) {
        return Err(format!(
            "there is a {role} already, {}: import keys into an empty directory, before the zone \
             has keys of its own",
            other.tag
        ));
    }

    let mut record = KeyRecord::new(key.tag(), key.algorithm(), role, now);
    record.life.published = Some(now);
    record.life.ready = Some(now);
    record.life.active = Some(now);
    record.pending = true;
    Ok((record, foreign.key))
}

/// Reads one private key.
///
/// # Errors
/// A message with advice.
pub fn signing_key(directory: &Path, record: &KeyRecord) -> Result<SigningKey, String> {
    let file = key_file(directory, record.algorithm, record.tag);
    let text = files::read_secret(&file)?;
    let named = |why: &dyn std::fmt::Display| format!("{}: {why}", file.display());
    let document = pem::read(&text).map_err(|why| named(&why))?;
    let key = SigningKey::from_pkcs8(record.algorithm, record.role.flags(), document.reveal());
    let key = key.map_err(|why| named(&why))?;
    if key.tag() == record.tag {
        Ok(key)
    } else {
        Err(named(&format_args!(
            "the key's tag is {}, which does not match {RING}",
            key.tag()
        )))
    }
}

/// Reads all that the signer needs of a zone's keys.
///
/// # Errors
/// A message with advice.
pub fn zone_keys(zone: &Name, dnssec: &Dnssec, ring: &KeyRing) -> Result<ZoneKeys, String> {
    let mut found = Vec::new();
    for record in ring.keys.iter().filter(|key| key.state().0.is_published()) {
        found.push(Arc::new(signing_key(&dnssec.directory, record)?));
    }

    let find = |record: &KeyRecord| found.iter().find(|key| key.tag() == record.tag).cloned();
    ring.zone_keys(zone, &dnssec.policy, find).map_err(|why| {
        format!(
            "the keys in {} do not sign {zone}: {why}",
            dnssec.directory.display()
        )
    })
}

fn read_ring(directory: &Path) -> Result<Option<KeyRing>, String> {
    let file = directory.join(RING);
    let Some(text) = files::read_open(&file)? else {
        return Ok(None);
    };
    serde_json::from_slice(&text)
        .map(Some)
        .map_err(|why| format!("{}: {why}", file.display()))
}

fn any_key_file(directory: &Path) -> Result<Option<PathBuf>, String> {
    let failed = |why: std::io::Error| format!("cannot read {}: {why}", directory.display());
    for entry in std::fs::read_dir(directory).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        if path.extension().is_some_and(|ending| ending == KEY_ENDING) {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

fn key_file(directory: &Path, algorithm: Algorithm, tag: u16) -> PathBuf {
    directory.join(key_name(algorithm, tag))
}

fn key_name(algorithm: Algorithm, tag: u16) -> String {
    format!("{}-{tag:05}.{KEY_ENDING}", algorithm.number())
}

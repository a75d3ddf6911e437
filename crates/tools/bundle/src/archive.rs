//! Packs a bundle into a tar archive, and refuses an archive that is damaged or unsafe.

use std::collections::BTreeMap;
use std::io::{self, Read as _};

use tar::{Archive, Builder, EntryType, Header};

use crate::checksum::sha256;
use crate::manifest::Manifest;

/// The size of the largest bundle, which may have geo databases.
pub const BUNDLE_BYTES_MAX: u64 = 1 << 30;

/// The name has the version of the format.
const MANIFEST: &str = "manifest-1.json";
const CHECKSUM: &str = "manifest.sha256";
const FILES: &str = "files/";

/// The files of one host.
#[derive(Clone, PartialEq, Eq)]
pub struct Bundle {
    /// What they are.
    pub manifest: Manifest,
    /// Their contents, by the same paths as in the manifest.
    pub contents: BTreeMap<String, Vec<u8>>,
}

/// Why an archive is not used.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum DamagedBundle {
    #[error("it is not a complete tar archive ({0})")]
    Unreadable(String),
    #[error("it has no {MANIFEST}, so it is no bundle, or a later release has written it")]
    NoManifest,
    #[error("its entry {0:?} is a link or another special file")]
    NotRegular(String),
    #[error("its path {0:?} leads outside /etc/pointsman")]
    Outside(String),
    #[error("its name {0:?} has special characters")]
    UnsafeName(String),
    #[error("its file {0:?} is missing or damaged")]
    Changed(String),
    #[error("its entry {0:?} is repeated, or is not in its manifest")]
    Unlisted(String),
}

/// Whether a relative path names something inside its directory.
pub fn is_inside(path: &str) -> bool {
    !path.contains(char::is_control) && path.split('/').all(|it| !matches!(it, "" | "." | ".."))
}

/// Whether a name can be part of a file's name, of a unit, and of a command line.
fn is_plain(name: &str) -> bool {
    let is_harmless = |it: char| it.is_ascii_alphanumeric() || "-_.:".contains(it);
    !name.is_empty() && !name.starts_with(['-', '.']) && name.chars().all(is_harmless)
}

impl Bundle {
    /// The archive.
    ///
    /// # Errors
    /// A path does not fit into an archive.
    pub fn pack(&self) -> io::Result<Vec<u8>> {
        let manifest = serde_json::to_vec_pretty(&self.manifest)?;
        let written_at = u64::try_from(self.manifest.written_at.as_second()).unwrap_or_default();

        let mut archive = Builder::new(Vec::new());
        let mut add = |path: &str, content: &[u8]| {
            let mut header = Header::new_gnu();
            header.set_size(content.len() as u64);
            header.set_mode(0o600);
            header.set_mtime(written_at);
            archive.append_data(&mut header, path, content)
        };
        add(MANIFEST, &manifest)?;
        add(CHECKSUM, sha256(&manifest).as_bytes())?;
        for (path, content) in &self.contents {
            add(&format!("{FILES}{path}"), content)?;
        }
        archive.into_inner()
    }

    /// Reads an archive. Nothing is extracted to a disk, so no entry can reach one.
    ///
    /// # Errors
    /// It differs from what [`Self::pack`] has written, or has an unsafe path or name.
    pub fn unpack(archive: &[u8]) -> Result<Self, DamagedBundle> {
        let mut entries = read_entries(archive)?;
        let text = entries.remove(MANIFEST).ok_or(DamagedBundle::NoManifest)?;
        let damaged_manifest = || DamagedBundle::Changed(MANIFEST.to_owned());
        if entries.remove(CHECKSUM) != Some(sha256(&text).into_bytes()) {
            return Err(damaged_manifest());
        }
        let manifest: Manifest = serde_json::from_slice(&text).map_err(|_| damaged_manifest())?;
        check_names(&manifest)?;

        let mut contents = BTreeMap::new();
        for (path, file) in &manifest.files {
            let content = entries.remove(&format!("{FILES}{path}"));
            let content = content.filter(|it| sha256(it) == file.sha256);
            let content = content.ok_or_else(|| DamagedBundle::Changed(path.clone()))?;
            contents.insert(path.clone(), content);
        }

        match entries.into_keys().next() {
            Some(path) => Err(DamagedBundle::Unlisted(path)),
            None => Ok(Self { manifest, contents }),
        }
    }
}

fn read_entries(archive: &[u8]) -> Result<BTreeMap<String, Vec<u8>>, DamagedBundle> {
    let unreadable = |why: io::Error| DamagedBundle::Unreadable(why.to_string());

    let mut entries = BTreeMap::new();
    for entry in Archive::new(archive).entries().map_err(unreadable)? {
        let mut entry = entry.map_err(unreadable)?;
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        if entry.header().entry_type() != EntryType::Regular {
            return Err(DamagedBundle::NotRegular(path));
        }
        if !is_inside(&path) {
            return Err(DamagedBundle::Outside(path));
        }

        let mut content = Vec::new();
        entry.read_to_end(&mut content).map_err(unreadable)?;
        if entries.insert(path.clone(), content).is_some() {
            return Err(DamagedBundle::Unlisted(path));
        }
    }
    Ok(entries)
}

fn check_names(manifest: &Manifest) -> Result<(), DamagedBundle> {
    let guards = manifest.host.servers.iter().flat_map(|it| &it.guard);
    let mut paths = (manifest.files.keys())
        .chain(&manifest.directories)
        .chain(&manifest.withheld)
        .chain(guards.flat_map(|guard| &guard.ask_ca));
    if let Some(path) = paths.find(|path| !is_inside(path)) {
        return Err(DamagedBundle::Outside(path.clone()));
    }

    let mut names = vec![&manifest.installation];
    for host in manifest.hosts() {
        names.push(&host.name);
        names.extend(host.addresses.iter().chain(&host.site));
        names.extend(
            host.etcd
                .iter()
                .flat_map(|it| [&it.client.host, &it.peer.host]),
        );
        for server in &host.servers {
            names.extend([&server.cluster, &server.region, &server.address.host]);
            names.extend(&server.agent);
        }
    }
    match names.into_iter().find(|name| !is_plain(name)) {
        Some(name) => Err(DamagedBundle::UnsafeName(name.clone())),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::Timestamp;

    use super::*;
    use crate::manifest::{FileReader, HostPlan, PackedFile};

    fn bundle() -> Bundle {
        let content = b"version: 1\n".to_vec();
        let file = PackedFile {
            sha256: sha256(&content),
            reader: FileReader::Everyone,
            is_executable: false,
        };
        let manifest = Manifest {
            installation: "0a1b".to_owned(),
            written_at: Timestamp::UNIX_EPOCH,
            revision: None,
            is_transitional: false,
            host: HostPlan {
                name: "fra1".to_owned(),
                ..HostPlan::default()
            },
            others: Vec::new(),
            files: [("teams/a.yaml".to_owned(), file)].into(),
            directories: Vec::new(),
            withheld: Vec::new(),
        };
        Bundle {
            manifest,
            contents: [("teams/a.yaml".to_owned(), content)].into(),
        }
    }

    /// The archive with one more entry, whose name the library does not check.
    fn with_entry(name: &str, kind: EntryType) -> Vec<u8> {
        let mut archive = bundle().pack().unwrap();
        archive.truncate(archive.len() - 1024);

        let mut header = Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_entry_type(kind);
        header.set_size(0);
        header.set_cksum();
        [&archive[..], header.as_bytes(), &[0; 1024]].concat()
    }

    #[test]
    fn no_changed_byte_and_no_truncation_gives_another_bundle() {
        let archive = bundle().pack().unwrap();
        assert!(Bundle::unpack(&archive) == Ok(bundle()));

        // Only the padding may differ.
        let is_refused_or_same = |it: &[u8]| Bundle::unpack(it).map_or(true, |it| it == bundle());
        for at in 0..archive.len() {
            let mut changed = archive.clone();
            changed[at] ^= 1;
            assert!(is_refused_or_same(&changed), "byte {at}");
            assert!(is_refused_or_same(&archive[..at]), "length {at}");
        }
    }

    #[test]
    fn links_and_paths_that_lead_outside_are_refused() {
        let refusal = |name, kind| Bundle::unpack(&with_entry(name, kind)).err().unwrap();
        for name in ["files/../../passwd", "/etc/passwd", "files/./a"] {
            let outside = DamagedBundle::Outside(name.to_owned());
            assert_eq!(refusal(name, EntryType::Regular), outside);
        }
        for kind in [EntryType::Symlink, EntryType::Link, EntryType::Fifo] {
            let special = DamagedBundle::NotRegular("files/a".to_owned());
            assert_eq!(refusal("files/a", kind), special);
        }
        for name in ["files/more", "files/teams/a.yaml"] {
            let unlisted = DamagedBundle::Unlisted(name.to_owned());
            assert_eq!(refusal(name, EntryType::Regular), unlisted);
        }
    }

    #[test]
    fn a_manifest_cannot_name_a_path_outside_or_add_a_line_to_a_unit() {
        let refusal = |edit: fn(&mut Manifest)| {
            let mut bundle = bundle();
            edit(&mut bundle.manifest);
            Bundle::unpack(&bundle.pack().unwrap()).err().unwrap()
        };

        let outside = refusal(|it| it.directories.push("../cron.d".to_owned()));
        assert!(matches!(outside, DamagedBundle::Outside(_)));
        let name = refusal(|it| it.host.site = Some("a\nUser=root".to_owned()));
        assert!(matches!(name, DamagedBundle::UnsafeName(_)));
        let name = refusal(|it| it.installation = "../..".to_owned());
        assert!(matches!(name, DamagedBundle::UnsafeName(_)));
    }
}

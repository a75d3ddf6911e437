//! A copy of a configuration's files that does not depend on the files themselves.
//!
//! References to secrets are never resolved. A secret that is written in a file is cut out, and is
//! put back only from a file that still has it. So a copy holds no secret, and cannot bring a
//! revoked one back.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pointsman_base::{SourceText, hex};
use pointsman_config::{ReloadGuard, ZoneFile, literal_secrets, readable_part};
use pointsman_decide::{Setup, Sources};
use pointsman_zone::Zone;
use ring::digest;
use serde::{Deserialize, Serialize};

use super::read::regular;
use crate::previous_zone::parse_kept;

/// Length of a secret's checksum in bytes: enough to tell the secrets of a configuration apart, and
/// too short to confirm a guess among many.
const CHECKSUM_BYTES: usize = 3;

/// A copy of a configuration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Saved {
    /// The absolute path of the configuration file.
    pub(super) path: PathBuf,
    pub(super) site: String,
    pub(super) guard: ReloadGuard,
    /// That of the original, whose comments may have had secrets. Sites compare their digests.
    pub(super) digest: u64,
    /// Like [`Sources::texts`].
    files: BTreeMap<PathBuf, SavedText>,
    /// Empty in the copy of the served configuration, whose zones are kept as files.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    zones: BTreeMap<String, SavedZone>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct SavedText {
    text: String,
    /// In the order of the text.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    gaps: Vec<Gap>,
}

/// A place where a secret was cut out.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Gap {
    offset: usize,
    checksum: String,
    is_url: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct SavedZone {
    text: String,
    /// By label.
    views: BTreeMap<String, String>,
}

/// What to do about a secret that no file has any more.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LostSecret {
    Fail,
    /// For a configuration that is only analysed.
    UsePlaceholder,
}

/// The texts of a copy, with their secrets.
pub(super) type Texts = BTreeMap<PathBuf, String>;

impl Saved {
    /// A copy of a setup with its zones. This reads every record, so it may take long.
    pub fn of(setup: &Setup) -> Self {
        let image = &setup.image;
        let names = setup
            .config
            .zones
            .iter()
            .map(|zone| &zone.name)
            .filter(|it| !image.is_vacant(it.as_wire()));
        let zones = names.filter_map(|name| {
            let number = image.zone(name.as_wire())?;
            let views = image
                .views(number)
                .map(|view| (view.label.to_string(), view.records.text()))
                .collect();
            Some((
                name.to_string(),
                SavedZone {
                    text: image.texts(number).collect(),
                    views,
                },
            ))
        });
        Self {
            zones: zones.collect(),
            ..Self::without_zones(setup)
        }
    }

    pub(super) fn without_zones(setup: &Setup) -> Self {
        let Sources { path, texts } = &*setup.sources;
        Self {
            path: std::path::absolute(path).unwrap_or_else(|_| path.clone()),
            site: setup.config.site.name.clone(),
            guard: setup.config.reload_guard,
            files: texts
                .iter()
                .map(|(path, source)| (path.clone(), SavedText::of(source)))
                .collect(),
            digest: setup.config.digest,
            zones: BTreeMap::new(),
        }
    }

    /// The site that the configuration was loaded for.
    pub fn site(&self) -> &str {
        &self.site
    }

    /// Whether both have the same files, apart from zones.
    pub(super) fn has_files_of(&self, other: &Self) -> bool {
        self.files == other.files
    }

    /// Whether the copy has a file with this text.
    pub(super) fn has(&self, key: &Path, source: &Arc<SourceText>) -> bool {
        self.files
            .get(key)
            .is_some_and(|file| *file == SavedText::of(source))
    }

    /// Puts the secrets back. They are looked for in `known`, and in the files that this is a copy
    /// of.
    pub(super) fn texts(&self, known: &Sources, lost: LostSecret) -> Result<Texts, String> {
        self.each_text(known, lost)
            .into_iter()
            .map(|(path, text)| Ok((path, text?)))
            .collect()
    }

    /// Like [`Self::texts`], with a result for each file.
    pub(super) fn each_text(
        &self,
        known: &Sources,
        lost: LostSecret,
    ) -> BTreeMap<PathBuf, Result<String, String>> {
        let on_disk = self
            .files
            .iter()
            .filter(|(_, file)| !file.gaps.is_empty())
            .filter_map(|(path, _)| {
                Some(readable_part(&SourceText::from_octets(
                    "",
                    regular(&Self::location(path, &known.path)).ok()?,
                )))
            });
        let sources: Vec<Arc<SourceText>> = known.texts.values().cloned().chain(on_disk).collect();
        let secrets = sources.iter().flat_map(|source| {
            let secrets = literal_secrets(source)
                .into_iter()
                .filter(|secret| !secret.is_in_comment);
            secrets.map(|secret| &source.text()[secret.range])
        });
        let secrets: HashMap<String, &str> =
            secrets.map(|secret| (checksum(secret), secret)).collect();
        let texts = self.files.iter().map(|(path, file)| {
            let text = file.filled(&secrets, lost).map_err(|line| {
                let file = Self::location(path, &known.path);
                format!(
                    "line {line} of {} had a secret that the files no longer have",
                    file.display()
                )
            });
            (path.clone(), text)
        });
        texts.collect()
    }

    /// Where a file of the copy is now. `config`: the configuration file.
    fn location(file: &Path, config: &Path) -> PathBuf {
        if file.as_os_str().is_empty() {
            config.to_owned()
        } else {
            config.with_file_name("").join(file)
        }
    }

    /// `None` if the copy does not have this zone.
    pub(super) fn zone(&self, file: &ZoneFile) -> Option<Zone> {
        let SavedZone { text, views } = self.zones.get(&file.name.to_string())?;
        let name = format!("the saved copy of {}", file.describe_source());
        parse_kept(&file.name, &file.views, |view| {
            Some(SourceText::new(
                &name,
                view.map_or(Some(text), |label| views.get(label))?,
            ))
        })
    }
}

impl SavedText {
    fn of(source: &Arc<SourceText>) -> Self {
        let whole = source.text();
        let mut text = String::with_capacity(whole.len());
        let mut gaps = Vec::new();
        let mut copied = 0;
        for secret in literal_secrets(source) {
            text.push_str(&whole[copied..secret.range.start]);
            copied = secret.range.end;
            if !secret.is_in_comment {
                let value = &whole[secret.range];
                gaps.push(Gap {
                    offset: text.len(),
                    checksum: checksum(value),
                    is_url: value.contains("://"),
                });
            }
        }

        text.push_str(&whole[copied..]);
        Self { text, gaps }
    }

    /// The error is the line of a secret that is lost.
    fn filled(&self, secrets: &HashMap<String, &str>, lost: LostSecret) -> Result<String, usize> {
        let mut whole = String::with_capacity(self.text.len());
        let mut copied = 0;
        for gap in &self.gaps {
            whole.push_str(self.text.get(copied..gap.offset).unwrap_or_default());
            copied = gap.offset;
            let placeholder = if gap.is_url {
                "https://secret.invalid/"
            } else {
                "secret"
            };
            let placeholder = (lost == LostSecret::UsePlaceholder).then_some(placeholder);
            let secret = secrets.get(&gap.checksum).copied().or(placeholder);
            whole.push_str(secret.ok_or_else(|| whole.split('\n').count())?);
        }

        Ok(whole + self.text.get(copied..).unwrap_or_default())
    }
}

fn checksum(secret: &str) -> String {
    hex(&digest::digest(&digest::SHA256, secret.as_bytes()).as_ref()[..CHECKSUM_BYTES])
}

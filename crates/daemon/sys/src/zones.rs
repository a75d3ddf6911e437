//! Compiles all zone files into one image. A zone whose file has errors keeps its previous version.
//!
//! ```text
//!                         ┌─ no errors ──────────────────────────────────► image
//!  files ─ read ─► zones ─┤                                                  ▲
//!                         └─ errors in a zone ─┬► its previous version ──────┤
//!                                              └► none at a start: vacant ───┘
//! ```
//! A running daemon has the previous version in its table. One that starts finds it in the state
//! directory, where [`keep_zones`] writes what is served: otherwise an error that a running daemon
//! has refused would end service at the next boot. Without a usable previous version the zone is
//! vacant: its queries get SERVFAIL, and the other zones are served.

use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::io;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::iter;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pointsman_base::{Diagnostic, Diagnostics, Severity};
use pointsman_config::{Config, ZoneFile};
use pointsman_decide::Setup;
use pointsman_io::replace_file;
use pointsman_table::Image;
use pointsman_wire::{Name, RecordType, is_at_or_under, parent, suffixes};
use pointsman_zone::{self as zone, Zone};

use super::zone_files::check_zones;
use crate::previous_zone::Older;

/// Temporary name under which a file is written. No zone has this name.
pub(super) const DRAFT: &str = ".new";

/// An empty file among the kept zones. Releases that do not keep the configuration delete it, as
/// they delete every file there that is not a zone's. So it shows that the kept configuration is
/// the one that was served last.
pub(super) const MARKER: &str = ".configuration";

/// Zones that are not served as their files say, with the errors that prevent it.
pub(super) type Refused = BTreeMap<Name, Diagnostics>;

/// Collects the errors of all refused zones.
pub(super) fn all_of(refused: Refused) -> Diagnostics {
    refused
        .into_values()
        .fold(Diagnostics::default(), |mut all, more| {
            all.extend(more);
            all
        })
}

/// Reads all zones and compiles them. `None` if there are errors that no previous version resolves;
/// `diagnostics` then holds them.
pub(super) fn load_image(
    config: &Config,
    older: Older<'_>,
    mut read: impl FnMut(&ZoneFile) -> Result<(Zone, Diagnostics), Diagnostics>,
    diagnostics: &mut Diagnostics,
) -> Option<(Arc<Image>, Refused)> {
    let vacant = |name: &Name| older.may_vacate(name).then(|| zone::vacant(name));
    let mut zones = Vec::new();
    let mut refused = Refused::new();
    let mut found = Diagnostics::default();

    // Errors of the files themselves, without those of the versions that take their place.
    let mut wrong = Diagnostics::default();
    for file in &config.zones {
        match read(file) {
            Ok((zone, warnings)) => {
                diagnostics.extend(warnings);
                zones.push(zone);
            }
            Err(more) => match older
                .version(config, &file.name)
                .or_else(|| vacant(&file.name))
            {
                Some(zone) => {
                    zones.push(zone);
                    wrong.extend(more.clone());
                    refused.insert(file.name.clone(), more);
                }
                None => found.extend(more),
            },
        }
    }

    let is_whole = zones.len() == config.zones.len();
    let mut is_first = true;
    loop {
        check_zones(&zones, config, &mut found);

        // Without any zone to answer for it is better not to start: an operator notices that at
        // once.
        let may_serve = is_whole && (zones.is_empty() || !zones.iter().all(Zone::is_empty));
        if may_serve && !found.fatal() {
            match Image::build(&zones, config) {
                Ok((image, more)) => {
                    diagnostics.extend(found);
                    diagnostics.extend(more);
                    return Some((image, refused));
                }
                Err(more) => found.extend(more),
            }
        }

        if std::mem::take(&mut is_first) {
            wrong.extend(found.clone());
        }

        // Each round restores a previous version or empties a zone, so the loop ends.
        let can_be_put_back = |name: &Name| !refused.contains_key(name) && older.has(config, name);
        let Some(culprits) = culprits(&found, &zones, config, can_be_put_back) else {
            break;
        };
        if !may_serve {
            break;
        }

        let versions = culprits.keys().map(|name| {
            let before = if refused.contains_key(name) {
                None
            } else {
                older.version(config, name)
            };
            before.or_else(|| vacant(name))
        });
        let Some(versions) = versions.collect::<Option<Vec<_>>>() else {
            break;
        };

        for version in versions {
            if let Some(zone) = zones.iter_mut().find(|zone| zone.apex() == version.apex()) {
                *zone = version;
            }
        }

        for (name, why) in culprits {
            refused.entry(name).or_default().extend(why);
        }

        found = Diagnostics::default();
    }

    diagnostics.extend(wrong);
    None
}

/// The zones to replace so that these errors disappear; `None` if an error has no such zone. For
/// each error it is a zone whose previous version can be restored, else the lowest zone with
/// content: emptying that one removes the fewest names.
fn culprits(
    found: &Diagnostics,
    zones: &[Zone],
    config: &Config,
    can_be_put_back: impl Fn(&Name) -> bool,
) -> Option<Refused> {
    let mut culprits = Refused::new();
    for diagnostic in found
        .iter()
        .filter(|diagnostic| diagnostic.severity == Severity::Error)
    {
        let suspects = suspects(diagnostic, zones, config);
        let older = suspects.iter().find(|zone| can_be_put_back(zone.apex()));
        let filled = suspects.iter().filter(|zone| !zone.is_empty());
        let culprit = older.or_else(|| filled.max_by_key(|zone| zone.apex().as_wire().len()))?;
        culprits
            .entry(culprit.apex().clone())
            .or_default()
            .push(diagnostic.clone());
    }

    Some(culprits)
}

/// The zones that may have caused an error, the most likely first.
fn suspects<'z>(diagnostic: &Diagnostic, zones: &'z [Zone], config: &Config) -> Vec<&'z Zone> {
    let zone_of = |name: &[u8]| {
        let above = zones
            .iter()
            .filter(|zone| is_at_or_under(name, zone.apex().as_wire()));
        above.max_by_key(|zone| zone.apex().as_wire().len())
    };

    // The error is in a zone's file, but a DNAME in a zone above may have caused it.
    if let Some(itself) = zones
        .iter()
        .find(|zone| zone.has(diagnostic.place.source()))
    {
        let above = suffixes(itself.apex().as_wire()).skip(1);
        let redirects = |zone: &&Zone| {
            above
                .clone()
                .any(|name| zone.set(name, RecordType::DNAME).is_some())
        };
        return iter::once(itself)
            .chain(zones.iter().filter(redirects))
            .collect();
    }

    // The zone above does not delegate this one.
    if let Some(ZoneFile { name, .. }) = config
        .zones
        .iter()
        .find(|zone| zone.place == diagnostic.place)
    {
        let above = parent(name.as_wire()).and_then(zone_of);
        return above.into_iter().chain(zone_of(name.as_wire())).collect();
    }

    // The name of a service conflicts with the records of its zone, or its alias target has no
    // address there.
    let mut names = config
        .services
        .values()
        .flat_map(|service| service.names.iter().chain(service.aliases.values()));
    let name = names.find(|(_, place)| *place == diagnostic.place);
    name.and_then(|(name, _)| zone_of(name.as_wire()))
        .into_iter()
        .collect()
}

/// Writes the served version of each zone to the state directory, for a start that finds errors in
/// its file. Unchanged files are left alone, and those of zones that are no longer configured are
/// deleted. `only`: the one zone that may have changed.
///
/// # Errors
/// A message about the first file that cannot be written or deleted; all others are up to date.
pub fn keep_zones(setup: &Setup, only: Option<&Name>) -> Result<(), String> {
    let store = &setup.config.store;
    let home = store.kept_zones();
    let failed = |path: &Path, why: io::Error| format!("cannot write {}: {why}", path.display());
    let made = std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&home);
    made.map_err(|why| failed(&home, why))?;
    let served = setup
        .config
        .zones
        .iter()
        .filter_map(|ZoneFile { name, .. }| {
            Some((
                store.kept_zone(name),
                name,
                setup.image.zone(name.as_wire())?,
            ))
        });
    let served: Vec<_> = served.collect();
    let views = served.iter().flat_map(|(_, name, number)| {
        setup
            .image
            .views(*number)
            .map(|view| (store.kept_view(name, &view.label), view.records.text()))
    });
    let views: Vec<_> = views.collect();
    let ours = served
        .iter()
        .map(|(path, ..)| path)
        .chain(views.iter().map(|(path, _)| path));
    let marker = home.join(MARKER);
    let ours: HashSet<_> = ours.chain([&marker]).map(PathBuf::as_path).collect();
    let mut done = Ok(());

    // A zone that is configured again one day must not be answered from its old content. Deleting
    // comes first, because it may make the room that a full disk lacks.
    for entry in std::fs::read_dir(&home)
        .map_err(|why| failed(&home, why))?
        .flatten()
    {
        if !ours.contains(entry.path().as_path()) {
            let deleted = std::fs::remove_file(entry.path());
            done = done.and(
                deleted.map_err(|why| format!("cannot delete {}: {why}", entry.path().display())),
            );
        }
    }

    let draft = home.join(DRAFT);
    let mut keep = |path: &Path, texts: &mut dyn Iterator<Item = String>| {
        let written = write(&draft, path, texts).map_err(|why| {
            // On a full disk half a file takes the room that others need.
            let _ = std::fs::remove_file(&draft);
            failed(path, why)
        });
        done = std::mem::replace(&mut done, Ok(())).and(written);
    };

    for (path, name, number) in served
        .iter()
        .filter(|(_, name, _)| only.is_none_or(|only| only == *name))
    {
        // A vacant zone has no content to keep, and must not replace a version that is there.
        if !setup.image.is_vacant(name.as_wire()) && !is_same(path, setup.image.texts(*number)) {
            keep(path, &mut setup.image.texts(*number));
        }
    }

    for (path, text) in views {
        if !is_same(&path, std::iter::once(text.clone())) {
            keep(&path, &mut std::iter::once(text));
        }
    }

    done
}

/// Whether a file consists of exactly these texts, one after the other.
fn is_same(path: &Path, mut texts: impl Iterator<Item = String>) -> bool {
    let Ok(mut file) = File::open(path).map(BufReader::new) else {
        return false;
    };

    let mut there = Vec::new();
    let holds = |text: String| {
        there.resize(text.len(), 0);
        file.read_exact(&mut there).is_ok() && there == text.as_bytes()
    };
    texts.all(holds) && file.fill_buf().is_ok_and(<[u8]>::is_empty)
}

/// Writes a file so that after a crash it is either complete or unchanged.
pub(super) fn write(
    draft: &Path,
    path: &Path,
    mut texts: impl Iterator<Item = String>,
) -> io::Result<()> {
    replace_file(path, draft, 0o600, |file| {
        texts.try_for_each(|text| file.write_all(text.as_bytes()))
    })
}

//! The version of a zone that was served last: in the running daemon, or in the state directory.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::sync::Arc;

use pointsman_base::{SourceText, stable_hash};
use pointsman_config::{Config, ViewFile};
use pointsman_decide::Setup;
use pointsman_diff::OldZone;
use pointsman_wire::Name;
use pointsman_zone::{self as zone, Zone, ZoneView};

/// Where to find the previous version of a zone.
#[derive(Clone, Copy)]
pub(super) enum Older<'s> {
    /// Nowhere: errors are only reported, and no other version takes the zone's place.
    Nowhere,
    /// In the setup that is being served.
    Served(&'s Setup),
    /// In the state directory.
    Kept,
}

impl<'s> Older<'s> {
    /// For a setup that is to be served after `before`: its zones are the previous versions.
    /// Without `before` the daemon starts, and uses those in the state directory.
    pub(super) fn for_successor_of(before: Option<&'s Setup>) -> Self {
        before.map_or(Self::Kept, Self::Served)
    }

    /// The setup that is being served, if there is one.
    pub(super) fn served(self) -> Option<&'s Setup> {
        match self {
            Self::Served(setup) => Some(setup),
            Self::Nowhere | Self::Kept => None,
        }
    }

    /// Whether a zone may become vacant: only if nobody gets answers from it now, so that none are
    /// lost.
    pub(super) fn may_vacate(self, name: &Name) -> bool {
        match self {
            Self::Nowhere => false,
            Self::Served(setup) => setup.image.is_vacant(name.as_wire()),
            Self::Kept => true,
        }
    }

    /// Whether there is a previous version of a zone.
    pub(super) fn has(self, config: &Config, name: &Name) -> bool {
        match self {
            Self::Nowhere => false,
            Self::Served(setup) => setup.image.zone(name.as_wire()).is_some(),
            Self::Kept => config.store.kept_zone(name).is_file(),
        }
    }

    /// The records of the previous version of a zone.
    pub(super) fn records(self, config: &Config, name: &Name) -> Option<OldZone<'s>> {
        match self {
            Self::Served(Setup { image, .. }) if image.is_vacant(name.as_wire()) => None,
            Self::Served(Setup { image, .. }) => {
                Some(OldZone::Compiled(image, image.zone(name.as_wire())?))
            }
            Self::Nowhere | Self::Kept => {
                Some(OldZone::Parsed(Arc::new(self.version(config, name)?)))
            }
        }
    }

    /// Whether the state directory has exactly this zone. Most starts change no zone, and should
    /// not parse each twice.
    pub(super) fn is_known_to_equal(self, config: &Config, zone: &Zone) -> bool {
        let store = &config.store;
        matches!(self, Self::Kept)
            && has_lines_of(&store.kept_zone(zone.apex()), zone)
            && zone
                .views()
                .iter()
                .all(|it| has_lines_of(&store.kept_view(zone.apex(), &it.label), &it.records))
    }

    pub(super) fn version(self, config: &Config, name: &Name) -> Option<Zone> {
        match self {
            Self::Nowhere => None,
            Self::Served(setup) => setup
                .image
                .zone(name.as_wire())
                .map(|_| setup.image.restored(name)),
            Self::Kept => {
                let views = config
                    .zones
                    .iter()
                    .find(|zone| zone.name == *name)
                    .map(|zone| &zone.views[..]);
                parse_kept(name, views.unwrap_or_default(), |view| {
                    let store = &config.store;
                    let path = view.map_or_else(
                        || store.kept_zone(name),
                        |label| store.kept_view(name, label),
                    );
                    Some(SourceText::from_octets(
                        path.display().to_string(),
                        std::fs::read(&path).ok()?,
                    ))
                })
            }
        }
    }
}

/// Whether a file has the lines of a zone, in any order.
fn has_lines_of(path: &Path, zone: &Zone) -> bool {
    let Ok(mut file) = File::open(path).map(BufReader::new) else {
        return false;
    };

    let mut sum = 0u64;
    zone.each_line(|line| sum = sum.wrapping_add(stable_hash(line.as_bytes())));
    let mut line = Vec::new();
    while file.read_until(b'\n', &mut line).is_ok_and(|len| len > 0) {
        sum = sum.wrapping_sub(stable_hash(line.strip_suffix(b"\n").unwrap_or(&line)));
        line.clear();
    }

    sum == 0
}

/// Parses a version of a zone that was saved. `read` returns the text of a view by its label, or
/// that of the zone.
pub(super) fn parse_kept(
    name: &Name,
    views: &[ViewFile],
    read: impl Fn(Option<&str>) -> Option<Arc<SourceText>>,
) -> Option<Zone> {
    let mut no_files = |_: &Path| Err("a version that was kept is one file".to_owned());

    // Its warnings were reported when it was first served.
    let (zone, _) = zone::parse(&read(None)?, name, &mut no_files).ok()?;
    let views = views.iter().filter_map(|view| {
        let (records, _) = zone::parse_view(&read(Some(&view.label))?, name, &mut no_files).ok()?;
        Some(ZoneView {
            label: view.label.as_str().into(),
            records: Arc::new(records),
        })
    });
    Some(zone.with_views(views.collect()))
}

//! Geo databases and network lists.

use std::path::PathBuf;
use std::time::Duration;

use pointsman_base::show_span;

use super::Binder;
use crate::model::{Geo, GeoFile};
use crate::read::Placed;
use crate::spec;

/// How many databases, and how many lists of networks, there may be: each takes a pass over all
/// networks when it is read.
const FILES_MAX: usize = 16;
/// Polling the files is cheap. A changed file is read once it is unchanged in two consecutive
/// polls.
const CHECK_EVERY: Duration = Duration::from_secs(5);
const CHECK_EVERY_MIN: Duration = Duration::from_millis(100);
const CHECK_EVERY_MAX: Duration = Duration::from_secs(24 * 3600);

impl Binder<'_> {
    pub(super) fn geo(&mut self, geo: spec::Geo) -> Geo {
        let databases = self.geo_files(geo.databases);
        let networks = self.geo_files(geo.networks);
        let latency = geo.latency.map(|file| GeoFile {
            path: self.path(&file.value),
            place: file.place,
        });
        let check_every = geo.check_every.map_or(CHECK_EVERY, |span| {
            let every = span.value.0;
            if every < CHECK_EVERY_MIN || every > CHECK_EVERY_MAX {
                let min = show_span(CHECK_EVERY_MIN);
                let max = show_span(CHECK_EVERY_MAX);
                let given = show_span(every);
                self.diagnostics.error(
                    &span.place,
                    format!("{given} is not between {min} and {max}"),
                );
            }

            every
        });
        Geo {
            databases,
            networks,
            latency,
            check_every,
        }
    }

    fn geo_files(&mut self, files: Vec<Placed<PathBuf>>) -> Vec<GeoFile> {
        let mut bound: Vec<GeoFile> = Vec::new();
        for file in files {
            let path = self.path(&file.value);
            if bound.iter().any(|other| other.path == path) {
                self.diagnostics
                    .error(&file.place, format!("{} is listed twice", path.display()));
            } else if bound.len() == FILES_MAX {
                self.diagnostics
                    .error(&file.place, format!("more than {FILES_MAX} files"));
            } else {
                bound.push(GeoFile {
                    path,
                    place: file.place,
                });
            }
        }

        bound
    }
}

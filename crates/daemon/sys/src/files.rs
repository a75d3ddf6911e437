//! Reads the files of one configuration, from the disk or from a [`Saved`] copy, and remembers
//! their texts.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceSpan, SourceText};
use pointsman_config::{Config, ZoneFile};
use pointsman_decide::Sources;
use pointsman_zone::Zone;

use super::included::{is_included, read_directory};
use super::read::{named, read};
use super::saved::{LostSecret, Saved, Texts};
use crate::previous_zone::Older;

/// Largest configuration file that is read.
pub(super) const CONFIG_BYTES_MAX: u64 = 64 << 20;

/// The texts that are read in place of invalid files, by their keys. `None`: an included file is
/// left out.
pub(super) type Replaced = BTreeMap<PathBuf, Option<String>>;

/// The files of one configuration.
pub(super) struct Files<'a> {
    path: PathBuf,
    /// `None`: the files are read from the disk.
    copy: Option<(&'a Saved, Texts)>,
    /// The site to read them for; `None`: that of the process, or else that of the file.
    site: Option<String>,
    /// `Some` if the files on disk are invalid.
    replaced: Option<Replaced>,
    read: RefCell<BTreeMap<PathBuf, Arc<SourceText>>>,
    /// The directories that were included from the disk, also if they could not be read.
    directories: RefCell<Vec<PathBuf>>,
}

impl<'a> Files<'a> {
    /// `path`: the configuration file.
    pub(super) fn on_disk(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            copy: None,
            site: None,
            replaced: None,
            read: RefCell::default(),
            directories: RefCell::default(),
        }
    }

    /// The files of a copy, as if they were in the place of `known`.
    pub(super) fn of_copy(
        saved: &'a Saved,
        known: &Sources,
        lost: LostSecret,
    ) -> Result<Self, Diagnostics> {
        let texts = saved.texts(known, lost).map_err(|why| {
            let mut diagnostics = Diagnostics::default();
            let place = SourceSpan::whole(&SourceText::new(known.path.display().to_string(), ""));
            diagnostics
                .error(
                    &place,
                    format!("the saved configuration is incomplete: {why}"),
                )
                .help(
                    "secrets are not saved; a reference such as `{file: PATH}` keeps the saved \
                     configuration usable",
                );
            diagnostics
        })?;
        Ok(Self {
            copy: Some((saved, texts)),
            ..Self::on_disk(&known.path)
        })
    }

    /// The files on disk for one site, given the text of the main file.
    pub(super) fn for_site(path: &Path, main: &Arc<SourceText>, site: Option<&str>) -> Self {
        let read = RefCell::new([(PathBuf::new(), Arc::clone(main))].into());
        Self {
            site: site.map(str::to_owned),
            read,
            ..Self::on_disk(path)
        }
    }

    /// Makes these the stand-in for invalid files. It grants only the access that those confirm.
    pub(super) fn replacing(self, replaced: Replaced) -> Self {
        Self {
            replaced: Some(replaced),
            ..self
        }
    }

    pub(super) fn stand_in_for_invalid(&self) -> bool {
        self.replaced.is_some()
    }

    pub(super) fn site(&self) -> Option<&str> {
        self.site.as_deref()
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn copy(&self) -> Option<&'a Saved> {
        self.copy.as_ref().map(|(saved, _)| *saved)
    }

    /// The configuration file.
    pub(super) fn config(&self) -> Result<Arc<SourceText>, Diagnostics> {
        // The file may be a pipe, which can be read only once.
        let known = self.read.borrow().get(Path::new("")).cloned();
        known.map_or_else(
            || self.text(&self.path, || read(&self.path, CONFIG_BYTES_MAX)),
            Ok,
        )
    }

    pub(super) fn config_or_empty(&self) -> Arc<SourceText> {
        self.config()
            .unwrap_or_else(|_| SourceText::new(self.path.display().to_string(), ""))
    }

    /// A file that the configuration names at this place.
    pub(super) fn named(
        &self,
        path: &Path,
        place: &SourceSpan,
    ) -> Result<Arc<SourceText>, Diagnostics> {
        self.text(path, || named(path, place))
    }

    /// The files of an included directory.
    pub(super) fn directory(&self, directory: &Path) -> Result<Vec<Arc<SourceText>>, String> {
        let Some((_, texts)) = &self.copy else {
            self.directories.borrow_mut().push(directory.to_owned());
            let is_left_out = |path: &Path| {
                self.replacement(&self.key(path))
                    .is_some_and(Option::is_none)
            };
            let sources = read_directory(directory)?
                .into_iter()
                .filter(|it| !is_left_out(Path::new(it.name())));
            return sources
                .map(|it| self.text(Path::new(it.name()), || Ok(Arc::clone(&it))))
                .collect();
        };

        let key = self.key(directory);
        let names = texts
            .keys()
            .filter(|file| file.parent() == Some(&key))
            .filter_map(|file| file.file_name());
        let names = names.filter(|name| is_included(&name.to_string_lossy()));
        names
            .map(|name| {
                self.text(&directory.join(name), || {
                    Err("the saved copy lacks it".to_owned())
                })
            })
            .collect()
    }

    /// The copy of a file, or else what `from_disk` reads.
    pub(super) fn text<E>(
        &self,
        path: &Path,
        from_disk: impl FnOnce() -> Result<Arc<SourceText>, E>,
    ) -> Result<Arc<SourceText>, E> {
        let key = self.key(path);
        let copied = self.copy.as_ref().and_then(|(_, texts)| texts.get(&key));
        let source = match copied.or_else(|| self.replacement(&key)?.as_ref()) {
            Some(text) => SourceText::new(path.display().to_string(), text),
            None => from_disk()?,
        };
        self.read.borrow_mut().insert(key, Arc::clone(&source));
        Ok(source)
    }

    /// The copy of a zone; `None` if its file must be read.
    pub(super) fn zone(&self, config: &Config, file: &ZoneFile) -> Option<Zone> {
        self.copy()?
            .zone(file)
            .or_else(|| Older::Kept.version(config, &file.name))
    }

    pub(super) fn directories(&self) -> Vec<PathBuf> {
        self.directories.borrow().clone()
    }

    /// The texts that were read.
    pub(super) fn sources(&self) -> Sources {
        Sources {
            path: self.path.clone(),
            texts: self.read.borrow().clone(),
        }
    }

    fn replacement(&self, key: &Path) -> Option<&Option<String>> {
        self.replaced.as_ref()?.get(key)
    }

    /// See [`Sources::texts`].
    fn key(&self, path: &Path) -> PathBuf {
        let path = absolute(path);
        let config = absolute(&self.path);
        if path == config {
            return PathBuf::new();
        }

        let relative = config
            .parent()
            .and_then(|directory| path.strip_prefix(directory).ok());
        relative.map_or_else(|| path.clone(), Path::to_owned)
    }
}

/// The absolute form of a path, without `..`, which the configuration also resolves without
/// following links.
pub(super) fn absolute(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in std::path::absolute(path)
        .as_deref()
        .unwrap_or(path)
        .components()
    {
        match part {
            Component::ParentDir => drop(normal.pop()),
            part => normal.push(part),
        }
    }

    normal
}

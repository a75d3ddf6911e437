//! Loads configurations that are only analysed. That needs no secrets, keys, certificates or name
//! of a site.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceText};
use pointsman_config::SiteList;
use pointsman_decide::{Setup, Sources, TrafficConditions};
use pointsman_diff::{ChangeHazard, Diff, compare, needs_restart};

use super::files::{Files, absolute};
use super::load::{Loaded, Purpose, load_with};
use super::saved::{LostSecret, Saved};
use super::zones::all_of;
use crate::previous_zone::Older;
use crate::reload_guard::ReloadReview;

/// Reads a configuration with its zones, workflows and geo files. Without a site's name it is read
/// for the first site.
///
/// # Errors
/// Every error in those files.
pub fn load_for_analysis(path: &Path) -> Result<Loaded, Diagnostics> {
    analyse(
        &Files::on_disk(&absolute(path)),
        &mut ReloadReview::listing(Older::Nowhere),
    )
}

/// Like [`load_for_analysis`], for a daemon's copy of what it serves.
///
/// # Errors
/// The copy is from a release with other rules, or a geo database cannot be read.
pub fn load_copy_for_analysis(saved: &Saved) -> Result<Arc<Setup>, Diagnostics> {
    let known = Sources {
        path: absolute(&saved.path),
        ..Sources::default()
    };
    let files = Files::of_copy(saved, &known, LostSecret::UsePlaceholder)?;
    Ok(analyse(&files, &mut ReloadReview::listing(Older::Nowhere))?.0)
}

/// A main file that is loaded for several sites. It is read only once, because it may be a pipe.
#[derive(Debug)]
pub struct ConfigFile {
    path: PathBuf,
    text: Arc<SourceText>,
}

/// What a change would do at one site.
#[derive(Debug)]
pub struct Comparison {
    /// The new setup.
    pub setup: Arc<Setup>,
    /// The effects.
    pub changes: Diff,
    /// What the reload guard finds.
    pub hazards: Vec<ChangeHazard>,
    /// Why a reload would be refused whatever the guard says.
    pub refusal: Option<String>,
}

impl ConfigFile {
    /// Reads the file.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn read(path: &Path) -> Result<Self, Diagnostics> {
        Ok(Self {
            path: path.to_owned(),
            text: Files::on_disk(path).config()?,
        })
    }

    /// The sites that it names.
    pub fn sites(&self) -> SiteList {
        SiteList::of(&self.text)
    }

    /// Like [`load`](super::load()), but without private keys on a machine that has no state.
    /// `site`: `None` for that of the process or of the file.
    ///
    /// # Errors
    /// Every error in the files.
    pub fn check(&self, site: Option<&str>) -> Result<Loaded, Diagnostics> {
        let files = Files::for_site(&self.path, &self.text, site);
        load_with(
            &files,
            Purpose::Check,
            &mut ReloadReview::listing(Older::Nowhere),
            |_, _| Vec::new(),
        )
    }

    /// Like [`Self::check`], for a site that runs on another machine.
    ///
    /// # Errors
    /// Every error in the files.
    pub fn check_elsewhere(&self, site: &str) -> Result<Loaded, Diagnostics> {
        analyse(
            &Files::for_site(&self.path, &self.text, Some(site)),
            &mut ReloadReview::listing(Older::Nowhere),
        )
    }

    /// [`load_for_analysis`] for a site.
    ///
    /// # Errors
    /// Every error in the files.
    pub fn analyse(&self, site: Option<&str>) -> Result<Arc<Setup>, Diagnostics> {
        Ok(analyse(
            &self.comparable(site),
            &mut ReloadReview::listing(Older::Nowhere),
        )?
        .0)
    }

    /// Compares the files with a setup that they are to replace.
    ///
    /// # Errors
    /// Every error in the files.
    pub fn compare(
        &self,
        site: Option<&str>,
        old: &Setup,
        conditions: &TrafficConditions,
    ) -> Result<Comparison, Diagnostics> {
        let mut guard = ReloadReview::listing(Older::Served(old));
        let (new, _) = analyse(&self.comparable(site), &mut guard)?;
        if !new.refused.is_empty() {
            return Err(all_of(new.refused.clone()).sorted());
        }

        let setup = new.armed(Arc::default(), Some(old));
        let changes = compare(old, &setup, conditions);
        guard.admit_config([old, &setup], &changes, conditions)?;
        let hazards = guard
            .into_findings()
            .into_iter()
            .map(|finding| finding.hazard)
            .collect();
        let refusal =
            needs_restart(old, &setup).or_else(|| conditions.displaced(&old.config, &setup));
        Ok(Comparison {
            setup,
            changes,
            hazards,
            refusal,
        })
    }

    /// A comparison needs absolute paths.
    fn comparable(&self, site: Option<&str>) -> Files<'static> {
        Files::for_site(&absolute(&self.path), &self.text, site)
    }
}

fn analyse(files: &Files<'_>, guard: &mut ReloadReview<'_>) -> Result<Loaded, Diagnostics> {
    load_with(files, Purpose::Analyse, guard, |_, _| Vec::new())
}

//! Loads configurations that are only analysed. That needs no secrets, keys, certificates or name of a site.

use std::path::Path;
use std::sync::Arc;

use pointsman_base::Diagnostics;
use pointsman_decide::{Conditions, Setup, Sources};
use pointsman_diff::Hazard;

use super::files::{Files, absolute};
use super::guard::Guard;
use super::load::{Loaded, Purpose, load_with};
use super::older::Older;
use super::saved::{LostSecret, Saved};
use super::zones::all_of;

/// Reads a configuration with its zones, workflows and geo files. Without a site's name it is read for the first site.
///
/// # Errors
/// Every error in those files.
pub fn load_for_analysis(path: &Path) -> Result<Loaded, Diagnostics> {
    analyse(&Files::on_disk(&absolute(path)), &mut Guard::listing(Older::Nowhere))
}

/// Like [`load_for_analysis`], for a daemon's copy of what it serves.
///
/// # Errors
/// The copy is from a release with other rules, or a geo database cannot be read.
pub fn load_copy_for_analysis(saved: &Saved) -> Result<Arc<Setup>, Diagnostics> {
    let known = Sources { path: absolute(&saved.path), ..Sources::default() };
    let files = Files::of_copy(saved, &known, LostSecret::UsePlaceholder)?;
    Ok(analyse(&files, &mut Guard::listing(Older::Nowhere))?.0)
}

/// Like [`load_for_analysis`], for a configuration that is to replace `old`. Also returns what the reload guard finds.
///
/// # Errors
/// Every error in the files.
pub fn load_for_comparison(
    path: &Path,
    old: &Setup,
    conditions: &Conditions,
) -> Result<(Arc<Setup>, Vec<Hazard>), Diagnostics> {
    let mut guard = Guard::listing(Older::Served(old));
    let (new, _) = analyse(&Files::on_disk(&absolute(path)), &mut guard)?;
    if !new.refused.is_empty() {
        return Err(all_of(new.refused.clone()).sorted());
    }
    guard.admit_config((old.into(), &old.world), &new, conditions)?;
    Ok((new.armed(Arc::default(), Some(old)), guard.into_found()))
}

fn analyse(files: &Files<'_>, guard: &mut Guard<'_>) -> Result<Loaded, Diagnostics> {
    load_with(files, Purpose::Analyse, guard, |_, _| Vec::new())
}

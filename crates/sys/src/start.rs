//! Chooses the configuration that a daemon starts with: its files, or the one that it served last.
//!
//! A start must not apply what a running daemon would not serve. So the kept configuration is served if the guard refuses
//! the files, if they were rolled back, and until the deadline of a reload that is not confirmed.

use std::path::Path;
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceSpan, SourceText, Timestamp, mix, stable_hash};
use pointsman_config::Config;
use pointsman_decide::{Conditions, Setup};
use pointsman_diff::Routing;
use pointsman_io::Clock;
use pointsman_region::Audience;

use super::file_stamps::files_of;
use super::files::Files;
use super::geo::read_world;
use super::guard::Guard;
use super::kept::{Kept, Trial};
use super::load::{Loaded, Purpose, load_config, parse_config, serve_with};
use super::older::Older;
use super::read::regular;
use super::saved::{LostSecret, Saved};

/// Where the configuration of a starting daemon comes from.
#[derive(Debug)]
pub enum Origin {
    /// Its files.
    Files,
    /// The kept configuration, because the guard has refused the files with these errors.
    Refused(Diagnostics),
    /// The kept configuration, because of this trial.
    Trial {
        /// Pending, or rolled back.
        trial: Trial,
        /// The files are no longer those of the trial.
        is_edited: bool,
    },
}

/// Loads the configuration to start with, and changes nothing. `accepted`: hashes that the reload guard has printed.
/// [`make_keys`](super::make_keys) has to follow.
///
/// # Errors
/// As for [`load_to_serve`](super::load_to_serve); also if the kept configuration is needed and cannot be loaded.
pub fn load_at_start(
    path: &Path,
    config: &Config,
    accepted: &[String],
) -> Result<(Loaded, Origin), Diagnostics> {
    let kept = Kept::of(config);
    let mut notes = Diagnostics::default();
    let mut note = |why: String| {
        let place = SourceSpan::whole(&SourceText::new(path.display().to_string(), ""));
        notes.warn(&place, format!("the files are not compared with the last configuration: {why}"));
    };
    let served = kept.served().map_err(&mut note).ok().flatten();
    let is_ours = served.as_ref().is_none_or(|served| served.site == config.site.name);
    let (served, trial) = (served.filter(|_| is_ours), kept.trial().map_err(&mut note).ok().flatten());
    let conditions = kept.conditions().ok().flatten().unwrap_or_default();
    let earlier = served.as_ref().map(|served| served.guard);
    let new_guard = || Guard::new(Older::Kept, earlier, accepted);
    let files = Files::on_disk(path);
    let load_kept = |served: &Saved| {
        let copy = Files::of_copy(served, &files.sources(), LostSecret::Fail)?;
        serve_with(&copy, &mut new_guard())
    };

    if let Some(trial) = trial.filter(|_| is_ours) {
        let is_edited = trial.files != fingerprint(path);
        if holds_files_back(&trial, is_edited, Clock.now().wall) {
            parse_config(&files, Purpose::Use)?;
            let loaded = match &served {
                Some(served) => load_kept(served),
                None if trial.rolled_back.is_none() && !is_edited => serve_with(&files, &mut new_guard()),
                None => Err(notes),
            };
            let loaded = loaded.map_err(|errors| explained(errors, path, &trial))?;
            return Ok((loaded, Origin::Trial { trial, is_edited }));
        }
    }

    let mut guard = new_guard();
    let (setup, mut warnings) = serve_with(&files, &mut guard)?;
    if let Some(served) = served.filter(|served| !served.has_files_of(&Saved::without_zones(&setup))) {
        let verdict = compare(&served, &setup, &conditions, &mut guard);
        match verdict.unwrap_or_else(|errors| guard.admit_unknown(&setup, &errors.brief())) {
            Ok(more) => warnings.extend(more),
            Err(refusal) => {
                let loaded = load_kept(&served).map_err(|errors| unserved(refusal.clone(), errors))?;
                return Ok((loaded, Origin::Refused(refusal)));
            }
        }
    }
    warnings.extend(notes);
    Ok(((guard.mark(setup), warnings), Origin::Files))
}

/// Files that were edited after a deadline are a new change. They may also have been served for long by a release that
/// does not know trials.
fn holds_files_back(trial: &Trial, is_edited: bool, now: Timestamp) -> bool {
    !is_edited || (trial.rolled_back.is_none() && now < trial.until)
}

/// The guard's verdict on a setup. The outer error means that the saved configuration cannot be read.
fn compare(
    saved: &Saved,
    new: &Arc<Setup>,
    conditions: &Conditions,
    guard: &mut Guard<'_>,
) -> Result<Result<Diagnostics, Diagnostics>, Diagnostics> {
    let files = Files::of_copy(saved, &new.sources, LostSecret::UsePlaceholder)?;
    let (mut config, _) = parse_config(&files, Purpose::Use)?;
    // A database that was replaced may be gone. Then only the lists tell clients apart.
    config.geo.databases.retain(|database| database.path.is_file());
    let (world, _) = read_world(&config.geo, &files)?;
    let audiences = Audience::of_all(&config.services, &world)
        .unwrap_or_else(|_| config.services.values().map(Audience::unlocated).collect());
    Ok(guard.admit_config((Routing { config: &config, audiences: &audiences }, &world), new, conditions))
}

fn unserved(mut refusal: Diagnostics, errors: Diagnostics) -> Diagnostics {
    if let Some(place) = refusal.iter().next().map(|first| first.place.clone()) {
        refusal
            .error(&place, "the configuration that was served last cannot be loaded either")
            .help("restore the files, or start with `pointsman serve --accept HASH`");
    }
    refusal.extend(errors);
    refusal
}

fn explained(mut errors: Diagnostics, path: &Path, trial: &Trial) -> Diagnostics {
    let place = SourceSpan::whole(&SourceText::new(path.display().to_string(), ""));
    errors
        .error(
            &place,
            format!("the reload by {} was not confirmed, so the saved configuration is needed", trial.owner),
        )
        .help("to start from the files, delete `configuration/trial.json` in the state directory");
    errors
}

/// A hash of the files that only a reload applies; `None` if the configuration file is invalid.
pub fn fingerprint(path: &Path) -> Option<u64> {
    let (config, _) = load_config(path).ok()?;
    let zones = config.zones.iter().filter(|zone| !zone.follow).flat_map(files_of);
    let files = config.workflows.iter().map(|workflow| workflow.file.clone()).chain(zones);
    Some(files.fold(config.digest, |all, file| mix(all ^ stable_hash(&regular(&file).unwrap_or_default()))))
}

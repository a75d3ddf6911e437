//! Chooses the configuration that a daemon starts with: its files, or the one that it served last.
//!
//! A start must not apply what a running daemon would not serve. So the kept configuration is served if the guard refuses
//! the files, and from the beginning of a trial until it is confirmed or a later reload has applied the files.

use std::path::Path;
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceSpan, SourceText};
use pointsman_config::Config;
use pointsman_decide::{Conditions, Setup, Sources};
use pointsman_diff::{Routing, dial_changes};
use pointsman_io::Clock;
use pointsman_region::Audience;

use super::files::Files;
use super::geo::read_world;
use super::guard::Guard;
use super::kept::{Kept, Trial};
use super::load::{Loaded, Purpose, parse_config, serve_with};
use super::older::Older;
use super::saved::{LostSecret, Saved};

/// Where the configuration of a starting daemon comes from.
#[derive(Debug)]
pub enum Origin {
    /// Its files.
    Files,
    /// The kept configuration, because the guard has refused the files with these errors.
    Refused(Diagnostics),
    /// The kept configuration, because of this trial, which is pending or was rolled back.
    Trial(Trial),
    /// The configuration before this trial, whose deadline has passed while no daemon ran.
    Previous(Trial),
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
    let is_ours = kept.is_current() && served.as_ref().is_none_or(|served| served.site == config.site.name);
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
        parse_config(&files, Purpose::Use)?;
        let now = Clock.now().wall;
        // Otherwise the running daemon rolls back, or says why it cannot.
        if trial.rolled_back.is_none()
            && now >= trial.until
            && let (Ok(previous), Some(served)) = (kept.previous(), &served)
            && let Ok(loaded) = load_kept(&previous)
            && let Ok((tried, _)) = config_of(served, &files.sources())
            && dial_changes(&tried, &loaded.0.config, &conditions).is_empty()
        {
            return Ok((loaded, Origin::Previous(Trial { rolled_back: Some(now), ..trial })));
        }
        let loaded = served.as_ref().map_or(Err(notes), load_kept);
        return Ok((loaded.map_err(|errors| explained(errors, path, &trial))?, Origin::Trial(trial)));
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

/// The configuration of a copy, for a comparison.
fn config_of<'a>(saved: &'a Saved, known: &Sources) -> Result<(Config, Files<'a>), Diagnostics> {
    let files = Files::of_copy(saved, known, LostSecret::UsePlaceholder)?;
    Ok((parse_config(&files, Purpose::Use)?.0, files))
}

/// The guard's verdict on a setup. The outer error means that the saved configuration cannot be read.
fn compare(
    saved: &Saved,
    new: &Arc<Setup>,
    conditions: &Conditions,
    guard: &mut Guard<'_>,
) -> Result<Result<Diagnostics, Diagnostics>, Diagnostics> {
    let (mut config, files) = config_of(saved, &new.sources)?;
    // A database that was replaced may be gone. Then only the lists tell clients apart.
    config.geo.databases.retain(|database| database.path.is_file());
    let (world, _) = read_world(&config.geo, &files, Some(&new.world))?;
    let of_files = config.services.len();
    // The new files may no longer allow the names of Kubernetes objects.
    for (key, service) in pointsman_declared::services(&config, &new.image, &new.declared.ledger) {
        let _ = config.services.push(key.service(), service);
    }
    let audiences = Audience::of_all(&config.services, &world)
        .unwrap_or_else(|_| config.services.values().map(Audience::unlocated).collect());
    let old = Routing { config: &config, audiences: &audiences, of_files };
    Ok(guard.admit_config((old, &world), new, conditions))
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

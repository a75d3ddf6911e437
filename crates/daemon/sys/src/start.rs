//! Chooses the configuration that a daemon starts with: its files, or the one that it served last.
//!
//! A start must not apply what a running daemon would not serve, and must not end what it would. So
//! the kept configuration is served if the files are invalid or the guard refuses them, and from
//! the beginning of a trial until it is confirmed or a later reload has applied the files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceSpan, SourceText, listed};
use pointsman_config::Config;
use pointsman_decide::{Setup, Sources, TrafficConditions, changed_checks, database_servers};
use pointsman_diff::{Diff, compare_configs, dial_changes};
use pointsman_io::Clock;
use pointsman_table::Image;
use pointsman_zone::vacant;

use super::files::{Files, Replaced, absolute};
use super::geo::read_world;
use super::handover::Predecessor;
use super::load::{Loaded, Purpose, load_workflows, parse_config, serve_with};
use super::saved::{LostSecret, Saved};
use super::tsig::load_transfer_keys;
use crate::kept_configuration::{Kept, Trial};
use crate::previous_zone::Older;
use crate::reload_guard::{HazardFinding, HazardVerdict, ReloadReview};

/// How a daemon starts.
#[derive(Debug)]
pub struct Start {
    /// Where its configuration comes from.
    pub origin: Origin,
    /// What it serves differently from the last daemon, on one line.
    pub change: Option<String>,
    /// Why the kept configuration, or parts of it, stand in for the files.
    pub refusal: Option<Diagnostics>,
}

/// Where the configuration of a starting daemon comes from.
#[derive(Debug)]
pub enum Origin {
    /// Its files, apart from [`Start::refusal`].
    Files,
    /// The kept configuration, because of this trial, which is pending or was rolled back.
    Trial(Trial),
    /// The configuration before this trial, whose deadline has passed while no daemon ran.
    Previous(Trial),
}

/// Loads the configuration to start with, and changes nothing. `config`: from
/// [`config_at_start`](super::config_at_start). `accepted`: hashes that the reload guard has
/// printed. [`make_keys`](super::make_keys) has to follow.
///
/// # Errors
/// As for [`load_to_serve`](super::load_to_serve), if the kept configuration cannot be loaded
/// either.
pub fn load_at_start(
    path: &Path,
    config: &Config,
    accepted: &[String],
) -> Result<(Loaded, Start), Diagnostics> {
    let kept = Kept::of(config);
    let mut notes = Diagnostics::default();
    let mut note = |why: String| {
        notes.warn(
            &whole(path),
            format!("the files are not compared with the last configuration: {why}"),
        );
    };
    let served = kept.served().map_err(&mut note).ok().flatten();
    let is_ours = kept.is_current()
        && served
            .as_ref()
            .is_none_or(|served| served.site == config.site.name);
    let trial = kept.trial().map_err(&mut note).ok().flatten();
    let trial = if is_ours { trial } else { None };
    let conditions = kept.conditions().ok().flatten().unwrap_or_default();
    let loader = Loader {
        disk: Files::on_disk(path),
        served: if is_ours { served } else { None },
        conditions,
        accepted,
        state: absolute(config.state_directory()),
    };
    let (mut loaded, mut start) = match (trial, &loader.served) {
        (Some(trial), None) => return Err(explained(notes, path, &trial)),
        (Some(trial), Some(served)) => loader.resume(trial, served, &kept)?,
        (None, _) => loader.choose()?,
    };
    if notes.iter().next().is_some() {
        Arc::make_mut(&mut loaded.0).unguarded.config = Some(Clock.now().wall);
    }

    if let Some(refusal) = &mut start.refusal
        && !loaded.0.config.suspended.is_empty()
    {
        let errors = std::mem::take(refusal);
        refusal.error(
            &whole(path),
            format!(
                "suspended until a reload succeeds: {}",
                listed(&loaded.0.config.suspended)
            ),
        );
        refusal.extend(errors);
    }

    loaded.1.extend(notes);
    Ok((loaded, start))
}

struct Loader<'a> {
    disk: Files<'a>,
    served: Option<Saved>,
    conditions: TrafficConditions,
    accepted: &'a [String],
    /// The directory that `served` comes from.
    state: PathBuf,
}

/// Why files are not served.
enum Failure {
    Invalid(Diagnostics),
    Refused(Diagnostics),
}

/// A setup, and its [`Start::change`].
type Changed = (Loaded, Option<String>);

impl Loader<'_> {
    fn choose(&self) -> Result<(Loaded, Start), Diagnostics> {
        let ((loaded, change), refusal) = match (self.load(&self.disk), &self.served) {
            (Ok(changed), _) => (changed, None),
            (Err(Failure::Refused(refusal)), Some(served)) => {
                let changed = self
                    .load_copy(served, false)
                    .map_err(|errors| unserved(refusal.clone(), errors))?;
                (changed, Some(refusal))
            }
            // An upgrade fails instead, and the old process continues with all its credentials.
            (Err(Failure::Invalid(errors)), Some(served)) if !Predecessor::is_there() => {
                self.stand_in(served, errors)?
            }
            (Err(Failure::Invalid(errors) | Failure::Refused(errors)), _) => return Err(errors),
        };
        Ok((
            loaded,
            Start {
                origin: Origin::Files,
                change,
                refusal,
            },
        ))
    }

    fn resume(
        &self,
        trial: Trial,
        served: &Saved,
        kept: &Kept,
    ) -> Result<(Loaded, Start), Diagnostics> {
        let refusal = parse_config(&self.disk, Purpose::Use)
            .and_then(|(config, _)| load_transfer_keys(&config))
            .err();
        let is_valid = refusal.is_none();
        let now = Clock.now().wall;

        // Otherwise the running daemon rolls back, or says why it cannot.
        if trial.rolled_back.is_none()
            && now >= trial.until
            && let Ok(previous) = kept.previous()
            && let Ok((loaded, _)) = self.load_copy(&previous, is_valid)
            && let Ok(tried) = outline(served, &loaded.0)
            && dial_changes(&tried.config, &loaded.0.config, &self.conditions).is_empty()
        {
            let Setup { config, image, .. } = &*loaded.0;
            let zones = config.zones.iter().map(|zone| &zone.name);
            let zones =
                zones.filter(|zone| !Older::Kept.is_known_to_equal(config, &image.restored(zone)));
            let diff =
                compare_configs(&tried, &loaded.0, &self.conditions).with_changed_zones(zones);
            let change = Some(format!("rolled back: {}", diff.headline()));
            return Ok((
                loaded,
                Start {
                    origin: Origin::Previous(Trial {
                        rolled_back: Some(now),
                        ..trial
                    }),
                    change,
                    refusal,
                },
            ));
        }

        let (loaded, change) = self
            .load_copy(served, is_valid)
            .map_err(|errors| explained(errors, self.disk.path(), &trial))?;
        Ok((
            loaded,
            Start {
                origin: Origin::Trial(trial),
                change,
                refusal,
            },
        ))
    }

    /// Loads what takes the place of invalid files.
    fn stand_in(
        &self,
        served: &Saved,
        mut errors: Diagnostics,
    ) -> Result<(Changed, Option<Diagnostics>), Diagnostics> {
        let place = whole(self.disk.path());
        let (changed, outcome) = match self.replace_invalid(served, errors.clone()) {
            Some((changed, replaced)) => {
                let files: Vec<_> = replaced
                    .keys()
                    .map(|path| path.display().to_string())
                    .collect();
                (
                    changed,
                    format!(
                        "everything is applied except the changes in {}",
                        listed(&files)
                    ),
                )
            }
            None => match self.load_copy(served, false) {
                Ok(changed) => (
                    changed,
                    "the saved configuration is served, because the files are invalid".to_owned(),
                ),
                Err(more) => {
                    if more.brief() != errors.brief() {
                        errors.warn(
                            &place,
                            format!(
                                "the saved configuration cannot be served either: {}",
                                more.brief()
                            ),
                        );
                    }
                    return Err(errors);
                }
            },
        };

        let mut report = Diagnostics::default();
        report.error(&place, outcome);
        report.extend(errors);
        Ok((changed, Some(report)))
    }

    /// Loads the files with the saved versions of the invalid ones; `None` if that does not help.
    fn replace_invalid(
        &self,
        served: &Saved,
        mut errors: Diagnostics,
    ) -> Option<(Changed, Replaced)> {
        let mut on_disk = self.disk.sources();
        let saved = served.each_text(&on_disk, LostSecret::Fail);
        let mut replaced = Replaced::new();

        // Each round replaces at least one more file, so the loop ends.
        loop {
            let culprits = Some(culprits(&errors, &on_disk, served, &replaced, |key| {
                !saved.contains_key(key)
            }))
            .filter(|all| !all.is_empty())?;
            for key in culprits {
                let text = saved.get(&key).cloned().transpose().ok()?;
                replaced.insert(key, text);
            }

            let files = Files::on_disk(self.disk.path()).replacing(replaced.clone());
            match self.load(&files) {
                Ok(changed) => {
                    let invalid: Vec<_> = replaced
                        .keys()
                        .map(|key| on_disk.texts[key].text())
                        .collect();
                    return (!loses_moved_service(served, &changed.0.0, &invalid))
                        .then_some((changed, replaced));
                }
                Err(Failure::Invalid(more)) => errors = more,
                Err(Failure::Refused(_)) => return None,
            }

            // Workflows are read only once the configuration is valid.
            for (key, text) in files.sources().texts {
                on_disk.texts.entry(key).or_insert(text);
            }
        }
    }

    /// Loads a saved configuration. `are_files_valid`: otherwise the files on disk must confirm its
    /// credentials.
    fn load_copy(&self, saved: &Saved, are_files_valid: bool) -> Result<Changed, Diagnostics> {
        let copy = Files::of_copy(saved, &self.disk.sources(), LostSecret::Fail)?;
        let copy = if are_files_valid {
            copy
        } else {
            copy.replacing(Replaced::new())
        };
        self.load(&copy)
            .map_err(|(Failure::Invalid(errors) | Failure::Refused(errors))| errors)
    }

    fn refuse(&self, why: String) -> Failure {
        let mut refusal = Diagnostics::default();
        refusal.error(&whole(self.disk.path()), why);
        Failure::Refused(refusal)
    }

    /// Loads files under the guard.
    fn load(&self, files: &Files<'_>) -> Result<Changed, Failure> {
        let mut guard = ReloadReview::new(
            Older::Kept,
            self.served.as_ref().map(|it| it.guard),
            self.accepted,
        );
        let (mut setup, mut warnings) = serve_with(files, &mut guard).map_err(Failure::Invalid)?;
        if self.served.is_some() && absolute(setup.config.state_directory()) != self.state {
            return Err(self.refuse(format!(
                "the files no longer name the state directory {}; set `store.embedded.path`, also \
                 to move it",
                self.state.display()
            )));
        }

        let mut diff = Some(Diff::default());
        let is_new = |served: &&Saved| {
            files.copy().is_none() && !served.has_files_of(&Saved::without_zones(&setup))
        };
        if let Some(served) = self.served.as_ref().filter(is_new) {
            let verdict = match outline(served, &setup) {
                Ok(old) => {
                    if let Some(why) = self.conditions.displaced(&old.config, &setup) {
                        return Err(self.refuse(why));
                    }
                    let changed = changed_checks(&old.config, &setup.config);
                    Arc::make_mut(&mut setup).changed_checks = changed;
                    Arc::make_mut(&mut setup).former_servers = database_servers(&old.config);
                    let diff = diff.insert(compare_configs(&old, &setup, &self.conditions));
                    guard.admit_config([&old, &setup], diff, &self.conditions)
                }
                Err(errors) => {
                    diff = None;
                    guard.admit_incomparable(&setup, &errors.brief())
                }
            };
            warnings.extend(verdict.map_err(Failure::Refused)?);
        }

        let zones = guard
            .compared_zones()
            .iter()
            .filter(|zone| !setup.refused.contains_key(zone));
        let diff = diff.map(|diff| diff.with_changed_zones(zones));
        let setup = guard.mark(setup);
        let findings = guard.into_findings();
        let headline = diff
            .as_ref()
            .map_or_else(|| "the files have changed".to_owned(), Diff::headline);
        let is_change = diff.is_none_or(|it| !it.is_empty())
            || findings
                .iter()
                .any(|it| it.verdict == HazardVerdict::Accepted);
        let change = is_change.then(|| HazardFinding::with_accepted(headline, &findings));
        Ok(((setup, warnings), change))
    }
}

/// The changed files to replace, apart from the main file: those with errors, or else the new ones,
/// or else all. A file can cause an error in another one, for example by defining the same service.
fn culprits(
    errors: &Diagnostics,
    on_disk: &Sources,
    served: &Saved,
    replaced: &Replaced,
    is_new: impl Fn(&Path) -> bool,
) -> Vec<PathBuf> {
    let changed = on_disk.texts.iter().filter(|(key, text)| {
        !key.as_os_str().is_empty() && !replaced.contains_key(*key) && !served.has(key, text)
    });
    let (invalid, others): (Vec<_>, Vec<_>) = changed.partition(|(_, text)| {
        errors
            .iter()
            .any(|it| it.is_error() && it.place.source().name() == text.name())
    });
    let (new, others) = others.into_iter().partition(|(key, _)| is_new(key));
    let culprits = [invalid, new, others]
        .into_iter()
        .find(|all| !all.is_empty())
        .unwrap_or_default();
    culprits.into_iter().map(|(key, _)| key.clone()).collect()
}

/// Whether a setup lacks a name because its service was moved into one of the invalid files.
fn loses_moved_service(served: &Saved, setup: &Setup, invalid: &[&str]) -> bool {
    let Ok(old) = outline(served, setup) else {
        return true;
    };

    let services = old
        .file_config()
        .services
        .names()
        .zip(old.file_config().services.values());
    let mut lost = services.filter(|(_, it)| {
        it.names
            .iter()
            .any(|(name, _)| setup.service_named(name).is_none())
    });
    lost.any(|(name, service)| {
        let mut mentions = service
            .names
            .iter()
            .map(|(_, place)| place.text().to_owned())
            .chain([format!("{name}:")]);
        mentions.any(|mention| invalid.iter().any(|text| text.contains(&mention)))
    })
}

/// A saved configuration for a comparison with `new`. Its zones are vacant, because reading them
/// would delay the start.
fn outline(saved: &Saved, new: &Setup) -> Result<Arc<Setup>, Diagnostics> {
    let files = Files::of_copy(saved, &new.sources, LostSecret::UsePlaceholder)?;
    let (mut config, _) = parse_config(&files, Purpose::Use)?;

    // A database that was replaced may be gone. Then only the lists tell clients apart.
    config
        .geo
        .databases
        .retain(|database| database.path.is_file());
    let (world, _) = read_world(&config.geo, &files, Some(&new.world))?;
    let mut errors = Diagnostics::default();
    let workflows = load_workflows(&mut config, &files, &mut errors);
    let (workflows, _) = errors.unless_fatal(Some(workflows))?;
    let (image, _) = Image::build(
        &config
            .zones
            .iter()
            .map(|zone| vacant(&zone.name))
            .collect::<Vec<_>>(),
        &config,
    )?;

    // The new files may no longer allow the names of Kubernetes objects.
    let objects = pointsman_kube_services::services(&config, &new.image, &new.declared.ledger);
    let objects: Vec<_> = objects
        .into_iter()
        .map(|(key, service)| (key.service().to_owned(), service))
        .collect();
    let mut setup = Setup::new(
        Arc::new(config),
        image,
        workflows,
        Vec::new(),
        pointsman_update_eval::evaluate,
    )
    .with_uncompiled(objects);
    setup.sources = Arc::new(files.sources());
    setup.with_world(world)
}

fn whole(path: &Path) -> SourceSpan {
    SourceSpan::whole(&SourceText::new(path.display().to_string(), ""))
}

fn unserved(mut refusal: Diagnostics, errors: Diagnostics) -> Diagnostics {
    if let Some(place) = refusal.iter().next().map(|first| first.place.clone()) {
        refusal
            .error(
                &place,
                "the configuration that was served last cannot be loaded either",
            )
            .help("restore the files, or start with `pointsman serve --accept HASH`");
    }

    refusal.extend(errors);
    refusal
}

fn explained(mut errors: Diagnostics, path: &Path, trial: &Trial) -> Diagnostics {
    errors
        .error(
            &whole(path),
            format!(
                "the reload by {} was not confirmed, so the saved configuration is needed",
                trial.owner
            ),
        )
        .help("to start from the files, delete `configuration/trial.json` in the state directory");
    errors
}

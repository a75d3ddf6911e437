//! Finds a daemon's state and its control socket, even if its configuration file is invalid.

use std::path::{Path, PathBuf};

use pointsman_base::Diagnostics;
use pointsman_config::{self as config, Config, state_location};

use super::environment::environment;
use super::files::{Files, absolute};
use super::handover::Predecessor;
use super::load::{Purpose, parse_config};
use super::saved::LostSecret;
use crate::kept_configuration::Kept;

/// The configuration that says where a starting daemon has its state: that of the files, or else
/// the saved one.
///
/// # Errors
/// The errors in the files, if no saved configuration is found or another daemon still serves.
pub fn config_at_start(path: &Path) -> Result<Config, Diagnostics> {
    let files = Files::on_disk(path);
    parse_config(&files, Purpose::Use)
        .map(|(config, _)| abandoned(&files, &config).unwrap_or(config))
        .or_else(|errors| {
            let main = files.config_or_empty();
            let is_main_valid = errors
                .iter()
                .filter(|it| it.is_error())
                .all(|it| it.place.source().name() != main.name());
            match saved_config(&files, is_main_valid) {
                Some(saved) if !Predecessor::is_there() => Ok(saved),
                _ => Err(errors),
            }
        })
}

/// The saved configuration with a strict guard, if the files have lost the path of its state
/// directory.
fn abandoned(files: &Files<'_>, config: &Config) -> Option<Config> {
    let noted = Kept::of(config).location()?;
    let names_directory = || {
        state_location(&files.config_or_empty(), &environment(files.path()))
            .directory
            .is_some()
    };
    if noted.state == absolute(config.state_directory()) || names_directory() {
        return None;
    }

    saved_config(files, false)
        .filter(|saved| saved.reload_guard.enforce && saved.reload_guard.strict)
}

/// Path of the control socket that a configuration names, even if the file has errors elsewhere.
///
/// # Errors
/// The file cannot be read or is not YAML, and no saved configuration is found.
pub fn control_socket(path: &Path) -> Result<PathBuf, Diagnostics> {
    let files = Files::on_disk(path);
    let named = files
        .config()
        .and_then(|source| config::control_socket(&source, &environment(path)));
    if named.as_ref().is_ok_and(|socket| socket.exists()) {
        return named;
    }

    let saved = saved_config(&files, false).map(|config| config.listen.control);
    saved.filter(|socket| socket.exists()).map_or(named, Ok)
}

/// The configuration that was served last from these files. An invalid file may have lost its
/// `store` section, so the default directory is not assumed: it may hold outdated state, which
/// would undo a failover.
fn saved_config(files: &Files<'_>, is_main_valid: bool) -> Option<Config> {
    let environment = environment(files.path());
    let named = state_location(&files.config_or_empty(), &environment);
    let is_ours = |path: &Path, site: &str| {
        absolute(path) == absolute(files.path())
            && named.site.as_deref().is_none_or(|named| named == site)
    };
    let state = if is_main_valid {
        named
            .directory
            .unwrap_or_else(|| environment.default_state())
    } else {
        let noted = Kept::at(&environment.default_state()).location();
        noted
            .filter(|it| is_ours(&it.config, &it.site))
            .map(|it| it.state)
            .or(named.directory)?
    };

    let kept = Kept::at(&state);
    let saved = kept
        .served()
        .ok()?
        .filter(|saved| kept.is_current() && is_ours(&saved.path, &saved.site))?;
    let copy = Files::of_copy(&saved, &files.sources(), LostSecret::UsePlaceholder).ok()?;
    let (config, _) = parse_config(&copy, Purpose::Use).ok()?;
    (absolute(config.state_directory()) == absolute(&state)).then_some(config)
}

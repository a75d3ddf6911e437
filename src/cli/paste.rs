//! Completes commands in messages, so that they reach the same daemon when pasted into the same
//! shell.

use std::path::Path;

use pointsman_workflow::{quoted, with_options};

use super::args::{CONFIG, Common};

/// The text, with the options that led this command to the daemon added to the commands in it.
pub(super) fn pasted(common: &Common, text: &str) -> String {
    with_options(text, &options(common))
}

/// Those options, each followed by a space.
pub(super) fn options(common: &Common) -> String {
    let mut options = String::new();
    if common.config != Path::new(CONFIG) {
        options.push_str(&format!("-c {} ", quoted(&common.config.to_string_lossy())));
    }

    if let Some(control) = &common.control {
        options.push_str(&format!(
            "--control {} ",
            quoted(&control.to_string_lossy())
        ));
    }

    for word in common.remote.words() {
        options.push_str(&format!("{} ", quoted(&word)));
    }

    options
}

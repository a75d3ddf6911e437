//! `version`, `completions` and `manual`: what the program says about itself.

use std::path::Path;

use clap_complete::Shell;

use super::args::{self, Common, Output};
use super::exit::{Done, Exit};
use super::text::{print, print_json};

/// Prints what `--version` prints.
pub(super) fn version(common: &Common) -> Done {
    match common.output {
        Output::Text => print(&format!("pointsman {}\n", args::LONG_VERSION)),
        Output::Json => print_json(&serde_json::json!({
            "version": env!("CARGO_PKG_VERSION"),
            "build": env!("POINTSMAN_BUILD_ID"),
        })),
    }
    Ok(())
}

/// Prints the completions for a shell.
pub(super) fn completions(shell: Shell) -> Done {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut args::command(), "pointsman", &mut text);
    print(&String::from_utf8_lossy(&text));
    Ok(())
}

/// Writes a man page for each command into a directory.
pub(super) fn manual(common: &Common, directory: &Path) -> Done {
    std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(args::documented(), directory))
        .map_err(|why| Exit::Missing(format!("cannot write to {}: {why}", directory.display())))?;
    if common.output == Output::Json {
        print_json(&serde_json::json!({"directory": directory.display().to_string()}));
    }
    Ok(())
}

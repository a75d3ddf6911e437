//! Reads what can still be read of a file that has errors.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceText};

use super::{Environment, sites};
use crate::yaml::{self, Value};

/// Finds the control socket of the daemon that uses this configuration file. The file may have
/// errors: a running daemon has loaded an earlier version, and must stay reachable. The file may
/// also be large, so only its `listen:` section is parsed if possible.
///
/// # Errors
/// Neither the `listen:` section nor the whole file is YAML.
pub fn control_socket(
    source: &Arc<SourceText>,
    environment: &Environment,
) -> Result<PathBuf, Diagnostics> {
    let alone = |key: &str| {
        yaml::parse(&SourceText::new(
            source.name(),
            section(source.text(), key)?,
        ))
        .ok()
    };

    let tree = alone("listen").map_or_else(|| yaml::parse(source), Ok)?;

    // This site's entry in `sites` takes precedence.
    let named = alone("site").and_then(|site| sites::text(site.get("site")?.get("name")?));
    let own = environment.site.clone().or(named).zip(alone("sites"));
    let own = own.and_then(|(site, sites)| {
        sites
            .get("sites")?
            .get(&site)?
            .get("listen")?
            .get("control")
            .cloned()
    });
    let named = own
        .as_ref()
        .or_else(|| tree.get("listen").and_then(|listen| listen.get("control")));
    let named = named.and_then(|node| match &node.value {
        Value::Text(text) => Some(Path::new(text)),
        _ => None,
    });
    Ok(environment.control(named))
}

/// What a file says about its site's state.
#[derive(Debug, Default)]
pub struct StateLocation {
    /// The site's name.
    pub site: Option<String>,
    /// `None` if no readable part names the directory.
    pub directory: Option<PathBuf>,
}

/// Finds the site and its state directory in a file that may have errors.
pub fn state_location(source: &Arc<SourceText>, environment: &Environment) -> StateLocation {
    let Ok(mut tree) = yaml::parse(&readable_part(source)) else {
        return StateLocation::default();
    };

    sites::choose(
        &mut tree,
        environment.site.as_deref(),
        &mut Diagnostics::default(),
    );
    let text = |path: &[&str]| sites::text(tree.at(path)?);
    StateLocation {
        site: environment.site.clone().or_else(|| text(&["site", "name"])),
        directory: text(&["store", "embedded", "path"])
            .map(|path| environment.path(Path::new(&path))),
    }
}

/// A file without the top-level sections that are not YAML. Nothing is left if `sites` is one of
/// those, because it may override any other section.
pub fn readable_part(source: &Arc<SourceText>) -> Arc<SourceText> {
    let is_yaml =
        |text: &str| yaml::parse(&SourceText::new("", text)).is_ok_and(|it| it.keys().count() > 0);
    if yaml::parse(source).is_ok() {
        return Arc::clone(source);
    }

    let text: String = sections(source.text())
        .filter(|section| is_yaml(section))
        .collect();
    let is_reliable = is_yaml(&text) && section(source.text(), "sites").is_none_or(is_yaml);
    SourceText::new(
        source.name(),
        if is_reliable { text } else { String::new() },
    )
}

fn section<'t>(text: &'t str, key: &str) -> Option<&'t str> {
    sections(text).find(|section| {
        section
            .strip_prefix(key)
            .is_some_and(|rest| rest.starts_with(':'))
    })
}

/// Splits a text before each key that begins a line.
fn sections(mut rest: &str) -> impl Iterator<Item = &str> {
    let is_key = |line: &str| line.starts_with(|c: char| c.is_alphanumeric() || "\"'_".contains(c));
    std::iter::from_fn(move || {
        let mut lines = rest.split_inclusive('\n');
        let len = lines.next()?.len()
            + lines
                .take_while(|line| !is_key(line))
                .map(str::len)
                .sum::<usize>();
        let (section, after) = rest.split_at(len);
        rest = after;
        Some(section)
    })
}

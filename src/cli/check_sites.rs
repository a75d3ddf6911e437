//! Loads a configuration for `check`, at every site.

use std::collections::BTreeMap;
use std::sync::Arc;

use pointsman_base::{Diagnostic, Diagnostics, Severity};
use pointsman_decide::Setup;
use pointsman_sys::ConfigFile;

/// The setups of the sites that may differ, first the file's own, and their warnings. `only`: the
/// one site to load.
pub(super) fn load(
    file: &ConfigFile,
    only: Option<&str>,
) -> Result<(Vec<Arc<Setup>>, Diagnostics), Diagnostics> {
    let sites = file.sites();
    if only.is_some() || sites.listed.is_empty() {
        return file
            .check(None)
            .map(|(setup, warnings)| (vec![setup], warnings));
    }

    let others = sites
        .listed
        .iter()
        .filter(|site| sites.own.as_ref() != Some(site));

    // Sites without overrides have the same result.
    let mut groups: Vec<Vec<&str>> = Vec::new();
    for site in sites.own.iter().chain(others) {
        match groups
            .iter_mut()
            .find(|group| !sites.overrides(group[0]) && !sites.overrides(site))
        {
            Some(group) => group.push(site),
            None => groups.push(vec![site]),
        }
    }

    let mut setups = Vec::new();
    let mut found: BTreeMap<String, (Diagnostic, Vec<usize>)> = BTreeMap::new();
    for (nth, group) in groups.iter().enumerate() {
        let is_own = nth == 0 && sites.own.is_some();
        let loaded = if is_own {
            file.check(Some(group[0]))
        } else {
            file.check_elsewhere(group[0])
        };
        setups.extend(loaded.as_ref().ok().map(|(setup, _)| Arc::clone(setup)));
        let (Ok((_, diagnostics)) | Err(diagnostics)) = loaded;
        for mut diagnostic in diagnostics.iter().cloned() {
            // This file starts at its own site, and the files of other sites may exist only on
            // their machines.
            if sites.own.is_some() && !is_own {
                diagnostic.severity = Severity::Warning;
            }
            found
                .entry(diagnostic.to_string())
                .or_insert((diagnostic, Vec::new()))
                .1
                .push(nth);
        }
    }

    let mut all = Diagnostics::default();
    for (mut diagnostic, at) in found.into_values() {
        if at.len() < groups.len() {
            let names: Vec<_> = at.iter().flat_map(|nth| &groups[*nth]).copied().collect();
            diagnostic.message = format!("at {}: {}", names.join(", "), diagnostic.message);
        }
        all.push(diagnostic);
    }

    all.sorted().unless_fatal(Some(setups))
}

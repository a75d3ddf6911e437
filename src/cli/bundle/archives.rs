//! Packs the bundles, and writes them into the operator's directory.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use pointsman_bundle::Bundle;
use pointsman_scaffold::BUNDLES;

use super::authority::write_private;
use super::recovery::RECOVERED;
use super::transition;

/// The archives, by the names of their files.
pub(super) type Archives = BTreeMap<String, Vec<u8>>;

pub(super) fn pack_all(bundles: &[Bundle]) -> Result<Archives, String> {
    let named = |it: &Bundle| Ok((format!("{}.tar", it.manifest.host.name), pack(it)?));
    bundles.iter().map(named).collect()
}

/// The archives of each step towards new CAs; empty if the hosts keep theirs.
pub(super) fn pack_steps(
    installed: &[Bundle],
    bundles: &[Bundle],
) -> Result<Vec<Archives>, String> {
    let pairs = Vec::from_iter(bundles.iter().filter_map(|new| {
        let is_same_host = |it: &&Bundle| it.manifest.host.name == new.manifest.host.name;
        Some((installed.iter().find(is_same_host)?, new))
    }));
    if !pairs
        .iter()
        .any(|(old, new)| transition::changes_trust(old, new))
    {
        return Ok(Vec::new());
    }
    if pairs.len() < bundles.len() {
        return Err(format!(
            "the configuration has a host of which {BUNDLES}/{RECOVERED} has no bundle. Add new \
             hosts only after the change of the CAs"
        ));
    }

    let steps = pairs.iter().map(|(old, new)| transition::steps(old, new));
    let (first, second): (Vec<_>, Vec<_>) = steps.map(<(Bundle, Bundle)>::from).unzip();
    Ok(vec![pack_all(&first)?, pack_all(&second)?])
}

/// Reads the archive back, so that the operator gets the error instead of the host.
fn pack(bundle: &Bundle) -> Result<Vec<u8>, String> {
    let unfit = |why: String| {
        let name = &bundle.manifest.host.name;
        format!("cannot write the bundle of {name}: {why}; correct that in the files")
    };
    let archive = bundle.pack().map_err(|why| unfit(why.to_string()))?;
    Bundle::unpack(&archive).map_err(|why| unfit(why.to_string()))?;
    Ok(archive)
}

/// Also removes the bundles of hosts that are gone.
pub(super) fn replace_archives(directory: &Path, archives: &Archives) -> Result<(), String> {
    for (name, archive) in archives {
        write_private(&directory.join(name), archive)?;
    }

    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let is_current = archives.contains_key(&*entry.file_name().to_string_lossy());
        if !is_current && fs::read(entry.path()).is_ok_and(|it| Bundle::unpack(&it).is_ok()) {
            fs::remove_file(entry.path())
                .map_err(|why| format!("cannot remove {}: {why}", entry.path().display()))?;
        }
    }
    Ok(())
}

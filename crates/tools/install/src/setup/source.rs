//! Reads a bundle, and refuses one that is outdated or not for this host.

use std::fs::File;
use std::io::{Read as _, stdin};
use std::path::Path;

use pointsman_bundle::{BUNDLE_BYTES_MAX, Bundle, Manifest};
use pointsman_scaffold::INVENTORY;

use super::network::is_here;
use super::plan::InstallPlan;
use super::record::{InstallRecord, SAVED_BUNDLE};
use crate::error::{FileOperation, Result, refusal};

/// `path`: `-` for standard input, and `None` for the bundle that was installed last.
pub(super) fn read(path: Option<&Path>) -> Result<Bundle> {
    let path = path.unwrap_or(Path::new(SAVED_BUNDLE));
    let mut archive = Vec::new();
    let (name, read) = if path == Path::new("-") {
        let read = stdin().take(BUNDLE_BYTES_MAX).read_to_end(&mut archive);
        ("standard input".to_owned(), read)
    } else {
        let read =
            File::open(path).and_then(|it| it.take(BUNDLE_BYTES_MAX).read_to_end(&mut archive));
        (path.display().to_string(), read)
    };

    read.map_err(|why| FileOperation::Read.failed_on(&name)(why).unavailable())?;
    Bundle::unpack(&archive).map_err(|why| {
        refusal!(
            "the bundle from {name} was refused, and nothing was changed: {why}\nCopy it again. \
             With `ssh -t`, a terminal damages a bundle on standard input"
        )
    })
}

/// Whether the bundle is for a step of a change of the CAs that this host has completed.
pub(super) fn is_past_step(manifest: &Manifest, record: &InstallRecord) -> bool {
    record.bundle.as_ref().is_some_and(|installed| {
        manifest.is_transitional
            && installed.installation == manifest.installation
            && installed.host == manifest.host.name
            && installed.written_at > manifest.written_at
    })
}

/// `confirmed`: the value of `--host`.
pub(super) fn ensure_for_this_host(
    manifest: &Manifest,
    record: &InstallRecord,
    confirmed: Option<&str>,
) -> Result<()> {
    let name = &manifest.host.name;
    let address = manifest.host.address();
    if let Some(other) = confirmed.filter(|it| it != name) {
        return Err(refusal!(
            "--host is {other}, but this is the bundle of {name}"
        ));
    }

    let has_address =
        || confirmed.is_some() || manifest.host.addresses.iter().any(|it| is_here(it));

    let Some(installed) = &record.bundle else {
        if has_address() {
            return Ok(());
        }
        return Err(refusal!(
            "this is the bundle of {name}, and this host does not have its address {address}. If \
             the host is {name} behind NAT, add --host {name}"
        ));
    };

    if installed.installation != manifest.installation {
        return Err(refusal!(
            "this bundle is from another `pointsman init` than the installed one, and has other \
             passwords and CAs. To change an installation, edit its first directory, and run \
             `pointsman bundle`. To replace it, first run `pointsman uninstall` on every host, also \
             on {}",
            installed.host
        ));
    }

    // A database host is named after its address, so a new address renames it.
    let is_renamed = has_address()
        && manifest.host.site.is_none()
        && manifest.hosts().all(|it| it.name != installed.host);
    if installed.host != *name && !is_renamed {
        return Err(refusal!(
            "this is the bundle of {name}, but this host is {}. If one host runs both, add \
             {address} to the site's addresses in {INVENTORY}, and run `pointsman bundle`",
            installed.host
        ));
    }
    if manifest.written_at < installed.written_at {
        return Err(refusal!(
            "this bundle was written at {:.0}, before the installed one. To go back, restore the \
             earlier files, and run `pointsman bundle`",
            manifest.written_at
        ));
    }
    Ok(())
}

/// Refuses a bundle from an outdated copy of the directory, if it would undo a colleague's work.
pub(super) fn examine_removals(
    plan: &mut InstallPlan<'_>,
    new: &Manifest,
    installed: &Manifest,
    is_allowed: bool,
) -> Result<()> {
    let (Some(new), Some(installed)) = (&new.revision, &installed.revision) else {
        return Ok(());
    };
    let removed = new.unintended_removals(installed).join(", ");
    if removed.is_empty() {
        return Ok(());
    }

    if is_allowed {
        plan.note(format!("This bundle removes {removed}."));
        return Ok(());
    }
    Err(refusal!(
        "this bundle would remove {removed}. It is from a copy of the directory that lacks the \
         changes of the installed bundle. Get those changes from whoever has made them, and run \
         `pointsman bundle` again. If you do intend the removal, add --allow-removals"
    ))
}

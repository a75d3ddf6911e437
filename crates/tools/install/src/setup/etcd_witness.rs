//! What only a witness does about etcd: it asks other sites to change its member, and gives up the
//! logins that it had with an earlier bundle.

use std::fs;
use std::path::{Path, PathBuf};

use pointsman_bundle::etcd_files::ADMINISTRATOR;
use pointsman_scaffold::{ETCD_CERTIFICATE, ETCD_KEY};

use super::etcd_cluster::is_login_refused;
use super::host::Host;
use super::plan::InstallPlan;
use super::record::STATE;
use crate::disk;
use crate::error::{Result, refusal};

/// What the operator must do so that a request of this witness is carried out.
pub(super) fn ask_for_other_site(host: &Host) -> String {
    format!(
        "run `sudo pointsman install --yes` at {}, with its newest bundle",
        administrators(host)
    )
}

/// The sites that have the login `root`, such as "fra1 or nyc1".
pub(super) fn administrators(host: &Host) -> String {
    let hosts = host.manifest().hosts();
    let hosts = hosts.filter(|it| it.etcd.as_ref().is_some_and(|part| !part.is_delegated));
    Vec::from_iter(hosts.map(|it| it.name.as_str())).join(" or ")
}

/// Refuses a bundle whose login would cut an installed witness off from etcd.
pub(super) fn check_new_login(host: &Host) -> Result<()> {
    let manifest = host.manifest();
    let has_own_etcd = manifest.hosts().any(|it| it.etcd.is_some());
    let Some(store) = &host.config.store.etcd else {
        return Ok(());
    };
    if !manifest.host.is_witness || !has_own_etcd || host.record().bundle.is_none() {
        return Ok(());
    }

    let new = manifest.files.get(ETCD_CERTIFICATE).map(|it| &it.sha256);
    let is_changed = host.record().files.get(ETCD_CERTIFICATE) != new;
    if is_changed && host.runtime.block_on(is_login_refused(store)) {
        return Err(refusal!(
            "etcd does not know the login in this bundle yet, so the witness would lose its vote. \
             First upgrade Pointsman at {}, and install the new bundle there",
            administrators(host)
        ));
    }
    Ok(())
}

/// `install` keeps a copy of each file that it replaces, which would leave the keys of `root` and
/// of the sites on this host.
pub(super) fn plan_deletion_of_earlier_keys(plan: &mut InstallPlan<'_>, host: &Host) {
    let is_being_replaced = host.record().files.contains_key(&root_key());
    if !is_being_replaced && earlier_keys().is_empty() {
        return;
    }

    plan.add(
        "delete the copies of this witness's earlier keys for etcd",
        || {
            for path in earlier_keys() {
                disk::remove_file(&path)?;
            }
            Ok(())
        },
    );
}

fn root_key() -> String {
    format!("{ADMINISTRATOR}.key")
}

fn earlier_keys() -> Vec<PathBuf> {
    let mut found = Vec::new();
    let runs = fs::read_dir(Path::new(STATE).join("replaced"));
    for run in runs.into_iter().flatten().flatten() {
        let copies = [run.path().join(root_key()), run.path().join(ETCD_KEY)];
        found.extend(copies.into_iter().filter(|it| it.exists()));
    }
    found
}

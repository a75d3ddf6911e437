//! Restores a lost directory from the bundles that the hosts have kept.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use pointsman_bundle::{Bundle, FileReader, Manifest};
use pointsman_scaffold::{
    AGENT_CERTIFICATE, AGENT_KEY, API_CERTIFICATE, API_KEY, BUNDLES, CA, ETCD_CA, ETCD_CERTIFICATE,
    ETCD_KEY, INVENTORY,
};
use pointsman_workflow::quoted;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::json;

use super::authority::{Ca, write_private};
use super::rollout::bundles_in;

/// The directory below [`BUNDLES`] into which the operator fetches the installed bundles.
pub(super) const RECOVERED: &str = "recovered";

fn fetch_command(address: &str, name: &str) -> String {
    format!(
        "\n    ssh {} sudo cat /var/lib/pointsman-install/bundle.tar > {BUNDLES}/{RECOVERED}/{name}.tar",
        quoted(address)
    )
}

/// The bundles that the hosts have installed, with the most complete one first: the newest of a
/// site that serves. Empty if none was fetched.
///
/// A host that is left out of a change of the CAs would lose etcd, so all are needed.
pub(super) fn installed_bundles(directory: &Path) -> Result<Vec<Bundle>, String> {
    let mut bundles = Vec::from_iter(bundles_in(&directory.join(BUNDLES).join(RECOVERED)));
    bundles.sort_by_key(|Bundle { manifest, .. }| {
        let host = &manifest.host;
        let newest_first = std::cmp::Reverse(manifest.written_at);
        (host.site.is_none(), host.is_witness, newest_first)
    });
    let Some(first) = bundles.first().map(|it| &it.manifest) else {
        return Ok(bundles);
    };

    let is_foreign = |it: &Bundle| it.manifest.installation != first.installation;
    if bundles.iter().any(is_foreign) {
        return Err(format!(
            "{BUNDLES}/{RECOVERED} has bundles of several installations: delete the wrong ones"
        ));
    }

    let fetched = BTreeSet::from_iter(bundles.iter().map(|it| &it.manifest.host.name));
    let missing = first.hosts().filter(|it| !fetched.contains(&it.name));
    let commands = String::from_iter(missing.map(|it| fetch_command(it.address(), &it.name)));
    if !commands.is_empty() {
        return Err(format!(
            "the bundles of further hosts are needed. Fetch them, and repeat this command:\n{commands}"
        ));
    }
    Ok(bundles)
}

/// Writes the files that the directory lacks, and returns their names. No file is replaced.
pub(super) fn restore(directory: &Path, revisions: &str) -> Result<Vec<String>, String> {
    let bundles = installed_bundles(directory)?;
    let Some(first) = bundles.first() else {
        return Err(format!(
            "there is no bundle to recover from. Fetch that of any site, and repeat this command:\n\
             \n    mkdir -p -m 700 {BUNDLES} {BUNDLES}/{RECOVERED}{}",
            fetch_command("SITE", "site")
        ));
    };
    let issues_certificates = has_issued_certificate(first);

    let mut restored = Vec::new();
    let mut restore = |name: &str, content: &[u8], mode: u32| {
        let path = directory.join(name);
        if path.symlink_metadata().is_ok() {
            return Ok(());
        }
        restored.push(name.to_owned());
        write_with_mode(path, content, mode)
    };

    for Bundle { manifest, contents } in &bundles {
        for (name, file) in &manifest.files {
            if issues_certificates && is_issued(name, manifest) {
                continue;
            }

            let is_public = file.reader == FileReader::Everyone;
            let mode = if is_public { 0o644 } else { 0o600 };
            let executable = if file.is_executable { 0o100 } else { 0 };
            restore(name, &contents[name], mode | executable)?;
        }
    }

    let manifest = &first.manifest;
    let inventory = inventory_of(manifest, issues_certificates);
    restore(INVENTORY, inventory.as_bytes(), 0o644)?;
    if let Some(revision) = &manifest.revision {
        restore(revisions, revision.history().as_bytes(), 0o644)?;
    }
    for name in &manifest.directories {
        let path = directory.join(name);
        fs::create_dir_all(&path)
            .map_err(|why| format!("cannot create {}: {why}", path.display()))?;
    }
    Ok(restored)
}

fn write_with_mode(path: PathBuf, content: &[u8], mode: u32) -> Result<(), String> {
    write_private(&path, content)?;
    fs::set_permissions(&path, Permissions::from_mode(mode))
        .map_err(|why| format!("cannot write {}: {why}", path.display()))
}

/// Whether the installation's own CA has signed the certificate of this site.
fn has_issued_certificate(site: &Bundle) -> bool {
    let issuer = Ca::Hosts.common_name(&site.manifest.installation);
    let chain = site.contents.get(API_CERTIFICATE);
    let certificate = chain.and_then(|it| CertificateDer::from_pem_slice(it).ok());
    certificate.is_some_and(|it| it.windows(issuer.len()).any(|it| it == issuer.as_bytes()))
}

/// Whether `bundle` makes this file for each host.
fn is_issued(name: &str, manifest: &Manifest) -> bool {
    if [CA, API_CERTIFICATE, API_KEY, AGENT_CERTIFICATE, AGENT_KEY].contains(&name) {
        return true;
    }

    let is_for_etcd = [ETCD_CA, ETCD_CERTIFICATE, ETCD_KEY].contains(&name)
        || (["etcd/", "guard-", "forget-"].iter()).any(|it| name.starts_with(it))
            && [".pem", ".key"].iter().any(|it| name.ends_with(it));
    is_for_etcd && manifest.hosts().any(|it| it.etcd.is_some())
}

fn inventory_of(manifest: &Manifest, issues_certificates: bool) -> String {
    let mut servers = manifest.hosts().flat_map(|it| &it.servers);
    let mut text = format!(
        "# What `pointsman bundle` cannot find in the configuration. Run that command after a change.\n\
         installation: {}\nissue_certificates: {issues_certificates}\nguards: {}\nsites:\n",
        json!(manifest.installation),
        servers.any(|it| it.guard.is_some())
    );
    for site in manifest.hosts().filter(|it| it.site.is_some()) {
        text += &format!("  {}: {}\n", site.name, json!(site.addresses));
    }

    let Some(part) = manifest.hosts().find_map(|it| it.etcd.as_ref()) else {
        return text;
    };

    // Once the members have changed, no host may found a cluster. Any other list than theirs says so.
    let members = manifest.hosts().filter(|it| it.etcd.is_some());
    let mut founders = Vec::from_iter(members.map(|it| it.name.as_str()));
    if !part.may_found {
        founders = vec!["none-of-the-present-sites"];
    }
    text += &format!("etcd_founders: {}\n", json!(founders));

    let generation = part.cluster.rsplit('-').next().unwrap_or_default();
    if generation != "0" {
        text += &format!("etcd_generation: {generation}\n");
    }
    text
}

//! Keeps a change of the CAs from cutting this host off from etcd.
//!
//! Such a change has three steps: trust both CAs, use certificates of the new one, and trust only
//! that. Each step works only if every member has completed the one before it.

use std::time::Duration;

use pointsman_bundle::etcd_files::PEER_CA;
use pointsman_bundle::sha256;
use pointsman_io::etcd::Client;
use pointsman_scaffold::{CONFIGURATION, ETCD_CA};

use super::files::FilePlan;
use super::host::Host;
use super::system::within;
use crate::error::{Result, refusal};
use crate::guard::store_of_guard;

/// The member of the previous host may have just been restarted.
const ELECTS_WITHIN: Duration = Duration::from_secs(20);

/// Refuses new CAs or certificates with which this host could not use every member.
pub(super) fn ensure_members_admit(host: &Host) -> Result<()> {
    let manifest = host.manifest();
    let record = host.record();
    let installed = record.bundle.and(record.files.get(ETCD_CA));
    let (Some(installed), Some(new)) = (installed, manifest.files.get(ETCD_CA)) else {
        return Ok(());
    };

    let is_step =
        *installed != new.sha256 || (manifest.is_transitional && FilePlan::is_uncommitted(host));
    if !is_step || manifest.hosts().all(|it| it.etcd.is_none()) {
        return Ok(());
    }

    let own = host.plan();
    let store = match own.servers.iter().find(|it| it.guard.is_some()) {
        _ if own.site.is_some() => host.config.store.etcd.clone(),
        Some(server) => {
            let path = host.staged(CONFIGURATION);
            store_of_guard(&host.config, &path, &server.cluster, &server.region)
        }
        None => None,
    };
    let Some(store) = store else {
        return Ok(());
    };

    within(ELECTS_WITHIN, || {
        let census = host.runtime.block_on(Client::census(&store));
        for endpoint in census.endpoints {
            if let Err(why) = endpoint.served_by {
                return Err(refusal!(
                    "this bundle changes the CAs, and with its certificates this host could not use \
                     the etcd member at {}: {why}\nAll members must run. Paste all commands that \
                     `pointsman bundle` prints, from the first one. If you have not changed the CAs, \
                     the bundle is from an outdated copy of the directory",
                    endpoint.url
                ));
            }
        }
        Ok(())
    })
}

/// A comment for the member's unit. etcd reads its CAs only when it starts, and a changed unit makes
/// `install` restart it.
pub(super) fn comment_on_trust(host: &Host) -> String {
    if !host.manifest().is_transitional {
        return String::new();
    }

    let files = [ETCD_CA, PEER_CA].map(|name| host.bundle.contents.get(name));
    let both = Vec::from_iter(files.into_iter().flatten().flatten().copied());
    format!("# Trusts the old and the new CAs: {}\n", sha256(&both))
}

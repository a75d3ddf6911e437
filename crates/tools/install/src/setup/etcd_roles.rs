//! The users of Pointsman's own etcd, and what each may read and write.

use std::collections::BTreeMap;

use pointsman_bundle::etcd_files::SITE_USER;
use pointsman_bundle::{EtcdPart, Manifest, witness_user};
use pointsman_config::EtcdStore;
use pointsman_guard::{keys_of_guards, keys_of_sites};
use pointsman_io::etcd::messages::Range;
use pointsman_io::etcd::{Client, below};
use pointsman_store_protocol::Key;
use pointsman_store_protocol::guards::{WriterRecord, of_region};

use super::etcd_cluster::{RESTART_KEY, request_key};
use crate::error::Result;

/// What a user may read, and what it may also write.
#[derive(Debug)]
pub(super) struct EtcdRole {
    reads: Vec<Range>,
    writes: Vec<Range>,
}

fn role(reads: Vec<Range>, writes: Vec<Range>) -> EtcdRole {
    EtcdRole { reads, writes }
}

/// The users of the installation, by their names.
pub(super) fn roles(
    manifest: &Manifest,
    own: &EtcdPart,
    prefix: &str,
) -> BTreeMap<String, EtcdRole> {
    let mut roles = BTreeMap::from([
        ("root".to_owned(), role(Vec::new(), Vec::new())),
        (SITE_USER.to_owned(), role(Vec::new(), vec![below(prefix)])),
    ]);

    let servers = manifest.hosts().flat_map(|it| &it.servers);
    for server in servers.filter(|it| it.guard.is_some()) {
        let region = of_region(prefix, &server.cluster, &server.region);
        let mut reads = keys_of_sites(prefix, true);
        reads.push(Range::key(WriterRecord::key(prefix, &server.cluster)));
        let whole_region = role(reads.clone(), vec![below(&region)]);

        // With an earlier bundle, `guard --forget` lifts a bar with the guard's login.
        if own.has_divided_logins {
            reads.push(below(&region));
            roles.insert(server.guard_user(), role(reads, keys_of_guards(&region)));
            roles.insert(server.forget_user(), whole_region);
        } else {
            roles.insert(server.guard_user(), whole_region);
        }
    }

    if own.has_divided_logins {
        for host in manifest.hosts().filter(|it| it.is_witness) {
            roles.insert(witness_user(&host.name), of_witness(&host.name, prefix));
        }
    }
    roles
}

fn of_witness(site: &str, prefix: &str) -> EtcdRole {
    let mut writes = vec![Range::key(RESTART_KEY), Range::key(request_key(site))];
    for key in Key::written_by_observer(site) {
        let key = format!("{prefix}{key}");
        writes.push(if key.ends_with('/') {
            below(&key)
        } else {
            Range::key(key)
        });
    }
    role(vec![below(prefix)], writes)
}

pub(super) async fn grant(store: &EtcdStore, roles: &BTreeMap<String, EtcdRole>) -> Result<()> {
    let client = Client::connect(store).await?;
    for (user, role) in roles {
        client.ensure_user(user, &role.reads, &role.writes).await?;
    }
    Ok(client.enable_roles().await?)
}

//! Asks Pointsman's own etcd about its members, and gives it its roles.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use pointsman_bundle::EtcdPart;
use pointsman_bundle::etcd_files::{ADMINISTRATOR, SITE_USER};
use pointsman_bundle::membership::ListedEtcdMember;
use pointsman_config::EtcdStore;
use pointsman_guard::keys_of_sites;
use pointsman_io::etcd::messages::{Compare, Expected, Operation, Range, Transaction};
use pointsman_io::etcd::{Client, EtcdMember, below};
use pointsman_store_protocol::guards::of_region;

use super::host::Host;

/// The members, as this host can see them.
pub(super) struct SeenCluster {
    /// `None` if no member answers.
    pub members: Option<Vec<EtcdMember>>,
    /// The same members, for the rules.
    pub listed: Option<Vec<ListedEtcdMember>>,
    /// A connection to a member that has a quorum, and is on another host if possible.
    pub client: Option<Client>,
}

impl SeenCluster {
    pub fn is_own_healthy(&self) -> bool {
        let mut members = self.listed.iter().flatten();
        members.any(|it| it.is_here && it.is_healthy && it.votes)
    }

    pub fn own_member(&self, own: &EtcdPart) -> Option<&EtcdMember> {
        let mut members = self.members.iter().flatten();
        members.find(|it| it.peer_urls.contains(&own.peer_url()))
    }
}

/// The store, as its user `root` reaches it. This host's member comes last.
pub(super) fn as_administrator(host: &Host, own: &EtcdPart) -> Result<EtcdStore, String> {
    let store = host.config.store.etcd.clone();
    let mut store = store.ok_or("the bundle's configuration has no `store.etcd`")?;

    let [certificate, key] = ["pem", "key"].map(|it| host.staged(&format!("{ADMINISTRATOR}.{it}")));
    store.access.identity = Some((certificate, key));
    store.user = None;
    let own_url = own.client_url();
    store
        .endpoints
        .sort_by_key(|url| url.as_str().trim_end_matches('/') == own_url);
    Ok(store)
}

pub(super) async fn see(store: &EtcdStore, own: &EtcdPart) -> SeenCluster {
    let client = Client::connect(store).await.ok();
    let members = match &client {
        Some(client) => client.members().await.ok(),
        None => None,
    };
    let client = members.as_ref().and(client);

    let without_quorum = async {
        let urls = store
            .endpoints
            .iter()
            .map(|url| url.as_str().trim_end_matches('/'));
        let lists = join_all(urls.map(|url| Client::members_at(store, url))).await;
        lists.into_iter().flatten().next()
    };
    let members = match members {
        Some(members) => Some(members),
        None => without_quorum.await,
    };

    let mut listed = None;
    if let Some(members) = &members {
        listed = Some(join_all(members.iter().map(|it| examine(store, own, it))).await);
    }
    SeenCluster {
        members,
        listed,
        client,
    }
}

async fn examine(store: &EtcdStore, own: &EtcdPart, member: &EtcdMember) -> ListedEtcdMember {
    let alone = EtcdStore {
        endpoints: member
            .client_urls
            .iter()
            .flat_map(|it| it.parse())
            .collect(),
        ..store.clone()
    };
    ListedEtcdMember {
        is_here: member.peer_urls.contains(&own.peer_url()),
        has_served: !member.client_urls.is_empty(),
        votes: !member.is_learner,
        is_healthy: !alone.endpoints.is_empty() && Client::connect(&alone).await.is_ok(),
    }
}

/// Creates a key that ends with the returned lease; `None` if another host has it.
pub(super) async fn take(
    store: &EtcdStore,
    key: &str,
    time: Duration,
) -> Result<Option<(Client, i64)>, String> {
    let client = Client::connect(store).await?;
    let lease = client.grant(time).await?;
    let transaction = Transaction {
        when: vec![Compare::new(key, Expected::Version(0))],
        ..Transaction::of([Operation::put(key.to_owned(), String::new(), lease)])
    };
    let is_taken = client.transact(transaction).await?.succeeded;
    Ok(is_taken.then_some((client, lease)))
}

/// What a user may read, and what it may also write.
#[derive(Debug)]
pub(super) struct EtcdRole {
    reads: Vec<Range>,
    writes: Vec<Range>,
}

/// The users of the installation, by their names.
pub(super) fn roles(host: &Host, prefix: &str) -> BTreeMap<String, EtcdRole> {
    let role = |reads, writes| EtcdRole { reads, writes };
    let mut roles = BTreeMap::from([
        ("root".to_owned(), role(Vec::new(), Vec::new())),
        (SITE_USER.to_owned(), role(Vec::new(), vec![below(prefix)])),
    ]);

    let servers = host.manifest().hosts().flat_map(|it| &it.servers);
    for server in servers.filter(|it| it.guard.is_some()) {
        let own = below(&of_region(prefix, &server.cluster, &server.region));
        roles.insert(
            server.guard_user(),
            role(keys_of_sites(prefix, true), vec![own]),
        );
    }
    roles
}

pub(super) async fn grant(
    store: &EtcdStore,
    roles: &BTreeMap<String, EtcdRole>,
) -> Result<(), String> {
    let client = Client::connect(store).await?;
    for (user, role) in roles {
        client.ensure_user(user, &role.reads, &role.writes).await?;
    }
    Ok(client.enable_roles().await?)
}

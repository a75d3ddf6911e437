//! Asks Pointsman's own etcd about its members, and gives it its roles.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use pointsman_bundle::etcd_files::{ADMINISTRATOR, SITE_USER};
use pointsman_bundle::membership::{ListedEtcdMember, Predecessor};
use pointsman_bundle::{EtcdPart, EtcdVersion};
use pointsman_config::{EtcdStore, HostPort};
use pointsman_guard::keys_of_sites;
use pointsman_io::etcd::messages::{Compare, Expected, Operation, Range, Transaction};
use pointsman_io::etcd::{Client, EtcdMember, below};
use pointsman_store_protocol::guards::{WriterRecord, of_region};

use super::host::Host;
use super::network::is_here;
use crate::error::{Result, refusal};

/// What a step says while it waits for a quorum.
pub(super) const NO_QUORUM: &str = "the set-up of etcd continues once it has a quorum";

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

    /// The members that have this host's name, but another address.
    pub fn predecessors(&self) -> impl Iterator<Item = (&EtcdMember, &ListedEtcdMember)> {
        let members = self.members.iter().flatten();
        let members = members.zip(self.listed.iter().flatten());
        members.filter(|(_, facts)| facts.predecessor.is_some())
    }
}

/// The store, as its user `root` reaches it. This host's member comes last.
pub(super) fn as_administrator(host: &Host, own: &EtcdPart) -> Result<EtcdStore> {
    let store = host.config.store.etcd.clone();
    let mut store =
        store.ok_or_else(|| refusal!("the bundle's configuration has no `store.etcd`"))?;

    let [certificate, key] = ["pem", "key"].map(|it| host.staged(&format!("{ADMINISTRATOR}.{it}")));
    store.access.identity = Some((certificate, key));
    store.user = None;
    let own_url = own.client_url();
    store
        .endpoints
        .sort_by_key(|url| url.as_str().trim_end_matches('/') == own_url);
    Ok(store)
}

pub(super) fn see_from(host: &Host, store: &EtcdStore, own: &EtcdPart) -> SeenCluster {
    host.runtime.block_on(see(store, own, &host.plan().name))
}

async fn see(store: &EtcdStore, own: &EtcdPart, name: &str) -> SeenCluster {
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
        listed = Some(join_all(members.iter().map(|it| examine(store, own, name, it))).await);
    }
    SeenCluster {
        members,
        listed,
        client,
    }
}

async fn examine(
    store: &EtcdStore,
    own: &EtcdPart,
    name: &str,
    member: &EtcdMember,
) -> ListedEtcdMember {
    let alone = EtcdStore {
        endpoints: member
            .client_urls
            .iter()
            .flat_map(|it| it.parse())
            .collect(),
        ..store.clone()
    };
    let is_healthy = !alone.endpoints.is_empty() && Client::connect(&alone).await.is_ok();

    let is_here = member.peer_urls.contains(&own.peer_url());
    let predecessor = if is_here || member.name != name {
        None
    } else if answers_elsewhere(store, own, member).await {
        Some(Predecessor::Answers)
    } else {
        Some(Predecessor::Abandoned)
    };

    ListedEtcdMember {
        is_here,
        has_served: !member.client_urls.is_empty(),
        votes: !member.is_learner,
        is_healthy,
        predecessor,
    }
}

/// Whether the member answers on another host. This host may have kept its earlier address, and its
/// earlier member may have been restarted with the new address for clients.
async fn answers_elsewhere(store: &EtcdStore, own: &EtcdPart, member: &EtcdMember) -> bool {
    for url in &member.client_urls {
        let is_local =
            HostPort::of_url(url).is_some_and(|it| it.host == own.client.host || is_here(&it.host));
        if !is_local && Client::answers_at(store, url).await {
            return true;
        }
    }
    false
}

/// The versions of the members that answer.
pub(super) async fn versions(store: &EtcdStore) -> Vec<EtcdVersion> {
    let urls = store.endpoints.iter();
    let asked = urls.map(|url| Client::version_at(store, url.as_str().trim_end_matches('/')));
    let answers = join_all(asked).await.into_iter().flatten();
    answers.filter_map(|it| EtcdVersion::parse(&it)).collect()
}

/// Creates a key that ends with the returned lease; `None` if another host has it.
pub(super) async fn take(
    store: &EtcdStore,
    key: &str,
    time: Duration,
) -> Result<Option<(Client, i64)>> {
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
        let mut reads = keys_of_sites(prefix, true);
        reads.push(Range::key(WriterRecord::key(prefix, &server.cluster)));
        roles.insert(server.guard_user(), role(reads, vec![own]));
    }
    roles
}

pub(super) async fn grant(store: &EtcdStore, roles: &BTreeMap<String, EtcdRole>) -> Result<()> {
    let client = Client::connect(store).await?;
    for (user, role) in roles {
        client.ensure_user(user, &role.reads, &role.writes).await?;
    }
    Ok(client.enable_roles().await?)
}

//! Asks Pointsman's own etcd about its members, and about what witnesses want changed.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use pointsman_bundle::delegation::MemberRequest;
use pointsman_bundle::etcd_files::ADMINISTRATOR;
use pointsman_bundle::membership::{ListedEtcdMember, Predecessor, can_restart};
use pointsman_bundle::{EtcdPart, EtcdVersion};
use pointsman_config::{EtcdStore, HostPort};
use pointsman_io::etcd::messages::{Compare, Expected, Operation, Range, Transaction};
use pointsman_io::etcd::{Client, EtcdError, EtcdErrorKind, EtcdMember, below};

use super::host::Host;
use super::network::is_here;
use crate::error::{Result, refusal};

/// What a step says while it waits for a quorum.
pub(super) const NO_QUORUM: &str = "the set-up of etcd continues once it has a quorum";
/// The key that a member holds while it restarts.
pub(super) const RESTART_KEY: &str = "/pointsman-install/restart";
/// The prefix of the keys with a [`MemberRequest`]; the name of the witness follows.
const REQUESTS: &str = "/pointsman-install/members/";

pub(super) fn request_key(witness: &str) -> String {
    format!("{REQUESTS}{witness}")
}

/// The members, as this host can see them.
pub(super) struct SeenCluster {
    /// `None` if no member answers.
    pub members: Option<Vec<EtcdMember>>,
    /// The same members, for the rules.
    pub listed: Option<Vec<ListedEtcdMember>>,
    /// A connection to a member that has a quorum, and is on another host if possible.
    pub client: Option<QuorumConnection>,
    /// What the witnesses ask for, by their names. A witness sees only its own request.
    pub requests: BTreeMap<String, MemberRequest>,
    /// etcd has a quorum, but no role for this witness.
    pub is_login_refused: bool,
}

/// A connection to a member that has a quorum.
#[derive(Clone)]
pub(super) struct QuorumConnection {
    client: Client,
    power: Power,
}

/// How this host changes the members.
#[derive(Clone)]
enum Power {
    Root,
    /// It asks another site. `can_stop`: the others have a quorum while its member is still listed.
    Witness {
        name: String,
        can_stop: bool,
    },
}

impl QuorumConnection {
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Takes this host's member out of etcd. A witness leaves that to the next `install` at another
    /// site.
    pub async fn remove_member(&self, id: u64) -> Result<(), EtcdError> {
        let Power::Witness { name, can_stop } = &self.power else {
            return self.client.remove_member(id).await;
        };
        if !can_stop {
            return Err(EtcdError::other(
                "etcd needs this member for its quorum: first repair the other members",
            ));
        }

        let request = MemberRequest {
            remove: vec![id],
            join_at: None,
        };
        self.store_request(name, Some(&request)).await
    }

    /// Stores the request of a witness, or deletes it.
    pub async fn store_request(
        &self,
        witness: &str,
        request: Option<&MemberRequest>,
    ) -> Result<(), EtcdError> {
        let key = request_key(witness);
        let change = match request {
            Some(request) => Operation::put(key, serde_json::json!(request).to_string(), 0),
            None => Operation::Delete(Range::key(key)),
        };
        let done = self.client.transact(Transaction::of([change])).await;
        done.map(drop)
    }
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

    pub fn with_facts(&self) -> impl Iterator<Item = (&EtcdMember, &ListedEtcdMember)> {
        let members = self.members.iter().flatten();
        members.zip(self.listed.iter().flatten())
    }

    /// The members that have this host's name, but another address.
    pub fn predecessors(&self) -> impl Iterator<Item = (&EtcdMember, &ListedEtcdMember)> {
        self.with_facts()
            .filter(|(_, facts)| facts.predecessor.is_some())
    }
}

/// The store, with the strongest login of this host: `root`, or that of a witness. This host's member
/// comes last.
pub(super) fn as_administrator(host: &Host, own: &EtcdPart) -> Result<EtcdStore> {
    let store = host.config.store.etcd.clone();
    let mut store =
        store.ok_or_else(|| refusal!("the bundle's configuration has no `store.etcd`"))?;

    if !own.is_delegated {
        let [certificate, key] =
            ["pem", "key"].map(|it| host.staged(&format!("{ADMINISTRATOR}.{it}")));
        store.access.identity = Some((certificate, key));
        store.user = None;
    }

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
    let mut client = members.as_ref().and(client);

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

    let mut requests = BTreeMap::new();
    let mut power = Power::Root;
    let mut readable = below(REQUESTS);
    if own.is_delegated {
        power = Power::Witness {
            name: name.to_owned(),
            can_stop: listed.as_deref().is_some_and(can_restart),
        };
        readable = Range::key(request_key(name));
    }

    // A connection that cannot read the requests would make it seem that there are none.
    if let Some(connected) = &client {
        match read_requests(connected, readable).await {
            Ok(found) => requests = found,
            Err(_) => client = None,
        }
    }

    SeenCluster {
        is_login_refused: own.is_delegated && client.is_none() && is_login_refused(store).await,
        client: client.map(|client| QuorumConnection { client, power }),
        members,
        listed,
        requests,
    }
}

async fn read_requests(
    client: &Client,
    range: Range,
) -> Result<BTreeMap<String, MemberRequest>, EtcdError> {
    let found = client.all(range).await?;
    let requests = found.pairs.iter().filter_map(|pair| {
        let (key, text) = pair.texts()?;
        let witness = key.strip_prefix(REQUESTS)?.to_owned();
        Some((witness, serde_json::from_str(text).ok()?))
    });
    Ok(requests.collect())
}

/// Whether a member with a quorum denies this login a read of Pointsman's keys.
pub(super) async fn is_login_refused(store: &EtcdStore) -> bool {
    let census = Client::census(store).await;
    let mut errors = census
        .endpoints
        .iter()
        .filter_map(|it| it.served_by.as_ref().err());
    errors.any(|why| why.kind() == EtcdErrorKind::Permanent)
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

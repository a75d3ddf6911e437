//! The requests with which `pointsman install` manages the members and the roles of its own etcd.

use pointsman_config::EtcdStore;
use prost::Message;

use super::messages::{EtcdMember, Nothing, Range};
use super::{Client, EtcdError};

/// The values of `authpb.Permission.Type`.
const READ: i32 = 0;
const READ_WRITE: i32 = 2;

/// The part of every response that names the member which has sent it.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Responder {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponderHeader>,
}

#[derive(Clone, PartialEq, Message)]
struct ResponderHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

impl Responder {
    pub fn id(&self) -> u64 {
        self.header.as_ref().map_or(0, |it| it.member_id)
    }
}

/// The part of a member's status that names the leader.
#[derive(Clone, PartialEq, Message)]
struct KnownLeader {
    #[prost(uint64, tag = "4")]
    id: u64,
}

#[derive(Clone, PartialEq, Message)]
struct MemberList {
    #[prost(message, repeated, tag = "2")]
    members: Vec<EtcdMember>,
}

#[derive(Clone, PartialEq, Message)]
struct NewMember {
    #[prost(string, repeated, tag = "1")]
    peer_urls: Vec<String>,
    #[prost(bool, tag = "2")]
    is_learner: bool,
}

#[derive(Clone, PartialEq, Message)]
struct MemberAdded {
    #[prost(message, repeated, tag = "3")]
    members: Vec<EtcdMember>,
}

#[derive(Clone, PartialEq, Message)]
struct MemberId {
    #[prost(uint64, tag = "1")]
    id: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Names {
    #[prost(string, repeated, tag = "2")]
    names: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
struct NewAccount {
    #[prost(string, tag = "1")]
    name: String,
    /// Only for a user.
    #[prost(message, optional, tag = "3")]
    options: Option<UserOptions>,
}

#[derive(Clone, PartialEq, Message)]
struct UserOptions {
    #[prost(bool, tag = "1")]
    no_password: bool,
}

#[derive(Clone, PartialEq, Message)]
struct RoleOfUser {
    #[prost(string, tag = "1")]
    user: String,
    #[prost(string, tag = "2")]
    role: String,
}

#[derive(Clone, PartialEq, Message)]
struct PermissionOfRole {
    #[prost(string, tag = "1")]
    role: String,
    #[prost(message, optional, tag = "2")]
    permission: Option<KeyPermission>,
}

#[derive(Clone, PartialEq, Message)]
struct Permissions {
    #[prost(message, repeated, tag = "2")]
    permissions: Vec<KeyPermission>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyPermission {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(bytes = "vec", tag = "2")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    end: Vec<u8>,
}

#[allow(
    clippy::missing_errors_doc,
    reason = "etcd refuses the request, or does not answer"
)]
impl Client {
    /// The members as the one at `url` knows them. It needs no quorum for that.
    pub async fn members_at(store: &EtcdStore, url: &str) -> Result<Vec<EtcdMember>, EtcdError> {
        let client = Self::dial(store, url).await?;
        client.without_leader().members().await
    }

    /// The version of the member at `url`, which needs no quorum to answer.
    pub async fn version_at(store: &EtcdStore, url: &str) -> Result<String, EtcdError> {
        let client = Self::dial(store, url).await?;
        Ok(client.without_leader().status().await?.version)
    }

    /// Whether a server accepts a connection at `url`, and over TLS has a trusted certificate for
    /// it. A learner and a member without a quorum pass this test too.
    pub async fn answers_at(store: &EtcdStore, url: &str) -> bool {
        Self::dial(store, url).await.is_ok()
    }

    /// The members of the cluster.
    pub async fn members(&self) -> Result<Vec<EtcdMember>, EtcdError> {
        let list: MemberList = self
            .ask("etcdserverpb.Cluster/MemberList", Nothing {})
            .await?;
        Ok(list.members)
    }

    /// Adds a member that does not vote yet, and returns all members.
    pub async fn add_learner(&self, peer_url: &str) -> Result<Vec<EtcdMember>, EtcdError> {
        let member = NewMember {
            peer_urls: vec![peer_url.to_owned()],
            is_learner: true,
        };
        let added: MemberAdded = self.ask("etcdserverpb.Cluster/MemberAdd", member).await?;
        Ok(added.members)
    }

    /// Lets a learner vote. etcd refuses that until the learner has caught up.
    ///
    /// The request goes to the leader. Any other member would forward it without the login, and the
    /// leader would refuse it.
    pub async fn promote_member(&self, store: &EtcdStore, id: u64) -> Result<(), EtcdError> {
        self.connect_to_leader(store)
            .await?
            .tell("etcdserverpb.Cluster/MemberPromote", MemberId { id })
            .await
    }

    async fn connect_to_leader(&self, store: &EtcdStore) -> Result<Self, EtcdError> {
        let leader: KnownLeader = self
            .ask("etcdserverpb.Maintenance/Status", Nothing {})
            .await?;
        let members = self.members().await?;
        let url = members
            .iter()
            .find(|it| it.id == leader.id)
            .and_then(|it| it.client_urls.first())
            .ok_or_else(|| EtcdError::other("etcd has no leader"))?;

        let opened = Self::open(store, url).await;
        opened.map_err(|why| EtcdError::other(format!("etcd's leader at {url}: {why}")))
    }

    /// Removes a member.
    pub async fn remove_member(&self, id: u64) -> Result<(), EtcdError> {
        self.tell("etcdserverpb.Cluster/MemberRemove", MemberId { id })
            .await
    }

    /// Ensures a user without a password, whom a certificate's common name selects, and a role of
    /// the same name with these permissions. An existing role gets those that it lacks. If it may
    /// write exactly a range of `reads`, it loses that permission. It keeps all others, because an
    /// operator may have added them.
    pub async fn ensure_user(
        &self,
        name: &str,
        reads: &[Range],
        writes: &[Range],
    ) -> Result<(), EtcdError> {
        let account = |options| NewAccount {
            name: name.to_owned(),
            options,
        };
        if !self.lists("etcdserverpb.Auth/RoleList", name).await? {
            self.tell("etcdserverpb.Auth/RoleAdd", account(None))
                .await?;
        }
        if !self.lists("etcdserverpb.Auth/UserList", name).await? {
            let options = Some(UserOptions { no_password: true });
            self.tell("etcdserverpb.Auth/UserAdd", account(options))
                .await?;
        }

        // Each change makes etcd refuse the requests that are under way, so only what is missing is
        // granted. A grant replaces the one for the same range. The writes come first, so that a
        // running client never lacks one of them.
        let granted: Permissions = self.ask("etcdserverpb.Auth/RoleGet", account(None)).await?;
        let reads = reads.iter().map(|range| (READ, range));
        let writes = writes.iter().map(|range| (READ_WRITE, range));
        for (kind, Range { key, end }) in writes.chain(reads) {
            let permission = KeyPermission {
                kind,
                key: key.clone(),
                end: end.clone(),
            };
            if !granted.permissions.contains(&permission) {
                let grant = PermissionOfRole {
                    role: name.to_owned(),
                    permission: Some(permission),
                };
                self.tell("etcdserverpb.Auth/RoleGrantPermission", grant)
                    .await?;
            }
        }

        let roles: Names = self.ask("etcdserverpb.Auth/UserGet", account(None)).await?;
        if roles.names.iter().any(|role| role == name) {
            return Ok(());
        }

        let grant = RoleOfUser {
            user: name.to_owned(),
            role: name.to_owned(),
        };
        self.tell("etcdserverpb.Auth/UserGrantRole", grant).await
    }

    /// Makes etcd enforce the roles. It needs the user `root`, and can be repeated.
    pub async fn enable_roles(&self) -> Result<(), EtcdError> {
        self.tell("etcdserverpb.Auth/AuthEnable", Nothing {}).await
    }

    async fn lists(&self, method: &'static str, name: &str) -> Result<bool, EtcdError> {
        let list: Names = self.ask(method, Nothing {}).await?;
        Ok(list.names.iter().any(|it| it == name))
    }

    async fn tell(
        &self,
        method: &'static str,
        request: impl Message + Clone + 'static,
    ) -> Result<(), EtcdError> {
        self.ask(method, request).await.map(|Nothing {}| ())
    }
}

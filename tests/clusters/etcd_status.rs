//! Current versions of etcd show their status only to a user, while a login needs a quorum.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use pointsman_base::{GroupId, SecretRef};
use pointsman_cluster::{Judgement, Memory, NodeView, Round, Standing, judge};
use pointsman_config::{Cluster, EtcdOptions, EtcdUser, Group};
use pointsman_io::{Clock, Net};
use pointsman_probe::cluster;
use serde_json::json;

use crate::common::etcd::Etcd;
use crate::common::servers::Server;
use crate::common::{PATIENCE, Scratch, find_foreign, until_async};
use crate::etcd::{a_cluster, group, options};

const TIMEOUT: Duration = Duration::from_secs(2);

/// A daemon's view of one group: its tokens, and what it remembers.
struct Watcher {
    cluster: Cluster,
    group: Group,
    net: Net,
    memory: Memory,
    _password: Scratch,
}

impl Watcher {
    fn new(urls: &[String], options: EtcdOptions, user: Option<&str>) -> Self {
        let scratch = Scratch::new("etcd-password");
        let file = scratch.path().join("password");
        std::fs::write(&file, "points").unwrap();
        let user = user.map(|name| EtcdUser {
            name: name.to_owned(),
            password: SecretRef::File(file),
        });
        let cluster = a_cluster(EtcdOptions { user, ..options });
        Self {
            cluster,
            group: group(urls),
            net: Net::new(),
            memory: Memory::default(),
            _password: scratch,
        }
    }

    fn of(etcd: &Etcd, user: Option<&str>) -> Self {
        Self::new(&etcd.urls(), options(etcd), user)
    }

    async fn views(&self) -> Vec<NodeView> {
        cluster::views(&self.net, &self.cluster, &self.group, TIMEOUT).await
    }

    async fn says(&self) -> &'static str {
        self.views().await[0].as_str()
    }

    /// Waits for a verdict that rests on the members' status alone.
    async fn until(&mut self, wanted: Standing) -> Judgement {
        let mut last = None;
        until_async(&format!("{wanted:?}"), PATIENCE, async || {
            let round = Round::of(GroupId(0), self.views().await);
            let judged = judge(
                &self.cluster,
                &self.group,
                &round,
                &mut self.memory,
                Clock.mono(),
            );
            tokio::time::sleep(Duration::from_millis(200)).await;
            last.insert(judged).verdict == wanted
        })
        .await;
        last.unwrap()
    }

    async fn is_denied(&self, fix: &str) {
        let views = self.views().await;
        assert!(
            matches!(&views[0], NodeView::Denied(why) if why.contains(fix)),
            "{views:?}"
        );
    }
}

/// Imitates a member of a current etcd, because Debian 12 has none. The long tests below run the
/// real ones.
#[derive(Default)]
struct Imitation {
    lacks_leader: AtomicBool,
    /// It has lost its quorum, and has not noticed yet.
    hangs_at_login: AtomicBool,
    demands_root: AtomicBool,
    /// Only the token with this number is valid.
    token: AtomicU32,
    logins: AtomicU32,
}

async fn status(State(etcd): State<Arc<Imitation>>, headers: HeaderMap) -> (StatusCode, String) {
    let error = |status, code: u32, text: &str| {
        (
            status,
            json!({"code": code, "message": format!("etcdserver: {text}")}).to_string(),
        )
    };
    let lacks_leader = etcd.lacks_leader.load(SeqCst);
    if lacks_leader && headers.contains_key("grpc-metadata-hasleader") {
        return error(StatusCode::SERVICE_UNAVAILABLE, 14, "no leader");
    }
    let Some(token) = headers.get("authorization") else {
        return error(StatusCode::BAD_REQUEST, 3, "user name is empty");
    };
    if *token != etcd.token.load(SeqCst).to_string() {
        return error(StatusCode::UNAUTHORIZED, 16, "invalid auth token");
    }
    if etcd.demands_root.load(SeqCst) {
        return error(StatusCode::FORBIDDEN, 7, "permission denied");
    }

    let leader = if lacks_leader { "0" } else { "7" };
    (
        StatusCode::OK,
        json!({"header": {"cluster_id": "1", "member_id": "7"}, "leader": leader}).to_string(),
    )
}

async fn authenticate(State(etcd): State<Arc<Imitation>>) -> String {
    etcd.logins.fetch_add(1, SeqCst);
    if etcd.lacks_leader.load(SeqCst) || etcd.hangs_at_login.load(SeqCst) {
        tokio::time::sleep(TIMEOUT * 2).await;
    }
    json!({"token": etcd.token.load(SeqCst).to_string()}).to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_is_read_with_a_login_and_a_lost_leader_is_seen_without_one() {
    let etcd = Arc::new(Imitation::default());
    let routes = Router::new()
        .route("/v3/maintenance/status", post(status))
        .route("/v3/auth/authenticate", post(authenticate));
    let server = Server::http(routes.with_state(Arc::clone(&etcd))).await;
    let start = |user| Watcher::new(&[server.url("")], EtcdOptions::default(), user);

    let watcher = start(Some("probe"));
    assert_eq!([watcher.says().await, watcher.says().await], ["leads"; 2]);
    assert_eq!(etcd.logins.load(SeqCst), 1);
    start(None).is_denied("`username`").await;

    etcd.demands_root.store(true, SeqCst);
    watcher.is_denied("grant-role").await;
    start(Some("probe")).is_denied("grant-role").await;
    etcd.demands_root.store(false, SeqCst);

    // A member that answers must not count as silent.
    etcd.hangs_at_login.store(true, SeqCst);
    assert_eq!(start(Some("probe")).says().await, "not asked");

    // With a valid token, with an expired one, and with none.
    etcd.lacks_leader.store(true, SeqCst);
    assert_eq!(watcher.says().await, "no leader");
    etcd.token.fetch_add(1, SeqCst);
    assert_eq!(watcher.says().await, "no leader");
    assert_eq!(start(Some("probe")).says().await, "no leader");
}

fn program(version: &str) -> PathBuf {
    find_foreign(&format!("etcd-{version}"), &format!("etcd {version}"))
}

/// Freezes two of three voters. Each watcher must see the loss.
async fn lose_the_quorum(etcd: &Etcd, watchers: &mut [Watcher]) {
    etcd.pause(0);
    etcd.pause(1);

    // Long enough for unused tokens to expire.
    tokio::time::sleep(Duration::from_secs(4)).await;
    for watcher in watchers {
        watcher.until(Standing::NoQuorum).await;
    }

    etcd.resume(0);
    etcd.resume(1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: part of `make test-long`"]
async fn a_lost_quorum_is_seen_with_an_expired_token_and_after_a_restart() {
    for version in ["3.5", "3.6", "3.7"] {
        let etcd = Etcd::start_forgetful(3, program(version));
        etcd.enable_auth(&["probe:points"], "read", "health");
        let mut watchers = [
            Watcher::of(&etcd, Some("probe")),
            Watcher::of(&etcd, Some("probe")),
        ];
        watchers[0].until(Standing::Quorum).await;

        lose_the_quorum(&etcd, &mut watchers).await;
        for watcher in &mut watchers {
            watcher.until(Standing::Quorum).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: part of `make test-long`"]
async fn a_version_that_demands_the_role_root_gets_advice_that_works() {
    for by_certificate in [false, true] {
        let (etcd, login, user): (_, &[&str], _) = if by_certificate {
            (
                Etcd::start_tls_of(3, program("3.6.11")),
                &["client", "--no-password"],
                None,
            )
        } else {
            (
                Etcd::start_of(3, program("3.6.11")),
                &["probe:points"],
                Some("probe"),
            )
        };

        etcd.enable_auth(login, "read", "health");
        let mut watchers = [Watcher::of(&etcd, user)];
        watchers[0].is_denied("grant-role").await;
        lose_the_quorum(&etcd, &mut watchers).await;

        let grant = [
            "--user",
            "root:secret",
            "user",
            "grant-role",
            user.unwrap_or("client"),
            "root",
        ];
        until_async("the grant", PATIENCE, async || etcd.ctl(0, &grant).0).await;
        watchers[0].until(Standing::Quorum).await;
    }
}

/// A learner demands a token too, and issues none.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: part of `make test-long`"]
async fn a_learner_is_asked_with_the_token_of_a_voter() {
    let mut etcd = Etcd::start_of(3, program("3.7"));
    etcd.add_learner();
    etcd.enable_auth(&["probe:points"], "read", "health");
    Watcher::of(&etcd, Some("probe"))
        .until(Standing::Quorum)
        .await;

    etcd.pause(0);
    let watcher = Watcher::of(&etcd, Some("probe"));
    until_async("the learner's status", PATIENCE, async || {
        watcher.views().await[3].as_str() == "learner"
    })
    .await;
}

//! The roles in etcd change while guards and sites use them.

use std::sync::Arc;
use std::time::Duration;

use pointsman_agent::{GuardSettings, GuardedServer};
use pointsman_config::EtcdStore;
use pointsman_guard::keys_of_sites;
use pointsman_io::etcd::messages::{Operation, Range, Transaction};
use pointsman_io::etcd::{Client, below};

use super::{PATIENCE, Watcher};
use crate::common::daemon::complete;
use crate::common::etcd::Etcd;
use crate::common::{Scratch, config, until_async};

fn store_of(etcd: &Etcd, files: &Scratch, user: &str, password: &str) -> EtcdStore {
    let file = files.path().join(user);
    std::fs::write(&file, password).unwrap();
    let login = format!("username: {user}, password: {{file: '{}'}}", file.display());
    let etcd = format!("{{endpoints: ['{}'], prefix: /gtm/, {login}}}", etcd.url(0));
    let text =
        format!("store: {{embedded: {{path: state}}, etcd: {etcd}}}\nregions: {{east: {{}}}}\n");
    config(&complete(&text)).store.etcd.clone().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guard_works_without_the_permission_to_read_the_record_and_uses_it_once_it_is_granted() {
    let etcd = Etcd::start(1);
    let files = Scratch::new("guard-roles");
    for (key, value) in [
        ("/gtm/head", r#"{"epoch":1,"write":1,"next":1,"writers":1}"#),
        ("/gtm/sites/one", "{}"),
        ("/gtm/writers/db", r#"{"series":1,"region":"west"}"#),
    ] {
        assert!(etcd.ctl(0, &["put", key, value]).0);
    }
    etcd.enable_auth(&["pointsman:points"], "read", "/none");
    let get = |key: &str| etcd.ctl(0, &["--user=root:secret", "get", key]).1;

    let root = Client::connect(&store_of(&etcd, &files, "root", "secret"))
        .await
        .unwrap();
    let mut reads = keys_of_sites("/gtm/", true);
    let writes = [below("/gtm/guards/db/east/")];
    root.ensure_user("pointsman", &reads, &writes)
        .await
        .unwrap();

    // The directory is that of a stopped primary.
    let settings = GuardSettings {
        store: store_of(&etcd, &files, "pointsman", "points"),
        cluster: "db".to_owned(),
        region: "east".to_owned(),
        name: "server".to_owned(),
        server: GuardedServer::Postgres(files.path().to_owned()),
        address: None,
        lease: Duration::from_secs(30),
        stops_within: Duration::from_secs(1),
        sites: Vec::new(),
        sites_ca: None,
        site_names: Vec::new(),
    };
    let (tell, runs) = tokio::sync::watch::channel(false);
    let guard = tokio::spawn(settings.keep(Arc::new(Watcher(tell))));
    let is_denied = || get("/gtm/guards/db/east/guard/server").contains("is_record_denied");
    until_async("the permission to run", PATIENCE, async || {
        *runs.borrow() && is_denied()
    })
    .await;

    reads.push(Range::key("/gtm/writers/db"));
    root.ensure_user("pointsman", &reads, &writes)
        .await
        .unwrap();
    until_async("the guard to read the record", PATIENCE, async || {
        !is_denied()
    })
    .await;
    assert!(!guard.is_finished());

    let (is_written, _) = etcd.ctl(
        0,
        &["--user=pointsman:points", "put", "/gtm/writers/db", "{}"],
    );
    assert!(!is_written);
}

/// etcd refuses the requests that are under way while any role changes.
#[tokio::test(flavor = "multi_thread")]
async fn a_login_by_certificate_keeps_writing_while_a_new_database_gets_its_roles() {
    let etcd = Etcd::start_tls(1);
    for user in ["root", "client"] {
        assert!(etcd.ctl(0, &["user", "add", user, "--no-password"]).0);
        assert!(etcd.ctl(0, &["user", "grant-role", user, "root"]).0);
    }
    assert!(etcd.ctl(0, &["auth", "enable"]).0);

    let tls = etcd.tls().unwrap();
    let [ca, cert, key] = [&tls.ca, &tls.client.0, &tls.client.1].map(|it| it.display());
    let text = format!(
        "store: {{embedded: {{path: state}}, etcd: {{endpoints: ['{}'], \
         tls: {{ca: '{ca}', cert: '{cert}', key: '{key}'}}}}}}\nregions: {{east: {{}}}}\n",
        etcd.url(0)
    );
    let store = config(&complete(&text)).store.etcd.clone().unwrap();
    let client = Client::connect(&store).await.unwrap();

    let grant = async {
        for number in 0..10 {
            let reads = keys_of_sites("/gtm/", true);
            let user = format!("guard{number}");
            client.ensure_user(&user, &reads, &[]).await.unwrap();
        }
    };
    let write = async {
        for _ in 0..100_000 {
            let put = Operation::put("/gtm/key".to_owned(), String::new(), 0);
            client.transact(Transaction::of([put])).await.unwrap();
        }
    };
    tokio::select! {
        () = grant => {}
        () = write => panic!("the roles were not granted"),
    }
}

//! The guard of a former writer. It holds no lease while its region is barred, but the next
//! failover needs it.

use std::sync::Arc;
use std::time::Duration;

use pointsman_agent::{Agents, GuardSettings, GuardedServer, Guards};
use pointsman_workflow::Op;

use super::{PATIENCE, Watcher, store};
use crate::common::etcd::Etcd;
use crate::common::{Scratch, until_async};
use crate::database::Pair;

#[tokio::test(flavor = "multi_thread")]
async fn readiness_names_the_lost_guard_of_a_barred_standby() {
    let pair = Pair::start();
    let etcd = Etcd::start(1);
    let store = store(&etcd);
    let key = |key: &str| format!("{}guards/petstore-db/west/{key}", store.prefix);
    let has_key = |name: &str| !etcd.ctl(0, &["get", &key(name)]).1.is_empty();
    assert!(etcd.ctl(0, &["put", &key("barred"), "an earlier move"]).0);

    let agents =
        Agents::new(Default::default()).guarded(Guards::at(store.clone(), Arc::new(1.into())));
    let promotion = Op::Database(pair.writer("west"));
    let is_guard_missed = async || {
        let findings = agents.ready(&promotion).await;
        findings
            .iter()
            .any(|finding| finding.stops && finding.what.contains("the guard in west has no lease"))
    };

    // Without systemd, a guard does not vouch for a running process. So it watches a standby's
    // directory without one.
    let data = Scratch::new("guarded-standby");
    std::fs::write(data.path().join("standby.signal"), "").unwrap();
    let settings = GuardSettings {
        store: store.clone(),
        cluster: "petstore-db".to_owned(),
        region: "west".to_owned(),
        name: "server".to_owned(),
        server: GuardedServer::Postgres(data.path().to_owned()),
        address: None,
        lease: Duration::from_secs(8),
        stops_within: Duration::from_secs(1),
        sites: Vec::new(),
        sites_ca: None,
        site_names: Vec::new(),
    };
    let (tell, _runs) = tokio::sync::watch::channel(false);
    let guard = tokio::spawn(settings.keep(Arc::new(Watcher(tell))));
    until_async("the guard to register", PATIENCE, async || {
        has_key("guard/server")
    })
    .await;
    until_async("readiness to see the guard", PATIENCE, async || {
        !is_guard_missed().await
    })
    .await;
    assert!(
        !has_key("lease/server"),
        "a promotion would wait for that lease"
    );

    guard.abort();
    until_async("readiness to miss the guard", PATIENCE, is_guard_missed).await;
}

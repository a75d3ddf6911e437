//! A site that sees a region fail makes the other sites probe it.

use super::{PATIENCE, daemon, until_health};
use crate::common::etcd::Etcd;
use crate::common::servers::Server;
use crate::common::until;

#[tokio::test(flavor = "multi_thread")]
async fn other_sites_probe_at_once_and_decide_by_their_own_results() {
    let etcd = Etcd::start(1);
    let dies = Server::saying(b"").await;
    let stays = Server::saying(b"").await;
    let site = |name: &str, server: &Server, interval: &str| {
        daemon(&format!(
            "site: {{name: {name}}}\nsites: [ams1, fra1, nyc1]\n\
             store: {{etcd: {{endpoints: {:?}}}}}\n\
             regions:\n  \
             eu: {{layers: {{reach: [{{tcp: {{address: \"{}\", interval: {interval}}}}}]}}}}\n",
            etcd.urls(),
            server.address
        ))
    };

    let sites = [
        site("ams1", &dies, "2s"),
        site("fra1", &dies, "1h"),
        site("nyc1", &stays, "1h"),
    ];
    for site in &sites {
        until_health(site, "eu", "healthy");
        until("the sites to know each other", PATIENCE, || {
            site.status().sites.iter().all(|it| it.connected)
        });
    }

    assert_eq!(stays.connections(), 1);
    drop(dies);
    until_health(&sites[1], "eu", "unreachable");
    until("the third site to probe", PATIENCE, || {
        stays.connections() > 1
    });
    assert_eq!(sites[2].health("eu"), "healthy");
}

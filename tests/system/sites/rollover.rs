//! Every site's answers validate with every other site's keys.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_wire::RecordType;

use super::emptied::{fails, lose_disk, start_unready};
use super::link::LinkState;
use super::trio::{SITE_LIST, Trio, ZONE};
use super::world::PATIENCE;
use crate::common::daemon::Daemon;
use crate::common::until;
use crate::dnssec::resolvers::resolve;

const DNSSEC: &str = "dnssec: {keys: ksk_zsk, dnskey_ttl: 1s, propagation: 1s, safety: 1s, parent: \
     {servers: []}}, updates:";
/// A step of a rollover needs several rounds of 5 s.
pub const ROLLOVER: Duration = Duration::from_secs(60);

/// Signs the zone with shared keys, which only the first site has so far.
pub fn sign(trio: &Trio) {
    trio.edit_all("updates:", DNSSEC);
    trio.edit_all("lease: 2s", "lease: 2s, secret: {file: secret}");
    trio.sites
        .iter()
        .for_each(|site| site.write("secret", "a secret of all sites\n"));
    let generated = trio.sites[0].cli(&["keys", "generate", ZONE]);
    assert!(generated.succeeded(), "{generated}");
}

pub fn published(site: &Daemon) -> BTreeSet<Vec<u8>> {
    let answer = resolve(site.dns(), ZONE, RecordType::DNSKEY);
    let keys = answer.sections[0]
        .iter()
        .filter(|record| record.rtype == RecordType::DNSKEY);
    keys.map(|key| key.rdata.clone()).collect()
}

/// The tag of the key that signs a site's answers.
pub fn signer(site: &Daemon) -> [u8; 2] {
    let answer = resolve(site.dns(), ZONE, RecordType::SOA);
    let signature = answer.sections[0]
        .iter()
        .find(|record| record.rtype == RecordType::RRSIG)
        .unwrap();
    *signature.rdata[16..].first_chunk().unwrap()
}

pub fn until_keys_are_in_force(trio: &Trio) {
    let is_in_force = |site: &Daemon| site.get("/v1/status")["signed_zones"][0]["in_force"] == true;
    until("all sites to serve the same keys", ROLLOVER, || {
        trio.live().all(is_in_force)
    });
}

pub fn roll(site: &Daemon) {
    let rolled = site.cli(&["keys", "roll", ZONE, "--role", "zsk"]);
    assert!(rolled.succeeded(), "{rolled}");
}

pub fn is_blocked_by(site: &Daemon, other: &str) -> bool {
    site.metric(&format!(
        "pointsman_site_blocked_rollovers{{site=\"{other}\"}}"
    )) == Some(1.0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollover_waits_for_a_cut_off_site_until_an_operator_overrides_that() {
    let mut trio = Trio::with_three_members();
    sign(&trio);
    trio.start_all();
    until_keys_are_in_force(&trio);
    let first = signer(&trio.sites[0]);
    trio.links[2].set(LinkState::Cut);
    roll(&trio.sites[0]);
    until("the rollover to be blocked", ROLLOVER, || {
        is_blocked_by(&trio.sites[0], "nyc1")
    });
    assert_eq!(trio.sites.each_ref().map(signer), [first; 3]);
    assert!(
        trio.sites[0]
            .cli(&["status"])
            .out
            .contains("keys continue --without nyc1")
    );

    trio.sites[2].stop();
    trio.order(1, "keys continue --without nyc1");
    until("the new key to sign", ROLLOVER, || {
        trio.live().all(|site| signer(site) != first)
    });
    trio.links[2].set(LinkState::Open);
    trio.sites[2].start();
    assert_eq!(
        signer(&trio.sites[2]),
        signer(&trio.sites[0]),
        "a site fetches newer keys before it answers"
    );
    until("the override to end", PATIENCE, || {
        trio.etcdctl(&["get", "--prefix", "/pointsman/state/exempt/"])
            .is_empty()
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_site_waits_for_its_keys_even_if_it_is_the_only_one() {
    let mut trio = Trio::prepare();
    trio.edit_all(SITE_LIST, "");
    sign(&trio);
    trio.edit_all(", updates: {allow: [{key: transfer-key}]}", "");
    let site = &mut trio.sites[0];
    site.start();
    until("etcd to have the keys", PATIENCE, || {
        site.directory()
            .join(format!("state/keys/{ZONE}/shared.json"))
            .exists()
    });
    let keys = published(site);
    lose_disk(site);
    trio.links[0].set(LinkState::Cut);
    start_unready(site);
    assert!(site.cli(&["reload"]).succeeded());
    assert!(fails(site, "www"));
    assert!(!format!("{}{}", site.log(), site.cli(&["status"])).contains("keys generate"));
    trio.links[0].set(LinkState::Open);
    until("the zone to be answered", PATIENCE, || !fails(site, "www"));
    assert_eq!(published(site), keys);
    lose_disk(site);
    assert!(
        !site.cli(&["keys", "generate", ZONE]).succeeded(),
        "etcd has keys for the zone"
    );
}

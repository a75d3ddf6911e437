//! Sites that share a store sign with the same keys, and give a zone to secondary servers under the
//! same serials.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_wire::RecordType;

use super::PATIENCE;
use crate::common::daemon::{Daemon, complete};
use crate::common::etcd::Etcd;
use crate::common::until;
use crate::dnssec::resolvers::resolve;
use crate::transfer::world::{fetch, write_key};
use crate::updates::nsupdate;

const SITES: [&str; 3] = ["ams1", "fra1", "nyc1"];
const SIGNED: &str = "signed.example.com";
const COUNTED: &str = "gtm.example.com";

fn prepare(site: &str, endpoints: &str) -> Daemon {
    let daemon = Daemon::prepare(&format!("sites-zones-{site}"));
    daemon.write("secret", "a secret of all sites\n");
    write_key(&daemon);
    daemon.write(
        "signed",
        "$TTL 60\n@ SOA ns1 admin 1 60 60 600 60\n@ NS ns1\nns1 A 192.0.2.53\nwww A 192.0.2.80\n",
    );
    let text = format!(
        "\
mode: act
site: {{name: {site}}}
sites: [{}]
zones:
  - {{name: {SIGNED}, file: signed, dnssec: {{keys: ksk_zsk, propagation: 30s, dnskey_ttl: 1s}}}}
  - name: {COUNTED}
    file: {COUNTED}.zone
    serial: increment
    transfer: {{allow: [{{prefix: 127.0.0.0/8}}], dynamic_names: current_answer}}
    updates: {{allow: [{{key: transfer-key}}]}}
keys: {{transfer-key: {{algorithm: hmac-sha256, secret: {{file: transfer.key}}}}}}
regions: {{eu: {{}}, us: {{}}}}
services:
  shop:
    names: [shop.{COUNTED}]
    policy: {{failover: [eu, us]}}
    answers: {{eu: {{a: [192.0.2.1]}}, us: {{a: [192.0.2.2]}}}}
store: {{embedded: {{path: state}}, etcd: {{endpoints: [{endpoints}], lease: 2s, secret: {{file: secret}}}}}}
",
        SITES.join(", ")
    );
    daemon.write("pointsman.yaml", &complete(&text));
    daemon
}

/// The keys of the signed zone as a site answers them.
fn keys(site: &Daemon) -> BTreeSet<Vec<u8>> {
    let answer = resolve(site.dns(), SIGNED, RecordType::DNSKEY);
    let keys = answer.sections[0]
        .iter()
        .filter(|record| record.rtype == RecordType::DNSKEY);
    keys.map(|key| key.rdata.clone()).collect()
}

#[test]
fn zones_have_the_same_keys_and_serials_at_all_sites() {
    let etcd = Etcd::start(3);
    let endpoints = etcd
        .urls()
        .iter()
        .map(|url| format!("\"{url}\""))
        .collect::<Vec<_>>()
        .join(", ");
    let mut sites = SITES.map(|site| prepare(site, &endpoints));
    let made = sites[0].cli(&["keys", "generate", SIGNED]);
    assert!(made.succeeded(), "{made}");
    sites[0].start();
    until("the first site to share its keys", PATIENCE, || {
        sites[0]
            .directory()
            .join(format!("state/keys/{SIGNED}/shared.json"))
            .exists()
    });

    // The others have no keys, and get them before they answer.
    sites[1..].iter_mut().for_each(Daemon::start);
    assert_eq!(keys(&sites[0]).len(), 2);
    assert!(
        sites[1..].iter().all(|site| keys(site) == keys(&sites[0])),
        "one site signs with other keys"
    );
    sites[2].run(&["keys", "roll", SIGNED, "--role", "zsk"]);
    until("every site to have the new key", PATIENCE, || {
        sites
            .iter()
            .all(|site| keys(site).len() == 3 && keys(site) == keys(&sites[0]))
    });

    let zone = || {
        sites
            .iter()
            .map(|site| fetch(site.dns(), COUNTED, &[]))
            .collect::<Option<Vec<_>>>()
    };
    let same = |address: &str| {
        zone().filter(|zones| {
            let has = |(_, records): &(u32, BTreeSet<String>)| {
                records.iter().any(|record| record.contains(address))
            };
            zones.iter().all(|zone| *zone == zones[0] && has(zone))
        })
    };

    until("every site to hand out the same zone", PATIENCE, || {
        same("192.0.2.1").is_some()
    });
    let before = same("192.0.2.1").unwrap()[0].0;
    let drained = sites[1].cli(&[
        "region",
        "drain",
        "eu",
        "--expires",
        "1h",
        "--reason",
        "works",
    ]);
    assert!(drained.succeeded(), "{drained}");
    until("every site to hand out the next version", PATIENCE, || {
        same("192.0.2.2").is_some()
    });
    assert_eq!(
        same("192.0.2.2").unwrap()[0].0,
        before + 1,
        "all sites count together"
    );

    let add = format!("update add new.{COUNTED} 60 A 192.0.2.77");
    for site in &sites {
        let output = nsupdate(site.dns(), COUNTED, false, &add);
        assert_eq!(output, "", "{}", site.log());
    }

    until(
        "every site to have the update",
        Duration::from_secs(1),
        || same("192.0.2.77").is_some(),
    );
}

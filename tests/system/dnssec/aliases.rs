//! Answers of alias targets in a signed zone: a validating resolver finds them secure, also after
//! they changed.

use std::time::Duration;

use pointsman_wire::RecordType;

use crate::common::cloud::Cloud;
use crate::common::daemon::{Daemon, ZONE, complete};
use crate::common::unbound::Unbound;
use crate::common::until;
use crate::dnssec::resolvers::{addresses, is_secure, resolve};

#[test]
fn alias_targets_are_signed_as_they_change() {
    let cloud = Cloud::start("shop A 192.0.2.1\nspare A 192.0.2.2\n");
    let mut daemon = Daemon::prepare("signed-alias");
    daemon.write(
        "gtm.example.com.zone",
        &format!("{ZONE}@ 60 ALIAS shop.cloud.example.\n"),
    );
    let config = format!(
        "\
dns: {{resolvers: [\"{}\"]}}
zones: [{{name: gtm.example.com, file: gtm.example.com.zone, dnssec: {{parent: {{servers: []}}}}}}]
regions: {{eu: {{}}, us: {{}}}}
services:
  shop:
    names: [shop.gtm.example.com, www.gtm.example.com]
    policy: {{failover: [eu, us]}}
    answers: {{eu: {{alias: shop.cloud.example, txt: [eu]}}, us: {{alias: spare.cloud.example, txt: [us]}}}}
    ttl: {{min: 1s, max: 2s}}
",
        cloud.address
    );
    daemon.write("pointsman.yaml", &complete(&config));
    daemon.start();
    let keys = resolve(daemon.dns(), "gtm.example.com", RecordType::DNSKEY);
    let keys = keys.sections[0]
        .iter()
        .filter(|record| record.rtype == RecordType::DNSKEY);
    let anchors: Vec<_> = keys.map(|key| key.to_string().replace('\t', " ")).collect();
    let unbound = Unbound::validating("gtm.example.com", daemon.dns(), &anchors);
    let secure = |name: &str, rtype: RecordType| {
        let message = resolve(unbound.address, name, rtype);
        assert!(
            is_secure(&message),
            "{name} {rtype}:\n{message}\n{}",
            daemon.log()
        );
        addresses(&message)
    };

    let everything = |address: &str| {
        for name in [
            "gtm.example.com",
            "shop.gtm.example.com",
            "www.gtm.example.com",
        ] {
            assert_eq!(secure(name, RecordType::A), [address], "{name}");
            // There is no IPv6 address, which must not deny the IPv4 address.
            assert_eq!(secure(name, RecordType::AAAA), [""; 0], "{name}");
            secure(name, RecordType::TXT);
        }
    };

    everything("192.0.2.1");
    cloud.change("shop A 192.0.2.3\nspare A 192.0.2.2\n");
    let changed = || {
        ["gtm.example.com", "shop.gtm.example.com"]
            .iter()
            .all(|name| daemon.addresses(name) == ["192.0.2.3"])
    };
    until("the new address", Duration::from_secs(40), changed);
    until(
        "caches to forget the old one",
        Duration::from_secs(70),
        || {
            let shown = resolve(unbound.address, "gtm.example.com", RecordType::A);
            addresses(&shown) == ["192.0.2.3"]
        },
    );
    everything("192.0.2.3");
    let drained = daemon.cli(&[
        "region",
        "drain",
        "eu",
        "--reason",
        "a drill",
        "--expires",
        "1h",
    ]);
    assert!(drained.succeeded(), "{drained}");
    until("the flip", Duration::from_secs(20), || {
        daemon.addresses("shop.gtm.example.com") == ["192.0.2.2"]
    });
    std::thread::sleep(Duration::from_millis(2300));
    assert_eq!(secure("shop.gtm.example.com", RecordType::A), ["192.0.2.2"]);
    secure("shop.gtm.example.com", RecordType::TXT);
    daemon.stop();
}

//! Secondary servers get the addresses of alias targets, and each change of them.

use std::net::SocketAddr;

use crate::common::client::addresses;
use crate::common::cloud::Cloud;
use crate::common::daemon::Daemon;
use crate::common::{ports, until};
use crate::transfer::secondaries::{SYNC, Secondary, bind_zones, in_sync, serial};
use crate::transfer::world::{configuration, write_key, zone};

#[test]
fn secondaries_answer_with_the_addresses_of_alias_targets() {
    let cloud = Cloud::start("shop A 192.0.2.1\nshop AAAA 2001:db8::1\n");
    let [own, port] = [(); 2].map(|()| ports::free_for_both());
    let mut daemon = Daemon::prepare("alias-sync");
    write_key(&daemon);
    let zones = format!(
        "  - {{name: d.test, file: d.zone, serial: increment, transfer: {{allow: [{{key: \
         transfer-key}}], notify: [{{address: \"127.0.0.1:{port}\", key: transfer-key}}], \
         dynamic_names: current_answer}}}}\n"
    );
    let services = "\
regions: {east: {}}
services:
  shop: {names: [shop.d.test], policy: {failover: [east]}, answers: {east: {alias: shop.cloud.example}}}
";
    let text = configuration(&zones, services).replace("127.0.0.1:0", &format!("127.0.0.1:{own}"));
    let text = text.replace(
        "dns: {",
        &format!("dns: {{resolvers: [\"{}\"], ", cloud.address),
    );
    daemon.write("pointsman.yaml", &text);
    daemon.write(
        "d.zone",
        &zone(
            "d.test",
            100,
            2,
            "@ ALIAS shop.cloud.example.\n@ MX 10 ns1\n",
        ),
    );
    daemon.start();
    let from = format!("127.0.0.1 port {own} key transfer-key");
    let secondary = Secondary::bind(port, |at| bind_zones(at, port, "", [("d.test", &from)]));
    let secondaries = [secondary];
    let first = serial(daemon.dns(), "d.test").unwrap();
    in_sync(&daemon, &secondaries, "d.test", first);
    let there = |name: &str| addresses(SocketAddr::from(([127, 0, 0, 1], port)), name);
    for name in ["d.test", "shop.d.test"] {
        assert_eq!(there(name), ["192.0.2.1"], "{name}");
    }

    cloud.change("shop A 192.0.2.2\n");
    until("the new address at the secondary", SYNC, || {
        there("d.test") == ["192.0.2.2"]
    });
    in_sync(
        &daemon,
        &secondaries,
        "d.test",
        serial(daemon.dns(), "d.test").unwrap(),
    );
    daemon.stop();
}

//! Zones without a file, and zone files as providers export them.

use super::{assert_clean, assert_finds, check};
use crate::common::deployment::Deployment;
use crate::common::{PATIENCE, until};

const FILE: &str = "file: own.zone";
const TRANSFER: &str = "transfer: {allow: [{prefix: 127.0.0.1/32}], dynamic_names: leave_out}";

fn zone(keys: &str) -> String {
    format!("zones: [{{name: gtm.example.com, {keys}}}]\n")
}

fn servers(address: &str) -> String {
    format!("name_servers: {{ns1.gtm.example.com: {address}}}")
}

fn write_zone(site: &Deployment, serial: u32, minimum: u32, records: &str) {
    let head = format!("$TTL 1h\n@ SOA ns1 host {serial} 1h 15m 14d {minimum}\n@ NS ns1\n");
    site.daemon
        .write("own.zone", &format!("{head}ns1 A 192.0.2.53\n{records}"));
}

/// Waits until the served serial is above `last`, and returns it.
#[track_caller]
fn serial_above(site: &Deployment, last: u32) -> u32 {
    let serial = || {
        site.daemon.get("/v1/status")["zones"][0]["serial"]
            .as_u64()
            .unwrap() as u32
    };
    until(&format!("a serial above {last}"), PATIENCE, || {
        serial() > last
    });
    serial()
}

#[test]
fn the_serial_of_a_transferred_zone_never_falls() {
    for is_by_restart in [false, true] {
        let mut site = Deployment::new("declared-serial", &["eu", "us"]);
        write_zone(&site, 2_027_010_301, 30, "");
        site.configure(&zone(&format!("{FILE}, {TRANSFER}")));
        site.start();
        let mut last = serial_above(&site, 2_027_010_300);

        for address in ["192.0.2.54", "192.0.2.55", "192.0.2.54"] {
            site.configure(&zone(&format!("{}, {TRANSFER}", servers(address))));
            if is_by_restart {
                site.daemon.stop();
                site.start();
            } else {
                site.daemon.run(&["reload"]);
            }
            assert_eq!(site.daemon.addresses("ns1.gtm.example.com"), [address]);
            last = serial_above(&site, last);
        }
    }
}

#[test]
fn errors_in_name_servers_have_a_fix() {
    let site = Deployment::new("declared-errors", &["eu", "us"]);
    let valid = servers("192.0.2.53");
    assert_clean(
        &site,
        &zone(&format!("{valid}, dnssec: {{parent: {{servers: []}}}}")),
    );
    assert_clean(
        &site,
        &zone("name_servers: {a.example.net: [], b.example.net: null}"),
    );

    for (keys, finding) in [
        ("follow: false", "needs a `file` or `name_servers`"),
        ("name_servers: {}", "at least one name server"),
        (
            "name_servers: {ns1: 192.0.2.53}",
            "ns1.gtm.example.com: 192.0.2.53",
        ),
        (
            "name_servers: {ns.example.net: 192.0.2.53}",
            "is outside the zone",
        ),
        (&servers("[]"), "needs an address"),
        (&servers("'192.0.2.53:53'"), "without a port"),
        (
            &format!("{valid}, {FILE}"),
            "write the NS records in the file",
        ),
        (&format!("{valid}, follow: true"), "no file to follow"),
        (
            &format!("{valid}, {TRANSFER}, serial: keep"),
            "never get a new serial",
        ),
        (
            &format!("{valid}, {TRANSFER}, dnssec: {{}}"),
            "only if it has a `file`",
        ),
    ] {
        assert_finds(&site, &zone(keys), finding);
    }
}

#[test]
fn a_minimum_that_prolongs_an_empty_answer_is_a_warning_with_the_line_to_write() {
    let site = Deployment::new("negative-ttl", &["eu", "us"]);
    write_zone(&site, 7, 3600, "");
    assert_clean(&site, &zone(FILE));

    let nodata = site.shop_with(&["all_down: nodata"]);
    let configuration = format!("{}services: {nodata}\n", zone(FILE));
    let (output, _) = check(&site, &configuration);
    let (_, advice) = output.split_once("raise the serial: `").unwrap();
    let (line, _) = advice.split_once('`').unwrap();

    site.daemon.write(
        "own.zone",
        &format!("{line}\n@ 60 NS ns1\nns1 60 A 192.0.2.53\n"),
    );
    assert_clean(&site, &configuration);
}

#[test]
fn owners_as_godaddy_exports_them_are_relative_to_the_origin() {
    let site = Deployment::new("godaddy", &["eu", "us"]);
    write_zone(
        &site,
        7,
        30,
        "_sip._tls.@\t3600\t IN \tSRV\t100\t1\t443\tsip.example.net.\n",
    );
    assert_clean(&site, &zone(FILE));

    let reply = site
        .daemon
        .run(&["query", "_sip._tls.gtm.example.com", "SRV"]);
    assert!(reply.out.contains("sip.example.net."), "{reply}");
}

#[test]
fn a_huge_list_of_networks_is_not_read() {
    let site = Deployment::new("huge-list", &["eu", "us"]);
    let file = std::fs::File::create(site.daemon.directory().join("networks.txt")).unwrap();
    file.set_len(1 << 30).unwrap();
    assert_finds(
        &site,
        "geo: {networks: [networks.txt]}",
        "bytes are more than",
    );
}

//! Edits that a strict guard must let pass.

use super::{APEX, Checkout, MAIN, MANY, TEAM, ZONE, numbered, service};

#[test]
fn fifty_ordinary_edits_raise_no_hazard() {
    let edits: [(&str, &str, &str); 50] = [
        (ZONE, "", "new A 192.0.2.1\n"),
        (ZONE, "", &numbered(500, "new# A 192.0.2.1\n")),
        (ZONE, "", &numbered(40, "host# AAAA 2001:db8::#\n")),
        (ZONE, "", &numbered(40, "host# A 10.5.0.#\n")),
        (
            ZONE,
            "",
            &numbered(20, "_acme-challenge.s# CNAME s#.acme.test.\n"),
        ),
        (ZONE, "", "*.new A 192.0.2.1\n"),
        (ZONE, "", "child NS ns.child.test.\n"),
        (ZONE, "", "@ NS ns3.dns.test.\n"),
        (ZONE, "", "soon CNAME not-yet\n"),
        (ZONE, "ns2.dns", "ns3.dns"),
        (ZONE, "@ NS ns2.dns.test.\n", ""),
        (ZONE, "$TTL 60", "$TTL 300"),
        (ZONE, "h 1 3600", "h 2 7200"),
        (ZONE, "10.0.0.7\n", "10.0.1.7\n"),
        (ZONE, "192.0.2.7", "192.0.2.77"),
        (ZONE, "*.apps A 192.0.2.7", "*.apps CNAME host1"),
        (ZONE, "TXT owner", "TXT another"),
        (ZONE, "MX 10 mail", "MX 20 other"),
        (ZONE, "host7 A 10.0.0.7\nhost7 TXT owner\n", ""),
        (ZONE, "link3 CNAME link3.cdn.test.", "link3 A 192.0.2.3"),
        (ZONE, ".cdn.test.", ".other-cdn.test."),
        ("part.zone", "192.0.2.8", "192.0.2.88"),
        ("office.zone", "printer A 10.1.0.2\n", ""),
        ("office.zone", "10.1.0.1", "10.1.0.9"),
        ("networks.txt", "172.16.0.0/12 office\n", ""),
        ("flow.yaml", "17s", "20s"),
        (TEAM, "", &service("new")),
        (TEAM, &service("team1"), ""),
        (TEAM, "  team", "  renamed"),
        (TEAM, "team1.x.test", "other.x.test"),
        (MANY, &service("s7"), ""),
        (
            MANY,
            "192.0.2.200, '2001:db8::1'",
            "192.0.2.201, '2001:db8::2'",
        ),
        (MANY, "eu, answers: {eu", "us, answers: {us"),
        ("conf.d/solo.yaml", "solo", "single"),
        (MAIN, "192.0.2.101", "192.0.2.111"),
        (MAIN, ", web.x.test", ""),
        (MAIN, "[eu, us]", "[us, eu]"),
        (MAIN, "failover: [eu, us]", "all: [eu, us]"),
        (MAIN, "ttl: 30s", "ttl: null"),
        (MAIN, "    ttl: 30s\n", ""),
        (MAIN, "ttl: 30s", "switched_by: workflow"),
        (MAIN, "capacity: 100", "capacity: 50"),
        (MAIN, ", {tcp: '127.0.0.1:2'}", ""),
        (
            MAIN,
            "{tcp: '127.0.0.1:3'}",
            "{http: 'http://127.0.0.1:3/'}",
        ),
        (MAIN, "  spare:", "#"),
        (MAIN, "interval: 5s", "interval: 10s"),
        (MAIN, "for: 10s", "for: 1m"),
        (
            MAIN,
            "zones:\n",
            "zones:\n  - {name: z.test, file: y.zone}\n",
        ),
        (
            MAIN,
            "strict: true",
            "strict: true, max_removed_percent: 10",
        ),
        (MAIN, "", "sites:\n  a:\n  b:\n"),
    ];
    for (file, old, new) in edits {
        let result = Checkout::company()
            .edit(file, old, new)
            .compare()
            .unwrap_or_else(|it| panic!("{new}: {it}"));
        assert!(!result.changes.is_empty(), "{old} → {new} has no effect");
        assert_eq!(
            (result.hazards, result.refusal),
            (Vec::new(), None),
            "{old} → {new}"
        );
    }
}

#[test]
fn names_may_move_between_files() {
    assert_eq!(Checkout::company().delete("conf.d/solo.yaml").hazards(), []);
    assert_eq!(
        Checkout::company()
            .write(TEAM, "")
            .edit(MANY, "", &numbered(3, &service("team#")))
            .hazards(),
        []
    );
    assert_eq!(
        Checkout::company()
            .delete(MANY)
            .edit(ZONE, "", &numbered(20, "s# CNAME www\n"))
            .hazards(),
        []
    );
    let to_services = Checkout::company().edit(ZONE, " A 10.0.0.", " TXT ").edit(
        TEAM,
        "",
        &numbered(40, &service("host#")),
    );
    assert_eq!(to_services.hazards(), []);
}

#[test]
fn old_warnings_and_blank_keys_do_not_block_later_changes() {
    let dangling = Checkout::company().write(
        ZONE,
        &(APEX.to_owned() + &numbered(20, "old# CNAME gone#\n")),
    );
    let served = dangling.edit(MAIN, "ttl: 30s", "ttl:").served();
    assert_eq!(
        served
            .edit(ZONE, "", "new A 192.0.2.1\n")
            .edit(MAIN, "for: 10s", "for: 1m")
            .hazards(),
        []
    );
}

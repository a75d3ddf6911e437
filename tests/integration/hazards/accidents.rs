//! One accident for each rule, and the shapes of public outages.

use pointsman_diff::HazardKind::*;

use super::{APEX, CONFIG, Checkout, MAIN, MANY, TEAM, ZONE, numbered, service};

/// With the guard of release c53c162f.
fn lenient() -> Checkout {
    Checkout::company()
        .edit(MAIN, ", strict: true", "")
        .served()
}

#[test]
fn the_newer_kinds_refuse_only_under_a_strict_guard() {
    let team = numbered(3, &service("team#"));
    let accidents = [
        (TEAM, team.as_str(), "  {}", OwnerLosesNames),
        ("part.zone", "part A 192.0.2.8", "", OwnerLosesNames),
        (
            "office.zone",
            "wiki A 10.1.0.1\nprinter A 10.1.0.2\n",
            "",
            OwnerLosesNames,
        ),
        (MAIN, "  - {name: y.test", "# ", OwnerLosesNames),
        (ZONE, " A 10.0.0.", " TXT ", LostTypes),
        (ZONE, "*.apps A", "*.apps TXT", LostWildcard),
        (MAIN, " '*.www.x.test',", "", LostWildcard),
        (ZONE, ".dns.test.", ".other.test.", ReplacedNameServers),
        (
            MAIN,
            ", dnssec: {parent: {servers: []}}",
            "",
            WithdrawnSigning,
        ),
        (ZONE, " A 10.0.0.", " A 10.9.9.", ChangedRecords),
        (ZONE, ".cdn.test.", ".cdn.test", NewWarnings),
        (
            MAIN,
            ", when: {region: us, turns: [unreachable], for: 10s}",
            "",
            LostTriggers,
        ),
        (MAIN, "      quorum:", "#", LostChecks),
        (MAIN, "    layers: {eu:", "#", LostChecks),
        (MAIN, "    switched_by: workflow\n", "", FollowsHealth),
        (MAIN, "mode: act", "mode: answer", LowerMode),
        (MAIN, "enforce: true", "enforce: false", WeakerGuard),
        (
            MAIN,
            "enforce: true",
            "min_names: 11, enforce: true",
            WeakerGuard,
        ),
        (MAIN, "ttl: 30s", "ttl:", BlankKey),
        ("flow.yaml", "17s", "", BlankKey),
    ];
    for (file, old, new, kind) in accidents {
        assert_eq!(
            Checkout::company().edit(file, old, new).hazards(),
            [kind],
            "{old}"
        );
        let warnings = lenient().edit(file, old, new).compare().unwrap().hazards;
        assert!(
            matches!(&warnings[..], [only] if only.kind == kind && only.is_advisory),
            "{old}: {warnings:?}"
        );
    }
}

#[test]
fn services_that_lose_a_type_or_all_their_addresses_are_found() {
    assert_eq!(
        Checkout::company()
            .edit(MANY, ", '2001:db8::1'", "")
            .hazards(),
        [LostTypes]
    );
    let each = |network| {
        format!(
            "services:\n{}",
            numbered(20, &service("s#").replace("192.0.2.200", network))
        )
    };
    assert_eq!(
        Checkout::company()
            .write(MANY, &each("10.2.0.#"))
            .served()
            .write(MANY, &each("10.3.0.#"))
            .hazards(),
        [ChangedRecords]
    );
}

#[test]
fn records_at_or_below_the_names_of_services_do_not_hide_their_loss() {
    for record in [
        "_acme-challenge.s# CNAME s#.acme.test.\n",
        "s# TXT verified\n",
    ] {
        assert_eq!(
            lenient()
                .edit(ZONE, "", &numbered(20, record))
                .served()
                .delete(MANY)
                .hazards(),
            [RemovedNames]
        );
    }
}

#[test]
fn a_file_that_loses_its_end_with_the_guard_is_refused_without_strict() {
    let before = |key| &CONFIG[..CONFIG.find(key).unwrap()];
    assert_eq!(
        lenient().write(MAIN, before("workflows:")).hazards(),
        [LostTriggers]
    );
    assert_eq!(lenient().write(MAIN, before("reload_guard:")).hazards(), []);
}

#[test]
fn a_published_service_keeps_the_names_that_pollers_ask_for() {
    let published = || {
        let listener =
            Checkout::company().edit(MAIN, "listen: {", "listen: {serving: '127.0.0.1:1', ");
        listener
            .edit(MAIN, "    ttl: 30s\n", "    ttl: 30s\n    publish: both\n")
            .served()
    };

    assert_eq!(
        published().edit(MAIN, "    publish: both\n", "").hazards(),
        [Unpublished]
    );
    let other_region = published().edit(
        MAIN,
        "[eu, us]}\n    answers: {eu: 192.0.2.101, us",
        "[eu, spare]}\n    answers: {eu: 192.0.2.101, spare",
    );
    assert_eq!(other_region.hazards(), [Unpublished]);
}

#[test]
fn a_hash_allows_only_the_same_new_records() {
    let hash = |to| {
        Checkout::company()
            .edit(ZONE, "10.0.0.", to)
            .compare()
            .unwrap()
            .hazards
            .remove(0)
            .hash
    };

    assert_eq!(hash("10.8.0."), hash("10.8.0."));
    assert_ne!(hash("10.8.0."), hash("10.9.0."));
}

/// A generator left out a final dot, so the origin was appended to the names of the zone.
#[test]
fn se_in_2009() {
    let zone = APEX.to_owned() + &numbered(100, "child#.x.test. NS ns.child#.test.\n");
    let registry = || Checkout::company().write(ZONE, &zone).served();
    assert_eq!(
        registry().edit(ZONE, ".test.\n", ".test\n").hazards(),
        [ChangedRecords, ReplacedNameServers, NewWarnings]
    );
    assert_eq!(
        registry().edit(ZONE, ".x.test. ", ".x.test ").hazards(),
        [RemovedNames, NewWarnings]
    );
}

/// A generator could not reach its inventory, and wrote a valid zone without those hosts.
#[test]
fn github_in_2014() {
    let hosts = numbered(40, "host# A 10.0.0.#\nhost# TXT owner\n");
    assert_eq!(lenient().edit(ZONE, &hosts, "").hazards(), [RemovedNames]);
}

/// Signing of a zone with a wildcard was turned off while resolvers still had its DS record.
#[test]
fn slack_in_2021() {
    let unsigned = Checkout::company().edit(MAIN, ", dnssec: {parent: {servers: []}}", "");
    assert_eq!(unsigned.hazards(), [WithdrawnSigning]);
}

/// Automation removed all addresses of one endpoint among very many.
#[test]
fn dynamodb_in_2025() {
    let plan = "conf.d/solo.yaml";
    assert!(
        Checkout::company()
            .edit(plan, "[192.0.2.200, '2001:db8::1']", "[]")
            .compare()
            .is_err()
    );
    assert_eq!(
        Checkout::company().write(plan, "services: {}\n").hazards(),
        [OwnerLosesNames]
    );
}

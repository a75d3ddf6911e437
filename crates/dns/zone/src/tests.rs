use std::path::Path;
use std::sync::Arc;

use pointsman_wire::{RecordType, ShowName, ShowRdata, append_name};

use super::*;

/// The three lines that every zone needs, so that a test has to add only what it is about.
const HEAD: &str = "$TTL 300\n@ SOA ns h 1 2 3 4 5\n@ NS ns.elsewhere.\n";

fn parse_with(text: &str, include: &mut Include<'_>) -> Result<(Zone, Diagnostics), Diagnostics> {
    parse(
        &SourceText::new("zone", text),
        &Name::parse("example.com").unwrap(),
        include,
    )
}

fn no_files(path: &Path) -> Result<Arc<SourceText>, String> {
    Err(format!("no such file: {}", path.display()))
}

/// Records as text, and warnings.
fn read(text: &str) -> (Vec<String>, Vec<String>) {
    let (zone, diagnostics) =
        parse_with(text, &mut no_files).unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
    (
        lines(&zone),
        diagnostics.iter().map(ToString::to_string).collect(),
    )
}

fn lines(zone: &Zone) -> Vec<String> {
    let mut lines = Vec::new();
    for owner in zone.owners() {
        for set in owner.sets() {
            for rdata in set.rdatas() {
                let name = ShowName(owner.name());
                let ttl = set.ttl();
                let rtype = set.rtype();
                lines.push(format!(
                    "{name} {ttl} {rtype} {}",
                    ShowRdata { rtype, rdata }
                ));
            }
        }
    }

    lines
}

/// The records after those of [`HEAD`], which must raise no warning.
fn body(text: &str) -> Vec<String> {
    let (mut lines, warnings) = read(&format!("{HEAD}{text}"));
    assert_eq!(warnings, Vec::<String>::new());
    lines.retain(|line| {
        !line.starts_with("example.com. 300 SOA") && !line.starts_with("example.com. 300 NS")
    });
    lines
}

fn diagnostics(text: &str) -> Vec<String> {
    match parse_with(text, &mut no_files) {
        Ok(_) => panic!("it parses:\n{text}"),
        Err(diagnostics) => diagnostics.iter().map(ToString::to_string).collect(),
    }
}

/// The diagnostics in lines that follow [`HEAD`].
fn wrong(text: &str) -> Vec<String> {
    diagnostics(&format!("{HEAD}{text}"))
}

/// The warnings about lines that follow [`HEAD`].
fn warned(text: &str) -> Vec<String> {
    read(&format!("{HEAD}{text}")).1
}

#[test]
fn owner_ttl_class_in_any_order() {
    let expected = ["www.example.com. 60 A 192.0.2.1"];
    for line in [
        "www 60 IN A 192.0.2.1",
        "www IN 60 A 192.0.2.1",
        "WWW.Example.COM. 1m in a 192.0.2.1",
        "www 60 A 192.0.2.1",
        "www 60 CLASS1 TYPE1 192.0.2.1",
        "$TTL 60\nwww A 192.0.2.1",
        "$ORIGIN www\n@ 60 IN A 192.0.2.1",
        "www 60 IN A ( ; a comment\n 192.0.2.1\n)",
        "www 60 ( IN\n A ) 192.0.2.1",
        "www 60 IN A \\# 4 C0000201",
        "\\119ww 60 IN A 192.0.2.1 ; tail",
        "www\t60\tIN\tA\t192.0.2.1\r",
    ] {
        assert_eq!(body(line), expected, "{line}");
    }
}

#[test]
fn a_blank_repeats_the_owner_and_an_origin_does_not_change_it() {
    assert_eq!(
        body("a A 192.0.2.1\n  AAAA ::1\n$ORIGIN b\n\tTXT x\n@ A 192.0.2.2\n"),
        [
            "a.example.com. 300 A 192.0.2.1",
            "a.example.com. 300 TXT \"x\"",
            "a.example.com. 300 AAAA ::1",
            "b.example.com. 300 A 192.0.2.2"
        ]
    );
}

#[test]
fn an_omitted_ttl_is_the_directive_s_or_the_last_one() {
    let text = "@ 5 SOA ns h 1 2 3 4 5\n@ NS ns.elsewhere.\na 7 A 192.0.2.1\nb A 192.0.2.1\n\
                $TTL 9\n\
                c 8 A 192.0.2.1\nd A 192.0.2.1\n";
    let ttls: Vec<_> = read(text)
        .0
        .iter()
        .map(|line| line.split(' ').nth(1).unwrap().to_owned())
        .collect();
    assert_eq!(ttls, ["5", "5", "7", "7", "8", "9"].map(String::from));
}

#[test]
fn names_that_look_like_words_of_the_syntax_are_owners() {
    assert_eq!(body("in A 192.0.2.1\na A 192.0.2.2\n10 PTR x.").len(), 3);
    assert_eq!(
        body("a.example.com. 300 IN A 192.0.2.2")[0],
        body("a 300 IN A 192.0.2.2")[0]
    );
}

#[test]
fn scattered_records_are_grouped_into_sets() {
    let (lines, warnings) = read(&format!(
        "{HEAD}a A 192.0.2.2\nb A 192.0.2.9\na A 192.0.2.1\na 60 A 192.0.2.2\na 90 A 192.0.2.3"
    ));
    assert_eq!(
        lines[2..],
        [
            "a.example.com. 60 A 192.0.2.2",
            "a.example.com. 60 A 192.0.2.1",
            "a.example.com. 60 A 192.0.2.3",
            "b.example.com. 300 A 192.0.2.9",
        ]
    );
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(
        warnings[0].starts_with("zone:7:1: the A records of a.example.com. have different TTLs")
    );
    assert!(warnings[1].starts_with("zone:7:1: this record appears twice"));
}

#[test]
fn signatures_may_have_several_ttls() {
    let signature = |ttl, rtype| {
        format!("a {ttl} RRSIG {rtype} 13 3 {ttl} 20300101000000 20200101000000 1 @ AAAA\n")
    };
    let (lines, warnings) = read(&format!(
        "{HEAD}{}{}",
        signature(300, "A"),
        signature(30, "NSEC")
    ));
    assert_eq!(
        (lines.len(), warnings.len()),
        (4, 0),
        "{lines:?} {warnings:?}"
    );
}

#[test]
fn zones_are_found_by_name() {
    let (zone, _) = parse_with(&format!("{HEAD}a.b A 192.0.2.1"), &mut no_files).unwrap();
    let mut name = Vec::new();
    append_name(b"a.b", zone.apex().as_wire(), &mut name).unwrap();
    let set = zone.set(&name, RecordType::A).unwrap();
    assert_eq!(set.rdatas().collect::<Vec<_>>(), [[192, 0, 2, 1]]);
    assert_eq!(set.place(0).to_string(), "zone:4:1");
    assert_eq!(set.place(9).text(), "a.b A 192.0.2.1");
    assert!(
        zone.find(&name[2..]).is_none(),
        "an empty non-terminal owns nothing"
    );
    assert_eq!((zone.len(), zone.owners().len()), (3, 2));
}

#[test]
fn any_octet_passes_as_it_is() {
    let mut octets = HEAD.as_bytes().to_vec();
    octets.extend(b"a TXT \"gr\xfc\xdfe\" \xff ; f\xfcr alle\n\xe4 A 192.0.2.1\n");
    let origin = Name::parse("example.com").unwrap();
    let (zone, _) = parse(
        &SourceText::from_octets("zone", octets.clone()),
        &origin,
        &mut no_files,
    )
    .unwrap();
    let txt = zone.owners().nth(1).unwrap().sets().next().unwrap();
    assert_eq!(txt.rdatas().next().unwrap(), b"\x05gr\xfc\xdfe\x01\xff");
    assert_eq!(lines(&zone)[3], "\\228.example.com. 300 A 192.0.2.1");

    octets.extend(b"b TXT \xe4\xf6 ; \xfc\nc TXT \"\xe4\xf6\xfc\" \"\n");
    let messages = parse(
        &SourceText::from_octets("zone", octets),
        &origin,
        &mut no_files,
    )
    .unwrap_err();
    assert_eq!(
        messages.to_string(),
        "zone:7:13: this quote is not closed on its line"
    );
    assert!(
        messages.render(false).contains("c TXT \"???\""),
        "{}",
        messages.render(false)
    );
}

#[test]
fn includes_have_an_origin_of_their_own() {
    let mut asked = Vec::new();
    let mut include = |path: &Path| {
        asked.push(path.to_owned());
        let text = match path.to_str() {
            Some("hosts") => "$TTL 60\nh A 192.0.2.1\n$ORIGIN elsewhere\n$INCLUDE ./more/deep\n",
            _ => "d A 192.0.2.2\n",
        };
        Ok(SourceText::new(path.display().to_string(), text))
    };

    let text =
        format!("{HEAD}a A 192.0.2.3\n$INCLUDE \"hosts\" sub ; comment\n  TXT x\nb A 192.0.2.4\n");
    let (zone, _) = parse_with(&text, &mut include).unwrap();
    assert_eq!(
        lines(&zone)[2..],
        [
            "a.example.com. 300 A 192.0.2.3",
            "a.example.com. 60 TXT \"x\"",
            "h.sub.example.com. 60 A 192.0.2.1",
            "d.elsewhere.sub.example.com. 60 A 192.0.2.2",
            "b.example.com. 60 A 192.0.2.4"
        ]
    );
    let deep = zone.owners().nth(3).unwrap().sets().next().unwrap();
    assert_eq!(deep.place(0).to_string(), "./more/deep:1:1");
    assert_eq!(asked, [Path::new("hosts"), Path::new("./more/deep")]);
}

#[test]
fn includes_stay_inside_and_end() {
    for path in ["/etc/passwd", "../x", "a/../../x", "..", "\"\""] {
        let messages = wrong(&format!("$INCLUDE {path}"));
        assert!(
            messages[0].contains("may lead out of the zone's directory"),
            "{messages:?}"
        );
    }

    assert_eq!(
        wrong("$INCLUDE x"),
        ["zone:4:10: cannot include `x`: no such file: x"]
    );
    assert_eq!(wrong("$INCLUDE"), ["zone:4:9: a file must follow"]);
    assert_eq!(
        wrong("$INCLUDE x y z"),
        ["zone:4:14: `z` is one word too many"]
    );

    let text = format!("{HEAD}$INCLUDE zone\n");
    let messages = parse_with(&text, &mut |_| Ok(SourceText::new("zone", ""))).unwrap_err();
    assert_eq!(messages.to_string(), "zone:4:10: zone includes itself");

    let mut n = 0;
    let mut chain = |_: &Path| {
        n += 1;
        Ok(SourceText::new(format!("f{n}"), "$INCLUDE next\n"))
    };
    let messages = parse_with(&text, &mut chain).unwrap_err();
    assert_eq!(
        messages.to_string(),
        "f8:1:10: $INCLUDE is nested more than 8 levels deep"
    );
}

#[test]
fn every_error_is_reported_with_its_location() {
    assert_eq!(
        wrong(
            "www A 192.0.2\nwww\nx.org. A 192.0.2.1\na BLA x\nb AAA ::1\n  MX mail\n\
             c 3000000000 A 192.0.2.1\nd CH A 1\n$TTL x\n$ORIGN y\n\
             e TXT \"open\nf A 192.0.2.1 (\n"
        ),
        [
            "zone:4:7: `192.0.2` is not an IPv4 address",
            "zone:5:4: this line has a name but no record (write `name TTL IN type data`; a \
             leading blank repeats the previous owner)",
            "zone:6:1: x.org. lies outside the zone example.com. (a name that ends in a dot is \
             absolute)",
            "zone:7:3: `BLA` is not a record type (types without a name are written TYPE65280, \
             with `\\# length hex`)",
            "zone:8:3: `AAA` is not a record type (did you mean AAAA?)",
            "zone:9:6: `mail` is not a number from 0 to 65535",
            "zone:10:3: a TTL is at most 2147483647",
            "zone:11:3: class CH: only IN is served",
            "zone:12:6: `x` is not a TTL (write seconds, or units like 1h30m)",
            "zone:13:1: $ORIGN is not a directive; there are $ORIGIN, $TTL, $INCLUDE and $GENERATE \
             (did you mean $ORIGIN?)",
            "zone:14:7: this quote is not closed on its line",
            "zone:15:15: this parenthesis is never closed",
        ]
    );
}

#[test]
fn more_errors() {
    for (text, expected) in [
        (
            " A 192.0.2.1",
            "zone:1:2: no owner: this is the first record, so it must start with a name",
        ),
        (
            "a A 192.0.2.1",
            "zone:1:3: no TTL is known for this record (put a line `$TTL 300` before the first \
             record)",
        ),
        (
            "a 1 OPT x",
            "zone:1:5: OPT exists in messages only, never in a zone",
        ),
        (
            "a 1 TYPE0 \\# 0",
            "zone:1:5: TYPE0 exists in messages only, never in a zone",
        ),
        ("a 1 IN", "zone:1:7: a type must follow"),
        ("a 1 2 A 192.0.2.1", "zone:1:5: `2` is not a record type"),
        (
            "a..b 1 A 192.0.2.1",
            "zone:1:1: `a..b`: a label cannot be empty",
        ),
        (
            "\"a\" 1 A 192.0.2.1",
            "zone:1:1: \"a\" is quoted, but a name must not be",
        ),
        ("a 1 \"A\" 192.0.2.1", "zone:1:5: `A` is not a record type"),
        (
            "$generate 9-1 a$ 1 A 192.0.2.$",
            "zone:1:11: `9-1` is not a range like 1-254 or 0-100/10",
        ),
        ("$TTL 1 2", "zone:1:8: `2` is one word too many"),
        ("$ORIGIN", "zone:1:8: a name must follow"),
    ] {
        let messages = diagnostics(text);
        assert!(messages[0].starts_with(expected), "{messages:?}");
    }
}

#[test]
fn the_number_of_errors_is_limited() {
    let messages = wrong(&"a A x\n".repeat(5000));
    assert_eq!(messages.len(), 1001);
    assert!(
        messages[1000].contains("too many errors"),
        "{}",
        messages[1000]
    );
}

#[test]
fn a_zone_has_one_soa_and_servers() {
    assert_eq!(
        diagnostics("$TTL 1\na A 192.0.2.1\n"),
        [
            "zone:1:1: the zone has no NS record at example.com. (list its name servers: `@ IN NS \
             ns1`)",
            "zone:1:1: the zone has no SOA record at example.com. (write `example.com. IN SOA ns1 \
             hostmaster 1 1h 10m 2w 30s`)",
        ]
    );
    assert_eq!(
        wrong("@ SOA other h 1 2 3 4 5"),
        ["zone:4:1: a second SOA record; a zone has exactly one"]
    );
    assert_eq!(
        wrong("a SOA ns h 1 2 3 4 5"),
        ["zone:4:1: an SOA record at a.example.com.: the zone starts at example.com."]
    );
}

#[test]
fn a_cname_stands_alone() {
    assert_eq!(
        wrong("a CNAME b\na A 192.0.2.1"),
        [
            "zone:4:1: a.example.com. has a CNAME and A records; a CNAME cannot coexist with other \
             records"
        ]
    );
    assert_eq!(
        wrong("a CNAME b\na CNAME c"),
        ["zone:5:1: a second CNAME at a.example.com.; a name has at most one"]
    );
    assert_eq!(
        warned("a CNAME b\na CNAME b"),
        ["zone:5:1: this record appears twice (the duplicate is ignored)"]
    );
    assert!(warned("a CNAME b\na NSEC c CNAME NSEC").is_empty());
}

#[test]
fn each_record_with_a_routing_policy_of_route_53_is_named() {
    let warnings = warned(
        "a A 192.0.2.1 ; AWS routing=\"FAILOVER\" failover=\"PRIMARY\"\n\
         a A 192.0.2.2 ; AWS routing=\"LATENCY\"\n;a A 192.0.2.3 ; AWS routing=\"LATENCY\"",
    );
    assert_eq!(warnings.len(), 2);
    assert!(
        warnings[1].starts_with("zone:5:1: Route 53 chooses this record by a LATENCY"),
        "{warnings:?}"
    );
}

#[test]
fn dname_rules() {
    assert_eq!(
        wrong("a DNAME b\na DNAME c"),
        ["zone:5:1: a second DNAME at a.example.com.; a name has at most one"]
    );
    assert_eq!(
        wrong("a DNAME b\na NS ns.elsewhere."),
        [
            "zone:4:1: a.example.com. is delegated and has a DNAME, which belongs in the child \
             zone"
        ]
    );
    assert!(wrong("a DNAME b\na CNAME c")[0].contains("a CNAME cannot coexist with other records"));
    assert_eq!(
        warned("a DNAME b\nx.a A 192.0.2.1\na TXT fine"),
        ["zone:5:1: this A record is never answered: the DNAME at a.example.com. covers it"]
    );
    assert!(warned("* DNAME b")[0].contains("a DNAME at a wildcard"));
}

#[test]
fn delegations_cover_what_lies_below() {
    assert!(warned("a NS ns.a\na NS a\na A 192.0.2.1\nns.a A 192.0.2.1\na DS 1 8 2 00").is_empty());
    assert_eq!(
        warned("a NS ns.elsewhere.\na TXT x\nb.a MX 1 c.\nc.b.a A 192.0.2.1"),
        [
            "zone:5:1: this TXT record is never answered: the delegation of a.example.com. covers \
             it",
            "zone:6:1: this MX record is never answered: the delegation of a.example.com. covers \
             it",
        ]
    );
    assert_eq!(
        wrong("*.a NS ns.elsewhere."),
        ["zone:4:1: *.a.example.com. cannot be delegated: a wildcard cannot be a zone"]
    );
}

#[test]
fn targets_have_addresses() {
    let help = " (add an A or AAAA record for it)";
    assert_eq!(
        warned("@ NS ns"),
        [format!(
            "zone:4:1: the name server ns.example.com. has no address in this zone{help}"
        )]
    );
    assert_eq!(warned("@ NS ns\nns TXT x").len(), 1);
    assert!(warned("@ NS ns\nns AAAA ::1").is_empty());
    assert!(warned("@ NS ns\n* A 192.0.2.1").is_empty());
    assert_eq!(warned("a NS ns.a").len(), 1, "glue is missing");
    assert!(
        warned("a NS ns.b\nb NS ns.elsewhere.").is_empty(),
        "the servers of b know"
    );
    for line in ["@ NS c", "@ MX 1 c", "_s._tcp SRV 0 0 1 c"] {
        let messages = warned(&format!("{line}\nc CNAME d"));
        assert!(
            messages.len() == 1 && messages[0].contains("c.example.com. is a CNAME, which"),
            "{messages:?}"
        );
    }
}

#[test]
fn negative_answers_must_not_outlive_a_flip() {
    let head = |ttl: u32, minimum: u32| {
        format!("@ {ttl} SOA ns h 1 2 3 4 {minimum}\n@ 300 NS ns.elsewhere.\n")
    };
    assert!(read(&head(3600, 86400)).1.is_empty());
    assert!(read(&head(86400, 3600)).1.is_empty());
    let messages = read(&head(86400, 7200)).1;
    assert!(
        messages[0].starts_with("zone:1:1: resolvers keep negative answers for 2h"),
        "{messages:?}"
    );
}

#[test]
fn a_set_fits_into_a_message() {
    let many: String = (0..4500)
        .map(|n| format!("a A 10.0.{}.{}\n", n / 250, n % 250))
        .collect();
    assert!(wrong(&many)[0].contains("the A records of a.example.com. take 72000 octets"));
    let types: String = (0..300)
        .map(|n| format!("a TYPE{} \\# 0\n", 1000 + n))
        .collect();
    assert!(wrong(&types)[0].contains("more than 255 types"));
}

#[test]
fn the_shipped_zone_is_clean() {
    let text = include_str!("../../../../zones/gtm.example.com.zone");
    let origin = Name::parse("gtm.example.com").unwrap();
    let (zone, warnings) = parse(&SourceText::new("gtm", text), &origin, &mut no_files).unwrap();
    assert_eq!(warnings, Diagnostics::default());
    assert_eq!(zone.len(), 13);
}

#[test]
fn nothing_makes_it_panic() {
    use proptest::prelude::*;
    let pieces = prop::sample::select(vec![
        "a",
        "@",
        "*",
        ".",
        "\\",
        "\\0",
        "\\000",
        "\"",
        "(",
        ")",
        ";",
        "\n",
        "\n",
        " ",
        "\t",
        "$TTL",
        "$ORIGIN",
        "$INCLUDE",
        "IN",
        "CH",
        "A",
        "AAAA",
        "NS",
        "SOA",
        "TXT",
        "LOC",
        "SVCB",
        "NSEC",
        "TYPE1",
        "\\#",
        "1",
        "60",
        "4",
        "1h",
        "192.0.2.1",
        "::1",
        "alpn=",
        "=\"",
        "é",
        "\u{feff}",
        "C0000201",
        "N",
        "E",
        "1m",
        "\r",
    ]);
    let mut runner = proptest::test_runner::TestRunner::new(
        proptest::test_runner::Config::with_cases(pointsman_test_support::times(4000)),
    );
    let texts = prop::collection::vec((pieces, prop::bool::ANY), 0..60);
    runner
        .run(&texts, |pieces| {
            let mut text = HEAD.to_owned();
            for (piece, blank) in pieces {
                text.push_str(piece);
                text.push_str(if blank { " " } else { "" });
            }
            // The result does not matter, as long as there is no panic.
            let _ = parse_with(&text, &mut no_files);
            Ok(())
        })
        .unwrap();
}

// ── files written by people and for other servers ──

#[test]
fn a_missing_final_dot_gets_a_warning() {
    for text in [
        "@ MX 10 mail.example.com\nmail.example.com. A 192.0.2.1\n",
        "_sip._tcp SRV 0 0 5060 mail.example.com\n",
        "www CNAME mail.example.com\n",
        "www HTTPS 1 mail.example.com\n",
    ] {
        let output = warned(text);
        assert!(
            output
                .iter()
                .any(|output| output.contains(
                    "points to mail.example.com.example.com., which ends in the zone's name twice"
                ) && output.contains("end it with a dot: `mail.example.com.`")),
            "{text}: {output:?}"
        );
    }

    let output = warned("www.example.com A 192.0.2.1\n");
    assert!(
        output[0].contains("this is the name www.example.com.example.com."),
        "{output:?}"
    );
}

#[test]
fn syntax_of_other_servers_is_accepted_or_gets_a_hint() {
    // Without any TTL, the last number of the SOA record applies, as in BIND and NSD.
    let (records, _) =
        read("@ IN SOA dc1 h ( 211 900 600 86400 3600 )\n@ NS dc1\ndc1 A 192.0.2.10\n");
    assert_eq!(records[2], "dc1.example.com. 3600 A 192.0.2.10");

    // Cloudflare leaves out the final dot of the SOA record's owner.
    let (records, _) =
        read("example.com 3600 IN SOA a.ns. dns.b. 1 2 3 4 5\nexample.com. 60 IN NS a.ns.\n");
    assert!(
        records
            .iter()
            .any(|it| it.starts_with("example.com. 3600 SOA")),
        "{records:?}"
    );

    // Windows adds the age of a record.
    assert_eq!(
        body("h [AGE:3692440] 600 A 192.0.2.1\n"),
        ["h.example.com. 600 A 192.0.2.1"]
    );
    for (text, hint) in [
        ("www 600 DYNA geoip!web\n", "gdnsd"),
        ("w LUA A \"x\"\n", "PowerDNS"),
        ("w 300 AWS ALIAS A x\n", "Route 53"),
        (
            "  www A 192.0.2.1\n",
            "begins with a blank, so that `www` is read",
        ),
    ] {
        let messages = wrong(text);
        assert!(messages[0].contains(hint), "{text}: {messages:?}");
    }
}

#[test]
fn an_alias_gives_all_addresses_of_its_name_or_is_refused() {
    for (text, record) in [
        (
            "@ ALIAS lb.example.net.\n",
            "example.com. 300 ALIAS lb.example.net.",
        ),
        (
            "shop 60 IN ANAME LB.example.net.\n  TXT x\n",
            "shop.example.com. 60 ALIAS lb.example.net.",
        ),
        (
            "shop A 192.0.2.1\nwww TXT x\n  ANAME lb.example.net.\n",
            "www.example.com. 300 ALIAS lb.example.net.",
        ),
    ] {
        assert!(
            body(text).iter().any(|it| it == record),
            "{text}: {:?}",
            body(text)
        );
    }
    for (text, complaint) in [
        (
            "s ALIAS x.example.\ns A 192.0.2.1\n",
            "zone:4:1: s.example.com. has an ALIAS and A records",
        ),
        (
            "s AAAA ::1\ns ALIAS x.example.\n",
            "zone:5:1: s.example.com. has an ALIAS and AAAA records",
        ),
        (
            "s ALIAS x.example.\ns ALIAS y.example.\n",
            "zone:5:1: a second ALIAS at s.example.com.",
        ),
        (
            "s ALIAS s\n",
            "this ALIAS points from s.example.com. to itself",
        ),
        (
            "s CNAME a\ns ALIAS x.example.\n",
            "a CNAME cannot coexist with other records",
        ),
    ] {
        let messages = wrong(text);
        assert!(messages[0].contains(complaint), "{text}: {messages:?}");
    }
}

#[test]
fn generates_records_as_bind_does() {
    assert_eq!(
        body("$GENERATE 1-3/2 $ IN PTR host-${0,2}.shop.test.\n"),
        [
            "1.example.com. 300 PTR host-01.shop.test.",
            "3.example.com. 300 PTR host-03.shop.test."
        ]
    );
    assert_eq!(
        body("$GENERATE 0-1 t$ 60 TXT \"no $\"\n")[1],
        r#"t1.example.com. 60 TXT "no 1""#
    );
    let messages = wrong("$GENERATE 255-256 h$ A 192.0.2.$\n");
    assert!(
        messages[0].contains("$GENERATE produces `h256 A 192.0.2.256`")
            && messages[0].starts_with("zone:4:"),
        "{messages:?}"
    );
}

#[test]
fn text_cut_off_by_a_comment_gets_a_warning() {
    let output = warned("_dmarc TXT v=DMARC1; p=none\n");
    assert!(
        output[0].starts_with("zone:4:20: the text ends here"),
        "{output:?}"
    );
    assert_eq!(
        body("a TXT one ; comment\nb TXT \"v=DMARC1; p=none\"\n").len(),
        2
    );
}

#[test]
fn names_with_umlauts_are_found() {
    assert_eq!(
        body("b\u{fc}cher A 192.0.2.2\n"),
        ["xn--bcher-kva.example.com. 300 A 192.0.2.2"]
    );
}

#[test]
fn an_overlong_line_is_rejected() {
    let head = "$TTL 60\n@ SOA ns h 1 2 3 4 60\n@ NS ns\nns A 192.0.2.53\n";
    for (filler, complaint) in [
        ("a ", "this line is longer than 1 MiB"),
        ("\0", "this line is full of NULs"),
    ] {
        let text = format!("{head}w TXT {}\n", filler.repeat(3 << 20));
        let diagnostics = parse_with(&text, &mut no_files).unwrap_err();
        let shown = diagnostics.render(false);
        assert!(
            shown.contains(complaint) && shown.contains("zone:5:1"),
            "{}",
            &shown[..500]
        );
        assert!(shown.len() < 1000 && diagnostics.brief().len() < 1000);
    }
}

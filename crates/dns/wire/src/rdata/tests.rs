use super::*;

/// Splits at spaces outside quotes, which is good enough for one record on one line.
fn words(text: &str) -> Vec<Word<'_>> {
    let mut words = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let (word, after) = match rest.strip_prefix('"') {
            Some(quoted) => {
                let mut ends = quoted.match_indices('"').map(|(at, _)| at);
                let end = ends.find(|at| !quoted[..*at].ends_with('\\')).unwrap();
                (
                    Word {
                        text: &quoted.as_bytes()[..end],
                        kind: WordKind::Quoted,
                    },
                    &quoted[end + 1..],
                )
            }
            None => {
                let (text, after) = rest.split_once(' ').unwrap_or((rest, ""));
                let kind = if text.contains('"') {
                    WordKind::Pair
                } else {
                    WordKind::Plain
                };
                (
                    Word {
                        text: text.as_bytes(),
                        kind,
                    },
                    after,
                )
            }
        };

        words.push(word);
        rest = after.trim_start();
    }

    words
}

fn read(rtype: &str, text: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    let rtype = RecordType::parse(rtype.as_bytes()).unwrap();
    parse_rdata(rtype, &mut words(text).iter(), b"\x07example\x00", &mut out).map(|()| out)
}

/// At least one record of each type, in the form in which it is printed.
const EACH: &[(&str, &str)] = &[
    ("A", "192.0.2.1"),
    ("AAAA", "2001:db8::1"),
    ("NS", "ns1.example."),
    ("CNAME", "other.example."),
    ("PTR", "host.example."),
    ("MX", "10 mail.example."),
    (
        "SOA",
        "ns1.example. host\\.master.example. 2026112101 3600 600 1209600 30",
    ),
    ("TXT", r#""one" "two; \"three\" \\ \255""#),
    ("SPF", r#""v=spf1 -all""#),
    ("SRV", "0 5 5060 sip.example."),
    (
        "NAPTR",
        r#"100 10 "u" "E2U+sip" "!^.*$!sip:info@example.com!" ."#,
    ),
    ("CAA", r#"0 issue "ca.example; account=1""#),
    (
        "TLSA",
        "3 1 1 D2ABDE240D7CD3EE6B4B28C54DF034B97983A1D16E8A410E4561CB106618E971",
    ),
    ("SMIMEA", "3 0 0 00FF"),
    ("SSHFP", "4 2 123456789ABCDEF0"),
    (
        "DS",
        "60485 8 2 D4B7D520E7BB5F0F67674A0CCEB1E3E0614B93C4F9E99B8383F6A1E4469DA50A",
    ),
    ("CDS", "0 0 0 00"),
    (
        "DNSKEY",
        "257 3 13 \
         mdsswUyr3DPW132mOi8V9xESWE8jTo0dxCjjnopKl+GqJxpVXckHAeF+KkxLbxILfDLUT0rAK9iUzy1L53eKGQ==",
    ),
    ("CDNSKEY", "0 3 0 AA=="),
    ("DNAME", "elsewhere.example."),
    ("SVCB", "1 svc.example. alpn=\"h2,h3\" port=8443"),
    ("HTTPS", "0 other.example."),
    (
        "LOC",
        "52 22 23.000 N 4 53 32.000 E -2.00m 0.00m 10000m 10m",
    ),
    ("URI", r#"10 1 "https://www.example/path""#),
    ("HINFO", r#""RFC8482" """#),
    ("RP", "admin.example. ."),
    ("AFSDB", "1 afs.example."),
    ("OPENPGPKEY", "mQENBF=="),
    ("CERT", "PKIX 65535 8 AAAA"),
    ("NSEC", "host.example. A MX RRSIG NSEC TYPE1234"),
    (
        "NSEC3",
        "1 1 12 AABBCCDD 2T7B4G4VSA5SMI47K61MV5BV1A22BOJR A RRSIG",
    ),
    ("NSEC3PARAM", "1 0 0 -"),
    (
        "RRSIG",
        "A 13 3 86400 20260322173103 20260220173103 2642 example. \
         oJB1W6WNGv+ldvQ3WDG0MQkg5IEhjRip8WTr",
    ),
    ("CSYNC", "66 3 A NS AAAA"),
    (
        "ZONEMD",
        "2018031500 1 1 FEBE3D4CE2EC2FFA4BA99D46CD69D6D29711E55217057BEE",
    ),
    ("KX", "10 host.example."),
    ("DHCID", "AAIBY2/AuCccgoJbsaxcQc9TUapptP69lOjxfNuVAA2kjEA="),
    ("NID", "10 0014:4fff:ff20:ee64"),
    ("L32", "10 10.1.2.0"),
    ("L64", "10 2001:0db8:1140:1000"),
    ("LP", "10 l64.example."),
    ("EUI48", "00-00-5e-00-53-2a"),
    ("EUI64", "00-00-5e-ef-10-00-00-2a"),
    ("MINFO", "admin.example. errors.example."),
    ("X25", "\"311061700956\""),
    ("RT", "10 relay.example."),
    ("KEY", "512 3 8 AQIDBA=="),
    ("KEY", "49152 3 0"),
    ("IPSECKEY", "10 0 2 . AQIDBA=="),
    ("IPSECKEY", "10 1 2 192.0.2.38 AQIDBA=="),
    ("IPSECKEY", "10 2 0 2001:db8::8002"),
    ("IPSECKEY", "10 3 2 gateway.example. AQIDBA=="),
    ("AMTRELAY", "0 0 0 ."),
    ("AMTRELAY", "10 1 1 203.0.113.15"),
    ("AMTRELAY", "128 0 2 2001:db8::15"),
    ("AMTRELAY", "255 1 3 relay.example."),
    ("HIP", "2 200100107B1A74DF365639CC39F1D578 AwEAAbdx"),
    (
        "HIP",
        "2 200100107B1A74DF365639CC39F1D578 AwEAAbdx rvs1.example. rvs2.example.",
    ),
    (
        "APL",
        "1:192.168.32.0/21 !1:192.168.38.0/28 2:ff00::/8 1:0.0.0.0/0",
    ),
    ("APL", ""),
    ("NSAP", "0x47000580005A0000000001E133FFFFFF00016100"),
    (
        "SIG",
        "A 13 3 86400 20260322173103 20260220173103 2642 example. oJB1W6WNGv+ldvQ3",
    ),
    ("PX", "10 net2.it. prmd-net2.admd-p400.c-it."),
    ("GPOS", r#""-32.6882" "116.8652" "10.0""#),
    ("DSYNC", "CDS NOTIFY 5359 scanner.example."),
    ("RESINFO", r#""qnamemin" "exterr=15-17""#),
    ("WALLET", r#""BTC" "bc1qexample""#),
    ("ALIAS", "lb-1.example."),
    ("TYPE65280", "\\# 3 ABCDEF"),
    ("TYPE65280", "\\# 0"),
];

#[test]
fn each_type_reads_back_as_it_prints() {
    for (rtype, text) in EACH {
        if *rtype == "OPENPGPKEY" {
            continue; // tested below
        }

        let wire = read(rtype, text).unwrap_or_else(|why| panic!("{rtype} {text}: {why}"));
        let rtype = RecordType::parse(rtype.as_bytes()).unwrap();
        assert_eq!(
            ShowRdata {
                rtype,
                rdata: &wire
            }
            .to_string(),
            *text
        );

        // The generic form reads back as well.
        let generic = ShowRdata {
            rtype: RecordType(65281),
            rdata: &wire,
        }
        .to_string();
        assert_eq!(
            read(&rtype.to_string(), &generic).as_deref(),
            Ok(&wire[..]),
            "{rtype} {generic}"
        );
    }
    assert_eq!(
        read("OPENPGPKEY", "mQEN BA==").unwrap(),
        [0x99, 0x01, 0x0d, 0x04]
    );
}

#[test]
fn every_known_type_is_in_that_list() {
    for rtype in RecordType::mnemonics() {
        let known = RecordType::parse(rtype.as_bytes())
            .unwrap()
            .fields()
            .is_some();
        assert_eq!(
            known,
            EACH.iter().any(|(listed, _)| *listed == rtype),
            "{rtype}"
        );
    }
}

#[test]
fn reads_other_spellings() {
    assert_eq!(read("NS", "ns1"), read("NS", "NS1.Example."));
    assert_eq!(read("NS", "@").unwrap(), b"\x07example\x00");
    assert_eq!(
        read("SOA", "a b 1 1h 10m 2w 30s"),
        read("SOA", "a b 1 3600 600 1209600 30")
    );
    assert_eq!(read("TXT", "bare words"), read("TXT", r#""bare" "words""#));
    assert_eq!(
        read("DS", "1 ECDSAP256SHA256 2 AB CD"),
        read("DS", "1 13 2 abcd")
    );
    assert_eq!(read("CERT", "1 0 0 AAAA"), read("CERT", "pkix 0 0 AA AA"));
    assert_eq!(read("A", "\\# 4 C0 000201"), read("A", "192.0.2.1"));
    assert_eq!(read("NS", "\\# 5 0141 014200"), read("NS", "a.b."));
    assert_eq!(
        read("RRSIG", "A 13 3 1 1774200663 1771608663 1 . AAAA"),
        read("RRSIG", "A 13 3 1 20260322173103 20260220173103 1 . AAAA")
    );
    assert_eq!(read("TYPE1", "192.0.2.1"), read("A", "192.0.2.1"));
    assert_eq!(read("NSAP", "0x47.0005.80"), read("NSAP", "0X47000580"));
    assert!(
        read("CAA", "0 issuevmcandmore ca.example").is_ok(),
        "RFC 8659 section 4.1 sets no limit"
    );
}

#[test]
fn says_what_is_wrong() {
    for (rtype, text, expected) in [
        ("A", "192.0.2", "`192.0.2` is not an IPv4 address"),
        (
            "A",
            "192.0.2.1 x",
            "`x` is one word too many for the A record",
        ),
        (
            "A",
            "",
            "the A record is incomplete: an IPv4 address must follow",
        ),
        ("AAAA", "192.0.2.1", "`192.0.2.1` is not an IPv6 address"),
        (
            "MX",
            "10",
            "the MX record is incomplete: a name must follow",
        ),
        ("MX", "mail 10", "`mail` is not a number from 0 to 65535"),
        ("NS", "a..b", "`a..b`: a label cannot be empty"),
        ("NS", "\"a\"", "\"a\" is quoted, but a name must not be"),
        (
            "A",
            "\\# 4 C0000201 00",
            "the length says 4 octets, but 5 follow",
        ),
        ("A", "\\# 3 C00002", "these octets are not a valid A record"),
        (
            "A",
            "\\# 4 C000020",
            "`C000020` is not an even number of hexadecimal digits",
        ),
        ("A", "\\#", "a length must follow `\\#`"),
        (
            "TYPE65280",
            "x",
            "TYPE65280 can only be written as `\\# length hex`",
        ),
        (
            "DS",
            "1 8 2 abc",
            "`abc` is not an even number of hexadecimal digits",
        ),
        (
            "DNSKEY",
            "256 3 8 A",
            "the base 64 text is incomplete or wrongly padded",
        ),
        (
            "CAA",
            "0 is-sue x",
            "`is-sue` is not a tag: use only letters and digits",
        ),
        (
            "SOA",
            "a b 1 x 2 3 4",
            "`x` is not a number of seconds like 3600 or 1h",
        ),
        (
            "RRSIG",
            "A 8 1 1 20261301000000 0 1 . AA==",
            "`20261301000000` is not a time like 20260102030405",
        ),
        ("NSEC", "a. A BLA", "`BLA` is not a record type"),
        (
            "IPSECKEY",
            "10 1 2 a.b AQ==",
            "`a.b` is not an IPv4 address, as type 1 requires",
        ),
        ("IPSECKEY", "10 4 2 a.b AQ==", "4 is not a type from 0 to 3"),
        (
            "IPSECKEY",
            "10 1 2",
            "the IPSECKEY record is incomplete: a type, an algorithm and a gateway must follow",
        ),
        ("AMTRELAY", "10 2 1 192.0.2.1", "`2` is neither 0 nor 1"),
        ("HIP", "2 XY AQ==", "`XY` is not a tag in hexadecimal"),
        ("HIP", "2 00 A", "`A` is not a key in base 64"),
        (
            "APL",
            "\\# 5 0001180100",
            "these octets are not a valid APL record",
        ),
        (
            "APL",
            "1:192.0.2.0/33",
            "`1:192.0.2.0/33` is not a network like 1:192.0.2.0/24 or !2:2001:db8::/32",
        ),
        (
            "EUI48",
            "00-00-5e-00-53",
            "`00-00-5e-00-53` is not 6 octets like 00-00-5e-00-53-2a",
        ),
    ] {
        assert_eq!(read(rtype, text).unwrap_err(), expected, "{rtype} {text}");
    }

    let long = "x".repeat(256);
    assert!(
        read("TXT", &long)
            .unwrap_err()
            .contains("split it into several")
    );
}

#[test]
fn what_is_broken_prints_in_the_generic_form() {
    assert_eq!(
        ShowRdata {
            rtype: RecordType::A,
            rdata: &[1, 2]
        }
        .to_string(),
        "\\# 2 0102"
    );
    assert_eq!(
        ShowRdata {
            rtype: RecordType::A,
            rdata: &[]
        }
        .to_string(),
        "\\# 0"
    );
}

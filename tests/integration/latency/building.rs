//! The rules by which samples become a map, and the map's file.

use std::net::IpAddr;

use fastrand::Rng;
use pointsman_latency::{
    Columns, Map, MapError, Place, RoundTrip, SAMPLES_MIN, SampleError, Samples, build,
};

use super::{BUILT, address, map, map_text};

/// All of 10/8 is in one country, and the second octet is the autonomous system.
fn locate(address: IpAddr) -> Place {
    match address {
        IpAddr::V4(v4) if v4.octets()[0] == 10 => Place {
            country: Some(*b"DE"),
            asn: Some(v4.octets()[1].into()),
        },
        _ => Place::default(),
    }
}

/// `count` lines for each region. `times` is like `eu=20 us=90`.
fn lines(client: &str, count: usize, times: &str, resolver: &str) -> Vec<String> {
    let line = |at, time: &str| format!("{at} {client} {} {resolver}", time.replace('=', " "));
    (0..count)
        .flat_map(|at| times.split(' ').map(move |time| line(at, time)))
        .collect()
}

fn collect(lines: &[String], bytes_max: usize) -> Samples {
    let mut samples = Samples::new(["eu", "us", "ap"], bytes_max);
    for line in lines {
        samples
            .add(&Columns::default().parse(line.as_bytes()).unwrap().unwrap())
            .unwrap();
    }
    samples
}

fn built(lines: &[String], previous: Option<&Map>) -> Map {
    build(
        &collect(lines, usize::MAX),
        SAMPLES_MIN,
        previous,
        locate,
        BUILT,
    )
}

#[test]
fn a_client_gets_the_narrowest_group_with_enough_samples() {
    let mut all = lines("10.1.0.1", 30, "eu=90 us=20", "-");
    all.extend(lines("2001:db8:1:2::3", 30, "eu=5 us=50", "-"));
    all.extend(lines("10.2.0.1", 29, "eu=90 us=20", "-"));
    all.extend((1..12).flat_map(|nth| lines(&format!("10.1.{nth}.1"), 5, "eu=20 us=90", "-")));
    let map = built(&all, None);
    assert_eq!(
        map.to_string(),
        map_text(
            "country DE 65 eu=20 us=90\nas DE/1 60 eu=20 us=90\n\
             network 10.1.0.0/24 30 us=20 eu=90\n\
             network 2001:db8:1::/48 30 eu=5 us=50\n"
        )
    );
    let group = |client| {
        map.lookup(address(client), locate(address(client)))
            .map(|it| it.group.to_string())
    };
    assert_eq!(group("10.1.0.200").unwrap(), "network 10.1.0.0/24");
    assert_eq!(group("10.1.1.1").unwrap(), "as DE/1");
    assert_eq!(group("10.2.0.1").unwrap(), "country DE");
    assert_eq!(group("192.0.2.1"), None);
}

#[test]
fn one_network_cannot_decide_for_others() {
    let flood = lines("10.1.0.1", 2000, "eu=900 us=1", "192.0.2.53");
    let own = "network 10.1.0.0/24 64 us=1 eu=900\n";
    assert_eq!(built(&flood, None).to_string(), map_text(own));
    let honest =
        (1..7).flat_map(|nth| lines(&format!("10.1.{nth}.1"), 5, "eu=20 us=90", "192.0.2.53"));
    let map = built(&flood.into_iter().chain(honest).collect::<Vec<_>>(), None);
    let wide = "country DE 35 eu=20 us=90\nas DE/1 35 eu=20 us=90\n";
    assert_eq!(
        map.to_string(),
        map_text(&format!(
            "{wide}{own}resolver 192.0.2.0/24 35 eu=20 us=90\n"
        ))
    );
}

#[test]
fn a_resolver_gets_the_order_of_its_clients_and_not_of_its_own_network() {
    let mut all = lines("192.0.2.9", 30, "eu=5 us=80", "-");
    all.extend(
        (0..6).flat_map(|nth| lines(&format!("10.1.{nth}.1"), 5, "eu=95 us=15", "192.0.2.53")),
    );
    assert_eq!(
        built(&all, None)
            .lookup(address("192.0.2.53"), Place::default())
            .unwrap()
            .first(),
        Some("us")
    );
}

#[test]
fn a_group_needs_a_comparison_with_the_region_that_it_would_get() {
    let mut all: Vec<_> = (0..6)
        .flat_map(|nth| lines(&format!("10.1.{nth}.1"), 5, "eu=20 us=90", "-"))
        .collect();
    all.extend(lines("10.2.0.1", 30, "us=90 ap=200", "-"));
    all.extend(lines("192.0.2.1", 30, "ap=200", "-"));
    assert_eq!(
        built(&all, None).to_string(),
        map_text("country DE 30 eu=20 us=90\nas DE/1 30 eu=20 us=90\n")
    );
}

#[test]
fn an_order_changes_only_for_more_than_10_ms_and_10_percent() {
    let previous = map("network 192.0.2.0/24 30 eu=50 us=60\ncountry DE 30 eu=50 us=60\n");
    for (times, first) in [
        ("eu=50 us=40", "eu"),
        ("eu=50 us=39", "us"),
        ("eu=200 us=180", "eu"),
        ("eu=200 us=179", "us"),
        ("eu=50 us=60 ap=45", "eu"),
        ("eu=50 us=60 ap=30", "ap"),
    ] {
        // The second network is new in the map, and had the order of its country.
        for client in ["192.0.2.1", "10.1.0.1"] {
            let map = built(&lines(client, 30, times, "-"), Some(&previous));
            assert_eq!(
                map.entries().next().unwrap().first(),
                Some(first),
                "{client} {times}"
            );
        }
    }

    let groups = |count| {
        built(
            &lines("192.0.2.1", count, "eu=50 us=60", "-"),
            Some(&previous),
        )
        .entries()
        .len()
    };

    assert_eq!([groups(15), groups(14)], [1, 0]);
}

#[test]
fn memory_is_bounded_and_the_order_of_lines_does_not_matter() {
    let mut rng = Rng::with_seed(1);
    let mut all: Vec<_> = (0..20_000)
        .map(|at| {
            let region = ["eu", "us"][at % 2];
            let time = rng.u16(1..300);
            format!(
                "{at} 10.{}.{}.1 {region} {time} 192.0.{}.53",
                rng.u8(..4),
                rng.u8(..25),
                rng.u8(..30)
            )
        })
        .collect();
    for (bytes_max, networks) in [(usize::MAX, 100..=100), (50_000, 5..=25)] {
        let texts = [(); 2].map(|()| {
            rng.shuffle(&mut all);
            let samples = collect(&all, bytes_max);
            assert!(
                networks.contains(&samples.networks()),
                "{}",
                samples.networks()
            );
            assert_eq!(samples.kept_one_in() == 1, bytes_max == usize::MAX);
            build(&samples, SAMPLES_MIN, None, locate, BUILT).to_string()
        });
        assert_eq!(texts[0], texts[1]);
        assert_eq!(
            Map::parse(texts[0].as_bytes()).unwrap().to_string(),
            texts[0]
        );
    }
}

#[test]
fn sample_lines_are_validated() {
    let parse = |line: &'static str| Columns::default().parse(line.as_bytes());
    let client = address("192.0.2.0");
    let sample = RoundTrip {
        at: 60,
        client,
        region: "eu",
        milliseconds: 24,
        resolver: None,
    };
    for line in [
        "60.9 192.0.2.0/24 eu 23.5\r\n",
        "1970-01-01T00:01:00,5Z\t::ffff:192.0.2.0 eu 23500us -",
        "\u{feff}60 192.0.2.0:443 eu 0.024s",
        "1970-01-01 00:01:00Z,\"[::ffff:192.0.2.0]:443\", eu ,24ms,",
        "60;192.0.2.0;eu;24",
    ] {
        assert_eq!(parse(line), Ok(Some(sample)), "{line}");
    }

    assert_eq!([parse(" \n"), parse("# note")], [Ok(None), Ok(None)]);
    for (line, error) in [
        ("60 192.0.2.1 eu", SampleError::Fields),
        ("60 192.0.2.1 eu 5 - more", SampleError::Fields),
        ("inf 192.0.2.1 eu 5", SampleError::Time("inf".into())),
        (
            "60 10.0.0.0/8 eu 5",
            SampleError::Address("10.0.0.0/8".into()),
        ),
        (
            "60 192.0.2.1 eu 5 host",
            SampleError::Address("host".into()),
        ),
        ("60 192.0.2.1 eu NaN", SampleError::RoundTrip("NaN".into())),
        ("60 192.0.2.1 eu 0us", SampleError::RoundTrip("0us".into())),
        (
            "60 192.0.2.1 eu 60001",
            SampleError::RoundTrip("60001".into()),
        ),
    ] {
        assert_eq!(parse(line), Err(error), "{line}");
    }

    assert!(
        !parse("\u{1b}[2J 192.0.2.1 eu 5")
            .unwrap_err()
            .to_string()
            .contains('\u{1b}')
    );
}

#[test]
fn a_header_names_the_columns_of_the_following_lines() {
    let mut columns = Columns::default();
    let client = address("192.0.2.1");
    let sample = RoundTrip {
        at: 60,
        client,
        region: "eu",
        milliseconds: 5,
        resolver: None,
    };
    for (line, expected) in [
        ("\u{feff}Region,agent,RTT_ms,ip,timestamp\r\n", Ok(None)),
        (
            r#"eu,"a ""browser"", or so",5,192.0.2.1,60"#,
            Ok(Some(sample)),
        ),
        ("eu,browser,5,192.0.2.1", Err(SampleError::Fields)),
        ("TIME CLIENT REGION MILLISECONDS RESOLVER", Ok(None)),
        (
            "when,who,where,how long",
            Err(SampleError::Time("when".into())),
        ),
        (
            "60 192.0.2.1 eu 5 192.0.2.1",
            Ok(Some(RoundTrip {
                resolver: Some(client),
                ..sample
            })),
        ),
    ] {
        assert_eq!(columns.parse(line.as_bytes()), expected, "{line}");
    }
}

#[test]
fn a_damaged_map_is_refused() {
    let line = "network 192.0.2.0/24 30 eu=5 us=50\n";
    let text = map_text(&format!("{line}as DE/1 30 us=5 eu=50\n"));
    for length in 0..text.trim_end().len() {
        assert!(
            Map::parse(&text.as_bytes()[..length]).is_err(),
            "cut off after {length} bytes"
        );
    }

    let error = |text: String| Map::parse(text.as_bytes()).unwrap_err();
    assert_eq!(
        error(text.replace(line, "")),
        MapError::Count {
            stated: 2,
            found: 1
        }
    );
    assert!(matches!(
        error(text.replace("map 1", "map 2")),
        MapError::Version(_)
    ));
    assert!(matches!(
        error(map_text(&line.repeat(2))),
        MapError::Twice(_)
    ));
    for (from, to) in [
        ("/24", "/25"),
        ("us=50", "eu=50"),
        ("us=50", "us=x"),
        (" eu=5 us=50", ""),
    ] {
        assert!(
            matches!(error(text.replace(from, to)), MapError::Line(3, _)),
            "{to}"
        );
    }
}

//! Counts of answers by service and region: which answers count, and how counts survive reloads.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use crate::zoo;
use fastrand::Rng;
use pointsman_base::{Generation, Mono};
use pointsman_policy::{Audience, Choice, Pick};
use pointsman_query::{AnswerTotals, Asker, Counter, Transport, WorkerState, answer};
use pointsman_table::{Answers, DnsRuntime, Image, Table};
use pointsman_wire::{Message, Name, RecordType, ask};

const HEAD: &str = "\
version: 1
mode: answer
site: {name: fra1}
listen: {dns: [\"127.0.0.1:53\"]}
zones: [{name: example.com, file: example.com.zone}]
";
const ZONE: &str =
    "$TTL 300\n@ SOA ns h 1 2 3 4 60\n@ NS ns.elsewhere.\nalias CNAME one\nsvc HTTPS 1 one\n";

/// A service that answers with all of its regions, or with one of them at random.
struct Service {
    name: String,
    together: bool,
    /// Each region with its entry in `answers`.
    records: Vec<(&'static str, String)>,
}

fn service(name: &str, together: bool, records: &[(&'static str, &str)]) -> Service {
    let records = records
        .iter()
        .map(|(region, text)| (*region, (*text).to_owned()))
        .collect();
    Service {
        name: name.to_owned(),
        together,
        records,
    }
}

fn table(dns: &str, regions: &[&str], services: &[Service]) -> Table {
    let mut text = format!("{HEAD}dns: {{{dns}}}\nregions:\n");
    for region in regions {
        writeln!(
            text,
            "  {region}: {{layers: {{reach: [{{tcp: {{address: '127.0.0.1:9'}}}}]}}}}"
        )
        .unwrap();
    }

    text += "services:\n";
    for Service { name, records, .. } in services {
        let policy: Vec<_> = records.iter().map(|(region, _)| *region).collect();
        let answers: Vec<_> = records
            .iter()
            .map(|(region, text)| format!("{region}: {text}"))
            .collect();
        let policy = policy.join(", ");
        let answers = answers.join(", ");
        let keys = format!("policy: {{failover: [{policy}]}}, answers: {{{answers}}}");
        writeln!(text, "  {name}: {{names: [{name}.example.com], {keys}}}").unwrap();
    }

    let config = zoo::config(&text);
    let (image, _) = Image::build(&[zoo::zone("example.com", ZONE)], &config).unwrap();
    let answers = config.services.iter().map(|(id, bound)| {
        let given = services
            .iter()
            .find(|service| *service.name == **config.services.name(id))
            .unwrap();
        let pick = if given.together {
            Pick::All(bound.regions.clone())
        } else {
            Pick::One(bound.regions.iter().map(|region| (*region, 1)).collect())
        };
        Answers::compile(bound, &Audience::unlocated(bound), &Choice::of(pick, 20))
    });
    Table::new(Generation(1), image, answers.collect())
        .with_dns_runtime(Arc::new(DnsRuntime::new(&config, Vec::new())))
}

fn worker() -> WorkerState {
    let mut worker = WorkerState::new(Rng::with_seed(1), 1_800_000_000);
    worker.limiter.prepare(&mut worker.rng);
    worker
}

/// Answers a query as a thread of the server does.
fn serve(
    (table, worker, ledger): (&Table, &mut WorkerState, &mut AnswerTotals),
    name: &str,
    rtype: RecordType,
    transport: Transport,
) -> Option<Message> {
    if let Some(sheet) = worker.tally.follow(table) {
        ledger.add(sheet);
    }

    let query = ask(
        1,
        &Name::parse(&format!("{name}.example.com")).unwrap(),
        rtype,
        None,
    );
    let mut out = vec![0; 4096];
    let asker = Asker {
        client: [192, 0, 2, 200].into(),
        transport,
    };
    let len = answer(&query, &mut out, table, &asker, worker)?;
    Some(Message::read(&out[..len]).unwrap())
}

/// The series by `service/region`.
fn series(ledger: &mut AnswerTotals, table: &Table, now: Mono) -> BTreeMap<String, u64> {
    ledger.collect(table.dns_runtime().counter_layout.as_ref(), now);
    let name = |service: Option<&str>, region| format!("{}/{region}", service.unwrap_or("other"));
    ledger
        .series()
        .map(|series| (name(series.service, series.region), series.answers))
        .collect()
}

fn at(seconds: u64) -> Mono {
    Mono(Duration::from_secs(seconds))
}

#[test]
fn an_answer_counts_for_each_region_whose_records_the_client_can_use() {
    let many: Vec<_> = (1..=32).map(|n| format!("10.0.0.{n}")).collect();
    let services = [
        service("one", false, &[("us", "192.0.2.1")]),
        service(
            "both",
            true,
            &[
                ("eu", "192.0.2.2"),
                ("us", "{a: [192.0.2.3], aaaa: ['2001:db8::3']}"),
            ],
        ),
        service("front", false, &[("eu", "{cname: both.example.com.}")]),
        service(
            "big",
            false,
            &[("eu", &format!("{{a: [{}]}}", many.join(", ")))],
        ),
        service("unlisted", false, &[("eu", "192.0.2.4")]),
    ];
    let table = table(
        "count_answers: {services: [one, both, front, big, one]}",
        &["eu", "us"],
        &services,
    );
    let udp = Transport::Udp;
    let a = RecordType::A;
    for (name, rtype, transport, expected) in [
        ("one", a, udp, "one/us"),
        ("one", a, Transport::Tcp, "one/us"),
        ("one", a, Transport::Tls, "one/us"),
        ("one", a, Transport::Https, "one/us"),
        ("one", a, Transport::Quic, "one/us"),
        ("one", RecordType::ANY, udp, "one/us"),
        ("one", RecordType::AAAA, udp, ""),
        ("one", RecordType::MX, udp, ""),
        ("both", a, udp, "both/eu both/us"),
        ("both", RecordType::AAAA, udp, "both/us"),
        ("alias", a, udp, "one/us"),
        ("front", a, udp, "both/eu both/us front/eu"),
        ("front", RecordType::CNAME, udp, "front/eu"),
        // The address is in the additional section.
        ("svc", RecordType::HTTPS, udp, ""),
        // Truncated, and repeated over TCP.
        ("big", a, udp, ""),
        ("big", a, Transport::Tcp, "big/eu"),
        ("unlisted", a, udp, ""),
    ] {
        let mut worker = worker();
        let mut ledger = AnswerTotals::default();
        for _ in 0..2 {
            serve((&table, &mut worker, &mut ledger), name, rtype, transport).unwrap();
        }

        let mut counted = series(&mut ledger, &table, at(1));
        counted.retain(|_, answers| *answers > 0);
        let expected: BTreeMap<_, _> = expected
            .split_whitespace()
            .map(|name| (name.to_owned(), 2))
            .collect();
        assert_eq!(counted, expected, "{name} {rtype} over {transport:?}");
    }
}

#[test]
fn answers_that_the_rate_limit_withholds_do_not_count() {
    let services = [service("one", false, &[("eu", "192.0.2.1")])];
    let table = table(
        "count_answers: {}, rate_limit: {responses_per_second: 5}",
        &["eu"],
        &services,
    );
    let mut worker = worker();
    let mut ledger = AnswerTotals::default();
    let replies = (0..100).map(|_| {
        serve(
            (&table, &mut worker, &mut ledger),
            "one",
            RecordType::A,
            Transport::Udp,
        )
    });
    let received = replies
        .flatten()
        .filter(|reply| !reply.sections[0].is_empty())
        .count();
    assert!(
        received > 0
            && worker.counts[Counter::RateSlipped] > 0
            && worker.counts[Counter::RateDropped] > 0
    );
    assert_eq!(
        series(&mut ledger, &table, at(1))["one/eu"],
        received as u64
    );
}

#[test]
fn rates_cover_the_last_minute() {
    let services = [service(
        "both",
        true,
        &[("eu", "192.0.2.1"), ("us", "192.0.2.2")],
    )];
    let table = table("count_answers: {}", &["eu", "us"], &services);
    let layout = table.dns_runtime().counter_layout.as_ref();
    let mut worker = worker();
    let mut ledger = AnswerTotals::default();
    assert!(!ledger.is_due(None, at(1000)));
    for second in 1000..1200 {
        for _ in 0..if second < 1100 { 3 } else { 1 } {
            serve(
                (&table, &mut worker, &mut ledger),
                "both",
                RecordType::A,
                Transport::Udp,
            );
        }

        if ledger.is_due(layout, at(second)) {
            ledger.collect(layout, at(second));
        }

        if let Some(rate) = [(1020, 3), (1090, 3), (1170, 1)]
            .iter()
            .find(|(at, _)| *at == second)
        {
            let answers = &ledger.answers(Some("both"), None, at(second))[0];
            assert!(answers.window <= Duration::from_secs(60), "{answers:?}");
            assert_eq!(
                answers.all.recent,
                rate.1 * answers.window.as_secs(),
                "{answers:?}"
            );
            assert!(
                answers
                    .regions
                    .iter()
                    .all(|(_, count)| *count == answers.all),
                "{answers:?}"
            );
        }
    }
}

/// Reloads add, remove and reorder services and regions, and move services beyond `series_max` and
/// back. Threads change to the new table at different times.
#[test]
fn counts_follow_names_through_reloads() {
    const REGIONS: [&str; 4] = ["eu", "us", "ap", "sa"];
    const SERIES_MAX: usize = 6;
    let mut rng = Rng::with_seed(5);
    let mut random_table = || {
        let mut regions = REGIONS.to_vec();
        rng.shuffle(&mut regions);
        regions.truncate(rng.usize(2..=4));
        let mut numbers: Vec<_> = (0..6).collect();
        rng.shuffle(&mut numbers);
        let services = numbers[..rng.usize(3..=6)].iter().map(|number| {
            let used = regions.iter().take(rng.usize(1..=4));
            let address = |region| {
                format!(
                    "10.0.0.{}",
                    REGIONS.iter().position(|it| it == region).unwrap()
                )
            };
            let records = used.map(|region| (*region, address(region))).collect();
            Service {
                name: format!("s{number}"),
                together: false,
                records,
            }
        });
        let services: Vec<_> = services.collect();
        let pairs = services.iter().flat_map(|it| {
            it.records
                .iter()
                .map(|(region, _)| (it.name.clone(), *region))
        });
        let pairs: Vec<_> = pairs.collect();
        let dns = format!("count_answers: {{series_max: {SERIES_MAX}}}");
        (Arc::new(table(&dns, &regions, &services)), pairs)
    };

    let mut rng = Rng::with_seed(6);
    let mut ledger = AnswerTotals::default();
    let (first, _) = random_table();
    let mut threads: Vec<_> = (0..3).map(|_| (worker(), Arc::clone(&first))).collect();
    let mut received: BTreeMap<(String, &str), u64> = BTreeMap::new();
    let mut exported = BTreeMap::new();
    for round in 0..100 {
        let (table, pairs) = random_table();
        received = pairs
            .into_iter()
            .map(|pair| (pair.clone(), *received.get(&pair).unwrap_or(&0)))
            .collect();
        let before = series(&mut ledger, &table, at(round));
        let mut new_by_region = [0; 4];
        for _ in 0..60 {
            let (worker, loaded) = &mut threads[rng.usize(..3)];
            if rng.u8(..10) == 0 {
                *loaded = Arc::clone(&table);
            }

            let name = format!("s{}", rng.u8(..6));
            let reply = serve(
                (loaded, worker, &mut ledger),
                &name,
                RecordType::A,
                Transport::Udp,
            )
            .unwrap();
            let Some(record) = reply.sections[0].first() else {
                continue;
            };

            let region: usize = record
                .to_string()
                .rsplit('.')
                .next()
                .unwrap()
                .parse()
                .unwrap();
            if let Some(count) = received.get_mut(&(name, REGIONS[region])) {
                *count += 1;
                new_by_region[region] += 1;
            }
        }

        let after = series(&mut ledger, &table, at(round));
        for answers in ledger.answers(None, None, at(round)) {
            for (region, count) in &answers.regions {
                let region = REGIONS.iter().find(|name| ***name == **region).unwrap();
                assert_eq!(
                    count.total,
                    received[&(answers.service.to_string(), *region)],
                    "round {round}"
                );
            }
        }

        for (region, new) in REGIONS.iter().zip(new_by_region) {
            let sum = |series: &BTreeMap<String, u64>| -> u64 {
                series
                    .iter()
                    .filter(|(name, _)| name.ends_with(region))
                    .map(|(_, count)| count)
                    .sum()
            };
            assert_eq!(sum(&after) - sum(&before), new, "round {round}: {region}");
        }

        assert!(
            before
                .iter()
                .all(|(name, count)| exported.get(name).is_none_or(|old| old == count))
        );
        assert!(
            after
                .keys()
                .filter(|name| !name.starts_with("other/"))
                .count()
                <= SERIES_MAX
        );
        assert!(ledger.sheets() <= threads.len());
        exported = after;
    }

    assert!(received.values().sum::<u64>() > 20);
}

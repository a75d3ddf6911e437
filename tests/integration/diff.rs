//! The comparison of configurations, against the answers that the daemon's own code gives to
//! queries.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use pointsman_base::{Index as _, Mono, Now, Prefix, Timestamp};
use pointsman_check::{Finding, Sample};
use pointsman_decide::{
    Daemon, Event, RegionCondition, Restored, ServiceCondition, Setup, TrafficConditions,
};
use pointsman_diff::{AnswerChange, ChangeHazard, ClientAnswer, Diff, Edit, Section, compare};
use pointsman_query::{Asker, Transport, WorkerState, answer};
use pointsman_sys as sys;
use pointsman_table::Table;
use pointsman_test_support::{repository, times};
use pointsman_wire::{Message, Name, RecordType, ShowRdata, ask_by_edns};

const ZONE: &str = "$TTL 60\n@ SOA ns h 1 3600 600 86400 60\n@ NS ns\nns A 192.0.2.53\n";
const REGIONS: [&str; 4] = ["a", "b", "c", "d"];
const NAMES: [&str; 5] = [
    "n0.x.test.",
    "n1.x.test.",
    "n2.x.test.",
    "n3.x.test.",
    "n4.x.test.",
];
const NETWORKS: [&str; 5] = [
    "10.0.0.0/8",
    "10.1.0.0/16",
    "10.1.2.0/24",
    "2001:db8::/32",
    "2002::/15",
];
const CLIENTS: [&str; 8] = [
    "10.0.0.1",
    "10.1.0.1",
    "10.1.2.1",
    "10.200.0.1",
    "198.51.100.1",
    "2001:db8::1",
    "2002:a01:201::1",
    "2003::1",
];
/// Queries for a name whose answers are drawn at random. All use the same random numbers.
const DRAWS: usize = 64;
/// Less than the smallest difference between the shares that are generated.
const SHARE_TOLERANCE: f64 = 0.2;

/// A directory for configurations.
struct Home(PathBuf);

impl Home {
    fn new(name: &str) -> Self {
        let path =
            std::env::temp_dir().join(format!("pointsman-diff-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    /// Writes a configuration that has no site, with [`REGIONS`].
    fn write(&self, rest: &str, networks: &str) -> PathBuf {
        let regions = (1..).zip(REGIONS).map(|(nth, name)| {
            format!("  {name}: {{layers: {{reach: [{{tcp: '127.0.0.{nth}:9'}}]}}}}\n")
        });
        let text = format!(
            "version: 1\nmode: answer\nlisten: {{dns: ['127.0.0.1:0']}}\n\
             zones: [{{name: x.test, file: x.zone}}]\n\
             geo: {{networks: [networks.txt]}}\nregions:\n{}{rest}",
            regions.collect::<String>()
        );
        for (file, text) in [
            ("pointsman.yaml", text.as_str()),
            ("x.zone", ZONE),
            ("networks.txt", networks),
        ] {
            std::fs::write(self.0.join(file), text).unwrap();
        }

        self.0.join("pointsman.yaml")
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

#[track_caller]
fn valid<T>(loaded: Result<T, pointsman_base::Diagnostics>) -> T {
    loaded.unwrap_or_else(|errors| panic!("{}", errors.render(false)))
}

#[track_caller]
fn compared(path: &Path, old: &Setup, conditions: &TrafficConditions) -> sys::Comparison {
    valid(valid(sys::ConfigFile::read(path)).compare(None, old, conditions))
}

/// A random configuration.
#[derive(Clone)]
struct Model {
    services: [Service; 4],
    /// The service of each of [`NAMES`].
    owners: [Option<usize>; 5],
    /// The label of each of [`NETWORKS`].
    labels: [Option<u8>; 5],
}

#[derive(Clone, Default)]
struct Service {
    /// Changes the salt of a sticky policy.
    suffix: u8,
    policy: String,
    addresses: [u8; 4],
    more: &'static str,
}

fn policy(rng: &mut Rng, nests: bool) -> String {
    let mut regions = REGIONS;
    rng.shuffle(&mut regions);
    let [a, b, c, _] = regions;
    let weight = [1, 3][rng.usize(..2)];
    match rng.u8(..if nests { 11 } else { 6 }) {
        0 => format!("{{failover: [{a}]}}"),
        1 => format!("{{failover: [{a}, {b}, {c}]}}"),
        2 => format!("{{all: [{a}, {b}]}}"),
        3 => format!("{{several: {{count: 2, of: {{failover: [{a}, {b}, {c}]}}}}}}"),
        4 => format!("{{sticky: {{among: {{{a}: 1, {b}: {weight}, {c}: 1}}}}}}"),
        5 => format!("{{failover: [{a}, {b}]}}"),
        6 => format!("{{weighted: {{{a}: 1, {b}: {weight}, {c}: 0}}}}"),
        7 => format!("{{failover: [{c}, {{weighted: {{{a}: 1, {b}: {weight}}}}}]}}"),
        _ => {
            let first = rng.u8(..3);
            let rules = [first, first + 1]
                .map(|label| format!("{{networks: [l{label}], to: {}}}", policy(rng, false)));
            format!(
                "{{geo: {{rules: [{}], default: {}}}}}",
                rules.join(", "),
                policy(rng, false)
            )
        }
    }
}

impl Model {
    fn new(rng: &mut Rng) -> Self {
        let service = |_| Service {
            policy: policy(rng, true),
            addresses: [1, 2, 3, 4],
            ..Service::default()
        };
        Self {
            services: std::array::from_fn(service),
            owners: [0, 1, 2, 3, 0].map(Some),
            labels: [0, 1, 2, 3, 0].map(Some),
        }
    }

    fn mutate(&mut self, rng: &mut Rng) {
        let service = &mut self.services[rng.usize(..4)];
        match rng.u8(..10) {
            0..=2 => service.policy = policy(rng, true),
            3 => service.addresses[rng.usize(..4)] = rng.u8(1..=5),
            4 => service.suffix += 1,
            5 => {
                let more = [
                    "",
                    "",
                    ", all_down: servfail",
                    ", all_down: nodata",
                    ", all_down: serve_first",
                ];
                service.more = more[rng.usize(..more.len())];
            }
            6 => self.owners[rng.usize(1..5)] = Some(rng.usize(..5)).filter(|owner| *owner < 4),
            _ => self.labels[rng.usize(..5)] = Some(rng.u8(..5)).filter(|label| *label < 4),
        }
    }

    fn write(&self, home: &Home) -> PathBuf {
        let services = self
            .services
            .iter()
            .enumerate()
            .filter_map(|(nth, service)| {
                let Service {
                    suffix,
                    policy,
                    addresses,
                    more,
                } = service;
                let names = NAMES
                    .iter()
                    .zip(self.owners)
                    .filter(|(_, owner)| *owner == Some(nth));
                let names = names.map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
                let words: Vec<_> = policy.split(|char: char| !char.is_alphanumeric()).collect();
                let answers = REGIONS
                    .iter()
                    .zip(addresses)
                    .filter(|(region, _)| words.contains(region));
                let answers: Vec<_> = answers
                    .map(|(region, host)| format!("{region}: 192.0.2.{host}"))
                    .collect();
                let answers = answers.join(", ");
                (!names.is_empty()).then(|| {
                    format!(
                        "  s{nth}-{suffix}: {{names: [{names}], policy: {policy}, answers: \
                         {{{answers}}}{more}}}\n"
                    )
                })
            });
        let networks = NETWORKS
            .iter()
            .zip(self.labels)
            .filter_map(|(network, label)| Some(format!("{network} l{}\n", label?)));

        // Every label keeps a network, which no client of the test is in.
        let spare = (0..4).map(|label| format!("203.0.113.{label}/32 l{label}\n"));
        home.write(
            &format!("services:\n{}", services.collect::<String>()),
            &networks.chain(spare).collect::<String>(),
        )
    }
}

/// The table and the conditions of a daemon whose checks fail in these regions.
fn run(setup: &Arc<Setup>, lost: &[&str]) -> (Arc<Table>, TrafficConditions) {
    let now = Now {
        mono: Mono(Duration::from_secs(1)),
        wall: Timestamp::UNIX_EPOCH,
    };
    let mut daemon = Daemon::new(
        Arc::clone(setup),
        Restored::nothing(),
        Some("no store".into()),
        Rng::with_seed(1),
    );
    for (check, about) in setup.config.checks.iter() {
        let fails = lost.contains(&&**setup.config.regions.name(about.region.unwrap()));
        let finding = if fails {
            Finding::Fail(String::new())
        } else {
            Finding::Pass(String::new())
        };
        let sample = Sample {
            check,
            finding,
            responded: true,
            depends_on_date: false,
            replied: false,
            took: Duration::ZERO,
        };
        (0..5).for_each(|_| daemon.sample(&sample, now));
    }

    (daemon.conclude(now).publish.unwrap(), daemon.conditions())
}

/// The responses that a client gets, and how often: the response code, or the sorted records.
type Seen = BTreeMap<Vec<String>, f64>;

fn ask(table: &Table, name: &str, client: &str, draws: usize) -> Seen {
    let query = ask_by_edns(1, &Name::parse(name).unwrap(), RecordType::A, None);
    let asker = Asker {
        client: client.parse().unwrap(),
        transport: Transport::Udp,
    };
    let mut worker = WorkerState::new(Rng::with_seed(7), 0);
    let mut out = [0; 512];
    let mut responses: BTreeMap<Vec<u8>, usize> = BTreeMap::new();
    for _ in 0..draws {
        let octets = answer(&query, &mut out, table, &asker, &mut worker).unwrap();
        *responses.entry(out[..octets].to_vec()).or_default() += 1;
    }

    let mut seen = Seen::new();
    for (response, count) in responses {
        let message = Message::read(&response).unwrap();
        let records = message.sections[0].iter().map(|it| {
            format!(
                "A {}",
                ShowRdata {
                    rtype: it.rtype,
                    rdata: &it.rdata
                }
            )
        });
        let mut records: Vec<_> = records.collect();
        records.sort();
        if records.is_empty() {
            records.push(message.rcode().to_string());
        }

        *seen.entry(records).or_default() += count as f64 / draws as f64;
    }

    seen
}

fn is_alike(one: &Seen, other: &Seen) -> bool {
    one.keys().eq(other.keys())
        && one
            .values()
            .zip(other.values())
            .all(|(a, b)| (a - b).abs() < SHARE_TOLERANCE)
}

/// Whether a client can have seen this under the reported answer.
fn fits(reported: &ClientAnswer, seen: &Seen) -> bool {
    let code = |code: &str| Seen::from([(vec![code.to_owned()], 1.0)]);
    let expected = match reported {
        ClientAnswer::Records {
            variants,
            binding: Some(_),
        } => {
            return seen.len() == 1
                && variants
                    .iter()
                    .any(|variant| seen.contains_key(&variant.records));
        }
        ClientAnswer::Records { variants, .. } => variants
            .iter()
            .map(|it| (it.records.clone(), it.share))
            .collect(),
        ClientAnswer::Nodata => code("NOERROR"),
        ClientAnswer::Nxdomain => code("NXDOMAIN"),
        ClientAnswer::Servfail => code("SERVFAIL"),
        ClientAnswer::Referral | ClientAnswer::Refused => code("unexpected"),
    };

    is_alike(&expected, seen)
}

/// Everything that clients see, by lost region, name and client.
type Observed = HashMap<(Option<&'static str>, &'static str, &'static str), Seen>;

fn observe(model: &Model, setup: &Arc<Setup>, down: Option<&str>) -> Observed {
    let mut observed = Observed::new();
    for lost in REGIONS.map(Some).into_iter().chain([None]) {
        let (table, _) = run(setup, &down.into_iter().chain(lost).collect::<Vec<_>>());
        for (name, owner) in NAMES.into_iter().zip(model.owners) {
            let draws = if owner.is_some_and(|it| model.services[it].policy.contains("weighted")) {
                DRAWS
            } else {
                1
            };
            observed.extend(
                CLIENTS.map(|client| ((lost, name, client), ask(&table, name, client, draws))),
            );
        }
    }

    observed
}

/// Whether a change is about this client: whether both policies treat the client like one of its
/// examples.
fn concerns(change: &AnswerChange, setups: [&Setup; 2], name: &str, client: &str) -> bool {
    let classes = |client: &Prefix| {
        setups.map(|setup| {
            let service = setup.service_of(&Name::parse(name).unwrap());
            service.map(|service| setup.audiences[service.position()].class_of(client).number)
        })
    };
    let own = classes(&Prefix::host(client.parse::<IpAddr>().unwrap()));
    change.names.iter().any(|it| it == name)
        && change
            .clients
            .as_ref()
            .is_none_or(|clients| clients.examples.iter().any(|it| classes(it) == own))
}

#[test]
fn reported_changes_are_those_that_queries_show() {
    const STEPS: usize = 50;
    let home = Home::new("random");
    let mut cases = 0;
    let mut changed = 0;
    for seed in 0..u64::from(times(2)) {
        let mut rng = Rng::with_seed(seed);

        // In every other chain a region is already down.
        let down = (seed % 2 == 1).then_some("a");
        let mut model = Model::new(&mut rng);
        let mut old = valid(sys::load_for_analysis(&model.write(&home))).0;
        let mut before = observe(&model, &old, down);
        for step in 0..STEPS {
            (0..rng.u8(1..4)).for_each(|_| model.mutate(&mut rng));
            let (_, conditions) = run(&old, down.as_slice());
            let new = compared(&model.write(&home), &old, &conditions).setup;
            let diff = compare(&old, &new, &conditions);
            let after = observe(&model, &new, down);
            for (&(lost, name, client), was) in &before {
                let is = &after[&(lost, name, client)];
                let case = || {
                    format!(
                        "seed {seed} step {step}: {name} {client} {lost:?}: {was:?} → {is:?}\n{}",
                        diff.details(99)
                    )
                };
                let reported = |lost: Option<&str>| {
                    let changes = diff
                        .answers
                        .iter()
                        .filter(|change| change.if_lost.as_deref() == lost);
                    changes
                        .filter(|change| concerns(change, [&old, &new], name, client))
                        .collect::<Vec<_>>()
                };

                let explains =
                    |change: &AnswerChange| fits(&change.before, was) && fits(&change.after, is);
                match reported(lost).as_slice() {
                    [change] => {
                        let is_sticky = |answer: &ClientAnswer| {
                            matches!(
                                answer,
                                ClientAnswer::Records {
                                    binding: Some(_),
                                    ..
                                }
                            )
                        };

                        let may_stay = is_sticky(&change.before) || is_sticky(&change.after);
                        assert!(explains(change) && (may_stay || was != is), "{}", case());
                        changed += 1;
                    }
                    [] => {
                        assert!(
                            is_alike(was, is) || reported(None).into_iter().any(explains),
                            "{}",
                            case()
                        );
                    }
                    _ => panic!("reported twice: {}", case()),
                }

                cases += 1;
            }

            old = new;
            before = after;
        }
    }

    assert!(
        cases >= 10_000 * times(2) && changed > cases / 20,
        "{changed} of {cases}"
    );
}

#[test]
fn a_reload_reports_only_the_services_that_it_may_have_changed() {
    let home = Home::new("unchanged");
    let load = |rest: &str| valid(sys::load_for_analysis(&home.write(rest, ""))).0;
    let service = |name: &str, host: u8| {
        format!("  {name}: {{names: [{name}.x.test], policy: a, answers: {{a: 192.0.2.{host}}}}}\n")
    };
    let one = service("one", 1);
    let two = service("two", 2);
    let now = Now {
        mono: Mono(Duration::from_secs(1)),
        wall: Timestamp::UNIX_EPOCH,
    };
    let first = load(&format!("services:\n{one}{two}"));
    let mut daemon = Daemon::new(
        first,
        Restored::nothing(),
        Some("no store".into()),
        Rng::with_seed(1),
    );
    daemon.conclude(now);
    daemon.deferred_effects(now);
    let mut reload = |rest: String| {
        daemon.reconfigure(load(&rest), String::new());
        let table = daemon.conclude(now).publish.unwrap();
        let events = daemon.deferred_effects(now).events.into_iter();
        let answers = events.flat_map(|event| match event {
            Event::Answers { services, .. } => services,
            _ => Vec::new(),
        });
        let seen = ["one", "two"].map(|name| ask(&table, &format!("{name}.x.test"), CLIENTS[0], 1));
        let records = seen.into_iter().flat_map(Seen::into_keys).flatten();
        (
            Vec::from_iter(answers.map(|it| it.service)).join(" "),
            Vec::from_iter(records).join(", "),
        )
    };

    let changed = format!("services:\n{}{one}", service("two", 3));
    let records = "A 192.0.2.1, A 192.0.2.3".to_owned();
    assert_eq!(reload(changed.clone()), ("two".to_owned(), records.clone()));
    assert_eq!(
        reload(format!("# A comment.\n{changed}")),
        (String::new(), records.clone())
    );
    assert_eq!(
        reload(format!("  e: {{}}\n{changed}")),
        ("two one".to_owned(), records)
    );
}

const SHOP: &str = "services:\n  shop: {names: [shop.x.test], policy: {failover: [a, b, c]}, \
                    answers: {a: 192.0.2.1, b: 192.0.2.2, c: 192.0.2.3}}\n";

/// Compares [`SHOP`] with an edited copy in another directory.
fn edited(
    name: &str,
    edit: impl Fn(String) -> String,
    conditions: &TrafficConditions,
) -> (Diff, Vec<ChangeHazard>) {
    let old = Home::new(&format!("{name}-old"));
    let new = Home::new(&format!("{name}-new"));
    let old = valid(sys::load_for_analysis(&old.write(SHOP, ""))).0;
    let path = new.write(SHOP, "");
    std::fs::write(&path, edit(std::fs::read_to_string(&path).unwrap())).unwrap();
    let sys::Comparison {
        setup: new,
        hazards,
        ..
    } = compared(&path, &old, conditions);
    (compare(&old, &new, conditions), hazards)
}

fn settings(diff: &Diff) -> Vec<(Section, &str, Edit)> {
    diff.settings
        .iter()
        .map(|change| (change.section, change.name.as_str(), change.edit))
        .collect()
}

#[test]
fn changes_that_no_answer_shows_yet_are_reported() {
    let good_day = TrafficConditions::default();
    let (diff, _) = edited(
        "dormant",
        |text| text.replace("192.0.2.3", "192.0.2.33"),
        &good_day,
    );
    assert!(diff.answers.is_empty());
    assert_eq!(settings(&diff), [(Section::Service, "shop", Edit::Changed)]);
    assert!(diff.details(10).contains("192.0.2.33"));

    let (diff, _) = edited(
        "check",
        |text| text.replace("127.0.0.2:9", "127.0.0.2:10"),
        &good_day,
    );
    assert_eq!(
        settings(&diff),
        [(Section::Check, "b/reach/tcp", Edit::Changed)]
    );
    let (diff, _) = edited(
        "defaults",
        |text| text + "defaults: {check: {fall: 7}}\n",
        &good_day,
    );
    assert_eq!(
        diff.settings
            .iter()
            .filter(|change| change.section == Section::Check)
            .count(),
        REGIONS.len()
    );
}

#[test]
fn the_order_and_the_directory_of_files_do_not_count() {
    let first = "  a: {layers: {reach: [{tcp: '127.0.0.1:9'}]}}\n";
    let reordered = |text: String| {
        text.replace(first, "")
            .replace("services:", &format!("{first}services:"))
    };
    assert_eq!(
        edited("order", reordered, &TrafficConditions::default()).0,
        Diff::default()
    );

    // The examples have every key, secrets that do not exist, and signed zones without keys.
    let copy = Home::new("copy");
    let sources = ["config", "zones", "tests/geoip"].map(|directory| directory.to_owned());
    let copied = std::process::Command::new("cp")
        .args(["-r", "--parents"])
        .args(sources)
        .arg(&copy.0)
        .current_dir(repository())
        .status();
    assert!(copied.unwrap().success());
    for file in ["config/reference.yaml", "config/pointsman.yaml"] {
        let old = valid(sys::load_for_analysis(&repository().join(file))).0;
        let sys::Comparison {
            setup: new,
            hazards,
            ..
        } = compared(&copy.0.join(file), &old, &TrafficConditions::default());
        assert_eq!(
            (compare(&old, &new, &TrafficConditions::default()), hazards),
            (Diff::default(), Vec::new()),
            "{file}"
        );

        // A gap in the saved copy of an example would be a false alarm.
        let texts = old.sources.texts.values();
        let secrets = texts.flat_map(|source| {
            let secrets = pointsman_config::literal_secrets(source)
                .into_iter()
                .filter(|it| !it.is_in_comment);
            secrets.map(|secret| &source.text()[secret.range])
        });
        assert_eq!(secrets.collect::<Vec<_>>(), [""; 0], "{file}");
    }

    let path = copy.0.join("config/reference.yaml");
    let old = valid(sys::load_for_analysis(&path)).0;
    std::fs::write(
        &path,
        std::fs::read_to_string(&path)
            .unwrap()
            .replace("      for: 10s ", "      for: 11s "),
    )
    .unwrap();
    let new = compared(&path, &old, &TrafficConditions::default()).setup;
    let diff = compare(&old, &new, &TrafficConditions::default());
    let triggers = [
        "make-room when eu-west returns",
        "reference when eu-west fails",
    ];
    assert_eq!(
        settings(&diff),
        triggers.map(|name| (Section::Trigger, name, Edit::Changed))
    );
}

#[test]
fn a_service_is_stranded_only_by_the_change_and_not_by_an_outage() {
    let down = |regions: &[&str]| {
        let lost = RegionCondition {
            health: Some(pointsman_base::Health::Unreachable),
            ..RegionCondition::default()
        };
        TrafficConditions {
            regions: regions
                .iter()
                .map(|name| ((*name).to_owned(), lost))
                .collect(),
            ..TrafficConditions::default()
        }
    };

    let only_a = |text: String| {
        text.replace("[a, b, c]", "[a]")
            .replace(", b: 192.0.2.2, c: 192.0.2.3", "")
    };
    assert_eq!(edited("fine", only_a, &down(&["b"])).1.len(), 0);
    assert_eq!(edited("stranded", only_a, &down(&["a"])).1.len(), 1);
    assert_eq!(edited("outage", only_a, &down(&["a", "b", "c"])).1.len(), 0);

    let dialled = ServiceCondition {
        dial: [("b".to_owned(), 100)].into(),
        ..ServiceCondition::default()
    };
    let dialled = TrafficConditions {
        services: [("shop".to_owned(), dialled)].into(),
        ..TrafficConditions::default()
    };
    let (diff, _) = edited("dial", only_a, &dialled);
    assert_eq!(diff.dials[0].lost_regions, ["b"]);
    assert_eq!(diff.answers[0].before.variants()[0].regions, ["b"]);
    let (removed, hazards) = edited("removed", |text| text.replace(SHOP, ""), &dialled);
    assert_eq!((removed.dials.len(), hazards.len()), (1, 1));
    let (renamed, _) = edited(
        "renamed",
        |text| text.replace("  shop:", "  store:"),
        &dialled,
    );
    assert!(
        renamed.answers.is_empty() && renamed.dials.is_empty(),
        "{renamed:?}"
    );
}

//! A table that was changed update by update answers like one that is built from a file with the
//! same records.

use std::collections::BTreeSet;
use std::sync::Arc;

use pointsman_base::{Generation, SourceText, Timestamp};
use pointsman_config::Config;
use pointsman_policy::{Audience, Choice, Pick};
use pointsman_query::{Asker, Transport, WorkerState, answer};
use pointsman_sign::{Algorithm, Flags, Pkcs8, SignatureTimes, SigningKey, ZoneKeys};
use pointsman_table::{Answers, Found, Image, Signed, Signing, Table, ZoneDifference};
use pointsman_transfer::{TransferRecords, digest};
use pointsman_update::{Rrset, UpdatedSet, Updates};
use pointsman_wire::{AskEdns, Message, Name, RecordType, ask_by_edns};
use pointsman_zone::{self as zone, Zone, ZoneView, parse_rdata};

use super::config;
use crate::zoo;
use pointsman_test_support::seeds;

const CONFIG: &str = "\
zones: [{name: x.test, file: x}, {name: low.x.test, file: low}]
regions: {eu: {}}
services: {s: {names: [s.c.x.test], policy: eu, answers: {eu: {a: [192.0.2.200]}}}}
";
const HEAD: &str = "$TTL 60\n@ SOA ns h 1 2 3 4 60\n@ NS a.x.test.\n";
const FILE: &str = "a A 192.0.2.1\na.b MX 1 a\nb.b NS a.b.b\na.b.b A 192.0.2.2\n*.c TXT w\n\
                    low NS a\n\
                    b.a.a CNAME a\n";
const VIEW: &str = "$TTL 60\na TXT view\nc.a.b A 10.0.0.1\n";
const LABELS: [&str; 5] = ["a", "b", "c", "*", "s"];
const TYPES: [RecordType; 8] = [
    RecordType::A,
    RecordType::TXT,
    RecordType::MX,
    RecordType::NS,
    RecordType::CNAME,
    RecordType::DNAME,
    RecordType::DS,
    RecordType::SOA,
];

fn name(rng: &mut fastrand::Rng) -> Name {
    let labels: String = (0..rng.usize(..4))
        .map(|_| format!("{}.", LABELS[rng.usize(..LABELS.len())]))
        .collect();
    Name::parse(&format!(
        "{labels}{}x.test",
        if rng.u8(..20) == 0 { "low." } else { "" }
    ))
    .unwrap()
}

fn set(rng: &mut fastrand::Rng, rtype: RecordType) -> Rrset {
    let text = match rtype {
        RecordType::A => format!("192.0.2.{}", rng.u8(1..3)),
        RecordType::TXT => "w".to_owned(),
        RecordType::MX => format!("1 {}", name(rng)),
        RecordType::DS => format!("1 13 2 {}", "ab".repeat(32)),
        _ => name(rng).to_string(),
    };

    let records = (rng.u8(..3) > 0).then(|| parse_rdata(rtype, &text, &[0]).unwrap());
    Rrset {
        rtype,
        ttl: 60,
        records: records.into_iter().collect(),
    }
}

fn files(apex: &Name) -> [Zone; 2] {
    let (view, _) = zone::parse_view(&SourceText::new("view", VIEW), apex, &mut |_| {
        Err(String::new())
    })
    .unwrap();
    let views = vec![ZoneView {
        label: "office".into(),
        records: Arc::new(view),
    }];
    [
        zoo::zone("x.test", &format!("{HEAD}{FILE}")).with_views(views),
        zoo::zone("low.x.test", HEAD),
    ]
}

/// Ed25519 signatures depend only on what is signed, so those of two tables can be compared.
fn keys(apex: &Name) -> Arc<ZoneKeys> {
    let key = SigningKey::from_pkcs8(
        Algorithm::Ed25519,
        Flags::SecureEntryPoint,
        Pkcs8::ed25519(&[7; 32]).reveal(),
    );
    Arc::new(ZoneKeys::one(
        apex.clone(),
        Arc::new(key.unwrap()),
        300,
        SignatureTimes::default(),
    ))
}

fn sign(image: &Image, config: &Config, keys: &Arc<ZoneKeys>) -> Signed {
    let signing = Signing::new(
        image,
        &config.services,
        std::slice::from_ref(keys),
        Timestamp::UNIX_EPOCH,
    )
    .unwrap();
    let shares = vec![signing.part(0, 2), signing.part(1, 2)];
    signing.finish(shares)
}

fn table(image: &Arc<Image>, signed: Signed, config: &Config) -> Table {
    let service = config.services.values().next().unwrap();
    let choice = Choice::of(Pick::certain(service.regions[0]), 5);
    let answers = vec![Answers::compile(
        service,
        &Audience::unlocated(service),
        &choice,
    )];
    Table::new(Generation(1), Arc::clone(image), answers)
        .with_signatures(Arc::new(signed), Vec::new())
}

fn reply(table: &Table, name: &Name, rtype: RecordType) -> String {
    let query = ask_by_edns(
        1,
        name,
        rtype,
        Some(&AskEdns {
            payload: 1232,
            dnssec_ok: true,
            options: Vec::new(),
        }),
    );
    let asker = Asker {
        client: [192, 0, 2, 1].into(),
        transport: Transport::Tcp,
    };
    let mut out = vec![0; 8000];
    let mut worker = WorkerState::new(fastrand::Rng::with_seed(1), 1);
    let len = answer(&query, &mut out, table, &asker, &mut worker).unwrap();
    Message::read(&out[..len]).unwrap().to_string()
}

/// The answer that the view's clients get.
fn in_view(image: &Image, name: &Name) -> String {
    match image.locate_for(&["office".into()], name.as_wire(), false) {
        Found::Node(node) => {
            format!(
                "{node:?} {:?} {:?}",
                Vec::from_iter(node.sets()),
                image.service_at(&node)
            )
        }
        Found::Missing(_) => "missing".to_owned(),
        other => format!("{other:?}"),
    }
}

fn records(image: &Image) -> BTreeSet<Vec<u8>> {
    let mut walk = image.contents(0);
    let mut records = Vec::new();
    while let Some(node) = walk.next(image) {
        node.push_records(&mut records);
    }
    TransferRecords(&records)
        .map(|record| record.octets.to_vec())
        .collect()
}

#[test]
fn an_incrementally_updated_table_answers_like_a_fresh_one() {
    let config = config(CONFIG);
    let apex = Name::parse("x.test").unwrap();
    let keys = keys(&apex);
    for seed in seeds(12) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (file, _) = Image::build(&files(&apex), &config).unwrap();
        let mut image = Arc::clone(&file);
        let mut signed = sign(&file, &config, &keys);
        let mut updates = Updates::default();
        for step in 0..25 {
            let mut zone = updates.get(apex.as_wire()).cloned().unwrap_or_default();
            for _ in 0..rng.usize(1..6) {
                let stored = rng.choice(Vec::from_iter(
                    zone.iter().map(|(name, it)| (name.to_vec(), it.set.rtype)),
                ));
                match stored {
                    Some((name, rtype)) if rng.u8(..3) == 0 => zone.set(&name, rtype, None),
                    _ => {
                        let name = name(&mut rng);
                        let rtype = TYPES[rng.usize(..TYPES.len() - 1)];
                        let updated = UpdatedSet {
                            set: set(&mut rng, rtype),
                            by: "k.".into(),
                            at: Timestamp::UNIX_EPOCH,
                        };
                        let is_structural =
                            name == apex && matches!(rtype, RecordType::NS | RecordType::DNAME);
                        zone.set(name.as_wire(), rtype, (!is_structural).then_some(updated));
                    }
                }
            }

            updates.set(apex.as_wire(), Some(zone));
            let before = std::mem::replace(&mut image, Arc::clone(&file));
            image = before.with_updates(&updates);
            signed.follow(&image, &config.services);

            // Whatever is served must also be valid as a file.
            let text: String = image.texts(0).collect();
            let [old, low] = files(&apex);
            let zones = [
                zoo::zone("x.test", &text).with_views(old.views().to_vec()),
                low,
            ];
            let (fresh, _) = Image::build(&zones, &config)
                .unwrap_or_else(|wrong| panic!("seed {seed}: {wrong}\n{text}"));
            let tables = [
                table(&image, signed.clone(), &config),
                table(&fresh, sign(&fresh, &config, &keys), &config),
            ];
            for _ in 0..60 {
                let name = name(&mut rng);
                let rtype = TYPES[rng.usize(..TYPES.len())];
                let [amended, built] = tables.each_ref().map(|table| reply(table, &name, rtype));
                assert_eq!(amended, built, "seed {seed}, step {step}\n{text}");
                assert_eq!(
                    in_view(&image, &name),
                    in_view(&fresh, &name),
                    "seed {seed}, step {step}, {name}\n{text}"
                );
            }

            let old = records(&before);
            let new = records(&image);
            assert_eq!(
                new,
                records(&file.with_updates(&updates)),
                "seed {seed}: the way there matters"
            );
            let (deleted, added) = match image.changed_since(0, &before, 0) {
                ZoneDifference::Records { deleted, added } => (deleted, added),
                _ => Default::default(),
            };
            let listed = |records: &[u8]| {
                BTreeSet::from_iter(TransferRecords(records).map(|record| record.octets.to_vec()))
            };
            assert_eq!(
                (listed(&deleted), listed(&added)),
                (&old - &new, &new - &old),
                "seed {seed}"
            );
            let sum = |records: &BTreeSet<Vec<u8>>| {
                digest(&Vec::from_iter(records.iter().flatten().copied()))
            };
            assert_eq!(
                sum(&records(&file)).wrapping_add(image.digest_offset(0)),
                sum(&new),
                "seed {seed}"
            );
            assert_eq!(image.records(0), fresh.records(0), "seed {seed}");
        }
    }
}

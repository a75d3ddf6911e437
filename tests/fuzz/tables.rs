//! Tables that the fuzzed packets are answered from.

use std::sync::Arc;

use pointsman_base::{Generation, RegionId, Timestamp};
use pointsman_config::{Permission, TransferRules};
use pointsman_policy::{Audience, Choice, Pick};
use pointsman_sign::{Algorithm, Flags, Pkcs8, SignatureTimes, SigningKey, ZoneKeys};
use pointsman_table::{Answers, Image, Signing, Table, Unions};
use pointsman_transfer::{Delta, Serial, ZoneState, Zones};
use pointsman_wire::Name;

use crate::zoo;

/// Two tables: one with the default options, and one with cookies, rate limiting, NSID and identity
/// queries, and a signed zone that anybody may transfer.
pub fn tables() -> [Table; 2] {
    [zoo::table(), signed()]
}

fn signed() -> Table {
    let config = zoo::config(zoo::CONFIG);
    let apex = Name::parse("example.com").expect("it is a name");
    let (image, _) = Image::build(&[zoo::zone("example.com", zoo::ZONE)], &config)
        .unwrap_or_else(|wrong| panic!("{wrong}"));

    // The same key in every run, so that an input that causes a failure does so again.
    let key = Pkcs8::ed25519(&[7; 32]);
    let key = SigningKey::from_pkcs8(Algorithm::Ed25519, Flags::SecureEntryPoint, key.reveal())
        .expect("it is a key");
    let keys = Arc::new(ZoneKeys::one(
        apex.clone(),
        Arc::new(key),
        300,
        SignatureTimes::default(),
    ));
    let signing = Signing::new(&image, &config.services, &[keys], Timestamp::UNIX_EPOCH)
        .expect("it is signed");
    let parts = vec![signing.part(0, 1)];
    let signed = Arc::new(signing.finish(parts));
    let both = vec![RegionId(0), RegionId(1)];
    let choice = Choice::of(Pick::All(both), zoo::SERVICE_TTL);
    let services = || config.services.values();
    let answers: Vec<_> = services()
        .map(|service| Answers::compile(service, &Audience::unlocated(service), &choice))
        .collect();
    let mut unions = Unions::default();
    let sealed = services()
        .zip(&answers)
        .map(|(service, answers)| unions.compile(&image, &signed, service, answers));
    let sealed = sealed.collect();
    let everybody = Permission {
        from: Some("0.0.0.0/0".parse().expect("it is one")),
        key: None,
    };
    let rules = TransferRules {
        allow: vec![everybody],
        ..TransferRules::default()
    };
    let soa = image.soa(0);
    let mut state = ZoneState::new(apex, Arc::new(rules), soa.clone());
    Arc::make_mut(&mut state.history).push(Delta {
        from: Serial(0),
        to: state.serial,
        old_soa: soa.clone(),
        new_soa: soa.clone(),
        deleted: Vec::new(),
        added: soa,
    });
    let zones = Zones::new(vec![Arc::new(state)], Arc::default());
    Table::new(Generation(1), image, answers)
        .with_signatures(signed, sealed)
        .with_zones(Arc::new(zones))
        .with_dns_runtime(Arc::new(zoo::dns_runtime(
            "offer",
            "rate_limit: {responses_per_second: 5}",
        )))
}

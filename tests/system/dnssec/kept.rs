//! After a change and after a restart, only what is new is signed.

use std::sync::Arc;

use pointsman_base::{Named, SourceText, Timestamp};
use pointsman_sign::{Account, Algorithm, SignatureCache, ZoneKeys};
use pointsman_table::{Image, Signed, Signing};
use pointsman_zone as zone;

use crate::dnssec::signed::{NOW, name, one_key};

const DAY: i64 = 24 * 3600;

fn image(serial: u32, more: &str) -> Arc<Image> {
    let text = format!(
        "$TTL 60\n@ SOA ns h {serial} 1 2 3 60\n@ NS ns\nns A 192.0.2.53\nwww A 192.0.2.1\n{more}"
    );
    let zone = zone::parse(&SourceText::new("x", text), &name("x.test"), &mut |_| {
        Err(String::new())
    })
    .unwrap()
    .0;
    Image::with_services(&[zone], &Named::default()).unwrap().0
}

fn sign(image: &Image, keys: &Arc<ZoneKeys>, kept: SignatureCache, now: i64) -> (Signed, Account) {
    let services = Named::default();
    let now = Timestamp::from_second(now).unwrap();
    let signing = Signing::new(image, &services, std::slice::from_ref(keys), now).unwrap();
    let signing = signing.with_cache(Arc::new(kept));
    let parts = (0..3).map(|nth| signing.part(nth, 3)).collect();
    signing.accounted(parts)
}

#[test]
fn stored_signatures_are_reused() {
    let keys = one_key("x.test", Algorithm::EcdsaP256Sha256);
    let first = image(1, "");
    let (signed, account) = sign(&first, &keys, SignatureCache::default(), NOW);
    let all = account.new_signatures;
    assert_eq!((all, account.made.len()), (signed.len(), signed.len()));
    let octets = SignatureCache::octets(&account.made);
    let kept = || SignatureCache::read(&octets);
    let at =
        |image: &Image, keys: &Arc<ZoneKeys>, now| sign(image, keys, kept(), now).1.new_signatures;

    let (again, account) = sign(&first, &keys, kept(), NOW + DAY);
    assert_eq!((account.new_signatures, account.made.len()), (0, all));
    assert_eq!(SignatureCache::octets(&account.made), octets);
    assert!(
        again.renew_at()
            <= signed
                .renew_at()
                .checked_add(std::time::Duration::from_secs(DAY as u64))
                .unwrap()
    );
    assert!(
        again.renew_at() < Timestamp::from_second(NOW + 10 * DAY).unwrap(),
        "the old ones end sooner"
    );

    // Three new signatures: the SOA record, and the address and the denial for the new name.
    assert_eq!(at(&image(2, "new A 192.0.2.2\n"), &keys, NOW + DAY), 3);

    // Everything is signed again with another key, if the kept signatures are damaged or expire
    // soon, and if the clock was ahead when they were made.
    assert_eq!(
        at(&first, &one_key("x.test", Algorithm::EcdsaP256Sha256), NOW),
        all
    );
    let mut damaged = octets.clone();
    damaged[100] ^= 1;
    assert_eq!(
        sign(&first, &keys, SignatureCache::read(&damaged), NOW)
            .1
            .new_signatures,
        all
    );
    assert_eq!(at(&first, &keys, NOW + 6 * DAY), all);
    assert_eq!(at(&first, &keys, NOW - DAY), all);
}

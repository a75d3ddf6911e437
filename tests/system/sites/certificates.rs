//! Certificates that are about to expire, at sites that log in at a real etcd with TLS.

use std::fs;
use std::path::Path;
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_io::Clock;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};

use super::trio::Trio;
use super::world::PATIENCE;
use crate::common::daemon::{Daemon, complete};
use crate::common::etcd::{Etcd, Tls};
use crate::common::{Scratch, until};

const DAY: Duration = Duration::from_secs(24 * 3600);

/// Issues certificates that were valid long before today.
struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    /// All holders use it, so that a renewal replaces one file.
    key: KeyPair,
    scratch: Scratch,
}

impl Authority {
    fn new() -> Self {
        let mut subject = CertificateParams::default();
        subject.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = Self {
            issuer: CertifiedIssuer::self_signed(subject, KeyPair::generate().unwrap()).unwrap(),
            key: KeyPair::generate().unwrap(),
            scratch: Scratch::new("certificates"),
        };

        authority.write("ca.pem", &authority.issuer.pem());
        authority.write("key.pem", &authority.key.serialize_pem());
        authority
    }

    fn directory(&self) -> &Path {
        self.scratch.path()
    }

    fn write(&self, file: &str, text: &str) {
        let draft = self.directory().join("draft");
        fs::write(&draft, text).unwrap();
        fs::rename(draft, self.directory().join(file)).unwrap();
    }

    fn issue(&self, name: &str, ends: Timestamp) {
        let mut subject = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        subject.distinguished_name.push(DnType::CommonName, name);
        subject.not_after =
            date_time_ymd(1970, 1, 1) + Duration::from_secs(ends.as_second().unsigned_abs());

        let certificate = subject.signed_by(&self.key, &self.issuer).unwrap();
        self.write(&format!("{name}.pem"), &certificate.pem());
    }

    fn start_etcd(&self) -> Etcd {
        let at = self.directory();
        Etcd::start_with_certificates(Tls {
            ca: at.join("ca.pem"),
            server: (at.join("etcd.pem"), at.join("key.pem")),
            client: (at.join("ams1.pem"), at.join("key.pem")),
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_certificates_of_another_site_and_of_etcd_are_one_incident_until_they_are_renewed() {
    let authority = Authority::new();
    let in_days = |days| Clock.now().wall + DAY * days;
    for (name, days) in [("ams1", 800), ("fra1", 800), ("nyc1", 20), ("etcd", 50)] {
        authority.issue(name, in_days(days));
    }

    let mut trio = Trio::prepare_on(authority.start_etcd());
    let at = authority.directory().display();
    for (site, name) in super::trio::NAMES.into_iter().enumerate() {
        let tls = format!("{{ca: {at}/ca.pem, cert: {at}/{name}.pem, key: {at}/key.pem}}");
        let store = format!(
            "store: {{embedded: {{path: state}}, etcd: {{endpoints: ['{}'], tls: {tls}}}}}\n\
             channels: {{pager: {{webhook: '{}'}}}}\n",
            trio.etcd.url(0),
            trio.us.url("/told")
        );
        trio.edit(site, &trio.store_line(site), &store);
    }
    trio.start_all();

    let pages = || {
        let mut told = trio.us.told();
        told.retain(|it| it["execution"] == "certificates");
        told
    };
    let has_page = |stage: &str| pages().iter().any(|it| it["stage"] == stage);
    until("the page", PATIENCE, || has_page("expires-within-30d"));

    let page = pages().pop().unwrap()["text"].to_string();
    for site in &trio.sites {
        until("both certificates in the status", PATIENCE, || {
            site.status().expiring_certificates.holders().len() == 2
        });
        let status = site.cli(&["status"]).out;
        for text in [&page, &status] {
            assert!(text.contains("site nyc1, etcd member 127.0.0.1:"), "{text}");
            assert!(text.contains("pointsman bundle --renew"), "{text}");
        }
    }

    authority.issue("nyc1", in_days(800));
    authority.issue("etcd", in_days(800));
    for site in &trio.sites {
        site.run(&["reload"]);
    }
    until("the resolution", PATIENCE, || has_page("resolved"));
    for site in &trio.sites {
        until("a status without certificates", PATIENCE, || {
            site.status().expiring_certificates.is_empty()
        });
    }

    // The leader may have reported etcd before nyc1 has started, but only the leader reports.
    let count = |stage: &str| pages().iter().filter(|it| it["stage"] == stage).count();
    assert_eq!((count("expires-within-30d"), count("resolved")), (1, 1));
}

#[test]
fn a_renewal_that_is_refused_leaves_the_certificate_in_use_expiring() {
    let authority = Authority::new();
    authority.issue("api", Clock.now().wall + DAY * 5);

    let at = authority.directory().display();
    let mut site = Daemon::prepare("refused-renewal");
    let text = format!(
        "listen: {{dns: ['127.0.0.1:0'], control: control.sock, api: '127.0.0.1:0'}}\n\
         api: {{tls: {{certificate: {at}/api.pem, key: {at}/key.pem}}}}\n"
    );
    site.write("pointsman.yaml", &complete(&text));
    site.start();
    let is_expiring = || !site.status().expiring_certificates.is_empty();
    until("the certificate in the status", PATIENCE, is_expiring);

    let with_other_key = Authority::new();
    with_other_key.issue("api", Clock.now().wall + DAY * 800);
    let renewed = fs::read_to_string(with_other_key.directory().join("api.pem")).unwrap();
    authority.write("api.pem", &renewed);

    // Such a change makes the site read the dates again, after a pause of 5 s.
    site.edit("mode: answer", "mode: act");
    site.cli(&["reload"]);
    std::thread::sleep(Duration::from_secs(7));
    assert!(is_expiring());
}

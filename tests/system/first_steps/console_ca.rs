//! The CA that operators import into a browser.

use std::fs;
use std::path::Path;

use super::bundles::{INIT, init};
use super::{run, succeed};
use crate::common::Scratch;

const CONSOLE_CA: &str = "pointsman-console-ca.pem";

/// Unpacks the chain that a site sends, as `SITE.pem`.
fn unpack_chain(at: &Path, site: &str) {
    succeed(
        at,
        &format!("tar xOf hosts/{site}.tar files/api.pem > {site}.pem"),
    );
}

/// OpenSSL's objection to a server's chain; `None` if it has none.
fn objection(at: &Path, ca: &str, chain: &str) -> Option<String> {
    let options = format!("-x509_strict -purpose sslserver -CAfile {ca} -untrusted {chain}");
    let output = run(at, &format!("openssl verify {options} {chain}"));
    (!output.succeeded()).then_some(output.err)
}

/// Writes `other.pem` and `other.key`: a certificate that one of the directory's CAs has signed for
/// this name, with the cross-certificate of fra1 after it.
pub(crate) fn sign_for(at: &Path, ca: &str, name: &str) {
    let issuer = match ca {
        "console-ca" => CONSOLE_CA,
        _ => "pointsman-ca.pem",
    };
    succeed(
        at,
        &format!(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=other \
             -CA {issuer} -CAkey authority/{ca}.key -addext subjectAltName={name} \
             -addext basicConstraints=CA:FALSE -keyout other.key -out other.pem && \
             tar xOf hosts/fra1.tar files/api.pem | sed '1,/END CERT/d' >> other.pem"
        ),
    );
}

/// `own`: a name of a site. `others`: names that neither key of the directory may certify.
fn assert_limited_to(at: &Path, own: &str, others: &[&str]) {
    for ca in ["console-ca", "hosts-ca"] {
        sign_for(at, ca, own);
        assert_eq!(objection(at, CONSOLE_CA, "other.pem"), None, "{ca}");

        for name in others {
            sign_for(at, ca, name);
            let why = objection(at, CONSOLE_CA, "other.pem").unwrap_or_default();
            assert!(why.contains("subtree violation"), "{ca} {name}: {why}");
        }
    }
}

#[test]
fn it_verifies_the_sites_and_no_other_website() {
    let scratch = init("");
    let at = scratch.path();

    for site in ["fra1", "nyc1", "lon1"] {
        unpack_chain(at, site);
        for ca in [CONSOLE_CA, "pointsman-ca.pem"] {
            assert_eq!(objection(at, ca, &format!("{site}.pem")), None, "{ca}");
        }
    }

    // The last two are the database hosts.
    let others = [
        "DNS:bank.example",
        "IP:2001:db8::1",
        "IP:127.0.1.1",
        "DNS:localhost",
    ];
    assert_limited_to(at, "IP:127.0.2.1", &others);
}

#[test]
fn sites_that_have_only_names_permit_no_address() {
    let scratch = init("");
    let at = scratch.path();
    succeed(
        at,
        r"sed -i -E 's/127\.0\.2\.([123])/ns\1.example.com/' hosts.yaml &&
          sed -i -E 's,//127\.0\.2\.([123]),//ns\1.example.com,g' pointsman.yaml && pointsman bundle",
    );

    let others = ["DNS:www.example.com", "IP:127.0.2.1", "IP:2001:db8::1"];
    assert_limited_to(at, "DNS:ns1.example.com", &others);
}

#[test]
fn bundle_issues_it_again_only_when_the_addresses_change() {
    let scratch = Scratch::new("console-ca");
    let at = scratch.path();
    assert!(succeed(at, INIT).out.contains(CONSOLE_CA));
    let first = fs::read(at.join(CONSOLE_CA)).unwrap();
    fs::write(at.join("imported.pem"), &first).unwrap();

    let printed = succeed(at, "pointsman bundle --renew");
    assert!(!printed.out.contains(CONSOLE_CA), "{printed}");
    assert!(fs::read(at.join(CONSOLE_CA)).unwrap() == first);

    let moved = "sed -i s/127.0.2.2/127.0.2.9/ hosts.yaml pointsman.yaml && pointsman bundle";
    let printed = succeed(at, moved);
    assert!(printed.out.contains(CONSOLE_CA), "{printed}");
    assert_limited_to(at, "IP:127.0.2.9", &["IP:127.0.2.2"]);

    // A browser needs the new certificate only for the new address.
    unpack_chain(at, "fra1");
    unpack_chain(at, "nyc1");
    assert_eq!(objection(at, "imported.pem", "fra1.pem"), None);
    assert!(objection(at, "imported.pem", "nyc1.pem").is_some());
    assert_eq!(objection(at, CONSOLE_CA, "nyc1.pem"), None);
}

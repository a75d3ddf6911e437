//! A failed TLS handshake is reported with its real cause. The servers are OpenSSL's.

use std::process::Command;

use pointsman_config::{CheckKind, HttpCheck};

use super::trust::serve;
use super::{fails, http, passes, run};
use crate::common::openssl::Made;
use crate::common::{Scratch, find};

/// Makes a root, an intermediate CA, and a certificate for `localhost` with this kind of key.
fn issue(scratch: &Scratch, key: &str, extension: &str) -> Made {
    find("openssl", "openssl", &[]);
    let script = format!(
        "set -e
        new() {{ name=$1; shift; openssl req -x509 -nodes -days 9 -subj /CN=$name \\
            -keyout $name.key -out $name.pem \"$@\"; }}
        p256='ec -pkeyopt ec_paramgen_curve:P-256'
        new root -newkey $p256
        new middle -newkey $p256 -CA root.pem -CAkey root.key
        new localhost -newkey {key} -CA middle.pem -CAkey middle.key {extension} \\
            -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost"
    );
    let mut shell = Command::new("sh");
    let output = shell
        .current_dir(scratch.path())
        .args(["-c", &script])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");

    let file = |name| scratch.path().join(name);
    Made {
        how: "by an intermediate CA",
        ca: file("root.pem"),
        server: (file("localhost.pem"), file("localhost.key")),
    }
}

fn check(made: &Made, port: u16) -> HttpCheck {
    HttpCheck {
        ca: Some(made.ca.clone()),
        ..http(&format!("https://localhost:{port}/"))
    }
}

#[tokio::test]
async fn a_missing_intermediate_certificate_is_named() {
    let link = "-addext 'authorityInfoAccess=caIssuers;URI:http://ca.example/middle'";
    for (extension, cause) in [
        (
            link,
            "does not send the intermediate certificate of its issuer \"CN=middle\"",
        ),
        (
            "",
            "If that is an intermediate CA, configure the full chain",
        ),
    ] {
        let scratch = Scratch::new("causes");
        let made = issue(&scratch, "$p256", extension);
        let (port, _server) = serve(&scratch, &made, &[]);
        fails(run(CheckKind::Http(check(&made, port).into())).await, cause);

        let insecure = HttpCheck {
            ca: None,
            skips_verification: true,
            ..check(&made, port)
        };
        passes(run(CheckKind::Http(insecure.into())).await, "status 200");

        let middle = scratch.path().join("middle.pem");
        let (port, _server) = serve(&scratch, &made, &["-cert_chain", middle.to_str().unwrap()]);
        passes(
            run(CheckKind::Http(check(&made, port).into())).await,
            "status 200",
        );
    }
}

#[tokio::test]
async fn an_unsupported_key_or_cipher_is_named() {
    let only = |cipher| ["-tls1_2", "-cipher", cipher];
    for (key, options, cause) in [
        (
            "ec -pkeyopt ec_paramgen_curve:P-521",
            &[][..],
            "its P-521 key is not supported",
        ),
        (
            "rsa:1024",
            &["-cipher", "ALL:@SECLEVEL=0"],
            "its RSA key of 1024 bits",
        ),
        (
            "$p256",
            &only("ECDHE-ECDSA-AES128-SHA"),
            "only ciphers with CBC",
        ),
        (
            "rsa:2048",
            &only("AES128-GCM-SHA256"),
            "only ciphers with RSA key exchange",
        ),
    ] {
        let scratch = Scratch::new("causes");
        let made = issue(&scratch, key, "");
        let (port, _server) = serve(&scratch, &made, options);
        fails(run(CheckKind::Http(check(&made, port).into())).await, cause);
    }
}

//! HTTP and TLS checks trust the same servers as curl.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use pointsman_check::Finding;
use pointsman_config::{CheckKind, HttpCheck, TlsCheck, TlsVersion};

use crate::checks::{at, http, passes, run, unknown};
use crate::common::openssl::{Made, make};
use crate::common::{Program, Scratch, find, ports, until};

pub(super) fn serve(scratch: &Scratch, made: &Made, options: &[&str]) -> (u16, Program) {
    let openssl = find("openssl", "openssl", &[]);
    let port = ports::free();
    let mut command = Command::new(openssl);
    command
        .args(["s_server", "-www", "-accept", &format!("127.0.0.1:{port}")])
        .args(options);
    command
        .arg("-cert")
        .arg(&made.server.0)
        .arg("-key")
        .arg(&made.server.1);
    let program = Program::start(
        &mut command,
        "s_server",
        &scratch.path().join("s_server.log"),
    );
    until("s_server", Duration::from_secs(20), || {
        std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    (port, program)
}

fn curl_trusts(curl: &PathBuf, url: &str, made: &Made) -> bool {
    let mut command = Command::new(curl);
    command.args([
        "--silent",
        "--max-time",
        "10",
        "--output",
        "/dev/null",
        "--noproxy",
        "*",
        "--cacert",
    ]);
    command.arg(&made.ca).arg(url).status().unwrap().success()
}

#[tokio::test]
async fn checks_trust_the_same_servers_as_curl() {
    let curl = find("curl", "curl", &[]);
    let scratch = Scratch::new("trust");
    let all = make(scratch.path());
    let mut trusted = 0;
    for made in all {
        for version in ["-tls1_2", "-tls1_3"] {
            let (port, _server) = serve(&scratch, &made, &[version]);
            let url = format!("https://localhost:{port}/");
            let expected = curl_trusts(&curl, &url, &made);
            trusted += usize::from(expected);
            let session = TlsCheck {
                address: at("127.0.0.1", port),
                server_name: "localhost".to_owned(),
                ca: Some(made.ca.clone()),
                identity: None,
                min_validity: Duration::from_secs(86_400),
                min_version: TlsVersion::V1_2,
            };
            let web = HttpCheck {
                ca: Some(made.ca.clone()),
                ..http(&url)
            };
            for check in [CheckKind::Http(web.into()), CheckKind::Tls(session)] {
                let found = run(check).await;
                assert_eq!(
                    matches!(found, Finding::Pass(_)),
                    expected,
                    "{}, {version}: {found:?}",
                    made.how
                );
                assert!(
                    expected || found.describe().contains("is not accepted: it "),
                    "{found:?}"
                );
            }
        }
    }

    assert_eq!(trusted, 12, "six kinds, by two versions");
}

/// Version 1 certificates, as `openssl x509 -req` of OpenSSL 3.0 makes them without an extensions
/// file.
#[tokio::test]
async fn version_1_certificates_work_as_client_certificates() {
    let scratch = Scratch::new("shown");
    let all = make(scratch.path());
    let made = all
        .iter()
        .find(|made| made.how == "signed, without extensions")
        .unwrap();
    let ca = made.ca.to_str().unwrap();
    let demand = ["-Verify", "1", "-verify_return_error", "-CAfile", ca];
    let (port, _server) = serve(&scratch, made, &demand);
    let check = HttpCheck {
        ca: Some(made.ca.clone()),
        ..http(&format!("https://localhost:{port}/"))
    };
    unknown(
        run(CheckKind::Http(check.clone().into())).await,
        "does not accept our certificate (certificate required)",
    );
    let own = HttpCheck {
        identity: Some(made.server.clone()),
        ..check.clone()
    };
    passes(run(CheckKind::Http(own.into())).await, "status 200");
    let other = HttpCheck {
        identity: Some((made.server.0.clone(), all[0].server.1.clone())),
        ..check
    };
    unknown(
        run(CheckKind::Http(other.into())).await,
        "key and certificate do not belong together",
    );
}

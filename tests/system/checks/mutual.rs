//! Client certificates, and TCP checks that send text over TLS, against servers that require a
//! certificate: OpenSSL's `s_server`, and nginx for redirects.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use pointsman_config::{
    CheckKind, HttpCheck, HttpExpect, Match, TcpCheck, TcpTls, TlsCheck, TlsVersion,
};

use crate::checks::nginx::Nginx;
use crate::checks::{at, fails, http, passes, run, unknown};
use crate::common::servers::{Certificates, certificates};
use crate::common::{Program, Scratch, find, ports, until};

type Pair = Option<(PathBuf, PathBuf)>;

/// Requires a certificate of its own CA, and answers `HTTP/1.0 200 ok` to clients that have one.
struct Demanding {
    port: u16,
    _program: Program,
}

fn start(scratch: &Scratch, certificates: &Certificates, version: &str) -> Demanding {
    let openssl = find("openssl", "openssl", &[]);
    let port = ports::free();
    let mut command = Command::new(openssl);
    command.args([
        "s_server",
        "-www",
        "-Verify",
        "1",
        "-verify_return_error",
        version,
    ]);
    command.args(["-accept", &format!("127.0.0.1:{port}")]);
    command
        .arg("-cert")
        .arg(&certificates.server.0)
        .arg("-key")
        .arg(&certificates.server.1);
    command.arg("-CAfile").arg(&certificates.ca);
    let program = Program::start(
        &mut command,
        "s_server",
        &scratch.path().join("s_server.log"),
    );
    until("s_server", Duration::from_secs(20), || {
        std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    Demanding {
        port,
        _program: program,
    }
}

#[tokio::test]
async fn a_server_that_demands_a_certificate_gets_it() {
    let [scratch, strange] = ["mutual", "mutual-strange"].map(Scratch::new);
    let own = certificates(scratch.path());

    // A certificate by an unknown CA with the same name, as after a CA was renewed.
    let stranger = certificates(strange.path()).client;
    for version in ["-tls1_2", "-tls1_3"] {
        let server = start(&scratch, &own, version);
        let port = server.port;
        let web = |identity: Pair| {
            let get = http(&format!("https://localhost:{port}/"));
            CheckKind::Http(
                HttpCheck {
                    ca: Some(own.ca.clone()),
                    identity,
                    ..get
                }
                .into(),
            )
        };

        let session = |identity: Pair| {
            CheckKind::Tls(TlsCheck {
                address: at("127.0.0.1", port),
                server_name: "localhost".to_owned(),
                ca: Some(own.ca.clone()),
                identity,
                min_validity: Duration::ZERO,
                min_version: TlsVersion::V1_2,
            })
        };

        let talk = |identity: Pair, name: &str, expect: Option<&str>| {
            let tls = TcpTls {
                server_name: name.to_owned(),
                ca: Some(own.ca.clone()),
                identity,
            };
            CheckKind::Tcp(TcpCheck {
                address: at("127.0.0.1", port),
                send: expect.map_or(Vec::new(), |_| b"GET / HTTP/1.0\r\n\r\n".to_vec()),
                expect: expect.map(|text| Match::Contains(text.into())),
                tls: Some(Box::new(tls)),
            })
        };

        let ours = || Some(own.client.clone());
        passes(run(web(ours())).await, "status 200");
        passes(run(session(ours())).await, "certificate valid for");
        passes(
            run(talk(ours(), "localhost", Some("200 ok"))).await,
            "heard `200 ok`",
        );
        passes(
            run(talk(ours(), "localhost", None)).await,
            "TLS established in ",
        );
        fails(
            run(talk(ours(), "localhost", Some("HTTP/1.0 500"))).await,
            "received `HTTP/1.0 200 ok",
        );
        fails(
            run(talk(ours(), "other.example", None)).await,
            "is not accepted",
        );
        for other in [None, Some(stranger.clone())] {
            let refused = "does not accept our certificate";

            // Without a certificate TLS 1.2 answers with an alert that can have many causes (RFC
            // 5246 §7.4.6).
            if other.is_none() && version == "-tls1_2" {
                fails(run(web(other.clone())).await, "aborts the handshake");
                continue;
            }

            unknown(run(web(other.clone())).await, refused);
            unknown(
                run(talk(other.clone(), "localhost", Some("200 ok"))).await,
                refused,
            );
            if other.is_some() {
                unknown(run(session(other.clone())).await, refused);
                unknown(run(talk(other, "localhost", None)).await, refused);
            }
        }

        // A missing key file is a fault on the daemon's side.
        let lost = Some((own.client.0.clone(), scratch.path().join("no.key")));
        unknown(run(web(lost.clone())).await, "cannot prepare TLS");
        unknown(
            run(talk(lost, "localhost", None)).await,
            "cannot prepare TLS",
        );
        let mixed = Some((own.client.0.clone(), own.server.1.clone()));
        unknown(run(session(mixed)).await, "does not fit");
    }
}

#[tokio::test]
async fn a_rejection_is_unknown_while_our_certificate_is_expired() {
    let nginx = Nginx::start();
    let scratch = Scratch::new("expired");
    let key = rcgen::KeyPair::generate().unwrap();
    let mut parameters = rcgen::CertificateParams::default();
    parameters.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let expired = (
        scratch.path().join("client.pem"),
        scratch.path().join("client.key"),
    );
    std::fs::write(&expired.0, parameters.self_signed(&key).unwrap().pem()).unwrap();
    std::fs::write(&expired.1, key.serialize_pem()).unwrap();
    let get = |path: &str, identity: &(PathBuf, PathBuf)| {
        let get = http(&format!("https://localhost:{}{path}", nginx.tls));
        let ca = Some(nginx.certificates.ca.clone());
        run(CheckKind::Http(
            HttpCheck {
                ca,
                identity: Some(identity.clone()),
                ..get
            }
            .into(),
        ))
    };

    // nginx answers this path with 400, as it answers a certificate that it cannot verify.
    unknown(
        get("/%00", &expired).await,
        "our client certificate expired at 2020",
    );
    fails(get("/%00", &nginx.certificates.client).await, "status 400");
    fails(get("/no-such-page", &expired).await, "status 404");
}

#[tokio::test]
async fn a_server_without_tls_fails_the_check() {
    let nginx = Nginx::start();
    let tls = TcpTls {
        server_name: "localhost".to_owned(),
        ca: Some(nginx.certificates.ca.clone()),
        identity: None,
    };
    let talk = |port| {
        CheckKind::Tcp(TcpCheck {
            address: at("127.0.0.1", port),
            send: b"GET /healthz HTTP/1.0\r\n\r\n".to_vec(),
            expect: Some(Match::Contains(b"green".to_vec())),
            tls: Some(Box::new(tls.clone())),
        })
    };

    passes(run(talk(nginx.tls)).await, "heard `green`");
    fails(run(talk(nginx.plain)).await, "does not speak TLS");
}

#[tokio::test]
async fn the_client_certificate_is_sent_only_to_the_configured_origin() {
    let nginx = Nginx::start();
    let who = |port: u16, path: &str, identity: Pair, wanted: &str| {
        CheckKind::Http(
            HttpCheck {
                ca: Some(nginx.certificates.ca.clone()),
                identity,
                redirects: 1,
                expect: HttpExpect {
                    body: Some(Match::Equals(wanted.to_owned())),
                    ..HttpExpect::default()
                },
                ..http(&format!("https://127.0.0.1:{port}{path}"))
            }
            .into(),
        )
    };

    let ours = || Some(nginx.certificates.client.clone());
    passes(
        run(who(nginx.asking, "/who", ours(), "SUCCESS")).await,
        "status 200",
    );
    passes(
        run(who(nginx.asking, "/who", None, "NONE")).await,
        "status 200",
    );
    passes(
        run(who(nginx.asking, "/ask", ours(), "SUCCESS")).await,
        "status 200",
    );

    // The certificate is not shown to another origin.
    passes(
        run(who(nginx.tls, "/ask", ours(), "NONE")).await,
        "status 200",
    );
}

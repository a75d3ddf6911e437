//! Every kind of client completes a TLS handshake with the same servers that OpenSSL accepts.

use std::process::Command;
use std::sync::Arc;

use pointsman_base::Secret;
use pointsman_config::{Access, EtcdStore, HostPort, MailTls, PostgresTls};
use pointsman_io::{
    Contact, Net, TrustFiles, amqp, cql, etcd, kafka, mongodb, mysql, postgres, redis, smtp, web,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use crate::common::daemon::binary;
use crate::common::deployment::Deployment;
use crate::common::openssl::{Made, make};
use crate::common::{PATIENCE, Program, Scratch, until};

/// What a server sends before TLS, each with the number of bytes that it then reads.
type Prelude = &'static [(&'static [u8], usize)];

const MYSQL_GREETING: &[u8] =
    b"\x30\0\0\0\x0a8\0\x01\0\0\0abcdefgh\0\xff\xff\x08\0\0\xff\xff\x15\0\0\0\0\0\0\0\0\0\0ijklmnopqrst\0\0";
const CLIENTS: [(&str, Prelude); 11] = [
    ("web", &[]),
    ("store", &[]),
    ("redis", &[]),
    ("mongodb", &[]),
    ("cql", &[]),
    ("kafka", &[]),
    ("amqp", &[]),
    ("mail", &[]),
    (
        "starttls",
        &[
            (b"220 hello\r\n", 8),
            (b"250-hello\r\n250 STARTTLS\r\n", 10),
            (b"220 go\r\n", 0),
        ],
    ),
    ("mysql", &[(MYSQL_GREETING, 36)]),
    ("postgres", &[(b"", 8), (b"S", 0)]),
];

async fn connect(client: &str, address: &HostPort, files: &TrustFiles) {
    let contact = &mut Contact::new(PATIENCE);
    let net = &Net::new();
    let tls = Some(files);
    let ca = files.ca.as_deref();
    let url = format!("https://{address}").parse().unwrap();
    let user = "a";
    let password = &Secret::new("b");
    match client {
        "web" => {
            let request = web::Request {
                method: Default::default(),
                url,
                headers: Default::default(),
                body: None,
            };
            drop(web::send_trusting(net, request, ca, contact.deadline()).await);
        }
        "store" => {
            let access = Access {
                ca: files.ca.clone(),
                ..Access::default()
            };
            let store = EtcdStore {
                endpoints: vec![url],
                prefix: String::new(),
                access,
                user: None,
                lease: PATIENCE,
                secret: None,
                retain_history: None,
            };
            drop(etcd::Client::connect(&store).await);
        }
        "redis" => drop(
            redis::ask(
                contact,
                net,
                &redis::Login {
                    address,
                    user: None,
                    password: None,
                    tls,
                },
                &[&["PING"]],
            )
            .await,
        ),
        "mongodb" => drop(mongodb::Session::open(contact, net, address, tls).await),
        "cql" => drop(
            cql::log_in(
                contact,
                net,
                cql::Target {
                    address,
                    tls,
                    plain: None,
                },
            )
            .await,
        ),
        "kafka" => drop(
            kafka::Broker::connect(
                contact,
                net,
                kafka::Target {
                    address,
                    tls,
                    login: None,
                },
            )
            .await,
        ),
        "amqp" => drop(
            amqp::publish(
                contact,
                net,
                amqp::Target {
                    address,
                    tls,
                    user,
                    password,
                    vhost: "/",
                    queue: "q",
                },
            )
            .await,
        ),
        "mail" => drop(smtp::connect(contact, net, address, (MailTls::Always, files), "a").await),
        "starttls" => {
            drop(smtp::connect(contact, net, address, (MailTls::Starttls, files), "a").await);
        }
        "mysql" => drop(
            mysql::Session::open(
                contact,
                net,
                &mysql::Login {
                    address,
                    user,
                    password: None,
                    tls,
                },
            )
            .await,
        ),
        _ => {
            let login = postgres::Login {
                address,
                pinned: None,
                user,
                database: user,
                tls: PostgresTls::VerifyFull,
                ca,
                identity: None,
                password: None,
                application_name: user,
            };
            drop(postgres::Session::open(contact, net, &login).await);
        }
    }
}

/// It shows even certificates that rustls cannot read.
fn acceptor(made: &Made) -> TlsAcceptor {
    let provider = Arc::new(pointsman_io::crypto_provider());
    let key = provider
        .key_provider
        .load_private_key(PrivateKeyDer::from_pem_file(&made.server.1).unwrap());
    let shown = CertifiedKey::new(
        vec![CertificateDer::from_pem_file(&made.server.0).unwrap()],
        key.unwrap(),
    );
    let builder =
        rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let mut config = builder
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(shown)));
    config.send_tls13_tickets = 0;
    Arc::new(config).into()
}

#[tokio::test]
async fn every_client_trusts_the_same_servers_as_openssl() {
    let scratch = Scratch::new("clients");
    for made in make(scratch.path()) {
        let mut openssl = Command::new("openssl");
        openssl.args([
            "verify",
            "-purpose",
            "sslserver",
            "-verify_hostname",
            "localhost",
            "-trusted",
        ]);
        let expected = openssl
            .arg(&made.ca)
            .arg(&made.server.0)
            .output()
            .unwrap()
            .status
            .success();
        let acceptor = &acceptor(&made);
        let files = TrustFiles::ca(Some(&made.ca));
        for (client, prelude) in CLIENTS {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = HostPort {
                host: "localhost".to_owned(),
                port: listener.local_addr().unwrap().port(),
            };
            let server = async move {
                let (mut stream, _) = listener.accept().await.unwrap();
                for (sent, awaited) in prelude {
                    stream.write_all(sent).await.unwrap();
                    stream.read_exact(&mut vec![0; *awaited]).await.unwrap();
                }
                acceptor.accept(stream).await.map(drop)
            };

            let (handshake, ()) = tokio::join!(server, Box::pin(connect(client, &address, &files)));
            assert_eq!(
                handshake.is_ok(),
                expected,
                "{client}, {}: {handshake:?}",
                made.how
            );
        }
    }
}

#[test]
fn mail_is_sent_over_tls_with_a_login() {
    let mut site = Deployment::new("mail-tls", &["eu", "us"]).with_port("mail");
    let made = make(site.daemon.directory()).remove(0);
    let port = site.address("mail").port();
    let (certificate, key) = &made.server;
    let server = format!(
        "import ssl, time
from aiosmtpd import controller, handlers
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain({certificate:?}, {key:?})
controller.Controller(handlers.Debugging(), '127.0.0.1', {port}, ready_timeout=60, tls_context=tls, auth_required=True,
                      auth_callback=lambda _, *login: login == (b'ada', b'secret')).start()
time.sleep(600)"
    );
    let log = site.daemon.directory().join("mail.log");
    let _server = Program::start(
        Command::new("/usr/bin/python3").args(["-uc", &server]),
        "mail",
        &log,
    );
    until("the mail server", PATIENCE, || {
        std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    site.write("password", "secret");
    site.configure(&format!(
        "channels: {{mail: {{mail: {{server: 'localhost:{port}', username: ada, password: {{file: \
         password}}, from: a@example.com, to: [b@example.com]}}}}}}"
    ));
    let mut command = binary();
    command.env("SSL_CERT_FILE", &made.ca);
    site.start_by(command);
    site.daemon.run(&["channel", "test"]);
    assert!(site.daemon.read("mail.log").contains("To: b@example.com"));
}

//! A deployment with an API listener, and a client for it.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use pointsman_admin::new_token;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::{Value, json};

use crate::common::daemon::{CommandOutput, binary};
use crate::common::deployment::Deployment;
pub use crate::common::deployment::SHOP;

pub const PATIENCE: Duration = Duration::from_secs(30);

const WORKFLOW: &str = "\
version: 1
name: NAME
stages:
  ask: {agent: approval, timeout: 10m, spec: {question: \"Move?\", persons: 2}}
  dial: {agent: dial, spec: {service: SERVICE}}
";

pub type Ca = CertifiedIssuer<'static, KeyPair>;

/// A [`Deployment`] in `eu`, `us` and `ap` with an API listener, its CA, and a token for each role.
pub struct Site {
    deployment: Deployment,
    pub api: String,
    pub http: String,
    pub ca: Ca,
    tokens: BTreeMap<String, String>,
}

impl Deref for Site {
    type Target = Deployment;

    fn deref(&self) -> &Deployment {
        &self.deployment
    }
}

impl DerefMut for Site {
    fn deref_mut(&mut self) -> &mut Deployment {
        &mut self.deployment
    }
}

pub fn new_ca() -> Ca {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
        .distinguished_name
        .push(rcgen::DnType::CommonName, "test CA");

    // Python 3.13 requires a CA's key usage, and the identifier of its key in the certificates that
    // it issues.
    params.key_usages = vec![rcgen::KeyUsagePurpose::KeyCertSign];
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// A certificate and its key in one PEM text.
pub fn issue(ca: &Ca, names: &[&str], until: i32) -> String {
    let mut params =
        CertificateParams::new(names.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
    params.not_after = rcgen::date_time_ymd(until, 1, 1);
    params.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate().unwrap();
    params.signed_by(&key, ca).unwrap().pem() + &key.serialize_pem()
}

impl Site {
    /// Each of the `roles` gets a person, a credential and a token file of the same name. `more`:
    /// further keys of `api`.
    pub fn start(name: &str, roles: &[(&str, &str)], more: &str) -> Self {
        let mut site = Self::prepare(name, roles, more);
        site.deployment.start();
        site
    }

    pub fn prepare(name: &str, roles: &[(&str, &str)], more: &str) -> Self {
        let deployment = Deployment::new(name, &["eu", "us", "ap"])
            .with_port("api")
            .with_port("http");
        let daemon = &deployment.daemon;
        let ca = new_ca();
        let [api, http] = ["api", "http"].map(|port| deployment.address(port).to_string());
        let [eu, us, ap] =
            ["eu", "us", "ap"].map(|it| format!("{{layers: {{reach: [{{tcp: \"<{it}>\"}}]}}}}"));
        daemon.write("ca.pem", &ca.pem());
        daemon.write("clients.pem", &ca.pem());
        daemon.write(
            "api.pem",
            &issue(&ca, &["127.0.0.1", "api.example.com"], 2090),
        );
        for (name, service) in [("move", "shop"), ("other", "blog")] {
            daemon.write(
                &format!("{name}.yaml"),
                &WORKFLOW.replace("NAME", name).replace("SERVICE", service),
            );
        }

        let mut tokens = BTreeMap::new();
        let mut entries = String::new();
        let mut credentials = String::new();
        for (name, role) in roles {
            let new = new_token().unwrap();
            entries += &format!("    {name}: {role}\n");
            credentials += &format!(
                "    {name}: {{person: {name}, token_sha256: \"{}\", expires: 2090-01-01, roles: \
                 [{name}]}}\n",
                new.sha256
            );
            daemon.write(&format!("{name}.token"), &new.token);
            tokens.insert((*name).to_owned(), new.token);
        }

        let config = format!(
            "\
listen: {{dns: [\"127.0.0.1:0\"], control: control.sock, api: \"{api}\", http: \"{http}\"}}
defaults: {{check: {{interval: 10s, rise: 1}}}}
regions: {{eu: {eu}, us: {us}, ap: {ap}}}
services:
  shop: {{names: [{SHOP}], policy: {{failover: [eu, us]}}, answers: {{eu: 192.0.2.1, us: 192.0.2.2}}}}
  blog:
    names: [blog.gtm.example.com]
    policy: {{failover: [eu, us, ap]}}
    answers: {{eu: 192.0.2.1, us: 192.0.2.2, ap: 192.0.2.3}}
workflows: [{{file: move.yaml}}, {{file: other.yaml}}]
api:
  tls: {{certificate: api.pem, key: api.pem}}
  client_ca: clients.pem
  {more}
  roles:
{entries}  credentials:
{credentials}"
        );
        deployment.configure(&config);
        Self {
            deployment,
            api,
            http,
            ca,
            tokens,
        }
    }

    pub fn path(&self, file: &str) -> String {
        self.daemon.directory().join(file).display().to_string()
    }

    pub fn config(&self) -> String {
        self.daemon.read("pointsman.yaml")
    }

    #[track_caller]
    pub fn edit(&self, from: &str, to: &str) {
        self.daemon.edit(from, to);
    }

    pub fn add_credential(&self, entry: &str) {
        self.daemon
            .write("pointsman.yaml", &format!("{}    {entry}\n", self.config()));
    }

    #[track_caller]
    pub fn reload(&self) {
        self.daemon.run(&["reload"]);
    }

    /// The header with the token of a role.
    pub fn bearer(&self, role: &str) -> String {
        format!("authorization: Bearer {}\r\n", self.tokens[role])
    }

    /// Signs in with the token of a role, as a browser does. Returns the header with the cookie.
    pub fn session(&self, role: &str) -> String {
        self.connect()
            .ask("POST /v1/sign-in", &self.bearer(role), "")
            .cookie()
    }

    /// The status with which a request with these headers is answered.
    pub fn access(&self, headers: &str) -> u16 {
        self.connect().ask("GET /v1/whoami", headers, "").status
    }

    /// `identity`: a client certificate with its key.
    pub fn connect_to(&self, address: &str, identity: Option<&str>) -> Client {
        let mut roots = RootCertStore::empty();
        roots.add(self.ca.der().clone()).unwrap();
        let provider = Arc::new(pointsman_io::crypto_provider());
        let config =
            ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let config = config.unwrap().with_root_certificates(roots);
        let config = match identity.map(str::as_bytes) {
            None => config.with_no_client_auth(),
            Some(pem) => {
                let chain = vec![CertificateDer::from_pem_slice(pem).unwrap()];
                config
                    .with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(pem).unwrap())
                    .unwrap()
            }
        };

        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_nodelay(true).unwrap();
        let session =
            ClientConnection::new(Arc::new(config), "127.0.0.1".try_into().unwrap()).unwrap();
        Client(BufReader::new(StreamOwned::new(session, stream)))
    }

    pub fn connect(&self) -> Client {
        self.connect_to(&self.api, None)
    }

    pub fn order(&self, role: &str, what: &Value) -> Answer {
        let body = json!({"reason": "test", "what": what}).to_string();
        self.connect()
            .ask("POST /v1/orders", &self.bearer(role), &body)
    }

    /// Runs a command with the token of a role, and without a configuration.
    pub fn remote(&self, servers: &str, role: &str, arguments: &[&str]) -> CommandOutput {
        let ca = self.path("ca.pem");
        let token = self.path(&format!("{role}.token"));
        let options = [
            "-c",
            "/nowhere",
            "--server",
            servers,
            "--server-ca",
            &ca,
            "--token-file",
            &token,
        ];
        binary()
            .args(options)
            .args(arguments)
            .output()
            .unwrap()
            .into()
    }
}

/// A connection that stays open.
pub struct Client(pub BufReader<StreamOwned<ClientConnection, TcpStream>>);

#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    pub head: String,
    pub body: String,
}

impl Answer {
    /// The header that sends the answer's cookie back.
    #[track_caller]
    pub fn cookie(&self) -> String {
        let set = self
            .head
            .lines()
            .find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next());
        format!(
            "cookie: other=1; {}\r\n",
            set.unwrap_or_else(|| panic!("{self:?}"))
        )
    }

    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap()
    }
}

impl Client {
    /// `request`: the method and the path.
    pub fn ask(&mut self, request: &str, headers: &str, body: &str) -> Answer {
        self.send(&format!(
            "{request} HTTP/1.1\r\nhost: api.example.com\r\n\
             {headers}content-type: application/json\r\n\
             content-length: {}\r\n\r\n{body}",
            body.len()
        ));
        self.answer()
            .unwrap_or_else(|| panic!("{request} has no answer"))
    }

    pub fn send(&mut self, text: &str) {
        self.0.get_mut().write_all(text.as_bytes()).unwrap();
    }

    /// `None`: the server has closed the connection.
    pub fn answer(&mut self) -> Option<Answer> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            match self.0.read_line(&mut head) {
                Err(why) if why.kind() == std::io::ErrorKind::WouldBlock => {
                    panic!("the connection stays open")
                }
                Ok(0) | Err(_) => return None,
                Ok(_) => {}
            }
        }

        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        self.0.read_exact(&mut body).ok()?;
        Some(Answer {
            status: head[9..12].parse().unwrap(),
            head,
            body: String::from_utf8(body).unwrap(),
        })
    }
}

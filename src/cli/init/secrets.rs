//! New passwords and certificates.

use pointsman_admin::{NewToken, new_token};
use pointsman_io::Clock;
use pointsman_scaffold::{ConsoleLogin, SecretSource};
use rcgen::{CertificateParams, DnType, KeyPair};

use crate::cli::bundle::LIFETIME;

pub(super) struct SystemSecrets;

impl SecretSource for SystemSecrets {
    fn random(&self) -> Result<[u8; 32], String> {
        let random = ring::rand::generate(&ring::rand::SystemRandom::new());
        Ok(random
            .map_err(|_| "the system has no random numbers")?
            .expose())
    }

    fn scram_verifier(&self, password: &str) -> String {
        postgres_protocol::password::scram_sha_256(password.as_bytes())
    }

    fn console_login(&self) -> Result<ConsoleLogin, String> {
        let NewToken { token, sha256 } = new_token()?;
        let expires = Clock.now().wall + LIFETIME;
        Ok(ConsoleLogin {
            token,
            sha256,
            expires: expires.strftime("%Y-%m-%d").to_string(),
        })
    }

    /// The certificate is valid for centuries. Clients trust only this one file, and nothing would
    /// renew it.
    fn certificate(&self, hosts: Vec<String>) -> Result<[String; 2], String> {
        let made = CertificateParams::new(hosts).and_then(|mut subject| {
            subject
                .distinguished_name
                .push(DnType::CommonName, "Pointsman");
            let key = KeyPair::generate()?;
            Ok([subject.self_signed(&key)?.pem(), key.serialize_pem()])
        });
        made.map_err(|why| format!("cannot make a certificate: {why}"))
    }
}

//! Private keys as text: PKCS#8 in PEM, and the formats of BIND and ldns.

use pointsman_base::{base64, from_base64};
use pointsman_sign::{Algorithm, Flags, Pkcs8};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject as _;

/// Characters of base 64 per line (RFC 7468 §2).
const LINE: usize = 64;
/// Encodes a private key as PEM.
pub(super) fn write(key: &Pkcs8) -> String {
    let base64 = base64(key.reveal());
    let mut text = String::from("-----BEGIN PRIVATE KEY-----\n");
    let mut rest = base64.as_str();
    while !rest.is_empty() {
        let (line, after) = rest.split_at(rest.len().min(LINE));
        text.push_str(line);
        text.push('\n');
        rest = after;
    }

    text.push_str("-----END PRIVATE KEY-----\n");
    text
}

/// Decodes a private key from PEM.
pub(super) fn read(text: &[u8]) -> Result<Pkcs8, String> {
    PrivatePkcs8KeyDer::from_pem_slice(text)
        .map(|der| Pkcs8::new(der.secret_pkcs8_der()))
        .map_err(|why| format!("not a PKCS#8 key in PEM (`-----BEGIN PRIVATE KEY-----`): {why}"))
}

/// A key made by another program.
pub(super) struct ForeignKey {
    pub(super) algorithm: Algorithm,
    pub(super) flags: Flags,
    pub(super) key: Pkcs8,
}

/// Reads a key from the two files that `dnssec-keygen` and `ldns-keygen` write: `.private`, and
/// `.key` for the public half and the flags.
pub(super) fn read_foreign(private: &str, public: &str) -> Result<ForeignKey, String> {
    let field = |name: &str| {
        private
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
            .map(str::trim)
    };
    let number = field("Algorithm").and_then(|text| text.split_whitespace().next()?.parse().ok());
    let number: u8 = number.ok_or("the .private file names no algorithm")?;
    let algorithm = Algorithm::from_number(number).ok_or_else(|| {
        format!("algorithm {number} is not supported; ECDSAP256SHA256 (13) and ED25519 (15) are")
    })?;
    let secret = field("PrivateKey").and_then(|text| {
        let mut secret = decode([text])?;
        // An ECDSA key is written as a number, so one in 256 lacks a leading zero byte.
        if algorithm == Algorithm::EcdsaP256Sha256 && (28..32).contains(&secret.len()) {
            secret.splice(..0, vec![0; 32 - secret.len()]);
        }
        <[u8; 32]>::try_from(secret).ok()
    });
    let secret = secret.ok_or("the .private file has no valid `PrivateKey:`")?;

    // The record has the form "example. 3600 IN DNSKEY 257 3 13 base64 base64 ; comment". Comments
    // may also have lines of their own.
    let line = public
        .lines()
        .map(|line| line.split(';').next().unwrap_or_default());
    let mut words = line
        .flat_map(str::split_whitespace)
        .skip_while(|word| *word != "DNSKEY")
        .skip(1);
    let flags = match words.next() {
        Some("256") => Flags::Zone,
        Some("257") => Flags::SecureEntryPoint,
        other => {
            return Err(format!(
                "the .key file has flags {}, not 256 or 257",
                other.unwrap_or("none")
            ));
        }
    };

    let public = decode(words.skip(2)).ok_or("the .key file has no valid public key")?;
    let none = "the public key has the wrong length";
    let key = match algorithm {
        Algorithm::EcdsaP256Sha256 => {
            Pkcs8::p256(&secret, public.as_slice().try_into().map_err(|_| none)?)
        }
        Algorithm::Ed25519 => Pkcs8::ed25519(&secret),
    };
    Ok(ForeignKey {
        algorithm,
        flags,
        key,
    })
}

fn decode<'a>(words: impl IntoIterator<Item = &'a str>) -> Option<Vec<u8>> {
    from_base64(words.into_iter().collect::<String>())
}

#[cfg(test)]
mod tests {
    use pointsman_sign::SigningKey;

    use super::*;

    #[test]
    fn an_ecdsa_key_without_its_leading_zero_is_read() {
        let public = format!("example. DNSKEY 257 3 13 {}AQ==", "AQEB".repeat(21));
        let key = |secret: String| {
            read_foreign(&format!("Algorithm: 13\nPrivateKey: {secret}"), &public)
                .unwrap()
                .key
        };
        let short = "AQEB".repeat(10) + "AQ==";
        let whole = format!("AAEB{}AQE=", "AQEB".repeat(9));
        assert_eq!(key(short).reveal(), key(whole).reveal());
    }

    #[test]
    fn what_is_written_reads_back() {
        for algorithm in [Algorithm::EcdsaP256Sha256, Algorithm::Ed25519] {
            let random = ring::rand::SystemRandom::new();
            let (_, document) = SigningKey::generate(algorithm, Flags::Zone, &random).unwrap();
            let text = write(&document);
            assert!(text.lines().all(|line| line.len() <= LINE));
            assert_eq!(read(text.as_bytes()).unwrap().reveal(), document.reveal());
        }
        assert!(read(b"words").unwrap_err().contains("PEM"));
    }
}

//! Keys that two servers share to sign their messages (RFC 8945 §5.2, §6).

use std::fmt;
use std::sync::Arc;

use ::hmac::{Hmac, KeyInit as _, Mac as _};
use md5::Md5;
use pointsman_config::TsigAlgorithm;
use pointsman_wire::Name;
use ring::hmac;

/// Shortest secret accepted, in octets: RFC 8945 §8 recommends as many as the algorithm's
/// output has, but 128 bits are already impossible to guess.
pub const SECRET_OCTETS_MIN: usize = 16;

/// A shared key and its name.
pub struct NamedSecret {
    name: Name,
    algorithm: TsigAlgorithm,
    secret: Secret,
}

enum Secret {
    Md5(Hmac<Md5>),
    Sha(hmac::Key),
}

impl NamedSecret {
    /// Creates a key from its secret.
    pub fn new(name: Name, algorithm: TsigAlgorithm, secret: &[u8]) -> Self {
        let sha = |hash| Secret::Sha(hmac::Key::new(hash, secret));
        let secret = match algorithm {
            TsigAlgorithm::Md5 => {
                Secret::Md5(Hmac::new_from_slice(secret).expect("HMAC takes keys of any length"))
            }
            TsigAlgorithm::Sha1 => sha(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
            TsigAlgorithm::Sha256 => sha(hmac::HMAC_SHA256),
            TsigAlgorithm::Sha384 => sha(hmac::HMAC_SHA384),
            TsigAlgorithm::Sha512 => sha(hmac::HMAC_SHA512),
        };

        Self {
            name,
            algorithm,
            secret,
        }
    }

    /// Its name in wire form and lower case.
    pub fn name(&self) -> &[u8] {
        self.name.as_wire()
    }

    /// The name of its algorithm in wire form.
    pub fn algorithm(&self) -> &'static [u8] {
        match self.algorithm {
            TsigAlgorithm::Md5 => b"\x08hmac-md5\x07sig-alg\x03reg\x03int\x00",
            TsigAlgorithm::Sha1 => b"\x09hmac-sha1\x00",
            TsigAlgorithm::Sha256 => b"\x0bhmac-sha256\x00",
            TsigAlgorithm::Sha384 => b"\x0bhmac-sha384\x00",
            TsigAlgorithm::Sha512 => b"\x0bhmac-sha512\x00",
        }
    }

    /// Length of its signatures in octets.
    pub(crate) fn mac_octets(&self) -> usize {
        match &self.secret {
            Secret::Md5(_) => 16,
            Secret::Sha(key) => key.algorithm().digest_algorithm().output_len(),
        }
    }

    /// The signature over these octets.
    pub(super) fn mac(&self, octets: &[u8]) -> Vec<u8> {
        match &self.secret {
            Secret::Md5(key) => key
                .clone()
                .chain_update(octets)
                .finalize()
                .into_bytes()
                .to_vec(),
            Secret::Sha(key) => hmac::sign(key, octets).as_ref().to_vec(),
        }
    }
}

impl fmt::Debug for NamedSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({}, {:?})", self.name, self.algorithm)
    }
}

/// All configured keys.
#[derive(Clone, Debug, Default)]
pub struct TsigKeys(Vec<Arc<NamedSecret>>);

impl TsigKeys {
    /// Collects these keys.
    pub fn new(keys: impl IntoIterator<Item = NamedSecret>) -> Self {
        Self(keys.into_iter().map(Arc::new).collect())
    }

    /// The key of this name, given in wire form and lower case.
    pub fn find(&self, name: &[u8]) -> Option<&Arc<NamedSecret>> {
        self.0.iter().find(|key| key.name() == name)
    }
}

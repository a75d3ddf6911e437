//! The cryptography of all TLS connections.

use rustls::crypto::{CryptoProvider, ring};

/// The algorithms of ring, which also signs zones and verifies logins.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but another provider would be a second library"
)]
pub fn crypto_provider() -> CryptoProvider {
    ring::default_provider()
}

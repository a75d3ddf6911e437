//! Reads the secrets for DNS cookies when a configuration is loaded.

use std::sync::OnceLock;

use pointsman_base::{Diagnostics, Secret};
use pointsman_config::{Config, CookieHandling};
use pointsman_io::{is_withheld, read_secret_now};
use pointsman_table::{COOKIE_SECRET_OCTETS, CookieSecret};
use ring::rand::SystemRandom;

/// The secrets from which DNS cookies are computed. If the configuration names none, a random one
/// is used until the process ends, so that a reload invalidates no client's cookie.
pub(super) fn cookie_secrets(config: &Config, diagnostics: &mut Diagnostics) -> Vec<CookieSecret> {
    let cookies = &config.dns_options.cookies;
    if cookies.handling == CookieHandling::Off {
        return Vec::new();
    }
    if cookies.secrets.is_empty() {
        return random_secret().into_iter().collect();
    }

    let mut secrets = Vec::new();
    for (place, location) in &cookies.secrets {
        match read_secret_now(place) {
            Ok(secret) => match parse(&secret) {
                Some(secret) => secrets.push(secret),
                None => {
                    diagnostics
                        .error(
                            location,
                            format!("the secret in {place} is not 32 hexadecimal digits"),
                        )
                        .help("`openssl rand -hex 16` makes one");
                }
            },
            Err(_) if is_withheld(config, place) => secrets.extend(random_secret()),
            Err(why) => {
                diagnostics.error(location, why.description);
            }
        }
    }

    secrets
}

fn parse(secret: &Secret) -> Option<CookieSecret> {
    let digits = secret.reveal().trim();
    let mut octets = [0; COOKIE_SECRET_OCTETS];
    if digits.len() != octets.len() * 2 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }

    for (octet, two) in octets.iter_mut().zip(digits.as_bytes().as_chunks::<2>().0) {
        *octet = u8::from_str_radix(std::str::from_utf8(two).ok()?, 16).ok()?;
    }

    Some(CookieSecret(octets))
}

/// The random secret of this process. `None` if the system has no randomness: then there are no
/// cookies.
fn random_secret() -> Option<CookieSecret> {
    static SECRET: OnceLock<Option<CookieSecret>> = OnceLock::new();
    *SECRET.get_or_init(|| {
        let random = ring::rand::generate(&SystemRandom::new()).ok()?;
        Some(CookieSecret(random.expose()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_32_hexadecimal_digits() {
        let parse = |text: &str| parse(&Secret::new(text)).map(|secret| secret.0);
        let expected: [u8; 16] = std::array::from_fn(|nth| nth as u8 * 0x11);
        assert_eq!(parse("00112233445566778899aAbBcCdDeEfF"), Some(expected));
        assert_eq!(parse(" 00112233445566778899aabbccddeeff\n"), Some(expected));
        for bad in [
            "",
            "00112233445566778899aabbccddeef",
            "+0112233445566778899aabbccddeeff",
            "0x112233445566778899aabbccddeeff",
            "0011223344556677",
        ] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_random_secret_stays_until_the_process_ends() {
        let secret = random_secret().unwrap();
        assert!(random_secret() == Some(secret) && secret.0 != [0; 16]);
        assert_eq!(format!("{secret:?}"), "(secret)");
    }
}

//! Server cookies (RFC 7873), in the format that all servers of one address can share (RFC 9018
//! §4). Sizes are in bits:
//!
//! ```text
//! version 8 │ reserved 24 │ timestamp 32 │ SipHash-2-4 of client cookie, these fields and client address 64
//! ```
//! A client that returns our cookie receives what we send to its address, so the address is not
//! forged.

use std::hash::Hasher;
use std::net::IpAddr;

use pointsman_table::CookieSecret;
use pointsman_wire::{CLIENT_COOKIE_OCTETS, Cookie};
use siphasher::sip::SipHasher24;

/// Length of our server cookies (RFC 9018 §4).
const SERVER_COOKIE_OCTETS: usize = 16;
/// Length of client cookie and server cookie together, as a reply contains them.
pub(super) const COOKIE_OCTETS: usize = CLIENT_COOKIE_OCTETS + SERVER_COOKIE_OCTETS;
/// The only version defined so far.
const VERSION: u8 = 1;
/// A cookie is accepted for this many seconds (RFC 9018 §4.3).
const AGE_MAX: i32 = 3600;
/// A cookie's timestamp may be this many seconds in the future, to allow for clock skew between
/// servers.
const AHEAD_MAX: i32 = 300;
/// A cookie older than this many seconds, half an hour, is replaced by a new one (RFC 9018 §4.3).
const FRESH: i32 = 1800;

/// What a client's cookie says about its address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CookieStatus {
    /// The client sent no cookie, or we have no secrets to make cookies with.
    Missing,
    /// The client sent its own cookie, but no server cookie.
    New,
    /// The client returned a server cookie that is not ours, or has expired.
    Wrong,
    /// The client returned our server cookie, which proves its address.
    Known,
}

/// Checks the cookie that a client sent, and makes the one for the reply: the client's own,
/// followed by ours.
///
/// The first of the `secrets` makes cookies, all of them are accepted. Without secrets there are no
/// cookies.
#[inline]
pub(super) fn check_and_renew(
    cookie: &Cookie<'_>,
    client: IpAddr,
    now: u32,
    secrets: &[CookieSecret],
) -> (CookieStatus, Option<[u8; COOKIE_OCTETS]>) {
    let Some((first, others)) = secrets.split_first() else {
        return (CookieStatus::Missing, None);
    };

    let cookie_status = match cookie.server.split_first_chunk::<8>() {
        None => CookieStatus::New,
        Some((head, hash)) => {
            let [version, _, _, _, when @ ..] = *head;

            // Serial number arithmetic (RFC 1982), so that nothing breaks when the timestamp
            // overflows in 2106.
            let age = now.wrapping_sub(u32::from_be_bytes(when)) as i32;
            let made_with = |secret: &CookieSecret| {
                hash == cookie_hash(&cookie.client, head, client, secret).as_slice()
            };
            if version != VERSION || !(-AHEAD_MAX..=AGE_MAX).contains(&age) {
                CookieStatus::Wrong
            } else if made_with(first) {
                if age <= FRESH {
                    return (
                        CookieStatus::Known,
                        Some(reply_cookie(&cookie.client, head, hash)),
                    );
                }
                CookieStatus::Known
            } else if others.iter().any(made_with) {
                CookieStatus::Known
            } else {
                CookieStatus::Wrong
            }
        }
    };

    let [a, b, c, d] = now.to_be_bytes();
    let head = [VERSION, 0, 0, 0, a, b, c, d];
    (
        cookie_status,
        Some(reply_cookie(
            &cookie.client,
            &head,
            &cookie_hash(&cookie.client, &head, client, first),
        )),
    )
}

/// Hash of the cookie and the client's address. Only servers that know the secret can compute it
/// (RFC 9018 §4.4).
fn cookie_hash(
    own: &[u8; CLIENT_COOKIE_OCTETS],
    head: &[u8; 8],
    client: IpAddr,
    secret: &CookieSecret,
) -> [u8; 8] {
    let mut hasher = SipHasher24::new_with_key(&secret.0);
    hasher.write(own);
    hasher.write(head);
    match client {
        IpAddr::V4(address) => hasher.write(&address.octets()),
        IpAddr::V6(address) => hasher.write(&address.octets()),
    }
    hasher.finish().to_le_bytes()
}

fn reply_cookie(
    own: &[u8; CLIENT_COOKIE_OCTETS],
    head: &[u8; 8],
    hash: &[u8],
) -> [u8; COOKIE_OCTETS] {
    let mut reply_cookie = [0; COOKIE_OCTETS];
    for (place, octet) in reply_cookie
        .iter_mut()
        .zip(own.iter().chain(head).chain(hash))
    {
        *place = *octet;
    }
    reply_cookie
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(text: &str) -> Vec<u8> {
        (0..text.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
            .collect()
    }

    fn secret(text: &str) -> CookieSecret {
        CookieSecret(hex(text).try_into().unwrap())
    }

    /// The status of a client that sends this cookie, and the cookie that it gets back, in
    /// hexadecimal.
    fn try_it(
        sent: &str,
        client: &str,
        now: u32,
        secrets: &[CookieSecret],
    ) -> (CookieStatus, String) {
        let sent = hex(sent);
        let (own, server) = sent.split_first_chunk().unwrap();
        let cookie = Cookie {
            client: *own,
            server,
        };
        let (cookie_status, reply_cookie) =
            check_and_renew(&cookie, client.parse().unwrap(), now, secrets);
        let reply_cookie = reply_cookie.map(|reply_cookie| {
            reply_cookie
                .iter()
                .map(|octet| format!("{octet:02x}"))
                .collect()
        });
        (cookie_status, reply_cookie.unwrap_or_default())
    }

    const SECRET: &str = "e5e973e5a6b2a43f48e7dc849e37bfcf";
    const WHEN: u32 = 1_559_731_985;

    #[test]
    fn makes_the_cookies_of_rfc_9018_appendix_a() {
        let secrets = [secret(SECRET)];
        let made = "2464c4abcf10c957010000005cf79f111f8130c3eee29480";
        assert_eq!(
            try_it("2464c4abcf10c957", "198.51.100.100", WHEN, &secrets),
            (CookieStatus::New, made.to_owned())
        );

        // A.2: returned 40 minutes later, the cookie is valid and is renewed.
        let renewed = "2464c4abcf10c957010000005cf7a871d4a564a1442aca77";
        assert_eq!(
            try_it(made, "198.51.100.100", 1_559_734_385, &secrets),
            (CookieStatus::Known, renewed.to_owned())
        );

        // A.3: the reserved bits may have any value.
        let (cookie_status, _) = try_it(
            "fc93fc62807ddb8601abcdef5cf78f71a314227b6679ebf5",
            "203.0.113.203",
            1_559_727_985,
            &secrets,
        );
        assert_eq!(cookie_status, CookieStatus::Known);

        // A.4: IPv6, and a secret that has been replaced.
        let old = secret("dd3bdf9344b678b185a6f5cb60fca715");
        let new = secret("445536bcd2513298075a5d379663c962");
        let client = "2001:db8:220:1:59de:d0f4:8769:82b8";
        let made = "22681ab97d52c298010000005cf7c57926556bd0934c72f8";
        let renewed = "22681ab97d52c298010000005cf7c609a6bb79d16625507a";
        assert_eq!(
            try_it(made, client, 1_559_741_961, &[new, old]),
            (CookieStatus::Known, renewed.to_owned())
        );
        assert_eq!(
            try_it(made, client, 1_559_741_961, &[new]).0,
            CookieStatus::Wrong
        );
    }

    #[test]
    fn a_cookie_is_good_for_its_client_and_its_hour() {
        let secrets = [secret(SECRET)];
        let made = "2464c4abcf10c957010000005cf79f111f8130c3eee29480";
        let cookie_status =
            |sent: &str, client: &str, now: u32| try_it(sent, client, now, &secrets).0;
        for (after, expected) in [
            (0, CookieStatus::Known),
            (3600, CookieStatus::Known),
            (3601, CookieStatus::Wrong),
            (-300, CookieStatus::Known),
            (-301, CookieStatus::Wrong),
            (i32::MIN, CookieStatus::Wrong),
        ] {
            let now = WHEN.wrapping_add_signed(after);
            assert_eq!(
                cookie_status(made, "198.51.100.100", now),
                expected,
                "{after}"
            );
        }

        assert_eq!(
            cookie_status(made, "198.51.100.101", WHEN),
            CookieStatus::Wrong
        );

        // For half an hour the client gets the same cookie back, then a new one.
        assert_eq!(
            try_it(made, "198.51.100.100", WHEN + 1800, &secrets).1,
            made
        );
        assert_ne!(
            try_it(made, "198.51.100.100", WHEN + 1801, &secrets).1,
            made
        );

        // A cookie with any digit changed, or of another length, is not accepted.
        for at in 0..made.len() {
            let digit = if &made[at..=at] == "0" { "1" } else { "0" };
            let other = format!("{}{digit}{}", &made[..at], &made[at + 1..]);
            assert_ne!(
                cookie_status(&other, "198.51.100.100", WHEN),
                CookieStatus::Known,
                "{other}"
            );
        }

        for len in (32..48).step_by(2) {
            assert_eq!(
                cookie_status(&made[..len], "198.51.100.100", WHEN),
                CookieStatus::Wrong,
                "{len}"
            );
        }

        assert_eq!(
            cookie_status(&format!("{made}00"), "198.51.100.100", WHEN),
            CookieStatus::Wrong
        );

        // Without a secret there are no cookies.
        assert_eq!(
            try_it(made, "198.51.100.100", WHEN, &[]),
            (CookieStatus::Missing, String::new())
        );
    }
}

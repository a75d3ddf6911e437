//! Creates tokens, and finds the credential that a request presents.

use pointsman_base::{Timestamp, hex, listed};
use pointsman_config::{Api, ApiProof, Oidc};
use pointsman_io::ClientCa;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom as _, SystemRandom};
use rustls::pki_types::CertificateDer;

use super::caller::Whoami;
use super::denied::{Denied, Reason};
use super::provider::User;

/// Lets secret scanners recognise a token.
const PREFIX: &str = "pointsman_";
/// With this many random bytes a token cannot be found from its hash, so the hash needs no salt and
/// is no secret.
const TOKEN_BYTES: usize = 32;

/// A token, and the hash that the configuration stores.
pub struct NewToken {
    /// What a caller sends.
    pub token: String,
    /// The value of `token_sha256`.
    pub sha256: String,
}

/// Creates a token.
///
/// # Errors
/// The system has no random numbers.
pub fn new_token() -> Result<NewToken, String> {
    let token = format!("{PREFIX}{}", random_secret()?);
    Ok(NewToken {
        sha256: hash(&token),
        token,
    })
}

pub(super) fn random_secret() -> Result<String, String> {
    let mut bytes = [0; TOKEN_BYTES];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| "the system provides no random numbers")?;
    Ok(hex(&bytes))
}

pub(super) fn hash(token: &str) -> String {
    hex(digest(&SHA256, token.as_bytes()).as_ref()).to_ascii_lowercase()
}

/// The time that this takes depends on the token's hash, which tells nothing about a valid token.
pub(super) fn by_token(api: &Api, token: &str, now: Timestamp) -> Result<Whoami, Denied> {
    // Otherwise the hash of a password would work too.
    if token
        .strip_prefix(PREFIX)
        .is_none_or(|random| random.len() != 2 * TOKEN_BYTES)
    {
        return Err(
            Reason::WrongCredential.because("this is not a token from `pointsman api token`")
        );
    }
    by_proof(api, &[ApiProof::Token(hash(token))], "the token", now)
}

pub(super) fn by_certificate(
    api: &Api,
    ca: Option<&ClientCa>,
    chain: &[CertificateDer<'_>],
    now: Timestamp,
) -> Result<Whoami, Denied> {
    let names = ca
        .ok_or_else(|| "no CA is trusted".to_owned())
        .and_then(|ca| ca.names(chain, now));
    let names = names.map_err(|why| {
        Reason::WrongCredential.because(format!("the client certificate is refused: {why}"))
    })?;
    let what = format!("the client certificate for [{}]", names.join(", "));
    by_proof(
        api,
        &names
            .into_iter()
            .map(ApiProof::Certificate)
            .collect::<Vec<_>>(),
        &what,
        now,
    )
}

pub(super) fn by_user(api: &Api, oidc: &Oidc, user: &User) -> Result<Whoami, Denied> {
    let holder = Whoami::of_user(api, oidc, user);
    let why = match &user.groups {
        _ if !holder.roles.is_empty() => return Ok(holder),
        Some(groups) => {
            format!(
                "none of the groups [{}] is in `api.oidc.groups`",
                listed(&Vec::from_iter(groups))
            )
        }
        None => format!(
            "the provider names no groups in the claim `{}` of the ID token or of userinfo; check \
             `scopes` and `groups_claim`. Google sends no groups (use `sub` or `hd`), and Entra ID \
             omits more than 200 (use `roles`)",
            oidc.groups_claim
        ),
    };

    Err(Reason::Forbidden
        .because(format!("{} has no role: {why}", holder.owner))
        .of(holder))
}

pub(super) fn by_proof(
    api: &Api,
    proofs: &[ApiProof],
    what: &str,
    now: Timestamp,
) -> Result<Whoami, Denied> {
    let wrong =
        |why: &str| Reason::WrongCredential.because(format!("{what} {why} in `api.credentials`"));
    let mut found = api
        .credentials
        .iter()
        .filter(|(_, credential)| proofs.contains(&credential.proof));
    let (name, credential) = found.next().ok_or_else(|| wrong("matches no entry"))?;
    if found.next().is_some() {
        return Err(wrong("matches several entries"));
    }

    match credential.expires {
        Some(expires) if expires <= now => Err(Reason::Expired
            .because(format!("the credential `{name}` expired at {expires}"))
            .of(Whoami::of(api, name, credential))),
        _ => Ok(Whoami::of(api, name, credential)),
    }
}

//! Tokens and sessions that servers issued in exchange for a password or a signature. They are kept
//! until they expire or are refused, because issuing one costs the server more than the request
//! that needs it (etcd: a bcrypt of about 100 ms of CPU time).
//!
//! ```text
//! none ──issued──▶ good ──refused or expired──▶ none; no new login within LOGIN_BACKOFF of the last one
//!   └──denied──▶ denied ──after LOGIN_BACKOFF, or with another password──▶ none
//! ```

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pointsman_base::{Mono, Secret};
use tokio::sync::OwnedMutexGuard;

use super::{Clock, Deadline, Failure, show};

/// How long to wait before another login after a denied one, or after a token that was refused soon
/// after it was issued.
const LOGIN_BACKOFF: Duration = Duration::from_secs(10);
/// Most tokens kept, one for each member of a cluster. When the limit is reached all are dropped,
/// including those of former configurations.
const PLACES_MAX: usize = 4096;

/// All tokens. Cheap to clone; clones share them.
#[derive(Clone, Default, Debug)]
pub struct Tokens(Arc<Mutex<Places>>);

type Places = HashMap<String, Arc<tokio::sync::Mutex<Kept>>>;

/// Exclusive access to one token. Others who need it wait until it is there, instead of logging in
/// as well.
#[derive(Debug)]
pub struct TokenPlace(OwnedMutexGuard<Kept>);

#[derive(Default, Debug)]
struct Kept {
    /// The credential for which the token was issued. A different credential resets the state.
    credential: Option<Secret>,
    state: State,
}

#[derive(Default, Debug)]
enum State {
    #[default]
    None,
    Good {
        token: Secret,
        given: Mono,
        until: Option<Mono>,
    },
    /// The login was denied, or its token was refused soon after it was issued: no new login until
    /// `again`.
    Blocked { description: String, again: Mono },
}

impl Tokens {
    /// Waits for exclusive access to the token of `key`.
    ///
    /// # Errors
    /// Another probe is logging in, and that takes too long.
    pub async fn place(&self, key: &str, deadline: Deadline) -> Result<TokenPlace, Failure> {
        let held = deadline.bound(self.kept(key).lock_owned()).await;
        held.map(TokenPlace)
            .map_err(|_| Failure::unmeasured("another probe is still logging in"))
    }

    /// Access to the first unused token among those of `key`, with its full key: for sessions that
    /// serve only one request at a time.
    pub fn idle_place(&self, key: &str) -> (String, TokenPlace) {
        let mut number = 0u32;
        loop {
            let key = format!("{key} {number}");
            if let Ok(held) = self.kept(&key).try_lock_owned() {
                return (key, TokenPlace(held));
            }
            number += 1;
        }
    }

    fn kept(&self, key: &str) -> Arc<tokio::sync::Mutex<Kept>> {
        let mut places = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if places.len() >= PLACES_MAX && !places.contains_key(key) {
            places.clear();
        }
        Arc::clone(places.entry(key.to_owned()).or_default())
    }
}

impl TokenPlace {
    /// The token, if there is a good one. `None`: log in with `credential`, and
    /// [`keep`](Self::keep) the new token.
    ///
    /// # Errors
    /// It is too early for another login.
    pub fn token(&mut self, credential: &Secret) -> Result<Option<Secret>, Failure> {
        if self.0.credential.as_ref() != Some(credential) {
            *self.0 = Kept {
                credential: Some(credential.clone()),
                state: State::None,
            };
        }

        let now = Clock.mono();
        match &self.0.state {
            State::Good { token, until, .. } if until.is_none_or(|until| now < until) => {
                Ok(Some(token.clone()))
            }
            State::Blocked { description, again } if now < *again => {
                let left = show(again.since(now));
                Err(Failure::denied(format!(
                    "{description}; the next login is in {left}"
                )))
            }
            _ => Ok(None),
        }
    }

    /// Keeps a new token for `good_for`; with `None`, until it is refused.
    pub fn keep(&mut self, token: Secret, good_for: Option<Duration>) {
        let given = Clock.mono();
        self.0.state = State::Good {
            token,
            given,
            until: good_for.map(|span| given + span),
        };
    }

    /// Records that the login was denied.
    pub fn denied(&mut self, description: &str) {
        self.0.state = State::Blocked {
            description: description.to_owned(),
            again: Clock.mono() + LOGIN_BACKOFF,
        };
    }

    /// Records that the server refuses this token. If it was issued only recently, the next login
    /// has to wait.
    pub fn refused(&mut self, token: &Secret, description: &str) {
        if let State::Good {
            token: kept, given, ..
        } = &self.0.state
            && kept == token
        {
            let description = format!("a token that was just issued is refused: {description}");
            self.0.state = if Clock.mono().since(*given) < LOGIN_BACKOFF {
                State::Blocked {
                    description,
                    again: *given + LOGIN_BACKOFF,
                }
            } else {
                State::None
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FailureClass;

    async fn place(tokens: &Tokens) -> TokenPlace {
        tokens
            .place("etcd", Clock.deadline(Duration::from_secs(5)))
            .await
            .unwrap()
    }

    fn secret(text: &str) -> Secret {
        Secret::new(text)
    }

    #[tokio::test]
    async fn a_token_is_kept_until_it_is_refused_or_runs_out() {
        let tokens = Tokens::default();
        let mut here = place(&tokens).await;
        assert_eq!(here.token(&secret("password")).unwrap(), None);
        here.keep(secret("one"), None);
        drop(here);
        let mut here = place(&tokens.clone()).await;
        assert_eq!(
            here.token(&secret("password")).unwrap(),
            Some(secret("one"))
        );

        // Another password requires another login.
        assert_eq!(here.token(&secret("rotated")).unwrap(), None);
        here.keep(secret("two"), Some(Duration::ZERO));
        assert_eq!(
            here.token(&secret("rotated")).unwrap(),
            None,
            "it has run out"
        );
        here.keep(secret("three"), Some(Duration::from_secs(60)));
        assert_eq!(
            here.token(&secret("rotated")).unwrap(),
            Some(secret("three"))
        );

        // A late refusal of an earlier token does not affect the current one.
        here.refused(&secret("two"), "x");
        assert_eq!(
            here.token(&secret("rotated")).unwrap(),
            Some(secret("three"))
        );
    }

    #[tokio::test]
    async fn logins_back_off_after_a_denial() {
        let tokens = Tokens::default();
        let mut here = place(&tokens).await;
        assert_eq!(here.token(&secret("wrong")).unwrap(), None);
        here.denied("wrong password");
        let failure = here.token(&secret("wrong")).unwrap_err();
        assert_eq!(failure.class, FailureClass::Denied);
        assert!(
            failure
                .description
                .contains("wrong password; the next login is in"),
            "{failure}"
        );
        assert_eq!(
            here.token(&secret("right")).unwrap(),
            None,
            "a new password is tried at once"
        );
        here.keep(secret("token"), None);
        here.refused(&secret("token"), "invalid");
        let failure = here.token(&secret("right")).unwrap_err();
        assert!(
            failure
                .description
                .contains("just issued is refused: invalid"),
            "{failure}"
        );
    }

    #[tokio::test]
    async fn idle_sessions_are_exclusive() {
        let tokens = Tokens::default();
        let (first, mut one) = tokens.idle_place("session");
        let (second, _two) = tokens.idle_place("session");
        assert_ne!(first, second);
        assert_eq!(one.token(&secret("")).unwrap(), None);
        one.keep(secret("one"), None);
        drop(one);
        let (again, mut here) = tokens.idle_place("session");
        assert_eq!(
            (again, here.token(&secret("")).unwrap()),
            (first, Some(secret("one")))
        );
    }

    #[tokio::test]
    async fn concurrent_callers_share_one_token() {
        let tokens = Tokens::default();
        let here = place(&tokens).await;
        let late = tokens
            .place("etcd", Clock.deadline(Duration::from_millis(20)))
            .await;
        assert_eq!(late.unwrap_err().class, FailureClass::Unmeasured);
        assert!(
            tokens
                .place("another", Clock.deadline(Duration::from_millis(20)))
                .await
                .is_ok()
        );
        drop(here);
        place(&tokens).await;
    }
}

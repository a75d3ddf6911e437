//! The browsers that are signed in at one listener. A session remembers only who has signed in:
//! each request takes the roles from the current configuration.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pointsman_base::{Mono, legible};
use pointsman_config::{Api, ApiProof, Oidc};
use pointsman_decide::Revocations;
use pointsman_io::{Clock, Net};
use pointsman_log::warn;

use super::caller::Whoami;
use super::denied::{Denied, Reason};
use super::login::{self, hash};
use super::provider::{self, Failure, User};

/// Beyond these limits, a sign-in ends the oldest session of its credential, or the oldest of all.
const PER_CREDENTIAL_MAX: usize = 16;
const SESSIONS_MAX: usize = 4096;
/// How old the provider's last answer may be for reading, and for an order.
const READ_AGE_MAX: Duration = Duration::from_secs(60);
const ORDER_AGE_MAX: Duration = Duration::from_secs(5);
/// How long a request waits for the provider. An incident must be finished without it.
const PROVIDER_WAIT: Duration = Duration::from_secs(2);

/// By the hash of their cookie.
#[derive(Default)]
pub(super) struct Sessions(Mutex<HashMap<String, Arc<Session>>>);

pub(super) struct Session {
    /// As of the sign-in.
    pub(super) holder: Arc<Whoami>,
    basis: Basis,
    began: Mono,
    /// A revocation ends the session for good, even if it is lifted before the next request.
    times_barred: usize,
}

pub(super) enum Basis {
    Token(ApiProof),
    Provider(Arc<Vouched>),
}

/// A user for whom a provider vouches.
pub(super) struct Vouched {
    provider: Oidc,
    /// The provider's last answer.
    user: Mutex<Result<User, String>>,
    /// When the provider was last asked. It is locked meanwhile, because a refresh token may work
    /// only once.
    asked: Arc<tokio::sync::Mutex<Mono>>,
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Sessions {
    pub(super) fn begin(
        &self,
        cookie: &str,
        holder: Arc<Whoami>,
        basis: Basis,
        revocations: &Revocations,
    ) {
        let mut sessions = lock(&self.0);
        let is_own = |session: &Session| session.holder.credential == holder.credential;
        let has_too_many = sessions.values().filter(|it| is_own(it)).count() >= PER_CREDENTIAL_MAX;
        let is_full = sessions.len() >= SESSIONS_MAX;
        let displaceable = sessions
            .iter()
            .filter(|(_, it)| if has_too_many { is_own(it) } else { is_full });
        if let Some(oldest) = displaceable
            .min_by_key(|(_, it)| it.began)
            .map(|(key, _)| key.clone())
        {
            sessions.remove(&oldest);
        }

        let times_barred = revocations.times_barred(&holder.keys);
        sessions.insert(
            hash(cookie),
            Arc::new(Session {
                holder,
                basis,
                began: Clock.mono(),
                times_barred,
            }),
        );
    }

    pub(super) fn find(&self, cookie: &str) -> Option<Arc<Session>> {
        lock(&self.0).get(&hash(cookie)).cloned()
    }

    pub(super) fn end(&self, cookie: &str) -> Option<Arc<Session>> {
        lock(&self.0).remove(&hash(cookie))
    }
}

impl Basis {
    pub(super) fn of_user(provider: &Oidc, user: User) -> Self {
        Self::Provider(Arc::new(Vouched {
            provider: provider.clone(),
            user: Mutex::new(Ok(user)),
            asked: Arc::new(Clock.mono().into()),
        }))
    }
}

impl Session {
    /// Who is signed in, with the roles of this moment.
    pub(super) fn current(&self, api: &Api, revocations: &Revocations) -> Result<Whoami, Denied> {
        let now = Clock.now();
        let ended = |why: &str| Reason::Expired.because(format!("the sign-in has ended: {why}"));
        if revocations.times_barred(&self.holder.keys) > self.times_barred {
            return Err(Reason::Revoked.because("the sign-in has ended, because it was revoked"));
        }
        if now.mono.since(self.began) >= api.sign_in_for {
            return Err(ended("it is older than `api.sign_in_for`"));
        }

        match &self.basis {
            Basis::Token(proof) => {
                login::by_proof(api, std::slice::from_ref(proof), "the token", now.wall)
            }
            Basis::Provider(vouched) => {
                let oidc = vouched
                    .provider_in(api)
                    .ok_or_else(|| ended("`api.oidc` has changed"))?;
                let user = lock(&vouched.user);
                login::by_user(api, oidc, user.as_ref().map_err(|why| ended(why))?)
            }
        }
    }

    /// Asks the provider again if its last answer is too old. Without a new answer, the last one
    /// stays valid.
    pub(super) async fn recheck(&self, net: &Net, api: &Api, is_order: bool) {
        let Basis::Provider(vouched) = &self.basis else {
            return;
        };
        let Some(oidc) = vouched.provider_in(api) else {
            return;
        };

        let checked = async {
            let mut asked = Arc::clone(&vouched.asked).lock_owned().await;
            if Clock.mono().since(*asked)
                < if is_order {
                    ORDER_AGE_MAX
                } else {
                    READ_AGE_MAX
                }
            {
                return;
            }

            let vouched = Arc::clone(vouched);
            let net = net.clone();
            let oidc = oidc.clone();

            // The task outlives the request, so that a late answer is not lost.
            let _ = tokio::spawn(async move {
                vouched.refresh(&net, &oidc).await;
                *asked = Clock.mono();
            })
            .await;
        };

        let _ = tokio::time::timeout(PROVIDER_WAIT, checked).await;
    }
}

fn log_unavailable(why: &str) {
    warn!(
        event = "api.provider_unavailable",
        "a sign-in keeps its last known groups, because the provider cannot be asked: {}",
        legible(why)
    );
}

impl Vouched {
    fn provider_in<'a>(&self, api: &'a Api) -> Option<&'a Oidc> {
        api.oidc
            .as_ref()
            .filter(|oidc| oidc.has_same_users(&self.provider))
    }

    async fn refresh(&self, net: &Net, oidc: &Oidc) {
        let Ok(user) = lock(&self.user).clone() else {
            return;
        };
        match provider::refresh(net, oidc, user, log_unavailable).await {
            Ok(user) => *lock(&self.user) = Ok(user),
            Err(Failure::Refused(why)) => *lock(&self.user) = Err(why),
            Err(Failure::Unavailable(why)) => log_unavailable(&why),
        }
    }
}

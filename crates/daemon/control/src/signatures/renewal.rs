//! Signs the zones again in the background, when signatures are due or the keys have changed.

use std::sync::Arc;
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_decide::{INLINE_NAMES_MAX, Setup};
use pointsman_io::Clock;
use pointsman_log::error;
use pointsman_sign::ZoneKeys;
use pointsman_table::{Image, Signed};
use tokio::task::{JoinHandle, spawn_blocking};

use super::{processors, sign_with_threads};

/// The parent module's log target, so that one `POINTSMAN_LOG` filter selects both modules.
const LOG_TARGET: &str = "pointsman::control::signatures";
/// Time until the next attempt after signing has panicked.
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// A clock set back by no more than this is being adjusted by NTP. Signatures are valid from well
/// before they are made, so that such a step does no harm.
const CLOCK_STEP: Duration = Duration::from_secs(5);

/// When to renew signatures, and the signing in progress.
pub(crate) struct Signatures {
    keys: Vec<Arc<ZoneKeys>>,
    renew_at: Option<Timestamp>,
    /// When the current signatures were made, by the system clock of that moment.
    made_at: Option<Timestamp>,
    task: Option<JoinHandle<SigningResult>>,
    /// Whether the keys have changed since `task` began.
    have_keys_changed: bool,
}

/// What a signing task returns.
struct SigningResult {
    /// The zone files that were signed, without dynamic updates. A reload replaces this image.
    zone_files: Arc<Image>,
    signed: Option<Arc<Signed>>,
}

impl Signatures {
    /// Starts from the signatures in the table and the keys that made them.
    pub(crate) fn of(signed: Option<&Arc<Signed>>) -> Self {
        let keys = match signed {
            Some(signed) => signed.keys().cloned().collect(),
            None => Vec::new(),
        };

        Self {
            keys,
            renew_at: signed.map(|signed| signed.renew_at()),
            made_at: signed.map(|signed| signed.made_at()),
            task: None,
            have_keys_changed: false,
        }
    }

    /// Whether no signing is in progress, and `signed` was made with the current keys.
    pub(crate) fn are_settled_for(&self, signed: Option<&Arc<Signed>>) -> bool {
        if self.task.is_some() {
            return false;
        }

        match signed {
            Some(signed) => signed.keys().all(|keys| self.keys.contains(keys)),
            None => true,
        }
    }

    /// Starts signing if that is due and no signing is in progress.
    pub(crate) fn renew(&mut self, setup: &Arc<Setup>, image: &Arc<Image>, now: Timestamp) {
        if self.task.is_none() && is_due(self.renew_at, self.made_at, now) {
            self.start_signing(Arc::clone(setup), Arc::clone(image));
        }
    }

    /// Signs everything again if the keys have changed.
    pub(crate) fn set_keys(
        &mut self,
        keys: Vec<Arc<ZoneKeys>>,
        setup: &Arc<Setup>,
        image: &Arc<Image>,
    ) {
        // The same keys may be reported again while signing is in progress; it need not start
        // again.
        if self.keys == keys {
            return;
        }

        self.keys = keys;
        if self.task.is_some() {
            self.have_keys_changed = true;
        } else {
            self.start_signing(Arc::clone(setup), Arc::clone(image));
        }
    }

    /// Starts a task that signs all zones with the current keys.
    fn start_signing(&mut self, setup: Arc<Setup>, image: Arc<Image>) {
        let keys = self.keys.clone();
        self.have_keys_changed = false;

        // Leave half of the processors to queries.
        let threads = processors().div_ceil(2);
        self.task = Some(spawn_blocking(move || SigningResult {
            zone_files: Arc::clone(&setup.image),
            signed: sign_with_threads(threads, &setup, &image, &keys, None),
        }));
    }

    /// Starts a task that extends `signed` to the dynamic updates in `image`.
    fn start_signing_updates(
        &mut self,
        mut signed: Arc<Signed>,
        setup: &Setup,
        image: &Arc<Image>,
    ) {
        let zone_files = Arc::clone(&setup.image);
        let config = Arc::clone(&setup.config);
        let image = Arc::clone(image);
        self.task = Some(spawn_blocking(move || {
            Arc::make_mut(&mut signed).follow(&image, &config.services);
            SigningResult {
                zone_files,
                signed: Some(signed),
            }
        }));
    }

    /// Waits for new signatures that belong to this setup; forever if none are being made.
    /// Cancel-safe.
    pub(crate) async fn made(
        &mut self,
        setup: &Arc<Setup>,
        image: &Arc<Image>,
    ) -> Option<Arc<Signed>> {
        loop {
            let Some(task) = &mut self.task else {
                return std::future::pending().await;
            };
            let joined = task.await;
            self.task = None;

            let SigningResult { zone_files, signed } = match joined {
                Ok(result) => result,
                Err(error) => {
                    error!(
                        target: LOG_TARGET,
                        event = "dnssec.broken",
                        "signatures could not be made: {error}"
                    );
                    self.schedule_retry();
                    continue;
                }
            };

            // Start again if the zone files or the keys have changed while the task was running.
            if !Arc::ptr_eq(&zone_files, &setup.image) || self.have_keys_changed {
                self.start_signing(Arc::clone(setup), Arc::clone(image));
                continue;
            }

            // Dynamic updates may have arrived too. The control loop signs a few names itself, but
            // it must not have to sign many.
            if let Some(signed) = &signed
                && signed.lags_by_more_than(INLINE_NAMES_MAX, image)
            {
                self.start_signing_updates(Arc::clone(signed), setup, image);
                continue;
            }

            self.renew_at = signed.as_ref().map(|signed| signed.renew_at());
            self.made_at = signed.as_ref().map(|signed| signed.made_at());
            return signed;
        }
    }

    fn schedule_retry(&mut self) {
        self.renew_at = Clock.now().wall.checked_add(RETRY_AFTER).ok();

        // If the clock was set back, a time in the future would make signing due again at once.
        self.made_at = None;
    }
}

/// Whether to sign now: the signatures are due for renewal, or they were made more than
/// [`CLOCK_STEP`] in the future. That happens when a clock that was ahead is corrected, and such
/// signatures may not be valid yet.
fn is_due(renew_at: Option<Timestamp>, made_at: Option<Timestamp>, now: Timestamp) -> bool {
    if renew_at.is_some_and(|renew_at| renew_at <= now) {
        return true;
    }

    let Ok(latest_plausible) = now.saturating_add(CLOCK_STEP) else {
        return false;
    };
    made_at.is_some_and(|made_at| made_at > latest_plausible)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signatures_from_the_future_are_renewed_at_once() {
        let at = |seconds| Some(Timestamp::from_second(seconds).unwrap());
        let now = Timestamp::from_second(1_000_000).unwrap();
        assert!(!is_due(at(2_000_000), at(999_999), now));
        assert!(
            is_due(at(1_000_000), at(999_999), now),
            "their time has come"
        );
        assert!(
            is_due(at(20_000_000), at(1_000_060), now),
            "the clock was ahead by a minute"
        );
        assert!(
            !is_due(at(2_000_000), at(1_000_003), now),
            "the clock is being disciplined"
        );
        assert!(!is_due(None, None, now), "there are none");
    }
}

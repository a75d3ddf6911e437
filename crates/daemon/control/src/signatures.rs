//! Signs zones outside the control loop, and again before their signatures expire.
//!
//! ```text
//! start, reload:  sign ─► table                             (nothing is served before)
//! running:        due ─► sign in the background ─► table    (flips meanwhile use the old signatures)
//! ```

use std::io;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Timestamp, rounded_span};
use pointsman_decide::{INLINE_NAMES_MAX, Setup};
use pointsman_io::{Clock, replace_file};
use pointsman_log::{error, info, warn};
use pointsman_sign::{Account, SignatureCache, ZoneKeys};
use pointsman_table::{Image, Signed, Signing};
use tokio::task::{JoinHandle, spawn_blocking};

use super::telemetry;

/// Time until the next attempt after signing has panicked.
const RETRY: Duration = Duration::from_secs(60);
/// A clock set back by no more than this is being adjusted by NTP. Signatures are valid from well
/// before they are made, so that such a step does no harm.
const CLOCK_STEP: Duration = Duration::from_secs(5);

/// Signs all record sets that are known ahead, in the zones that have keys; `None` if no zone is
/// signed. Takes about 20 µs per signature and processor, so it must not run in the control loop.
pub fn sign(setup: &Setup, keys: &[Arc<ZoneKeys>]) -> Option<Arc<Signed>> {
    sign_image(setup, &setup.image, keys, None)
}

/// Signatures for the zones of a setup with their stored updates, given those for its files.
pub(super) async fn with_updates(
    signed: Option<Arc<Signed>>,
    setup: &Arc<Setup>,
    image: &Arc<Image>,
) -> Option<Arc<Signed>> {
    let Some(old) = signed
        .as_ref()
        .filter(|signed| signed.lags_by_more_than(INLINE_NAMES_MAX, image))
    else {
        return signed;
    };

    let setup = Arc::clone(setup);
    let image = Arc::clone(image);
    let keys = Vec::from_iter(old.keys().cloned());
    spawn_blocking(move || sign_image(&setup, &image, &keys, None))
        .await
        .unwrap_or(signed)
}

/// [`sign`] for the zones of a setup with updates. Zones that `earlier` has signed from the very
/// same file keep their signatures.
pub(super) fn sign_image(
    setup: &Setup,
    image: &Image,
    keys: &[Arc<ZoneKeys>],
    earlier: Option<&Signed>,
) -> Option<Arc<Signed>> {
    sign_with_threads(processors(), setup, image, keys, earlier)
}

fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The threads have the normal priority. With a lower one they starve on a busy machine, and
/// reloads, rollovers and new Kubernetes objects wait for them.
fn sign_with_threads(
    threads: usize,
    setup: &Setup,
    image: &Image,
    keys: &[Arc<ZoneKeys>],
    earlier: Option<&Signed>,
) -> Option<Arc<Signed>> {
    let began = Clock.mono();
    let mut signing = Signing::new(image, &setup.config.services, keys, Clock.now().wall)?;
    if let Some(earlier) = earlier {
        signing = signing.reusing(earlier);
    }
    if !signing.has_work() {
        return Some(Arc::new(signing.finish(Vec::new())));
    }

    let file = setup.config.store.kept_signatures();
    let kept = Arc::new(SignatureCache::read(
        &std::fs::read(&file).unwrap_or_default(),
    ));
    let signing = signing.with_cache(Arc::clone(&kept));
    let parts = std::thread::scope(|scope| {
        let work = |nth| {
            let signing = &signing;
            scope.spawn(move || signing.part(nth, threads))
        };
        let threads: Vec<_> = (0..threads).map(work).collect();
        let parts = threads.into_iter().map(|thread| thread.join());
        parts
            .collect::<Result<Vec<_>, _>>()
            .unwrap_or_else(|broken| std::panic::resume_unwind(broken))
    });
    let (
        signed,
        Account {
            mut made,
            new_signatures: newly_made,
            ..
        },
    ) = signing.accounted(parts);

    // The file keeps the signatures of the zones that were skipped, until all zones are signed
    // again.
    if earlier.is_some_and(|earlier| earlier.keys().count() > 1) {
        made = kept.with(made);
    }

    let signed = Arc::new(signed);

    // Before the first start there is no state directory to keep signatures in, which is no problem
    // to report.
    if newly_made > 0
        && setup.config.state_directory().is_dir()
        && let Err(why) = keep(&file, &SignatureCache::octets(&made))
    {
        warn!(
            event = "dnssec.not_kept",
            "the next start signs all zones again: cannot write {}: {why}",
            file.display()
        );
    }

    let count = signed.len();
    let took = Clock.mono().since(began);
    telemetry::signed(count, took, signed.renew_at());
    info!(
        event = "dnssec.signed",
        signatures = count,
        anew = newly_made,
        octets = signed.octets(),
        renewed = %signed.renew_at(),
        "{count} signatures made in {}, {newly_made} of them new",
        rounded_span(took)
    );
    Some(signed)
}

/// Replaces the file as a whole, or leaves it as it was.
fn keep(file: &Path, octets: &[u8]) -> io::Result<()> {
    replace_file(file, &file.with_extension("new"), 0o666, |file| {
        file.write_all(octets)
    })
}

/// Whether to sign now: signatures are due for renewal, or were made more than [`CLOCK_STEP`] in
/// the future, by a clock that has been set back since.
fn is_due(due: Option<Timestamp>, made: Option<Timestamp>, now: Timestamp) -> bool {
    let ahead = |made: Timestamp| {
        now.saturating_add(CLOCK_STEP)
            .is_ok_and(|bound| made > bound)
    };
    due.is_some_and(|due| due <= now) || made.is_some_and(ahead)
}

/// The zones' files that were signed, and the signatures.
type Made = (Arc<Image>, Option<Arc<Signed>>);

/// When to renew signatures, and the signing in progress.
pub(super) struct Signatures {
    keys: Vec<Arc<ZoneKeys>>,
    due: Option<Timestamp>,
    /// When the current signatures were made, by the system clock of that moment.
    made: Option<Timestamp>,
    work: Option<JoinHandle<Made>>,
    /// Whether keys have changed since the signing in progress began.
    outdated: bool,
}

impl Signatures {
    /// Starts from the signatures in the table and the keys that made them.
    pub(super) fn of(signed: Option<&Arc<Signed>>) -> Self {
        let keys = signed
            .into_iter()
            .flat_map(|signed| signed.keys())
            .cloned()
            .collect();
        let due = signed.map(|signed| signed.renew_at());
        let made = signed.map(|signed| signed.made_at());
        Self {
            keys,
            due,
            made,
            work: None,
            outdated: false,
        }
    }

    /// Whether no signing is in progress, and `signed` was made with the current keys.
    pub(super) fn are_settled_for(&self, signed: Option<&Arc<Signed>>) -> bool {
        let mut keys = signed.into_iter().flat_map(|signed| signed.keys());
        self.work.is_none() && keys.all(|keys| self.keys.contains(keys))
    }

    /// Starts signing if signatures are due for renewal or lie in the future: once a clock that was
    /// ahead is set right, the signatures made by it are not valid yet.
    pub(super) fn renew(&mut self, setup: &Arc<Setup>, image: &Arc<Image>, now: Timestamp) {
        if self.work.is_none() && is_due(self.due, self.made, now) {
            self.begin(Arc::clone(setup), Arc::clone(image));
        }
    }

    /// Signs everything again if the keys have changed.
    pub(super) fn set_keys(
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
        match self.work {
            None => self.begin(Arc::clone(setup), Arc::clone(image)),
            Some(_) => self.outdated = true,
        }
    }

    fn begin(&mut self, setup: Arc<Setup>, image: Arc<Image>) {
        let keys = self.keys.clone();
        self.outdated = false;

        // The other processors are left to queries.
        let threads = processors().div_ceil(2);
        self.work = Some(spawn_blocking(move || {
            (
                Arc::clone(&setup.image),
                sign_with_threads(threads, &setup, &image, &keys, None),
            )
        }));
    }

    /// Waits for new signatures that belong to this setup; forever if none are being made.
    /// Cancel-safe.
    pub(super) async fn made(
        &mut self,
        setup: &Arc<Setup>,
        image: &Arc<Image>,
    ) -> Option<Arc<Signed>> {
        loop {
            let Some(work) = &mut self.work else {
                return std::future::pending().await;
            };

            let ended = work.await;
            self.work = None;
            match ended {
                Ok((files, signed)) if Arc::ptr_eq(&files, &setup.image) && !self.outdated => {
                    // The control loop must not have to sign all updates that have arrived
                    // meanwhile.
                    if let Some(mut signed) = signed
                        .clone()
                        .filter(|it| it.lags_by_more_than(INLINE_NAMES_MAX, image))
                    {
                        let config = Arc::clone(&setup.config);
                        let image = Arc::clone(image);
                        self.work = Some(spawn_blocking(move || {
                            Arc::make_mut(&mut signed).follow(&image, &config.services);
                            (files, Some(signed))
                        }));
                        continue;
                    }

                    self.due = signed.as_ref().map(|signed| signed.renew_at());
                    self.made = signed.as_ref().map(|signed| signed.made_at());
                    return signed;
                }
                // The zones or the keys have changed while signing was in progress.
                Ok(_) => self.begin(Arc::clone(setup), Arc::clone(image)),
                Err(broken) => {
                    error!(
                        event = "dnssec.broken",
                        "signatures could not be made: {broken}"
                    );
                    self.due = Clock.now().wall.checked_add(RETRY).ok();
                    // Wait for the retry, even if the reason to sign was a clock that has been set
                    // back.
                    self.made = None;
                }
            }
        }
    }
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

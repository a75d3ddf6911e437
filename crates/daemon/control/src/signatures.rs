//! Signs zones outside the control loop, and again before their signatures expire.
//!
//! ```text
//! start, reload:  sign ─► table                             (nothing is served before)
//! running:        due ─► sign in the background ─► table    (flips meanwhile use old signatures)
//! ```

mod renewal;

use std::io;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;

use pointsman_base::rounded_span;
use pointsman_decide::{INLINE_NAMES_MAX, Setup};
use pointsman_io::{Clock, replace_file};
use pointsman_log::{info, warn};
use pointsman_sign::{SignatureCache, ZoneKeys};
use pointsman_table::{Image, Share, Signed, Signing};
use tokio::task::spawn_blocking;

use super::telemetry;

pub(super) use self::renewal::Signatures;

/// Signs all record sets that are known in advance, in the zones that have keys; `None` if no zone
/// is signed. Takes about 20 µs per signature and processor, so it must not run in the control
/// loop.
pub fn sign(setup: &Setup, keys: &[Arc<ZoneKeys>]) -> Option<Arc<Signed>> {
    sign_image(setup, &setup.image, keys, None)
}

/// Takes the signatures of the zone files, and returns signatures for `image`, which also has the
/// stored dynamic updates. The zones are signed again only if the updates have changed too many
/// names for the control loop to sign them itself.
pub(super) async fn with_updates(
    signed: Option<Arc<Signed>>,
    setup: &Arc<Setup>,
    image: &Arc<Image>,
) -> Option<Arc<Signed>> {
    let old = signed.as_ref()?;
    if !old.lags_by_more_than(INLINE_NAMES_MAX, image) {
        return signed;
    }

    let setup = Arc::clone(setup);
    let image = Arc::clone(image);
    let keys = Vec::from_iter(old.keys().cloned());
    spawn_blocking(move || sign_image(&setup, &image, &keys, None))
        .await
        .unwrap_or(signed)
}

/// Like [`sign`], but for an image that may contain dynamic updates. Zones that `earlier` has
/// signed from the very same file keep their signatures.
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

/// Signs on this many threads, reusing and updating the signature cache on disk.
///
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

    let cache_file = setup.config.store.kept_signatures();
    let cache = Arc::new(SignatureCache::read(
        &std::fs::read(&cache_file).unwrap_or_default(),
    ));
    let signing = signing.with_cache(Arc::clone(&cache));

    let parts = sign_in_parallel(&signing, threads);
    let (signed, account) = signing.accounted(parts);
    let signed = Arc::new(signed);
    let new_count = account.new_signatures;

    // Zones that were skipped are not in the account. The cache keeps their signatures until all
    // zones are signed again.
    let may_have_skipped_zones = earlier.is_some_and(|earlier| earlier.keys().count() > 1);
    let to_cache = if may_have_skipped_zones {
        cache.with(account.made)
    } else {
        account.made
    };

    // Before the first start there is no state directory for the cache. That needs no warning.
    if new_count > 0
        && setup.config.state_directory().is_dir()
        && let Err(why) = write_cache(&cache_file, &SignatureCache::octets(&to_cache))
    {
        warn!(
            event = "dnssec.not_kept",
            "the next start signs all zones again: cannot write {}: {why}",
            cache_file.display()
        );
    }

    let count = signed.len();
    let duration = Clock.mono().since(began);
    telemetry::signed(count, duration, signed.renew_at());
    info!(
        event = "dnssec.signed",
        signatures = count,
        anew = new_count,
        octets = signed.octets(),
        renewed = %signed.renew_at(),
        "{count} signatures made in {}, {new_count} of them new",
        rounded_span(duration)
    );
    Some(signed)
}

/// Divides the work between threads, and returns their parts in order. If a thread panics, so does
/// the caller.
fn sign_in_parallel(signing: &Signing<'_>, threads: usize) -> Vec<Share> {
    std::thread::scope(|scope| {
        let mut workers = Vec::new();
        for index in 0..threads {
            workers.push(scope.spawn(move || signing.part(index, threads)));
        }

        let mut parts = Vec::new();
        for worker in workers {
            match worker.join() {
                Ok(part) => parts.push(part),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        parts
    })
}

/// Replaces the cache file as a whole, or leaves it as it was.
fn write_cache(file: &Path, octets: &[u8]) -> io::Result<()> {
    replace_file(file, &file.with_extension("new"), 0o666, |file| {
        file.write_all(octets)
    })
}

//! Writes the bundles with which the hosts change to new CAs, without losing each other.
//!
//! | Bundle | The host trusts | Its certificates are from |
//! |---|---|---|
//! | step 1 | the old and the new CAs | the old CAs |
//! | step 2 | the old and the new CAs | the new CAs |
//! | the usual one | the new CAs | the new CAs |

use std::time::Duration;

use pointsman_bundle::etcd_files::PEER_CA;
use pointsman_bundle::{Bundle, sha256};
use pointsman_scaffold::{CA, ETCD_CA};

/// The directories of the two steps, beside the usual bundles.
pub(super) const STEPS: [&str; 2] = ["step-1", "step-2"];

const TRUSTED: [&str; 3] = [CA, ETCD_CA, PEER_CA];

/// Whether a host that has installed one bundle would trust another CA with the other.
pub(super) fn changes_trust(installed: &Bundle, new: &Bundle) -> bool {
    TRUSTED.iter().any(|name| {
        let files = installed.contents.get(*name).zip(new.contents.get(*name));
        files.is_some_and(|(old, new)| old != new)
    })
}

/// The bundles of both steps. Their times follow from the installed bundle, so a host that has
/// passed a step also skips it after these bundles were written again.
pub(super) fn steps(installed: &Bundle, new: &Bundle) -> [Bundle; 2] {
    [(installed, 1), (new, 2)].map(|(base, step)| {
        let mut bundle = base.clone();
        bundle.manifest.is_transitional = true;
        bundle.manifest.written_at = installed.manifest.written_at + Duration::from_millis(step);

        for name in TRUSTED {
            let Some(file) = bundle.manifest.files.get_mut(name) else {
                continue;
            };
            let both = [installed, new].map(|it| it.contents.get(name));
            let both = Vec::from_iter(both.into_iter().flatten().flatten().copied());
            file.sha256 = sha256(&both);
            bundle.contents.insert(name.to_owned(), both);
        }
        bundle
    })
}

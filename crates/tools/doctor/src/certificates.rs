//! Whether the certificates between the hosts last.

use pointsman_base::Timestamp;

use crate::Urgency::{Error, Warning};
use crate::{Diagnosis, Kind};

/// The alert `PointsmanHostCertificateExpires` uses the same time.
const WARNED_DAYS: i64 = 60;

/// `holder`: such as `agent db-eu`.
pub fn expiry(holder: &str, ends: Timestamp, now: Timestamp) -> Option<Diagnosis> {
    let (urgency, verb) = match ends.duration_since(now).as_hours() / 24 {
        _ if ends <= now => (Error, "has expired"),
        days if days < WARNED_DAYS => (Warning, "expires"),
        _ => return None,
    };

    let date = ends.strftime("%Y-%m-%d");
    Some(Diagnosis::new(
        urgency,
        Kind::CertificateExpires,
        format!("the certificate of the {holder} {verb} on {date}"),
        "run `pointsman bundle --renew` and install the bundles, or replace the certificate if it is \
         your own",
    ))
}

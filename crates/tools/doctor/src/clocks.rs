//! Whether clocks agree.

use std::time::Duration;

use jiff::SignedDuration;
use jiff::fmt::rfc2822::DateTimeParser;
use pointsman_base::{Timestamp, rounded_span};
use pointsman_decide::view::Status;

use crate::{Diagnosis, Kind, Urgency};

/// The skew between sites above which `status` shows it too.
const BETWEEN_SITES: Duration = Duration::from_secs(2);
/// A `Date` header has whole seconds, and a response takes time.
const TO_WEB_SERVERS: Duration = Duration::from_secs(30);

/// Compares the other sites with the one that answers, by the daemon's measurements.
pub fn of_sites(status: &Status) -> Vec<Diagnosis> {
    let each = status
        .sites
        .iter()
        .filter(|site| !site.here)
        .filter_map(|site| {
            let offset_ms = if site.connected {
                site.clock_offset_ms
            } else {
                None
            };
            let Some(offset) = offset_ms.map(SignedDuration::from_millis) else {
                return Some(Diagnosis::unchecked(
                    format!("the clock of {} was not measured", site.name),
                    "connect both sites to etcd",
                ));
            };

            (offset.unsigned_abs() > BETWEEN_SITES).then(|| skew(&site.name, offset, &status.site))
        });
    each.collect()
}

/// Compares a site with the regions' web servers. `dates`: their `Date` headers, each with the
/// site's time.
pub fn of_single_site(site: &str, dates: &[(String, Timestamp)]) -> Vec<Diagnosis> {
    let offsets = dates.iter().filter_map(|(date, own)| {
        Some(own.duration_since(DateTimeParser::new().parse_timestamp(date).ok()?))
    });
    // One server that agrees is enough: the others are then wrong, or answer from a cache.
    match offsets.min_by_key(|offset| offset.unsigned_abs()) {
        Some(offset) if offset.unsigned_abs() > TO_WEB_SERVERS => {
            vec![skew(site, offset, "the regions' web servers")]
        }
        Some(_) => Vec::new(),
        None => vec![Diagnosis::new(
            Urgency::Note,
            Kind::NotChecked,
            "there is no other site or web server to compare the clock with",
            "check with `timedatectl` that the clock is synchronised",
        )],
    }
}

fn skew(site: &str, offset: SignedDuration, other: &str) -> Diagnosis {
    let direction = if offset.is_negative() {
        "behind"
    } else {
        "ahead of"
    };
    let message = format!(
        "the clock of {site} is {} {direction} that of {other}",
        rounded_span(offset.unsigned_abs())
    );
    Diagnosis::new(
        Urgency::Warning,
        Kind::ClockSkew,
        message,
        "run `timedatectl set-ntp true` on these machines; signatures and expiry times depend on \
         the clock",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_site_is_wrong_only_if_no_web_server_agrees() {
        let kinds = |times: &[&str]| {
            let dates = times.iter().map(|time| {
                (
                    format!("Thu, 01 Jan 1970 {time} GMT"),
                    Timestamp::UNIX_EPOCH,
                )
            });
            of_single_site("a", &Vec::from_iter(dates))
                .iter()
                .map(|it| it.kind)
                .collect::<Vec<_>>()
        };

        assert_eq!(kinds(&["00:05:00", "00:00:03"]), []);
        assert_eq!(kinds(&["00:05:00", "00:04:00"]), [Kind::ClockSkew]);
        assert_eq!(kinds(&["noon"]), [Kind::NotChecked]);
    }
}

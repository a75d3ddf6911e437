//! Warns about checks that have not been measurable for too long: one log line when that begins and
//! one when it is over, however many results come in between. The Prometheus alert
//! `PointsmanUnknownTooLong` reports the same; the log is for sites without Prometheus.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{CheckId, Mono, rounded_span};
use pointsman_decide::Daemon;
use pointsman_log::{info, warn};

/// A warning is logged when a check has had no measurement for more than this many intervals.
const INTERVALS_MAX: u32 = 10;
/// Most checks that one call logs by name. A site that goes blind has thousands of unmeasured
/// checks.
const NAMED_MAX: usize = 10;

/// Remembers the warnings, so that each is logged once.
#[derive(Default, Debug)]
pub(super) struct Unmeasured {
    /// The checks that were warned about, by name, and since when each has been unmeasured.
    warned: BTreeMap<String, Mono>,
}

impl Unmeasured {
    /// Logs the checks that have become unmeasurable for too long, and those that are measured
    /// again.
    pub(super) fn log_changes(&mut self, daemon: &Daemon, now: Mono) {
        let config = &daemon.setup().config;
        let mut warned_before = std::mem::take(&mut self.warned);
        let mut new_warnings = 0;
        let mut recoveries = 0;

        for (id, name) in watched_checks(daemon, now) {
            let name = &*name;
            let warned_since = warned_before.remove(name);

            let Some((span, reason)) = daemon.health_tracker().unmeasured(config, id, now) else {
                if let Some(since) = warned_since {
                    recoveries += 1;
                    if recoveries <= NAMED_MAX {
                        log_measured_again(daemon, id, name, now.since(since));
                    }
                }
                continue;
            };

            if let Some(since) = warned_since {
                self.warned.insert(name.to_owned(), since);
            } else if span > config.checks[id].schedule.interval * INTERVALS_MAX {
                let since = Mono(now.0.saturating_sub(span));
                self.warned.insert(name.to_owned(), since);
                new_warnings += 1;
                if new_warnings <= NAMED_MAX {
                    log_unmeasured(name, span, &reason);
                }
            }
        }

        if new_warnings > NAMED_MAX {
            warn!(
                event = "check.unmeasured",
                "and {} more checks have not been measurable",
                new_warnings - NAMED_MAX
            );
        }

        if recoveries > NAMED_MAX {
            info!(
                event = "check.measured",
                "and {} more checks are measured again",
                recoveries - NAMED_MAX
            );
        }
    }
}

/// The checks that can cause a warning, each with its name in the log. A pool counts as one check:
/// that of the member that has been unknown for the longest time.
fn watched_checks(daemon: &Daemon, now: Mono) -> impl Iterator<Item = (CheckId, Cow<'_, str>)> {
    let config = &daemon.setup().config;
    let outside_pools = config
        .checks
        .iter()
        .filter(|(_, check)| check.pool.is_none())
        .map(|(id, _)| (id, Cow::from(&**config.checks.name(id))));

    let states = &daemon.health_tracker().checks;
    let pools = config.pools.iter().filter_map(move |(id, pool)| {
        let checks = pool.members.iter().map(|member| member.check);
        let worst = checks.max_by_key(|check| states[*check].window().unknown_for(now))?;
        Some((worst, Cow::from(format!("pools/{}", config.pools.name(id)))))
    });

    outside_pools.chain(pools)
}

fn log_unmeasured(name: &str, span: Duration, reason: &str) {
    let span = show_whole_seconds(span);
    warn!(
        event = "check.unmeasured",
        check = name,
        "{name} has not been measurable for {span}: {reason}. An unknown result changes no \
         verdict, so a failure of the target would go unnoticed"
    );
}

fn log_measured_again(daemon: &Daemon, id: CheckId, name: &str, span: Duration) {
    let state = &daemon.health_tracker().checks[id];
    let span = show_whole_seconds(span);
    let verdict = state.verdict().as_str();
    info!(
        event = "check.measured",
        check = name,
        "{name} is measured again after {span}: {verdict}: {}",
        state.window().newest()
    );
}

fn show_whole_seconds(span: Duration) -> String {
    rounded_span(Duration::from_secs(span.as_secs()))
}

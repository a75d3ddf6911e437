//! Warns about checks that have not been measurable for too long: one log line when that begins and
//! one when it is over, however many results come in between. The Prometheus alert
//! `PointsmanUnknownTooLong` reports the same; the log is for sites without Prometheus.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, rounded_span};
use pointsman_decide::Daemon;
use pointsman_log::{info, warn};

/// Number of check intervals without a measurement that is too long.
const INTERVALS_MAX: u32 = 10;
/// Most checks named in one go: a site that goes blind has thousands.
const NAMED_MAX: usize = 10;

/// Checks that were warned about, and since when each is unknown.
#[derive(Default, Debug)]
pub(super) struct Unmeasured(BTreeMap<String, Mono>);

impl Unmeasured {
    /// Logs the checks that have become unmeasurable for too long, and those that are measured
    /// again.
    pub(super) fn log_changes(&mut self, daemon: &Daemon, now: Mono) {
        let config = &daemon.setup().config;
        let mut warned_before = std::mem::take(&mut self.0);
        let mut begun = 0_usize;
        let mut over = 0_usize;
        let checks = config
            .checks
            .iter()
            .filter(|(_, check)| check.pool.is_none());
        let checks = checks.map(|(id, _)| (id, Cow::from(&**config.checks.name(id))));

        // A pool counts as one check: that of the address that has been unknown for the longest
        // time.
        let pools = config.pools.iter().filter_map(|(id, pool)| {
            let checks = pool.members.iter().map(|member| member.check);
            let worst = checks.max_by_key(|check| {
                daemon.health_tracker().checks[*check]
                    .window()
                    .unknown_for(now)
            })?;
            Some((worst, Cow::from(format!("pools/{}", config.pools.name(id)))))
        });
        for (id, name) in checks.chain(pools) {
            let state = &daemon.health_tracker().checks[id];
            let name = &*name;
            let spec = &config.checks[id];
            let unknown = daemon.health_tracker().unmeasured(config, id, now);
            match (unknown, warned_before.remove(name)) {
                (Some(_), Some(since)) => drop(self.0.insert(name.to_owned(), since)),
                (Some((span, reason)), None) if span > spec.schedule.interval * INTERVALS_MAX => {
                    self.0
                        .insert(name.to_owned(), Mono(now.0.saturating_sub(span)));
                    begun += 1;
                    if begun <= NAMED_MAX {
                        let span = coarse(span);
                        warn!(
                            event = "check.unmeasured",
                            check = name,
                            "{name} has not been measurable for {span}: {reason}. An unknown \
                             result changes no verdict, so a failure of the target would go \
                             unnoticed"
                        );
                    }
                }
                (None, Some(since)) => {
                    over += 1;
                    if over <= NAMED_MAX {
                        let span = coarse(now.since(since));
                        let verdict = state.verdict().as_str();
                        info!(
                            event = "check.measured",
                            check = name,
                            "{name} is measured again after {span}: {verdict}: {}",
                            state.window().newest()
                        );
                    }
                }
                _ => {}
            }
        }

        if begun > NAMED_MAX {
            warn!(
                event = "check.unmeasured",
                "and {} more checks have not been measurable",
                begun - NAMED_MAX
            );
        }

        if over > NAMED_MAX {
            info!(
                event = "check.measured",
                "and {} more checks are measured again",
                over - NAMED_MAX
            );
        }
    }
}

fn coarse(span: Duration) -> String {
    rounded_span(Duration::from_secs(span.as_secs()))
}

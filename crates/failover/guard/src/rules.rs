//! Decides when a guard vouches for its server, and when the server may run.

use std::time::Duration;

use pointsman_base::Mono;

use super::role::{GuardedRole, ServerPlacement};
use super::terms::GuardTerms;
use super::trust::{Doubt, Permission};

/// How long a request to etcd may take before it is also sent over new connections.
const OVERDUE_AFTER: Duration = Duration::from_secs(1);
/// The same while the writer is about to be stopped. It is the most that the end of a partition can
/// go unnoticed.
const URGENTLY_OVERDUE_AFTER: Duration = Duration::from_millis(200);
/// The writer is about to be stopped if it has less than this left.
const URGENT_WITHIN: Duration = Duration::from_secs(5);

/// The status of a guard that has nothing else to report.
pub(super) const MAY_RUN: &str = "the server may run";

/// The status of a guard whose server an operator has forced to be the writer.
pub const FORCED_STATUS: &str = "an operator has forced this server to be the primary, and the sites have not recorded that yet";

/// What the guard has been granted.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Held {
    /// etcd may have the guard's record, so a promotion may rely on the guard.
    pub vouches: bool,
    /// An operator has forced the server to be the writer, so it runs without a permission.
    pub is_forced: bool,
    /// The guard has withdrawn only because it was to stand down.
    pub has_stood_down: bool,
    /// Why it should stand down, according to the last read.
    pub stand_down_reason: Option<String>,
    /// The guard was asked to stop.
    pub is_leaving: bool,
    /// Until when a writer may run; `None` if no permission was granted
    /// yet.
    pub until: Option<Mono>,
    /// The latest `until` that there has been.
    pub latest: Mono,
    /// The execution and stage that moved the writer to another region.
    pub barred: Option<String>,
    /// Why the absence of a bar in etcd cannot be trusted.
    pub doubt: Option<Doubt>,
    /// Why the record of the writer keeps the server from starting.
    pub refusal: Option<String>,
    /// Why the last renewal failed.
    pub trouble: Option<String>,
    /// The last read has shown a lease that an earlier process has left.
    pub has_earlier_lease: bool,
}

impl Held {
    /// Whether a permission is likely to follow within seconds.
    pub fn awaits_confirmation(&self) -> bool {
        let is_undecided = self.until.is_none() && self.barred.is_none() && self.trouble.is_none();
        is_undecided && matches!(self.doubt, None | Some(Doubt::Unconfirmed(_)))
    }

    /// Whether a promotion may be waiting until this guard confirms that its server has stopped.
    pub fn owes_stop(&self) -> bool {
        self.barred.is_some() && self.has_earlier_lease
    }

    /// Lets a writer run at least until `until`.
    pub fn extend(&mut self, until: Mono) {
        self.until = self.until.max(Some(until));
        self.latest = self.latest.max(until);
    }

    /// Applies the result of a renewal, which permits a writer until `until` if it permits one.
    pub fn note_permission(&mut self, permission: Permission, until: Mono) {
        self.barred = None;
        self.doubt = None;
        self.refusal = None;
        self.trouble = None;
        match permission {
            Permission::Granted => self.extend(until),
            Permission::Barred(by) => {
                self.until = None;
                self.barred = Some(by);
            }
            Permission::Withheld(doubt) => {
                self.until = None;
                self.doubt = Some(doubt);
            }
            Permission::Refused(why) => {
                self.until = None;
                self.refusal = Some(why);
            }
        }
    }
}

/// What to do about the server.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    /// The server may run.
    Runs,
    /// The server must not run, for this reason.
    Not(String),
}

/// Decides whether the server may run. `by`: when the server would have stopped if the stop began
/// now.
pub(super) fn judge(role: &GuardedRole, held: &Held, by: Mono) -> Verdict {
    if held.is_forced || !role.writes(held.latest) {
        return Verdict::Runs;
    }

    let not = |why: String| match role {
        GuardedRole::Unknown(trouble) => Verdict::Not(format!(
            "{why}; the server does not report its role: {trouble}"
        )),
        _ => Verdict::Not(why),
    };
    if let Some(by) = &held.barred {
        return not(format!(
            "{by} has moved the primary to another region, or is moving it. This server may run again \
             as a standby: see `pointsman status`"
        ));
    }

    if let Some(doubt) = held.doubt {
        return not(doubt.to_string());
    }
    if let Some(why) = &held.refusal {
        return not(why.clone());
    }

    match held.until {
        Some(until) if by < until => Verdict::Runs,
        _ => {
            let why = held
                .trouble
                .as_deref()
                .unwrap_or("it was not renewed in time");
            not(format!("there is no lease: {why}"))
        }
    }
}

/// When systemd must end a guard that hangs from now on. That is as late as is safe, because the
/// end of the guard kills the server.
pub(super) fn watchdog_at(
    terms: &GuardTerms,
    held: &Held,
    runs_as_writer: bool,
    now: Mono,
) -> Mono {
    match held.until.map(|until| until - terms.stops_within) {
        Some(last_moment) if runs_as_writer => last_moment,
        Some(last_moment) => last_moment.max(now + terms.watchdog),
        // etcd may hold a lease whose grant the guard has not heard of, and a promotion may rely on it.
        None => now + terms.watchdog,
    }
}

/// How long to wait for etcd before trying new connections. `by`: as for [`judge`].
///
/// Only a guard that can still save its writer hurries. Otherwise all guards together would flood
/// an etcd that is overloaded, or that returns from a long outage.
pub(super) fn overdue_after(held: &Held, by: Mono) -> Duration {
    let is_urgent = held
        .until
        .is_some_and(|until| by < until && until.since(by) < URGENT_WITHIN);
    if is_urgent {
        URGENTLY_OVERDUE_AFTER
    } else {
        OVERDUE_AFTER
    }
}

/// What a renewal does with the guard's record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Stance {
    Vouch,
    /// With the reason, unless the guard is only starting or stopping.
    Withdraw(Option<String>),
    /// Withdraw for this reason, but keep obeying bars.
    StandDown(String),
    /// The guard has stood down, and cannot vouch again yet.
    StayDown,
}

/// `writes`: the server may accept writes.
pub(super) fn stance(
    held: &Held,
    placement: &ServerPlacement,
    permission: &Permission,
    writes: bool,
) -> Stance {
    if held.is_forced {
        return Stance::Withdraw(Some(FORCED_STATUS.to_owned()));
    }

    let bar = match permission {
        Permission::Barred(by) if writes && *placement != ServerPlacement::Stopped => Some(by),
        _ => None,
    };
    if let Some(why) = &held.stand_down_reason
        && *permission == Permission::Granted
        && *placement == ServerPlacement::Inside
        && !held.is_leaving
    {
        return Stance::StandDown(why.clone());
    }

    let is_withheld = matches!(permission, Permission::Withheld(_));
    let is_unplaced = *placement == ServerPlacement::Unknown;

    match (placement, bar) {
        // A promotion may already rely on the record.
        (_, Some(_)) if held.vouches => Stance::Vouch,
        _ if held.is_leaving => Stance::Withdraw(None),
        (ServerPlacement::Unverified { why, .. }, _) => Stance::Withdraw(Some(why.clone())),
        // Nothing is lost by vouching for a stopped server, and a failover then needs no approval.
        (ServerPlacement::Stopped, _) => Stance::Vouch,
        _ if held.vouches => Stance::Vouch,
        _ if held.has_stood_down && (bar.is_some() || is_withheld || is_unplaced) => {
            Stance::StayDown
        }
        (ServerPlacement::Unknown, _) => Stance::Withdraw(Some(
            "it has not found the server's process: check that its user can read the password and \
             log in"
                .to_owned(),
        )),
        // To begin vouching must not stop a running server, or one that is being promoted.
        (_, Some(by)) => Stance::Withdraw(Some(format!(
            "{by} has moved the primary to another region. Make this server a standby"
        ))),
        _ if is_withheld => Stance::Withdraw(None),
        _ => Stance::Vouch,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_writer_runs_only_with_a_lease_that_outlasts_its_stop() {
        let second = |seconds| Mono(Duration::from_secs(seconds));
        let held = Held {
            until: Some(second(100)),
            ..Held::default()
        };
        let barred = Held {
            barred: Some("move-7".to_owned()),
            ..held.clone()
        };

        // Writes, what is held, when it would have stopped → whether it runs.
        let table = [
            (true, &held, 99, true),
            (true, &held, 100, false),
            (true, &barred, 50, false),
            (true, &Held::default(), 0, false),
            (false, &Held::default(), 0, true),
            (false, &barred, 500, true),
        ];
        for (writes, held, by, runs) in table {
            let role = if writes {
                GuardedRole::Writer
            } else {
                GuardedRole::Reader
            };
            assert_eq!(
                judge(&role, held, second(by)) == Verdict::Runs,
                runs,
                "{writes} {held:?} {by}"
            );
        }
    }

    #[test]
    fn the_watchdog_allows_every_pause_after_which_the_writer_still_stops_in_time() {
        let second = |seconds| Mono(Duration::from_secs(seconds));
        let terms = GuardTerms {
            cluster: String::new(),
            region: String::new(),
            address: None,
            starts_read_only: false,
            store_prefix: String::new(),
            region_prefix: String::new(),
            name: "server".to_owned(),
            members: 3,
            lease: Duration::from_secs(18),
            site_lease: Duration::from_secs(5),
            stops_within: Duration::from_secs(5),
            watchdog: Duration::from_secs(3),
            asks_sites: false,
            can_withdraw: true,
            is_under_patroni: false,
            setup: Default::default(),
        };
        let permitted = Held {
            until: Some(second(100)),
            ..Held::default()
        };
        let barred = Held {
            barred: Some("move-7".to_owned()),
            ..Held::default()
        };

        // What is held, whether the server is the writer, the time → when the watchdog acts.
        let table = [
            (&permitted, true, 83, 95),
            (&permitted, true, 94, 95),
            (&permitted, false, 83, 95),
            (&permitted, false, 200, 203),
            (&barred, false, 200, 203),
            (&Held::default(), false, 200, 203),
        ];
        for (held, writes, now, acts) in table {
            assert_eq!(watchdog_at(&terms, held, writes, second(now)), second(acts));
        }
    }

    #[test]
    fn only_a_guard_that_can_still_save_its_writer_hurries() {
        let second = |seconds| Mono(Duration::from_secs(seconds));
        let held = Held {
            until: Some(second(100)),
            ..Held::default()
        };

        let waits = [90, 96, 99, 100].map(|by| overdue_after(&held, second(by)));
        assert_eq!(
            waits,
            [
                OVERDUE_AFTER,
                URGENTLY_OVERDUE_AFTER,
                URGENTLY_OVERDUE_AFTER,
                OVERDUE_AFTER
            ]
        );
        assert_eq!(overdue_after(&Held::default(), second(1)), OVERDUE_AFTER);
    }

    #[test]
    fn a_guard_withdraws_from_an_unverified_server_unless_a_promotion_has_begun() {
        let outside = ServerPlacement::Unverified {
            has_process: false,
            why: "outside".to_owned(),
        };
        let barred = Permission::Barred("move-7".to_owned());
        let withdraws = Stance::Withdraw(Some("outside".to_owned()));
        let vouching = Held {
            vouches: true,
            ..Held::default()
        };
        assert_eq!(
            stance(&vouching, &outside, &Permission::Granted, true),
            withdraws
        );
        assert_eq!(stance(&vouching, &outside, &barred, false), withdraws);
        assert_eq!(stance(&Held::default(), &outside, &barred, true), withdraws);
        assert_eq!(stance(&vouching, &outside, &barred, true), Stance::Vouch);

        let leaving = Held {
            is_leaving: true,
            ..vouching
        };
        assert_eq!(
            stance(&leaving, &ServerPlacement::Unknown, &barred, true),
            Stance::Vouch
        );
        assert_eq!(
            stance(&leaving, &ServerPlacement::Stopped, &barred, true),
            Stance::Withdraw(None)
        );
    }
}

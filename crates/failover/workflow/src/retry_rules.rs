//! Decides what follows from an outcome. Every such decision is taken here, once, and journaled.

use std::time::Duration;

use pointsman_base::rounded_span;

use super::{
    Act, DatabaseRole, Op, Outcome, Owed, Recovery, RetryAdvice, RetryJitter, RetryPolicy, Then,
    recovery,
};

/// How long a demotion retries an unreachable database node. After that the demotion becomes an
/// obligation and the execution continues. The node is most likely in the failed region, so waiting
/// for it would delay the failover until the outage is over.
pub(super) const DEFER_AFTER: Duration = Duration::from_secs(10);
/// The minimum number of consecutive inconclusive checks before an operator is asked, even if the
/// stage has timed out.
pub(super) const CHECKS_MIN: u32 = 5;
/// Retry policy of obligations, which are retried for as long as it takes.
pub(super) const OBLIGATION_RETRY: RetryPolicy = RetryPolicy {
    max_attempts: u32::MAX,
    initial_interval: Duration::from_secs(1),
    multiplier: 2.0,
    max_interval: Duration::from_secs(60),
    jitter: RetryJitter::Full,
};

/// The longest wait of an obligation that needs a provider's API. No probe reports the return of
/// that API.
const PROVIDER_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// Whether a stage may be deferred as an obligation when its target cannot be reached.
pub(super) fn deferrable(op: &Op) -> bool {
    op.database()
        .is_some_and(|database| database.role == DatabaseRole::Reader)
}

/// The circumstances of an outcome.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case<'a> {
    pub op: &'a Op,
    pub retry: &'a RetryPolicy,
    /// Whether the call was to act or to check.
    pub act: Act,
    /// Attempts so far that count against the maximum, this one included.
    pub tries: u32,
    /// Consecutive inconclusive checks before this one.
    pub inconclusive_checks: u32,
    /// Time since the first call of the stage.
    pub elapsed: Duration,
    /// Time until the stage's timeout.
    pub left: Duration,
    /// No answer came, because the process that waited for it was gone.
    pub lost: bool,
}

/// Decides what follows from an outcome.
pub(super) fn judge(case: &Case<'_>, outcome: &Outcome, rng: &mut fastrand::Rng) -> Then {
    match outcome {
        Outcome::Applied { .. } => Then::Done,
        _ if case.act == Act::Observe => judge_check(case, outcome, rng),
        Outcome::NotApplied {
            reason,
            retry: RetryAdvice::Never,
            ..
        } => Then::Fail {
            why: reason.clone(),
        },
        Outcome::NotApplied {
            reason,
            retry: RetryAdvice::Backoff,
            ..
        } => again(case, reason, Duration::ZERO, rng),
        Outcome::NotApplied {
            reason,
            retry: RetryAdvice::After(asked),
            ..
        } => again(case, reason, *asked, rng),
        Outcome::Unreachable { reason, .. } if deferrable(case.op) => {
            unreachable(case, reason, rng)
        }
        Outcome::Unreachable { reason, .. } => again(case, reason, Duration::ZERO, rng),
        Outcome::Unknown { reason, .. } => match recovery(case.op) {
            Recovery::Redo => again(
                case,
                &format!("outcome unknown: {reason}"),
                Duration::ZERO,
                rng,
            ),
            Recovery::LookThenRedo | Recovery::LookThenAsk => Then::Look {
                after: Duration::ZERO,
            },
            Recovery::Ask => Then::Unresolved,
        },
        Outcome::Stale { .. } => Then::Fenced,
        Outcome::Ask { .. } => Then::Ask,
    }
}

/// Plans another attempt, if attempts and time are left; otherwise the stage fails.
fn again(case: &Case<'_>, reason: &str, asked: Duration, rng: &mut fastrand::Rng) -> Then {
    if case.lost {
        // A restart of the daemon interrupted the attempt, so the attempt does not count.
        return Then::Again {
            after: Duration::ZERO,
        };
    }

    if case.tries >= case.retry.max_attempts {
        let attempts = if case.tries == 1 {
            "attempt"
        } else {
            "attempts"
        };
        return Then::Fail {
            why: format!("given up after {} {attempts}: {reason}", case.tries),
        };
    }

    let after = case.retry.wait(case.tries, rng).max(asked);
    if after >= case.left {
        return Then::Fail {
            why: format!("no time left for another attempt: {reason}"),
        };
    }

    Then::Again { after }
}

/// Tries an unreachable target again until [`DEFER_AFTER`] has passed, then defers the stage.
fn unreachable(case: &Case<'_>, reason: &str, rng: &mut fastrand::Rng) -> Then {
    let patience = DEFER_AFTER
        .min(case.elapsed.saturating_add(case.left))
        .saturating_sub(case.elapsed);
    if patience.is_zero() {
        let Some(database) = case.op.database() else {
            return again(case, reason, Duration::ZERO, rng);
        };

        let tried = rounded_span(case.elapsed);
        let what = format!(
            "`{}` in {} must become a reader (not reached in {tried}: {reason})",
            database.cluster, database.region
        );

        // The daemon meets obligations itself, because the server may be back before its local
        // agent is.
        let op = case.op.inner().clone();
        return Then::Defer(Box::new(Owed {
            region: database.region.clone(),
            what,
            op,
        }));
    }

    Then::Again {
        after: case.retry.wait(case.tries, rng).min(patience),
    }
}

/// Judges a check that found the stage not applied, or that was inconclusive.
fn judge_check(case: &Case<'_>, outcome: &Outcome, rng: &mut fastrand::Rng) -> Then {
    let after = case.retry.wait(case.inconclusive_checks + 1, rng);
    let redo = recovery(case.op) == Recovery::LookThenRedo;
    match outcome {
        // The check's advice on retrying is ignored: the next attempt finds out.
        Outcome::NotApplied { reason, .. } => again(case, reason, Duration::ZERO, rng),
        // An unreachable target counts the same for a check as for an attempt.
        Outcome::Unreachable { reason, .. } if deferrable(case.op) => {
            unreachable(case, reason, rng)
        }
        _ if case.lost => Then::Look {
            after: Duration::ZERO,
        },
        _ if case.inconclusive_checks + 1 < CHECKS_MIN => Then::Look { after },
        _ if redo => again(
            case,
            &format!("outcome unknown: {}", outcome_text(outcome)),
            Duration::ZERO,
            rng,
        ),
        // If the remote agent does not know the outcome by now, it has no way to find out.
        _ if recovery(case.op.inner()) == Recovery::Ask => Then::Unresolved,
        // Keep checking while there is time, because the alternative is to page an operator.
        _ if after < case.left => Then::Look { after },
        _ => Then::Unresolved,
    }
}

/// The text that comes with an outcome.
pub(super) fn outcome_text(outcome: &Outcome) -> &str {
    match outcome {
        Outcome::Applied { detail, .. } => detail,
        Outcome::NotApplied { reason, .. }
        | Outcome::Unreachable { reason, .. }
        | Outcome::Unknown { reason, .. }
        | Outcome::Stale { reason } => reason,
        Outcome::Ask { question, .. } => question,
    }
}

/// What follows for an obligation: it is retried until it is settled.
pub(super) fn judge_owed(
    op: &Op,
    act: Act,
    attempt: u32,
    outcome: &Outcome,
    rng: &mut fastrand::Rng,
) -> Then {
    let mut after = OBLIGATION_RETRY.wait(attempt, rng);
    if op.database().is_some_and(|op| op.provider.is_some()) {
        after = after.min(PROVIDER_INTERVAL_MAX);
    }

    match (outcome, recovery(op)) {
        (Outcome::Applied { .. }, _) => Then::Done,
        // The backoff has preceded the check, and an old writer may be committing meanwhile.
        (Outcome::NotApplied { .. }, _) if act == Act::Observe => Then::Again {
            after: Duration::ZERO,
        },
        (Outcome::NotApplied { .. }, _) | (_, Recovery::Redo) => Then::Again { after },
        (Outcome::Unknown { .. }, Recovery::Ask) => Then::Unresolved,
        (Outcome::Unknown { .. }, _) => Then::Look { after },
        // A check without an answer leaves the outcome as unknown as before.
        _ if act == Act::Observe => Then::Look { after },
        _ => Then::Again { after },
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use pointsman_config::UnreachableWriter;

    use super::*;
    use crate::{
        ApplicationOp, CapacityHook, CapacityOp, DatabaseOp, DialOp, ExecOp, HttpObserve, HttpOp,
        NotifyOp, Provider, Receiver, Text, Until, WaitOp,
    };

    fn database(role: DatabaseRole) -> Op {
        Op::Database(DatabaseOp {
            cluster: "petstore".into(),
            role,
            region: "eu".into(),
            nodes: vec![],
            password: None,
            ca: None,
            identity: None,
            patroni: None,
            application: ApplicationOp::default(),
            unreachable_writer: UnreachableWriter::Ask,
            mysql: None,
            redis: false,
            sentinels: None,
            provider: None,
            cloud: None,
            ignore_operator: false,
            maximum_lag: Default::default(),
            writer_log: None,
            refusing: Vec::new(),
            sighted_writers: Vec::new(),
            lost_writer: None,
            writer_health: None,
            context: Box::default(),
            rejoins: Vec::new(),
            poolers: Vec::new(),
            may_commit_alone: false,
            owed: None,
            promoted: None,
        })
    }

    fn exec(observable: bool, idempotent: bool) -> Op {
        let observe = observable.then(|| vec!["look".to_owned()]);
        Op::Exec(ExecOp {
            argv: vec!["do".into()],
            env: BTreeMap::new(),
            observe,
            idempotent,
        })
    }

    fn http(observable: bool, idempotent: bool) -> Op {
        let observe = observable.then(|| HttpObserve {
            url: "http://h".into(),
            applied: 200,
            not_applied: 404,
        });
        Op::Http(HttpOp {
            method: "POST".into(),
            url: "http://h".into(),
            headers: BTreeMap::new(),
            body: None,
            expect: vec![(200, 299)],
            observe,
            idempotent,
        })
    }

    fn capacity() -> Op {
        Op::Capacity(CapacityOp {
            region: "eu".into(),
            percent: 100,
            by_forecast: false,
            need: None,
            from: Provider::Hook(CapacityHook {
                capacity: None,
                url: "http://h".into(),
                headers: BTreeMap::new(),
                extra: BTreeMap::new(),
            }),
        })
    }

    #[test]
    fn every_op_has_a_recovery_for_an_unknown_outcome() {
        let wait = WaitOp {
            step: false,
            until: Until::Elapsed(Duration::ZERO),
            holds: None,
            interval: Duration::from_secs(1),
            consecutive: 1,
        };
        let url = Text::Plain("http://h".into());
        let to = Receiver::Webhook {
            url,
            headers: BTreeMap::new(),
        };
        let notify = NotifyOp {
            channel: "c".into(),
            to,
            message: "m".into(),
            settled: false,
            incident: None,
            resolves: Vec::new(),
        };
        let dial = DialOp::of("s", BTreeMap::new());
        let table = [
            (Op::Wait(wait), Recovery::Redo),
            (Op::Notify(notify), Recovery::Redo),
            (capacity(), Recovery::Redo),
            (database(DatabaseRole::Reader), Recovery::LookThenRedo),
            (database(DatabaseRole::Writer), Recovery::LookThenAsk),
            (Op::Dial(dial), Recovery::LookThenAsk),
            (exec(true, true), Recovery::LookThenRedo),
            (exec(true, false), Recovery::LookThenAsk),
            (exec(false, true), Recovery::Redo),
            (exec(false, false), Recovery::Ask),
            (http(true, true), Recovery::LookThenRedo),
            (http(true, false), Recovery::LookThenAsk),
            (http(false, true), Recovery::Redo),
            (http(false, false), Recovery::Ask),
        ];
        for (op, expected) in table {
            assert_eq!(recovery(&op), expected, "{op:?}");
        }
    }

    #[test]
    fn what_follows_from_each_outcome() {
        let seconds = Duration::from_secs;
        let retry = RetryPolicy {
            jitter: RetryJitter::None,
            max_attempts: 3,
            ..RetryPolicy::DEFAULT
        };
        let why = || "r".to_owned();
        let no = |retry| Outcome::not_applied(why(), retry);
        let dead = || Outcome::Unreachable {
            reason: why(),
            shut: None,
        };
        let unknown = || Outcome::Unknown {
            reason: why(),
            shut: None,
        };
        let applied = || Outcome::Applied {
            detail: why(),
            outputs: BTreeMap::new(),
            owed: None,
            also_owed: Vec::new(),
        };
        let again = |after| Then::Again { after };
        let judge_check = |after| Then::Look { after };
        let fail = |why: &str| Then::Fail {
            why: why.to_owned(),
        };
        let writer = database(DatabaseRole::Writer);
        let reader = database(DatabaseRole::Reader);
        let blind = exec(false, false);
        let redo = exec(false, true);
        let seen = exec(true, true);
        let base = Case {
            op: &writer,
            retry: &retry,
            act: Act::Apply,
            tries: 1,
            inconclusive_checks: 0,
            elapsed: seconds(1),
            left: seconds(599),
            lost: false,
        };
        let observe = Case {
            act: Act::Observe,
            ..base
        };
        let table = [
            (base, applied(), Then::Done),
            (observe, applied(), Then::Done),
            // not applied
            (base, no(RetryAdvice::Backoff), again(seconds(1))),
            (
                Case { tries: 2, ..base },
                no(RetryAdvice::Backoff),
                again(seconds(2)),
            ),
            (
                Case { tries: 3, ..base },
                no(RetryAdvice::Backoff),
                fail("given up after 3 attempts: r"),
            ),
            (base, no(RetryAdvice::After(seconds(7))), again(seconds(7))),
            (
                Case { tries: 2, ..base },
                no(RetryAdvice::After(seconds(1))),
                again(seconds(2)),
            ),
            (
                Case {
                    left: seconds(1),
                    ..base
                },
                no(RetryAdvice::Backoff),
                fail("no time left for another attempt: r"),
            ),
            (
                base,
                no(RetryAdvice::After(seconds(600))),
                fail("no time left for another attempt: r"),
            ),
            (base, no(RetryAdvice::Never), fail("r")),
            (
                Case {
                    tries: 3,
                    lost: true,
                    ..base
                },
                no(RetryAdvice::Backoff),
                again(seconds(0)),
            ),
            // unreachable
            (base, dead(), again(seconds(1))),
            (
                Case { tries: 3, ..base },
                dead(),
                fail("given up after 3 attempts: r"),
            ),
            (
                Case {
                    op: &reader,
                    tries: 3,
                    ..base
                },
                dead(),
                again(seconds(4)),
            ),
            (
                Case {
                    op: &reader,
                    elapsed: seconds(8),
                    tries: 3,
                    ..base
                },
                dead(),
                again(seconds(2)),
            ),
            // unknown
            (base, unknown(), judge_check(seconds(0))),
            (
                Case { op: &seen, ..base },
                unknown(),
                judge_check(seconds(0)),
            ),
            (Case { op: &redo, ..base }, unknown(), again(seconds(1))),
            (
                Case {
                    op: &redo,
                    tries: 3,
                    ..base
                },
                unknown(),
                fail("given up after 3 attempts: outcome unknown: r"),
            ),
            (
                Case {
                    op: &redo,
                    tries: 3,
                    lost: true,
                    ..base
                },
                unknown(),
                again(seconds(0)),
            ),
            (Case { op: &blind, ..base }, unknown(), Then::Unresolved),
            (
                Case {
                    op: &blind,
                    lost: true,
                    ..base
                },
                unknown(),
                Then::Unresolved,
            ),
            // checks
            (observe, no(RetryAdvice::Never), again(seconds(1))),
            (
                Case {
                    tries: 3,
                    ..observe
                },
                no(RetryAdvice::Backoff),
                fail("given up after 3 attempts: r"),
            ),
            (observe, unknown(), judge_check(seconds(1))),
            (observe, dead(), judge_check(seconds(1))),
            (
                observe,
                Outcome::Ask {
                    question: why(),
                    hazards: Vec::new(),
                    shut: None,
                },
                judge_check(seconds(1)),
            ),
            (
                observe,
                Outcome::Stale { reason: why() },
                judge_check(seconds(1)),
            ),
            (
                Case {
                    inconclusive_checks: 9,
                    lost: true,
                    left: seconds(0),
                    ..observe
                },
                unknown(),
                judge_check(seconds(0)),
            ),
            (
                Case {
                    inconclusive_checks: 4,
                    ..observe
                },
                unknown(),
                judge_check(seconds(16)),
            ),
            (
                Case {
                    inconclusive_checks: 3,
                    left: seconds(0),
                    ..observe
                },
                unknown(),
                judge_check(seconds(8)),
            ),
            (
                Case {
                    inconclusive_checks: 4,
                    left: seconds(16),
                    ..observe
                },
                unknown(),
                Then::Unresolved,
            ),
            (
                Case {
                    op: &seen,
                    inconclusive_checks: 4,
                    ..observe
                },
                unknown(),
                again(seconds(1)),
            ),
            (
                Case {
                    op: &reader,
                    inconclusive_checks: 4,
                    ..observe
                },
                dead(),
                again(seconds(1)),
            ),
            // the rest
            (
                base,
                Outcome::Ask {
                    question: why(),
                    hazards: Vec::new(),
                    shut: None,
                },
                Then::Ask,
            ),
            (base, Outcome::Stale { reason: why() }, Then::Fenced),
        ];
        let mut rng = fastrand::Rng::with_seed(1);
        for (case, outcome, expected) in table {
            assert_eq!(
                judge(&case, &outcome, &mut rng),
                expected,
                "{case:?} {outcome:?}"
            );
        }

        for case in [
            Case {
                op: &reader,
                elapsed: seconds(10),
                ..base
            },
            Case {
                op: &reader,
                elapsed: seconds(10),
                ..observe
            },
            // The stage's own timeout comes first if it is shorter.
            Case {
                op: &reader,
                elapsed: seconds(5),
                left: seconds(0),
                ..base
            },
        ] {
            let Then::Defer(owed) = judge(&case, &dead(), &mut rng) else {
                panic!("{case:?}")
            };

            assert_eq!((owed.region.as_str(), &owed.op), ("eu", &reader));
            assert!(
                owed.what.contains("`petstore` in eu must become a reader"),
                "{}",
                owed.what
            );
        }
    }

    #[test]
    fn an_obligation_is_only_ever_tried_again_or_asked_about() {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut then = |op: &Op, act, outcome: &Outcome| judge_owed(op, act, 20, outcome, &mut rng);
        let reason = || "r".to_owned();
        let unfenced = Outcome::not_applied(reason(), RetryAdvice::Backoff);
        assert_eq!(
            then(&database(DatabaseRole::Reader), Act::Observe, &unfenced),
            Then::Again {
                after: Duration::ZERO
            }
        );
        let outcomes = [
            Outcome::not_applied(reason(), RetryAdvice::Never),
            Outcome::Unreachable {
                reason: reason(),
                shut: None,
            },
            Outcome::Unknown {
                reason: reason(),
                shut: None,
            },
            Outcome::Stale { reason: reason() },
            Outcome::Ask {
                question: reason(),
                hazards: Vec::new(),
                shut: None,
            },
        ];
        for op in [
            database(DatabaseRole::Reader),
            database(DatabaseRole::Writer),
            capacity(),
            exec(false, false),
        ] {
            for act in [Act::Apply, Act::Observe] {
                for outcome in &outcomes {
                    match then(&op, act, outcome) {
                        Then::Again { after } | Then::Look { after } => {
                            assert!(after <= OBLIGATION_RETRY.max_interval, "{op:?} {outcome:?}");
                        }
                        Then::Unresolved => assert_eq!(recovery(&op), Recovery::Ask),
                        other => panic!("{op:?} {act:?} {outcome:?} {other:?}"),
                    }
                }
            }
        }
    }
}

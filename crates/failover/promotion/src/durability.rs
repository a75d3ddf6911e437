//! Predicts whether the commits of a new writer will be acknowledged if they wait for synchronous
//! standbys.

use std::time::Duration;

use pointsman_workflow::{Hazard, Lowered};

use super::request::{Case, Request};
use super::snapshot::{Concern, Defect, Reachable, Snapshot, WriteRole};
use super::synchronous::Synchronous;
use super::verdict::Commits;

/// How long commits wait for a standby that is being rejoined, if they may continue without one.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(30);

/// What keeps the commits of a new writer waiting, and what the promotion does about it.
#[derive(Debug, Default)]
pub(super) struct Forecast {
    pub commits: Commits,
    /// The reason why they would wait for ever.
    pub blocker: Option<Defect>,
    /// That durability is lowered, if this needs an approval.
    pub hazard: Option<Hazard>,
}

/// How a candidate would work as the writer.
pub(super) struct Fitness {
    /// Whether its commits would be acknowledged.
    pub forecast: Forecast,
    /// Its defects with [`Concern::Unfit`].
    pub defects: Vec<Defect>,
}

impl<'a> Case<'a> {
    fn may_commit_alone(self) -> bool {
        self.op().may_commit_alone || self.request.approval.covers(&Hazard::LowersDurability)
    }

    /// The names under which other servers will connect to a new writer. `has_source`: its writer
    /// still runs.
    pub(super) fn followers(
        self,
        writer: Reachable<'a>,
        has_source: bool,
    ) -> Vec<(Reachable<'a>, &'a str)> {
        let able = self
            .others(writer.0)
            .filter(|standby| self.cannot_follow(*standby, writer).is_none());
        let named = able.filter_map(|standby @ (id, state)| {
            // No trigger rejoins the servers in the writer's own region.
            let rejoins = if self.region(id) == self.region(writer.0) {
                None
            } else {
                state.profile.rejoins_as.as_deref()
            };
            let is_connected = self
                .snapshot
                .upstream(state)
                .is_some_and(|(source, _)| source == writer.0);
            let reconnects = if has_source {
                None
            } else {
                state.profile.reconnects_as.as_deref()
            };
            let name = rejoins.or(reconnects);
            if is_connected {
                return None;
            }

            Some((standby, name?))
        });
        named.collect()
    }

    /// `is_planned`: the current writer works, so the move can be refused.
    pub(super) fn forecast(
        self,
        candidate @ (id, own): Reachable<'a>,
        is_planned: bool,
    ) -> Forecast {
        let Some(waits) = own
            .profile
            .synchronous
            .as_ref()
            .filter(|waits| !waits.is_met())
        else {
            return Forecast::default();
        };

        let with = |commits| Forecast {
            commits,
            ..Forecast::default()
        };
        let lowered = Commits::Alone(Lowered {
            setting: waits.setting.clone(),
            was_altered: waits.was_altered,
        });
        let name = self.name(id);
        let awaited = || Commits::Awaited(waiting(&name, waits));
        if let Some(record) = self
            .promotion_by_this_execution(candidate)
            .filter(|record| record.notes.awaits_standby)
        {
            let waited = Duration::try_from(self.snapshot.at.duration_since(record.since))
                .unwrap_or_default();
            let gives_up = waits.can_change && self.may_commit_alone() && waited >= FOLLOWS_WITHIN;
            return with(if gives_up { lowered } else { awaited() });
        }

        let followers: Vec<&str> = self
            .followers(candidate, is_planned)
            .into_iter()
            .map(|(_, it)| it)
            .collect();
        if waits.is_met_with(&followers) {
            return with(awaited());
        }

        let blocker = hang(&name, waits, &followers);
        if waits.can_change && self.op().may_commit_alone {
            with(lowered)
        } else if waits.can_change && !is_planned {
            let blocker = Some(Defect {
                concern: Concern::Note,
                ..blocker
            });
            Forecast {
                commits: lowered,
                blocker,
                hazard: Some(Hazard::LowersDurability),
            }
        } else if !waits.can_change && own.role == WriteRole::Writer {
            // The test commit reports the same, and an approval would change nothing.
            Forecast::default()
        } else {
            Forecast {
                blocker: Some(blocker),
                ..Forecast::default()
            }
        }
    }
}

/// Why an attempt must wait, without any lock, before it verifies its execution's promotion. The
/// standbys that it waits for cannot rejoin while the writer is locked.
pub fn awaited_standby(snapshot: &Snapshot, request: &Request<'_>) -> Option<String> {
    let case = Case { snapshot, request };
    let candidate = case.candidate().ok()?;
    case.promotion_by_this_execution(candidate)
        .filter(|record| record.notes.awaits_standby)?;
    let must_fence = case
        .others(candidate.0)
        .any(|(_, state)| state.role == WriteRole::Writer);
    match case.forecast(candidate, false).commits {
        Commits::Awaited(why) if !must_fence => Some(why),
        _ => None,
    }
}

fn waiting(name: &str, waits: &Synchronous) -> String {
    format!(
        "{name} is the writer, but its commits wait until a synchronous standby has rejoined: \
         synchronous_standby_names is {}. To commit without one, on {name}: {}",
        waits.literal(),
        switch_off().join(" ")
    )
}

fn switch_off() -> [String; 2] {
    [
        "ALTER SYSTEM SET synchronous_standby_names = '';",
        "SELECT pg_reload_conf();",
    ]
    .map(str::to_owned)
}

/// The defect of a server whose commits would wait for ever, although these standbys follow it too.
pub fn hang(name: &str, waits: &Synchronous, followers: &[&str]) -> Defect {
    let all: Vec<&str> = waits
        .connected
        .iter()
        .map(String::as_str)
        .chain(followers.iter().copied())
        .collect();
    let followers = match all.as_slice() {
        [] => "nobody follows".to_owned(),
        [one] => format!("only {one} follows"),
        several => format!("only {} follow", several.join(", ")),
    };
    let what = format!(
        "once {name} is the writer its commits wait for ever: synchronous_standby_names is {} \
         there, and {followers} {name}",
        waits.literal()
    );
    Defect::unfit("synchronous_standby_names", what).fix(switch_off())
}

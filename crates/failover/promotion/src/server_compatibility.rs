//! Compares servers that are not set up alike: can one hold the data of another, and follow it?

use pointsman_config::Lag;

use super::request::Case;
use super::snapshot::{Concern, Defect, Reachable, ReportedState, WriteRole};
use crate::profile::{RedisMemory, SettingLimit};

/// The defect if a server with the limits `own` cannot follow a writer with the limits `writers`.
pub fn cannot_follow(
    (name, own): (&str, &[SettingLimit]),
    (writer, writers): (&str, &[SettingLimit]),
) -> Option<Defect> {
    let lower = own.iter().filter(|own| !own.is_changing).filter_map(|own| {
        writers
            .iter()
            .find(|theirs| theirs.name == own.name && theirs.value > own.value)
            .map(|theirs| (own, theirs))
    });
    let (values, mut fix): (Vec<_>, Vec<_>) = lower
        .map(|(own, theirs)| {
            (
                format!(
                    "{} is {} there and {} on {writer}",
                    own.name, own.value, theirs.value
                ),
                format!("ALTER SYSTEM SET {} = {};", own.name, theirs.value),
            )
        })
        .unzip();
    fix.push("SELECT pg_reload_conf();".to_owned());
    let what = format!(
        "{name} cannot start as a standby of {writer}: {}",
        values.join(", ")
    );
    (!values.is_empty()).then(|| Defect::new(Concern::Readiness, what).fix(fix))
}

/// The defect if a replica would evict keys or refuse writes as the writer, because its limit is
/// lower than the writer's.
fn cannot_hold(name: &str, own: RedisMemory, writers: Option<RedisMemory>) -> Option<Defect> {
    let limit = own.limit?;

    // A cache is always at its limit, so without the writer's limit only a clear excess shows a
    // difference.
    let (is_too_small, wanted) = match writers {
        Some(writers) if writers.limit.is_some_and(|writers| writers <= limit) => return None,
        Some(writers) => (own.used > limit - limit / 10, writers.limit.unwrap_or(0)),
        None if own.used > limit.saturating_add(limit / 10) => (true, own.used.saturating_mul(2)),
        None => return None,
    };
    let used = Lag::Bytes(own.used);
    let limit = Lag::Bytes(limit);
    let defect = if is_too_small {
        Defect::unfit(
            "maxmemory",
            format!(
                "as the writer, {name} would evict keys or refuse writes: it holds {used}, and its \
                 maxmemory is {limit}"
            ),
        )
    } else {
        Defect::new(
            Concern::Note,
            format!("{name} has a lower maxmemory than the writer: {limit}"),
        )
    };

    Some(defect.fix([
        format!("CONFIG SET maxmemory {wanted};"),
        "CONFIG REWRITE;".to_owned(),
    ]))
}

impl Case<'_> {
    /// The defects of a server that is to become the writer, including those that only a comparison
    /// shows.
    pub(super) fn defects_as_writer(self, (id, own): Reachable<'_>) -> Vec<Defect> {
        let is_source = |state: &ReportedState| {
            state.role == WriteRole::Writer || self.has_fenced_writer(state)
        };
        let writers = self
            .others(id)
            .find(|(_, state)| is_source(state))
            .and_then(|(_, it)| it.profile.memory);
        let memory = if own.role == WriteRole::Standby {
            own.profile.memory
        } else {
            None
        };
        own.defects
            .iter()
            .cloned()
            .chain(memory.and_then(|own| cannot_hold(&self.name(id), own, writers)))
            .collect()
    }

    /// The defect if `standby` could not follow `writer`.
    pub(super) fn cannot_follow(
        self,
        standby: Reachable<'_>,
        writer: Reachable<'_>,
    ) -> Option<Defect> {
        cannot_follow(
            (&self.name(standby.0), &standby.1.profile.limits),
            (&self.name(writer.0), &writer.1.profile.limits),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_limit_below_the_writers_is_an_blocker() {
        let memory = |used, limit| RedisMemory { used, limit };
        for (own, writers, concern) in [
            (
                memory(200, Some(100)),
                Some(memory(200, Some(1000))),
                Some(Concern::Unfit),
            ),
            (
                memory(95, Some(100)),
                Some(memory(95, None)),
                Some(Concern::Unfit),
            ),
            (
                memory(50, Some(100)),
                Some(memory(50, Some(1000))),
                Some(Concern::Note),
            ),
            (memory(105, Some(100)), Some(memory(100, Some(100))), None),
            (memory(900, None), Some(memory(900, Some(1000))), None),
            (memory(105, Some(100)), None, None),
            (memory(200, Some(100)), None, Some(Concern::Unfit)),
        ] {
            assert_eq!(
                cannot_hold("b", own, writers).map(|defect| defect.concern),
                concern,
                "{own:?} {writers:?}"
            );
        }
    }
}

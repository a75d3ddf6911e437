//! Compares servers that are not set up alike: can one hold the data of another, and follow it?

use super::snapshot::{Concern, Defect};

/// A PostgreSQL setting that must be at least as high on a standby as on its primary. Otherwise the standby refuses to
/// start, or pauses its replay.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Limit {
    /// The name of the setting.
    pub name: String,
    /// Its value.
    pub value: u64,
    /// The next start applies another value, which only a superuser can read.
    pub is_changing: bool,
}

/// The defect if a server with the limits `own` cannot follow a writer with the limits `writers`.
pub fn cannot_follow((name, own): (&str, &[Limit]), (writer, writers): (&str, &[Limit])) -> Option<Defect> {
    let lower = own.iter().filter(|own| !own.is_changing).filter_map(|own| {
        writers
            .iter()
            .find(|theirs| theirs.name == own.name && theirs.value > own.value)
            .map(|theirs| (own, theirs))
    });
    let (values, mut fix): (Vec<_>, Vec<_>) = lower
        .map(|(own, theirs)| {
            (
                format!("{} is {} there and {} on {writer}", own.name, own.value, theirs.value),
                format!("ALTER SYSTEM SET {} = {};", own.name, theirs.value),
            )
        })
        .unzip();
    fix.push("SELECT pg_reload_conf();".to_owned());
    let what = format!("{name} cannot start as a standby of {writer}: {}", values.join(", "));
    (!values.is_empty()).then(|| Defect::new(Concern::Readiness, what).fix(fix))
}

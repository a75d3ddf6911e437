//! The keys of the shared store.

use super::StateKey;

/// The prefix of the keys of the state.
pub const STATE: &str = "state/";
/// The prefix of the journal's records that belong to something open.
pub const OPEN: &str = "journal/";
/// The prefix of the summaries of executions that have ended.
pub const ENDED: &str = "ended/";

/// A key of the shared store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Key<'a> {
    /// How far the leader has written.
    Head,
    /// A value of the shared state.
    State(StateKey<'a>),
    /// A record of the workflow engine.
    Journal,
    /// The leader site.
    Leader,
    /// What the named site says about itself.
    Report(&'a str),
    /// The newest write that the named site has applied.
    Applied(&'a str),
    /// A reading of the named site's clock.
    Clock(&'a str),
    /// The workflows that the named site can run.
    Offers(&'a str),
    /// What the named site has found by its tests and rehearsals.
    Tests(&'a str),
    /// The DNSSEC keys that the named site serves.
    Signing(&'a str),
    /// The result of a hook that a former leader ran.
    Outcome,
    /// An order of the named site.
    Order(&'a str),
    /// An answer to the named site.
    Answer(&'a str),
    /// A key of the [guards](crate::guards) of databases, or the record of a writer.
    Guard,
    /// A key of the connection itself, or of a later release.
    Other,
}

impl<'a> Key<'a> {
    /// The text of [`Self::Head`].
    pub const HEAD: &'static str = "head";

    /// Classifies a key, given without the prefix of the installation.
    pub fn parse(key: &'a str) -> Self {
        let site = |rest: &'a str| rest.split_once('/').map_or(rest, |(site, _)| site);
        match key.split_once('/') {
            Some(("state", key)) => Self::State(StateKey::parse(key)),
            Some(("sites", site)) => Self::Report(site),
            Some(("applied", site)) => Self::Applied(site),
            Some(("clocks", site)) => Self::Clock(site),
            Some(("offers", site)) => Self::Offers(site),
            Some(("tests", site)) => Self::Tests(site),
            Some(("signing", site)) => Self::Signing(site),
            Some(("guards" | "writers", _)) => Self::Guard,
            Some(("outcomes", _)) => Self::Outcome,
            Some(("orders", rest)) => Self::Order(site(rest)),
            Some(("answers", rest)) => Self::Answer(site(rest)),
            Some(_) if key.starts_with(OPEN) || key.starts_with(ENDED) => Self::Journal,
            None if key == Self::HEAD => Self::Head,
            None if key == "leader" => Self::Leader,
            _ => Self::Other,
        }
    }

    /// The key that reserves a site's name for one process.
    pub fn name_of(site: &str) -> String {
        format!("names/{site}")
    }

    /// All that a site writes if it never leads. A text that ends in a slash is a prefix.
    ///
    /// A witness's role in etcd allows only these keys. So a release that adds one must not write
    /// it at a witness whose role lacks it.
    pub fn written_by_observer(site: &str) -> Vec<String> {
        let single = [
            "names", "sent", "sites", "applied", "clocks", "offers", "tests", "signing",
        ];
        let prefixes = ["orders", "answers", "outcomes"];

        let single = single.map(|kind| format!("{kind}/{site}"));
        let prefixes = prefixes.map(|kind| format!("{kind}/{site}/"));
        single.into_iter().chain(prefixes).collect()
    }

    /// Whether only leaders write the key, and sites keep a copy of it.
    pub fn is_durable(self) -> bool {
        matches!(self, Self::Head | Self::State(_) | Self::Journal)
    }
}

/// Prefix of the local state keys that hold a copy of the store's content.
pub const COPY: &str = "shared/";

/// Whether a local state key belongs to the copy of the shared state.
pub fn is_copy_key(key: &str) -> bool {
    key.starts_with(COPY)
}

/// The key of the shared state that a local key of the copy stands for.
pub fn state_key_of_copy(key: &str) -> Option<&str> {
    key.strip_prefix(COPY)?.strip_prefix(STATE)
}

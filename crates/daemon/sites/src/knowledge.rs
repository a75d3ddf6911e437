//! Decides how much of the shared state this site has. Answers, readiness, anycast and `status` all
//! follow from that.

use std::collections::BTreeMap;
use std::fmt;

use pointsman_order::{OrderKind, Refused, RefusedKind};
use pointsman_store_protocol::{Disarmed, Head, StateKey, Unverified};
use pointsman_wire::Name;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::content::Content;

/// Local state key of [`Start`]. It distinguishes a site that has lost its state from one that has
/// run without etcd, even after a restart.
pub(super) const START_KEY: &str = "shared-start";

/// How much of the shared state a site has.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "condition", content = "cause", rename_all = "snake_case")]
pub enum Knowledge {
    /// The site has the same state as the store.
    Current,
    /// The site has a copy that may be outdated. The text says why it cannot use the store.
    Older(String),
    /// The site lacks state that it needs to answer some names.
    None(Gap),
}

impl Knowledge {
    /// The values of [`Self::as_str`].
    pub const NAMES: [&str; 3] = ["current", "older", "none"];

    /// As written in JSON and metrics.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Older(_) => "older",
            Self::None(_) => "none",
        }
    }

    /// What the site lacks.
    pub fn gap(&self) -> Option<&Gap> {
        if let Self::None(gap) = self {
            Some(gap)
        } else {
            None
        }
    }

    /// Whether dials and dynamic updates are unknown.
    pub fn lacks_orders(&self) -> bool {
        self.gap().is_some_and(|gap| !matches!(gap, Gap::Keys(_)))
    }
}

/// Why a site has no shared state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Gap {
    /// The state directory is new, and the store has not been read or is empty.
    NoCopy,
    /// The store was empty, and another site has a copy.
    CopyElsewhere,
    /// The store was empty, and the databases have not been asked for promotions.
    Unverified,
    /// The store was empty, and a database records a promotion.
    Promoted,
    /// The dynamic updates of the first copy are being compiled.
    Loading,
    /// The other sites sign this zone, and this site does not have the keys.
    Keys(Name),
}

impl Gap {
    /// The order that closes the gap; `None` if it closes automatically, or no order helps.
    pub fn remedy(&self) -> Option<OrderKind> {
        match self {
            Self::NoCopy => Some(OrderKind::StartEmpty),
            Self::CopyElsewhere => Some(OrderKind::AdoptCopy {
                site: "SITE".to_owned(),
            }),
            Self::Promoted => Some(OrderKind::Adopt),
            Self::Unverified | Self::Loading | Self::Keys(_) => None,
        }
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoCopy => {
                "its state directory is new or unreadable, and it has not received the state from \
                 etcd"
            }
            Self::CopyElsewhere => {
                "etcd has lost the state, and another site has not written its copy back yet"
            }
            Self::Unverified => {
                "etcd was empty, and the databases have not been checked for promotions yet"
            }
            Self::Promoted => "etcd was empty, but a database records an earlier promotion",
            Self::Loading => "it is still loading the dynamic updates",
            Self::Keys(zone) => return write!(f, "it has not loaded the DNSSEC keys of {zone}"),
        })
    }
}

/// How a site that has no copy yet was started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Start {
    /// The site started without any state.
    Empty,
    /// The site started without any state, and an operator has ordered it to answer anyway.
    EmptyOnPurpose,
}

/// Everything that [`Knowledge`] depends on.
pub(super) struct Facts<'a> {
    pub copy: &'a Content,
    /// Why the store cannot be used.
    pub cut_off: Option<&'a str>,
    /// The store is behind the copy of some site.
    pub is_recovering: bool,
    /// Another site has orders from a history that this site's copy is not part of.
    pub has_foreign_copy: bool,
    /// The newest write whose dynamic updates are served.
    pub served: Option<Head>,
    /// A zone whose keys are in the copy and not in the table.
    pub zone_without_keys: Option<Name>,
}

/// This site's [`Knowledge`], with the history that it depends on.
#[derive(Debug)]
pub(super) struct KnowledgeTracker {
    start: Option<Start>,
    knowledge: Knowledge,
    /// The write that gave this site the state that it lacked, until its dynamic updates are
    /// served.
    loading_head: Option<Head>,
}

impl KnowledgeTracker {
    pub(super) fn restored(state: &BTreeMap<String, Value>) -> Self {
        let start = state
            .get(START_KEY)
            .and_then(|value| Start::deserialize(value).ok());
        Self {
            start,
            knowledge: Knowledge::Older(String::new()),
            loading_head: None,
        }
    }

    pub(super) fn knowledge(&self) -> &Knowledge {
        &self.knowledge
    }

    /// `None` once the site has a copy, or if it has a state of its own.
    pub(super) fn start(&self) -> Option<Start> {
        self.start
    }

    pub(super) fn note_empty_start(&mut self) {
        self.start = Some(Start::Empty);
    }

    /// Lets the site answer without a copy.
    ///
    /// # Errors
    /// The site has a state, or knows that an empty state is wrong.
    pub(super) fn accept_empty(&mut self) -> Result<(), Refused> {
        let why = match self.knowledge.gap() {
            Some(Gap::NoCopy) => {
                self.start = Some(Start::EmptyOnPurpose);
                return Ok(());
            }
            Some(gap) => {
                format!("this site cannot start empty: {gap}; `pointsman status` shows what to do")
            }
            None => "nothing was done: this site has a state to answer from".to_owned(),
        };
        Err(RefusedKind::Conflict.because(why))
    }

    pub(super) fn update(&mut self, facts: Facts<'_>) {
        let head = facts.copy.head();
        if head.is_some() {
            self.start = None;
        }

        // When the missing state arrives, its dynamic updates must still be compiled. Until they
        // are served, the site continues to count as lacking them.
        let gap_in_copy = self.gap_in_copy(&facts);
        let has_state_arrived = self.knowledge.lacks_orders() && gap_in_copy.is_none();
        let needed_head = self.loading_head.or(head);
        let is_loading = has_state_arrived && facts.served < needed_head;
        self.loading_head = if is_loading { needed_head } else { None };

        self.knowledge = if let Some(gap) = gap_in_copy {
            Knowledge::None(gap)
        } else if is_loading {
            Knowledge::None(Gap::Loading)
        } else if let Some(zone) = facts.zone_without_keys {
            Knowledge::None(Gap::Keys(zone))
        } else if let Some(why) = facts.cut_off {
            Knowledge::Older(why.to_owned())
        } else {
            Knowledge::Current
        };
    }

    /// Why the copy is missing or cannot be trusted; `None` if the site can answer from it.
    fn gap_in_copy(&self, facts: &Facts<'_>) -> Option<Gap> {
        match self.start {
            Some(_) if facts.is_recovering => return Some(Gap::CopyElsewhere),
            Some(Start::Empty) => return Some(Gap::NoCopy),
            Some(Start::EmptyOnPurpose) => return None,
            None => {}
        }

        // Suppose that this site and etcd both lost their state while the other sites were down.
        // This site assumed a first installation, and seeded the store. Now another site has
        // returned with the real state, which still exists if that site disconnects again.
        let copy = facts.copy;
        let is_state_elsewhere =
            facts.has_foreign_copy || self.knowledge.gap() == Some(&Gap::CopyElsewhere);
        if facts.is_recovering && is_state_elsewhere && copy.is_unused() {
            return Some(Gap::CopyElsewhere);
        }

        let disarmed: Option<Disarmed> = copy.get(StateKey::Disarmed);
        if disarmed.is_some_and(|disarmed| disarmed.began_empty) {
            return Some(Gap::Promoted);
        }
        if copy.get(StateKey::Unverified) == Some(Unverified::Empty) {
            return Some(Gap::Unverified);
        }
        None
    }
}

//! Extended DNS errors (RFC 8914): the reason for an answer, as an aid to troubleshooting. They do
//! not change the answer, and are left out if there is no room for them.

use pointsman_policy::Note;

/// A reason that can be added to an answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Explanation {
    /// The name is in none of our zones, or the class is not served.
    NotAuthoritative,
    /// The name is in a zone of ours that could not be loaded.
    Vacant,
    /// The operation or record type is not supported.
    NotSupported,
    /// The client is not permitted to make this request.
    Prohibited,
    /// The service that the answer comes from is in the state that the [`Note`] describes.
    Service(Note),
}

impl Explanation {
    /// The reason for a service's answer; `None` if there is nothing unusual about it.
    #[inline]
    pub(super) fn of(note: Note) -> Option<Self> {
        (note != Note::Plain).then_some(Self::Service(note))
    }

    /// The EDE code, and its extra text of up to 40 octets.
    pub(super) fn code_and_text(self) -> (u16, &'static str) {
        match self {
            Self::Prohibited => (18, ""),
            Self::NotAuthoritative => (20, ""),
            Self::NotSupported => (21, ""),
            Self::Vacant => (24, "the zone could not be loaded"),
            // Code 3, stale answer: the answer follows the last known state, which may have changed
            // since.
            Self::Service(Note::Held) => (3, "a region cannot be measured"),
            // Code 0, other: the answer is neither forged nor incomplete, so no specific code fits
            // (RFC 8914 §4.1).
            Self::Service(Note::Forced) => (0, "forced by an operator"),
            Self::Service(Note::Unfit) => (0, "no region is fit to serve"),
            Self::Service(Note::Plain) => (0, ""),
        }
    }
}

//! Turns the verdicts of checks and the standings in clusters into each region's health and flips.
//!
//! The crate does no I/O and reads no clock; callers pass the time in. A region that cannot be
//! measured keeps its last known health. A timeout counts against a region only after the
//! self-check has ruled out a failure of this site's own network, where there is anything to
//! compare with.

mod agreed;
mod assess;
mod bounds;
mod check_state;
mod fault;
mod flip;
mod late_domains;
mod layers;
mod probe_targets;
mod self_check;

pub use agreed::Agreed;
pub use assess::{Assessment, Why, assess};
pub use bounds::{
    CheckDetection, ConfirmationWaits, Detection, Guarantee, detection, guarantee, place_detection,
    together_max,
};
pub use check_state::{CheckState, Loss, StandingReport};
pub use fault::Fault;
pub use flip::{Flip, Known, KnownChangeKey, RegionState};
pub use late_domains::late_domains;
pub use layers::{Tally, breaks_in, recovers_in};
pub use probe_targets::{JITTER, ProbeTargets, TargetOwner};
pub use self_check::{
    Blindness, ConfirmationRequest, DecidedSample, LastContact, ProbeEcho, ProbeSource, RoundDoubt,
    SampleDecision, SelfCheckState,
};

//! Turns verdicts, standings and operators' orders into each region's health, duty and flips, and into what each
//! service answers.

mod assess;
mod audience;
mod bounds;
mod choice;
mod choose;
mod duty;
mod explain;
mod flip;
mod idle;
mod layers;
mod membership;
mod note;
mod probe_targets;
mod self_check;
mod several;
mod tree;

pub use assess::{Assessment, CheckState, Why, assess};
pub use audience::{Audience, UNKNOWN};
pub use bounds::{Detection, Guarantee, JITTER, Waits, detection, guarantee, place_detection, together_max};
pub use choice::{Choice, Outcome, Pick, Sticky};
pub use choose::{Among, Dial, Rule, Scene, Serving, choose, initial, last_resort};
pub use duty::{Duty, Override, OverrideKind};
pub use explain::{Reason, branch, reasons, rule_words, share};
pub use flip::{Flip, Known, RegionState};
pub use idle::idle_rules;
pub use layers::{Tally, breaks_in, mends_in};
pub use membership::{Eligibility, Membership};
pub use note::Note;
pub use probe_targets::{ProbeTargets, TargetOwner, late_domains};
pub use self_check::{Blindness, Doubt, Intake, ProbeEcho, RoundDoubt, SelfCheckState, Source};
pub use tree::Tree;

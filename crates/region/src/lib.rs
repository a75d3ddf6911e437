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
pub use bounds::{Detection, Guarantee, Waits, detection, guarantee, place_detection, together_max};
pub use choice::{Among, Choice, Outcome, Pick, Rule, Sticky};
pub use choose::{Dial, Scene, Serving, choose, initial, last_resort};
pub use duty::{Duty, Override, OverrideKind};
pub use explain::{Reason, branch, reasons, rule_words, share};
pub use flip::{Flip, Known, RegionState};
pub use idle::idle_rules;
pub use layers::{Tally, breaks_in, mends_in};
pub use membership::{Eligibility, Membership};
pub use note::Note;
pub use probe_targets::{JITTER, ProbeTargets, TargetOwner, late_domains};
pub use self_check::{Blindness, Doubt, Intake, ProbeEcho, RoundDoubt, SelfCheckState, Source};
pub use tree::Tree;

//! Samples → verdicts: how many results in a row make a check pass or fail.

mod dates;
mod look;
mod sample;
mod window;

pub use dates::Dates;
pub use look::{EarlyProbe, Target};
pub use sample::{Finding, Sample};
pub use window::{Verdict, Window};

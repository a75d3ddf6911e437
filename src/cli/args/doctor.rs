//! `doctor`.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use pointsman_doctor::{Area, Urgency};

pub(super) const EXIT_CODES: &str = "Exit codes: 0 no error was found · 1 an error was found · 2 \
     usage error · 3 no error was found but something could not be checked, or the configuration \
     cannot be read";

#[derive(Args, Debug)]
pub struct DoctorArguments {
    /// Leaves out these areas, such as `delegation` for a private zone.
    #[arg(
        long,
        value_name = "AREA",
        value_delimiter = ',',
        value_parser = one_of(&Area::ALL, Area::as_str)
    )]
    pub skip: Vec<Area>,
    /// The user who must be able to read the files; by default the user of the running daemon, or
    /// else `pointsman`.
    #[arg(long, value_name = "NAME")]
    pub user: Option<String>,
    /// Exits with 1 if a finding is at least this serious.
    #[arg(long, value_name = "SEVERITY", default_value = "error")]
    #[arg(value_parser = one_of(&[Urgency::Error, Urgency::Warning], Urgency::as_str))]
    pub fail_on: Urgency,
}

/// Parses an enum of a crate that does not depend on clap.
fn one_of<T: Copy + Send + Sync>(
    all: &'static [T],
    name: fn(T) -> &'static str,
) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(all.iter().copied().map(name)).map(move |text| {
        *all.iter()
            .find(|it| name(**it) == text)
            .expect("clap accepts only these names")
    })
}

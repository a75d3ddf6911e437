//! `check`, `diff` and `reload`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use pointsman_base::{parse_span, show_span};
use pointsman_control::TRIAL_MAX;

use super::order::OWNER_VARIABLE;

#[derive(Args, Debug)]
pub struct ReloadArguments {
    /// Reloads only this zone's file, even if other files have errors.
    #[arg(long, value_name = "NAME")]
    pub zone: Option<String>,
    /// Allows the change for which the reload guard has printed this hash. Can be repeated.
    #[arg(long, value_name = "HASH")]
    pub accept: Vec<String>,
    /// Prints what the reload would change or why it would be refused, and changes nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Rolls the change back unless `reload --confirm` is run within this time; at most 24h.
    #[arg(long, value_name = "DURATION", value_parser = parse_trial)]
    pub confirm_within: Option<Duration>,
    /// Keeps the change that was applied with --confirm-within. Reads no files.
    #[arg(long, conflicts_with_all = ["zone", "accept", "dry_run", "confirm_within", "roll_back"])]
    pub confirm: bool,
    /// Rolls that change back now.
    #[arg(long, conflicts_with_all = ["zone", "accept", "dry_run", "confirm_within"])]
    pub roll_back: bool,
    /// The reason for the change. It is recorded in the journal.
    #[arg(long)]
    pub reason: Option<String>,
    /// Who makes the change; by default the user who is logged in.
    #[arg(long, env = OWNER_VARIABLE)]
    pub owner: Option<String>,
}

fn parse_trial(text: &str) -> Result<Duration, String> {
    match parse_span(text).map_err(|why| why.to_string())? {
        span if (Duration::from_secs(1)..=TRIAL_MAX).contains(&span) => Ok(span),
        _ => Err(format!("give between 1s and {}", show_span(TRIAL_MAX))),
    }
}

#[derive(Args, Debug)]
pub struct DiffArguments {
    /// Two configuration files are compared with each other. One is compared with the running
    /// daemon; by default that of `--config`.
    #[arg(value_name = "FILE", num_args = 0..=2)]
    pub files: Vec<PathBuf>,
    /// Lists every change, instead of the first ten of each section.
    #[arg(long)]
    pub all: bool,
    /// Exits with 1 in this case.
    #[arg(long, value_name = "CASE")]
    pub fail_on: Option<FailOn>,
}

/// What makes `diff` fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum FailOn {
    /// Anything changes.
    Change,
    /// The reload guard finds something, whether or not it is enforced, or a reload would be
    /// refused.
    Hazard,
}

#[derive(Args, Debug)]
pub struct CheckArguments {
    /// The configuration file; by default that of `--config`.
    pub file: Option<PathBuf>,
    /// Also reads the secrets and private keys, with the permissions of the current user.
    #[arg(long)]
    pub secrets: bool,
    /// Also resolves the alias targets.
    #[arg(long)]
    pub resolve: bool,
    /// Lists every service separately; by default services with the same guarantees are listed
    /// together.
    #[arg(long)]
    pub all_services: bool,
    /// Exits with 1 in this case.
    #[arg(long, value_name = "CASE", default_value = "error")]
    pub fail_on: CheckFailOn,
}

/// What makes `check` fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum CheckFailOn {
    /// The files have an error.
    Error,
    /// The files have an error or a warning.
    Warning,
}

//! The arguments of `latency`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, value_parser};
use pointsman_base::{Timestamp, parse_span};
use pointsman_latency::{SAMPLES_KEPT, SAMPLES_MIN};

#[derive(Subcommand, Debug)]
pub enum LatencyCommand {
    /// Turns samples into the map that the `fastest` policy follows. Uses the regions and geo
    /// databases of the configuration. Needs no daemon.
    Build(BuildArguments),
}

#[derive(Args, Debug)]
pub struct BuildArguments {
    /// Files with lines `TIME CLIENT REGION MILLISECONDS [RESOLVER]` or CSV, also with gzip; `-` is
    /// standard input.
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// The map to replace; by default that of `geo.latency`. Its orders are kept unless a region is
    /// clearly faster.
    #[arg(long, value_name = "FILE")]
    pub to: Option<PathBuf>,
    /// Older samples are ignored.
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = parse_span)]
    pub window: Duration,
    /// The number of samples that a group of clients needs for a region; at most 64.
    #[arg(
        long,
        value_name = "N",
        default_value_t = SAMPLES_MIN,
        value_parser = value_parser!(u32).range(1..=SAMPLES_KEPT as i64)
    )]
    pub min_samples: u32,
    /// The approximate limit of the memory for samples. Beyond it, only a part of the networks is
    /// used.
    #[arg(
        long,
        value_name = "MIB",
        default_value_t = 2048,
        value_parser = value_parser!(u16).range(1..)
    )]
    pub memory: u16,
    /// Builds the map as if it were this time, such as 2026-03-01T04:00:00Z.
    #[arg(long, value_name = "TIME")]
    pub at: Option<Timestamp>,
    /// Prints the summary, and writes nothing.
    #[arg(long)]
    pub dry_run: bool,
}

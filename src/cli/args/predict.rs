//! The arguments of `what-if` and `test`.

use std::path::PathBuf;

use clap::Args;

#[derive(Args, Debug)]
pub struct WhatIfArguments {
    /// What is lost: a region's name, `site:NAME`, `cluster:NAME`, a cluster's members in one region
    /// (`cluster:NAME/REGION`), a majority of its voters (`quorum:NAME`, `quorum:NAME/REGION`), or `store`. Repeat it for
    /// simultaneous losses.
    #[arg(long, required = true, value_name = "WHAT")]
    pub lose: Vec<String>,
    /// Starts from the running daemon's health, orders and writers; by default everything is healthy.
    #[arg(long)]
    pub live: bool,
}

#[derive(Args, Debug)]
pub struct TestArguments {
    /// The scenario file.
    pub file: PathBuf,
}

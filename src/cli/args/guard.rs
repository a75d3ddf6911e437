//! `guard`: what the process beside a database server is told.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use pointsman_base::parse_span;
use pointsman_sys::Format;
use reqwest::Url;

#[derive(Args, Debug)]
pub struct GuardArguments {
    /// The cluster that the server belongs to.
    pub cluster: String,
    /// The region that it lies in.
    pub region: String,
    /// PostgreSQL: the server's data directory.
    #[arg(long, value_name = "DIRECTORY")]
    pub data: Option<PathBuf>,
    /// Which of the region's servers it is, if there are several: HOST:PORT as in the configuration, or with PostgreSQL
    /// any name.
    #[arg(long, default_value = "server")]
    pub name: String,
    /// How long a promotion waits for a server that nobody can reach.
    #[arg(long, value_parser = parse_span, value_name = "DURATION", default_value = "20s")]
    pub lease: Duration,
    /// How long systemd takes at most to stop the server, whatever state it is in.
    #[arg(long, value_parser = parse_span, value_name = "DURATION", default_value = "5s")]
    pub stops_within: Duration,
    /// The HTTP API of a site; give those of all. If etcd is lost as a whole, the writer goes on while all of them
    /// confirm that they promote nobody.
    #[arg(long = "ask", value_name = "URL")]
    pub sites: Vec<Url>,
    /// Removes what etcd has about the guards of this region, also that its server may not be the writer. For 30 s the
    /// server may then start as the writer even if etcd went backwards or no site is running.
    #[arg(long)]
    pub forget: bool,
    /// Where log lines go; `auto`: journald under systemd, text on a terminal, else JSON.
    #[arg(long, default_value = "auto")]
    pub log: Format,
}

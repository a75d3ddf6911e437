//! The arguments of `guard`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use pointsman_base::parse_span;
use pointsman_sys::LogFormat;
use reqwest::Url;

#[derive(Args, Debug)]
pub struct GuardArguments {
    /// The cluster that the server belongs to.
    pub cluster: String,
    /// The server's region.
    pub region: String,
    /// Installs the guard as a systemd service with these options, starts it, and verifies that it
    /// guards the server. The server must be running, and keeps running.
    #[arg(long, conflicts_with_all = ["uninstall", "forget"])]
    pub install: bool,
    /// Stops and removes the guard that `--install` has installed. The server keeps running.
    #[arg(long, conflicts_with = "forget")]
    pub uninstall: bool,
    /// The server's systemd unit. `--install` finds it if the server is the unit's main process.
    #[arg(long)]
    pub unit: Option<String>,
    /// PostgreSQL: the server's data directory. `--install` finds it if the host runs one server.
    #[arg(long, value_name = "DIRECTORY")]
    pub data: Option<PathBuf>,
    /// Which of the region's servers it is, if there are several: HOST:PORT as in the
    /// configuration, or with PostgreSQL any name.
    #[arg(long, default_value = "server")]
    pub name: String,
    /// The length of the guard's lease: a promotion waits this long for an unreachable server. By
    /// default it is the database's `failover_after` plus `--stops-within` plus 3s, or 20s without
    /// that setting.
    #[arg(long, value_parser = parse_span, value_name = "DURATION")]
    pub lease: Option<Duration>,
    /// The longest time that systemd needs to stop the server, in any state.
    #[arg(long, value_parser = parse_span, value_name = "DURATION", default_value = "5s")]
    pub stops_within: Duration,
    /// The URL of a site's HTTP API. Repeat it for every site. If all of etcd is lost, the primary
    /// keeps running while every site confirms that it promotes no server.
    #[arg(long = "ask", value_name = "URL")]
    pub sites: Vec<Url>,
    /// The CA certificates for `https` URLs in `--ask`; by default those of the system.
    #[arg(long, value_name = "FILE", requires = "sites")]
    pub ask_ca: Option<PathBuf>,
    /// Deletes this region's guard state from etcd, including any ban on its server being the
    /// primary. For the next 30 s the server may start as the primary, even if etcd has lost data or
    /// no site is running.
    #[arg(long)]
    pub forget: bool,
    /// Makes this host's server the primary while etcd has no quorum. The old primary may still be
    /// running, and its newest commits may be lost.
    #[arg(long, requires = "reason", conflicts_with_all = ["install", "uninstall", "forget"])]
    pub force_primary: bool,
    /// The reason for `--force-primary`, which the leader site logs once etcd is back.
    #[arg(long, requires = "force_primary")]
    pub reason: Option<String>,
    /// The log format.
    #[arg(long, default_value = "auto")]
    pub log: LogFormat,
}

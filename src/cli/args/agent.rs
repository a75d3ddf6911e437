//! `agent`: commands for agents that carry out stages on other machines.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Subcommand;
use pointsman_sys::Format;

#[derive(Subcommand, Debug)]
pub enum AgentCommand {
    /// Carries out stages of workflows on this machine, when a daemon asks for it. Needs no configuration.
    Run {
        /// Where to take calls. Anything but a loopback address needs a certificate.
        #[arg(long, value_name = "ADDRESS:PORT", requires = "token", required_unless_present = "bus")]
        listen: Option<SocketAddr>,
        /// File with the token that daemons must show. Whoever has it can run programs as this user.
        #[arg(long, value_name = "FILE", requires = "listen")]
        token: Option<PathBuf>,
        /// File that says where calls come over Kafka instead: `kafka` and `etcd`, as the daemon's configuration has
        /// them for the agent.
        #[arg(long, value_name = "FILE", conflicts_with = "listen")]
        bus: Option<PathBuf>,
        /// Directory for what must be remembered, so that nothing is done twice.
        #[arg(long, value_name = "DIRECTORY")]
        state: PathBuf,
        /// File with a certificate, PEM; read again when it changes.
        #[arg(long, value_name = "FILE", requires_all = ["key", "listen"])]
        certificate: Option<PathBuf>,
        /// File with its key, PEM.
        #[arg(long, value_name = "FILE", requires = "certificate")]
        key: Option<PathBuf>,
        /// Where log lines go; `auto`: journald under systemd, text on a terminal, else JSON.
        #[arg(long, default_value = "auto")]
        log: Format,
    },
    /// Tests whether an agent can be relied on: it gets calls twice, late, and out of order. They run the program
    /// `true` there. Exits with 1 if a test fails.
    Test {
        /// Where it takes calls.
        #[arg(requires = "token", required_unless_present = "bus")]
        url: Option<String>,
        /// File with its token.
        #[arg(long, value_name = "FILE", requires = "url")]
        token: Option<PathBuf>,
        /// PEM file with the CA certificates to trust, instead of those of the system.
        #[arg(long, value_name = "FILE", requires = "url")]
        ca: Option<PathBuf>,
        /// File that says where it takes calls over Kafka, as for `run`.
        #[arg(long, value_name = "FILE", conflicts_with = "url")]
        bus: Option<PathBuf>,
        /// File with another operation, as JSON, for an agent that runs no programs.
        #[arg(long, value_name = "FILE")]
        op: Option<PathBuf>,
        /// A shell command that kills the agent (`kill -9`) and has it started again, to test what it knows afterwards.
        #[arg(long, value_name = "COMMAND")]
        restart: Option<String>,
    },
}

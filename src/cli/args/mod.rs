//! The command line, as clap reads it.

mod agent;
mod examples;
mod guard;
mod keys;
mod order;
mod workflow;

pub use agent::AgentCommand;
pub use guard::GuardArguments;
pub use keys::{KeyRole, KeysCommand};
pub use order::{EvenIf, OWNER_VARIABLE, Why};
pub use workflow::{Guarded, Resolution, Steered, WorkflowCommand};

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, CommandFactory as _, Parser, Subcommand, ValueEnum};
use pointsman_base::{Prefix, parse_span, show_span};
use pointsman_control::UPGRADE_WAIT_MAX;
use pointsman_sys::Format;

/// A health-sensing global traffic manager.
#[derive(Parser, Debug)]
#[command(name = "pointsman", version, max_term_width = 100, after_help = EXIT_CODES)]
pub struct Arguments {
    #[command(flatten)]
    pub common: Common,
    #[command(subcommand)]
    pub command: Command,
}

/// The definition of the command line, with an example for each command.
pub fn command() -> clap::Command {
    examples::add_to(Arguments::command())
}

const EXIT_CODES: &str = "Exit codes: 0 done, or the answer is yes · 1 the answer is no: a mistake was found, an \
order was refused, a region is not healthy · 2 wrong usage · 3 the daemon cannot be reached, or a file cannot be read";

const PROBE_EXIT_CODES: &str = "Exit codes: 0 all pass, all clusters have a quorum · 1 one fails · 2 wrong usage · \
3 none fails and one could not be measured, or the configuration cannot be read";

/// The configuration, if no other is named.
pub const CONFIG: &str = "/etc/pointsman/pointsman.yaml";
/// Names another one.
pub const CONFIG_VARIABLE: &str = "POINTSMAN_CONFIG";
/// Names the site that this is.
pub const SITE_VARIABLE: &str = "POINTSMAN_SITE";
/// Names the daemon's control socket.
pub const CONTROL_VARIABLE: &str = "POINTSMAN_CONTROL";

/// What every command takes.
#[derive(Args, Debug, Clone)]
pub struct Common {
    /// The configuration file.
    #[arg(short, long, global = true, env = CONFIG_VARIABLE, default_value = CONFIG)]
    pub config: PathBuf,
    /// The site that this is, if one configuration file serves several.
    #[arg(long, global = true, value_name = "NAME", env = SITE_VARIABLE)]
    pub site: Option<String>,
    /// The daemon's control socket; by default the one that the configuration names.
    #[arg(long, global = true, value_name = "SOCKET", env = CONTROL_VARIABLE)]
    pub control: Option<PathBuf>,
    /// For people, or for scripts.
    #[arg(short, long, global = true, default_value = "text")]
    pub output: Output,
}

fn parse_upgrade_wait(text: &str) -> Result<Duration, String> {
    match parse_span(text).map_err(|why| why.to_string())? {
        wait if wait > UPGRADE_WAIT_MAX => {
            Err(format!("an upgrade waits at most {}", show_span(UPGRADE_WAIT_MAX)))
        }
        wait => Ok(wait),
    }
}

/// For whom output is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Output {
    /// For people.
    Text,
    /// For scripts.
    Json,
}

#[derive(Subcommand, Debug)]
pub enum Command {
    /// Runs the daemon.
    Serve {
        /// Where log lines go; `auto`: journald under systemd, text on a terminal, else JSON.
        #[arg(long, default_value = "auto")]
        log: Format,
    },
    /// Reads the configuration, its zones and workflows; prints every mistake, or what it guarantees.
    Check {
        /// The configuration file; by default that of `--config`.
        file: Option<PathBuf>,
        /// Also reads the secrets, with the rights of the user who runs this; by default none is read.
        #[arg(long)]
        secrets: bool,
        /// Also asks for the addresses of alias targets; by default no resolver is asked.
        #[arg(long)]
        resolve: bool,
    },
    /// Puts the configuration of another server in Pointsman's words, and says what has no counterpart.
    #[command(subcommand)]
    Convert(ConvertCommand),
    /// Prints what the server answers while every region is healthy, as dig does. Needs no daemon, and
    /// asks nobody but resolvers for the addresses of alias targets.
    Query(Query),
    /// Shows what the configured geo databases say about addresses. Needs no daemon.
    Geo {
        /// Addresses of clients.
        #[arg(required = true)]
        addresses: Vec<IpAddr>,
    },
    /// Runs checks of the configuration once and shows what they see, phase by phase. Needs no daemon.
    #[command(after_help = PROBE_EXIT_CODES)]
    Probe {
        /// Checks by their names in `status` (eu-west/service/http), all those below a name (eu-west,
        /// eu-west/service), or clusters: then every voter is asked. For checks that only receive
        /// reports (push, alertmanager) the running daemon's verdict is shown.
        #[arg(required = true, value_name = "CHECK")]
        names: Vec<String>,
    },
    /// Shows regions, clusters, services and workflows as the daemon sees them.
    Status,
    /// Shows the same on the whole terminal, and keeps it up to date.
    Top,
    /// Tells which region a name is answered with, and why each other one is not.
    Explain {
        /// A dynamic name, or one with an ALIAS record.
        name: String,
        /// The client that asks, or the network that a resolver asks for: an address, or
        /// 192.0.2.0/24.
        #[arg(long, value_name = "ADDRESS")]
        client: Option<Prefix>,
    },
    /// Drains, forces or holds a region, for a given reason and time; `release` ends that.
    #[command(subcommand)]
    Region(Region),
    /// Sets what share of a service's traffic each region gets.
    Dial {
        /// The service.
        service: String,
        /// Shares, such as eu-west=100; regions that are left out get none.
        #[arg(required_unless_present = "release", value_parser = share, value_name = "REGION=SHARE")]
        shares: Vec<(String, u32)>,
        /// For how long, at most 72h; by default until it is released.
        #[arg(long, value_parser = parse_span, value_name = "DURATION")]
        expires: Option<Duration>,
        /// Lets the service's policy decide again.
        #[arg(long, conflicts_with_all = ["shares", "expires"])]
        release: bool,
        #[command(flatten)]
        even_if: EvenIf,
        #[command(flatten)]
        why: Why,
    },
    /// Switches automation off and on. Off: no workflow starts or goes on; answers still follow health.
    #[command(subcommand)]
    Automation(AutomationCommand),
    /// Checks, starts, shows and steers workflows.
    #[command(subcommand)]
    Workflow(WorkflowCommand),
    /// Runs beside a database server, and has systemd stop it unless it may be the writer.
    Guard(GuardArguments),
    /// Carries out stages of workflows on other machines.
    #[command(subcommand)]
    Agent(AgentCommand),
    /// Makes, shows and rolls the keys of signed zones, on their files; a running daemon follows within
    /// seconds.
    #[command(subcommand)]
    Keys(KeysCommand),
    /// Shows the records of a zone as they are served, and undoes dynamic updates.
    #[command(subcommand)]
    Zone(ZoneCommand),
    /// Repairs the daemon's stored state.
    #[command(subcommand)]
    Store(StoreCommand),
    /// Takes the configuration on disk over, as SIGHUP does; prints what is new, or what is wrong.
    Reload {
        /// Only the file of this zone, even if other files have mistakes.
        #[arg(long, value_name = "NAME")]
        zone: Option<String>,
    },
    /// Has the daemon hand over to a new process of the program on disk, without losing a query;
    /// if the new process fails to start, the running daemon continues.
    Upgrade {
        /// How long to wait for running stages of workflows before the upgrade is refused; at most 7m.
        #[arg(long, value_parser = parse_upgrade_wait, value_name = "DURATION", default_value = "5m")]
        wait: Duration,
    },
    /// Prints the completions for a shell, to be loaded by it: `source <(pointsman completions bash)`.
    Completions {
        /// The shell that is to load them.
        shell: clap_complete::Shell,
    },
    /// Writes a man page for each command.
    #[command(hide = true)]
    Manual {
        /// The directory that they are written to.
        directory: PathBuf,
    },
    /// Plays a failover on this machine, in under a minute.
    Demo {
        /// With etcd and PostgreSQL, if they are installed, instead of stand-ins.
        #[arg(long)]
        real: bool,
        /// Leaves the configuration, the journal and the logs behind.
        #[arg(long)]
        keep: bool,
    },
}

#[derive(Subcommand, Debug)]
pub enum ConvertCommand {
    /// Converts that of gdnsd 3, with its zones. Nothing of gdnsd is changed.
    Gdnsd {
        /// The directory that has `config` and `zones`, such as /etc/gdnsd.
        directory: PathBuf,
        /// The directory to write to; it must be empty, or not be there yet.
        #[arg(long, value_name = "DIRECTORY")]
        to: PathBuf,
    },
}

#[derive(Subcommand, Debug)]
pub enum ZoneCommand {
    /// Prints a zone as a master file: what its file says, with what dynamic updates have changed.
    Export {
        /// The zone.
        zone: String,
    },
    /// Gives records that dynamic updates have changed back to the zone's file.
    Reset {
        /// The zone.
        zone: String,
        /// The name of the records, in full; by default all names.
        name: Option<String>,
        /// The type of the records; by default all types.
        #[arg(value_name = "TYPE")]
        rtype: Option<String>,
        #[command(flatten)]
        why: Why,
    },
}

#[derive(Subcommand, Debug)]
pub enum StoreCommand {
    /// After the state directory was lost or restored: takes over what the databases remember of earlier
    /// moves, so that workflows can change database roles again. With `--from`: after etcd has lost data.
    Adopt {
        /// Instead, after etcd was restored or wiped: writes this site's copy of the shared state back to etcd.
        /// Changes that only other copies have are lost. `status` shows what each copy has.
        #[arg(long, value_name = "SITE")]
        from: Option<String>,
        #[command(flatten)]
        why: Why,
    },
}

#[derive(Args, Debug)]
pub struct Query {
    /// A single zone file, whatever the configuration says.
    #[arg(long, value_name = "FILE")]
    pub zone: Option<PathBuf>,
    /// The zone's apex, if the file does not begin with $ORIGIN or a full SOA name.
    #[arg(long, requires = "zone", value_name = "NAME")]
    pub origin: Option<String>,
    /// The name to ask for.
    pub name: String,
    /// The type to ask for.
    #[arg(default_value = "A")]
    pub qtype: String,
    /// The client that asks.
    #[arg(long, default_value = "127.0.0.1", value_name = "ADDRESS")]
    pub client: IpAddr,
    /// The network that the client asks for (EDNS client subnet), such as 192.0.2.0/24.
    #[arg(long, value_name = "NETWORK", conflicts_with = "no_edns")]
    pub subnet: Option<Prefix>,
    /// Asks for signatures (the DO bit).
    #[arg(long, conflicts_with = "no_edns")]
    pub dnssec: bool,
    /// The largest UDP answer that the client takes.
    #[arg(long, default_value_t = 1232, value_name = "OCTETS", conflicts_with = "no_edns")]
    pub bufsize: u16,
    /// Asks without EDNS.
    #[arg(long)]
    pub no_edns: bool,
    /// Over UDP alone, even if not all fits; by default a truncated answer is asked for again over TCP.
    #[arg(long, conflicts_with = "tcp")]
    pub udp: bool,
    /// Over TCP from the start.
    #[arg(long)]
    pub tcp: bool,
}

#[derive(Subcommand, Debug)]
pub enum Region {
    /// Takes traffic off the region, even if it is healthy. Says what stays there until a workflow moves it.
    Drain {
        #[command(flatten)]
        word: RegionWord,
        /// First runs the workflows that move database writers and their services out of the region.
        #[arg(long = "move")]
        moves: bool,
    },
    /// Keeps traffic on the region, whatever its health.
    Force(RegionWord),
    /// Keeps the region out once it is out of service, even if it becomes healthy again.
    Hold(RegionWord),
    /// Ends a drain, force or hold, and lets the region return to services that keep it out.
    Release {
        /// The region.
        region: String,
        #[command(flatten)]
        why: Why,
    },
}

#[derive(Args, Debug)]
pub struct RegionWord {
    /// The region.
    pub region: String,
    /// For how long, at most 72h.
    #[arg(long, value_parser = parse_span, value_name = "DURATION")]
    pub expires: Duration,
    /// Even if it leaves a service without a fit region.
    #[arg(long)]
    pub even_if_empty: bool,
    #[command(flatten)]
    pub why: Why,
}

#[derive(Subcommand, Debug)]
pub enum AutomationCommand {
    /// Stops workflows from starting and going on.
    Off {
        /// For how long, at most 72h.
        #[arg(long, value_parser = parse_span, value_name = "DURATION")]
        expires: Duration,
        #[command(flatten)]
        why: Why,
    },
    /// Lets workflows start and go on again.
    On {
        #[command(flatten)]
        why: Why,
    },
}

fn share(text: &str) -> Result<(String, u32), String> {
    let (region, share) =
        text.split_once('=').ok_or_else(|| format!("`{text}` is not of the form region=share"))?;
    let share = share.parse().map_err(|_| format!("`{share}` is not a whole number"))?;
    Ok((region.to_owned(), share))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    #[test]
    fn the_command_line_is_sound() {
        super::Arguments::command().debug_assert();
    }
}
